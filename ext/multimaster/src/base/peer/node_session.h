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

/*
 * At the end of the options of a replication connection, this asks for an ordinary session in a WAL sender's slot.
 * It is not a setting, so a server that cannot do that refuses the connection.
 */
#define MTM_BORROW_OPTION	" --multimaster_borrow_slot=on"

/* Another node, or the command mtm; anybody can say so */
extern bool mtm_is_ours(const Port *port);

/* In the postmaster, once */
extern void mtm_node_session_init(void);
/* At the end of authentication, of any session: its settings, if it is one of ours */
extern void mtm_node_session_begin(const Port *port);

/* How long a session that has served one transaction of another node waits for the next one */
#define MTM_LINGER_MS	2000

/* This session begins to hold locks for another node */
extern void mtm_node_session_resume(void);
/* It holds none any more, and ends unless it is used again soon */
extern void mtm_node_session_linger(void);
/* Step of hooks.c */
extern void mtm_node_session_log_message(ErrorData *edata);

#endif							/* MTM_NODE_SESSION_H */
