/*-------------------------------------------------------------------------
 *
 * member_change.h
 *		Changing the members of the cluster, through whoever leads.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MEMBER_CHANGE_H
#define MTM_MEMBER_CHANGE_H

#include "base/node/node.h"
#include "base/peer/peer.h"

/* ERROR unless a superuser of a node asks, outside of a transaction block */
extern void mtm_members_may_change(const char *function);
/* ERROR in an asynchronous cluster, which has none of this */
extern void mtm_needs_log(const char *function, const char *hint);
/* A number for a new one */
extern int	mtm_member_free_id(bool referee, const char *conninfo);
/* ERROR unless conninfo leads to the server with that identity, seen from another one
 * whose extension has that schema */
extern void mtm_member_check_reach(MtmRemote *from, const char *who, const char *schema,
								   const char *conninfo, const char *to_whom, const char *identity);

/* Where a new member's log begins, as texts for node_create() and node_join() */
typedef struct MtmMemberBase
{
	char	   *index;
	char	   *term;
	char	   *config;			/* bytea */
} MtmMemberBase;

/*
 * kind: that of mtm.change_member().  Returns when the leader has it in its log; ERROR if
 * for timeout_s nobody could do it and the member got no further.  base may be NULL.
 */
extern void mtm_member_change(int id, const char *kind, const char *conninfo, int timeout_s,
							  MtmMemberBase *base);
/* The same for clean-up: no ERROR, but false */
extern bool mtm_member_try_change(int id, const char *kind, const char *conninfo, int timeout_s);
/* Waits until this node knows that the change is committed, and a voter or referee is online; kind 0: no member */
extern void mtm_member_wait_for_kind(int id, int kind);

/* link_privileges.c: reports it if a new connection string switches to a role that lacks a privilege; and a step of hooks.c */
extern void mtm_link_privileges_check(const MtmMemberStatus *member, const char *conninfo, int elevel);
extern void mtm_link_privileges_utility(MtmUtility *call);

#endif							/* MTM_MEMBER_CHANGE_H */
