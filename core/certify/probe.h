/*-------------------------------------------------------------------------
 *
 * probe.h
 *		Certifies one transaction against a stream of log entries.
 *
 * The rule is that of certify.h, but the roles are reversed: the transaction's keys are indexed,
 * and the entries are not stored.  Memory therefore does not limit how far back it can look.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERTIFY_PROBE_H
#define CERTIFY_PROBE_H

#include "certify.h"

struct probe
{
	const struct cert_key *keys;	/* sorted by hash */
	unsigned	n;
};

/* Covers the keys whose seen is below "before".  space must hold n keys, and outlive the probe. */
extern struct probe probe_make(const struct cert_key *keys, unsigned n, uint64_t before, struct cert_key *space);

/* Returns a key of the transaction that conflicts with the entry at index, or NULL */
extern const struct cert_key *probe_check(const struct probe *probe, uint64_t index, bool same_origin,
										  const struct cert_key *keys, unsigned n);

#endif							/* CERTIFY_PROBE_H */
