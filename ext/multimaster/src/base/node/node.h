/*-------------------------------------------------------------------------
 *
 * node.h
 *		What this server and this process are; all that other folders may use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NODE_H
#define MTM_NODE_H

#include "base/util/util.h"
#include "background.h"			/* processes that work in the replicated database */
#include "cause.h"				/* why a node has stopped */
#include "databases.h"			/* which databases are replicated */
#include "divergence.h"			/* does its data differ from the others'? */
#include "identity.h"			/* the node's file and its members */
#include "link_cause.h"			/* why there is no connection to a member */
#include "members.h"			/* the members as they are now */
#include "position.h"			/* up to which log entry the database is found */
#include "process.h"			/* what this process does */
#include "refusal.h"			/* may this node serve? */
#include "ring.h"				/* queues in shared memory */
#include "service.h"			/* does it want clients? */
#include "settings.h"			/* of nodes and referees */
#include "shared.h"				/* shared memory, and what is published there */
#include "stats.h"				/* counters */
#include "stuck.h"				/* does an error keep it from applying? */
#include "unstarted.h"			/* a node whose worker has not started */
#include "utility.h"			/* a statement on its way through the modules */

#endif							/* MTM_NODE_H */
