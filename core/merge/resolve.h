/*-------------------------------------------------------------------------
 *
 * resolve.h
 *		Restores unique and foreign keys after concurrent changes were merged.
 *
 * merge.h decides each row by itself, and the result can violate a constraint that held on
 * every node.  The node that finds a violation repairs it, and replicates the repair as an
 * ordinary change.  Convergence therefore still follows from merge.h alone.  This module
 * chooses the repair.  It reaches rows only through struct merge_db, which both the extension
 * and tests/sim/sim_resolve.c implement.
 *
 * A row's past is the sequence of its states in version order, including those that lost.  Its
 * "claim" for a constraint is the version since which it has had its present values there.
 *
 * S1. Only the end states of transactions count.  An orphan is left alone if the origin of the
 *	   transaction that produced it knew all changes of the child and of its former parents.
 * S2. Of the two rows in a violation, the one with the later claim steps back to its previous
 *	   state.  This is repeated until nothing is violated.  All constraints held before the
 *	   conflict, so every violation includes a later claim, and no row steps back beyond that
 *	   point.  In particular, only an insertion made during the conflict is ever taken back.
 * S3. Cheaper repairs are tried first.  A child follows a parent that lives.  An update is undone
 *	   if that violates nothing and saves a row.  ON DELETE actions apply to a child that the
 *	   deleting node did not know.  Of two plain insertions, the one with the lower key stays.
 * S4. A change of the key (a "move") is replicated as a deletion and an insertion.  It is undone
 *	   as a whole, also if it has lost the new key to another insertion.
 * S5. A run terminates: S2 only goes backward, and each row has a budget for S3.
 * S6. Every row that is changed, or cannot be repaired, has an outcome for the history.
 * S7. Rows are known only by their keys.  If a conflict involves moves, and different rows have used
 *	   the same key, an old row may have no key to return to, or be mistaken for another.  Any row
 *	   that is taken from such a key is therefore reported as possibly lost, unless it is known to have
 *	   another key now.
 * S8. In a table that merges duplicates, rows with the same unique value stand for the same thing.  If
 *	   one is discarded, the other is its "survivor", and takes its place as a parent.  The repair names
 *	   the survivor, so that every node finds it for children that arrive later.  If following changes a
 *	   child's key, the row under the new key is in turn its survivor, in any table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MERGE_RESOLVE_H
#define MERGE_RESOLVE_H

#include <stddef.h>

#include "merge.h"

/* What the origin of a transaction had merged when it committed, by version % MERGE_STEP */
struct merge_seen
{
	merge_version upto[MERGE_STEP];
};

static inline bool
merge_has_seen(const struct merge_seen *seen, merge_version version)
{
	return version <= seen->upto[version % MERGE_STEP];
}

/* The values of a row, defined by the caller and never modified.  NULL means that there is no row. */
struct merge_image;

enum merge_constraint
{
	MERGE_UNIQUE,				/* other than the key */
	MERGE_RESTRICT,				/* foreign keys, by their ON DELETE action */
	MERGE_CASCADE,
	MERGE_SET
};

/* These values are stored on disk */
enum merge_record_kind
{
	MERGE_RECORD_STATE = 's',	/* the row was like this on this node */
	MERGE_RECORD_LOSER = 'l',	/* a change that merge_apply() did not take */
	MERGE_RECORD_MOVED_IN = 'i',
	MERGE_RECORD_MOVED_OUT = 'o'
};

/*
 * The caller records the states before and after every deletion, and every change of a column
 * that a constraint uses.  Insertions need no record unless they replace a row or end a move.
 */
struct merge_record
{
	enum merge_record_kind kind;
	merge_version version;		/* 0 if that is forgotten */
	merge_version born;			/* of the row's life, or 0 if that is forgotten */
	merge_version kept;			/* this node's clock when it was recorded */
	const struct merge_image *image;
	struct merge_item *other;	/* the other end of a move */
	bool		undone;			/* private; initially false */
};

enum merge_outcome
{
	MERGE_UNTOUCHED,
	MERGE_DETACHED,				/* by ON DELETE SET NULL or SET DEFAULT */
	MERGE_FOLLOWED,
	MERGE_UNDONE,
	MERGE_DISCARDED,			/* it was inserted during the conflict */
	MERGE_ROW_LOST,				/* it may be older, but nothing could save it */
	MERGE_ORPHAN_KEPT
};

struct merge_state
{
	merge_version version;
	const struct merge_image *image;
};

/* One key of one table.  The caller has one item per key, zeroed except for the first group. */
struct merge_item
{
	const struct merge_image *image;	/* the row as it is now */
	const enum merge_constraint *constraints;	/* in the same order on all nodes */
	int			n_constraints;
	bool		fixed;			/* can be neither updated nor deleted */
	bool		merges_duplicates;	/* S8 */

	/* Set by load(): in the order of recording, and ending with the present state */
	struct merge_record *records;
	int			n_records;
	/* S8, also set by load() if there is no row: the survivor in the latest repair that named one, and its version */
	struct merge_item *survivor;
	merge_version survivor_since;

	/* Results */
	enum merge_outcome outcome;
	bool		by_unique;		/* the cause was a unique key, not a foreign key */
	struct merge_item *winner;	/* who got the unique value, or NULL */
	struct merge_item *went_to; /* the row now has that item's key, or NULL */
	const struct merge_image *lost; /* for MERGE_ROW_LOST */
	bool		is_copy;		/* S8: a child was inserted anew under this key */
	struct merge_item *next_changed;

	/* Private */
	struct merge_state *states;
	int			n_states;
	int			cursor;			/* later states have been given up */
	merge_version given_up;		/* the claim that it gave up last, or 0 */
	int			shortcuts;		/* S5 */
	int			returns;		/* S5 */
	struct merge_item *came_from;	/* this run has moved the row here */
	const struct merge_image *based_on; /* the last recorded image written since the cursor was set */
	bool		restored;
	bool		rekeyed;		/* S8: the winner has the key that it gets by following a survivor */
	bool		reclaimed;		/* an old row has taken its key back from a new one */
	uint64_t	visited;
};

struct merge_list
{
	struct merge_item *item;
	int			constraint;		/* of a child: its foreign key */
	struct merge_list *next;
};

#define MERGE_ALL_CONSTRAINTS	(-1)

/* "c" is a position in the item's constraints.  Images that are passed in are not NULL. */
struct merge_db
{
	/* Zeroed memory that lasts for the run; does not fail */
	void	   *(*alloc) (size_t size);
	void		(*load) (struct merge_item *item);
	/* By key */
	int			(*compare) (struct merge_item *a, struct merge_item *b);
	/* Are the images the same as far as the constraint is concerned? */
	bool		(*same) (struct merge_item *item, int c, const struct merge_image *a, const struct merge_image *b);
	bool		(*equal) (const struct merge_image *a, const struct merge_image *b);
	/* Another row with the image's unique value, or NULL */
	struct merge_item *(*rival) (struct merge_item *item, int c, const struct merge_image *image);
	bool		(*is_orphan) (struct merge_item *item, int c, const struct merge_image *image);
	bool		(*refers) (struct merge_item *item, int c, const struct merge_image *image, const struct merge_image *parent);
	/* The rows that refer to values of "old" which the item no longer has */
	struct merge_list *(*children) (struct merge_item *item, const struct merge_image *old);
	/* The items with a recorded image to which this one refers */
	struct merge_list *(*former_parents) (struct merge_item *item, int c, const struct merge_image *image);
	/* The items with a recorded image that refers to this one with ON DELETE CASCADE */
	struct merge_list *(*former_children) (struct merge_item *item);

	/* Does it satisfy NOT NULL, CHECK and so on?  The next three return NULL instead of an image that does not. */
	bool		(*admits) (struct merge_item *item, const struct merge_image *image);

	/*
	 * The present row with values from "before": in the columns of the constraint, and in those
	 * that are still as in "after".  Delta columns keep their values.
	 */
	const struct merge_image *(*undo) (struct merge_item *item, int c, const struct merge_image *before,
									   const struct merge_image *after);
	/* The present row, referring to that parent */
	const struct merge_image *(*follow) (struct merge_item *item, int c, const struct merge_image *parent);
	/* The image after ON DELETE SET, or with nulls in a unique key */
	const struct merge_image *(*detach) (struct merge_item *item, int c, const struct merge_image *image);

	/* An earlier image, with the present values of delta columns */
	const struct merge_image *(*revert) (struct merge_item *item, const struct merge_image *before);
	/* The item for the key of an image that was derived from this item */
	struct merge_item *(*locate) (struct merge_item *item, const struct merge_image *image);
	/* Replaces item->image in the table, even by a duplicate.  Deletion (NULL) always succeeds. */
	bool		(*write) (struct merge_item *item, const struct merge_image *image);
};

struct merge_queue
{
	struct merge_list *head;
	struct merge_list *tail;
};

/* Zeroed, except for db */
struct merge_run
{
	const struct merge_db *db;
	struct merge_item *changed; /* result: the items with an outcome */

	/* Private */
	struct merge_item *last_changed;
	struct merge_queue duplicates;
	struct merge_queue orphans;
	struct merge_queue restored;
	struct merge_queue hard_orphans;	/* cannot be repaired without a loss */
	struct merge_queue displaced;	/* with the position of the move among the records */
	bool		by_unique;
	uint64_t	visit;
};

/* S1: had the origin seen all that was recorded up to "kept" about the row and its former parents? */
extern bool merge_orphan_was_seen(struct merge_run *run, struct merge_item *child, int c,
								  const struct merge_seen *seen, merge_version kept);

/* The row may violate this constraint */
extern void merge_suspect(struct merge_run *run, struct merge_item *item, int c);

/* S4: this life of the key has lost against another insertion.  May write. */
extern void merge_displaced(struct merge_run *run, struct merge_item *item, merge_version born);

/* Repairs the suspects, and whatever follows from that */
extern void merge_resolve(struct merge_run *run);

/*
 * After merge_resolve(), which must then be called again.  A transaction that had seen this much has
 * taken the child's value from its parent.  If another row has the value now, nothing is violated,
 * but a child that this node wrote still follows the parent that it had here.  "began" is this node's
 * clock when it began to merge, and "had" is what it had merged by then, with INT64_MAX for itself.
 */
extern void merge_keep_parent(struct merge_run *run, struct merge_item *child, int c, const struct merge_seen *seen,
							  merge_version began, const struct merge_seen *had);

/* A line for the history, and the change to replicate.  Without "from" and "to", nothing has changed. */
struct merge_repair
{
	enum merge_outcome outcome;
	struct merge_item *item;
	const struct merge_image *before;
	struct merge_item *from;	/* where the row was before the run, or NULL */
	struct merge_item *to;		/* where it is now, or NULL */
	struct merge_repair *next;
};

/* After merge_resolve(): its net effect, without the intermediate steps */
extern struct merge_repair *merge_repairs(struct merge_run *run);
/* S8: the survivor of the row that it discards, or NULL.  It must be replicated with the repair. */
extern struct merge_item *merge_repair_survivor(const struct merge_repair *repair);
/* Does it bring back the row that was last deleted under its key? */
extern bool merge_repair_undoes_deletion(const struct merge_repair *repair);

/*
 * Nodes that repair at the same moment can keep answering each other's repairs.  To break the
 * symmetry, a node pauses for a random time of up to this many units after a repair.  streak counts
 * its preceding repairs that were caused only by other repairs.
 */
static inline int
merge_backoff(int streak)
{
	return streak < 3 ? 0 : 1 << (streak < 10 ? streak - 2 : 8);
}

#endif
