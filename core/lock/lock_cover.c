/*-------------------------------------------------------------------------
 *
 * lock_cover.c
 *		Offers and recalls covers (M3).
 *
 * When a cover is offered is only a matter of performance.  Safety needs just that covers do not
 * conflict, and that each lists the conflicting locks of other nodes as exceptions.
 *
 * A bulk statement gets a cover even in a space that other nodes are using.  Such a "loan" is of no
 * use until the node has applied its index, which takes about a round trip.  Its time therefore runs
 * from the answer to a poll.  That adapts to the network, but does not wait for a lagging applier.
 *
 *-------------------------------------------------------------------------
 */
#include "lock_internal.h"

/* A node that has used a space prevents conflicting covers for this long */
#define BUSY_MS		1000
/* A bulk statement may keep a loan for at least this long */
#define BULK_MS		10

void
lock_note_use(struct lock_server *s, struct lock_space *space, uint8_t node, uint8_t mode)
{
	space->share[node].busy_until_ms[mode] = *s->now_ms + BUSY_MS;
}

static bool
is_busy_against(const struct lock_server *s, const struct lock_share *share, uint8_t mode)
{
	for (int used = 0; used <= CERT_UPDATE; used++)
	{
		if (*s->now_ms < share->busy_until_ms[used] && cert_modes_conflict(used, mode))
			return true;
	}
	return false;
}

static bool
has_cover_against(const struct lock_share *share, uint8_t mode)
{
	return share->cover != 0 && cert_modes_conflict(share->cover_mode, mode);
}

bool
lock_recall(struct lock_server *s, struct lock_space *space, uint8_t node, uint8_t mode)
{
	bool		found = false;

	FOR_EACH_NODE(id)
	{
		struct lock_share *share = &space->share[id];

		if (id == node || !has_cover_against(share, mode))
			continue;
		found = true;
		if (s->node[id].poll_answered < share->loan_poll)
			continue;
		if (share->loan_poll != 0)
			share->recall_from_ms = s->node[id].poll_answered_ms + BULK_MS;
		share->loan_poll = 0;
		if (*s->now_ms < share->recall_from_ms)
			lock_wake_at(s, share->recall_from_ms);
		else if (!share->recalled)
		{
			share->recalled = true;
			lock_put(s, id, (struct wire_lock) {.what = WIRE_LOCK_RECALL,.space = space->item.key});
		}
	}
	return found;
}

void
lock_cover_returned(struct lock_server *s, uint8_t node, const struct wire_lock *r)
{
	struct lock_space *space = lock_find(s, CLASS_SPACE, r->space);

	/* a newer cover may have crossed the message */
	if (space == NULL || space->share[node].cover != r->ticket)
		return;
	if (space->share[node].recalled)
		lock_note_use(s, space, node, space->share[node].cover_mode);
	space->share[node].cover = 0;
	s->changed = true;
}

static bool
add_exceptions(const struct lock_set *set, uint64_t *keys, int *n)
{
	FOR_EACH_LOCK(other, &set->locks, in_set[OF_SPACE])
	{
		/* the last would recall the cover at once */
		if (*n == LOCK_MAX_EXCEPTIONS || (other->flags & LOCK_WHOLE) || (!other->granted && !other->uncovered))
			return false;
		keys[(*n)++] = other->resource->item.key;
	}
	return true;
}

/* Returns their number, or -1 if the node of this lock is not to get a cover */
static int
find_exceptions(struct lock_server *s, const struct lock *l, uint8_t mode, uint64_t *keys, bool *busy)
{
	int			n = 0;

	FOR_EACH_NODE(id)
	{
		const struct lock_share *share = &l->space->share[id];

		if (id == l->node)
			continue;
		*busy |= is_busy_against(s, share, mode);
		if (has_cover_against(share, mode) || (*busy && !(l->flags & LOCK_BULK)) || *s->now_ms < share->retries_until_ms)
			return -1;
	}
	FOR_EACH_GROUP(group, l->space->groups)
	{
		if (lock_group_conflicts(group, l->node, mode) &&
			!(add_exceptions(&group->held, keys, &n) && add_exceptions(&group->waiting, keys, &n)))
			return -1;
	}
	return n;
}

/* The lock has just been granted */
void
lock_offer_cover(struct lock_server *s, const struct lock *l)
{
	struct lock_share *share = &l->space->share[l->node];
	const bool	had = share->cover != 0 && share->cover_mode >= l->mode;
	const uint8_t mode = had ? share->cover_mode : l->mode;
	uint64_t	keys[LOCK_MAX_EXCEPTIONS];
	bool		is_loan = false;
	int			n;

	if ((share->cover != 0 && share->recalled) || (had && !share->has_exceptions))
		return;
	n = find_exceptions(s, l, mode, keys, &is_loan);
	if (n < 0)
		return;
	if (share->cover == 0)
		share->recall_from_ms = share->loan_poll = 0;
	/* a renewal does not extend the loan, or the other nodes could starve */
	if (is_loan && !had)
	{
		lock_send_poll(s, l->node, false);
		share->loan_poll = s->node[l->node].poll_sent;
	}
	share->cover = ++s->serial;
	share->cover_mode = mode;
	share->has_exceptions = n > 0;
	share->recalled = false;
	for (int i = 0; i < n; i++)
		lock_put(s, l->node, (struct wire_lock) {.what = WIRE_LOCK_EXCEPT,.value = keys[i]});
	lock_put(s, l->node, (struct wire_lock)
	{
		.what = WIRE_LOCK_COVER, .mode = mode, .ticket = share->cover, .space = l->space->item.key,
		.flags = is_loan ? LOCK_BULK : 0, .owner = (uint32_t) l->owner->item.key,
		.value = lock_mistake("cover-without-index") ? 0 : s->ops.last_index(s->arg)
	});
}

void
lock_sweep_spaces(struct lock_server *s)
{
	for (struct lock_space **link = &s->spaces; *link != NULL;)
	{
		struct lock_space *space = *link;
		bool		used = space->groups != NULL;

		FOR_EACH_NODE(id)
		{
			const struct lock_share *share = &space->share[id];

			used = used || share->cover != 0 || is_busy_against(s, share, CERT_UPDATE);
		}
		if (used)
			link = &space->next;
		else
		{
			*link = space->next;
			lock_forget(s, &space->item);
		}
	}
}
