/*-------------------------------------------------------------------------
 *
 * turn.h
 *		The order of commits on this node: whose turn it is.
 *
 * An entry may become visible when everything below it is.  The owner of the next
 * index is either a local backend that waits in PRE_COMMIT or, for everything else,
 * the applier.  Whoever made an index visible wakes the owner of the next one.
 *
 *	 txn.c			the slot of a transaction in commit, and its states
 *	 turn.c			whose turn it is
 *	 window.c		... who is woken before it
 *	 gather.c		... and when the applier lets its own wait
 *	 group.c		proposals that wait for each other; group_plan.c: how many
 *	 sleepers.c		sleeping until an entry is visible, or stable
 *	 reads.c		waiting until this node has applied enough
 *	 read_lease.c	... without asking the leader (read_lease.h)
 *	 monitoring.c	the queries that need not wait for that
 *	 snapshot.c		replacing a transaction's snapshot after such a wait
 *	 snapshot_index.c	how much of the log a snapshot sees
 *	 fragments.c	how far back the log is needed for large transactions
 *	 shared.c		the memory of all that
 *
 * Locking levels: mutex before any slot's mutex, and nothing below that one.
 * read_mutex and the group's are leaves.  All are spinlocks held for a few instructions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TURN_H
#define MTM_TURN_H

#include "storage/condition_variable.h"
#include "storage/lock.h"

#include "base/compat/wal_writer.h"
#include "base/node/node.h"
#include "read_lease.h"

struct order;

/* ---- shared memory ---- */

typedef enum MtmTxnState
{
	MTM_TXN_OPEN = 0,			/* not in commit: may be doomed */
	MTM_TXN_SUBMITTED,			/* in the proposals queue: may be withdrawn */
	MTM_TXN_TAKEN,				/* the worker has it: the log decides */
	MTM_TXN_ORDERED,			/* has an index, waits for its turn */
	MTM_TXN_TURN,				/* may commit now */
	MTM_TXN_REJECTED,			/* certification said no */
	MTM_TXN_RETRY,				/* proposal was lost: submit again */
	MTM_TXN_REFUSED,			/* not proposed: node is not online */
	MTM_TXN_UNKNOWN,			/* proposed, and the node lost the majority */
	MTM_TXN_ORPHAN				/* nobody waits any more: the applier replays it */
} MtmTxnState;

/* One per PGPROC, by pgprocno */
typedef struct MtmTxnSlot
{
	slock_t		mutex;			/* protects all fields */
	MtmTxnState state;
	LocalTransactionId doom_lxid;	/* transaction that must abort for the applier */
	uint64		number;			/* txid number of the transaction in commit */
	uint32		attempt;
	bool		lost;			/* fragments of this attempt were lost */
	uint32		n_fragments;	/* of this attempt, decided so far */
	uint64		fragment_bytes; /* what they take in the log */
	int			large_ahead;	/* mtm_fragments_streamed_before() the first of them */
	uint64		fragment_index; /* of the last of them */
	bool		gave_up;		/* fragments get no entry; the log is yet to tell that */
	bool		streaming;		/* sends fragments, and is not in COMMIT yet */
	uint32		fragments_then; /* ... n_fragments when it last got further */
	uint32		waited_ms;		/* ... for others, since then */
	uint64		index;			/* ORDERED, TURN */
	uint64		seen;			/* lowest seen this transaction may still use; 0: none */
	int			reject_reason;	/* enum wire_reject_reason */
	uint64		reject_index;
	uint64		reject_hash;
} MtmTxnSlot;

/* A local transaction that has its index and waits for its turn */
typedef struct MtmTurnEntry
{
	uint64		index;
	int			procno;			/* MTM_NO_PROC: the applier replays it */
} MtmTurnEntry;

/* A backend's strong read: read_mutex */
typedef struct MtmReadSlot
{
	uint8		state;			/* 0 free, 1 asked, 2 sent, 3 answered, 4 failed */
	uint64		index;
	uint64		ctx;
} MtmReadSlot;

/* Group commit (group.c) */
typedef struct MtmGroup
{
	pg_atomic_uint32 room;		/* proposals that the group lacks; 0: there is none */
	slock_t		mutex;			/* protects the rest */
	uint64		queued_ns;		/* that sessions have waited for a processor ... */
	uint64		commits;		/* ... for so many, since the worker last looked */
} MtmGroup;

typedef struct MtmTurn
{
	/* The turn: mutex.  applied may be read without it. */
	slock_t		mutex;
	pg_atomic_uint64 applied;
	uint64		decided;
	uint64		wake_applier_at;	/* when this entry is decided */
	/* The WAL up to recorded_lsn tells recovery that recorded is applied (T4) */
	uint64		recorded;
	XLogRecPtr	recorded_lsn;
	uint32		queue_head;
	uint32		queue_tail;
	uint32		queue_size;		/* power of 2 */
	MtmTurnEntry *queue;
	int64		last_applied_commit_time;	/* for lag */
	FullTransactionId last_replayed;	/* newest transaction that an applier committed in its turn */
	bool		gathering;		/* only a local commit wakes the applier (gather.c, G2) */
	volatile bool long_unused;	/* gather.c, G4; may be read without */
	volatile bool applier_awaited;	/* in this period (gather.c); may be read without */
	volatile int window_size;	/* window.c; the worker sets it, without the mutex */
	int			next_delegate;	/* its pgprocno ... */
	uint64		next_delegate_until;	/* ... while applied is below this */
	/* Of who is in its turn (T1), without lock */
	MtmWalWriterWoken wal_writer_woken;

	/* Transactions in commit */
	pg_atomic_uint64 next_number;	/* counter of txid numbers */
	MtmTxnSlot *slots;			/* by pgprocno */
	int			n_slots;
	MtmRing    *proposals;		/* backends -> worker */
	/* A transaction was orphaned since the worker last looked (txn.c) */
	pg_atomic_uint32 orphaned;
	/* The same for gave_up of some slot */
	pg_atomic_uint32 given_up;
	/* Set by the worker, taken by one backend (commit/streaming.c) */
	pg_atomic_uint32 may_stream;

	MtmGroup	group;
	volatile uint64 lag_ms;		/* age of the oldest unapplied entry; written by the worker */

	/* Everything up to here is applied on all online members: for
	 * commit_wait = all.  Waiters sleep on applied_all_cv. */
	pg_atomic_uint64 applied_all;
	ConditionVariable applied_all_cv;
	/* Fragments up to here are applied early on all online members, or will be in
	 * their turn only.  Written by the worker; waiters sleep on early_all_cv. */
	pg_atomic_uint64 early_all;
	ConditionVariable early_all_cv;

	/* Somebody waits for applied (wait_for, strong reads) */
	pg_atomic_uint32 applied_waiters;
	/* wait-all commits exist: push status at every apply */
	pg_atomic_uint64 wait_all_upto;

	/* Strong reads.  A backend puts its request into its slot and wakes the worker. */
	slock_t		read_mutex;
	MtmReadSlot *reads;			/* by pgprocno */
	pg_atomic_uint32 reads_asked;
	pg_atomic_uint64 next_read_ctx;
} MtmTurn;

extern MtmTurn *mtm_turn;

/* In _PG_init() */
extern void mtm_turn_init(void);

/* ---- a transaction's slot (txn.c) ---- */

/* Frame in the proposals ring, followed by the encoded entry */
typedef struct MtmProposal
{
	uint64		number;
	uint32		attempt;
	bool		final;			/* the TXN entry; else a fragment */
	uint64		in_doubt;		/* final: result of mtm_in_doubt_check_serializable() */
} MtmProposal;

static inline uint64
mtm_txn_number(uint64 counter, int procno)
{
	return (counter << MTM_PROCNO_BITS) | (uint64) procno;
}

static inline int
mtm_txn_number_procno(uint64 number)
{
	return (int) (number & ((UINT64CONST(1) << MTM_PROCNO_BITS) - 1));
}

/* The backend: its own */
extern MtmTxnSlot *mtm_my_slot(void);
extern MtmTxnState mtm_txn_state(void);
/* A new number for this backend's transaction; it stays in the slot */
extern uint64 mtm_txn_take_number(void);
/* Prepare the slot for an attempt */
extern void mtm_txn_open(uint64 number, uint32 attempt);
/* OPEN -> SUBMITTED; false: the applier was faster, and it is doomed */
extern bool mtm_txn_submit(void);
/* SUBMITTED -> OPEN; false: the worker has taken it, or is done with it */
extern bool mtm_txn_withdraw(void);
/* Give up the wait for an entry that the log has or may have; false: the state is
 * not the expected one any more */
extern bool mtm_txn_leave(MtmTxnState expected);
/* Leave the slot as a new transaction finds it */
extern void mtm_txn_close(void);
/* Is the transaction that this backend runs doomed? */
extern bool mtm_txn_doomed(void);
/* Applied index, as the seen of a key that is captured now; keeps the leader
 * from forgetting what is above it until this transaction ends */
extern uint64 mtm_txn_seen_now(void);
extern void mtm_txn_forget_seen(void);
/* A transaction becomes an orphan; before it drops its locks */
extern void mtm_txn_note_orphan(void);
/* The fragments that this slot has sent will get no entry; before it sends any more */
extern void mtm_txn_give_up_fragments(MtmTxnSlot *slot);

typedef enum MtmDoomResult
{
	MTM_DOOM_MARKED,			/* was open: now doomed, signal it */
	MTM_DOOM_IN_COMMIT,			/* submitted or later: the log decides */
	MTM_DOOM_GONE				/* that transaction is over */
} MtmDoomResult;

/* The applier: mark the transaction (pgprocno, lxid) as doomed; the caller signals it */
extern MtmDoomResult mtm_txn_doom(int pgprocno, LocalTransactionId lxid);
/* Has it changes in the log already, and is not proposed yet? */
extern bool mtm_txn_is_shipped(int pgprocno, LocalTransactionId lxid);
/*
 * Last resort when a certified local transaction stands in the applier's way
 * (a key was missing): hand it over to the applier.  The caller signals it.
 * Returns false if it is already committing.
 */
extern bool mtm_txn_evict(int pgprocno, LocalTransactionId lxid);

/* The worker has taken a proposal from the ring; false: nobody wants it any more */
extern bool mtm_txn_take(const MtmProposal *p);
/* A new number for the next slot, from *next on, that has given fragments up; 0: no more */
extern uint64 mtm_txn_next_given_up(int *next);
/* This node is not online: it was not proposed and will not be */
extern void mtm_txn_refuse(uint64 number);
/* The transaction got its index; false: nobody waits for it.  With the turn's mutex held. */
extern bool mtm_txn_ordered(uint64 number, uint64 index);
/* It is its turn; false: its backend has left.  With the turn's mutex held. */
extern bool mtm_txn_turn(int procno, uint64 index);
/* A fragment of so many bytes got its index */
extern void mtm_txn_fragment_decided(uint64 number, uint32 attempt, uint32 fragment_no, uint32 bytes,
									 uint64 index);
extern void mtm_txn_reject(uint64 number, const struct wire_reject *reject);
/* reject: the leader's word, if it has said any */
extern void mtm_txn_retry(uint64 number, const struct wire_reject *reject);
/* The backend, after RETRY: was that because it is another node's turn with a row? */
extern bool mtm_txn_row_fenced(uint64 *key);
/* The node lost its majority: answer all that wait for a verdict */
extern void mtm_txn_lost_majority(void);
/* The node is disabled: the same, and those that wait for their turn as well */
extern void mtm_txn_stopped(void);
/* The worker starts anew: what was proposed in its earlier life is unknown */
extern void mtm_txn_worker_restart(void);
extern uint64 mtm_txn_lowest_seen(uint64 applied);
/* No transaction with a number below this one will be proposed (again);
 * *given: all numbers given out so far are below that one */
extern uint64 mtm_txn_settled_below(uint64 *given);

/* ---- whose turn it is (turn.c) ---- */

/* Last index visible on this node */
extern uint64 mtm_turn_applied(void);
/*
 * Applier: next range that is its own to make visible, all decided and
 * consecutive, starting at applied + 1.  Waits (CHECK_FOR_INTERRUPTS inside)
 * at most timeout_ms; false: none yet, or first the settings are to
 * be read again, or has_other_work() returned true after a wakeup.
 */
extern bool mtm_turn_wait(uint64 *from, uint64 *upto, long timeout_ms,
						  bool (*has_other_work) (void));
/* Applier: returns the last decided index, and asks to be woken when wake_at is decided (0: never) */
extern uint64 mtm_turn_look_ahead(uint64 wake_at);
/* Does this decided entry still have to be applied, rather than committed by a waiting session? */
extern bool mtm_turn_needs_applier(uint64 index);
/*
 * Just before CommitTransactionCommand(): let the commit record tell that index is
 * applied; asynchronous commit.  own: a client of this node commits that transaction,
 * and no origin should show in its record.
 */
extern void mtm_turn_begin_commit(uint64 index, TimestampTz commit_time, TransactionId own);
/* In the COMMIT callback, before the turn ends */
extern void mtm_turn_send_invalidations(void);
/* Just after it (or after mtm_turn_record()): everything up to index is visible. */
extern void mtm_turn_end_commit(uint64 index);
/* Applier: write to the WAL that everything up to index is applied, where no commit
 * record says so; in a transaction of its own, which may fail. */
extern void mtm_turn_record(uint64 index);
/* A snapshot that contains this transaction contains all that the appliers have committed so far */
extern FullTransactionId mtm_turn_last_replayed(void);
/* Undo mtm_turn_begin_commit() after an error */
extern void mtm_turn_abort_commit(void);
/* Backend: leave the queue, the applier replays */
extern void mtm_turn_orphan(uint64 index);

/* Worker: the database holds the log up to here */
extern void mtm_turn_start(uint64 applied);
extern void mtm_turn_decided(uint64 index, bool local, uint64 number);
/* Is there a decided entry to make visible?  Then *procno has to do that: a session, or the applier if it runs. */
extern bool mtm_turn_owner(int *procno);
/* Local transactions that have their index and are not visible yet */
extern uint32 mtm_turn_waiting(void);
/* With the mutex */
static inline MtmTurnEntry *
mtm_turn_queue_at(uint32 pos)
{
	return &mtm_turn->queue[pos & (mtm_turn->queue_size - 1)];
}

/* Newest index that recovery will find applied, once the WAL is flushed up to *lsn */
extern uint64 mtm_turn_recorded(XLogRecPtr *lsn);

/* ---- entries gather where nobody waits for them (gather.c) ---- */

/* Applier, between two batches: may sleep for a moment, which mtm_turn_wait() follows */
extern void mtm_turn_let_gather(void);
/* A session would see how far this node is.  Cheap when repeated; raises nothing */
extern void mtm_turn_note_use(void);
/* The same for somebody who waits for the applier */
extern void mtm_turn_hurry(void);

/* ---- proposals that wait for each other (group.c) ---- */

/* Backend: put the entry into the proposals queue, and see to it that the worker takes it */
extern void mtm_group_propose(const MtmProposal *head, const struct wire_entry *entry,
							  const void *encoded, uint32 len);
/* Backend, before it proposes a transaction */
extern void mtm_group_note_commit(void);
/* Anybody: what waits is to go now */
extern void mtm_group_end(void);

/* Worker: are the proposals to be left where they are? */
extern bool mtm_group_waits(uint64 now_ms);
/* ... it has taken one of this node */
extern void mtm_group_note_own(uint64 number);
/* ... a session waits for a row that other nodes write: as bad for a group as a conflict */
extern void mtm_group_note_contention(void);
/* ... a proposal of another node has come; true: it is to wait until mtm_group_waits() says no */
extern bool mtm_group_admit(const void *encoded, uint32 len);
/* ... it has taken all */
extern void mtm_group_begin(uint64 now_ms);
extern uint64 mtm_group_next_due(void);

/* ---- waiting until enough is applied (reads.c, sleepers.c) ---- */

/* Sleeps until index is visible, the latch is set, or the time is up.  Serves only barriers. */
extern void mtm_turn_sleep(uint64 index, long ms);
extern void mtm_sleepers_wake(uint64 applied);
/* The same for the stable index (read_lease.h) */
extern void mtm_stable_sleep(uint64 index, long ms);
extern void mtm_stable_sleepers_wake(uint64 stable);
/* Stores the apply workers that will be woken next, and returns their number */
extern int	mtm_sleepers_next_appliers(int *procnos, int max);

/* ---- waking processes ahead of time (window.c) ---- */

/* This entry has been decided, or has become visible.  Raises no error. */
extern void mtm_window_slide(uint64 index);
/* Applier: the entries of other nodes after this one will probably go to that delegate, if any */
extern void mtm_window_expect_delegate(int procno, uint64 index);
/* In the consensus worker's loop */
extern void mtm_window_resize(uint64 now_ms);

/* Sleep until applied >= index; false: timed out */
extern bool mtm_wait_applied(uint64 index, int64 timeout_ms);
/* Until this node has applied all that was committed anywhere before the call; errors out
 * when that takes longer than multimaster.read_timeout */
extern void mtm_wait_strong(void);
/* The same, but it just returns after two seconds, or if the node does not serve or has never had a leader */
extern void mtm_wait_strong_briefly(void);
/* Has the session asked for stale reads, and would its next statement get them because this node does not serve? */
extern bool mtm_reads_are_stale(void);
/* monitoring.c: do these statements, which are valid SQL, only ask about the state of the server? */
extern bool mtm_is_monitoring_text(const char *text);
extern bool mtm_plan_reads_user_data(const PlannedStmt *plan);

/*
 * At REPEATABLE READ or SERIALIZABLE: makes the transaction's snapshot current, with the active one
 * and "copy", which may be NULL.  Nothing must have been read with them (snapshot.c).
 */
extern void mtm_renew_transaction_snapshot(Snapshot copy);

/* A snapshot sees all entries up to low, and none above high.  COMMIT PREPARED is not accounted for. */
typedef struct MtmSnapshotIndex
{
	uint64		low;
	uint64		high;
} MtmSnapshotIndex;

extern MtmSnapshotIndex mtm_snapshot_index(Snapshot snapshot);
/* Had this transaction ended when the snapshot was taken? */
extern bool mtm_snapshot_contains(Snapshot snapshot, FullTransactionId xid);
/* For turn.c: the current transaction is about to make the entries up to index visible */
extern void mtm_snapshot_index_note(uint64 index);
extern void mtm_snapshot_index_reset(void);

typedef enum MtmReadConsistency
{
	MTM_READ_LOCAL,
	MTM_READ_STRONG
} MtmReadConsistency;

extern int	mtm_read_consistency;		/* MtmReadConsistency */
extern int	mtm_read_timeout;			/* ms */

/* ---- large transactions in the log (fragments.c) ---- */

/*
 * The fragments of a large transaction are "applied" (nothing is to be done) long
 * before the entry that ends it, so neither the applied index nor a size says
 * that they are no longer needed.  Whoever trims the log asks here.
 */

/* Changes that travel in one entry; the rest goes ahead in fragments */
#define MTM_FRAGMENT_BYTES		(128 * 1024)

/* Fragments that must be there before a transaction is applied early, and before
 * its origin waits for that: with fewer its turn does not last long */
#define MTM_EARLY_FRAGMENTS		8

/*
 * Call for every entry that is committed, in order, beginning with the oldest in
 * the log.  entry: payload of a RAFT_ENTRY_DATA, else NULL.
 */
extern void mtm_fragments_note(uint64 index, uint64 term, const void *entry, size_t len);
/* The same, of an entry that is decoded already */
extern void mtm_fragments_note_entry(uint64 index, uint64 term, const struct wire_entry *e);
/* The entries that were noted so far are no longer in the log */
extern void mtm_fragments_forget(void);
/* Is there anything to be kept? */
extern bool mtm_fragments_any(void);
/* Are there fragments of this attempt, which may get an entry or have got one?
 * *first: index of fragment 0 */
extern bool mtm_fragments_open(const struct wire_txid *txid, uint32 attempt, uint64 *first);
/* Everything from here on must stay; PG_UINT64_MAX: no fragment is needed.
 * durable_applied: applied up to here, and flushed. */
extern uint64 mtm_fragments_needed_from(uint64 durable_applied);
/* Node whose transaction has fragments, the oldest from *first on, and may still
 * get an entry; 0: there is none */
extern int	mtm_fragments_unfinished(uint64 *first);
/* How many unfinished transactions began before this index, and may need a streaming apply worker */
extern int	mtm_fragments_streamed_before(uint64 index);

/* ---- steps of hooks.c ---- */

extern void mtm_reads_snapshot_utility(MtmUtility *call);
extern void mtm_reads_utility(MtmUtility *call);
/* false: it could not wait, so the query may read nothing that is replicated */
extern bool mtm_reads_executor_start(QueryDesc *query, int eflags);
extern void mtm_reads_executor_started(void);
/* Around ExecutorRun; the second one if the first has returned true */
extern bool mtm_reads_resume(void);
extern void mtm_reads_resumed(void);
extern void mtm_reads_namespace_search(void);
extern void mtm_reads_transaction(XactEvent event);
extern void mtm_reads_subtransaction(SubXactEvent event);

/* ---- parts of mtm_turn_init() ---- */

extern void mtm_group_init(void);
extern void mtm_reads_init(void);
extern void mtm_window_init(void);
extern void mtm_sleepers_init(void);
extern void mtm_snapshot_index_init(void);

#endif							/* MTM_TURN_H */
