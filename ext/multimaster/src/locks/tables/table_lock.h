/*-------------------------------------------------------------------------
 *
 * table_lock.h
 *		Table locks that are held on all nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TABLE_LOCK_H
#define MTM_TABLE_LOCK_H

#include "locks/manager/lock.h"

/* The first three require mtm_claims_apply().  Their locks last until the end of the (sub)transaction. */

/* Does nothing for a weak mode, or a relation that other nodes cannot be using */
extern void mtm_table_lock(Oid relid, LOCKMODE mode, bool nowait);
/* Does this transaction hold any? */
extern bool mtm_table_locks_any(void);
/* Before DDL or TRUNCATE: the locks that it is going to take */
extern void mtm_table_lock_for_ddl(Node *stmt);
/* Waits for the DDL transactions of other nodes that have this key.  false: one of them is waiting for this one. */
extern bool mtm_table_lock_definitions(uint64 key, bool exclusive);

/*
 * Locks the table on this node, and only against changes and row locks on the others.  This lasts across commits, until it is
 * unlocked or a transaction aborts.  Returns false if the table is gone, or busy despite nowait.
 */
extern bool mtm_table_lock_for_maintenance(Oid relid, LOCKMODE mode, bool nowait);
extern void mtm_table_unlock_for_maintenance(void);

/* False for a table whose rows are not replicated */
extern bool mtm_table_is_shared(Oid relid);

/* Consensus worker.  The second is called when nothing else keeps the node from going online. */
extern void mtm_rejoin_tick(uint64 now_ms);
extern bool mtm_rejoin_is_ready(uint64 now_ms);
extern void mtm_rejoin_init(void);
extern void mtm_proxies_init(void);

/* Steps of hooks.c */
extern void mtm_table_lock_utility(MtmUtility *call);
extern void mtm_table_locks_released(bool top_level);

#endif							/* MTM_TABLE_LOCK_H */
