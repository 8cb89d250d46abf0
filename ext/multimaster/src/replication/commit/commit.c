/*-------------------------------------------------------------------------
 *
 * commit.c
 *		Certified commit in log order, in the backend.
 *
 * At PRE_COMMIT the write set becomes one log entry (and fragments before it,
 * when it is large); the backend sleeps once and wakes when it may commit.
 *
 * C1. Whatever can fail is done before the proposal: the serializable check,
 *	   reading the write set from its file, memory for the entry.
 * C2. From its turn on a backend holds off interrupts until the COMMIT
 *	   callback.  Should the commit fail nevertheless, the ABORT callback hands
 *	   the entry to the applier and the client is told 08007, whatever the
 *	   error was (truth.c).
 * C3. A cancel or an error before the worker took the proposal is an ordinary one;
 *	   after that the outcome is the log's, and the client is told 08007.
 * C4. The turn is passed on in the COMMIT callback: after the transaction left
 *	   the proc array (visible), before it drops its locks.
 * C5. What is waited for afterwards (other nodes, standbys) is waited for when
 *	   nobody needs anything of this session any more: neither its locks nor, after
 *	   PREPARE, the prepared transaction, which it holds for itself at first.
 * C6. The COMMIT, PREPARE and ABORT callbacks raise no error and ask for no memory:
 *	   after a commit PostgreSQL would stop the whole server.
 * C7. A cancel that came too late for the commit does not fail its statement afterwards,
 *	   unless that has more to do, as a procedure has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/origin.h"
#include "replication/syncrep.h"
#include "storage/latch.h"
#include "storage/predicate.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/timeouts.h"
#include "commands/maintenance/concurrent.h"
#include "consensus/worker/consensus.h"
#include "commands/ddl/ddl.h"
#include "async/journal/journal.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "commands/notify/notify.h"
#include "commands/ddl_conflicts/overlap.h"
#include "commands/sequence/sequence.h"
#include "locks/serializable/serial.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "commands/wal/wal.h"
#include "commit.h"
#include "commit_private.h"

/* Streamed fragments that share one round of messages and flushes */
#define STREAMED_TOGETHER	4

/* How often a proposal is repeated while a starving SERIALIZABLE transaction goes first */
#define MAX_RESERVED_NAP_MS	50

int			mtm_commit_wait;

static const struct config_enum_entry commit_wait_options[] = {
	{"origin", MTM_COMMIT_WAIT_ORIGIN, false},
	{"all", MTM_COMMIT_WAIT_ALL, false},
	{NULL, 0, false}
};

/* Things to do once the locks are gone */
static struct
{
	bool		pending;
	bool		prepared;		/* PREPARE TRANSACTION */
	bool		flush;			/* something depends on the local WAL */
	bool		wait_all;
	bool		wait_standbys;	/* synchronous ones */
	uint64		index;
	XLogRecPtr	lsn;			/* end of the record that made it visible */
}			after_commit;

static uint64 last_commit_index = 0;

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

/* When the proposal of this transaction began, and when its turn came */
static instr_time commit_began;
static instr_time turn_came;

/* The transaction's turn came; interrupts are held since then */
static bool in_turn = false;

uint64
mtm_last_commit_index(void)
{
	return last_commit_index;
}

/* "origin-epoch-number-since"; its entry, if there is one, stands above the index since */
static char *
current_id(void)
{
	return psprintf("%d-%u-" UINT64_FORMAT "-" UINT64_FORMAT, mtm_my_id(), current.epoch, current.number,
					current.since);
}

static struct wire_txid
current_txid(void)
{
	return (struct wire_txid) {.origin = mtm_my_id(),.epoch = current.epoch,.number = current.number};
}

/* A login reads roles, privileges and settings before a strong read could wait for them */
static bool
waits_for_all(void)
{
	return mtm_commit_wait == MTM_COMMIT_WAIT_ALL || (mtm_read_consistency == MTM_READ_STRONG && mtm_key_set_has_ddl());
}

static uint8
strongest_mode(const struct cert_key *keys, unsigned n_keys, uint64 hash)
{
	uint8		mode = CERT_KEY_SHARE;

	for (unsigned i = 0; i < n_keys; i++)
	{
		if (keys[i].hash == hash)
			mode = Max(mode, keys[i].mode);
	}
	return mode;
}

static void
raise_serialization_failure(const MtmTxnSlot *slot, const struct cert_key *keys, unsigned n_keys)
{
	Oid			relid = InvalidOid;

	if (slot->reject_reason == WIRE_REJECT_READS)
		mtm_serial_raise_conflict(slot->reject_hash, slot->reject_index);
	if (slot->reject_reason == WIRE_REJECT_CONFLICT || slot->reject_reason == WIRE_REJECT_FENCED)
	{
		mtm_two_phase_rejected(slot->reject_hash);
		relid = mtm_writeset_key_relation(slot->reject_hash);
	}

	if (slot->reject_reason == WIRE_REJECT_TOO_OLD)
	{
		mtm_count_abort(MTM_ABORT_TOO_OLD);
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("The transaction is older than the certification window of the leader."),
				 errhint("The transaction might succeed if retried.  Consider raising multimaster.max_log_size and multimaster.certification_memory.")));
	}
	if (slot->reject_reason == WIRE_REJECT_MALFORMED)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the leader could not read this transaction's log entry"),
				 errdetail("The transaction was not committed on any node.")));

	if (slot->reject_reason == WIRE_REJECT_CONFLICT && slot->reject_hash == CERT_DEFINITIONS)
		mtm_past_ddl_raise_rows(relid, slot->reject_index);
	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	if (slot->reject_reason == WIRE_REJECT_FENCED)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to a DDL statement on another node"),
				 OidIsValid(relid) && get_rel_name(relid) != NULL ?
				 errdetail("A transaction of node %d is changing the definition of table \"%s\".",
						   (int) slot->reject_index, get_rel_name(relid)) :
				 errdetail("A transaction of node %d is changing the definition of a table that was written.",
						   (int) slot->reject_index),
				 errhint("The transaction might succeed if retried.")));
	mtm_row_fence_rejected(relid, slot->reject_hash, strongest_mode(keys, n_keys, slot->reject_hash));
	if (OidIsValid(relid) && get_rel_name(relid) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("A row of table \"%s\" conflicts with log entry %llu.",
						   get_rel_name(relid), (unsigned long long) slot->reject_index),
				 errhint("The transaction might succeed if retried.")));
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent update on another node"),
			 errdetail("A row conflicts with log entry %llu.",
					   (unsigned long long) slot->reject_index),
			 errhint("The transaction might succeed if retried.")));
}

static void
raise_unknown(int elevel, const char *why)
{
	mtm_count_abort(MTM_ABORT_UNKNOWN);
	ereport(elevel,
			(errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN),
			 errmsg("the outcome of transaction %s is not known here", current_id()),
			 errdetail("%s", why),
			 errhint("Do not retry it until mtm.transaction_status('%s') reports that it was aborted.",
					 current_id())));
}

/* This session fails, whatever the state.  True: then the transaction does not happen. */
static bool
give_up(void)
{
	while (!mtm_txn_withdraw())
	{
		MtmTxnState state = mtm_txn_state();

		switch (state)
		{
			case MTM_TXN_OPEN:
			case MTM_TXN_REJECTED:
			case MTM_TXN_RETRY:
			case MTM_TXN_REFUSED:
				return true;
			case MTM_TXN_UNKNOWN:
			case MTM_TXN_ORPHAN:
				return false;
			case MTM_TXN_TURN:
				/* the ABORT callback passes it on */
				in_turn = true;
				after_commit.index = mtm_my_slot()->index;
				return false;
			case MTM_TXN_TAKEN:
			case MTM_TXN_ORDERED:
				if (mtm_txn_leave(state))
					return false;
				break;
			case MTM_TXN_SUBMITTED:
				break;
		}
	}
	return true;
}

/* C3: an error between the proposal and the verdict */
static bool
tell_unfinished(const char *failure)
{
	if (geterrcode() == ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN || give_up())
		return false;
	mtm_count_abort(MTM_ABORT_UNKNOWN);
	errmsg("the outcome of transaction %s is not known here", current_id());
	errdetail("This session failed while the transaction was being committed: %s", failure);
	errhint("Do not retry it until mtm.transaction_status('%s') reports that it was aborted.",
			current_id());
	return true;
}

/*
 * Sleep until there is a verdict.  Returns TURN, REJECTED, RETRY, REFUSED;
 * does not return for anything that ends the transaction on the way.
 */
static MtmTxnState
wait_for_verdict(void)
{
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
				if (QueryCancelPending && mtm_txn_leave(state))
				{
					QueryCancelPending = false;
					raise_unknown(ERROR,
								  "The statement was cancelled while the transaction was being committed.");
				}
				break;
			case MTM_TXN_ORDERED:
				/* it will commit: a cancel comes too late */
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

		mtm_nap(1000);
		/* a schema change ahead in the log may need a table that was only read */
		mtm_doom_in_commit(mtm_writeset_touches);
	}
}

/*
 * Put one attempt of the transaction into the proposals queue; streamed: fragments of it that
 * were sent before.  false: it was lost on the way.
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
	mtm_past_ddl_check(template, n_keys);
	if (!mtm_ship(&e.txid, attempt, &current.fragments, &e.n_fragments, &left))
		return false;
	mtm_key_set_lock_for_proposal();
	mtm_past_ddl_advance(template, n_keys);
	mtm_recheck_keys(template, n_keys, current.too_old);

	e.kind = WIRE_ENTRY_TXN;
	e.extended = mtm_writeset_is_extended();
	if (e.n_fragments > 0)
		e.flags |= WIRE_TXN_LARGE;
	if (mtm_writeset_has_ddl())
		e.flags |= WIRE_TXN_DDL;
	if (mtm_writeset_has_repair())
		e.flags |= WIRE_TXN_REPAIR;
	if (waits_for_all() || mtm_sequence_is_awaited())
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
	mtm_overlap_propose();

	/*
	 * Read seen before the slot says SUBMITTED: whatever the applier makes
	 * visible from here on while it waits for our locks either dooms us first
	 * or is above seen and hence certified against us.  And let nobody forget
	 * what is above it before the leader has looked.
	 */
	seen = mtm_txn_seen_now();
	if (mtm_advisory_holds_any())
		mtm_claims_check_lease();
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
	mtm_group_propose(&head, &e, buf, len);
	pfree(buf);
	pfree(keys);
	pfree(data);
	if (boxes != NULL)
		pfree(boxes);
	return true;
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
				 errmsg("transaction %s can no longer be committed under this id", current_id()),
				 errdetail("The consensus worker of this node has restarted in the meantime.  Nothing was changed."),
				 errhint("The transaction might succeed if retried.")));
	current.since = mtm_turn_applied();
	current.epoch = epoch;
	current.number = mtm_txn_take_number();
}

/* in_log: the log has decided about it */
static void
forget_id(bool in_log)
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
	return current_id();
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

void
mtm_commit_check(void)
{
	if (replorigin_session_origin != InvalidRepOriginId)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate changes of a session that has its own replication origin"),
				 errhint("Call pg_replication_origin_session_reset(), or write to tables made local with mtm.make_table_local().")));
	mtm_require_writable();
	(void) mtm_in_doubt_check_serializable(true, true);
	mtm_flow_wait();
	mtm_make_way_wait();
	/* the work of a prepared transaction was charged at PREPARE, and its end releases locks */
	if (!(mtm_two_phase_flags() & WIRE_TXN_FINISH))
		mtm_throttle_commit(mtm_writeset_size());
	mtm_group_note_commit();
	if (mtm_txn_doomed())
		mtm_doom_raise();

	INSTR_TIME_SET_CURRENT(commit_began);

	/* Core does this once more later, when it can no longer fail (C1) */
	if (IsolationIsSerializable())
		PreCommit_CheckForSerializationFailure();
}

/* C2 */
static bool
tell_committed(const char *failure)
{
	errmsg("transaction %s is committed in the cluster although its local commit failed",
		   current_id());
	errdetail("The applier will complete it on this node.  This session failed with: %s", failure);
	errhint("Do not retry it.");
	return true;
}

/* Tells the lock manager something about this transaction (core/lock/lock_types.h) */
static void
add_lock_key(uint64 key)
{
	(void) mtm_key_set_add(key, InvalidOid, key, CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL, MTM_KEY_LOCK);
}

void
mtm_commit_order(void)
{
	MemoryContext context;
	MemoryContext old;
	struct cert_key *keys;
	unsigned	n_keys;
	uint32		attempt = 0;
	uint32		streamed = 0;
	uint64		index = 0;
	TimestampTz now;

	mtm_truth_prepare();
	context = AllocSetContextCreate(TopTransactionContext, "multimaster commit",
									ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	if (mtm_advisory_holds_any())
		add_lock_key(lock_lease_key(mtm_my_id()));
	if (mtm_row_claims_count() > 0)
		add_lock_key(LOCK_KEY_LOCKED);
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
		if (verdict == MTM_TXN_REJECTED && !mtm_past_ddl_retry(keys, n_keys, attempt) && !mtm_await_winner(keys, n_keys, attempt))
			raise_serialization_failure(mtm_my_slot(), keys, n_keys);
		if (verdict == MTM_TXN_REFUSED)
			mtm_require_writable();	/* it may have come back in this moment */
		CHECK_FOR_INTERRUPTS();
		attempt++;
		if (mtm_txn_row_fenced(&key))
		{
			/* the other node's transaction is likely to need our lock */
			mtm_txn_open(current.number, attempt);
			mtm_row_fence_in_commit(mtm_writeset_key_relation(key), key, strongest_mode(keys, n_keys, key));
		}
		else if (mtm_my_slot()->reject_reason == WIRE_REJECT_RESERVED)
		{
			mtm_txn_open(current.number, attempt);
			mtm_fence_nap(Min(2 * attempt, MAX_RESERVED_NAP_MS));
		}
		else
			continue;
		/* other nodes would take the wait for their own lag */
		now = GetCurrentTimestamp();
	}

	/* C2: nothing but the commit itself from here on */
	HOLD_INTERRUPTS();
	in_turn = true;
	if (mtm_two_phase_flags() != 0)
		mtm_two_phase_begin_truth();
	else
		mtm_truth_begin(tell_committed);
	INSTR_TIME_SET_CURRENT(turn_came);
	index = mtm_my_slot()->index;
	after_commit.index = index;
	after_commit.prepared = false;
	after_commit.wait_standbys = mtm_wal_waits_for_standbys();
	after_commit.flush = mtm_writeset_wrote_local() || mtm_wal_commit_needs_flush();
	after_commit.wait_all = waits_for_all();
	mtm_turn_begin_commit(index, now, mtm_two_phase_flags() == 0 ?
						  GetTopTransactionIdIfAny() : InvalidTransactionId);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

/* C1: what PostgreSQL's commit does after our callback, and may fail */
static void
fail_now_or_never(void)
{
	mtm_notify_pre_commit();

	/*
	 * ON COMMIT actions that are done already are not done again, and what they delete no
	 * later transaction would have seen.
	 */
	if (MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE)
		PreCommit_on_commit_actions();
}

static bool
tell_may_happen(const char *failure)
{
	if (!mtm_agree_may_happen())
		return false;
	errmsg("it is not known whether the statement has committed");
	errdetail("This session failed with: %s", failure);
	errhint("This node accepts no writes until the outcome is known.  Then check the schema before you retry the statement.");
	return true;
}

/* In an asynchronous cluster.  Only a transaction that all nodes store is decided before its local commit */
static void
commit_to_journal(void)
{
	MtmJournalEntry entry;

	mtm_confine_pre_commit();
	entry = mtm_journal_pre_commit();
	if (!mtm_agree_has_begun())
		return;
	fail_now_or_never();
	if (IsolationIsSerializable())
		PreCommit_CheckForSerializationFailure();
	mtm_truth_prepare();
	mtm_truth_begin(tell_may_happen);
	mtm_agree_store(&entry);
}

static void
pre_commit(void)
{
	mtm_two_phase_pre_commit();
	mtm_unseen_check();
	mtm_sequence_pre_commit();
	mtm_build_pre_commit();
	mtm_serial_pre_commit();
	if (mtm_writeset_is_empty())
	{
		(void) mtm_in_doubt_check_serializable(TransactionIdIsValid(GetTopTransactionIdIfAny()), true);
		return;
	}
	if (mtm_shared->eventual)
	{
		commit_to_journal();
		return;
	}
	mtm_commit_check();
	fail_now_or_never();
	mtm_ddl_pre_commit();
	mtm_commit_order();
}

/* C7: it would be served after the next line for the server log, as that of a slow statement */
static void
forget_late_cancel(void)
{
	if (QueryCancelPending && MyBackendType == B_BACKEND &&
		(ActivePortal == NULL || ActivePortal->commandTag == CMDTAG_COMMIT_PREPARED ||
		 ActivePortal->commandTag == CMDTAG_ROLLBACK_PREPARED))
		QueryCancelPending = false;
}

/* The index is visible, or void: pass the turn on */
void
mtm_commit_done(XLogRecPtr lsn)
{
	mtm_turn_end_commit(after_commit.index);
	mtm_txn_close();
	in_turn = false;
	mtm_truth_end();
	last_commit_index = after_commit.index;
	mtm_sequence_committed(after_commit.index);
	after_commit.lsn = lsn;
	after_commit.pending = after_commit.flush || after_commit.wait_all;
	/* the client is to hear of the commit */
	mtm_forget_transaction_timeout();
	/* else it ends those waits first */
	if (!after_commit.pending)
		forget_late_cancel();
	RESUME_INTERRUPTS();
	mtm_count_commit();
	mtm_make_way_note();
	mtm_latency_count(&commit_began, &turn_came);
}

void
mtm_commit_forget(bool in_log)
{
	mtm_truth_end();
	forget_id(in_log);
	mtm_row_fence_end(in_log);
	mtm_serial_end(in_log);
	mtm_sequence_end();
	mtm_notify_end();
	mtm_two_phase_end();
	mtm_writeset_reset();
	mtm_txn_forget_seen();
}

/*
 * Wait, after commit and without locks, until every online node has applied
 * index.  As with synchronous replication, a cancel only ends the wait.
 */
static void
sleep_until_applied(uint64 index)
{
	uint64		upto = pg_atomic_read_u64(&mtm_turn->wait_all_upto);

	while (upto < index &&
		   !pg_atomic_compare_exchange_u64(&mtm_turn->wait_all_upto, &upto, index))
		;
	mtm_wake_worker();
	ConditionVariablePrepareToSleep(&mtm_turn->applied_all_cv);
	while (pg_atomic_read_u64(&mtm_turn->applied_all) < index)
	{
		if (ProcDiePending || QueryCancelPending)
		{
			QueryCancelPending = false;
			ereport(WARNING,
					(errmsg("canceling the wait for the other nodes due to user request"),
					 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
			break;
		}
		if (mtm_shared->node_state != ORDER_NODE_ONLINE)
		{
			ereport(WARNING,
					(errmsg("canceling the wait for the other nodes because this node is not online"),
					 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
			break;
		}
		(void) ConditionVariableTimedSleep(&mtm_turn->applied_all_cv, 100, PG_WAIT_EXTENSION);
	}
	ConditionVariableCancelSleep();
}

/* C6: whatever goes wrong there, the transaction is committed */
static void
wait_applied_everywhere(uint64 index)
{
	MemoryContext context = CurrentMemoryContext;
	uint32		held = InterruptHoldoffCount;

	PG_TRY();
	{
		sleep_until_applied(index);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		FlushErrorState();
		InterruptHoldoffCount = held;
		ConditionVariableCancelSleep();
		ereport(WARNING,
				(errmsg("could not wait for the other nodes"),
				 errdetail("The transaction has already committed in the cluster, but might not be visible on every node.")));
	}
	PG_END_TRY();
}

static void
wait_after_commit(void *arg)
{
	after_commit.pending = false;
	Assert(after_commit.flush || !after_commit.wait_standbys);
	if (after_commit.flush)
		XLogFlush(after_commit.lsn);
	if (after_commit.wait_standbys)
		SyncRepWaitForLSN(after_commit.lsn, true);
	if (after_commit.wait_all)
		wait_applied_everywhere(after_commit.index);
	forget_late_cancel();
}

/*
 * C5: PostgreSQL lets go of a prepared transaction after it has released all
 * resources, so that is too early: who would end it meanwhile, in its turn, would
 * wait for us, and with it the order for which we wait.  The memory goes later.
 */
static void
wait_when_detached(void)
{
	static MemoryContextCallback callback;

	callback.func = wait_after_commit;
	callback.arg = NULL;
	MemoryContextRegisterResetCallback(TopTransactionContext, &callback);
}

void
mtm_commit_transaction(XactEvent event)
{
	bool		in_log;

	if (mtm_shared == NULL || MyProc == NULL)
		return;

	switch (event)
	{
		case XACT_EVENT_PRE_COMMIT:
			pre_commit();
			break;

		case XACT_EVENT_COMMIT:
			in_log = in_turn;
			if (in_turn)
			{
				mtm_turn_send_invalidations();
				mtm_commit_done(XactLastCommitEnd);
			}
			mtm_commit_forget(in_log);
			break;

		case XACT_EVENT_ABORT:
			/* whatever the error: nobody else would pass on a turn that came meanwhile */
			if (in_turn || (current.number != 0 && !give_up()))
				mtm_in_doubt_keep_locks();
			if (in_turn)
			{
				/* certified, but the local commit failed: the applier's now */
				uint64		index = after_commit.index;

				in_turn = false;
				mtm_turn_abort_commit();
				mtm_txn_note_orphan();
				mtm_txn_close();
				mtm_turn_orphan(index);
				mtm_count_replayed();
				mtm_count_abort(MTM_ABORT_UNKNOWN);
			}
			mtm_commit_forget(false);
			break;

		case XACT_EVENT_PRE_PREPARE:
			mtm_serial_pre_prepare();
			mtm_two_phase_pre_prepare();
			break;

		case XACT_EVENT_PREPARE:
			in_log = in_turn;
			if (in_turn)
			{
				/* its record is on disk; where it ends is PostgreSQL's secret */
				mtm_commit_done(GetFlushRecPtr(NULL));
				after_commit.prepared = true;
				if (after_commit.pending)
					wait_when_detached();
			}
			mtm_commit_forget(in_log);
			break;

		case XACT_EVENT_PARALLEL_PRE_COMMIT:
		case XACT_EVENT_PARALLEL_COMMIT:
		case XACT_EVENT_PARALLEL_ABORT:
			break;
	}
}

void
mtm_commit_locks_released(bool commit)
{
	if (!after_commit.pending || after_commit.prepared)
		return;
	if (commit)
		wait_after_commit(NULL);
	else
		after_commit.pending = false;
}

void
mtm_commit_init(void)
{
	DefineCustomEnumVariable("multimaster.commit_wait",
							 "Sets which nodes a commit waits for.",
							 "\"origin\": durable on a majority and visible here; \"all\": also visible on every online node.",
							 &mtm_commit_wait,
							 MTM_COMMIT_WAIT_ORIGIN, commit_wait_options, PGC_USERSET, 0,
							 NULL, NULL, NULL);
	mtm_trial_wait_init();
	mtm_ship_init();
	mtm_recheck_init();
	mtm_flow_init();
}
