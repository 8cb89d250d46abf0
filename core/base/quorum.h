/*-------------------------------------------------------------------------
 *
 * quorum.h
 *		How many failures a cluster tolerates, given the state of all its links.
 *
 * A set of members has bit N for member N.  missing[N] is the set that member N
 * has no connection to.  A link counts only if neither end misses it.
 *
 * A leader needs only its own links.  But the member that reaches a majority can
 * lose every election because its log is shorter, so a failover is certain only
 * among a majority whose members are all connected to each other.
 *
 *-------------------------------------------------------------------------
 */
#ifndef QUORUM_H
#define QUORUM_H

#include <stdint.h>

#define QUORUM_MAX_ID 16

/* The size of the largest subset whose members are all connected to each other */
extern int	quorum_largest_group(uint32_t members, const uint32_t *missing);

/* How many of the online voters can fail, whichever they are.  Negative if they have no such majority now. */
extern int	quorum_tolerance(uint32_t online, int n_voters, const uint32_t *missing);

#endif							/* QUORUM_H */
