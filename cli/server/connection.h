/*-------------------------------------------------------------------------
 *
 * connection.h
 *		libpq with a deadline on everything: a paused server answers nothing,
 *		and no command may hang on it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONNECTION_H
#define CONNECTION_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>

/*
 * Connects to a conninfo string or URI.  NULL: *error tells why, in one line
 * without the word "error".  The search_path of its queries is pg_catalog.
 */
extern PGconn *connection_open(const char *conninfo, int timeout_ms, const char **error);
/* The same for what speaks no SQL: nothing is set */
extern PGconn *connection_open_bare(const char *conninfo, int timeout_ms, const char **error);

/* Did the last connection_open() fail because a password is missing or wrong? */
extern bool connection_wanted_password(void);
/* Did a server answer it, even if only to refuse the session? */
extern bool connection_reached_server(void);

/*
 * Runs one statement with text parameters.  The result is never NULL; check
 * PQresultStatus().  A timeout gives PGRES_FATAL_ERROR, and ends the
 * connection's use.
 */
extern PGresult *connection_query(PGconn *conn, const char *sql, int nparams,
								  const char *const *params, int timeout_ms);

/* The same with values in binary format */
extern PGresult *connection_query_binary(PGconn *conn, const char *sql, int nparams,
										 const char *const *params, int timeout_ms);
/* The two halves of a query without a deadline.  Not for poolers. */
extern bool connection_send(PGconn *conn, const char *sql);
extern PGresult *connection_result(PGconn *conn, int timeout_ms);

/* The same in the simple protocol: for what speaks no other, such as PgBouncer's console */
extern PGresult *connection_command(PGconn *conn, const char *sql, int timeout_ms);

/*
 * For a change that the cluster may abort because of a concurrent transaction: retries it after a serialization failure until
 * the timeout, unless the caller has begun a transaction.  several_statements: use connection_command(), not connection_query().
 */
extern PGresult *connection_retry(PGconn *conn, const char *sql, bool several_statements, int timeout_ms);

/* A value of the first row; NULL: there is none, it is null, or an error, which is not printed */
extern const char *connection_value(PGconn *conn, const char *sql, int column, int timeout_ms);
/* Did the last connection_query() or connection_value() fail?  A safety check must not take that for "no row". */
extern bool connection_query_failed(void);

/*
 * Repeats a query for as long as it returns a value, and returns NULL once it has none.  Otherwise returns the value at the
 * timeout or interrupt, or the error message if connection_query_failed().
 */
extern const char *connection_wait(PGconn *conn, const char *sql, int timeout_ms);

/* Is it that node which answers? */
extern bool connection_leads_to(PGconn *conn, int node, int timeout_ms);
/*
 * From now on, the server passes each connection_query(), connection_value() and connection_send() on to that node, in a
 * new session with the settings of this one, which connection_command() can change.  If it returns false, close the connection.
 */
extern bool connection_relay_to(PGconn *conn, int node, int timeout_ms);

/* Errno of listening on a port of 127.0.0.1; 0: it is free */
extern int	port_error(int port);
/* A non-blocking socket that listens on all addresses; -1: see errno */
extern int	port_listen(int port);

/* The message of a failed result in one line: primary, detail and hint */
extern const char *result_error(const PGresult *result, const PGconn *conn);

/* A conninfo with its passwords replaced */
extern const char *conninfo_without_password(const char *conninfo);
/* The same without a trace of them, to be used in a command */
extern const char *conninfo_to_show(const char *conninfo);

/* One option of a conninfo string or URI; NULL: not in it */
extern const char *conninfo_option(const char *conninfo, const char *keyword);

/* Quoted for use as a value in a conninfo string */
extern const char *conninfo_value(const char *value);

/* For PQsetNoticeReceiver() */
extern void ignore_notice(void *arg, const PGresult *result);

#endif							/* CONNECTION_H */
