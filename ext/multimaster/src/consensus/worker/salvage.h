/*-------------------------------------------------------------------------
 *
 * salvage.h
 *		Discards a damaged part of the Raft log that the node no longer needs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SALVAGE_H
#define MTM_SALVAGE_H

#include "consensus/raft_log/log.h"

extern bool mtm_log_salvage(struct log_store *store, uint64 keep_from);

#endif							/* MTM_SALVAGE_H */
