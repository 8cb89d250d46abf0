/*-------------------------------------------------------------------------
 *
 * proposal.c
 *		Gives a transaction its ID, and proposes it until the leader has decided.
 *
 * The rules C1 and C3 of commit.c apply.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "capture/writeset/capture.h"
#include "commands/database/database.h"
#include "commands/ddl_conflicts/overlap.h"
#include "commands/sequence/sequence.h"
#include "commands/xid/xid.h"
#include "consensus/commit_order/turn.h"
#include "consensus/worker/consensus.h"
#include "locks/manager/lock.h"
#include "locks/serializable/serial.h"
#include "locks/tables/table_lock.h"
#include "commit_private.h"

/* Streamed fragments that share one round of messages and flushes */
#define STREAMED_TOGETHER	4

/* How often a proposal is repeated while a starving SERIALIZABLE transaction goes first */
#define MAX_RESERVED_NAP_MS	50

/* How often a transaction that waits for the applier checks that this node can still commit */
#define WRITABLE_CHECK_MS	200

/* How long a committed transaction waits for its position in the commit order after a cancel */
#define CANCEL_GRACE_MS		1000

/* Id of this transaction */
static struct
{
	uint64		number;			/* 0: none yet */
	uint32		epoch;
	uint64		since;			/* applied index when it got it */
	bool		told;			/* the client knows it */
	bool		fragments;		/* some of it may be in the log */
	bool		too_old;		/* the leader has said so once */
	bool		streams;		/* its first attempt has begun before COMMIT */
	uint32		streamed;		/* fragments of that */
	uint64		stream_at;		/* size of the write set at which there may be another */
}			current = {0};

/* ---- the ID ---- */

/* "origin-epoch-number-since"; its entry, if there is one, stands above the index since */
char *
mtm_proposal_id(void)
{
	return psprintf("%d-%u-" UINT64_FORMAT "-" UINT64_FORMAT, mtm_my_id(), current.epoch, current.number,
					current.since);
}

static struct wire_txid
current_txid(void)
{
	return (struct wire_txid) {.origin = mtm_my_id(),.epoch = current.epoch,.number = current.number};
}

/* Give the transaction its id, unless it has one; a number belongs to one epoch */
static void
take_id(void)
{
	uint32		epoch = mtm_shared->epoch;

	if (current.number != 0 && current.epoch == epoch)
		return;
	if (current.number != 0 && current.told)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("transaction %s can no longer be committed under this id", mtm_proposal_id()),
				 errdetail("The consensus worker of this node has restarted in the meantime.  Nothing was changed."),
				 errhint("The transaction might succeed if retried.")));
	current.since = mtm_turn_applied();
	current.epoch = epoch;
	current.number = mtm_txn_take_number();
}

/* in_log: the log has decided about it */
void
mtm_proposal_forget(bool in_log)
{
	if (current.number != 0)
		mtm_txn_close();
	if (current.fragments && !in_log)
		mtm_txn_give_up_fragments(mtm_my_slot());
	/* nothing in the log will tell that it did not happen: have it noted there; who
	 * has applied its fragments early holds locks until then */
	if ((current.told || current.fragments) && !in_log)
	{
		mtm_txn_note_orphan();
		mtm_wake_worker();
	}
	memset(&current, 0, sizeof(current));
}

char *
mtm_current_id(void)
{
	take_id();
	current.told = true;
	return mtm_proposal_id();
}

bool
mtm_proposal_has_id(void)
{
	return current.number != 0;
}

/* ---- proposing ---- */

static void
raise_unknown(int elevel, const char *why)
{
	mtm_count_abort(MTM_ABORT_UNKNOWN);
	ereport(elevel,
			(errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN),
			 errmsg("the outcome of transaction %s is not known here", mtm_proposal_id()),
			 errdetail("%s", why),
			 errhint("Do not retry it until mtm.transaction_status('%s') reports that it was aborted.",
					 mtm_proposal_id())));
}

/* C3: an error between the proposal and the verdict */
static bool
tell_unfinished(const char *failure)
{
	if (geterrcode() == ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN || mtm_commit_give_up())
		return false;
	mtm_count_abort(MTM_ABORT_UNKNOWN);
	errmsg("the outcome of transaction %s is not known here", mtm_proposal_id());
	errdetail("This session failed while the transaction was being committed: %s", failure);
	errhint("Do not retry it until mtm.transaction_status('%s') reports that it was aborted.",
			mtm_proposal_id());
	return true;
}

/*
 * A session that stops waiting releases its table locks, so its DDL would abort the clients that were queued
 * behind them.  It therefore first gives the leader the time in which a healthy one answers.
 */
static bool
may_cancel(TimestampTz *first_seen, int grace_ms)
{
	if (*first_seen == 0)
		*first_seen = mtm_steady_time();
	if (mtm_table_locks_any())
		grace_ms = Max(grace_ms, mtm_heartbeat_recv_timeout);
	return TimestampDifferenceExceeds(*first_seen, mtm_steady_time(), grace_ms);
}

/*
 * Sleep until there is a verdict.  Returns TURN, REJECTED, RETRY, REFUSED;
 * does not return for anything that ends the transaction on the way.
 */
static MtmTxnState
wait_for_verdict(void)
{
	TimestampTz canceled_at = 0;

	for (;;)
	{
		MtmTxnState state = mtm_txn_state();

		switch (state)
		{
			case MTM_TXN_TURN:
			case MTM_TXN_REJECTED:
			case MTM_TXN_RETRY:
			case MTM_TXN_REFUSED:
				return state;
			case MTM_TXN_UNKNOWN:
				raise_unknown(ERROR,
							  "This node lost its connection to the majority while the transaction was being committed.");
				break;
			case MTM_TXN_ORPHAN:
				raise_unknown(ERROR,
							  "The transaction was taken over by the applier.");
				break;
			case MTM_TXN_SUBMITTED:
				if (QueryCancelPending || ProcDiePending)
				{
					if (mtm_txn_withdraw())
						CHECK_FOR_INTERRUPTS();
					continue;
				}
				break;
			case MTM_TXN_TAKEN:
				if (ProcDiePending && mtm_txn_leave(state))
					raise_unknown(FATAL,
								  "The connection was terminated while the transaction was being committed.");
				if (QueryCancelPending && may_cancel(&canceled_at, 0) && mtm_txn_leave(state))
				{
					QueryCancelPending = false;
					raise_unknown(ERROR,
								  "The statement was cancelled while the transaction was being committed.");
				}
				break;
			case MTM_TXN_ORDERED:
				/* It is committed, and success is the better answer unless that takes long. */
				if (QueryCancelPending && may_cancel(&canceled_at, CANCEL_GRACE_MS) && mtm_txn_leave(state))
				{
					QueryCancelPending = false;
					raise_unknown(ERROR,
								  "The statement was canceled while this node was applying earlier transactions.");
				}
				if (ProcDiePending && mtm_txn_leave(state))
					raise_unknown(FATAL,
								  "The connection was terminated while the transaction was being committed.");
				/* the other nodes must not keep tables locked until this one has caught up */
				if (mtm_is_left_behind() && mtm_table_locks_any() && mtm_txn_leave(state))
					raise_unknown(ERROR,
								  "This node fell too far behind while the transaction was being committed.");
				break;
			case MTM_TXN_OPEN:
				elog(ERROR, "transaction slot is in unexpected state %d", (int) state);
		}

		if (state == MTM_TXN_ORDERED)
			mtm_wait(1000, MTM_WAIT_COMMIT,.index = mtm_my_slot()->index - 1,.hold_cancel = true);
		else
			mtm_wait(1000, MTM_WAIT_COMMIT,.node = mtm_shared->leader,.hold_cancel = true);
		/* after mtm.node_forget() there is no worker to give a verdict */
		if (mtm_my_id() == 0)
			mtm_txn_stopped();
		/* a schema change ahead in the log may need a table that was only read */
		mtm_doom_in_commit(mtm_writeset_touches);
	}
}

/*
 * Put one attempt of the transaction into the proposals queue; streamed: fragments of it that
 * were sent before.  false: it was lost on the way, or has to be executed again.
 */
static bool
send_proposal(uint32 attempt, uint32 streamed, struct cert_key *template, unsigned n_keys,
			  TimestampTz now)
{
	struct cert_key *keys;
	struct wire_entry e = {0};
	MtmProposal head = {.number = current.number,.attempt = attempt,.final = true};
	uint64		left;
	char	   *data;
	char	   *buf;
	void	   *boxes;
	size_t		buf_size;
	size_t		len;
	uint64		seen;
	unsigned	i;

	e.txid = current_txid();
	e.attempt = attempt;
	e.n_fragments = streamed;

	if (streamed == 0)
	{
		mtm_txn_open(current.number, attempt);
		mtm_writeset_rewind();
	}
	if (mtm_writeset_needs_trial())
		mtm_statement_timer_resume();
	/* before the turn, which a slow holder of that lock takes later */
	mtm_db_keys_lock();
	mtm_past_ddl_check(template, n_keys, attempt);
	mtm_db_keys_note_applied();
	if (!mtm_ship(&e.txid, attempt, &current.fragments, &e.n_fragments, &left))
		return false;
	MTM_POINT("commit-shipped");
	mtm_key_set_lock_for_proposal();
	if (!mtm_past_ddl_advance(template, n_keys))
		return false;
	mtm_db_keys_advance(template, n_keys, mtm_writeset_needs_trial() && mtm_trial_passed_on() != 0);
	mtm_recheck_keys(template, n_keys, current.too_old);

	e.kind = WIRE_ENTRY_TXN;
	e.database = mtm_db_id();
	e.extended = mtm_writeset_is_extended();
	if (e.n_fragments > 0)
		e.flags |= WIRE_TXN_LARGE;
	if (mtm_writeset_has_ddl())
		e.flags |= WIRE_TXN_DDL;
	if (mtm_writeset_has_repair())
		e.flags |= WIRE_TXN_REPAIR;
	if (mtm_commit_waits_for_all() || mtm_sequence_is_awaited())
		e.flags |= WIRE_TXN_WAIT_ALL;
	e.flags |= mtm_two_phase_flags();
	data = palloc(Max(left, 1));
	mtm_ship_read(data, left);
	e.len = left;
	e.data = data;
	if (left >= MTM_COMPRESS_FROM_BYTES)
		mtm_compress_changes(&e, palloc(left));
	e.commit_time_us = now;
	e.n_keys = n_keys;
	boxes = mtm_serial_attach(&e, template);
	keys = palloc(sizeof(*keys) * Max(n_keys, 1));
	buf_size = wire_entry_size(&e) + 64;
	buf = palloc(buf_size);
	head.in_doubt = mtm_in_doubt_check_serializable(true, false);
	if (!mtm_past_ddl_check_local(true))
		return false;
	/* C3 */
	mtm_statement_timer_stop();
	if (!mtm_txn_doomed())
		CHECK_FOR_INTERRUPTS();

	/*
	 * Read seen before the slot says SUBMITTED: whatever the applier makes
	 * visible from here on while it waits for our locks either dooms us first
	 * or is above seen and hence certified against us.  And let nobody forget
	 * what is above it before the leader has looked.
	 */
	seen = mtm_txn_seen_now();
	/* the leader would reject it only for a DROP DATABASE after that index */
	if (e.database != MTM_DB_HOME && mtm_db_current().state == MTM_DB_DROPPED)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_DATABASE), errmsg("the current database has been dropped")));
	if (mtm_advisory_holds_any())
		mtm_claims_check_lease();
	/* the leader checks the entries above seen */
	if (mtm_read_lease_is_lost())
		mtm_raise_read_lease_lost();
	mtm_xid_check();
	for (i = 0; i < n_keys; i++)
	{
		keys[i] = template[i];
		if (keys[i].seen == MTM_SEEN_AT_PROPOSAL || keys[i].seen > seen)
			keys[i].seen = seen;
	}
	e.seen = seen;
	len = wire_entry_encode(&e, keys, buf, buf_size);
	/* mtm_writeset_keys() has left room for the changes */
	if (len == 0 || len > WIRE_MAX_LOGGED)
		elog(ERROR, "could not encode a log entry with %u keys and %u bytes of changes",
			 n_keys, wire_entry_plain_len(&e));
	mtm_truth_begin(tell_unfinished);
	if (!mtm_txn_submit())
		mtm_doom_raise();
	MTM_POINT("commit-submitted");
	mtm_group_propose(&head, &e, buf, len);
	MTM_POINT("commit-proposed");
	pfree(buf);
	pfree(keys);
	pfree(data);
	if (boxes != NULL)
		pfree(boxes);
	return true;
}

void
mtm_commit_stream(void)
{
	uint64		size = mtm_writeset_size();
	struct wire_txid txid;

	if (size < Max(current.stream_at, (uint64) MTM_EARLY_FRAGMENTS * MTM_FRAGMENT_BYTES) || !mtm_ship_may_stream())
		return;
	current.stream_at = size + (uint64) STREAMED_TOGETHER * MTM_FRAGMENT_BYTES;
	if (!current.streams)
	{
		if (!mtm_streaming_claim())
			return;
		take_id();
		mtm_txn_open(current.number, 0);
		mtm_streaming_begin();
		current.streams = current.fragments = true;
	}
	txid = current_txid();
	mtm_ship_stream(&txid, &current.streamed);
}

/* Tells the lock manager something about this transaction (core/lock/lock_types.h) */
static void
add_lock_key(uint64 key)
{
	(void) mtm_key_set_add(key, InvalidOid, key, CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL, MTM_KEY_LOCK);
}

/*
 * The next attempt checks the entries up to the index of the rejection by itself, but only those that this node has
 * applied.  The wait costs nothing, because the commit would have to wait for the same entries.
 */
static void
await_rejecting_entries(uint32 attempt)
{
	const uint64 index = mtm_my_slot()->reject_index;
	const uint64 term = mtm_shared->term;

	mtm_txn_open(current.number, attempt);
	while (mtm_turn_applied() < index && mtm_shared->term == term)
	{
		mtm_require_writable();
		mtm_fence_wait_applied(index, term, TimestampTzPlusMilliseconds(mtm_steady_time(), WRITABLE_CHECK_MS));
	}
}

TimestampTz
mtm_propose(void)
{
	struct cert_key *keys;
	unsigned	n_keys;
	uint32		attempt = 0;
	uint32		streamed = 0;
	TimestampTz now;

	if (mtm_advisory_holds_any())
		add_lock_key(lock_lease_key(mtm_my_id()));
	if (mtm_row_claims_count() > 0)
		add_lock_key(LOCK_KEY_LOCKED);
	if (mtm_read_lease_is_used())
		add_lock_key(order_seat_key(mtm_my_id()));
	if (mtm_xid_is_reported())
		add_lock_key(CERT_XID_EPOCH);
	mtm_db_keys_add();
	n_keys = mtm_writeset_keys(&keys);
	now = GetCurrentTimestamp();

	if (current.streams && mtm_ship_end_stream(current.streamed))
		streamed = current.streamed;
	else if (current.streams)
		attempt++;

	for (;;)
	{
		MtmTxnState verdict;
		uint64		number = current.number;
		uint64		key;
		bool		passes_claim;	/* mtm_xid_check() decides */

		take_id();
		if (attempt > 0 || current.number != number)
			streamed = 0;
		verdict = send_proposal(attempt, streamed, keys, n_keys, now) ? wait_for_verdict() : MTM_TXN_RETRY;
		if (verdict == MTM_TXN_TURN)
			break;
		mtm_truth_end();
		mtm_overlap_let_pass();
		if (verdict == MTM_TXN_RETRY && mtm_my_slot()->reject_reason == WIRE_REJECT_TOO_OLD)
		{
			if (current.too_old)
				verdict = MTM_TXN_REJECTED;
			current.too_old = true;
		}
		passes_claim = verdict == MTM_TXN_REJECTED && mtm_my_slot()->reject_reason == WIRE_REJECT_CONFLICT &&
			mtm_my_slot()->reject_hash == CERT_XID_EPOCH && mtm_xid_is_reported();
		if (verdict == MTM_TXN_REJECTED && !passes_claim && !mtm_past_ddl_retry(keys, n_keys, attempt) && !mtm_await_winner(keys, n_keys, attempt))
			mtm_raise_rejection(mtm_my_slot(), keys, n_keys);
		if (verdict == MTM_TXN_REFUSED)
			mtm_require_writable();	/* it may have come back in this moment */
		CHECK_FOR_INTERRUPTS();
		attempt++;
		if (mtm_txn_row_fenced(&key))
		{
			/* the other node's transaction is likely to need our lock */
			mtm_txn_open(current.number, attempt);
			mtm_hot_row_wait_in_commit(mtm_writeset_key_relation(key), key, mtm_strongest_mode(keys, n_keys, key));
		}
		else if (mtm_my_slot()->reject_reason == WIRE_REJECT_RESERVED)
		{
			mtm_txn_open(current.number, attempt);
			mtm_wait_abortable(Min(2 * attempt, MAX_RESERVED_NAP_MS), MTM_WAIT_COMMIT);
		}
		else if (mtm_my_slot()->reject_reason == WIRE_REJECT_TOO_OLD || passes_claim)
			await_rejecting_entries(attempt);
		else
			continue;
		/* other nodes would take the wait for their own lag */
		now = GetCurrentTimestamp();
	}
	return now;
}
