/*-------------------------------------------------------------------------
 *
 * renewal.h
 *		A cluster that has lost its majority for good goes on as a new one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RENEWAL_H
#define MTM_RENEWAL_H

#include "base/node/node.h"

/* What a lost node that comes back is told */
#define MTM_GIVEN_UP			ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION
#define MTM_GIVEN_UP_SQLSTATE	"08004"

/* What is to become of this node, as asked by a backend */
typedef struct MtmRenewal
{
	const char *cluster;		/* the new one */
	const char *former;
	const void *config;			/* payload of a configuration entry */
	uint32		config_len;
	/* with the log of another survivor, from here on; else with this node's own */
	bool		follow;
	uint64		base_index;
	uint64		base_term;
} MtmRenewal;

/* Durable when it returns; the worker carries it out when it starts again, which it does */
extern void mtm_renewal_ask(const MtmRenewal *renewal);
/* It is not carried out yet, or not given up */
extern bool mtm_renewal_pending(void);

/* The worker, before it reads anything else */
extern void mtm_renewal_carry_out(MtmNodeConfig *node);

/* Does this node's cluster go on from that one? */
extern bool mtm_renewal_is_former(uint64 cluster);
/* Another member says that its cluster goes on without this node */
extern void mtm_renewal_told(int by, MtmCause cause, const char *why);

#endif							/* MTM_RENEWAL_H */
