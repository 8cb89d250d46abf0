/*-------------------------------------------------------------------------
 *
 * table_lock.h
 *		Table locks that are held on all nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TABLE_LOCK_H
#define MTM_TABLE_LOCK_H

#include "access/genam.h"
#include "catalog/objectaccess.h"
#include "utils/snapshot.h"

#include "locks/manager/lock.h"

/* Do this session's DDL, TRUNCATE and LOCK TABLE wait for other nodes' transactions, rather than abort them? */
extern bool mtm_table_locks_apply(void);

/* These locks last until the end of the (sub)transaction.  In an asynchronous cluster, the session must hold the gate. */

/* Does nothing for a weak mode, or a relation that other nodes cannot be using */
extern void mtm_table_lock(Oid relid, LOCKMODE mode, bool nowait);
/* Does this transaction hold any? */
extern bool mtm_table_locks_any(void);
/* The OIDs of their relations */
extern List *mtm_table_locks_relations(void);
/* Before DDL or TRUNCATE: the locks that it is certain to take */
extern void mtm_table_lock_for_ddl(Node *stmt);
/* From now to the end of the current utility statement, all other locks that it takes */
extern void mtm_table_locks_observe(Node *stmt);
/* Takes those that are missing, and returns whether there may have been any */
extern bool mtm_table_locks_catch_up(void);
/* Has an observed statement of this transaction created it? */
extern bool mtm_table_is_new(Oid relid);
/* Asynchronous cluster, before DDL commits: the merge may no longer read the locked tables */
extern void mtm_table_locks_exclude_merge(void);
/*
 * Waits for the DDL transactions of other nodes that have this key.  Returns false if one of them is waiting for this one,
 * or if patience_ms is not 0 and has passed.
 */
extern bool mtm_table_lock_definitions(uint64 key, bool exclusive, int patience_ms);
/* Before a search of pg_class by name with a dirty snapshot, by which PostgreSQL looks for a free name.  It may wait. */
extern void mtm_generated_name_scan(IndexScanDesc scan, const ScanKeyData *keys);

typedef struct MtmDdlLock
{
	Oid			relid;
	LOCKMODE	mode;
	bool		children;		/* the statement may go on to lock them, too */
} MtmDdlLock;

/* The locks that mtm_table_lock_for_ddl() would take */
extern List *mtm_ddl_locks(Node *stmt);
/* InvalidOid if the relation is not an index */
extern Oid	mtm_table_of_index(Oid relid);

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
extern void mtm_table_locks_init(void);

/* Steps of hooks.c */
extern void mtm_table_lock_utility(MtmUtility *call);
extern void mtm_observe_utility(MtmUtility *call);
extern void mtm_table_locks_released(bool top_level);

/* These two are needed only while this is true.  The second returns the snapshot that the scan is to use. */
extern bool mtm_observes_locks;
extern void mtm_observe_object_access(ObjectAccessType access, Oid class, Oid object, int sub);
extern Snapshot mtm_observe_scan(Relation relation, Snapshot snapshot, uint32 *flags);

/* ---- hooks.c implements these for an asynchronous cluster ---- */

/* All nodes have granted the lock.  Returns when the rows that they wrote before are merged. */
extern void mtm_on_table_locked(Oid relid, LOCKMODE mode);
/* In a proxy: has this node yet to execute the DDL that it holds the locks for? */
extern bool mtm_on_proxy_release(void);

#endif							/* MTM_TABLE_LOCK_H */
