/*-------------------------------------------------------------------------
 *
 * session_private.h
 *		State and functions shared by the files that run in the session that coordinates DDL.
 *
 * Apart from the timeout, the variables describe the current transaction, and session.c resets them
 * when it releases the gates.  Each function is described at its definition.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_AGREE_SESSION_PRIVATE_H
#define MTM_AGREE_SESSION_PRIVATE_H

#include "base/peer/peer.h"
#include "agree_private.h"

/* ---- session.c ---- */

extern int	mtm_coord_ddl_timeout;	/* multimaster.ddl_timeout, in ms */
extern bool mtm_coord_closed;	/* has this transaction begun to take the gates? */
extern bool mtm_coord_confined; /* does it block only some tables? */

extern void mtm_coord_check_deadlock(void *arg);
extern int	mtm_coord_timeout_ms(void);
extern char *mtm_coord_numbers_array(const merge_version *numbers);

/* ---- connections.c ---- */

/* Indexed by node ID; NULL for a node that takes no part */
extern MtmRemote *mtm_coord_conn[MTM_MAX_NODES + 1];

extern void mtm_coord_keep_sessions(void);
extern void mtm_coord_close_idle_sessions(int code, Datum arg);
extern void mtm_coord_fail(int id, const char *what, const char *why);
extern char *mtm_coord_ask(int id, const char *query, int n, const char *const *params);
extern void mtm_coord_ask_all(int except, const char *query, int n, const char *const *params,
							  const int *lengths, const int *formats);
extern bool mtm_coord_connect_members(const MtmMember *members, int n);

/* ---- lost_nodes.c ---- */

extern int	mtm_coord_find_members(MtmMember *members, uint32 lost);
extern uint32 mtm_coord_parted_nodes(void);
extern void mtm_coord_wait_for_removals_known_to(int id);
extern void mtm_coord_resolve_ddl_of_lost_node(void);
extern merge_version mtm_coord_newest_of_lost(int lost);
extern uint32 mtm_coord_skip_restored_nodes(void);
extern void mtm_coord_exchange_changes_of(int lost);

/* ---- store.c ---- */

extern bool mtm_coord_may_happen;	/* A2: may the DDL take effect even if we abort? */

#endif							/* MTM_AGREE_SESSION_PRIVATE_H */
