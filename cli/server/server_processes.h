/*-------------------------------------------------------------------------
 *
 * server_processes.h
 *		The process tree of a server.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SERVER_PROCESSES_H
#define SERVER_PROCESSES_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <sys/types.h>

/* Lines of postmaster.pid, as in PostgreSQL's utils/pidfile.h */
#define DATA_DIR_LINE 2
#define PORT_LINE	4
#define SOCKET_DIR_LINE 5		/* the first of the socket directories */
#define SHARED_MEMORY_LINE 7	/* "key id" of the System V segment */
#define STATUS_LINE 8

/* Line of postmaster.pid, from 1; empty: there is none */
extern const char *pid_file_line(const char *data_dir, int number);
/* 0: there is no such file.  The file of a crashed server may name another process. */
extern pid_t read_pid_file(const char *data_dir);

/* Does that superuser's connection lead to the server that runs in this directory of this machine? */
extern bool server_is_local(PGconn *conn, const char *data_dir);

struct server_state
{
	pid_t		postmaster;		/* 0: not running */
	bool		contained;		/* postmaster.pid has its ID within a container, so pg_ctl would signal a stranger */
	bool		paused;			/* the postmaster is stopped by a signal */
	bool		starting;		/* it lets nobody in yet */
	bool		stopping;		/* it was told to shut down */
	int			processes;		/* of the whole tree */
};

/*
 * A server's processes are those of PostgreSQL, HAProxy or PgBouncer whose working
 * directory is the data directory, by device and inode, and their descendants.  That holds for
 * orphans of a dead postmaster, too, and hits neither a stranger that got a recycled process id nor
 * somebody's shell in that directory.
 * Only the server's own user and root can see it.
 */
extern void server_inspect(const char *data_dir, struct server_state *state);
/*
 * Does postmaster.pid describe a server that runs in this directory, rather than being stale or copied?
 * Also true if it names a process of the directory's owner that we may not inspect.
 */
extern bool server_may_run(const char *data_dir);

/*
 * Signals the whole tree.  SIGKILL: returns when it is gone, and its files in
 * /dev/shm with it.  false: still there
 */
extern bool server_signal(const char *data_dir, int signum, int timeout_ms);

/* Call when no process is left: PostgreSQL takes a zombie for a running postmaster */
extern void server_forget_zombie(const char *data_dir);

/*
 * Ends a server that will not be started again, and removes its shared memory.
 * false: some process is still there.
 */
extern bool server_end_for_good(const char *data_dir, int timeout_ms);

#endif							/* SERVER_PROCESSES_H */
