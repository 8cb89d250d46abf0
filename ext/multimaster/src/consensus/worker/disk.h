/*-------------------------------------------------------------------------
 *
 * disk.h
 *		Makes the consensus worker's log, term and vote durable.
 *
 */
#ifndef MTM_DISK_H
#define MTM_DISK_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

typedef struct MtmDiskCallbacks
{
	bool		(*stopped) (void);	/* true once the node has left consensus */
	bool		(*ok) (enum log_status status); /* on an error, stops consensus and returns false */
} MtmDiskCallbacks;

extern void mtm_disk_init(struct order *order, struct log_store *store,
						  const MtmDiskCallbacks *callbacks);

/* Requests that the term and vote be saved.  Messages sent from now on are held back until they are durable. */
extern void mtm_disk_save_vote(uint64 term, uint8 vote);

/* Sends a message to a peer, or holds it back while a term or vote is not yet durable */
extern void mtm_disk_send(int to, const char *frame, size_t len);

/* Requests the removal of the log entries below the given index */
extern void mtm_disk_trim(uint64 below);

/* Starts the next job, unless one is running */
extern void mtm_disk_start(uint64 now_ms);

/*
 * Is a sync waiting to be started?  If so, the main loop must call mtm_disk_start() again instead of
 * sleeping.
 */
extern bool mtm_disk_is_due(void);

/* Processes the result of the current job, if it has finished */
extern void mtm_disk_collect(uint64 now_ms);

/* Returns how long the current sync has been running, or how long the disk has been full; otherwise 0 */
extern uint64 mtm_disk_syncing_ms(uint64 now_ms);

/* Returns the index up to which the current sync's entries had to wait for an earlier job; 0 if none did */
extern uint64 mtm_disk_queued_before_sync(void);

/* Returns how long the disk has been full, or 0 if it is not */
extern uint64 mtm_disk_full_ms(uint64 now_ms);

/* Logs a LOG_NO_SPACE error that the caller will retry */
extern void mtm_disk_report_full(const struct log_error *error);

/* Returns the number of log syncs that this worker has completed */
extern uint64 mtm_disk_syncs(void);

#endif							/* MTM_DISK_H */
