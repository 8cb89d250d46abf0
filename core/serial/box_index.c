/*-------------------------------------------------------------------------
 *
 * box_index.c
 *		Finds overlaps between two sets of boxes without comparing all pairs.
 *
 * The boxes are sorted by table, first column and lower bound.  Each item also has the highest
 * upper bound in its group so far, which tells a backward search where to stop.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "../base/bytes.h"
#include "box.h"

struct item
{
	struct box	box;			/* first, for box_compare() */
	int			group;			/* position of the group's first item */
	uint64_t	reach;
};

struct box_index
{
	int			n;
	struct item item[];
};

int
box_count(const void *encoded, size_t len)
{
	struct bytes_in in = bytes_in(encoded, len);
	struct box	b;
	int			n = 0;

	while (!bytes_in_done(&in))
	{
		if (!box_decode(&in, &b) || ++n > BOX_SET_MAX)
			return -1;
	}
	return n;
}

struct box_index *
box_index_create(const void *encoded, size_t len)
{
	struct bytes_in in = bytes_in(encoded, len);
	int			n = box_count(encoded, len);
	struct box_index *x = n < 0 ? NULL : calloc(1, sizeof(*x) + n * sizeof(struct item));

	if (x == NULL)
		return NULL;
	x->n = n;
	for (int i = 0; i < n; i++)
		(void) box_decode(&in, &x->item[i].box);
	qsort(x->item, n, sizeof(struct item), box_compare);
	for (int i = 0; i < n; i++)
	{
		struct item *item = &x->item[i];

		item->group = i;
		item->reach = item->box.n > 0 ? item->box.interval[0].high : UINT64_MAX;
		if (i > 0 && box_same_group(&item[-1].box, &item->box))
		{
			item->group = item[-1].group;
			if (item[-1].reach > item->reach)
				item->reach = item[-1].reach;
		}
	}
	return x;
}

/* The last position in [first, end) that is not beyond this table and lower bound, or first - 1 */
static int
last_up_to(const struct box_index *x, int first, int end, uint64_t table, uint64_t low)
{
	while (first < end)
	{
		int			middle = (first + end) / 2;
		const struct box *b = &x->item[middle].box;

		if (b->table <= table && b->interval[0].low <= low)
			first = middle + 1;
		else
			end = middle;
	}
	return first - 1;
}

static bool
overlaps(const struct box_index *x, const struct box *b, long *budget)
{
	if (b->table == BOX_ALL_TABLES || x->item[0].box.table == BOX_ALL_TABLES)
		return true;
	for (int last = last_up_to(x, 0, x->n, b->table, UINT64_MAX);
		 last >= 0 && x->item[last].box.table == b->table; last = x->item[last].group - 1)
	{
		int			first = x->item[last].group;
		struct box_interval v = box_interval_of(b, x->item[first].box.interval[0].column);

		for (int i = last_up_to(x, first, last + 1, b->table, v.high); i >= first && x->item[i].reach >= v.low; i--)
		{
			if (--*budget < 0 || box_overlaps(&x->item[i].box, b))
				return true;
		}
	}
	return false;
}

bool
box_index_overlaps(const struct box_index *x, const void *encoded, size_t len, long *budget, uint64_t *table)
{
	struct bytes_in in = bytes_in(encoded, len);
	struct box	b;

	while (x->n > 0 && !bytes_in_done(&in))
	{
		if (!box_decode(&in, &b) || --*budget < 0 || overlaps(x, &b, budget))
		{
			*table = b.table;
			return true;
		}
	}
	return false;
}
