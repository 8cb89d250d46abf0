/*-------------------------------------------------------------------------
 *
 * columns.h
 *		Merging parts of a row: single columns, and counters that begin with an upsert.
 *
 * These rules refine those of merge.h, which still decide whether a row exists and which life
 * of its key it belongs to.  They are pure functions too, with the same assumptions.
 *
 * Column-level merge
 *	 C1. Each column has the value of the newest UPDATE of the row's life that changed it.
 *	 C2. Columns that share a constraint form a group, and an UPDATE that changes one of them
 *		 counts as changing all.  So a group's values always come from one row, which its
 *		 origin has checked.  Only the origin needs to know the groups.
 *
 * Counters
 *	 C3. The value that an upsert inserts into a delta column is a base plus an increment.  That
 *		 increment and those of later UPDATEs are the "share" of the life.  If the life loses
 *		 against another upsert, its share is added to the winner's value.
 *	 C4. A DELETE, a TRUNCATE or a plain INSERT cancels the shares of all lives up to the one
 *		 that it ends or begins.  The highest such life is the "floor".
 *	 C5. A share that has become NaN or infinite counts as zero, because it could not be
 *		 subtracted again when it is canceled.
 *
 * A counter is thus the winner's own value plus the shares above the floor, in any order of
 * arrival.  Shares and floor are needed only until the horizon passes the winner's birth.
 *
 * A column's version and a counter's floor are each kept in a struct merge_row, called a cell,
 * whose "born" tells the life that it applies to.  Cells are stored, combined and forgotten like
 * the versions of rows.  A row's birth must be kept until the horizon passes every version that
 * the node had seen when it stored the birth, or a cell of an earlier life could apply again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MERGE_COLUMNS_H
#define MERGE_COLUMNS_H

#include "merge.h"

/* ---- column-level merge ---- */

/* C2.  group[i] is the lowest column in the group of column i, initially i itself. */
extern void merge_groups_join(int *group, int n_columns, int a, int b);
extern void merge_groups_extend(const int *group, int n_columns, bool *changed);

enum merge_column_verdict
{
	MERGE_COLUMN_TAKE,
	MERGE_COLUMN_OVERWRITE,		/* taken, over a value that its origin had not seen */
	MERGE_COLUMN_KEEP
};

/* A local UPDATE changes the column.  Returns "replaced" for the other nodes. */
extern merge_version merge_column_local(struct merge_row *cell, const struct merge_row *row,
										merge_version version, merge_version horizon);

/* C1, for an UPDATE that merge_apply() does not skip */
extern enum merge_column_verdict merge_column_apply(struct merge_row *cell, const struct merge_row *row,
													merge_version version, merge_version replaced);

/* ---- counters ---- */

enum merge_share_step
{
	MERGE_SHARE_NONE,
	MERGE_SHARE_BEGIN,			/* an upsert wins, and has nothing to take over */
	MERGE_SHARE_TAKE_OVER,		/* an upsert wins against another one */
	MERGE_SHARE_JOIN,			/* an upsert loses */
	MERGE_SHARE_ADD,			/* an UPDATE of a life that has lost */
	MERGE_SHARE_CANCEL			/* C4 */
};

/*
 * Decides what a change does to the counters of a row, and updates the floor.  row is the state
 * before the change.  A TRUNCATE is passed as a DELETE whose life is its own number.  Changes
 * that merge_apply() reports as MERGE_TRUNCATED must not be passed.
 */
extern enum merge_share_step merge_share_step(struct merge_row *floor, const struct merge_row *row, bool exists,
											  enum merge_op op, merge_version life, bool upsert);

/* A number in the caller's representation */
typedef uintptr_t merge_amount;

struct merge_share
{
	merge_version life;
	merge_amount amount;
};

/* One delta column of one row */
struct merge_counter
{
	/* Returns value + plus - minus */
	merge_amount (*sum) (unsigned type, merge_amount value, merge_amount plus, merge_amount minus);
	bool		(*is_finite) (unsigned type, merge_amount amount);
	unsigned	type;
	merge_amount zero;

	merge_amount value;			/* in the row; includes the shares */
	merge_version life;			/* of the row */
	merge_amount base;			/* of that life */
	int			n_shares;
	struct merge_share *shares; /* of lives that lost; has room for one more */
};

/* "before" is the old value of an UPDATE, or the base of an upsert */
extern void merge_counter_apply(struct merge_counter *counter, enum merge_share_step step, merge_version life,
								merge_amount after, merge_amount before);

#endif
