/*-------------------------------------------------------------------------
 *
 * lock.h
 *		Locks across nodes, and local transactions that block the applier.
 *
 *	 doom.c			local transactions that must make way for the applier
 *	 fence.c		requests to the leader to keep other nodes' writes out of tables
 *	 hot_rows.c		a session waits for a row that several nodes keep writing
 *	 contention.c	... and which rows those are
 *	 in_doubt.c		locks of transactions whose outcome is unknown
 *	 claims.c		a session's locks in the cluster lock manager
 *	 claims_worker.c	... their messages; claims_view.c: mtm.locks
 *	 lockers.c		for whom a process holds its locks, and who may pass them
 *	 local_waits.c	this node's part of the deadlock check
 *	 autovacuum.c	cancels a vacuum that blocks another node
 *	 peer_advisory.c	lists the advisory locks of other nodes
 *	 pg_locks.c		additions to pg_locks and pg_blocking_pids()
 *	 row_claims.c	a transaction's claims on rows
 *	 advisory.c		advisory locks
 *	 applier_lock.c	a table lock that lets the applier through
 *	 lock_levels.c	locks that a session holds for itself and for its transaction
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LOCK_H
#define MTM_LOCK_H

#include <signal.h>

#include "core/lock/lock_client.h"
#include "base/compat/noreturn.h"
#include "consensus/commit_order/turn.h"
#include "old_lockers.h"

/* In _PG_init() */
extern void mtm_lock_init(void);

/* ---- local transactions that must make way for the applier (doom.c) ---- */

/* In each backend, once, from the first hook call; cheap when repeated */
extern void mtm_doom_backend_init(void);
/*
 * While a backend waits in PRE_COMMIT, after each wake-up: gives up a read lock
 * that the applier needs (it is not going to read any more).  touches: has the
 * transaction rows of the relation, which it wrote or locked?
 */
extern void mtm_doom_in_commit(bool (*touches) (Oid relid));
/* This process holds locks for work that must not be cut short (replication/changes/clear.c) */
extern void mtm_doom_set_maintenance(bool at_work);
/* Keep back what is less than an error; for attempts at LockRelease() */
extern void mtm_warnings_off(bool off);
/* The 40001 of a transaction that must abort for the applier; counts it */
pg_noreturn extern void mtm_doom_raise(void);

/* Shared: why a process was doomed, and what it did about it.  One per PGPROC;
 * written by the applier before the signal, except where noted. */
typedef struct MtmDoomInfo
{
	/* transaction that the rest is about; a PGPROC's next user may come to the
	 * same lxid again */
	int			pid;
	LocalTransactionId lxid;
	uint64		index;			/* entry that needs the lock */
	int			origin;
	Oid			relid;
	TimestampTz doomed_at;		/* these times are by mtm_steady_time() */
	int			signals;		/* so many times signalled */
	TimestampTz terminated_at;	/* last SIGTERM, 0: none */
	volatile int handler_pid;	/* victim: its SIGUSR2 handler is installed */
	volatile TimestampTz seen_at;	/* victim: its first try to end lxid */
	volatile int maintenance_pid;	/* process: the applier waits while it works */

	/* In commit, and holds one of MTM_WEAK_LOCKS that is in the way: to be given up */
	LOCKTAG		release_tag;
	volatile LocalTransactionId release_lxid;	/* invalid: nothing; a stale one only
												 * gives up what is not needed */
} MtmDoomInfo;

/* Of a table that a statement reads, or whose rows it locks or changes, if it finds any */
#define MTM_WEAK_LOCKS \
	(LOCKBIT_ON(AccessShareLock) | LOCKBIT_ON(RowShareLock) | LOCKBIT_ON(RowExclusiveLock))

extern MtmDoomInfo *mtm_doom_info(int procno);

#define MTM_DOOM_SIGNAL		SIGUSR2

/*
 * An invalidation for this "relation" makes every backend look whether it is
 * doomed.  No table can ever have this OID: it is that of a database.
 */
#define MTM_DOOM_RELID		1
extern void mtm_doom_send_invalidation(void);

/* ---- requests to the leader to keep other nodes' writes out (fence.c) ---- */

typedef enum MtmFenceState
{
	MTM_FENCE_FREE = 0,
	MTM_FENCE_ASKED,
	MTM_FENCE_SENT,
	MTM_FENCE_GRANTED,
	MTM_FENCE_REFUSED
} MtmFenceState;

/* Who waits for a fence looks so often whether that is still of use */
#define MTM_FENCE_LOOK_MS	20

/* In place of what the session has; n = 0: nothing any more.  Raises no error */
extern void mtm_fence_ask(const uint64 *keys, int n, int timeout_ms);
/* Of the newest request; GRANTED: with the index that is to be applied first */
extern MtmFenceState mtm_fence_state(uint64 *index);
/* Both raise an error when the transaction is doomed or cancelled */
#define mtm_wait_abortable(ms, ...) mtm_sleep_abortable((ms), &(MtmWaitFor) {__VA_ARGS__,.hold_cancel = true})
extern void mtm_sleep_abortable(long ms, const MtmWaitFor *what);
extern void mtm_fence_wait_applied(uint64 index, uint64 term, TimestampTz deadline);

/* Worker: hand what backends ask for to the leader; stopped: consensus has ended */
extern void mtm_fence_serve(struct order *order, uint64 now_ms, bool stopped);
/* Its answer */
extern void mtm_fence_done(uint64 ctx, bool ok, uint64 index);

/* ---- rows that several nodes keep writing (contention.c, hot_rows.c) ---- */

/* A transaction of this node has lost over this row, or had to wait for it, in that enum cert_mode */
extern void mtm_contention_raise(Oid relid, uint64 key, uint8 mode);
/* Its lock was needless */
extern void mtm_contention_note_free_lock(uint64 key, uint8 mode);
/* For this session's transaction: may a row of the table be contended?  Is this one? */
extern bool mtm_contention_in_table(Oid relid);
extern bool mtm_contention_of_row(uint64 key, uint8 mode);
/* That transaction has lost against another node's, or is in the log */
extern void mtm_contention_session_lost(void);
extern void mtm_contention_session_won(void);

/* Is it worth finding the key of a row of this table?  Cheap. */
extern bool mtm_hot_row_is_likely(Oid relid);
/* If so, before the row is locked; may wait, and raise 40001.  shared: it is locked FOR SHARE or more already */
extern void mtm_hot_row_lock(Oid relid, uint64 key, uint8 mode, bool shared);
/* The leader has told the transaction, which is OPEN again, to wait for this row.  Returns when it
 * is to be proposed again, or raises 40001 */
extern void mtm_hot_row_wait_in_commit(Oid relid, uint64 key, uint8 mode);
/* The leader has found a conflict with that key */
extern void mtm_hot_row_rejected(Oid relid, uint64 key, uint8 mode);
/* After each attempt to lock a row, hot or not.  outdated: it is newer than the snapshot, so the transaction fails */
extern void mtm_hot_row_tried(bool locked, bool outdated);
/* Raises nothing */
extern void mtm_hot_rows_end(bool in_log);

/* ---- the cluster lock manager (claims.c, claims_worker.c, advisory.c) ---- */

typedef enum MtmClaimResult
{
	MTM_CLAIM_COVERED,			/* held, without a message */
	MTM_CLAIM_GRANTED,			/* held */
	MTM_CLAIM_REFUSED,			/* LOCK_TRY */
	MTM_CLAIM_NO_ROOM
} MtmClaimResult;

/* Is this a session of a synchronous cluster's database? */
extern bool mtm_claims_apply(void);
/* Runs a query on another node; NULL: no answer (claims_view.c) */
extern char *mtm_claims_ask_peer(const MtmMemberStatus *member, const char *query);
/*
 * Waits as for one of PostgreSQL's locks.  The label is the table's OID, if any.  The caller must
 * release *handle whatever the result, also after an error, so it has to outlive the call.
 * Unless patience_ms is 0, the claim is refused after that time, and lock_timeout does not apply.
 */
extern MtmClaimResult mtm_claim(struct lock_claim claim, int patience_ms, lock_handle *handle);
/* Is half of multimaster.lock_memory in use? */
extern bool mtm_claims_are_many(void);
/* The session no longer waits for the local lock that goes with its last claim */
extern void mtm_claim_done(void);
/* How many of this session's claims have needed a request to the leader */
extern uint64 mtm_claims_requested(void);
/* At the end of a statement that has used LOCK_BULK */
extern void mtm_claims_return_loans(void);
/* Ignores 0, and raises no error.  If more releases follow, the last one wakes the worker for all. */
extern void mtm_claim_release(lock_handle handle, bool more);
extern char *mtm_claim_key_text(const struct lock_claim *claim);
pg_noreturn extern void mtm_claims_raise_no_room(void);
extern bool mtm_claims_any(void);
/* The session's claims outlast their release, until that transaction in doubt is settled */
extern void mtm_claims_keep(uint64 serial);
/* Ends the session if it has lost an advisory lock.  Call it after reading a proposal's seen. */
extern void mtm_claims_check_lease(void);
/* Does the session hold a cluster-wide advisory lock? */
extern bool mtm_advisory_holds_any(void);
/* The LOCALLOCKTAGs of those that its transaction holds */
extern List *mtm_advisory_of_transaction(void);
/* A PREPARE record lists such a lock as a relation with this schema, which cannot exist, and this name */
#define MTM_ADVISORY_SCHEMA		""
extern char *mtm_advisory_name(const LOCKTAG *tag);
extern void mtm_advisory_lock_for_prepare(const char *name, LOCKMASK modes);

/* Worker.  order is NULL if consensus could not start. */
extern void mtm_claims_start(void);
extern bool mtm_claims_end_lease(void);
extern void mtm_claims_receive(const struct wire_locks *m);
extern void mtm_claims_decided(uint64 index, const struct raft_entry *entry);
extern void mtm_claims_serve(struct order *order, uint64 now_ms);
extern uint64 mtm_claims_next_due(void);

/* ---- a transaction's claims on rows (row_claims.c) ---- */

typedef enum MtmLockWaits
{
	MTM_LOCK_WAITS_CONTENDED,
	MTM_LOCK_WAITS_ALWAYS
} MtmLockWaits;

extern int	mtm_lock_waits;		/* MtmLockWaits */

static inline bool
mtm_waits_always(void)
{
	return mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS && mtm_claims_apply();
}

/* Until the end of the (sub)transaction.  false: refused, because of the policy or LOCK_OPTIONAL. */
extern bool mtm_row_claim(struct lock_claim claim, LockWaitPolicy policy);
/* The same, but the claim is also refused after that time, and lock_timeout does not apply */
extern bool mtm_row_claim_within(struct lock_claim claim, int patience_ms);
/* Locks all rows of a table.  false: it would cause a deadlock or, just before a first proposal, a long wait. */
extern bool mtm_row_claim_all(struct lock_claim claim, bool proposes);
extern int	mtm_row_claims_count(void);
/* Releases those that were taken since there were so many */
extern void mtm_row_claims_truncate(int count);
/* The same, but keeps the locks on tables and rows */
extern void mtm_ddl_claims_release(int count);
/* Waits until this node has applied all that a DDL lock would have made it wait for, without blocking anybody */
extern void mtm_ddl_claims_catch_up(void);
/* The leader has rejected these keys.  Returns true, with the slot open again, if they may pass now. */
extern bool mtm_await_winner(const struct cert_key *keys, unsigned n_keys, uint32 attempt);

/* ---- for whom a process holds its locks (lockers.c) ---- */

typedef enum MtmLockerRole
{
	MTM_LOCKER_SESSION,			/* for itself */
	MTM_LOCKER_PROXY,			/* holds the table locks of a session on another node */
	MTM_LOCKER_EARLY_APPLIER,	/* applies the open transaction of one */
	MTM_LOCKER_BUILDER
} MtmLockerRole;

/* node and owner name that session */
extern void mtm_locker_set_role(MtmLockerRole role, int node, int owner);
/* Whether this builder has a task, so that the consensus worker watches its waits.  Raises no error. */
extern void mtm_locker_set_building(bool builds);
/* Whether this session has cluster-wide table locks.  Raises no error. */
extern void mtm_locker_set_holder(bool has_tables);
/* Whether appliers may pass those of its table locks that are not in use yet.  Raises no error. */
extern void mtm_locker_set_deferring(bool defers);
/* The session relies on this lock without confirming it.  Nobody may have passed it. */
extern void mtm_locker_note_in_use(Oid relid, LOCKMODE mode);
/* A table that this session has locked and read, and whose lock a writer has passed since the last call */
extern Oid	mtm_locker_take_outdated(void);
/* After locks were released.  Raises no error. */
extern void mtm_locker_forget_released(bool top_level);
/* Whether the merge of an asynchronous cluster may read the tables that this process has locked.  Raises no error. */
extern void mtm_locker_admit_reads(bool admits);
/* The PIDs of the processes that hold cluster-wide table locks on this node */
extern List *mtm_lockers_holders(void);
/* If the lock belongs to such a session, its modes without the one that is still being requested; else 0 */
extern LOCKMASK mtm_locker_held_modes(const PGPROC *proc, const LockInstanceData *lock);
/* A bit for each node that has such a session or its proxy here */
extern uint32 mtm_lockers_nodes(void);
/* Does that process take table locks for a session of another node? */
extern bool mtm_locker_is_proxy(int procno);
/* Step of emit_log_hook: describes the wait in the error for a deadlock across nodes */
extern void mtm_lockers_log_message(ErrorData *edata);
/* Before a table lock is requested.  provisional: nothing relies on it until it is confirmed. */
extern void mtm_locker_request(Oid relid, LOCKMODE mode, bool provisional);
/* After PostgreSQL has granted it: does a process that has passed it still hold a conflicting lock? */
extern bool mtm_locker_is_overtaken(void);
/* If not, nobody can pass it any more */
extern bool mtm_locker_confirm(void);
/* When that process began to wait for a lock, on any node; 0 if it does not */
extern TimestampTz mtm_locker_waits_since(PGPROC *proc);
/* Is that lock kept from this process only by appliers and yielding processes, which will soon release it? */
extern bool mtm_locker_only_appliers_hold(Oid relid, LOCKMODE mode);
/* For background work that gives up its locks on demand: even NOWAIT waits briefly for it */
extern void mtm_locker_set_yielding(bool yields);
/* Does another process want a lock on one of these tables?  Only a hint, but safe in a signal handler. */
extern bool mtm_locker_is_awaited(const List *relids);
/* The session waits for the builders of these nodes, a bit for each */
extern void mtm_locker_await_builders(uint32 nodes);
/* Shows in pg_locks that the session waits for another node; NULL: no longer */
extern void mtm_locker_show_wait(const LOCKTAG *tag, LOCKMODE mode);
/* Ends a request and any wait.  Raises no error. */
extern void mtm_locker_reset(void);
/* An applier waits for a lock.  Grants it if possible, and removes from "data" what it may pass. */
extern void mtm_lockers_let_applier_pass(BlockedProcsData *data);
/*
 * Stores the pgprocnos of up to max processes and prepared transactions that keep this one from getting a heavyweight
 * lock, and returns their number.  Never blocks: it returns 0 if the lock table is busy.
 */
extern int	mtm_locker_blockers(const PGPROC *waiter, int *procnos, int max);
/* The consensus worker does that for the parallel workers of appliers, which cannot do it themselves */
extern void mtm_lockers_let_workers_pass(void);
/* Is this a proxy, or a session some of whose table locks an applier may pass? */
extern bool mtm_locker_is_passable(int pid);

/* A wait for another node is shown as a lock wait after this time */
#define MTM_SHOW_WAIT_MS	50

/* ---- vacuums that block another node (autovacuum.c) ---- */

/* If so, a vacuum against wraparound is no longer canceled.  Needs no database. */
extern bool mtm_is_near_wraparound(void);
/* Cancels that process if it is an autovacuum worker that has to yield, and returns whether it is */
extern bool mtm_autovacuum_cancel(const PGPROC *proc);
/* Does that to the holders of a lock before it is requested, and waits briefly for them to end */
extern void mtm_autovacuum_clear(const LOCKTAG *tag, LOCKMODE mode);
/* The consensus worker does it for the processes that are already waiting */
extern void mtm_autovacuum_clear_waits(void);

/* ---- advisory locks of other nodes (peer_advisory.c) ---- */

/* In the consensus worker: a question or an answer has arrived; and sends the questions of this node's sessions */
extern void mtm_peer_advisory_receive(struct order *order, int from, const struct wire_advisory *message);
extern void mtm_peer_advisory_send(struct order *order);

/* ---- locks of transactions whose outcome is unknown (in_doubt.c) ---- */

/*
 * This session's transaction aborts, but may commit in the cluster.  Call the first function before
 * the abort is recorded, and the second before locks are released.  They raise no error.
 */
extern void mtm_in_doubt_note_serializable(void);
extern void mtm_in_doubt_keep_locks(void);
/* Serial number of a transaction in doubt that holds a conflicting advisory lock, or 0 */
extern uint64 mtm_in_doubt_holder(const LOCKTAG *tag, LOCKMODE mode);
/* All up to this serial number are settled */
extern uint64 mtm_in_doubt_settled(void);
/* Waits as for a lock, until that transaction is settled */
extern void mtm_in_doubt_wait(uint64 serial);
/* At commit; may raise 40001.  The result is for mtm_in_doubt_is_outdated(). */
extern uint64 mtm_in_doubt_check_serializable(bool writes, bool wait);

#define MTM_IN_DOUBT_IRRELEVANT		PG_UINT64_MAX

/* Worker, before it submits a proposal: must the check be repeated? */
extern bool mtm_in_doubt_is_outdated(uint64 checked);
/* If this returns true, the worker must call order_locks_lost() before the next tick */
extern bool mtm_in_doubt_needs_epoch(void);
extern void mtm_in_doubt_tick(const struct order *order, uint64 now_ms);
extern uint64 mtm_in_doubt_next_due(void);
/* There will be no more ticks */
extern void mtm_in_doubt_end(void);

/* ---- a table lock that lets the applier through (applier_lock.c) ---- */

/* For the session.  Waits as PostgreSQL does. */
extern void mtm_applier_lock(Oid relid, LOCKMODE mode);
extern void mtm_applier_unlock(Oid relid, LOCKMODE mode);

/* Applier, between two batches: returns how long it may sleep */
extern long mtm_applier_lock_serve(long idle_ms, bool may_lock);
/* The database of a request that no applier has answered yet, or InvalidOid */
extern Oid	mtm_applier_lock_database(void);
/* Does somebody wait for that? */
extern bool mtm_applier_lock_is_asked(void);
/* Applier: its session's locks are gone, or must go now */
extern void mtm_applier_lock_lost(void);
extern void mtm_applier_lock_leave(void);

/* Does this session hold a lock at session level of which the transaction has
 * one, too?  (lock_levels.c) */
extern bool mtm_locks_at_both_levels(void);
/* At PREPARE, of a lock that the session holds: is it the transaction's? */
extern bool mtm_transaction_owns_lock(const LOCKTAG *tag, LOCKMODE mode);

/* ---- steps of hooks.c ---- */

extern void mtm_advisory_utility(MtmUtility *call);
extern void mtm_advisory_locks_released(bool top_level);
extern void mtm_row_claims_subtransaction(SubXactEvent event, SubTransactionId subid);
extern void mtm_row_claims_locks_released(bool top_level);
extern void mtm_hot_rows_utility(MtmUtility *call);
extern void mtm_hot_rows_subtransaction(SubXactEvent event, SubTransactionId subid);
extern void mtm_doom_utility(MtmUtility *call);
extern void mtm_doom_analyzed(const Query *query);
extern void mtm_doom_transaction(XactEvent event);
extern void mtm_doom_log_message(ErrorData *edata);
extern void mtm_doom_note_context_change(void);

/* Before anything of a statement runs: raises the error that a victim has not had yet */
extern volatile sig_atomic_t mtm_doom_pending;
extern void mtm_doom_serve(void);

static inline void
mtm_doom_check(void)
{
	if (unlikely(mtm_doom_pending))
		mtm_doom_serve();
}

/* ---- parts of mtm_lock_init() ---- */

extern void mtm_advisory_init(void);
extern void mtm_claims_init(void);
extern void mtm_lockers_init(void);
extern void mtm_pg_locks_init(void);
extern void mtm_in_doubt_init(void);
extern void mtm_applier_lock_init(void);
extern void mtm_contention_init(void);
extern void mtm_doom_init(void);
extern void mtm_fence_init(void);
extern void mtm_row_claims_init(void);
extern void mtm_hot_rows_init(void);

#endif							/* MTM_LOCK_H */
