/*-------------------------------------------------------------------------
 *
 * link_cause.h
 *		Which links between the members are broken, and why this node's are.
 *
 * The process that connects records the cause.  Members tell each other only whom
 * they are connected to, as a set with bit N for member N.
 *
 *-------------------------------------------------------------------------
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
	MTM_LINK_UNREACHABLE,		/* nobody answers at its address */
	MTM_LINK_OWN_ERROR,			/* this node has closed it, because it could not merge what it received */
	MTM_LINK_NOT_LET_IN,		/* its server answers, and refuses this node */
	MTM_LINK_NO_MEMBER,			/* ... since it knows of no such member: it was dropped */
	MTM_LINK_DUPLICATE			/* ... since another server is this node */
} MtmLinkFault;

typedef struct MtmLinkCause
{
	MtmLinkFault fault;
	MtmCause	cause;			/* that the member has given for its refusal */
	TimestampTz since;			/* of the first failure in a row */
	char		error[MTM_LINK_ERROR_MAX];	/* may name roles and databases */
} MtmLinkCause;

extern void mtm_link_failed(int id, MtmLinkFault fault, MtmCause refusal, const char *error);
extern void mtm_link_works(int id);

/* Called regularly by the process that connects, with status_lock held exclusively */
extern void mtm_links_review(void);

/* All of them, by id: MTM_MAX_NODES + 1 */
extern void mtm_link_causes_copy(MtmLinkCause *causes);
/* The name of a fault; NULL: there is none */
extern const char *mtm_link_fault_name(MtmLinkFault fault);

/* Does another member say that it knows no such node as this one? */
extern bool mtm_was_dropped(void);
/* ... or that another server is this node? */
extern bool mtm_is_second_server(void);

#endif							/* MTM_LINK_CAUSE_H */
