/*-------------------------------------------------------------------------
 *
 * depend.h
 *		Derives from certification keys which log entries must be applied in order.
 *
 * An entry depends on every earlier entry that has a conflicting key, whatever the origins and
 * the seen indexes are.  Entries are grouped into runs: consecutive entries that one process
 * applies in one transaction.  For each entry, depend_add() returns an index "after":
 *
 * D1. after is below the entry's run.
 * D2. Each entry outside the run on which it depends is at or below after, or already visible.
 * D3. Each entry inside the run on which it depends has the same or a lower after, or one that is
 *	   already visible.
 *
 * It is therefore safe to go through a run repeatedly, and in each pass to apply the remaining
 * entries whose after was visible when the pass began.
 *
 * The table has a fixed size.  If it overflows, after is higher than necessary.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERTIFY_DEPEND_H
#define CERTIFY_DEPEND_H

#include "certify.h"

struct depend;

/* n_buckets must be a power of 2.  A bucket has room for a few keys that are not visible yet. */
extern size_t depend_size(uint32_t n_buckets);
/* Makes an empty table in depend_size() bytes of aligned memory */
extern struct depend *depend_init(void *memory, uint32_t n_buckets);

/*
 * Adds the entry at index to the run that begins at run_first.  Indexes must increase from call
 * to call.  All entries up to visible have been committed.
 */
extern uint64_t depend_add(struct depend *table, uint64_t index, uint64_t run_first, uint64_t visible,
						   const struct cert_key *keys, unsigned n);

#endif							/* CERTIFY_DEPEND_H */
