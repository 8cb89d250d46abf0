/*-------------------------------------------------------------------------
 *
 * probe.c
 *		Certifies one transaction against a stream of log entries.
 *
 *-------------------------------------------------------------------------
 */
#include "probe.h"

#include <stdlib.h>

#include "bulk.h"

static int
compare_hashes(const void *a, const void *b)
{
	const uint64_t x = ((const struct cert_key *) a)->hash;
	const uint64_t y = ((const struct cert_key *) b)->hash;

	return (x > y) - (x < y);
}

struct probe
probe_make(const struct cert_key *keys, unsigned n, uint64_t before, struct cert_key *space)
{
	struct probe probe = {.keys = space};

	for (unsigned k = 0; k < n; k++)
	{
		if (keys[k].seen >= before)
			continue;
		space[probe.n] = keys[k];
		space[probe.n++].mode = bulk_mode(keys, n, k);
	}
	qsort(space, probe.n, sizeof(*space), compare_hashes);
	return probe;
}

const struct cert_key *
probe_check(const struct probe *probe, uint64_t index, bool same_origin, const struct cert_key *keys, unsigned n)
{
	for (unsigned k = 0; k < n; k++)
	{
		const uint64_t hash = keys[k].hash;
		const struct cert_key *own;

		if (same_origin && !cert_is_one_way(hash))
			continue;
		own = bsearch(&keys[k], probe->keys, probe->n, sizeof(*own), compare_hashes);
		if (own == NULL)
			continue;
		while (own > probe->keys && own[-1].hash == hash)
			own--;
		for (; own < probe->keys + probe->n && own->hash == hash; own++)
		{
			if (index > own->seen && cert_modes_conflict(own->mode, bulk_mode(keys, n, k)) &&
				(!cert_is_one_way(hash) || own->mode == CERT_KEY_SHARE))
				return own;
		}
	}
	return NULL;
}
