/*-------------------------------------------------------------------------
 *
 * bare_commit.c
 *		The time of a lone commit that is nothing but its messages and flushes.
 *
 *	bare_commit SHAPE WARM_MS MEASURED_MS FILE FOLLOWERS_FILE
 *
 * Prints the number of commits that were measured, and their microseconds.  The shapes:
 *
 *	 single		client - session, which flushes				one server
 *	 worker		client - session - worker - follower		this cluster
 *	 session	client - session - follower					one without a worker
 *
 * The last two processes of a cluster flush at the same time.  A session and its worker
 * have a Unix socket in the place of their latches; the others have TCP on 127.0.0.1.
 *
 *-------------------------------------------------------------------------
 */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "util.h"

/* About the entry of a one-row insert */
#define RECORD_BYTES	256
#define FILE_BYTES		((off_t) 4 * 1024 * 1024)

struct process
{
	bool		over_tcp;		/* from the one before it */
	int			file;			/* -1: it flushes nothing */
};

static char record[RECORD_BYTES];

static void
must(bool ok, const char *what)
{
	if (!ok)
		die("bare_commit: %s: %s", what, strerror(errno));
}

/* Filled with zeros as a log's segments are, so that a flush changes no size */
static int
open_log(const char *path)
{
	static const char zeros[8192];
	int			fd = open(path, O_RDWR | O_CREAT, 0600);

	must(fd >= 0, path);
	for (off_t at = lseek(fd, 0, SEEK_END); at < FILE_BYTES; at += (off_t) sizeof(zeros))
		must(pwrite(fd, zeros, sizeof(zeros), at) == (ssize_t) sizeof(zeros), path);
	must(fsync(fd) == 0, path);
	return fd;
}

static void
tcp_pair(int ends[2])
{
	struct sockaddr_in address = {.sin_family = AF_INET,.sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	socklen_t	len = sizeof(address);
	const int	on = 1;
	int			listener = socket(AF_INET, SOCK_STREAM, 0);

	must(listener >= 0 && bind(listener, (struct sockaddr *) &address, len) == 0 && listen(listener, 1) == 0 &&
		 getsockname(listener, (struct sockaddr *) &address, &len) == 0, "listen");
	ends[0] = socket(AF_INET, SOCK_STREAM, 0);
	must(ends[0] >= 0 && connect(ends[0], (struct sockaddr *) &address, len) == 0, "connect");
	ends[1] = accept(listener, NULL, NULL);
	must(ends[1] >= 0, "accept");
	close(listener);
	for (int i = 0; i < 2; i++)
		must(setsockopt(ends[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0, "setsockopt");
}

static void
send_record(int fd)
{
	must(send(fd, record, sizeof(record), MSG_NOSIGNAL) == (ssize_t) sizeof(record), "send");
}

static bool
receive_record(int fd)
{
	return recv(fd, record, sizeof(record), MSG_WAITALL) == (ssize_t) sizeof(record);
}

static void
await_answer(int fd)
{
	if (!receive_record(fd))
		die("bare_commit: a process has ended");
}

/* Until the process before it closes the connection; next is -1 for the last one */
static void
serve(int before, int next, int file)
{
	for (off_t at = 0; receive_record(before); at = (at + RECORD_BYTES) % FILE_BYTES)
	{
		if (next >= 0)
			send_record(next);
		if (file >= 0)
			must(pwrite(file, record, sizeof(record), at) == (ssize_t) sizeof(record) && fdatasync(file) == 0, "write");
		if (next >= 0)
			await_answer(next);
		send_record(before);
	}
}

/* Begins with the last one; returns the connection to the first */
static int
start_processes(const struct process *processes, int n)
{
	int			next = -1;

	for (int i = n - 1; i >= 0; i--)
	{
		int			ends[2];
		pid_t		pid;

		if (processes[i].over_tcp)
			tcp_pair(ends);
		else
			must(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0, "socketpair");
		pid = fork();
		must(pid >= 0, "fork");
		if (pid == 0)
		{
			close(ends[0]);
			serve(ends[1], next, processes[i].file);
			_exit(0);
		}
		close(ends[1]);
		if (next >= 0)
			close(next);
		next = ends[0];
	}
	return next;
}

static int
start_shape(const char *shape, int file, int followers_file)
{
	const struct process cluster[] = {{true, -1}, {false, file}, {true, followers_file}};
	const struct process without_worker[] = {{true, file}, {true, followers_file}};

	if (strcmp(shape, "worker") == 0)
		return start_processes(cluster, 3);
	if (strcmp(shape, "session") == 0)
		return start_processes(without_worker, 2);
	if (strcmp(shape, "single") != 0)
		die("bare_commit: the shape is single, worker or session, not \"%s\"", shape);
	return start_processes(without_worker, 1);
}

static int64_t
now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t) now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* Returns how many */
static long
commit_for(int session, const char *ms)
{
	const int64_t until = now_us() + 1000 * strtol(ms, NULL, 10);
	long		n = 0;

	do
	{
		send_record(session);
		await_answer(session);
		n++;
	} while (now_us() < until);
	return n;
}

int
main(int argc, char **argv)
{
	int			session;
	int64_t		began;
	long		n;

	if (argc != 6)
		die("usage: bare_commit single|worker|session WARM_MS MEASURED_MS FILE FOLLOWERS_FILE");
	session = start_shape(argv[1], open_log(argv[4]), open_log(argv[5]));
	(void) commit_for(session, argv[2]);
	began = now_us();
	n = commit_for(session, argv[3]);
	printf("%ld %lld\n", n, (long long) (now_us() - began));
	close(session);
	while (wait(NULL) > 0)
		;
	return 0;
}
