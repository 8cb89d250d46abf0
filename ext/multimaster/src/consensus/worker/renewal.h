/*-------------------------------------------------------------------------
 *
 * renewal.h
 *		Turns the survivors of a cluster that has permanently lost its majority into a new cluster.
 *
 */
#ifndef MTM_RENEWAL_H
#define MTM_RENEWAL_H

#include "base/node/node.h"

/* Error code with which the new cluster rejects a lost node that returns */
#define MTM_GIVEN_UP			ERRCODE_SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION
#define MTM_GIVEN_UP_SQLSTATE	"08004"

/* A backend's request to move this node to a new cluster */
typedef struct MtmRenewal
{
	const char *cluster;		/* ID of the new cluster */
	const char *former;
	const void *config;			/* new list of members, as in a Raft configuration entry */
	uint32		config_len;

	/*
	 * If "follow" is set, the node discards its log and follows another survivor's, which begins after
	 * base_index.  Otherwise it keeps its own log.
	 */
	bool		follow;
	uint64		base_index;
	uint64		base_term;
} MtmRenewal;

/* Saves the request durably, and terminates the consensus worker, which executes it when it has restarted */
extern void mtm_renewal_ask(const MtmRenewal *renewal);

/* Is there a request that the worker has neither completed nor rejected yet? */
extern bool mtm_renewal_pending(void);

/* Executes a pending request and updates *node.  The worker calls this at startup, before it opens the log. */
extern void mtm_renewal_carry_out(MtmNodeConfig *node);

/* Has this node's cluster replaced the given one through a forced quorum? */
extern bool mtm_renewal_is_former(uint64 cluster);

/*
 * Handles the message from member "by" that the cluster continues without this node.  Unless the node is
 * online, records that in the node file and exits the worker.
 */
extern void mtm_renewal_told(int by, MtmCause cause, const char *why);

#endif							/* MTM_RENEWAL_H */
