/*-------------------------------------------------------------------------
 *
 * solo.h
 *		What a node knows about the solo runs in the log (README.md, S4).
 *
 *-------------------------------------------------------------------------
 */
#ifndef SOLO_H
#define SOLO_H

#include "../wire/wire.h"

/* A node starts no run for this long after another one has used SERIALIZABLE */
#define SOLO_PAUSE_MS	3000

#define SOLO_OPEN		UINT64_MAX

struct solo_view
{
	uint64_t	from;			/* the last run of other nodes is [from, until) */
	uint64_t	until;			/* SOLO_OPEN if it has not ended */
	uint64_t	previous_until; /* the end of the one before */
	bool		in_own_run;
	uint64_t	pause_until_ms;
};

/* At each start of the node.  Its EPOCH entry will end any run that it does not know of. */
extern void solo_start(struct solo_view *v);
/* For each committed entry, before it is applied.  own: proposed by this node since that start. */
extern void solo_note(struct solo_view *v, uint64_t index, const struct wire_entry *e, bool own, uint64_t now_ms);
/* May this node use a snapshot that ends somewhere from index low to high? */
extern bool solo_allows_snapshot(const struct solo_view *v, uint64_t low, uint64_t high);
/* Should its proposals have WIRE_TXN_SOLO?  Either answer is safe. */
extern bool solo_is_wanted(const struct solo_view *v, uint64_t now_ms);

#endif							/* SOLO_H */
