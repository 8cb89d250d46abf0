/*-------------------------------------------------------------------------
 *
 * consensus.h
 *		The process that runs core/order and writes the log; all that other folders
 *		may use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CONSENSUS_H
#define MTM_CONSENSUS_H

#include "database.h"			/* what it needs of the database */
#include "disk.h"				/* whether the log can be written */
#include "duplicate.h"			/* second servers with a member's identity */
#include "membership.h"			/* asking it to change the members */
#include "node_state.h"			/* whether this node was left behind */
#include "progress.h"			/* how fast members apply */
#include "received.h"			/* the links of peers */
#include "renewal.h"			/* the survivors go on as a new cluster */
#include "writer_lease.h"		/* the cluster's one writer */

/* In _PG_init() */
extern void mtm_consensus_init(void);
/* The background worker */
extern PGDLLEXPORT void mtm_consensus_main(Datum arg);

#endif							/* MTM_CONSENSUS_H */
