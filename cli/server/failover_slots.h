/*-------------------------------------------------------------------------
 *
 * failover_slots.h
 *		What maintenance commands need to know about failover slots.
 *
 *-------------------------------------------------------------------------
 */
#ifndef FAILOVER_SLOTS_H
#define FAILOVER_SLOTS_H

#include <libpq-fe.h>
#include <stdbool.h>

/* An SQL condition for the row s of mtm.slots: an online node can serve it, other than the one that %d stands for */
#define SLOT_SERVED_WITHOUT \
	"EXISTS (SELECT FROM mtm.nodes() n WHERE n.id = ANY (s.nodes) AND n.id <> %d AND n.state = 'online' AND n.service <> 'out')"

extern bool failover_slots_are_on(PGconn *conn);

/* A query for the rows of pg_replication_slots that are neither copies of failover slots nor the reserve */
extern const char *failover_slots_others(PGconn *conn);

/* Is this slot of a data directory a copy of a failover slot, or the reserve? */
extern bool failover_slots_own(const char *dir, const char *slot);

/* Can the slots that this node serves be served without it?  Prints an error if not. */
extern bool failover_slots_remain(PGconn *conn, int node);

#endif							/* FAILOVER_SLOTS_H */
