/*-------------------------------------------------------------------------
 *
 * received.h
 *		Connections of peers whose messages the consensus worker reads itself.
 *
 * A peer's connection is accepted and authenticated by a backend like any
 * client's (peer_backend.c).  Where the socket carries plain bytes the backend
 * then hands it over and only watches it; with TLS or GSSAPI encryption it
 * reads on and passes the messages through the inbox.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RECEIVED_H
#define MTM_RECEIVED_H

#include "postgres.h"

#include "storage/latch.h"

#include "base/node/node.h"
#include "stream.h"

/* Shared memory of the links that peers have made to this server */
typedef struct MtmPeerLinks
{
	/* backend at the receiving end of each; written by it alone */
	volatile int receiver_pid[MTM_MAX_NODES + 1];
	/* the worker reads plain connections itself; written by it alone */
	volatile bool worker_receives;
	/* how many connections backends have given to the worker */
	pg_atomic_uint32 given;
	/* bit per peer whose link was closed; taken by the worker */
	pg_atomic_uint32 receivers_lost;
	MtmRing    *inbox;			/* peer backends -> worker */
	char		refusal[MTM_REASON_MAX];	/* why no link is accepted; under status_lock */
	MtmCause	refusal_cause;
} MtmPeerLinks;

extern MtmPeerLinks *mtm_peer_links;

/* A node that has left consensus sends nothing, so it tells its peers why by refusing their links.  "" accepts them again. */
extern void mtm_received_refuse(MtmCause cause, const char *why);

/* that mtm_received_add_events() adds at most */
#define MTM_RECEIVED_EVENTS	(MTM_MAX_NODES + 1)

/* In the postmaster, once */
extern void mtm_received_init(void);

/*
 * In the backend whose client is peer from, and before that client is told to
 * send: give the socket to the worker.  False: the backend must read it.
 */
extern bool mtm_received_give(int from);

/* In the worker; start before peers can be known, so that all of them are given */
extern void mtm_received_start(MtmStreamTaker handler);
extern void mtm_received_end(void);
/* The wait set must be made anew */
extern bool mtm_received_changed(void);
extern void mtm_received_add_events(WaitEventSet *set);
/* False: the event is none of these connections' */
extern bool mtm_received_handle_event(WaitEvent *event, uint64 now_ms);
/* Where no socket was looked at, because the latch was set: what has come, of all */
extern void mtm_received_read_all(uint64 now_ms);
/* Connections whose backend is gone: take what is left, then close */
extern void mtm_received_drop_lost(uint64 now_ms);

/* ---- the inbox ---- */

/* In front of each frame in the inbox */
typedef struct MtmInboxHeader
{
	int32		from;			/* as the link said */
	int32		unused;
} MtmInboxHeader;

#endif							/* MTM_RECEIVED_H */
