/*-------------------------------------------------------------------------
 *
 * ddl.h
 *		What is known about the utility statement that runs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DDL_H
#define MTM_DDL_H

#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "fmgr.h"
#include "lib/stringinfo.h"
#include "nodes/parsenodes.h"
#include "nodes/plannodes.h"
#include "utils/rel.h"

#include "core/order/order.h"
#include "base/node/node.h"

/* A replicated row is about to be written: the table that CREATE TABLE AS
 * makes must be in the write set before its rows */
extern void mtm_ddl_before_row(Relation rel);
/* A table is about to lose its rows: TRUNCATE enters the write set here,
 * between its BEFORE and its AFTER triggers */
extern void mtm_ddl_before_new_file(Relation rel);

/* Keeps the writers of other nodes out of these tables, as before DDL */
extern void mtm_ddl_fence_tables(List *relids);

/* While it waits in COMMIT: what keeps others out of its tables is not to end */
extern void mtm_ddl_fence_renew(void);

/*
 * Waits until no other transaction with DDL is committing.  With a patience_ms other than 0, it goes on without the turn
 * after that time, or after lock_timeout.  The turn ends with the transaction, or with the second function.
 */
extern void mtm_ddl_take_turn(int patience_ms);
extern void mtm_ddl_release_turn(void);

/* Before the transaction is proposed: keys for the locks that it holds */
extern void mtm_ddl_pre_commit(void);
/* Its counterpart in an asynchronous cluster (confine.c) */
extern void mtm_confine_pre_commit(void);
/* For mtm_on_table_locked() */
extern void mtm_confine_table(Oid relid, LOCKMODE mode);

/* Does a statement run that all nodes run at the same place? */
extern bool mtm_ddl_is_replicated(void);

/* Calls the function, and keeps the invalid indexes that it rebuilds invalid */
extern void mtm_keep_invalid_during(void (*function) (void *arg), void *arg);

/* After the applier's transaction was aborted: drops this node's leftover indexes that the error names.  False if there are none. */
extern bool mtm_leftovers_drop_named(const ErrorData *error);

/* When a database is prepared after a start of the server: drops the temporary objects that a crash has left (orphans.c) */
extern void mtm_orphans_drop(void);

/* In the applier, before each statement that no function of a user gives */
extern void mtm_ddl_own_statement(void);

/* Functions of sessions of this node that use temporary objects get names that
 * are in nobody's way */
extern void mtm_temporary_move_away(void);
/* End the sessions of this node whose temporary objects use common ones */
extern void mtm_temporary_end_users(void);

/* Before REASSIGN OWNED or DROP OWNED: wait for who makes something for the roles */
extern void mtm_lock_owners(Node *stmt);

/* Before a statement of another node runs here: leave out what this node does
 * not have.  False if nothing remains of it. */
extern bool mtm_ddl_adapt(Node *stmt);
/* For one that has failed here: the role's privileges on the database may be the reason */
extern void mtm_ddl_allow_create(Node *stmt);
/* ... or this node's rows of unlogged tables */
extern void mtm_ddl_empty_unlogged(Node *stmt);
extern void mtm_ddl_empty_if_unlogged(const RangeVar *name);

/* Asynchronous mode: error out if this table, just altered, or any table could take no writes */
extern void mtm_require_mergeable(Oid relid);
extern void mtm_require_all_mergeable(void);

/* In _PG_init(): settings, shared memory */
extern void mtm_ddl_init(void);

/* ---- steps of hooks.c ---- */

extern void mtm_ddl_utility(MtmUtility *call);
extern void mtm_writable_utility(MtmUtility *call);
extern void mtm_reindex_utility(MtmUtility *call);
/* index_names.c */
extern void mtm_index_names_utility(MtmUtility *call);
extern void mtm_keep_invalid_utility(MtmUtility *call);
extern void mtm_keep_invalid_index_fill(Relation index);
extern void mtm_keep_invalid_transaction(XactEvent event);
extern void mtm_ddl_waits_transaction(XactEvent event);
extern void mtm_extension_plan(Query *query);
extern void mtm_extension_executes(const PlannedStmt *plan);
extern bool mtm_extension_needs_function(Oid function);
extern void mtm_extension_function(FmgrHookEventType event, FmgrInfo *function);
extern void mtm_guard_executor_start(const QueryDesc *query, int eflags);
extern void mtm_own_extension_object_access(ObjectAccessType access, Oid class, Oid object, void *arg);
extern void mtm_leftovers_object_access(ObjectAccessType access, Oid class, Oid object);
extern void mtm_touched_object_access(ObjectAccessType access, Oid class, Oid object, int sub);

#endif							/* MTM_DDL_H */
