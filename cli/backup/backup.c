/*-------------------------------------------------------------------------
 *
 * backup.c
 *		mtm backup pgbackrest-push and run: pgBackRest, with a stanza for each history of WAL.
 *
 * The stanza is derived from the data directory, so all nodes can have the same
 * archive_command.  An added or rebuilt node has a new timeline history, and an
 * upgraded one a new system identifier.  Either leads to a new stanza.
 *
 * The archiver also starts the backups, so that a new machine needs no scheduler.
 * BACKUP_RECORD describes the last attempt, and is written under LOCK_FILE.  Losing
 * it only costs a full backup.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "../status/wal_consumers.h"

#define LOCK_FILE		BACKUP_RECORD ".lock"
#define LOG_FILE		BACKUP_RECORD ".log"
#define AS_ARCHIVER		"MTM_AS_ARCHIVER"	/* set in a process that has the archiver's variables */
#define DATA_DIR_LINE	2		/* of postmaster.pid */
#define START_TIME_LINE 3
#define HOUR_S			3600LL
#define FULL_EVERY_S	(7 * 24 * HOUR_S)
#define RETRY_S			300
#define ONLINE_WAIT_MS	60000
#define CHECKPOINT_MS	3600000
#define POLL_MS			500

/* The node in the current directory */
struct backup
{
	const char *dir;			/* spelled as the server does, which pgBackRest insists on */
	const char *node_file;
	const char *stanza;
	long long	started;		/* of the last attempt; Unix times, 0 for never */
	long long	finished;		/* of the last success */
	long long	full;			/* of the last full backup */
};

/* The timeline's number is not enough: two copies of one server choose the same. */
static const char *
history_digest(void)
{
	const char **name = directory_names("pg_wal");
	FILE	   *control = fopen("global/pg_control", "r");
	char		system_id[8];	/* the first field in every version */
	bool		ok = name != NULL && control != NULL && fread(system_id, sizeof(system_id), 1, control) == 1;
	struct text_buffer all = {0};
	unsigned char digest[SHA256_DIGEST_LENGTH];

	if (control != NULL)
		fclose(control);
	if (!ok)
		return NULL;
	text_add(&all, system_id, sizeof(system_id));
	for (; *name != NULL; name++)
	{
		const char *text = fnmatch("*.history", *name, 0) == 0 ? file_read(text_format("pg_wal/%s", *name), false) : "";

		if (text == NULL)
			return NULL;
		text_add(&all, text, strlen(text));
	}
	SHA256((const unsigned char *) all.data, all.len, digest);
	return text_format("%02x%02x%02x%02x", digest[0], digest[1], digest[2], digest[3]);
}

static const char *
field(const char *text, const char *key)
{
	const char *value = text_line_value(text, key);

	return value ? value : "";
}

static enum mtm_exit
identify(struct backup *b)
{
	const char *record = file_read(BACKUP_RECORD, true);
	const char *digest;

	b->dir = pid_file_line(".", DATA_DIR_LINE);
	b->node_file = file_read("pg_multimaster/node", true);
	if (b->dir[0] == '\0' || b->node_file == NULL || path_exists("standby.signal"))
	{
		fail(MTM_EXIT_REFUSED, "%s is not the data directory of a running node", path_resolved("."));
		hint("A restored server keeps its WAL until it becomes a node. If it will not, turn archive_mode off.");
		return MTM_EXIT_REFUSED;
	}
	if ((digest = history_digest()) == NULL)
		return fail(MTM_EXIT_CONFIG, "could not read the control file and timeline history in %s", b->dir);
	b->stanza = text_format("mtm-%.8s-node%s-%s", field(b->node_file, "cluster"), field(b->node_file, "node_id"), digest);
	if (strcmp(field(record, "version"), "1") != 0 || strcmp(field(record, "stanza"), b->stanza) != 0)
		record = NULL;
	b->started = strtoll(field(record, "started"), NULL, 10);
	b->finished = strtoll(field(record, "finished"), NULL, 10);
	b->full = strtoll(field(record, "full"), NULL, 10);
	return MTM_EXIT_OK;
}

static bool
write_record(const struct backup *b, const char *state)
{
	return file_write(BACKUP_RECORD, text_format("version = 1\nstanza = %s\nstate = %s\nstarted = %lld\nfinished = %lld\nfull = %lld\n",
												 b->stanza, state, b->started, b->finished, b->full), 0640);
}

/* Returns a descriptor, or -1 if a backup is running */
static int
take_lock(void)
{
	int			fd = open(LOCK_FILE, O_RDWR | O_CREAT | O_CLOEXEC, 0640);

	if (fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0)
		return fd;
	close(fd);
	return -1;
}

/* "words" are for a shell.  Returns pgBackRest's messages if it fails, else NULL. */
static const char *
pgbackrest(const struct backup *b, const char *words)
{
	const char *argv[] = {"sh", "-c", text_format("exec pgbackrest --stanza=\"$1\" --pg1-path=\"$2\" %s", words), "sh", b->stanza, b->dir, NULL};
	const char *output;

	if (process_capture(argv, &output) != 0)
		return output;
	fputs(output, stderr);
	return NULL;
}

static bool
is_due(const struct backup *b, int hours)
{
	const char *options = file_read("postmaster.opts", true);
	long long	now = time(NULL);

	/* not during a shutdown, nor in a server that a major upgrade has started */
	if (strncmp(pid_file_line(".", STATUS_LINE), "stopping", 8) == 0 || (options != NULL && strstr(options, " \"-b\"") != NULL))
		return false;
	if (b->finished >= b->started)
		return llabs(now - b->started) >= hours * HOUR_S;
	return llabs(now - b->started) >= RETRY_S || b->started <= strtoll(pid_file_line(".", START_TIME_LINE), NULL, 10);
}

static void
start_backup(const struct backup *b)
{
	/* A postmaster that is process 1 adopts the orphan, and would take its failure for a crash. */
	const char *argv[] = {"/bin/sh", "-c", "\"$0\" backup run --dir \"$1\"; exit 0", path_absolute("/proc/self/exe"), b->dir, NULL};
	int			lock = take_lock();

	if (lock < 0)
		return;
	close(lock);
	setenv(AS_ARCHIVER, "1", 1);
	if (path_remove(LOG_FILE))
		(void) process_start_daemon(argv, "/", LOG_FILE);
}

enum mtm_exit
run_backup_push(const struct invocation *inv)
{
	const char *push = text_format("archive-push %s", text_shell_word(inv->argument[0]));
	const char *error;
	struct backup b = {0};
	int			hours;
	enum mtm_exit rc = option_int(inv, OPT_BACKUP_EVERY, 24, 1, 24 * 366, &hours) ? identify(&b) : MTM_EXIT_USAGE;

	if (rc != MTM_EXIT_OK)
		return rc;
	error = pgbackrest(&b, push);

	/* If a stanza with backups has vanished, the repository may be unmounted, so keep the WAL. */
	if (error != NULL && b.finished == 0 && (error = pgbackrest(&b, "--no-online stanza-create")) == NULL)
		error = pgbackrest(&b, push);
	if (error != NULL)
		return fail(MTM_EXIT_CONFIG, "could not archive %s to stanza %s: %s", inv->argument[0], b.stanza, error);
	if (is_due(&b, hours))
		start_backup(&b);
	return MTM_EXIT_OK;
}

/* Waits until the node is online, and returns its position in the commit order.  NULL: *error tells why not. */
static const char *
wait_for_position(const struct backup *b, const char *conninfo, const char **error)
{
	int64_t		deadline = clock_ms() + ONLINE_WAIT_MS;

	for (;; sleep_ms(POLL_MS))
	{
		PGconn	   *conn = connection_open(conninfo, ONLINE_WAIT_MS, error);
		const char *position = NULL;

		if (conn != NULL)
		{
			position = connection_value(conn, "SELECT coalesce(applied_index, 0) FROM mtm.status() WHERE status = 'online'", 0, ONLINE_WAIT_MS);
			*error = "the node is not online";

			/* pgBackRest rejects a new timeline until a checkpoint has recorded it in pg_control */
			if (position != NULL && b->finished == 0)
				PQclear(connection_command(conn, "CHECKPOINT", CHECKPOINT_MS));
			PQfinish(conn);
		}
		if (position != NULL || clock_ms() >= deadline || read_pid_file(".") == 0)
			return position;
	}
}

/* Returns an error message or NULL.  The annotations are for find.c. */
static const char *
take_backup(const struct backup *b, bool full)
{
	const char *socket = pid_file_line(".", SOCKET_DIR_LINE);
	const char *port = pid_file_line(".", PORT_LINE);
	const char *database = field(b->node_file, "database");
	const char *error;
	const char *position = wait_for_position(b, text_format("host=%s port=%s dbname=%s",
															conninfo_value(socket), port, conninfo_value(database)), &error);

	if (position == NULL)
		return error;

	/* For a new repository.  Asynchronous archiving may hold the lock; any other obstacle also stops the backup. */
	(void) pgbackrest(b, "--no-online stanza-create");
	return pgbackrest(b, text_format("--pg1-socket-path=%s --pg1-port=%d --type=%s --annotation=mtm-origin=%d --annotation=mtm-position=%s backup",
									 text_shell_word(socket), atoi(port), full ? "full" : "diff", atoi(field(b->node_file, "origin")), position));
}

/*
 * Replaces this process with one that has the variables before archive_command, since they can choose the repository.
 * The setting is read from the files, because logging in may need those variables too.  Returns OK if there is no need.
 */
static enum mtm_exit
restart_as_archiver(const struct backup *b, bool quiet)
{
	const char *command = server_setting(b->dir, "archive_command");
	const char *end = command ? strstr(command, BACKUP_COMMAND) : NULL;
	struct text_buffer prefix = {0};

	if (end == NULL || command + strcspn(command, ";&|") < end)
	{
		if (getenv("PGBACKREST_CONFIG") == NULL)
			warning("cannot tell from its archive_command which repository %s archives to; unless it is pgBackRest's default, "
					"set PGBACKREST_CONFIG", b->dir);
		return MTM_EXIT_OK;
	}
	if (command + strcspn(command, " \t") >= end)
		return MTM_EXIT_OK;
	for (const char *p = command; p < end; p += strncmp(p, "%%", 2) == 0 ? 2 : 1)
		text_add(&prefix, p, 1);
	setenv(AS_ARCHIVER, "1", 1);

	/* our PATH may not find a bare "mtm" */
	command = text_format("%s%s backup run --dir \"$1\"%s", prefix.data, end[-1] == ' ' ? "\"$0\"" : "mtm", quiet ? " --quiet" : "");
	execl("/bin/sh", "sh", "-c", command, path_absolute("/proc/self/exe"), b->dir, (char *) NULL);
	return fail(MTM_EXIT_INTERNAL, "could not run /bin/sh: %s", strerror(errno));
}

enum mtm_exit
run_backup_run(const struct invocation *inv)
{
	const char *dir = option_text(inv, OPT_DIR, NULL);
	const char *error;
	const char *state;
	struct backup b = {0};
	struct stat st;
	bool		full;
	enum mtm_exit rc;

	if (dir == NULL)
		return fail(MTM_EXIT_USAGE, "--dir is required");
	dir = path_resolved(dir);
	if (geteuid() == 0 && stat(dir, &st) == 0 && (rc = process_become_user(st.st_uid)) != MTM_EXIT_OK)
		return rc;
	if (chdir(dir) != 0)
		return fail(MTM_EXIT_CONFIG, "%s is not a data directory that this user can read", dir);
	if ((rc = identify(&b)) != MTM_EXIT_OK)
		return rc;
	if (getenv(AS_ARCHIVER) == NULL && (rc = restart_as_archiver(&b, option_given(inv, OPT_QUIET))) != MTM_EXIT_OK)
		return rc;
	if (take_lock() < 0)
		return fail(MTM_EXIT_REFUSED, "could not lock %s/" LOCK_FILE ": is another backup running?", b.dir);

	state = b.started > b.finished ? "retrying" : "running";

	/* is_due() must be able to tell a failure from the preceding success */
	b.started = time(NULL);
	b.finished = b.finished < b.started ? b.finished : b.started - 1;
	full = llabs(b.started - b.full) >= FULL_EVERY_S;
	if (!write_record(&b, state))
		return MTM_EXIT_CONFIG;
	if ((error = take_backup(&b, full)) != NULL)
	{
		(void) write_record(&b, "failed");
		return fail(MTM_EXIT_CONFIG, "could not back up %s to stanza %s: %s", b.dir, b.stanza, error);
	}
	b.finished = time(NULL);
	b.full = full ? b.started : b.full;
	progress("stanza %s has a new %s backup", b.stanza, full ? "full" : "differential");
	return write_record(&b, "done") ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}
