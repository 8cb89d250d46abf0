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

unsigned
bulk_access_keys(const struct cert_key *table, unsigned access, uint64_t oldest, uint64_t now, struct cert_key *out)
{
	const bool	bulk = table->mode == CERT_UPDATE;
	const uint64_t seen = (access & BULK_UNLOCKED) ? oldest : now;
	unsigned	n = 0;

	if (bulk && (access == 0 || (access & (BULK_REFERS | BULK_UNLOCKED | BULK_WHOLE)) != 0))
	{
		/* the table's key conflicts with everything that the others would */
		if (table->seen <= seen)
			return 0;
	}
	else if (bulk)
	{
		out[n++] = derived(table, BULK_MARKER, CERT_KEY_SHARE, now);
		if (access & BULK_ADDS)
			out[n++] = derived(table, BULK_ADDED, CERT_UPDATE, now);
		if (access & BULK_CHANGES)
			out[n++] = derived(table, BULK_EXISTING, CERT_UPDATE, now);
		if ((access & BULK_CHANGES) && table->seen < now)
			out[n++] = derived(table, BULK_EXISTING, CERT_NO_KEY_UPDATE, table->seen);
		return n;
	}
	if (access & BULK_ADDS)
		out[n++] = derived(table, BULK_ADDED, CERT_KEY_SHARE, seen);
	if (access & (BULK_CHANGES | BULK_REFERS))
		out[n++] = derived(table, BULK_EXISTING, (access & BULK_REFERS) ? CERT_SHARE : CERT_KEY_SHARE, seen);
	return n;
}
