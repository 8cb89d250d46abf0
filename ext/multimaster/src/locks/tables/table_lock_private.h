/*-------------------------------------------------------------------------
 *
 * table_lock_private.h
 *		What the files of this folder share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TABLE_LOCK_PRIVATE_H
#define MTM_TABLE_LOCK_PRIVATE_H

#include "table_lock.h"

/* A proxy answers with its node's applied index, or with one of these.  The lowest answer decides. */
#define MTM_PROXY_AGAIN		(-1)	/* interrupted or overtaken */
#define MTM_PROXY_BUSY		(-2)	/* NOWAIT */
#define MTM_PROXY_DEADLOCK	(-3)

#define MTM_PROXY_POLL_MS	10

/* For mtm.proxy_unlock(): keep no lock, and wait for another transaction */
#define MTM_PROXY_LINGER	(-1)

/* What a proxy must have applied before it takes or releases a lock.  An asynchronous cluster has no log. */
static inline uint64
mtm_proxy_index(void)
{
	return mtm_claims_apply() ? mtm_turn_applied() : 0;
}

typedef struct MtmTableRequest
{
	LOCKTAG		tag;
	LOCKMODE	mode;
	bool		nowait;
	bool		maintenance;	/* see mtm_table_lock_for_maintenance() */
	const char *name;
	TimestampTz deadline;		/* by lock_timeout */
} MtmTableRequest;

/* table_lock.c */
/* Like mtm_table_lock().  Returns whether it has taken a lock. */
extern bool mtm_table_lock_as_ddl(Oid relid, LOCKMODE mode);
extern bool mtm_table_lock_is_held(Oid relid, LOCKMODE mode);
extern bool mtm_table_lock_in_progress(void);
/* For a lock that the session holds on this node only: waits for the appliers that have passed it */
extern void mtm_table_lock_keep_local(Oid relid, LOCKMODE mode);
extern bool mtm_table_lock_here(const MtmTableRequest *request, bool for_session);
extern void mtm_table_lock_await_appliers(Oid relid, LOCKMODE mode);
/* Raises the error, if any, that ends the wait for this request */
extern void mtm_table_request_check(const MtmTableRequest *request);
/*
 * A line with the applied index and the other databases that have locks.  Then one for each lock of this node's sessions in
 * the current database: owner, transaction, mode, schema, table and, outside the home, database.  Names are in hex.
 */
extern char *mtm_table_locks_describe(void);

/* observe.c */
extern void mtm_observe_locks_released(bool top_level);

/* proxy.c */
extern bool mtm_am_lock_proxy;

/* proxy_client.c */
/* Before a transaction's first lock: connects, and waits until every online node has caught up */
extern void mtm_proxies_prepare(MtmTableRequest request);
/* Closes the connections of a request that has failed.  Raises no error. */
extern void mtm_proxies_disconnect(void);
extern void mtm_proxies_connect(const MtmTableRequest *request);
/* Afterwards: is there a node that serves clients, but has accepted no proxy? */
extern bool mtm_proxies_are_missing(void);
/* Returns the lowest negative answer, or else the highest */
extern int64 mtm_proxies_ask(const MtmTableRequest *request, const char *query, int n_params, const char *const *params);
/* Releases all but the first locks.  Raises no error. */
extern void mtm_proxies_release(int keep);
extern void mtm_proxies_init(void);

/* rejoin.c, for rejoin_worker.c: may that node still have locks without a proxy here? */
extern bool mtm_rejoin_is_recent(int node);
extern void mtm_rejoin_note_taken(int node);

#endif							/* MTM_TABLE_LOCK_PRIVATE_H */
