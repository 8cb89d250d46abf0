/*-------------------------------------------------------------------------
 *
 * anchor.h
 *		Ties a node's database to the log that was applied to it.
 *
 * For the consensus worker only.  On a referee these functions do nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ANCHOR_H
#define MTM_ANCHOR_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* Returns the highest epoch that the database has seen any member start with, or 0 */
extern uint32 mtm_anchor_load_epoch(void);
extern void mtm_anchor_load(uint64 cluster);

/*
 * Compare the loaded anchor with the log, whose entries up to "upto" are
 * final.  Returns the anchor's index if the log has another entry there, or 0.
 */
extern uint64 mtm_anchor_check(struct log_store *store, uint64 upto);

/* This committed entry is, or is about to be, applied to the database.  epoch is that of its origin, or 0. */
extern void mtm_anchor_advance(uint64 index, uint64 term, uint32 epoch);

/* The worker exits */
extern void mtm_anchor_save(void);

#endif							/* MTM_ANCHOR_H */
