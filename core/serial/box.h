/*-------------------------------------------------------------------------
 *
 * box.h
 *		Sets of rows, described by intervals of their columns.
 *
 * A box contains the rows of one table whose columns lie in all of its intervals.  A column
 * without an interval can have any value.  Leaving something out therefore makes a box larger,
 * which can cause a false conflict but never hides a real one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef BOX_H
#define BOX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BOX_ALL_TABLES		0
#define BOX_MAX_COLUMNS		16
#define BOX_SET_MAX			4096
#define BOX_MIN_SIZE		9	/* encoded, without intervals */

struct box_interval
{
	uint64_t	column;
	uint64_t	low;			/* both inclusive */
	uint64_t	high;
};

struct box
{
	uint64_t	table;
	unsigned	n;
	struct box_interval interval[BOX_MAX_COLUMNS];
};

struct bytes_in;
struct bytes_out;

/* Returns false if the box would become empty */
extern bool box_restrict(struct box *b, struct box_interval by);
extern struct box_interval box_interval_of(const struct box *b, uint64_t column);
extern bool box_overlaps(const struct box *a, const struct box *b);
/* Enlarges a to contain b, which is of the same table */
extern void box_extend(struct box *a, const struct box *b);
/* For qsort(): by table, then by the intervals in their order */
extern int	box_compare(const void *a, const void *b);
/* Have they the same table and the same first column? */
extern bool box_same_group(const struct box *a, const struct box *b);
extern void box_encode(struct bytes_out *out, const struct box *b);
extern bool box_decode(struct bytes_in *in, struct box *b);

/* ---- collecting boxes in bounded memory (box_set.c) ---- */

struct box_set
{
	struct box *box;			/* provided by the caller */
	unsigned	capacity;		/* 2 to BOX_SET_MAX */
	unsigned	n;
};

/* Both merge boxes as needed to make them fit.  size is at least BOX_MIN_SIZE. */
extern void box_set_add(struct box_set *s, const struct box *b);
extern size_t box_set_encode(struct box_set *s, void *buf, size_t size);

/* ---- searching encoded boxes (box_index.c) ---- */

struct box_index;

/* Returns -1 if they are malformed or more than BOX_SET_MAX */
extern int	box_count(const void *encoded, size_t len);
/* Release it with free().  NULL: malformed, or out of memory. */
extern struct box_index *box_index_create(const void *encoded, size_t len);

/*
 * Does any of the encoded boxes overlap one in the index?  If so, *table is its table.  Each
 * comparison is subtracted from *budget, and the answer is true once that is negative.
 */
extern bool box_index_overlaps(const struct box_index *x, const void *encoded, size_t len, long *budget,
							   uint64_t *table);

#endif							/* BOX_H */
