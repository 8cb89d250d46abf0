/*-------------------------------------------------------------------------
 *
 * remote.h
 *		Short libpq conversations with other servers, from a backend.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REMOTE_H
#define MTM_REMOTE_H

#include "postgres.h"

#include "datatype/timestamp.h"
#define MTM_CONNECT_TIMEOUT_S	10

/* Tells servers apart: system identifier and start time */
#define MTM_IDENTITY_QUERY \
	"SELECT system_identifier || '/' ||" \
	" (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint" \
	" FROM pg_catalog.pg_control_system()"

/* NULL: could not connect; *error is palloc'd.  Interruptible. */
extern struct pg_conn *mtm_remote_connect(const char *conninfo, int timeout_s, char **error);
/* First column of the first row, NULL for SQL NULL, no row, or an error
 * (*error set then).  A statement that a standby's replay cancels is repeated. */
extern char *mtm_remote_query(struct pg_conn *conn, const char *query, int n_params,
							  const char *const *params, char **error);
/* Its two halves, for parameters of any size, as libpq takes them.  Interruptible. */
extern void mtm_remote_send(struct pg_conn *conn, const char *query, int n_params, const char *const *params,
							const int *lengths, const int *formats, char **error);
extern char *mtm_remote_answer(struct pg_conn *conn, char **error);
/* mtm_remote_query(), but an error there becomes one here; who: "node 2" */
extern char *mtm_remote_ask(struct pg_conn *conn, const char *who, const char *query, int n_params,
							const char *const *params);
/* check_peer.c: ERROR unless the string leads to that member of this server's cluster */
extern void mtm_check_leads_to(int node, bool referee, const char *conninfo);
/* Between two questions.  Interruptible. */
extern void mtm_remote_pause_ms(long ms);
/* By mtm_steady_time() */
extern TimestampTz mtm_remote_deadline_in(int seconds);

#endif							/* MTM_REMOTE_H */
