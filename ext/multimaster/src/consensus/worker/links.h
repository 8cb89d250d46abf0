/*-------------------------------------------------------------------------
 *
 * links.h
 *		The consensus worker's connections to the other members.
 *
 * One outgoing libpq connection per peer, used for sending only; the peer's
 * messages come in through its own connection to us (peer_backend.c).  All of
 * it is non-blocking and driven by the worker's wait set.
 *
 * States of a link: DOWN -> CONNECTING (peer_connect.h) -> STARTING (CALL
 * mtm.peer_link() sent) -> UP -> DOWN.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LINKS_H
#define MTM_LINKS_H

#include "postgres.h"

#include "storage/latch.h"

#include "base/node/node.h"

/* that mtm_links_add_events() adds at most */
#define MTM_LINKS_EVENTS	MTM_MAX_NODES

typedef struct MtmLinkCallbacks
{
	void		(*up) (int id);
	void		(*down) (int id);
} MtmLinkCallbacks;

extern void mtm_links_init(int my_id, uint64 cluster, uint32 epoch,
						   const MtmLinkCallbacks *callbacks);
/* Follow the configuration: new peers are connected to, others dropped */
extern void mtm_links_configure(const MtmMember *logged, int n);
extern bool mtm_link_is_up(int id);
/* It is down, and connecting again has failed */
extern bool mtm_link_is_lost(int id);
/* Queue a frame; it is copied.  Dropped when the link is not up. */
extern void mtm_link_send(int id, const void *frame, size_t len);
/* Push out what is queued, as far as the sockets take it */
extern void mtm_links_flush(uint64 now_ms);
/* Start connections that are due; give up on those that hang.  heard_ms(id):
 * when the last message of that peer came. */
extern void mtm_links_tick(uint64 now_ms, uint64 (*heard_ms) (int id));
extern uint64 mtm_links_next_due(void);
/* The wait set must be made anew: call mtm_links_add_events() on a new one */
extern bool mtm_links_changed(void);
extern void mtm_links_add_events(WaitEventSet *set);
extern void mtm_links_handle_event(WaitEvent *event, uint64 now_ms);
extern void mtm_links_close_all(void);
/* That member has connected to this one: if the link to it is down, it need not wait for its next attempt */
extern void mtm_link_hurry(int id, uint64 now_ms);
/* Close a link and connect anew */
extern void mtm_link_renew(int id, uint64 now_ms, const char *why);

#endif							/* MTM_LINKS_H */
