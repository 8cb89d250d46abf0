/*-------------------------------------------------------------------------
 *
 * sim_lock_check.c
 *		Checks of sim_lock.  They look at the sessions and the log, never at the leader's table.
 *
 *-------------------------------------------------------------------------
 */
#include "sim_lock.h"

bool
claims_clash(const struct claim *a, const struct claim *b, bool across_nodes)
{
	return a->lock.space == b->lock.space && cert_modes_conflict(a->lock.mode, b->lock.mode) &&
		(a->lock.key == b->lock.key || (across_nodes && ((a->lock.flags | b->lock.flags) & LOCK_WHOLE)));
}

/* For a lock that the other one has, not for its place in a queue */
bool
waits_for(struct session *s, struct session *other)
{
	const bool	across = s->node != other->node;
	const struct claim *wanted = s->job.n > 0 ? &s->job.claim[s->job.n - 1] : NULL;

	if (s == other || wanted == NULL || wanted->held || claim_state(s, wanted) != (across ? LOCK_WAITING : LOCK_HELD))
		return false;
	EACH_CLAIM(c, other->job)
	{
		if (claims_clash(wanted, c, across) && (across ? c->handle != 0 && claim_state(other, c) == LOCK_HELD : c->held))
			return true;
	}
	return false;
}

bool
is_in_cycle(struct session *s, bool local_only)
{
	struct session *found[NODES * SESSIONS] = {s};
	bool		is_found[NODES * SESSIONS] = {false};

	for (unsigned i = 0, n = 1; i < n; i++)
	{
		EACH_SESSION(other)
		{
			if (is_found[other - world.session] || (local_only && other->node != s->node) || !waits_for(found[i], other))
				continue;
			if (other == s)
				return true;
			is_found[other - world.session] = true;
			found[n++] = other;
		}
	}
	return false;
}

void
note_contest(struct session *s, struct claim *c)
{
	EACH_SESSION(other)
	{
		EACH_CLAIM(theirs, other->job)
		{
			if (other->node != s->node && claims_clash(c, theirs, true))
				c->contested = theirs->contested = true;
		}
	}
}

static bool
has_applied(const struct node *n, uint64_t ticket)
{
	struct job	job;
	uint64_t	found;

	for (uint64_t index = n->applied; index > 0; index--)
	{
		if (node_read_job(n, index, &job, &found) && found == ticket)
			return true;
	}
	return false;
}

void
check_exclusion(struct session *s, const struct claim *c)
{
	const bool	leased = lock_space_is_leased(c->lock.space);

	if (!s->job.locking || (leased ? world.scenario->stopped_clocks : world.scenario->failures))
		return;
	EACH_SESSION(other)
	{
		/* a paused holder does nothing until it has been terminated */
		if (other->node == s->node || !other->job.locking || other->must_end || other->node->paused_until_ms >= world.now_ms)
			continue;
		EACH_CLAIM(theirs, other->job)
		{
			if (theirs->held && claims_clash(c, theirs, true) && (leased || !has_applied(s->node, other->ticket)))
				violation("two holders");
		}
	}
}

/* This holds whatever fails */
void
check_commit(const struct node *n, uint64_t index)
{
	struct job	job;
	struct job	earlier;
	uint64_t	ticket;

	if (!node_read_job(n, index, &job, &ticket))
		return;
	counts.commits++;
	EACH_CLAIM(c, job)
	{
		for (uint64_t unseen = c->seen + 1; unseen < index; unseen++)
		{
			if (!node_read_job(n, unseen, &earlier, &ticket) || earlier.id == job.id)
				continue;
			EACH_CLAIM(theirs, earlier)
			{
				if (claims_clash(c, theirs, false))
					violation("a holder commits without having seen the one before");
			}
		}
	}
}
