/*-------------------------------------------------------------------------
 *
 * server_start.h
 *		Starts a PostgreSQL server with pg_ctl, from whatever state it is in.
 *
 *-------------------------------------------------------------------------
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
	const char *conf_dir;		/* where its postgresql.conf is */
	const char *log;
	const char *options;		/* of its command line; NULL: none */
	int			timeout_s;

	/* set by server_start_begin() */
	bool		was_running;
	pid_t		pg_ctl;
	int64_t		deadline;
};

/* In two steps, so that several servers start side by side.  An error was printed unless OK. */
extern enum mtm_exit server_start_begin(struct server_start *s);

/*
 * Until it lets clients in.  MTM_EXIT_CONFIG: it did not start, and its log tells why.
 * After an interrupt it goes on starting.
 */
extern enum mtm_exit server_start_wait(const struct server_start *s);

#endif							/* SERVER_START_H */
