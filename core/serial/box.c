/*-------------------------------------------------------------------------
 *
 * box.c
 *		Operations on single boxes, and their encoding.
 *
 *	box			table u64 | number of intervals u8 | intervals
 *	interval	column u64 | low u64 | has high u8 | high u64, if it differs from low
 *
 *-------------------------------------------------------------------------
 */
#include "box.h"

#include "../base/bytes.h"

static unsigned
position_of(const struct box *b, uint64_t column)
{
	unsigned	i = 0;

	while (i < b->n && b->interval[i].column != column)
		i++;
	return i;
}

struct box_interval
box_interval_of(const struct box *b, uint64_t column)
{
	unsigned	i = position_of(b, column);

	return i < b->n ? b->interval[i] : (struct box_interval) {column, 0, UINT64_MAX};
}

bool
box_restrict(struct box *b, struct box_interval by)
{
	struct box_interval old = box_interval_of(b, by.column);
	unsigned	i = position_of(b, by.column);

	if (old.low > by.low)
		by.low = old.low;
	if (old.high < by.high)
		by.high = old.high;
	if (by.low > by.high)
		return false;
	if (i < BOX_MAX_COLUMNS)
	{
		b->interval[i] = by;
		if (i == b->n)
			b->n++;
	}
	return true;
}

bool
box_overlaps(const struct box *a, const struct box *b)
{
	if (a->table != b->table)
		return a->table == BOX_ALL_TABLES || b->table == BOX_ALL_TABLES;
	for (unsigned i = 0; i < a->n; i++)
	{
		struct box_interval other = box_interval_of(b, a->interval[i].column);

		if (other.high < a->interval[i].low || other.low > a->interval[i].high)
			return false;
	}
	return true;
}

void
box_extend(struct box *a, const struct box *b)
{
	for (unsigned i = 0; i < a->n; i++)
	{
		struct box_interval other = box_interval_of(b, a->interval[i].column);

		if (other.low < a->interval[i].low)
			a->interval[i].low = other.low;
		if (other.high > a->interval[i].high)
			a->interval[i].high = other.high;
	}
}

static int
compare(uint64_t a, uint64_t b)
{
	return (a > b) - (a < b);
}

int
box_compare(const void *a, const void *b)
{
	const struct box *x = a;
	const struct box *y = b;
	int			result = compare(x->table, y->table);

	for (unsigned i = 0; result == 0 && i < x->n && i < y->n; i++)
	{
		result = compare(x->interval[i].column, y->interval[i].column);
		if (result == 0)
			result = compare(x->interval[i].low, y->interval[i].low);
		if (result == 0)
			result = compare(x->interval[i].high, y->interval[i].high);
	}
	return result != 0 ? result : compare(x->n, y->n);
}

bool
box_same_group(const struct box *a, const struct box *b)
{
	return a->table == b->table && a->n > 0 && b->n > 0 && a->interval[0].column == b->interval[0].column;
}

void
box_encode(struct bytes_out *out, const struct box *b)
{
	bytes_out64(out, b->table);
	bytes_out8(out, (uint8_t) b->n);
	for (const struct box_interval *v = b->interval; v < b->interval + b->n; v++)
	{
		bytes_out64(out, v->column);
		bytes_out64(out, v->low);
		bytes_out8(out, v->low != v->high);
		if (v->low != v->high)
			bytes_out64(out, v->high);
	}
}

bool
box_decode(struct bytes_in *in, struct box *b)
{
	b->table = bytes_in64(in);
	b->n = bytes_in8(in);
	if (b->n > BOX_MAX_COLUMNS)
		return false;
	for (struct box_interval *v = b->interval; v < b->interval + b->n; v++)
	{
		v->column = bytes_in64(in);
		v->low = bytes_in64(in);
		v->high = bytes_in8(in) != 0 ? bytes_in64(in) : v->low;
		if (v->low > v->high)
			return false;
	}
	return in->ok;
}
