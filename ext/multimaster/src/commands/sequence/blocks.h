/*-------------------------------------------------------------------------
 *
 * blocks.h
 *		The shared memory of blocks.c, for fetch.c and lend.c.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_BLOCKS_H
#define MTM_BLOCKS_H

#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/lwlock.h"

#include "sequence_private.h"

/* How long a node tries to borrow before it takes a new block instead */
#define MTM_LOAN_TIMEOUT_MS		Min(mtm_heartbeat_recv_timeout / 2, 1000)

/*
 * The set's lock protects all fields; left is an atomic because those who
 * reserve hold it shared.
 */
typedef struct MtmBlock
{
	uint64		database;		/* B9 */
	Oid			relid;			/* InvalidOid: free */
	Oid			file;
	pg_atomic_uint64 left;		/* int64: values that nobody has reserved */
	int64		last;			/* end of the block */
	int64		first;
	int64		version;		/* -1: nothing granted yet */
	bool		at_end;
	int			ahead;			/* COPYs with a reservation, see B2 */
	int			fetching_pid;	/* B5; 0: nobody */
	bool		has_floor;		/* B7, for the current fetch */
	bool		was_set;		/* see MtmBlockState */
	TransactionId granting_xid; /* grants this node the block that directly follows */
	MtmPosition floor;
	MtmPosition set_to;
	int64		size;			/* of the last grant */
	TimestampTz granted_at;
	uint64		used;			/* for eviction; a hint, written without order */
	uint64		term;			/* B8: in which it was fetched */
	TimestampTz drawn_at;		/* B8; a hint, too */
	uint64		row_index;		/* see mtm_block_row_index() */
	TransactionId row_xmin;

	/* fetch.c */
	int			waiting;		/* sessions that the next loan has to serve */
	uint64		borrowed_at;	/* tick before it was asked for; 0: it is not a loan */
	uint8		lender;			/* whom to ask first; 0: all */
	bool		granting;		/* the current fetch goes through the log */

	/* lend.c */
	uint8		borrower;		/* the most recent one */
	uint8		streak;			/* its loans without any other use in between */
	int64		left_after_loan;
	TimestampTz given_at;		/* when it got the rest */
	int64		advanced_version;	/* L3 */
} MtmBlock;

/* Which values will do for one call of nextval() */
typedef struct MtmNeed
{
	int64		version;		/* of a block at least this new; -1: any */
	uint64		since;			/* of a loan only if it was asked for after this tick */
	bool		borrows;
} MtmNeed;

static inline bool
mtm_block_satisfies(const MtmBlock *block, const MtmNeed *need)
{
	return block->version >= Max(need->version, 0) &&
		(need->version < 0 || block->borrowed_at == 0 || block->borrowed_at > need->since);
}

/* Does this node hold the block of that version, or a later one? */
static inline bool
mtm_block_is_held(const MtmBlock *block, int64 version)
{
	return block->version >= Max(version, 0) && block->borrowed_at == 0;
}

/* ---- blocks.c ---- */
extern LWLock *mtm_block_lock(Oid relid);
extern ConditionVariable *mtm_block_fetched(Oid relid);
/* A counter that orders events on this node; never 0 */
extern uint64 mtm_block_tick(void);
extern MtmBlock *mtm_block_find(Oid relid);
extern MtmBlock *mtm_block_enter(Oid relid, Oid file);
extern void mtm_block_discard(MtmBlock *block);
extern bool mtm_block_has_values(MtmBlock *block, int64 cache);
extern int64 mtm_block_reserve_in(MtmBlock *block, int64 cache);
/* A log index at or after the commit of this row of the positions.  Needs the lock exclusively. */
extern uint64 mtm_block_row_index(MtmBlock *block, const MtmPosition *row);
/* No entry above this one has had any effect on this node */
extern uint64 mtm_decided_index(void);

/* ---- fetch.c ---- */
/* Gets values, or waits for somebody else who does; the caller looks again */
extern void mtm_block_fetch(MtmSessionSequence *seq, const MtmNeed *need);
/* The size of the block that follows when this one is used up */
extern int64 mtm_block_next_size(const MtmBlock *block, const MtmSequenceDef *def);

#endif							/* MTM_BLOCKS_H */
