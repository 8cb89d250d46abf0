/*-------------------------------------------------------------------------
 *
 * peer.h
 *		Connections to other members, and sessions that they open here.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PEER_H
#define MTM_PEER_H

#include "member_role.h"		/* who may act as a member */
#include "node_session.h"		/* sessions of nodes */
#include "own_addresses.h"		/* connection strings for this node alone */
#include "peer_connect.h"		/* connecting to a peer without waiting */
#include "remote.h"				/* short conversations with other servers */

#endif							/* MTM_PEER_H */
