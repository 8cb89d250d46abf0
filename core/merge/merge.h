/*-------------------------------------------------------------------------
 *
 * merge.h
 *		Decides which change of a row wins when nodes commit without coordination.
 *
 * The decision is a pure function of the row's version metadata (struct merge_row) and the incoming
 * change; it does no I/O, reads no clock and allocates nothing.  All nodes converge on the same row, in
 * whatever order the changes arrive, provided that:
 *
 * D1. Each change arrives exactly once, and after all changes that its origin had applied when it was
 *	   made.
 * D2. Each version is greater than every version that its origin had seen.
 *
 * A key can be inserted, deleted and inserted again.  Each such period is an incarnation of the row,
 * called a "life" in identifiers, and is identified by the version number of its INSERT ("born").  The
 * rules are:
 *
 * R1. An INSERT begins a new incarnation of its key.  Of two incarnations, the later one wins.
 * R2. A DELETE ends the incarnation that it saw, and overrides all changes to it, even newer ones.
 * R3. Of two changes to the same incarnation, the newer one determines the row's values.
 * R4. An increment of a delta column (a counter) is applied even if its change loses, as long as the
 *	   incarnation exists.
 * R5. TRUNCATE ends every incarnation that began before it.
 *
 * The metadata is needed only while a change may still arrive from a node that had not seen the row's
 * current version.  The horizon is the version up to which all nodes have seen all changes, so metadata
 * at or below it can be discarded (merge_forget()).
 *
 * The metadata of one key may be spread over several records, which merge_together() combines, and
 * which are not all discarded at the same time.  Therefore "born" must never be reset to 0 once it is
 * known.  Otherwise, when combined with an older record, a change to the later incarnation would appear
 * to belong to an earlier one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MERGE_H
#define MERGE_H

#include <stdbool.h>
#include <stdint.h>

/*
 * A version number is a logical time * MERGE_STEP + the number of the origin node, which makes it
 * unique in the cluster.  A transaction takes one number for each of its changes.  The first is the
 * version of all its changes, so that of two transactions that changed the same rows, one wins on all
 * of them.  An INSERT also uses its own number to identify the new incarnation, and a TRUNCATE uses its
 * own as the cutoff for R5.
 */
typedef int64_t merge_version;

#define MERGE_STEP		16

/* Version metadata of one key */
struct merge_row
{
	bool		known;			/* has the row changed since the horizon? */
	bool		dead;			/* has this incarnation been deleted? */
	merge_version born;			/* number of the INSERT, or 0 if that was before the horizon; survives
								 * merge_forget() */
	merge_version version;		/* version of the newest change */
};

enum merge_op
{
	MERGE_OP_INSERT, MERGE_OP_UPDATE, MERGE_OP_DELETE
};

/* Version metadata that is replicated with each row change */
struct merge_change
{
	enum merge_op op;
	merge_version version;
	merge_version life;			/* incarnation: an INSERT's own number, or else the result of
								 * merge_row_incarnation() on the origin */
	merge_version replaced;		/* the row's previous version on the origin.  If that was already discarded: 0,
								 * or the origin's horizon after the row's lookup, if above "horizon" */
	merge_version horizon;		/* the origin's horizon when it committed */
};

enum merge_verdict
{
	MERGE_TAKE,					/* apply the change, including its delta increments */
	MERGE_KEEP,					/* keep the local values, and apply only delta increments */
	MERGE_SKIP					/* ignore the change */
};

enum merge_conflict
{
	MERGE_NONE,
	MERGE_INSERT_EXISTS,
	MERGE_UPDATE_ORIGIN_CHANGE, /* two concurrent updates */
	MERGE_UPDATE_DELETED,
	MERGE_DELETE_UPDATED,
	MERGE_OLD_LIFE,				/* the key has since been reused for another row */
	MERGE_TRUNCATED
};

struct merge_result
{
	enum merge_verdict verdict;
	enum merge_conflict conflict;	/* with MERGE_TAKE the local row lost the conflict, otherwise the incoming
									 * change did */
};

/*
 * Returns the incarnation that a local UPDATE or DELETE of this row must report in merge_change.life.
 * "horizon" must be at least the one that was passed to merge_forget() for *row.
 */
extern merge_version merge_row_incarnation(const struct merge_row *row, merge_version horizon);

/*
 * Decides what to do with a change from another node, and updates *row to the metadata that the caller
 * must store.  "truncated" is the version of the table's newest TRUNCATE, or 0 if there was none since
 * the horizon.
 */
extern struct merge_result merge_apply(struct merge_row *row, merge_version truncated,
									   const struct merge_change *change);

/* Records a local change in *row.  Its version must be greater than all versions in *row. */
extern void merge_local(struct merge_row *row, enum merge_op op, merge_version version,
						merge_version life);

/* Combines another record for the same key into *row.  The order of the calls does not matter. */
extern void merge_together(struct merge_row *row, const struct merge_row *other);
/* Discards the metadata in *row unless it is above the horizon.  Combine all records first. */
extern void merge_forget(struct merge_row *row, merge_version horizon);

/* ---- bugs that can be injected, to test that the simulator detects them ---- */

enum merge_mistake
{
	MISTAKE_NONE,
	MISTAKE_LIFE_NOT_SENT,
	MISTAKE_LIFE_NOT_LOOKED_AT,
	MISTAKE_FIRST_INSERT_STAYS,
	MISTAKE_UPDATE_OUTLIVES_DELETE,
	MISTAKE_LAST_TO_ARRIVE_WINS,
	MISTAKE_TRUNCATE_NOT_REMEMBERED,
	MISTAKE_BIRTH_FORGOTTEN,
	MISTAKES_OF_MERGE
};

#ifdef MERGE_MISTAKES
extern int	merge_mistake;
#define MISTAKE(name)	(merge_mistake == MISTAKE_##name)
#else
#define MISTAKE(name)	false
#endif

#endif
