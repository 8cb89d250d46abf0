/*-------------------------------------------------------------------------
 *
 * merge.h
 *		Which change of a row stays, when servers write without asking each other.
 *
 * A pure function of what is remembered of the row and of the change that
 * arrives: no I/O, no clock, no allocation.  Every server comes to the same
 * row, in whatever order the changes of the others arrive, provided that
 *
 *	 D1. each arrives once, and after everything that its origin had when it
 *		 was made;
 *	 D2. a version is greater than every version that its origin had seen.
 *
 * The rules
 *	 R1. An INSERT begins a life of its key.  Of two lives the later born stays.
 *	 R2. A DELETE ends the life that it saw, and with it all changes of that
 *		 life, also those that are newer.
 *	 R3. Of two changes of one life the newer gives the row its values.
 *	 R4. What is added to a delta column counts in any case, as long as that life
 *		 lasts.
 *	 R5. TRUNCATE ends every life that was born before it.
 *
 * What is remembered (struct merge_row) is needed only while changes may arrive
 * from somebody who did not know the row as it is.  Up to the horizon nobody
 * can send such a one: it may be forgotten (merge_forget()).
 *
 * It may also stand in several places, some of which are forgotten sooner than others:
 * merge_together().  So a birth that is known once must not become 0 again: beside what an
 * older place still says, a change of the later life would look like one of an earlier.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MERGE_H
#define MERGE_H

#include <stdbool.h>
#include <stdint.h>

/*
 * Time * MERGE_STEP + number of the origin: no two are the same.  A transaction takes one
 * for each of its changes.  The first is its version: of two transactions that changed the
 * same rows, one wins them all.  An INSERT's or TRUNCATE's own one numbers the life that
 * begins or the lives that end.
 */
typedef int64_t merge_version;

#define MERGE_STEP		16

struct merge_row
{
	bool		known;			/* changed since the horizon */
	bool		dead;			/* its life was ended */
	merge_version born;			/* 0: before the horizon; stays when the rest is forgotten */
	merge_version version;		/* newest change */
};

enum merge_op
{
	MERGE_OP_INSERT, MERGE_OP_UPDATE, MERGE_OP_DELETE
};

struct merge_change
{
	enum merge_op op;
	merge_version version;
	merge_version life;			/* INSERT: its own number; else merge_row_incarnation() at the origin */
	merge_version replaced;		/* version of the row that it changed.  Forgotten there: 0, or
								 * the horizon if that has moved since the one below */
	merge_version horizon;		/* of the origin */
};

enum merge_verdict
{
	MERGE_TAKE,					/* the row is as the change says; deltas are added */
	MERGE_KEEP,					/* the row keeps its values; deltas are added */
	MERGE_SKIP					/* nothing happens to the row */
};

enum merge_conflict
{
	MERGE_NONE,
	MERGE_INSERT_EXISTS,
	MERGE_UPDATE_ORIGIN_CHANGE, /* two updates that did not know each other */
	MERGE_UPDATE_DELETED,
	MERGE_DELETE_UPDATED,
	MERGE_OLD_LIFE,				/* the key was given to another row meanwhile */
	MERGE_TRUNCATED
};

struct merge_result
{
	enum merge_verdict verdict;
	enum merge_conflict conflict;	/* TAKE: what was there lost; else the change did */
};

/* What an UPDATE or DELETE of this row says about the life that it saw.  horizon: no older than
 * the one by which *row was forgotten */
extern merge_version merge_row_incarnation(const struct merge_row *row, merge_version horizon);

/* A change of another server arrives.  truncated: version of the table's newest TRUNCATE, 0:
 * none since the horizon.  *row becomes what is to be remembered. */
extern struct merge_result merge_apply(struct merge_row *row, merge_version truncated,
									   const struct merge_change *change);

/* A change made here, with a version that is greater than all in *row */
extern void merge_local(struct merge_row *row, enum merge_op op, merge_version version,
						merge_version life);

/* What *other remembers of the same key is added, in any order */
extern void merge_together(struct merge_row *row, const struct merge_row *other);
/* ... and when all is together: is anything of it above the horizon? */
extern void merge_forget(struct merge_row *row, merge_version horizon);

/* ---- a deliberate mistake, to see whether the simulator finds it ---- */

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
