/*-------------------------------------------------------------------------
 *
 * stranger.h
 *		Comparison of histories with a peer whose link is refused.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_STRANGER_H
#define MTM_STRANGER_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* In the postmaster, once */
extern void mtm_stranger_init(void);

/* In the worker, once each turn of its loop */
extern void mtm_stranger_serve(struct order *order, struct log_store *store);
/* In the worker: what to append to the call of peer_link(); may be empty */
extern const char *mtm_stranger_comment(void);

/* In a backend that refuses this call, from a valid node id of this cluster */
extern void mtm_stranger_refused(int from, const char *call);

#endif							/* MTM_STRANGER_H */
