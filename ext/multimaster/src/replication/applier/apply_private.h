/*-------------------------------------------------------------------------
 *
 * apply_private.h
 *		What the files of replication/applier/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_APPLY_PRIVATE_H
#define MTM_APPLY_PRIVATE_H

#include "postgres.h"

#include "storage/lock.h"
#include "utils/rel.h"

#include "core/wire/wire.h"
#include "capture/writeset/capture.h"
#include "consensus/raft_log/log.h"
#include "apply.h"

/* ---- batches (batch.c) ---- */

/* A batch is one local transaction for several entries */
#define BATCH_MAX_ENTRIES	256
/* ... and no more than these where it grows dear: mtm_batch_is_full() */
#define BATCH_FEW_ENTRIES	64

/* Reset when the batch ends */
extern MemoryContext mtm_batch_context;

/* One local transaction for several entries */
typedef struct MtmBatch
{
	uint64		last;			/* applied so far */
	uint64		transactions;
	uint64		rows;
	uint64		bytes;
	uint64		until_ms;		/* it takes no further entry then */
	TimestampTz commit_time;	/* of the last transaction */
	MtmChangeReader *reader;	/* of all its entries; NULL: no local transaction was started */
	MtmTwoPhase two_phase;		/* how it ends, if not with COMMIT */
	bool		own;			/* clients of this node wrote it; see changes_origin() */
} MtmBatch;

typedef int (*MtmChangeFunction) (const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase);

/* Starts the local transaction */
extern void mtm_batch_open(MtmBatch *batch);
/* Calls apply for each change of the entry */
extern void mtm_batch_apply_entry(MtmBatch *batch, uint64 index, const struct wire_entry *entry, MtmChangeFunction apply);
/* In the caller's turn: makes the entries up to batch->last visible, even if the batch was never opened */
extern void mtm_batch_commit(MtmBatch *batch, bool only_fragments);
/* Rolls the batch back after an error */
extern void mtm_batch_abort(void);
/* The applier is about to apply this entry, or to hand it to a worker, perhaps not for the first time */
extern void mtm_apply_reach_entry(uint64 index, uint64 term, const struct wire_entry *entry);

/*
 * Must this entry have a local transaction to itself, whichever process applies it?  For example, PostgreSQL would
 * merge equal notifications of two entries, and a comparison's snapshot would miss the rows of the other one.
 */
static inline bool
mtm_entry_commits_alone(const struct wire_entry *transaction)
{
	return (transaction->flags & (WIRE_TXN_DDL | WIRE_TXN_LARGE | WIRE_TXN_PREPARE | WIRE_TXN_FINISH | WIRE_TXN_REPAIR)) != 0;
}

static inline bool
mtm_entry_has_changes(const struct wire_entry *transaction)
{
	return transaction->len > 0 || (transaction->flags & WIRE_TXN_LARGE) != 0;
}

/* Is the present batch to end early, after so many transactions with so many bytes of changes? */
extern bool mtm_batch_is_full(uint64 transactions, uint64 bytes);
/* End the local transaction (as two_phase says) as the one that makes everything
 * up to index visible.  It is the caller's turn.  own: clients of this node wrote it. */
extern void mtm_apply_commit(uint64 index, TimestampTz commit_time,
							 const MtmTwoPhase *two_phase, bool own);
/* After an error, before the local transaction is aborted */
extern void mtm_apply_forget(void);

/* Applies a batch that begins at from, or deals with its failure.  It is the caller's turn. */
extern void mtm_apply_try_batch(uint64 from, uint64 upto);

/* ---- other databases (delegate.c) ---- */

/* Consecutive transactions of one database */
typedef struct MtmDelegation
{
	Oid			database;
	struct log_bookmark first;
	uint64		last;
} MtmDelegation;

extern bool mtm_am_delegate;

/* Must this process leave the transactions of that database to another? */
extern bool mtm_delegate_is_needed(MtmDatabaseId database);
/* Returns when they are visible, or the node has left the cluster */
extern void mtm_delegate(const MtmDelegation *work);
/* After an error or a restart of the applier: withdraws its offer, or waits until the delegate has finished */
extern void mtm_delegate_end_offer(void);
/* mtm_applier_lock_serve() for a table in any database */
extern long mtm_delegate_serve_lock(long idle_ms);

/* ---- entries that cannot be applied (stop.c, skip.c) ---- */

typedef struct MtmFailedEntry
{
	uint64		index;
	int			origin;			/* 0: unknown */
	bool		row_difference; /* mtm_is_row_difference() */
	const ErrorData *error;
} MtmFailedEntry;

/* The entry keeps failing.  Returns when it is to be tried again, or the node has left the cluster. */
extern void mtm_stop_at(const MtmFailedEntry *failed);
/* Before each batch */
extern void mtm_stop_begin_batch(void);
/* Sets mtm_replay_mode for this entry.  Returns whether changes that fail are skipped. */
extern bool mtm_stop_choose_mode(uint64 index, const struct wire_entry *entry);
/* The error for which this entry is to be skipped as a whole, or NULL */
extern const char *mtm_stop_skips_entry(uint64 index);
/* Between batches: keeps the status and the state file current */
extern void mtm_stop_housekeeping(void);
/* The same without delay */
extern void mtm_stop_refresh(void);

/* As mtm_apply_change() and mtm_rows_end_entry(), but a failure is only recorded */
extern int	mtm_skip_apply_change(const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase);
extern void mtm_skip_end_entry(void);
/* Records the error, and commits that in place of the entry */
extern void mtm_skip_entry(uint64 index, const char *error);
/* Message and detail */
extern char *mtm_error_text(const ErrorData *error);

/* ---- failed attempts (retry.c) ---- */

/* Must this entry be applied on its own, because a batch that contained it has failed? */
extern bool mtm_retry_alone(uint64 index);
/* A batch of the entries from..upto has failed at current, and had read up to noted_upto.  Sleeps, or stops the node. */
extern void mtm_retry_failed(const ErrorData *error, MtmFailedEntry *current, uint64 from, uint64 upto, uint64 noted_upto);
extern void mtm_retry_succeeded(uint64 last);
extern bool mtm_retry_changes_rights(void);

/* Before its turn a transaction is tried after the same rules; what comes after an
 * attempt that failed */
typedef enum MtmTrialOutcome
{
	MTM_TRIAL_AGAIN,			/* in *wait_ms */
	MTM_TRIAL_LOST,				/* others were always faster */
	MTM_TRIAL_IMPOSSIBLE		/* this node cannot do it */
} MtmTrialOutcome;

extern void mtm_apply_trial_begins(void);
/* disturbed: the error is only how somebody else ended it */
extern MtmTrialOutcome mtm_apply_trial_failed(const ErrorData *error, bool disturbed,
											  long *wait_ms);

/* ---- reading the log (entries.c) ---- */

/*
 * Changes of one transaction: those of its fragments, read from the log as
 * they are needed, then those of the final entry.
 */
typedef struct MtmEntryStream
{
	struct wire_txid txid;
	uint32		attempt;
	const struct wire_entry *entry; /* final entry; NULL: not yet in the log */
	uint64		index;			/* of the final entry */
	void		(*wait) (struct MtmEntryStream *stream);	/* brings the next piece, when
															 * applied early; else NULL */
	uint64		next_index;		/* where to look for the next fragment */
	uint32		next_fragment;
	bool		own;			/* in the final entry's own data */
	const char *data;			/* rest of the piece being read */
	size_t		len;
} MtmEntryStream;

/* The entry at index: is it a transaction?  Its pointers are valid until the next
 * call; kind 0: not from a node.  Errors out when it cannot be read. */
extern bool mtm_entries_read(uint64 index, struct wire_entry *entry, uint64 *term);
/* Where the entry is that this has just returned; and how another process finds it there */
extern struct log_bookmark mtm_entries_bookmark(void);
extern void mtm_entries_seek(const struct log_bookmark *bookmark);
/* mtm_entries_read() with a position of its own, for run_plan.c */
extern bool mtm_entries_read_to_plan(uint64 index, struct wire_entry *entry, uint64 *term);
/* The same for one that follows, without touching what that has returned */
extern bool mtm_entries_read_ahead(uint64 index, struct wire_entry *entry);
extern void mtm_entries_stream(MtmEntryStream *stream, const struct wire_entry *entry,
							   uint64 index);
/* The same before the entry is there: first is the index of fragment 0 */
extern void mtm_entries_stream_early(MtmEntryStream *stream, const struct wire_txid *txid,
									 uint32 attempt, uint64 first);
extern void mtm_entries_stream_end(MtmEntryStream *stream, const struct wire_entry *entry,
								   uint64 index);
/* Go to the next fragment below limit; false: it is not there */
extern bool mtm_entries_next_fragment(MtmEntryStream *stream, uint64 limit);
/* Go to the next fragment, or to the final entry's own data; it is in the log */
extern void mtm_entries_next_piece(MtmEntryStream *stream);
/* An MtmChangeSource */
extern size_t mtm_entries_stream_read(void *arg, void *buf, size_t size);
/* Close the files; they are opened again when needed */
extern void mtm_entries_close(void);

/* ---- pages that will be needed (ahead.c) ---- */

/* In a new batch, which is to have these entries; with its reader */
extern void mtm_read_ahead(uint64 from, uint64 upto, MtmChangeReader *reader);

/* ---- PREPARE TRANSACTION and what ends it (prepared.c) ---- */

/* Copies what is needed at the end of the batch into context */
extern void mtm_two_phase_change(const MtmChange *change, MemoryContext context,
								 MtmTwoPhase *two_phase);
/* While it may still fail: the block that PREPARE TRANSACTION wants */
extern void mtm_two_phase_begin_prepare(void);
/* In the turn: both end the local transaction */
extern void mtm_two_phase_apply_prepare(const MtmTwoPhase *two_phase);
extern void mtm_two_phase_apply_finish(const MtmTwoPhase *two_phase);

#endif							/* MTM_APPLY_PRIVATE_H */
