/*-------------------------------------------------------------------------
 *
 * duplicate.h
 *		Keeps out a second server that has a member's identity.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DUPLICATE_H
#define MTM_DUPLICATE_H

#include "base/node/node.h"

/* In the postmaster: once, and at each start of a node */
extern void mtm_duplicate_init(void);
extern void mtm_duplicate_hold_archive(void);

/* In the worker: what to append to the call of peer_link() on that member */
extern const char *mtm_duplicate_comment(int callee);
/* In the worker: the cluster has no member that could show this server to be the node */
extern void mtm_duplicate_release_archive(void);

/* In a backend: a member of this cluster has called peer_link() */
extern void mtm_duplicate_note_call(void);
/* In a backend: raises an error unless this call may replace the member's present link */
extern void mtm_duplicate_check_caller(int from, const char *call);

/* A bit for each member of which this node is turning a second server away */
extern uint32 mtm_duplicates(void);
/* The client address of that server */
extern const char *mtm_duplicate_address(int id);

#endif							/* MTM_DUPLICATE_H */
