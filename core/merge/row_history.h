/*-------------------------------------------------------------------------
 *
 * row_history.h
 *		What the records of a row say about its past.  Private to resolve.c.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MERGE_ROW_HISTORY_H
#define MERGE_ROW_HISTORY_H

#include "resolve.h"

/* Later than every recorded version */
#define MERGE_NOW	INT64_MAX

/* S7: moves are followed through this many keys.  Beyond that, a row is reported. */
#define MERGE_MAX_SEARCHED	32

struct merge_claim
{
	merge_version version;		/* MERGE_NOW if this run has made up the values */
	int			previous;		/* the state to step back to, or -1 */
};

/* A row that had the values to which an orphan refers */
struct merge_holder
{
	struct merge_item *item;	/* NULL if there is none */
	int			state;			/* the last one with these values */
	merge_version until;
	merge_version others_until; /* when the holder before it gave them up, or 0 */
};

/* Fills in item->states, unless that has been done.  The first state has version 0. */
extern void merge_past_load(const struct merge_db *db, struct merge_item *item);
/* The row must exist */
extern struct merge_claim merge_past_claim(const struct merge_db *db, struct merge_item *item, int c);
/* The most recent holder.  reachable: ignore the states that were given up. */
extern struct merge_holder merge_past_holder(const struct merge_db *db, struct merge_item *child, int c,
											 const struct merge_image *image, bool reachable);
/* The item that has this one's row now, or NULL if the row was deleted */
extern struct merge_item *merge_find_moved_row(const struct merge_db *db, struct merge_item *item);
/* S8: the last in the chain of survivors, which may be deleted.  The item itself if there is none. */
extern struct merge_item *merge_past_survivor(const struct merge_db *db, struct merge_item *item);

/* ---- these need a loaded item ---- */

/* The life that a recorded image belongs to, or -1 */
extern merge_version merge_past_life_of(const struct merge_item *item, const struct merge_image *image);
/* The life that item->image continues, or -1 */
extern merge_version merge_past_present_life(const struct merge_item *item);
/* Traces a life back to a client's insertion */
extern struct merge_item *merge_past_origin(const struct merge_db *db, struct merge_item *item, merge_version *born);
/* Do these lives of the key go back to the same insertion? */
extern bool merge_past_same_row(const struct merge_db *db, struct merge_item *item, merge_version a, merge_version b);
/* Does this image of move->other show the row that the move brought to the item? */
extern bool merge_past_has_moved(const struct merge_db *db, const struct merge_item *item, const struct merge_record *move,
								 const struct merge_image *image);
extern bool merge_past_moved_both_ways(const struct merge_item *item, const struct merge_item *other);
/* Do moves connect it to a key that several rows have used? */
extern bool merge_key_was_reused(const struct merge_db *db, struct merge_item *item);
extern const struct merge_image *merge_past_last_image(const struct merge_item *item);
extern bool merge_past_moved_since(const struct merge_item *item, int state);
/* The state of move->other, which must be loaded too, in which the move has not happened */
extern int	merge_past_before_move(const struct merge_item *item, const struct merge_record *move);
/* The last move that began or ended this life, or NULL */
extern struct merge_record *merge_past_move(const struct merge_item *item, enum merge_record_kind kind, merge_version born);
/* The version of a deletion of the last life that was not part of a move, or 0 */
extern merge_version merge_past_deletion(const struct merge_item *item);

static inline bool
merge_record_is_move(const struct merge_record *record)
{
	return record->kind == MERGE_RECORD_MOVED_IN || record->kind == MERGE_RECORD_MOVED_OUT;
}

/* S8: the survivor of a row that this run has discarded, or NULL */
static inline struct merge_item *
merge_new_survivor(const struct merge_item *item)
{
	return item->image == NULL && (item->rekeyed || (item->merges_duplicates && item->outcome == MERGE_DISCARDED)) ? item->winner : NULL;
}

static inline merge_version
merge_past_born(const struct merge_item *item)
{
	return item->records[item->n_records - 1].born;
}

#endif
