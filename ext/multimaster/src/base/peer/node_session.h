/*-------------------------------------------------------------------------
 *
 * node_session.h
 *		Sessions of the other nodes and of the command mtm, on this server.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NODE_SESSION_H
#define MTM_NODE_SESSION_H

#include "postgres.h"

#include "libpq/libpq-be.h"

/* Another node, or the command mtm; anybody can say so */
extern bool mtm_is_ours(const Port *port);

/* In the postmaster, once */
extern void mtm_node_session_init(void);
/* At the end of authentication, of any session: its settings, if it is one of ours */
extern void mtm_node_session_begin(const Port *port);

#endif							/* MTM_NODE_SESSION_H */
