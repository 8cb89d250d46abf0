/*-------------------------------------------------------------------------
 *
 * timeline.c
 *		Detecting a node whose disk was set back.  See timeline.h.
 *
 *-------------------------------------------------------------------------
 */
#include "timeline.h"

#include <stddef.h>

static int
length(const struct timeline *t)
{
	return t->skipped + t->n;
}

/* Runs are numbered from the node's first start; NULL if the view does not have that one */
static struct timeline_run *
run_at(const struct timeline *t, int number)
{
	return number >= t->skipped && number < length(t) ? &t->run[number - t->skipped] : NULL;
}

/* Was more seen of a run than the start after it found? */
static bool
was_cut_short(const struct timeline_run *ended, const struct timeline_run *next, const struct timeline_run *seen)
{
	return seen->lsn > ended->lsn || seen->promised >= next->first;
}

/* Of two runs that compete for one place, the later began on the restored disk */
static enum timeline_verdict
later_start(const struct timeline_run *ours, const struct timeline_run *theirs)
{
	return ours->started > theirs->started ? TIMELINE_OURS_RESTORED : TIMELINE_THEIRS_RESTORED;
}

enum timeline_verdict
timeline_compare(const struct timeline *ours, const struct timeline *theirs, merge_version *common)
{
	*common = 0;
	for (int i = ours->skipped > theirs->skipped ? ours->skipped : theirs->skipped;
		 i < length(ours) && i < length(theirs); i++)
	{
		const struct timeline_run *our = run_at(ours, i);
		const struct timeline_run *their = run_at(theirs, i);
		const struct timeline_run *our_next = run_at(ours, i + 1);
		const struct timeline_run *their_next = run_at(theirs, i + 1);

		if (our->started != their->started)
			return later_start(our, their);

		/*
		 * Transactions do not commit in the order of their numbers, so a run that was cut short
		 * is complete only up to a promise that it gave before the cut.
		 */
		*common = our->promised > our->first ? our->promised : our->first;
		if (our_next != NULL && their_next != NULL)
		{
			if (our->lsn == their->lsn)
				*common = our_next->first;
		}
		else if (our_next != NULL && was_cut_short(our, our_next, their))
			return TIMELINE_OURS_RESTORED;
		else if (their_next != NULL && was_cut_short(their, their_next, our))
			return TIMELINE_THEIRS_RESTORED;
	}
	return TIMELINE_CONSISTENT;
}

bool
timeline_continues(const struct timeline *said, const struct timeline *known)
{
	merge_version common;

	return length(said) >= length(known) && timeline_compare(said, known, &common) == TIMELINE_CONSISTENT;
}

bool
timeline_includes(const struct timeline *own, const struct timeline *known)
{
	const struct timeline_run *current = run_at(own, length(own) - 1);
	const struct timeline_run *seen = run_at(known, length(own) - 1);

	return timeline_continues(own, known) &&
		(seen == NULL || (seen->lsn <= current->lsn && seen->promised <= current->promised));
}

struct timeline *
timeline_combine(struct timeline *ours, struct timeline *theirs)
{
	struct timeline *longer = length(theirs) > length(ours) ? theirs : ours;
	const struct timeline *other = longer == ours ? theirs : ours;
	bool		changed = longer == theirs;

	for (int i = other->skipped; i < length(other); i++)
	{
		struct timeline_run *to = run_at(longer, i);
		const struct timeline_run *from = run_at(other, i);

		if (to == NULL || (to->lsn >= from->lsn && to->promised >= from->promised))
			continue;
		if (to->lsn < from->lsn)
			to->lsn = from->lsn;
		if (to->promised < from->promised)
			to->promised = from->promised;
		changed = true;
	}
	return changed ? longer : NULL;
}

struct timeline
timeline_since(const struct timeline *timeline, merge_version horizon)
{
	struct timeline rest = *timeline;

	while (rest.n > 1 && rest.run[1].first < horizon)
	{
		rest.skipped++;
		rest.run++;
		rest.n--;
	}
	return rest;
}
