/*-------------------------------------------------------------------------
 *
 * box_set.c
 *		Collects boxes in bounded memory.
 *
 * A set always contains every row of the boxes that were added.  When it is full, neighbors in
 * its largest groups are merged, so that a bulk operation on one table does not cost the other
 * tables their precision.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "../base/bytes.h"
#include "box.h"

/* Sorts the set, and removes duplicates and the parts of tables that it contains as a whole */
static void
normalize(struct box_set *s)
{
	unsigned	n = 1;

	if (s->n < 2)
		return;
	qsort(s->box, s->n, sizeof(struct box), box_compare);
	for (unsigned i = 1; i < s->n; i++)
	{
		const struct box *last = &s->box[n - 1];

		if (last->n == 0 ? !box_overlaps(last, &s->box[i]) : box_compare(last, &s->box[i]) != 0)
			s->box[n++] = s->box[i];
	}
	s->n = n;
}

static unsigned
group_end(const struct box_set *s, unsigned first)
{
	unsigned	end = first + 1;

	while (end < s->n && box_same_group(&s->box[first], &s->box[end]))
		end++;
	return end;
}

static void
coarsen(struct box_set *s)
{
	unsigned	largest = 1;
	unsigned	n = 0;

	for (unsigned i = 0, end; i < s->n; i = end)
	{
		end = group_end(s, i);
		if (end - i > largest)
			largest = end - i;
	}
	if (largest == 1)
	{
		s->box[0] = (struct box) {.table = BOX_ALL_TABLES};
		s->n = 1;
		return;
	}
	for (unsigned i = 0; i < s->n;)
	{
		unsigned	end = group_end(s, i);
		bool		halve = end - i > largest / 2;

		for (; i < end; n++)
		{
			s->box[n] = s->box[i++];
			if (halve && i < end)
				box_extend(&s->box[n], &s->box[i++]);
		}
	}
	s->n = n;
}

void
box_set_add(struct box_set *s, const struct box *b)
{
	if (s->n > 0 && box_compare(&s->box[s->n - 1], b) == 0)
		return;
	if (s->n == s->capacity)
	{
		normalize(s);
		while (s->n > s->capacity * 3 / 4)
			coarsen(s);
	}
	s->box[s->n++] = *b;
}

size_t
box_set_encode(struct box_set *s, void *buf, size_t size)
{
	normalize(s);
	for (;;)
	{
		struct bytes_out out = bytes_out(buf, size);

		for (unsigned i = 0; i < s->n && out.ok; i++)
			box_encode(&out, &s->box[i]);
		if (out.ok)
			return (size_t) (out.p - (uint8_t *) buf);
		coarsen(s);
	}
}
