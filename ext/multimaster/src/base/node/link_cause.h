/*-------------------------------------------------------------------------
 *
 * link_cause.h
 *		Tracks which links between members are broken, and why this node's links are down.
 *
 * The process that makes the connections records the cause of a failure in shared memory.  Members do
 * not exchange causes.  They report only the set of members that they are connected to, with bit N for
 * member N.
 *
 */
#ifndef MTM_LINK_CAUSE_H
#define MTM_LINK_CAUSE_H

#include "postgres.h"

#include "datatype/timestamp.h"

#include "cause.h"

#define MTM_LINK_ERROR_MAX	256

typedef enum MtmLinkFault
{
	MTM_LINK_FINE = 0,			/* connected, or not tried yet */
	MTM_LINK_UNREACHABLE,		/* no server answers at the member's address */
	MTM_LINK_OWN_ERROR,			/* we closed the link because we could not merge what we received */
	MTM_LINK_NOT_LET_IN,		/* the member's server answers, but rejects this node */
	MTM_LINK_NO_MEMBER,			/* rejected as an unknown member: this node was dropped */
	MTM_LINK_DUPLICATE			/* rejected because another server has this node's identity */
} MtmLinkFault;

typedef struct MtmLinkCause
{
	MtmLinkFault fault;
	MtmCause	cause;			/* reason code that the member gave for rejecting us */
	TimestampTz since;			/* time of the first of the consecutive failures */
	char		error[MTM_LINK_ERROR_MAX];	/* message; may reveal role and database names */
} MtmLinkCause;

/* Records why the link to a member is down */
extern void mtm_link_failed(int id, MtmLinkFault fault, MtmCause refusal, const char *error);

/* Clears the recorded failure when the link to a member is up */
extern void mtm_link_works(int id);

/*
 * Updates every member's broken_links.  The process that makes the connections calls this regularly,
 * holding status_lock exclusively.
 */
extern void mtm_links_review(void);

/* Copies the causes of all links to an array of MTM_MAX_NODES + 1 elements, indexed by node ID */
extern void mtm_link_causes_copy(MtmLinkCause *causes);

/* Returns the name of a fault as mtm.stat_links() shows it, or NULL for MTM_LINK_FINE */
extern const char *mtm_link_fault_name(MtmLinkFault fault);

/* Has a member rejected this node because it is no longer in the cluster? */
extern bool mtm_was_dropped(void);

/* Has a member rejected this node because another server has the same identity? */
extern bool mtm_is_second_server(void);

#endif							/* MTM_LINK_CAUSE_H */
