/*-------------------------------------------------------------------------
 *
 * remote.h
 *		Sessions on other servers.
 *
 * R1. Every wait is interruptible, and ends when the server is gone.  A call to a server that
 *	   is alive may take any time, unless the session has a timeout.
 * R2. A server is gone when it answers neither the session nor new connection attempts.  If the
 *	   session was opened by member ID, it is also gone when that member has not been online for a while.
 * R3. Giving up on a call closes the connection, and all later calls fail with the same error.
 *	   The abandoned call may still take effect.
 * R4. A session is closed with its memory context at the latest.
 * R5. Unless a database is given, a session to a member connects to the current one, or to the home if that is
 *	   not replicated.  A session by connection string connects to the database in it, which for a member is the home.
 * R6. A member can be online and yet closed to new sessions: it is in a smart shutdown, or has
 *	   had no slot for a while.  Statements that can do without a node that is down do without this one too.
 * R7. A session to a connected member goes to the address of the link, so that it needs no name server.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REMOTE_H
#define MTM_REMOTE_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "libpq-fe.h"

/* Tells servers apart: system identifier and start time */
#define MTM_IDENTITY_QUERY \
	"SELECT system_identifier || '/' ||" \
	" (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint" \
	" FROM pg_catalog.pg_control_system()"

typedef struct MtmRemote MtmRemote;

typedef struct MtmRemoteOptions
{
	const char *conninfo;		/* either this, */
	int			member;			/* or the ID of a member that the caller can do without (R2) */
	Oid			database;		/* R5: a replicated database, by its OID on this server */
	const char *dbname;			/* ... or by name, in a process that cannot read the catalogs */
	int			timeout_s;		/* for connecting and for each call; 0 limits only connecting */
	MemoryContext context;		/* R4; NULL means the current one */
	void		(*on_wait) (void *arg); /* called regularly during a call */
	void	   *arg;
} MtmRemoteOptions;

/* All functions with an "error" argument set it to a palloc'd message, or to NULL on success */

/* These return NULL on failure.  The last two are shorthands for the first. */
extern MtmRemote *mtm_remote_open(MtmRemoteOptions options, char **error);
extern MtmRemote *mtm_remote_connect(const char *conninfo, char **error);
extern MtmRemote *mtm_remote_connect_member(int member, char **error);
/* Opens n sessions in parallel.  Each gets either a session or an error. */
extern void mtm_remote_open_all(const MtmRemoteOptions *options, int n, MtmRemote **remotes, char **errors);
/* R6: did this process's last attempt to open a session by that member ID find it closed? */
extern bool mtm_remote_found_closed(int member);
/* Accepts NULL, and raises no error */
extern void mtm_remote_close(MtmRemote *remote);
extern void mtm_remote_set_timeout(MtmRemote *remote, int timeout_s);
/* For libpq functions that do not wait.  NULL if remote is NULL or its connection is lost. */
extern PGconn *mtm_remote_conn(const MtmRemote *remote);
/* R1, R2 for a call that is made with those: it begins; and the reason to stop waiting for it, or NULL */
extern void mtm_remote_begin_call(MtmRemote *remote);
extern const char *mtm_remote_reason_to_give_up(MtmRemote *remote);
/* R2: for all sessions of this process, a server is gone after so much silence, within 3 to 15 s */
extern void mtm_remote_limit_silence(int ms);

/*
 * Returns the first column of the first row, or NULL if there is none.  Without parameters, the
 * query may consist of several statements.  It is retried if a standby's replay cancels it.
 */
extern char *mtm_remote_query(MtmRemote *remote, const char *query, int n_params, const char *const *params, char **error);
/* The same, but raises the error.  "who" names the server in the message. */
extern char *mtm_remote_ask(MtmRemote *remote, const char *who, const char *query, int n_params, const char *const *params);

/* The steps of a call.  Sending first discards the results of a call that was interrupted. */
extern void mtm_remote_send(MtmRemote *remote, const char *query, int n_params, const char *const *params,
							const int *lengths, const int *formats, char **error);
extern bool mtm_remote_is_busy(MtmRemote *remote);
extern char *mtm_remote_answer(MtmRemote *remote, char **error);
/* Instead of mtm_remote_answer(), for one result at a time.  False at the end or on failure. */
extern bool mtm_remote_next(MtmRemote *remote, char **error);
/* The result that was received last, or NULL.  It belongs to the session. */
extern const PGresult *mtm_remote_result(const MtmRemote *remote);

/* R7: the link to that member has just been made by this attempt */
struct MtmConnect;
extern void mtm_remote_note_link(int member, const struct MtmConnect *attempt);
extern void mtm_remote_init(void);

/* access.c: after a failure to connect, ERROR if the current database is closed to the nodes, so that retries are useless */
extern void mtm_remote_check_access(int member);
/* check_peer.c: ERROR unless the string leads to that member of this server's cluster */
extern void mtm_check_leads_to(int node, bool referee, const char *conninfo);
/* By mtm_steady_time() */
extern TimestampTz mtm_remote_deadline_in(int seconds);

#endif							/* MTM_REMOTE_H */
