/*-------------------------------------------------------------------------
 *
 * merge_private.h
 *		What the files of replication/async_merge/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_PRIVATE_H
#define MTM_MERGE_PRIVATE_H

#include "libpq-fe.h"

#include "async/ddl_agreement/agree.h"
#include "replication/applier/apply.h"
#include "merge.h"

/* ---- exchange.c ---- */

typedef struct MtmPeer MtmPeer;

extern int	mtm_peer_id(const MtmPeer *peer);
/* The next parts of an entry, of which some have come.  Waits; errors out. */
extern PGresult *mtm_peer_next_parts(MtmPeer *peer, merge_version place, int part);

/* multimaster.conflict_history_days */
extern int	mtm_conflict_history_days;
/* multimaster.clock_skew_warning, ms */
extern int	mtm_clock_skew_warning;

/* Columns of mtm.read_journal() */
enum
{
	ANSWER_PLACE, ANSWER_PART, ANSWER_VERSION, ANSWER_LAST, ANSWER_HORIZON, ANSWER_FINAL, ANSWER_CHANGES,
	ANSWER_UPTO, ANSWER_CLOCK, ANSWER_COLUMNS
};

extern int64 mtm_answer_int(const PGresult *answer, int row, int column);

/* Closes all connections, and forgets what was said over them about that node's progress */
extern void mtm_peers_forget_promises(int node);

/* ---- timeline_check.c ---- */

#define MTM_FORK_MESSAGE	"it knows another history of node %d, whose data directory was set back"

/* In a transaction, when the exchange begins */
extern void mtm_forks_start(void);
/* For a question to that node: MTM_KNOWN_ELEMENTS numbers */
extern const int64 *mtm_forks_last_run(int node);

/*
 * Stores the answer's timelines and returns 0, or returns a node whose history has forked: then
 * nothing of the answer may be used.  resolve: no merge is under way, so this node can give way.
 */
extern int	mtm_forks_check(int sender, const PGresult *answer, bool resolve);

/* ---- entries.c ---- */

extern void mtm_entries_start(void);
/*
 * Merge what the answer has; errors out, and then nothing of the last transaction has
 * happened.  one_by_one: each entry in its own.  *place: up to where it has been read.
 */
extern void mtm_merge_answer(MtmPeer *peer, const PGresult *answer, bool one_by_one, merge_version *place);
/* After an error, and the end of the transaction */
extern void mtm_merge_forget(void);
/* Nothing older will follow from that node */
extern void mtm_merge_promised(int node, merge_version upto);
extern const merge_version *mtm_merged_upto(void);

/* How an entry is merged after mtm.resume_node(); each level is tried if the one before fails */
typedef enum MtmForce
{
	MTM_FORCE_NONE,
	MTM_FORCE_CHANGES,			/* a change that fails is skipped */
	MTM_FORCE_UNCHECKED,		/* also, no row trigger fires and no foreign key is checked */
	MTM_FORCE_SKIP_ENTRY
} MtmForce;

/* The entry that is being merged */
typedef struct MtmMergeEntry
{
	merge_version version;
	merge_version last;
	merge_version horizon;
	int			generation;		/* where this node writes it */
	bool		checked;		/* its origin has checked foreign keys for the change at hand */
	MtmForce	force;
	bool		resolves;		/* by core/merge/resolve.h; false before version 1.6 of the extension */
	bool		is_repair;		/* written by a merge, not by a client */
	struct merge_seen seen;
} MtmMergeEntry;

extern void mtm_merge_change(const MtmChange *change, const MtmMergeEntry *entry);

/* A statement that was stored here: as if it had come from its origin */
extern void mtm_merge_stored(MtmChangeSource source, void *arg, MtmMergeEntry *entry);
/* Can it be done here?  In a subtransaction, which is to be taken back */
extern void mtm_merge_try(MtmChangeSource source, void *arg, MtmMergeEntry *entry);

/* ---- resume.c ---- */

extern void mtm_resume_init(void);
/* Takes a new request, if there is one */
extern bool mtm_resume_begin(void);
extern bool mtm_resume_is_active(void);
/* error: NULL if the merge works */
extern void mtm_resume_end(bool was_stopped, const char *error);
extern MtmForce mtm_resume_force(merge_version version);
extern void mtm_resume_note_commit(uint64 without_triggers, uint64 skipped);
/* forced: mtm_forced_entry() of the failed transaction.  May end the request. */
extern void mtm_resume_note_failure(const ErrorData *error, merge_version forced);

/* ---- force.c ---- */

extern void mtm_force_begin_entry(const MtmMergeEntry *entry);
/* Leaves no batch of tables open */
extern void mtm_force_change(const MtmChange *change, MtmMergeEntry *entry);
/* The entry that the current transaction forces, or 0 */
extern merge_version mtm_forced_entry(void);
extern void mtm_force_end_transaction(bool committed);

/* ---- ddl_outcome.c ---- */

/* Now and then, outside of transactions: what became of a statement that was stored here? */
extern void mtm_resolve_pending_ddl(void);
extern void mtm_settle_end(void);

/* ---- rows.c ---- */

extern void mtm_merge_row(const MtmChange *change, const MtmMergeEntry *entry);
extern void mtm_merge_truncate(const MtmChange *change, const MtmMergeEntry *entry);
/* The active snapshot shows what others have committed meanwhile */
extern void mtm_merge_refresh_snapshot(MtmTable *table);

/* ---- unique.c ---- */

typedef enum MtmUniqueResult
{
	MTM_UNIQUE_FREE,			/* nobody is in the way, any more */
	MTM_UNIQUE_LOST,			/* another row stays */
	MTM_UNIQUE_CHANGED			/* look again: somebody else was at work */
} MtmUniqueResult;

/* The row is to be as in slot; old: the one that it replaces, or NULL */
extern MtmUniqueResult mtm_unique_settle(MtmTable *table, TupleTableSlot *slot, TupleTableSlot *old,
										 const MtmMergeEntry *entry);
/* A row was deleted that the other nodes still have: they are told */
extern void mtm_own_delete(MtmTable *table, TupleTableSlot *row);

extern bool mtm_unique_is_enforced(Relation index);
/* Finds a row other than "self" with the slot's value in that index.  Waits for sessions that write one. */
extern bool mtm_unique_find(ResultRelInfo *relinfo, int index, EState *estate, TupleTableSlot *slot, ItemPointer self, ItemPointer found);
/* Returns false if the row has changed */
extern bool mtm_unique_lock_row(Relation rel, ItemPointerData tid, TupleTableSlot *into);
extern int	mtm_unique_compare_keys(const MtmRelation *rel, TupleTableSlot *a, TupleTableSlot *b);
/* Lists the indexes in which the row would be a duplicate, and locks its rivals.  Returns false if the caller must look again. */
extern bool mtm_unique_lock_rivals(MtmTable *table, TupleTableSlot *slot, TupleTableSlot *old, List **indexes);

/* ---- violations.c ---- */

/* Sets the entry's last three fields */
extern void mtm_violations_begin_entry(MtmMergeEntry *entry);
extern void mtm_violation_duplicate(Relation rel, ItemPointer tid, const MtmMergeEntry *entry);
/* This life of the key has lost against another insertion */
extern void mtm_violation_displaced(Relation rel, const MtmRowKey *key, merge_version born, const MtmMergeEntry *entry);
/* written: the entry has written the child, rather than removed the parent */
extern void mtm_violation_orphan(Oid relid, ItemPointer tid, Oid constraint, bool written, const MtmMergeEntry *entry);
/* The entry has taken a value from a parent.  Another row may have it now, or later in this transaction. */
extern void mtm_violation_stray(Oid relid, ItemPointer tid, Oid constraint, const MtmMergeEntry *entry);
/* An update is waiting to be added to this row (missed.c) */
extern void mtm_violation_missed(const MtmRowKey *key);
extern bool mtm_violations_exist(void);
/* Before and after the commit */
extern void mtm_violations_resolve(void);
extern void mtm_violations_back_off(void);

/* ---- foreign.c ---- */

/* Before an entry whose rows are merged in subtransactions */
extern void mtm_foreign_prepare(void);
/* A row was written or deleted by an entry.  before: what it replaces, or NULL */
extern void mtm_foreign_written(Relation rel, TupleTableSlot *row, TupleTableSlot *before);
extern void mtm_foreign_gone(Relation rel, TupleTableSlot *row);
/* An update has changed values to which other rows may refer */
extern void mtm_foreign_changed(Relation rel, TupleTableSlot *before, TupleTableSlot *row);
/* At its end: find what refers to what is not there */
extern void mtm_foreign_check(const MtmMergeEntry *entry);
/* Between entries: is anything left of what this transaction has found? */
extern bool mtm_foreign_is_broken(void);
/* Before its commit, one of these */
extern void mtm_foreign_repair(void);
extern void mtm_foreign_discard(void);
/* After an error */
extern void mtm_foreign_forget(void);

/* ---- history.c ---- */

typedef enum MtmConflict
{
	/* the first ones are enum merge_conflict's */
	MTM_CONFLICT_UNIQUE = MERGE_TRUNCATED + 1,
	MTM_CONFLICT_GENERATED,
	MTM_CONFLICT_PARENT_MISSING,
	MTM_CONFLICTS
} MtmConflict;

/* remote_wins: else what was here stays.  Each of the rows may be NULL */
extern void mtm_conflict_note(MtmTable *table, int conflict, const MtmMergeEntry *entry, bool remote_wins,
							  TupleTableSlot *remote, TupleTableSlot *local, merge_version local_version);
/* Outside of transactions: which of them go to the server log, too? */
extern void mtm_conflict_log_load(void);
/* This node deletes or changes a row by itself */
extern void mtm_conflict_note_row(Relation rel, int conflict, Datum row);
/* A line with any resolution.  Rows and versions may be 0; without remote_version, this node is the origin. */
extern void mtm_conflict_note_repair(Relation rel, int conflict, const char *resolution, Datum remote, merge_version remote_version,
									 Datum local, merge_version local_version);

/* ---- members.c ---- */

/* Reads mtm.members and publishes them; returns how many.  Outside of transactions */
extern int	mtm_members_load(MtmMember *members);
/* Since the last call */
extern bool mtm_members_have_changed(void);

#endif							/* MTM_MERGE_PRIVATE_H */
