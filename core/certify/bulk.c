/*-------------------------------------------------------------------------
 *
 * bulk.c
 *		The access keys of a table; see bulk.h.
 *
 *-------------------------------------------------------------------------
 */
#include "bulk.h"

static struct cert_key
derived(const struct cert_key *table, uint64_t kind, uint8_t mode, uint64_t seen)
{
	return (struct cert_key) {.hash = table->hash ^ kind,.mode = mode,.seen = seen};
}

static uint64_t
later(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static bool
can_be_narrowed(unsigned access)
{
	const unsigned obstacles = BULK_UNLOCKED | BULK_WHOLE;

	return (access & (BULK_ADDS | BULK_CHANGES | BULK_REFERS)) != 0 && (access & obstacles) == 0;
}

static unsigned
narrowed_keys(const struct cert_key *table, unsigned access, uint64_t now, struct cert_key *out)
{
	unsigned	n = 0;

	out[n++] = derived(table, BULK_MARKER, CERT_KEY_SHARE, now);
	if (access & BULK_ADDS)
		out[n++] = derived(table, BULK_ADDED, CERT_UPDATE, now);
	if (access & BULK_CHANGES)
	{
		out[n++] = derived(table, BULK_CHANGED, CERT_UPDATE, now);
		out[n++] = derived(table, BULK_LOCKED, CERT_UPDATE, now);
	}
	if ((access & BULK_CHANGES) && (access & BULK_REMOVES))
		out[n++] = derived(table, BULK_EXISTING, CERT_UPDATE, now);
	if (access & BULK_REFERS)
	{
		out[n++] = derived(table, BULK_EXISTING, CERT_SHARE, now);
		out[n++] = derived(table, BULK_REMOVED, CERT_UPDATE, now);
	}
	return n;
}

static unsigned
keys_beside_rows(const struct cert_key *table, unsigned access, uint64_t seen, struct cert_key *out)
{
	unsigned	n = 0;

	if (access & BULK_ADDS)
		out[n++] = derived(table, BULK_ADDED, CERT_KEY_SHARE, seen);
	if (access & (BULK_CHANGES | BULK_WRITES))
		out[n++] = derived(table, (access & BULK_WRITES) ? BULK_CHANGED : BULK_LOCKED, CERT_KEY_SHARE, seen);
	if (access & BULK_REFERS)
		out[n++] = derived(table, BULK_EXISTING, CERT_SHARE, seen);
	return n;
}

unsigned
bulk_access_keys(struct cert_key *table, struct bulk_use use, uint64_t now, struct cert_key *out)
{
	const bool	bulk = table->mode == CERT_UPDATE;
	const bool	unlocked = (use.access & BULK_UNLOCKED) != 0;
	const uint64_t replaced = later(table->seen, use.removed);
	bool		replaces_rows = true;
	unsigned	n = 0;

	if (bulk && can_be_narrowed(use.access))
		n = narrowed_keys(table, use.access, now, out);
	else if (bulk && table->seen < use.whole && (use.access & (BULK_CHANGES | BULK_UNLOCKED)) == BULK_CHANGES)
	{
		/* B2: a batch that ends with ANALYZE, say, need not lose against the inserts that it has let pass */
		out[n++] = derived(table, 0, CERT_KEY_SHARE, table->seen);
		table->seen = use.whole;
	}
	else if (bulk && table->seen <= use.oldest)
		return 0;				/* the table's key conflicts with everything that the others would */
	else
	{
		replaces_rows = false;
		if (!bulk || unlocked)
			n = keys_beside_rows(table, use.access, unlocked ? use.oldest : now, out);
	}

	/* B2 */
	if (use.access & BULK_REMOVES)
	{
		if (replaces_rows && replaced < now)
			out[n++] = derived(table, BULK_EXISTING, CERT_NO_KEY_UPDATE, replaced);
		out[n++] = derived(table, BULK_REMOVED, CERT_KEY_SHARE, unlocked ? use.oldest : later(use.oldest, use.removed));
	}
	return n;
}
