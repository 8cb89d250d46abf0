/*-------------------------------------------------------------------------
 *
 * server_processes.c
 *		Finds and signals all processes of one PostgreSQL server.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/process.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ipc.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/text.h"
#include "connection.h"
#include "server_processes.h"

#define QUIT_MS		3000
#define EXIT_MS		3000
#define ANSWER_MS	60000
#define MANY_LINES	100

#define BOOT_ID		"/proc/sys/kernel/random/boot_id"
#define SHARED_FILE	"/dev/shm/PostgreSQL.%u"

struct process
{
	pid_t		pid;
	pid_t		thread;			/* a living one: the main thread, if that lives */
	pid_t		parent;
	char		state;			/* of that thread, as in /proc/PID/stat: R S D T Z ... */
	char		name[16];
	bool		ours;
};

/* Name, state and parent of a thread, from /proc/PID/task/TID/stat */
static bool
read_stat(pid_t pid, pid_t thread, struct process *p)
{
	char		path[64];
	char		line[512];
	const char *rest;
	FILE	   *file;
	size_t		len;

	snprintf(path, sizeof(path), "/proc/%d/task/%d/stat", (int) pid, (int) thread);
	file = fopen(path, "r");
	if (file == NULL)
		return false;
	len = fread(line, 1, sizeof(line) - 1, file);
	fclose(file);
	line[len] = '\0';
	rest = strrchr(line, ')');
	(void) sscanf(line, "%*d (%15[^)]", p->name);
	return rest != NULL && sscanf(rest + 1, " %c %d", &p->state, &p->parent) == 2;
}

/*
 * A process whose main thread is a zombie lives on in its other threads: one
 * that waits for the disk does not end before the disk answers, and keeps the
 * shared memory until then.
 */
static bool
read_process(pid_t pid, struct process *p)
{
	DIR		   *tasks;
	const struct dirent *entry;

	*p = (struct process) {.pid = pid,.thread = pid};
	if (!read_stat(pid, pid, p))
		return false;
	tasks = p->state == 'Z' ? opendir(text_format("/proc/%d/task", (int) pid)) : NULL;
	while (tasks != NULL && p->state == 'Z' && (entry = readdir(tasks)) != NULL)
	{
		pid_t		thread = atoi(entry->d_name);
		struct process other;

		if (thread != 0 && read_stat(pid, thread, &other) && other.state != 'Z' && other.state != 'X')
		{
			p->thread = thread;
			p->state = other.state;
		}
	}
	if (tasks != NULL)
		closedir(tasks);
	return true;
}

/* Paths say nothing: in a container, the same one is another directory, and this directory has another one */
static bool
works_in(const struct process *p, const char *data_dir)
{
	struct stat ours;
	struct stat its;

	return stat(data_dir, &ours) == 0 && stat(text_format("/proc/%d/task/%d/cwd", (int) p->pid, (int) p->thread), &its) == 0 &&
		its.st_dev == ours.st_dev && its.st_ino == ours.st_ino;
}

/* The ID by which a process knows itself, and which it writes into files */
static pid_t
own_pid(pid_t pid)
{
	FILE	   *file = fopen(text_format("/proc/%d/status", (int) pid), "r");
	char		line[512];

	if (file == NULL)
		return pid;
	while (fgets(line, sizeof(line), file) != NULL)
		if (strncmp(line, "NSpid:\t", strlen("NSpid:\t")) == 0)
			pid = atoi(strrchr(line, '\t'));
	fclose(file);
	return pid;
}

struct process_list
{
	int			n;
	int			capacity;
	struct process *p;
};

static struct process *
list_add(struct process_list *list)
{
	if (list->n == list->capacity)
	{
		struct process *larger;

		list->capacity = list->capacity ? list->capacity * 2 : 256;
		larger = text_alloc(sizeof(struct process) * (size_t) list->capacity);
		if (list->n > 0)
			memcpy(larger, list->p, sizeof(struct process) * (size_t) list->n);
		list->p = larger;
	}
	return &list->p[list->n++];
}

const char *
pid_file_line(const char *data_dir, int number)
{
	FILE	   *file = fopen(text_format("%s/postmaster.pid", data_dir), "r");
	char		line[1024] = "";
	int			n = 0;

	while (file != NULL && n < number && fgets(line, sizeof(line), file) != NULL)
		n++;
	if (file != NULL)
		fclose(file);
	line[strcspn(line, "\n")] = '\0';
	return n == number ? text_format("%s", line) : "";
}

pid_t
read_pid_file(const char *data_dir)
{
	return atoi(pid_file_line(data_dir, 1));
}

/*
 * The same boot of the same machine, and a file that names the process and the second of
 * its start: two machines may have a server with the same directory and port.
 */
bool
server_is_local(PGconn *conn, const char *data_dir)
{
	const char *path[] = {BOOT_ID, text_format("%s/postmaster.pid", data_dir)};
	const char *const name[] = {BOOT_ID, "postmaster.pid"};

	for (int i = 0; i < 2; i++)
	{
		const char *ours = file_tail(path[i], MANY_LINES);
		const char *theirs = ours[0] == '\0' ? NULL :
			connection_value(conn, text_format("SELECT rtrim(pg_read_file('%s'), E'\\n')", name[i]), 0, ANSWER_MS);

		if (theirs == NULL || strcmp(ours, theirs) != 0)
			return false;
	}
	return server_may_run(data_dir);
}

/* A postmaster under another name is known by its file */
static bool
is_server(const struct process *p, pid_t in_file)
{
	static const char *const programs[] = {"postgres", "postmaster", "haproxy", "pgbouncer"};

	for (size_t i = 0; i < sizeof(programs) / sizeof(programs[0]); i++)
		if (strcmp(p->name, programs[i]) == 0)
			return true;
	return p->pid == in_file;
}

/*
 * The postmaster is the one that postmaster.pid names, if it is one of the
 * server's processes: the file of a crashed server may name a stranger.
 */
static pid_t
find_postmaster(const char *data_dir, const struct process_list *found)
{
	pid_t		pid = read_pid_file(data_dir);

	for (int i = 0; i < found->n; i++)
		if (own_pid(found->p[i].pid) == pid)
			return found->p[i].pid;
	return 0;
}

/* The server's processes, zombies left out */
static struct process_list
scan(const char *data_dir, pid_t *postmaster)
{
	struct process_list all = {0};
	struct process_list found = {0};
	DIR		   *proc = opendir("/proc");
	const struct dirent *entry;
	const pid_t in_file = read_pid_file(data_dir);
	bool		grew = true;

	while (proc != NULL && (entry = readdir(proc)) != NULL)
	{
		struct process p;

		if (!isdigit((unsigned char) entry->d_name[0]) || !read_process(atoi(entry->d_name), &p) ||
			p.state == 'Z' || p.pid == getpid())
			continue;
		/* in this order, because a stranger's directory can be on a file system that hangs */
		p.ours = is_server(&p, in_file) && works_in(&p, data_dir);
		*list_add(&all) = p;
	}
	if (proc != NULL)
		closedir(proc);

	/* Descendants that changed their directory, such as a program run by COPY */
	while (grew)
	{
		grew = false;
		for (int i = 0; i < all.n; i++)
			for (int j = 0; j < all.n && !all.p[i].ours; j++)
				if (all.p[j].ours && all.p[j].pid == all.p[i].parent)
					all.p[i].ours = grew = true;
	}
	for (int i = 0; i < all.n; i++)
		if (all.p[i].ours)
			*list_add(&found) = all.p[i];
	*postmaster = find_postmaster(data_dir, &found);
	return found;
}

void
server_inspect(const char *data_dir, struct server_state *state)
{
	struct process_list found = scan(data_dir, &state->postmaster);
	const char *status = pid_file_line(data_dir, STATUS_LINE);

	state->processes = found.n;
	state->stopping = state->postmaster != 0 && strcmp(status, "stopping") == 0;
	state->starting = state->postmaster != 0 && (status[0] == '\0' || strcmp(status, "starting") == 0);
	state->contained = state->postmaster != 0 && own_pid(state->postmaster) != state->postmaster;
	state->paused = false;
	for (int i = 0; i < found.n; i++)
		if (found.p[i].pid == state->postmaster)
			state->paused = found.p[i].state == 'T';
}

bool
server_may_run(const char *data_dir)
{
	const char *process = text_format("/proc/%d", (int) read_pid_file(data_dir));
	struct stat its;
	struct stat ours;
	pid_t		postmaster;

	(void) scan(data_dir, &postmaster);
	return postmaster != 0 || (stat(text_format("%s/cwd", process), &its) != 0 && errno == EACCES &&
							   stat(process, &its) == 0 && stat(data_dir, &ours) == 0 && its.st_uid == ours.st_uid);
}

/*
 * The postmaster is the one that makes new processes: it is stopped first
 * and continued last.  Processes that another one had just made are found by
 * the next scan, until a scan finds nothing new to do.
 */
static bool
signal_all(const char *data_dir, int signum, int timeout_ms)
{
	int64_t		deadline = clock_ms() + timeout_ms;

	for (;;)
	{
		struct text_block *mark = text_mark();
		pid_t		postmaster;
		struct process_list found = scan(data_dir, &postmaster);
		int			left = 0;

		if (postmaster != 0 && signum != SIGCONT)
			kill(postmaster, SIGSTOP);
		for (int i = 0; i < found.n; i++)
		{
			bool		stopped = found.p[i].state == 'T' || found.p[i].state == 't';

			if (signum == SIGKILL || stopped == (signum == SIGCONT))
			{
				left++;
				if (found.p[i].pid != postmaster)
					kill(found.p[i].pid, signum);
			}
		}
		if (postmaster != 0)
			kill(postmaster, signum);
		text_release(mark);
		if (left == 0)
			return true;
		if (clock_ms() > deadline)
			return false;
		sleep_ms(5);
	}
}

/* A file of PostgreSQL's dynamic shared memory */
struct shared_file
{
	struct shared_file *next;
	unsigned	handle;
	unsigned long inode;
};

/* Those that the server's processes have mapped; some more than once */
static struct shared_file *
shared_files(const char *data_dir)
{
	pid_t		postmaster;
	struct process_list found = scan(data_dir, &postmaster);
	struct shared_file *files = NULL;

	for (int i = 0; i < found.n; i++)
	{
		FILE	   *maps = fopen(text_format("/proc/%d/maps", (int) found.p[i].pid), "r");
		char		line[PATH_MAX + 128];
		struct shared_file file;

		if (maps == NULL)
			continue;
		while (fgets(line, sizeof(line), maps) != NULL)
		{
			if (sscanf(line, "%*s %*s %*s %*s %lu " SHARED_FILE, &file.inode, &file.handle) != 2)
				continue;
			file.next = files;
			files = text_alloc(sizeof(file));
			*files = file;
		}
		fclose(maps);
	}
	return files;
}

/*
 * Once a server is killed nobody can tell which files in /dev/shm were its own.
 * Together they have a megabyte at least, and a container has room for 64.
 */
bool
server_signal(const char *data_dir, int signum, int timeout_ms)
{
	const struct shared_file *file = signum == SIGKILL ? shared_files(data_dir) : NULL;

	if (!signal_all(data_dir, signum, timeout_ms))
		return false;
	for (; file != NULL; file = file->next)
	{
		const char *path = text_format(SHARED_FILE, file->handle);
		struct stat st;

		/* the name may have been given to somebody else's since */
		if (stat(path, &st) == 0 && st.st_ino == file->inode)
			unlink(path);
	}
	return true;
}

/*
 * A server that was killed leaves a System V segment, by which the next one in
 * this directory knows whether processes of it are left; that one removes it.
 * Without a next one it would stay until the machine is started anew, and the
 * machine has room for a few thousand.
 */
static void
remove_segment(const char *data_dir)
{
	unsigned long key;
	unsigned long id;
	struct shmid_ds segment;

	if (sscanf(pid_file_line(data_dir, SHARED_MEMORY_LINE), "%lu %lu", &key, &id) != 2)
		return;
	/* the number may have been given to somebody else's since */
	if (shmctl((int) id, IPC_STAT, &segment) == 0 && segment.shm_nattch == 0 &&
		segment.shm_perm.__key == (key_t) key)
		shmctl((int) id, IPC_RMID, NULL);
}

/*
 * An immediate shutdown first: it takes all files in /dev/shm with it, also
 * those that no process has mapped.
 */
bool
server_end_for_good(const char *data_dir, int timeout_ms)
{
	int64_t		deadline = clock_ms() + QUIT_MS;
	struct server_state state;

	server_inspect(data_dir, &state);
	if (state.postmaster != 0 && server_signal(data_dir, SIGCONT, timeout_ms))
		kill(state.postmaster, SIGQUIT);
	while (state.postmaster != 0 && clock_ms() < deadline)
	{
		sleep_ms(5);
		server_inspect(data_dir, &state);
	}
	if (!server_signal(data_dir, SIGKILL, timeout_ms))
		return false;
	remove_segment(data_dir);
	return true;
}

/* One that has given its files and memory back already, so it is missing from scan() */
static bool
is_exiting(const struct process *p)
{
	char		target[PATH_MAX];

	return p->state != 'Z' && readlink(text_format("/proc/%d/cwd", (int) p->pid), target, sizeof(target)) < 0 && errno == ENOENT;
}

/*
 * A dead postmaster stays in the process table until init takes note, which
 * may be late, or never in a container without one.  To PostgreSQL it looks
 * like a running server that owns the data directory and the socket.
 */
void
server_forget_zombie(const char *data_dir)
{
	int64_t		deadline = clock_ms() + EXIT_MS;
	pid_t		pid = read_pid_file(data_dir);
	struct process p;
	const char *lock;

	if (pid == 0 || !read_process(pid, &p))
		return;
	while (is_exiting(&p) && clock_ms() < deadline)
	{
		sleep_ms(1);
		if (!read_process(pid, &p))
			return;
	}
	if (p.state != 'Z')
		return;
	/* another server may have that socket by now */
	lock = text_format("%s/.s.PGSQL.%s.lock", pid_file_line(data_dir, SOCKET_DIR_LINE), pid_file_line(data_dir, PORT_LINE));
	if (atoi(file_tail(lock, MANY_LINES)) == pid)
		unlink(lock);
	remove_segment(data_dir);
	unlink(text_format("%s/postmaster.pid", data_dir));
}
