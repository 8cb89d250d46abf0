/*-------------------------------------------------------------------------
 *
 * solo.c
 *		Follows the solo runs in the committed log.
 *
 *-------------------------------------------------------------------------
 */
#include "solo.h"

void
solo_start(struct solo_view *v)
{
	*v = (struct solo_view) {.until = SOLO_OPEN};
}

void
solo_note(struct solo_view *v, uint64_t index, const struct wire_entry *e, bool own, uint64_t now_ms)
{
	bool		serial = (e->flags & WIRE_TXN_SERIAL) != 0;
	bool		solo = (e->flags & WIRE_TXN_SOLO) != 0;

	if (!serial && e->kind != WIRE_ENTRY_EPOCH)
		return;
	if (!own && (serial || v->in_own_run))
		v->pause_until_ms = now_ms + SOLO_PAUSE_MS;
	v->in_own_run = solo && own;
	if (solo && !own)
	{
		if (v->until != SOLO_OPEN)
		{
			v->previous_until = v->until;
			v->from = index;
			v->until = SOLO_OPEN;
		}
	}
	else if (v->until == SOLO_OPEN)
		v->until = index;
}

bool
solo_allows_snapshot(const struct solo_view *v, uint64_t low, uint64_t high)
{
	return low >= v->until || (low >= v->previous_until && high < v->from);
}

bool
solo_is_wanted(const struct solo_view *v, uint64_t now_ms)
{
	return now_ms >= v->pause_until_ms;
}
