/*-------------------------------------------------------------------------
 *
 * process.c
 *		Running programs as children.
 *
 *-------------------------------------------------------------------------
 */
#include "process.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "text.h"

#define TAIL_BYTES 8192
#define CAPTURE_BYTES 65536

volatile bool process_interrupted = false;

static void
note_interrupt(int signum)
{
	(void) signum;
	process_interrupted = true;
}

void
process_catch_signals(void)
{
	struct sigaction action = {.sa_handler = note_interrupt};

	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	sigaction(SIGHUP, &action, NULL);
}

void
process_block_signals(void)
{
	sigset_t	signals;

	sigemptyset(&signals);
	sigaddset(&signals, SIGINT);
	sigaddset(&signals, SIGTERM);
	sigaddset(&signals, SIGHUP);
	sigprocmask(SIG_BLOCK, &signals, NULL);
}

/*
 * In the child.  Whoever kills us ends our work, too: it would go on beside the next
 * command, or for nobody.
 */
static void
end_with(pid_t parent, int signum)
{
	if (prctl(PR_SET_PDEATHSIG, signum) != 0 || getppid() != parent)
		_exit(126);
}

/*
 * In the child.  A server outlives us: were it to keep a pipe of our caller
 * open, "x=$(mtm sandbox start ...)" would never end.
 */
static void
close_other_files(void)
{
	long		most = sysconf(_SC_OPEN_MAX);

	/* The C library has close_range() only since version 2.34. */
#ifdef SYS_close_range
	if (syscall(SYS_close_range, 3, ~0U, 0) == 0)
		return;
#endif
	for (int fd = 3; fd < most; fd++)
		close(fd);
}

/* dir: its working directory and a session of its own; NULL: ours, and our end sends it SIGTERM */
static pid_t
start(const char *const *argv, const char *dir, const char *output_path)
{
	pid_t		pid;
	pid_t		self = getpid();

	fflush(NULL);
	pid = fork();
	if (pid < 0)
	{
		fail(MTM_EXIT_INTERNAL, "could not start %s: %s", argv[0], strerror(errno));
		return -1;
	}
	if (pid == 0)
	{
		int			in = open("/dev/null", O_RDONLY);
		int			out = open(output_path, O_WRONLY | O_CREAT | O_APPEND, 0600);

		if (in < 0 || out < 0 || dup2(in, 0) < 0 || dup2(out, 1) < 0 || dup2(out, 2) < 0)
			_exit(126);
		if (dir != NULL && (setsid() < 0 || chdir(dir) != 0))
		{
			fprintf(stderr, "could not change directory to %s: %s\n", dir, strerror(errno));
			_exit(126);
		}
		close_other_files();
		signal(SIGPIPE, SIG_DFL);
		if (dir == NULL)
			end_with(self, SIGTERM);
		execv(argv[0], (char *const *) argv);
		fprintf(stderr, "could not run %s: %s\n", argv[0], strerror(errno));
		_exit(127);
	}
	return pid;
}

pid_t
process_start(const char *const *argv, const char *output_path)
{
	return start(argv, NULL, output_path);
}

pid_t
process_start_daemon(const char *const *argv, const char *dir, const char *output_path)
{
	return start(argv, dir, output_path);
}

pid_t
process_start_worker(int (*work) (void *arg), void *arg)
{
	pid_t		pid;
	pid_t		self = getpid();

	fflush(NULL);
	pid = fork();
	if (pid == 0)
	{
		int			code;

		end_with(self, SIGKILL);
		code = work(arg);
		fflush(NULL);
		_exit(code);
	}
	return pid;
}

static int
exit_code(int status)
{
	return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

bool
process_ended(pid_t pid, int *code)
{
	int			status;
	pid_t		ended = waitpid(pid, &status, WNOHANG);

	if (ended != 0 && code != NULL)
		*code = ended == pid ? exit_code(status) : 127;
	return ended != 0;
}

int
process_wait(pid_t pid)
{
	int			status;

	while (waitpid(pid, &status, 0) < 0)
	{
		if (errno != EINTR)
			return 127;
	}
	return exit_code(status);
}

int
process_capture(const char *const *argv, const char **output)
{
	char	   *text = text_alloc(CAPTURE_BYTES + 1);
	size_t		len = 0;
	int			ends[2];
	pid_t		pid;

	*output = text;
	if (pipe2(ends, O_CLOEXEC) != 0)
	{
		fail(MTM_EXIT_INTERNAL, "could not create a pipe: %s", strerror(errno));
		return 127;
	}
	fflush(NULL);
	pid = fork();
	if (pid == 0)
	{
		int			in = open("/dev/null", O_RDONLY);

		if (in < 0 || dup2(in, 0) < 0 || dup2(ends[1], 1) < 0 || dup2(ends[1], 2) < 0)
			_exit(126);
		close_other_files();
		signal(SIGPIPE, SIG_DFL);
		execvp(argv[0], (char *const *) argv);
		fprintf(stderr, "could not run %s: %s\n", argv[0], strerror(errno));
		_exit(127);
	}
	close(ends[1]);
	while (pid > 0)
	{
		char		rest[4096];
		bool		full = len == CAPTURE_BYTES;
		ssize_t		n = read(ends[0], full ? rest : text + len, full ? sizeof(rest) : CAPTURE_BYTES - len);

		if (n == 0 || (n < 0 && errno != EINTR))
			break;
		if (n > 0 && !full)
			len += (size_t) n;
	}
	close(ends[0]);
	if (pid < 0)
	{
		fail(MTM_EXIT_INTERNAL, "could not start %s: %s", argv[0], strerror(errno));
		return 127;
	}
	return process_wait(pid);
}

const char *
file_tail(const char *path, int lines)
{
	FILE	   *file = fopen(path, "r");
	char	   *text = text_alloc(TAIL_BYTES + 1);
	size_t		len;
	const char *start;

	if (file == NULL)
		return "";
	if (fseek(file, -TAIL_BYTES, SEEK_END) != 0)
		rewind(file);
	len = fread(text, 1, TAIL_BYTES, file);
	fclose(file);
	while (len > 0 && text[len - 1] == '\n')
		len--;
	text[len] = '\0';
	for (start = text + len; start > text; start--)
		if (start[-1] == '\n' && --lines == 0)
			break;
	return start;
}

enum mtm_exit
process_server_user(uid_t *uid)
{
	const struct passwd *pw;

	*uid = geteuid();
	if (*uid != 0)
		return MTM_EXIT_OK;
	pw = getpwnam(ROOTS_USER);
	if (pw == NULL)
	{
		fail(MTM_EXIT_CONFIG, "PostgreSQL does not run as root, and there is no user %s to run it as", ROOTS_USER);
		hint("Run the command as another user, or install the PostgreSQL server package.");
		return MTM_EXIT_CONFIG;
	}
	*uid = pw->pw_uid;
	return MTM_EXIT_OK;
}

enum mtm_exit
process_become_user(uid_t uid)
{
	const struct passwd *pw = getpwuid(uid);

	if (pw == NULL)
		return fail(MTM_EXIT_CONFIG, "there is no user with the id %d", (int) uid);
	if (initgroups(pw->pw_name, pw->pw_gid) != 0 || setgid(pw->pw_gid) != 0 || setuid(uid) != 0)
		return fail(MTM_EXIT_CONFIG, "could not become the user %s: %s", pw->pw_name, strerror(errno));
	/* PostgreSQL's programs do not start where they cannot tell the directory */
	if (chdir("/") != 0)
		return fail(MTM_EXIT_INTERNAL, "could not change directory to /: %s", strerror(errno));
	setenv("HOME", pw->pw_dir, 1);
	setenv("USER", pw->pw_name, 1);
	setenv("LOGNAME", pw->pw_name, 1);
	return MTM_EXIT_OK;
}

int
process_as_user(uid_t uid, int (*work) (void *arg), void *arg)
{
	pid_t		pid;
	pid_t		self = getpid();

	/* A terminal's interrupt reaches the child, too; it decides what follows. */
	process_catch_signals();
	fflush(NULL);
	pid = fork();
	if (pid < 0)
		return fail(MTM_EXIT_INTERNAL, "could not start a process: %s", strerror(errno));
	if (pid == 0)
	{
		int			rc = geteuid() == uid ? MTM_EXIT_OK : process_become_user(uid);

		/* a change of the user would undo it */
		end_with(self, SIGTERM);
		if (rc == MTM_EXIT_OK)
			rc = work(arg);
		fflush(NULL);
		_exit(rc);
	}
	for (;;)
	{
		int			status;

		if (waitpid(pid, &status, 0) == pid)
			return WIFEXITED(status) ? WEXITSTATUS(status) : MTM_EXIT_INTERNAL;
		if (errno != EINTR)
			return fail(MTM_EXIT_INTERNAL, "could not wait for the child process: %s", strerror(errno));
		/* a signal to us alone (kill PID) is meant for the work */
		kill(pid, SIGTERM);
	}
}
