/*-------------------------------------------------------------------------
 *
 * node.h
 *		What this server and this process are; all that other folders may use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NODE_H
#define MTM_NODE_H

#include "background.h"			/* processes that work in the replicated database */
#include "blockers.h"			/* who waits for this process? */
#include "freed_memory.h"		/* the C library is to keep it */
#include "identity.h"			/* the node's file and its members */
#include "libraries.h"			/* ours in shared_preload_libraries */
#include "link_cause.h"			/* why there is no connection to a member */
#include "members.h"			/* the members as they are now */
#include "node_session.h"		/* sessions of nodes */
#include "own_addresses.h"		/* connection strings for this node alone */
#include "own_rights.h"			/* our tables in a user's session */
#include "peer_connect.h"		/* connecting to a peer without waiting */
#include "position.h"			/* up to which log entry the database is found */
#include "process.h"			/* what this process does */
#include "pulse.h"				/* an alarm that does not depend on the time of day */
#include "refusal.h"			/* may this node serve? */
#include "release.h"				/* numbers of releases */
#include "remote.h"				/* short conversations with other servers */
#include "ring.h"				/* queues in shared memory */
#include "row.h"				/* what SQL functions return */
#include "service.h"			/* does it want clients? */
#include "server_stop.h"		/* is it being shut down? */
#include "settings.h"			/* of nodes and referees */
#include "shared.h"				/* shared memory, and what is published there */
#include "shared_area.h"		/* shared memory of other modules */
#include "stats.h"				/* counters */
#include "stuck.h"				/* does an error keep it from applying? */
#include "unstarted.h"			/* a node whose worker has not started */
#include "utility.h"			/* a statement on its way through the modules */

#endif							/* MTM_NODE_H */
