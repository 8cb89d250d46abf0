/*-------------------------------------------------------------------------
 *
 * merge_private.h
 *		Declarations shared by the files of replication/async_merge/.
 *
 * An "answer" is a result of mtm.read_journal(), and a "place" is a position in a journal.  A node
 * "promises" a number by reporting that it will send no further entry at or below it.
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
/* Fetches what follows the given part of the entry at "place".  Blocks, and raises an error on failure. */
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

/* Returns an int4 or int8 field of an answer, or 0 if it is null */
extern int64 mtm_answer_int(const PGresult *answer, int row, int column);

/* Closes all connections, and forgets how far the peers reported having merged that node's changes */
extern void mtm_peers_forget_promises(int node);

/* ---- timeline_check.c ---- */

#define MTM_FORK_MESSAGE	"it knows another history of node %d, whose data directory was set back"

/* Loads the known timelines when the exchange process starts.  Must be called in a transaction. */
extern void mtm_forks_start(void);
/* Returns the MTM_KNOWN_ELEMENTS values that describe that node's last known run, for a fetch request */
extern const int64 *mtm_forks_last_run(int node);

/*
 * Compares the answer's timelines with ours.  If they are consistent, stores them and returns 0.
 * Otherwise returns the node whose history has forked, and the caller must discard the answer.
 * "resolve" means that no merge is in progress, so this node may adopt the sender's timeline.
 */
extern int	mtm_forks_check(int sender, const PGresult *answer, bool resolve);

/* ---- entries.c ---- */

/* Prepares this process for merging */
extern void mtm_entries_start(void);

/*
 * Merges the entries of an answer in one or more transactions; with one_by_one, each gets its own.
 * *place is advanced to the journal position reached.  On error, the caller must abort the open
 * transaction; earlier ones stay committed.
 */
extern void mtm_merge_answer(MtmPeer *peer, const PGresult *answer, bool one_by_one, merge_version *place);

/* Resets the merge's state, after an error has aborted its transaction */
extern void mtm_merge_forget(void);
/* Notes that we have all of that node's changes up to "upto" */
extern void mtm_merge_promised(int node, merge_version upto);
/* Returns how far each node's changes have been merged, including by the open transaction */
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
	int			generation;		/* journal generation in which this node stores it */
	bool		checked;		/* did the origin check foreign keys for the current change? */
	MtmForce	force;
	bool		resolves;		/* repair violations by the rules in core/merge/resolve.h?  False before version
								 * 1.6 of the extension */
	bool		is_repair;		/* is it a conflict repair, rather than a client's transaction? */
	struct merge_seen seen;
} MtmMergeEntry;

/* Applies one change of an entry */
extern void mtm_merge_change(const MtmChange *change, const MtmMergeEntry *entry);

/* Executes and commits DDL that was stored here, as if it had arrived in its origin's journal */
extern void mtm_merge_stored(MtmChangeSource source, void *arg, MtmMergeEntry *entry);
/* Tests stored DDL by executing it.  The caller provides a subtransaction, and rolls it back. */
extern void mtm_merge_try(MtmChangeSource source, void *arg, MtmMergeEntry *entry);

/* ---- resume.c ---- */

extern void mtm_resume_init(void);
/* Accepts a pending mtm.resume_node() request.  Returns false if there is no new one. */
extern bool mtm_resume_begin(void);
extern bool mtm_resume_is_active(void);
/* Answers the request.  "error" is NULL if the merge is working. */
extern void mtm_resume_end(bool was_stopped, const char *error);
/* Returns the level of force with which to merge that entry */
extern MtmForce mtm_resume_force(merge_version version);
extern void mtm_resume_note_commit(uint64 without_triggers, uint64 skipped);
/* Notes a failed merge transaction, which may end the request.  "forced" is its mtm_forced_entry(). */
extern void mtm_resume_note_failure(const ErrorData *error, merge_version forced);

/* ---- force.c ---- */

extern void mtm_force_begin_entry(const MtmMergeEntry *entry);
/* Merges one change, skipping it if it fails.  The caller must call mtm_tables_begin_batch() afterward. */
extern void mtm_force_change(const MtmChange *change, MtmMergeEntry *entry);
/* Returns the version of the entry that the current transaction merges by force, or 0 */
extern merge_version mtm_forced_entry(void);
extern void mtm_force_end_transaction(bool committed);

/* ---- ddl_outcome.c ---- */

/* Tries to resolve stored DDL whose outcome is unknown.  Called periodically, outside a transaction. */
extern void mtm_resolve_pending_ddl(void);
/* Ends such an attempt, so that other sessions can take the DDL gate again */
extern void mtm_settle_end(void);

/* ---- rows.c ---- */

/* Apply a row change or a TRUNCATE from another node, resolving conflicts */
extern void mtm_merge_row(const MtmChange *change, const MtmMergeEntry *entry);
extern void mtm_merge_truncate(const MtmChange *change, const MtmMergeEntry *entry);
/* Replaces the active snapshot with one that sees the latest commits */
extern void mtm_merge_refresh_snapshot(MtmTable *table);

/* ---- unique.c ---- */

typedef enum MtmUniqueResult
{
	MTM_UNIQUE_FREE,			/* no conflicting row remains */
	MTM_UNIQUE_LOST,			/* the incoming row lost against an existing one */
	MTM_UNIQUE_CHANGED			/* a row changed concurrently; the caller must retry */
} MtmUniqueResult;

/*
 * Resolves the unique key conflicts that storing "slot" would cause, by deleting the existing rows that
 * lose.  "old" is the row that it replaces, or NULL.
 */
extern MtmUniqueResult mtm_unique_settle(MtmTable *table, TupleTableSlot *slot, TupleTableSlot *old,
										 const MtmMergeEntry *entry);

/* Replicates the deletion of a row that the merge has discarded, since other nodes may still have it */
extern void mtm_own_delete(MtmTable *table, TupleTableSlot *row);

/* Is this a valid unique index that is checked immediately? */
extern bool mtm_unique_is_enforced(Relation index);

/*
 * Finds a row other than "self" that has the slot's value in the given index.  Waits for transactions
 * that are inserting or deleting such a row.
 */
extern bool mtm_unique_find(ResultRelInfo *relinfo, int index, EState *estate, TupleTableSlot *slot, ItemPointer self, ItemPointer found);

/* Locks a row and fetches it into the slot.  Returns false if it was updated or deleted concurrently. */
extern bool mtm_unique_lock_row(Relation rel, ItemPointerData tid, TupleTableSlot *into);
/* Compares the replica identity keys of two rows, in an order that is the same on all nodes */
extern int	mtm_unique_compare_keys(const MtmRelation *rel, TupleTableSlot *a, TupleTableSlot *b);

/*
 * Appends to *indexes those in which the row would be a duplicate, and locks the conflicting rows.
 * Returns false if a row changed concurrently, so that the caller must retry.
 */
extern bool mtm_unique_lock_rivals(MtmTable *table, TupleTableSlot *slot, TupleTableSlot *old, List **indexes);

/* ---- violations.c ---- */

/* Initializes the entry's fields resolves, is_repair and seen */
extern void mtm_violations_begin_entry(MtmMergeEntry *entry);
/* Notes that the row at tid was stored although it violates a unique key */
extern void mtm_violation_duplicate(Relation rel, ItemPointer tid, const MtmMergeEntry *entry);
/* Notes that the row inserted with number "born" has lost against another INSERT of the same key */
extern void mtm_violation_displaced(Relation rel, const MtmRowKey *key, merge_version born, const MtmMergeEntry *entry);

/*
 * Notes a row whose parent is missing.  "written" is true if the entry wrote the child, and false if it
 * removed the parent.
 */
extern void mtm_violation_orphan(Oid relid, ItemPointer tid, Oid constraint, bool written, const MtmMergeEntry *entry);

/*
 * Notes a child whose parent has lost the referenced value.  Another row may have that value now, or
 * get it later in this transaction, so the child could end up with the wrong parent.
 */
extern void mtm_violation_stray(Oid relid, ItemPointer tid, Oid constraint, const MtmMergeEntry *entry);

/* Notes that an update which missed this row is waiting to be applied to it (missed.c) */
extern void mtm_violation_missed(const MtmRowKey *key);
extern bool mtm_violations_exist(void);
/* Repair the violations before commit; after commit, sleep for a random time if repairs keep conflicting */
extern void mtm_violations_resolve(void);
extern void mtm_violations_back_off(void);

/* ---- foreign.c ---- */

/* Creates the queue of references to check, before an entry's rows are merged in subtransactions */
extern void mtm_foreign_prepare(void);
/* Queue foreign key checks for a row that an entry wrote or deleted.  "before" is the old row, or NULL. */
extern void mtm_foreign_written(Relation rel, TupleTableSlot *row, TupleTableSlot *before);
extern void mtm_foreign_gone(Relation rel, TupleTableSlot *row);
/* Likewise, for an update of columns that other rows may reference */
extern void mtm_foreign_changed(Relation rel, TupleTableSlot *before, TupleTableSlot *row);
/* Runs the queued checks at the end of an entry, and notes the violations */
extern void mtm_foreign_check(const MtmMergeEntry *entry);
/* Between entries, rechecks the violations that this transaction has found.  Returns true if any remain. */
extern bool mtm_foreign_is_broken(void);
/* Repair or discard the noted violations.  One of the two must be called before commit. */
extern void mtm_foreign_repair(void);
extern void mtm_foreign_discard(void);
/* Forgets the queues after an error; the abort has already freed them */
extern void mtm_foreign_forget(void);

/* ---- history.c ---- */

typedef enum MtmConflict
{
	/* These continue the values of enum merge_conflict */
	MTM_CONFLICT_UNIQUE = MERGE_TRUNCATED + 1,
	MTM_CONFLICT_GENERATED,
	MTM_CONFLICT_PARENT_MISSING,
	MTM_CONFLICTS
} MtmConflict;

/*
 * Records a conflict in mtm.conflict_history.  remote_wins is true if the incoming change was applied,
 * and false if the local row was kept.  Either row may be NULL.
 */
extern void mtm_conflict_note(MtmTable *table, int conflict, const MtmMergeEntry *entry, bool remote_wins,
							  TupleTableSlot *remote, TupleTableSlot *local, merge_version local_version);

/* Loads the settings that select the conflicts to write to the server log.  Call outside a transaction. */
extern void mtm_conflict_log_load(void);
/* Records a local row that the merge deletes or changes on its own initiative */
extern void mtm_conflict_note_row(Relation rel, int conflict, Datum row);

/*
 * Records a conflict with the given resolution.  Rows and versions may be 0.  Without remote_version,
 * this node is recorded as the origin.
 */
extern void mtm_conflict_note_repair(Relation rel, int conflict, const char *resolution, Datum remote, merge_version remote_version,
									 Datum local, merge_version local_version);

/* ---- members.c ---- */

/*
 * Reads mtm.members, publishes it in shared memory, and returns the number of members.  Call outside a
 * transaction.
 */
extern int	mtm_members_load(MtmMember *members);

/* Has the membership changed since the last call? */
extern bool mtm_members_have_changed(void);

#endif							/* MTM_MERGE_PRIVATE_H */
