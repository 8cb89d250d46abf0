/*-------------------------------------------------------------------------
 *
 * server_start.h
 *		Starts a PostgreSQL server with pg_ctl, whatever state it is in.
 *
 */
#ifndef SERVER_START_H
#define SERVER_START_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "../base/exit_codes.h"

struct server_start
{
	const char *name;			/* for messages: "the server of node 2" */
	const char *pgbin;
	const char *data_dir;
	const char *conf_dir;		/* directory of its postgresql.conf */
	const char *log;
	const char *options;		/* command-line options for postgres, or NULL */
	int			timeout_s;

	/* set by server_start_begin() */
	bool		was_running;
	pid_t		pg_ctl;
	int64_t		deadline;
};

/*
 * Launches pg_ctl unless the server is already running; call server_start_wait() afterwards.  The two
 * steps allow several servers to start in parallel.  Prints an error on failure.
 */
extern enum mtm_exit server_start_begin(struct server_start *s);

/*
 * Waits until the server accepts connections.  Returns MTM_EXIT_CONFIG if it failed to start, in which
 * case its log has the reason.  If we are interrupted by a signal, the server continues to start.
 */
extern enum mtm_exit server_start_wait(const struct server_start *s);

#endif							/* SERVER_START_H */
