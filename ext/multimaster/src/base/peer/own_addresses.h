/*-------------------------------------------------------------------------
 *
 * own_addresses.h
 *		Connection strings of other nodes that this node was told alone.
 *
 * The nodes' connection strings are in the log, and a change of them needs a
 * majority.  When it is the addresses that have changed, there is none: so a node
 * without a majority takes them for itself (mtm.alter_node()), and puts them into
 * the log when it leads again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OWN_ADDRESSES_H
#define MTM_OWN_ADDRESSES_H

#include "base/node/node.h"

/* Any backend: durable when it returns, and the consensus worker knows */
extern void mtm_own_address_set(int node, const char *conninfo);

/* ---- consensus worker ---- */

/* Was there anything new since the last call? */
extern bool mtm_own_addresses_changed(void);
/* Put them in the place of what the log says */
extern void mtm_own_addresses_replace(MtmMember *members, int n);
/*
 * While this node joins: adds the members that came after those, for which there has to be
 * room.  Returns how many there are
 */
extern int	mtm_members_since(MtmMember *members, int n);
/* One that the log does not have yet; false: none */
extern bool mtm_own_addresses_next(int *node, const char **conninfo);
/* What the log says now is committed */
extern void mtm_own_addresses_settle(void);

#endif							/* MTM_OWN_ADDRESSES_H */
