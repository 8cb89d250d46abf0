/*-------------------------------------------------------------------------
 *
 * retention.h
 *		How much of the replicated log is kept, and for whom.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RETENTION_H
#define MTM_RETENTION_H

#include "core/order/order.h"
#include "consensus/raft_log/log.h"

/*
 * Is it time for mtm_retention_run()?  Every second, and whenever the log has
 * grown by a good part of max_log_size: a fast writer leaves no warning out.
 */
extern bool mtm_retention_due(struct log_store *store, uint64 now_ms);

/*
 * Warn about members that fall behind, and tell what need not be kept: entries
 * below *trim_from, 0 when there is nothing to forget.  Returns false when the log
 * could not be read.  *overrun: this node itself lags so far behind its own log
 * that the log can't stay within max_log_size, and a majority can do without it.
 */
extern bool mtm_retention_run(struct log_store *store, const struct order *order, bool *overrun,
							  uint64 *trim_from);

/*
 * Is a new term needed, so that the log stays within max_log_size?  A large
 * transaction whose node has gone in the middle of it keeps its fragments, as
 * long as the leader may still give it its entry.
 */
extern bool mtm_retention_wants_term(struct log_store *store, const struct order *order,
									 uint64 now_ms);

/* Log that member id still needs, in bytes; lost: it needs what is gone already */
extern uint64 mtm_retention_kept_for(struct log_store *store, const struct order *order,
									 int id, bool *lost);

#endif							/* MTM_RETENTION_H */
