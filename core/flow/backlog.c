/*-------------------------------------------------------------------------
 *
 * backlog.c
 *		How much there is to apply between two indexes of the log.
 *
 *-------------------------------------------------------------------------
 */
#include "backlog.h"

#include <string.h>

/* What a transaction costs apart from its rows */
#define BASE_WEIGHT		256

/*
 * Larger transactions are applied by processes of their own while their origin
 * waits, so their size says little about the work of the applier.
 */
#define MAX_WEIGHT		(1024 * 1024)

uint32_t
backlog_weight(uint64_t bytes)
{
	return bytes < MAX_WEIGHT - BASE_WEIGHT ? (uint32_t) bytes + BASE_WEIGHT : MAX_WEIGHT;
}

void
backlog_init(struct backlog *b, uint64_t index)
{
	memset(&b->end, 0, sizeof(b->end));
	b->end.index = index;
	b->mark[0] = b->end;
	b->n = 1;
}

void
backlog_add(struct backlog *b, uint64_t index, uint8_t origin, uint32_t weight)
{
	if (index <= b->end.index || origin > RAFT_MAX_MEMBERS)
		return;
	b->end.index = index;
	b->end.total += weight;
	b->end.by_origin[origin] += weight;
}

void
backlog_mark(struct backlog *b, uint64_t now_ms)
{
	if (b->end.index == b->mark[b->n - 1].index)
		return;
	if (b->n == BACKLOG_MARKS)
	{
		/* drop every second mark of the older half */
		b->n = 1;
		for (unsigned i = 2; i < BACKLOG_MARKS; i += i < BACKLOG_MARKS / 2 ? 2 : 1)
			b->mark[b->n++] = b->mark[i];
	}
	b->end.at_ms = now_ms;
	b->mark[b->n++] = b->end;
}

const struct backlog_mark *
backlog_ago(const struct backlog *b, uint64_t now_ms, uint64_t age_ms)
{
	unsigned	i = b->n - 1;

	while (i > 0 && b->mark[i].at_ms + age_ms > now_ms)
		i--;
	return &b->mark[i];
}

static double
foreign_total(const struct backlog_mark *mark, uint8_t member)
{
	return (double) (mark->total - mark->by_origin[member]);
}

/* Entries before the first mark are assumed to be like the average one since */
static double
total_at(const struct backlog *b, uint8_t member, uint64_t index)
{
	const struct backlog_mark *low = &b->mark[0];
	const struct backlog_mark *high = &b->mark[b->n - 1];

	if (index >= high->index || low == high)
		return foreign_total(high, member);
	while (index >= low->index && high - low > 1)
	{
		const struct backlog_mark *middle = low + (high - low) / 2;

		if (middle->index <= index)
			low = middle;
		else
			high = middle;
	}
	return foreign_total(low, member) + (foreign_total(high, member) - foreign_total(low, member)) *
		((double) index - (double) low->index) / (double) (high->index - low->index);
}

double
backlog_between(const struct backlog *b, uint8_t member, uint64_t from, uint64_t upto)
{
	return from < upto ? total_at(b, member, upto) - total_at(b, member, from) : 0;
}
