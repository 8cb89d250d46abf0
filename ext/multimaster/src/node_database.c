/*-------------------------------------------------------------------------
 *
 * node_database.c
 *		The consensus worker's side of a member that keeps a database: what
 *		backends propose and ask goes in, what is decided goes to its turn.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/origin.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "replication/applier/apply.h"
#include "replication/commit/commit.h"
#include "commands/xid/xid.h"
#include "consensus/worker/consensus.h"
#include "consensus/worker/salvage.h"
#include "commands/ddl/ddl.h"
#include "commands/sequence/sequence.h"
#include "async/journal/journal.h"
#include "locks/manager/lock.h"
#include "admin/major_upgrade/major.h"
#include "base/launcher/launcher.h"
#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "locks/serializable/serial.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"

/* how often it is seen whether all transactions before an orphan have ended */
#define SETTLE_PERIOD_MS	20

/* how often it is seen whether what is needed to try transactions is there */
#define TRIAL_PERIOD_MS		50

/* room for a transaction without keys and changes */
#define EMPTY_ENTRY_BYTES	128

const bool	mtm_has_database = true;

static uint64 durable_applied;
static uint64 candidate_applied;	/* durable once WAL up to candidate_lsn is flushed */
static XLogRecPtr candidate_lsn = InvalidXLogRecPtr;
static uint64 pushed_applied;

/* Lines drawn in the log after orphans (txn.c) */
static uint64 drawn_below;		/* no number below will be proposed any more */
static uint64 to_draw_below;	/* all orphans' numbers are below */
static uint64 settle_at_ms;

/* What the log held at start: a piece of it each period */
#define HISTORY_ENTRIES		256
#define HISTORY_BYTES		(256 * 1024)
#define HISTORY_PERIOD_MS	5

static struct
{
	enum
	{
		HISTORY_READING,
		HISTORY_KNOWN,
		HISTORY_FAILED
	}			state;
	struct log_store *store;
	uint64		next;			/* not yet looked at */
	uint64		due_ms;
}			history;

/* ---- start ---- */

void
mtm_database_prepare(const MtmNodeConfig *node)
{
	if (node->eventual)
		mtm_journal_start(node->has_files);
	if (node->ended[0] != '\0')
		mtm_node_disable(node->ended_cause, node->ended);
}

void
mtm_database_restart(const MtmNodeConfig *node)
{
	mtm_service_load(node->node_id);
	mtm_txn_worker_restart();
	mtm_claims_start();
}

static void
note_entry(uint64 index, const struct raft_entry *entry)
{
	mtm_fragments_note(index, entry->term,
					   entry->type == RAFT_ENTRY_DATA ? entry->data : NULL, entry->len);
}

/*
 * Which fragments below applied belong to transactions above it?  The log may
 * have gigabytes, so it is read a piece at a time while the node works; until
 * that is done nothing is forgotten.
 */
static void
read_history(const struct order *order, uint64 now_ms)
{
	uint64		decided = order_decided_index(order);
	uint64		upto = Min(decided, log_last(history.store));	/* a new node's log comes later */
	uint64		bytes = 0;
	struct raft_entry entries[HISTORY_ENTRIES];

	if (history.state != HISTORY_READING || now_ms < history.due_ms)
		return;
	history.due_ms = now_ms + HISTORY_PERIOD_MS;
	/* At first, and after a damaged part was discarded together with the ends of some runs */
	if (history.next < log_first(history.store))
	{
		history.next = log_first(history.store);
		mtm_fragments_forget();
	}
	while (history.next <= upto && bytes < HISTORY_BYTES)
	{
		unsigned	n;
		unsigned	i;
		enum log_status status = log_read_many(history.store, history.next, upto, HISTORY_BYTES, entries, HISTORY_ENTRIES, &n);

		if (status != LOG_OK)
		{
			if (status != LOG_CORRUPT || !mtm_log_salvage(history.store, log_next_segment(history.store, history.next)))
				history.state = HISTORY_FAILED;
			return;
		}
		for (i = 0; i < n; i++)
		{
			note_entry(history.next++, &entries[i]);
			bytes += entries[i].len;
		}
	}
	if (history.next > decided)
		history.state = HISTORY_KNOWN;
}

const char *
mtm_database_open(const MtmNodeConfig *node, struct log_store *store, uint64 *applied)
{
	if (mtm_shared->turn_ready)
	{
		/* the worker was restarted, the server was not */
		SpinLockAcquire(&mtm_turn->mutex);
		*applied = mtm_turn->decided;
		SpinLockRelease(&mtm_turn->mutex);
	}
	else
	{
		*applied = mtm_position_applied(node->origin);
		mtm_position_settle(node->origin, *applied);
		durable_applied = *applied;
		mtm_divergence_load(node->node_id, node->joining ? *applied : 0, node->has_files);
	}
	if (node->lost_position)
		return "the database's position in the log was lost with file \"" MTM_ORIGINS_FILE "\"";
	if (*applied > log_last(store) && !node->joining)
		return psprintf("the database has applied log entry " UINT64_FORMAT
						", but the log ends at " UINT64_FORMAT,
						*applied, (uint64) log_last(store));
	if (*applied + 1 < log_first(store))
		return psprintf("the database has applied log entry " UINT64_FORMAT
						", but the log begins at " UINT64_FORMAT,
						*applied, (uint64) log_first(store));
	history.store = store;
	history.state = HISTORY_READING;
	return NULL;
}

void
mtm_database_start(uint64 applied)
{
	mtm_serial_start();
	mtm_turn_start(applied);
	mtm_throttle_start(applied);
}

uint64
mtm_database_applied(const struct order *order)
{
	return mtm_turn_applied();
}

/* An applier that does not run is no harm while all that comes are transactions of this node */
bool
mtm_database_is_stuck(uint64 now_ms)
{
	mtm_watchdog_tick(now_ms);
	return mtm_stuck_log_full(mtm_disk_full_ms(now_ms)) || mtm_watchdog_is_stuck() ||
		(mtm_stuck_too_long() && mtm_turn->lag_ms >= (uint64) mtm_apply_error_timeout * 1000);
}

int
mtm_database_max_lag(void)
{
	return mtm_max_apply_lag;
}

int
mtm_database_lag_allowance(bool keeps_up)
{
	return mtm_shield_delay_ms(keeps_up);
}

bool
mtm_database_is_quarantined(const struct order *order)
{
	return mtm_divergence_listen(order);
}

/* ---- what was decided ---- */

static void
note_own_fragment(uint64 index, const struct raft_entry *entry)
{
	struct wire_txid txid;
	struct wire_entry e;
	uint8_t		kind;

	if (entry->type == RAFT_ENTRY_DATA &&
		wire_entry_peek(entry->data, entry->len, &kind, &txid) &&
		kind == WIRE_ENTRY_FRAGMENT && txid.origin == mtm_shared->my_id &&
		txid.epoch == mtm_shared->epoch && wire_entry_decode(&e, entry->data, entry->len))
		mtm_txn_fragment_decided(txid.number, e.attempt, e.fragment_no, entry->len, index);
}

void
mtm_database_decided(uint64 index, const struct raft_entry *entry, bool local, bool skip,
					 uint64 ticket)
{
	struct wire_entry e;
	bool		is_data = entry->type == RAFT_ENTRY_DATA && wire_entry_decode(&e, entry->data, entry->len);
	bool		is_txn = is_data && !skip;
	unsigned	flags = is_txn ? e.flags & ~(WIRE_TXN_SERIAL | WIRE_TXN_SOLO) : 0;

	if (is_data)
		mtm_serial_decided(index, &e, local);
	if (is_txn)
		mtm_read_lease_decided(index, &e);
	mtm_claims_decided(index, entry);
	mtm_throttle_decided(index, is_txn ? &e : NULL);
	/* in order: while the past is being read, this one's time comes */
	if (history.state == HISTORY_KNOWN)
		note_entry(index, entry);
	if (skip)
		note_own_fragment(index, entry);
	/* nobody waits for another node's plain transaction */
	if (skip || flags != 0)
		mtm_turn_hurry();
	else if (local)
		mtm_turn_note_use();
	if (flags & WIRE_TXN_WAIT_ALL)
	{
		uint64		upto = pg_atomic_read_u64(&mtm_turn->wait_all_upto);

		while (upto < index &&
			   !pg_atomic_compare_exchange_u64(&mtm_turn->wait_all_upto, &upto, index))
			;
	}
	mtm_turn_decided(index, local, ticket);
}

void
mtm_database_verdict(uint64 ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
	/* the session can make up for what the leader has forgotten (commit/recheck.c) */
	if (verdict == ORDER_REJECTED && reject->reason != WIRE_REJECT_TOO_OLD)
		mtm_txn_reject(ticket, reject);
	else
		mtm_txn_retry(ticket, reject);
}

void
mtm_database_read_done(struct order *order, uint64 ctx, bool ok, uint64 index)
{
	int			procno = mtm_txn_number_procno(ctx);
	MtmReadSlot *slot;
	bool		wake = false;

	if (mtm_writer_read_done(order, ctx, ok))
		return;
	if (procno >= mtm_turn->n_slots)
		return;
	slot = &mtm_turn->reads[procno];
	SpinLockAcquire(&mtm_turn->read_mutex);
	if (slot->ctx == ctx)
	{
		slot->state = ok ? 3 : 4;
		slot->index = index;
		wake = true;
	}
	SpinLockRelease(&mtm_turn->read_mutex);
	if (wake)
		mtm_wake_procno(procno);
}

void
mtm_database_fence_done(uint64 ctx, bool ok, uint64 index)
{
	mtm_fence_done(ctx, ok, index);
}

void
mtm_database_lock_reply(const struct wire_locks *m)
{
	mtm_claims_receive(m);
}

void
mtm_database_read_lease(const struct order_lease *lease)
{
	mtm_read_lease_publish(lease);
	mtm_output_set_leased(lease->stable != ORDER_ALL_STABLE);
}

void
mtm_database_loan(int from, const struct wire_loan *loan)
{
	mtm_loan_receive(from, loan);
}

void
mtm_database_advisory(struct order *order, int from, const struct wire_advisory *advisory)
{
	mtm_peer_advisory_receive(order, from, advisory);
}

/* ---- transactions that are tried ---- */

void
mtm_database_trial(struct order *order, int from, const struct wire_trial *trial)
{
	struct wire_trial answer;

	if (trial->what != WIRE_TRIAL_ASK)
		mtm_trial_answered(from, trial);
	else if (trial->txid.origin == from)
	{
		mtm_trial_look_up(trial, &answer);
		order_trial(order, (uint8_t) from, &answer);
	}
}

typedef struct Life
{
	const struct order *order;
	uint64		now_ms;
} Life;

/* Its node was not heard of, or is not the one any more that sent it */
static bool
is_lost(const struct wire_txid *txid, void *arg)
{
	const Life *life = arg;
	const struct order_peer *peer = order_peer(life->order, txid->origin);

	return life->now_ms >= peer->heard_ms + (uint64) mtm_heartbeat_recv_timeout ||
		peer->status.epoch > txid->epoch;
}

static void
serve_trials(struct order *order, uint64 now_ms)
{
	static uint64 look_at_ms = 0;
	struct wire_trial trial;
	uint32		nodes;
	int			next = 0;

	while (mtm_trial_next_answer(&next, &trial))
		order_trial(order, trial.txid.origin, &trial);
	next = 0;
	while (mtm_trial_next_question(&next, &trial, &nodes))
	{
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			if (nodes & ((uint32) 1 << i))
				order_trial(order, (uint8_t) i, &trial);
		}
	}
	if (now_ms >= look_at_ms)
	{
		Life		life = {.order = order,.now_ms = now_ms};

		look_at_ms = now_ms + TRIAL_PERIOD_MS;
		mtm_trial_keep_processes();
		mtm_trial_end_of_lost(is_lost, &life);
	}
}

void
mtm_database_end(void)
{
	mtm_writer_give_up();
	mtm_read_lease_end();
	mtm_turn->lag_ms = 0;
	mtm_throttle_end();
	mtm_in_doubt_end();
}

bool
mtm_database_end_lease(void)
{
	return mtm_claims_end_lease();
}

void
mtm_database_lost_majority(void)
{
	mtm_txn_lost_majority();
}

void
mtm_database_stopped(void)
{
	mtm_txn_stopped();
}

/* ---- what backends want ---- */

static void
draw_line(struct order *order, uint64 settled_below)
{
	drawn_below = settled_below;
	order_locks_lost(order, settled_below);
}

static void
note_orphans(struct order *order)
{
	if (mtm_in_doubt_needs_epoch())
		mtm_txn_note_orphan();
	if (pg_atomic_read_u32(&mtm_turn->orphaned) != 0 &&
		pg_atomic_exchange_u32(&mtm_turn->orphaned, 0) != 0)
	{
		uint64		settled = mtm_txn_settled_below(&to_draw_below);

		draw_line(order, settled);
	}
}

/* Some number below an orphan's was still in use when the line was drawn */
static void
settle_orphans(struct order *order, uint64 now_ms)
{
	uint64		given;

	if (drawn_below >= to_draw_below || now_ms < settle_at_ms)
		return;
	settle_at_ms = now_ms + SETTLE_PERIOD_MS;
	if (mtm_txn_settled_below(&given) >= to_draw_below)
		draw_line(order, to_draw_below);
}

/* txn.c, "Fragments that are given up".  Returns whether there were any. */
static bool
end_given_up(struct order *order, uint64 now_ms)
{
	struct wire_entry e = {.kind = WIRE_ENTRY_TXN,.txid = {.origin = mtm_shared->my_id,.epoch = mtm_shared->epoch}};
	uint8_t		buf[EMPTY_ENTRY_BYTES];
	int			next = 0;
	bool		any = false;

	while (order_can_submit(order) || any)
	{
		e.txid.number = mtm_txn_next_given_up(&next);
		if (e.txid.number == 0)
			break;
		order_submit(order, e.txid.number, buf, wire_entry_encode(&e, NULL, buf, sizeof(buf)), now_ms);
		any = true;
	}
	return any;
}

bool
mtm_database_group_admits(const struct wire_propose *propose)
{
	return mtm_group_admit(propose->data, propose->len);
}

bool
mtm_database_group_waits(uint64 now_ms)
{
	return mtm_group_waits(now_ms);
}

void
mtm_database_end_group(void)
{
	mtm_group_end();
}

void
mtm_database_propose(struct order *order, uint64 now_ms, bool stopped, uint64 max_bytes)
{
	uint32		len;
	char	   *frame;
	uint64		taken = 0;
	bool		online = !stopped &&
		mtm_shared->node_state == ORDER_NODE_ONLINE;

	while (taken < max_bytes)
	{
		MtmProposal *p;

		/*
		 * Without a leader they wait here, to be withdrawn or refused.
		 */
		if (online && !order_can_submit(order))
			return;
		frame = mtm_ring_peek(mtm_turn->proposals, &len);
		if (frame == NULL)
		{
			mtm_group_begin(now_ms);
			return;
		}
		p = (MtmProposal *) frame;
		/* looked at after the proposal was fetched: see txn.c, Orphans */
		if (online && end_given_up(order, now_ms))
			continue;
		if (!stopped)
			note_orphans(order);
		if (p->final && mtm_in_doubt_is_outdated(p->in_doubt))
			mtm_txn_retry(p->number, NULL);
		if (!online)
			mtm_txn_refuse(p->number);
		else if (mtm_txn_take(p))
		{
			if (p->final)
				mtm_group_note_own(p->number);
			order_submit(order, p->number, frame + sizeof(*p), len - sizeof(*p), now_ms);
		}
		taken += len;
		mtm_ring_consume(mtm_turn->proposals);
	}
	SetLatch(MyLatch);
}

bool
mtm_database_is_ready(void)
{
	return mtm_rejoin_is_ready(mtm_lease_clock_ms());
}

void
mtm_database_lock(struct order *order, uint64 now_ms, bool stopped)
{
	mtm_fence_serve(order, now_ms, stopped);

	/*
	 * The locks of an abandoned proposal are kept until its outcome is known, which a node with a full log cannot learn.
	 * Once it is out of service, it therefore falls silent, and the leader takes its locks away.
	 */
	mtm_claims_serve(mtm_disk_full_ms(now_ms) > 0 && !mtm_serves() ? NULL : order, now_ms);
}

void
mtm_database_lock_alone(void)
{
	mtm_lockers_let_workers_pass();
	mtm_autovacuum_clear_waits();
}

void
mtm_database_read(struct order *order, uint64 now_ms, bool stopped)
{
	int			i;

	if (pg_atomic_exchange_u32(&mtm_turn->reads_asked, 0) == 0)
		return;
	for (i = 0; i < mtm_turn->n_slots; i++)
	{
		MtmReadSlot *slot = &mtm_turn->reads[i];
		uint64		ctx = 0;

		SpinLockAcquire(&mtm_turn->read_mutex);
		if (slot->state == 1)
		{
			slot->state = 2;
			ctx = slot->ctx;
		}
		SpinLockRelease(&mtm_turn->read_mutex);
		if (ctx == 0)
			continue;
		if (stopped)
			mtm_database_read_done(order, ctx, false, 0);
		else
			order_read(order, ctx, now_ms);
	}
}

static uint64
kept_for_fragments(void)
{
	uint64		first;

	return mtm_fragments_unfinished(&first) != 0 ? log_bytes_from(history.store, first) : 0;
}

static void
tell_if_unused(struct order *order)
{
	static bool told = false;

	if (told == mtm_turn->long_unused)
		return;
	told = !told;
	order_set_unused(order, told);
	elog(DEBUG1, "this node asks for the log %s", told ? "less often" : "as usual");
}

void
mtm_database_tick(struct order *order, uint64 now_ms)
{
	tell_if_unused(order);
	mtm_streaming_watch(now_ms, kept_for_fragments);
	(void) end_given_up(order, now_ms);
	note_orphans(order);
	settle_orphans(order, now_ms);
	mtm_in_doubt_tick(order, now_ms);
	mtm_service_tick(now_ms);
	mtm_window_resize(now_ms);
	mtm_writer_tick(order, now_ms);
	mtm_xid_tick();
	mtm_read_lease_tick(order, now_ms);
	order_note_applied(order, mtm_turn_applied());
	mtm_throttle_tick(order, history.store, now_ms);
	serve_trials(order, now_ms);
	mtm_launcher_tick(now_ms);
	mtm_loans_send(order, now_ms);
	mtm_peer_advisory_send(order);
	read_history(order, now_ms);
}

uint64
mtm_database_next_due(void)
{
	uint64		due = Min(mtm_writer_next_due(), mtm_group_next_due());

	due = Min(due, mtm_throttle_next_due());
	due = Min(due, mtm_claims_next_due());
	due = Min(due, mtm_launcher_next_due());
	due = Min(due, mtm_in_doubt_next_due());
	return history.state == HISTORY_READING ? Min(due, history.due_ms) : due;
}

/* ---- how far the database is ---- */

/*
 * Where recovery would go on: a transaction commits without a flush, so what the log
 * must still be able to repeat trails behind what is applied.
 */
static void
track_durable_applied(void)
{
	if (candidate_applied > durable_applied && GetFlushRecPtr(NULL) >= candidate_lsn)
		durable_applied = candidate_applied;
	if (candidate_applied <= durable_applied)
		candidate_applied = mtm_turn_recorded(&candidate_lsn);
}

/*
 * Lowest applied index among the members that are online, this node included;
 * and up to where the other ones have applied fragments early.
 */
static void
publish_applied_all(const struct order *order, uint64 applied)
{
	MtmShared  *s = mtm_shared;
	uint64		lowest = applied;
	uint64		early = PG_UINT64_MAX;
	int			i;

	for (i = 1; i <= MTM_MAX_NODES; i++)
	{
		const struct order_peer *peer;

		if (s->member[i].id == 0 || i == s->my_id || s->member[i].referee)
			continue;
		peer = order_peer(order, i);
		if (peer->up && peer->known && peer->status.state == ORDER_NODE_ONLINE)
		{
			lowest = Min(lowest, peer->status.applied);
			early = Min(early, peer->status.early);
		}
	}
	if (early != pg_atomic_read_u64(&mtm_turn->early_all))
	{
		pg_atomic_write_u64(&mtm_turn->early_all, early);
		ConditionVariableBroadcast(&mtm_turn->early_all_cv);
	}
	if (lowest > pg_atomic_read_u64(&mtm_turn->applied_all))
	{
		pg_atomic_write_u64(&mtm_turn->applied_all, lowest);
		ConditionVariableBroadcast(&mtm_turn->applied_all_cv);
	}
}

void
mtm_database_track(const struct order *order)
{
	uint64		applied = mtm_turn_applied();

	publish_applied_all(order, applied);
	track_durable_applied();
}

uint64
mtm_database_durable(void)
{
	return durable_applied;
}

uint64
mtm_database_needs_log_from(void)
{
	if (history.state != HISTORY_KNOWN)
		return history.state == HISTORY_FAILED ? 0 : 1;
	/* the fragments of large transactions that are not applied yet */
	return mtm_fragments_needed_from(durable_applied);
}

int
mtm_database_unfinished(uint64 *first)
{
	return mtm_fragments_unfinished(first);
}

bool
mtm_database_news(void)
{
	uint64		applied;

	if (pg_atomic_read_u64(&mtm_turn->wait_all_upto) <= pushed_applied)
		return false;
	applied = mtm_turn_applied();
	if (applied <= pushed_applied)
		return false;
	pushed_applied = applied;
	return true;
}

void
mtm_database_local(const struct order *order, struct order_local *local)
{
	static MtmLagClock lag;
	int64		last_commit_time;

	mtm_major_tick(mtm_lease_clock_ms());
	mtm_rejoin_tick(mtm_lease_clock_ms());
	local->service = mtm_service();
	local->applied = mtm_turn_applied();
	local->durable_applied = durable_applied;
	local->early = mtm_early_upto(local->applied);
	local->needed_seen = mtm_txn_lowest_seen(local->applied);

	SpinLockAcquire(&mtm_turn->mutex);
	last_commit_time = mtm_turn->last_applied_commit_time;
	SpinLockRelease(&mtm_turn->mutex);
	if (local->applied < raft_commit(order_raft(order)) && last_commit_time != 0)
		local->apply_lag_us = Max(GetCurrentTimestamp() - last_commit_time, 0);
	mtm_turn->lag_ms = mtm_progress_lag_ms(&lag, mtm_lease_clock_ms(), local->applied, mtm_progress_target(order));
	local->writer = mtm_writer_is_me();
	mtm_figures_read(&local->figures);
	local->figures.table_lockers = mtm_lockers_nodes();
	local->figures.has_damaged_pages = mtm_shared->has_damaged_pages;
	local->figures.cause = mtm_shared->cause;
	mtm_throttle_figures(&local->figures);
	mtm_divergence_read(&local->figures.divergence);
}
