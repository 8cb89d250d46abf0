/*-------------------------------------------------------------------------
 *
 * database.h
 *		What the consensus worker needs of the database that its member keeps.
 *
 * There are two kinds of members, and each extension links one of them:
 *	 node_database.c				a node: replication/commit/ proposes, replication/applier/ applies
 *	 ext/referee/src/no_database.c	the referee: nothing is proposed or applied
 *
 * All of this is called by the worker only.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DATABASE_H
#define MTM_DATABASE_H

#include "consensus/raft_log/log.h"
#include "base/node/node.h"

/* false: a referee */
extern const bool mtm_has_database;

/* The worker starts.  Before any session takes this server for a node */
extern void mtm_database_prepare(const MtmNodeConfig *node);
/* ... then: what was proposed in its earlier life is unknown */
extern void mtm_database_restart(const MtmNodeConfig *node);
/*
 * The log is open: up to which index does the database hold it?  Returns why the
 * two do not fit together, NULL if they do.
 */
extern const char *mtm_database_open(const MtmNodeConfig *node, struct log_store *store,
									 uint64 *applied);
/* Consensus begins, from this index on */
extern void mtm_database_start(uint64 applied);
/* Last index visible here; for a referee, known to be committed */
extern uint64 mtm_database_applied(const struct order *order);

/* This member could not apply what is committed for too long */
extern bool mtm_database_is_stuck(uint64 now_ms);
/* The lag in ms that flow control tolerates; -1 means any */
extern int	mtm_database_max_lag(void);
/* The lag in ms that is tolerated in addition, because of slow triggers since the node last kept up */
extern int	mtm_database_lag_allowance(bool keeps_up);
/* Its data is known to differ from that of the others */
extern bool mtm_database_is_quarantined(const struct order *order);
/* It has caught up.  Does it also have the locks that clients must find? */
extern bool mtm_database_is_ready(void);

/* What the order_ops of these names say */
extern void mtm_database_decided(uint64 index, const struct raft_entry *entry,
								 bool local, bool skip, uint64 ticket);
extern void mtm_database_verdict(uint64 ticket, enum order_verdict verdict,
								 const struct wire_reject *reject);
extern void mtm_database_read_done(struct order *order, uint64 ctx, bool ok, uint64 index);
extern void mtm_database_fence_done(uint64 ctx, bool ok, uint64 index);
extern void mtm_database_lock_reply(const struct wire_locks *m);
extern void mtm_database_loan(int from, const struct wire_loan *loan);
extern void mtm_database_advisory(struct order *order, int from, const struct wire_advisory *advisory);
extern void mtm_database_read_lease(const struct order_lease *lease);
extern void mtm_database_trial(struct order *order, int from, const struct wire_trial *trial);

/* Group commit (consensus/commit_order/group.c).  Is this proposal of another node to wait? */
extern bool mtm_database_group_admits(const struct wire_propose *propose);
/* Are those that wait to go on waiting, this member's included? */
extern bool mtm_database_group_waits(uint64 now_ms);
extern void mtm_database_end_group(void);

/* Hand waiting proposals to order_submit(), at most so many bytes; when this
 * member is not online they are refused.  stopped: consensus has ended. */
extern void mtm_database_propose(struct order *order, uint64 now_ms, bool stopped, uint64 max_bytes);
/* Once each turn of the loop, before order_flush(), and when it wants to be called next */
extern void mtm_database_tick(struct order *order, uint64 now_ms);
extern uint64 mtm_database_next_due(void);
/* Hand waiting strong reads to order_read() */
extern void mtm_database_read(struct order *order, uint64 now_ms, bool stopped);
/* Send requests for locks and fences, and watch the lease.  If stopped, order may be NULL. */
extern void mtm_database_lock(struct order *order, uint64 now_ms, bool stopped);
/* Called instead in an asynchronous cluster, where it only ends lock waits that cannot end themselves */
extern void mtm_database_lock_alone(void);

/* Follow what is applied and what of it is on disk; call in every turn of the loop */
extern void mtm_database_track(const struct order *order);
/* Recovery would find everything up to here applied: the log is needed above it only */
extern uint64 mtm_database_durable(void);
/* Everything from here on must stay in the log; PG_UINT64_MAX: nothing; 0: the
 * log could not be read */
extern uint64 mtm_database_needs_log_from(void);
/* Node whose unfinished large transaction is the first to need it, from *first on;
 * 0: there is none */
extern int	mtm_database_unfinished(uint64 *first);
/* Others wait for our status, because of what was applied since the last call */
extern bool mtm_database_news(void);
/* Fill all fields but state and log_bytes */
extern void mtm_database_local(const struct order *order, struct order_local *local);

/* This process has no role any more */
extern void mtm_database_end(void);
/* Afterwards: can the lease of the advisory locks be given back? */
extern bool mtm_database_end_lease(void);
/* Those that wait for a verdict must be told that there will be none */
extern void mtm_database_lost_majority(void);
/* The same, and those that wait for their turn as well */
extern void mtm_database_stopped(void);

#endif							/* MTM_DATABASE_H */
