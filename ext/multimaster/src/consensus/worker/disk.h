/*-------------------------------------------------------------------------
 *
 * disk.h
 *		What the consensus worker has written to disk: its log, its term and vote.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DISK_H
#define MTM_DISK_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

typedef struct MtmDiskCallbacks
{
	bool		(*stopped) (void);	/* nothing is to be acknowledged any more */
	bool		(*ok) (enum log_status status); /* false: and consensus has ended */
} MtmDiskCallbacks;

extern void mtm_disk_init(struct order *order, struct log_store *store,
						  const MtmDiskCallbacks *callbacks);

/* Newest term and vote.  What is sent from now on leaves when they are durable */
extern void mtm_disk_save_vote(uint64 term, uint8 vote);
extern void mtm_disk_send(int to, const char *frame, size_t len);
/* Entries below are not needed any more */
extern void mtm_disk_trim(uint64 below);

/* Starts the next job, unless one is running */
extern void mtm_disk_start(uint64 now_ms);
/* It is to be called again before the loop sleeps */
extern bool mtm_disk_is_due(void);
/* Learn what was finished */
extern void mtm_disk_collect(uint64 now_ms);

/* How long the sync that is under way has lasted, including its retries; 0: there is none */
extern uint64 mtm_disk_syncing_ms(uint64 now_ms);
/* Up to this index, the entries of that sync had waited for an earlier job before it began */
extern uint64 mtm_disk_queued_before_sync(void);
/* How long the disk has been full; 0 if it is not */
extern uint64 mtm_disk_full_ms(uint64 now_ms);
/* Logs a LOG_NO_SPACE error that the caller will retry */
extern void mtm_disk_report_full(const struct log_error *error);
extern uint64 mtm_disk_syncs(void);

#endif							/* MTM_DISK_H */
