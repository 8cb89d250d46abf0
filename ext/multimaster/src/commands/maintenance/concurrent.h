/*-------------------------------------------------------------------------
 *
 * concurrent.h
 *		Statements that take long and have no place in the order: indexes that
 *		are built concurrently, and work that leaves the contents as they are.
 *		README.md says how.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CONCURRENT_H
#define MTM_CONCURRENT_H

#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_index.h"
#include "nodes/execnodes.h"
#include "nodes/parsenodes.h"
#include "nodes/pg_list.h"
#include "utils/relcache.h"

/* In _PG_init() */
extern void mtm_build_init(void);
/* Step of hooks.c */
extern void mtm_build_transaction(XactEvent event);
/* A copy of an index's row in pg_index */
extern Form_pg_index mtm_index_form(Oid index);

/* ---- VACUUM FULL, CLUSTER, REINDEX (maintenance.c) ---- */

/* Is it such a statement?  What makes an index valid is none, see below. */
extern bool mtm_is_maintenance(Node *stmt);
/* Carry it out, on all nodes if top_level.  run: a part of it, here. */
typedef void (*MtmRunPart) (Node *part, void *arg);
extern void mtm_maintenance(Node *stmt, bool top_level, MtmRunPart run, void *arg);

/* analyze.c: after a successful VACUUM or ANALYZE, has the other nodes analyze the same tables */
extern void mtm_analyze_note(const VacuumStmt *stmt);

/* ---- the session's side (session.c) ---- */

/* Is it CREATE or DROP INDEX CONCURRENTLY, or REINDEX INDEX CONCURRENTLY of an
 * index that is not valid? */
extern bool mtm_build_is_index_statement(Node *stmt);
/* A REINDEX that makes an index valid, and runs in one transaction */
extern bool mtm_build_makes_valid(const ReindexStmt *stmt);
/* What a failed REINDEX CONCURRENTLY has left on this node only */
extern bool mtm_build_is_leftover(Oid relid);
/* Begins the name of an index that the builder has yet to drop */
#define MTM_DROPPED_PREFIX	"mtm_dropped_"
/* Does the statement say CONCURRENTLY? */
extern bool mtm_reindex_is_concurrent(const ReindexStmt *stmt);
/* An index is about to be filled, with writers kept out */
extern void mtm_build_check_fill(Relation index, const IndexInfo *info);
/* A statement of the first kind begins; it commits several times before it ends.
 * created: OIDs of the relations that it has made so far */
extern void mtm_build_begin(Node *stmt, MemoryContext context, List *const *created);
/* It is done, but for its last commit: waits for the other nodes */
extern void mtm_build_finish(void);
/* It is over */
extern void mtm_build_forget(void);
/* It has failed.  For PG_ENSURE_ERROR_CLEANUP(). */
extern void mtm_build_abandon(int code, Datum arg);
/* At every PRE_COMMIT, before the write set is read */
extern void mtm_build_pre_commit(void);
/* Record that the table was clustered by this index, which makes it the one to be used next */
extern void mtm_cluster_record(Oid relid, const char *index_name);

/* ---- a build that this node has missed (in_order.c) ---- */

/* Fills the index, if the entry has failed for that.  alone: no earlier entry was rolled back with it. */
extern void mtm_in_order_before_retry(bool alone);

/* The index that the applier is building beside prepared writers, and the scan that must replace the heap's for it */
extern Oid	mtm_in_order_beside_writers;
extern double mtm_in_order_scan(const TableAmRoutine *heap, Relation table, Relation index, IndexInfo *info,
								IndexBuildCallback callback, void *state);

/* ---- another node's statement (tablespace.c) ---- */

/* The name, or NULL if there is no such tablespace here for this role */
extern char *mtm_known_tablespace(char *name);
/* CREATE INDEX, REINDEX */
extern void mtm_adapt_index_statement(Node *stmt);

/* ---- the applier (writers.c) ---- */

/* It has put a row of that node into an invalid index */
extern void mtm_build_note_row(int origin, bool possible_duplicate);

/* ---- the merge of an asynchronous cluster (asynchronous.c) ---- */

/* It has put a row into a unique index that it does not enforce, and the key may have been there */
extern void mtm_build_note_possible_duplicate(void);

#endif							/* MTM_CONCURRENT_H */
