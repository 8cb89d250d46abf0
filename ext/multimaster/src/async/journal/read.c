/*-------------------------------------------------------------------------
 *
 * read.c
 *		mtm.read_journal(), with which other nodes fetch this node's journal.
 *
 * The calling node asks for all entries after a journal position ("place").  It also passes an array,
 * upto, that says how far it has merged each node's changes, so that we can omit the entries it already
 * has.
 *
 * The last row of the result is a trailer rather than an entry.  Its "place" is the position from which
 * to continue.  If the end of the journal was reached, its "upto" says how far we have merged each
 * node's changes; after merging the result, the caller has them too.  "changes" carries the
 * timelines (timelines.h).  "version" and "last" are bitmaps of removed
 * nodes: those from which we no longer fetch, and the subset for which we have no further entry to
 * forward (replication/async_merge/removed.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/relation.h"
#include "access/tableam.h"
#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/spin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/index.h"
#include "base/compat/proc.h"
#include "base/peer/peer.h"
#include "journal_private.h"

PG_FUNCTION_INFO_V1(mtm_read_journal);
PG_FUNCTION_INFO_V1(mtm_wait_for_news);

/* Batching delay per entry of the previous fetch; see let_gather() */
#define GATHER_MS	5

static int	max_send_delay;		/* ms */

/* Time of this session's last read of the journal, and the shared counters at that time */
static TimestampTz read_at = 0;
static uint64 news_read = 0;
static uint64 hurried_read = 0;
static uint64 written_read = 0;
static uint64 gathered = 0;		/* entries written between the last two reads */

/* The last elements of the array "upto" */
enum
{
	ASKER_UNACKNOWLEDGED = MTM_MAX_NODES + MTM_KNOWN_ELEMENTS,
	ASKER_APPLY_FAILURES,
	ASKER_LINKS,
	ASKER_RELEASE
};

typedef struct FetchRequest
{
	int			node;			/* ID of the calling node */
	merge_version after;
	int			part;			/* resume after this part of the entry at position "after" */
	merge_version upto[MTM_MAX_NODES + 1];
	int64		max_bytes;
} FetchRequest;

typedef struct Answer
{
	MtmRow		row;
	int64		bytes;
	merge_version place;
	bool		full;
	merge_version upto[MTM_MAX_NODES + 1];	/* how far each node's changes are covered by this result and
											 * earlier ones */
	int			later;			/* number of parts left for a later fetch */
	uint32		passed_on;		/* removed nodes of which no part was left for later */
} Answer;

/* Limit on Answer.later, which is reached when a large transaction is committing */
#define MOST_LATER	1000

static void
check_asker(const char *cluster, int node)
{
	mtm_require_loaded();
	mtm_copied_refuse(ERROR, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE);
	mtm_require_member_link(node);
	if (!mtm_shared->eventual || strcmp(cluster, mtm_shared->cluster_uuid) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not a node of that cluster")));
	if (node >= 1 && node <= MTM_MAX_NODES && (mtm_shared->retired & MTM_RETIRED_NODE(node)) != 0)
		ereport(ERROR,
				(errcode(MAKE_SQLSTATE('0', '8', '0', '0', '4')),	/* MTM_PARTED_SQLSTATE */
				 errmsg("node %d was removed from this cluster", node)));
	if (node < 1 || node > MTM_MAX_NODES || mtm_shared->member[node].id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d is not a member of this cluster", node),
				 errhint("This node has not heard of it yet.")));
}

/*
 * Release 1.9 does not send its number, and asks just like 1.8.  So for such a caller we rely on what our own
 * connection to it has found out.
 */
static void
check_release_of_asker(int node, int n_elements)
{
	const uint32 release = mtm_shared->member[node].product_version;

	if (n_elements > ASKER_RELEASE || (n_elements == ASKER_RELEASE && release / 100 == MTM_MINIMUM_RELEASE / 100))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 mtm_release_is_refused(release) ?
			 errmsg("node %d runs release %s of multimaster, which is too old", node, mtm_release_text(release)) :
			 errmsg("node %d has not yet learned the release of node %d", mtm_shared->my_id, node),
			 errhint("Every member must run release %s or later.", MTM_MINIMUM_VERSION),
			 errhidestmt(true)));
}

static void
add_part(Answer *answer, TupleTableSlot *slot)
{
	MtmRow	   *row = &answer->row;

	mtm_row_set(row, "place", slot->tts_values[JOURNAL_PLACE - 1]);
	mtm_row_set(row, "part", slot->tts_values[JOURNAL_PART - 1]);
	mtm_row_set(row, "version", slot->tts_values[JOURNAL_VERSION - 1]);
	mtm_row_set(row, "last", slot->tts_values[JOURNAL_LAST - 1]);
	mtm_row_set(row, "horizon", slot->tts_values[JOURNAL_HORIZON - 1]);
	mtm_row_set(row, "final", slot->tts_values[JOURNAL_FINAL - 1]);
	mtm_row_set(row, "changes", slot->tts_values[JOURNAL_CHANGES - 1]);
	mtm_rows_add(row);
	answer->bytes += VARSIZE_ANY(DatumGetPointer(slot->tts_values[JOURNAL_CHANGES - 1]));
}

/*
 * Handles a visible entry that cannot be sent yet, because its position is after that of a transaction
 * that is still committing.  The upto[] that we report for its origin must exclude it.  Returns false
 * if there are too many such parts to examine; we then report no progress for other nodes at all.
 */
static bool
leave_for_later(Answer *answer, merge_version version)
{
	merge_version *upto = &answer->upto[mtm_version_node(version)];

	*upto = Min(*upto, version - 1);
	answer->passed_on &= ~MTM_RETIRED_NODE(mtm_version_node(version));
	if (++answer->later < MOST_LATER)
		return true;
	answer->passed_on = 0;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (i != mtm_shared->my_id)
			answer->upto[i] = 0;
	}
	return false;
}

/* Adds one generation's entry parts to the result, in journal order, up to the position "settled" */
static void
read_generation(int generation, const FetchRequest *q, merge_version settled, Snapshot snapshot, Answer *answer)
{
	Relation	rel = mtm_generation_open(generation, MTM_TABLE_JOURNAL, AccessShareLock);
	Relation	index = mtm_journal_index_open(rel);
	IndexScanDesc scan = mtm_index_beginscan(rel, index, snapshot, 1);
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	ScanKeyData key;

	ScanKeyInit(&key, JOURNAL_PLACE, BTGreaterEqualStrategyNumber, F_INT8GE, Int64GetDatum(q->after));
	index_rescan(scan, &key, 1, NULL, 0);
	while (!answer->full && index_getnext_slot(scan, ForwardScanDirection, slot))
	{
		merge_version place;
		merge_version version;
		int			part;

		CHECK_FOR_INTERRUPTS();
		slot_getallattrs(slot);
		place = DatumGetInt64(slot->tts_values[JOURNAL_PLACE - 1]);
		part = DatumGetInt32(slot->tts_values[JOURNAL_PART - 1]);
		version = DatumGetInt64(slot->tts_values[JOURNAL_VERSION - 1]);
		if (place >= settled)
		{
			if (leave_for_later(answer, version))
				continue;
			break;
		}
		if (place == q->after && part <= q->part)
			continue;
		if (version > q->upto[mtm_version_node(version)])
			add_part(answer, slot);
		answer->place = place;
		/* The result may end within an entry; the caller then asks for the remaining parts */
		answer->full = answer->bytes >= q->max_bytes;
	}
	ExecDropSingleTupleTableSlot(slot);
	index_endscan(scan);
	index_close(index, AccessShareLock);
	relation_close(rel, AccessShareLock);
}

static Datum
upto_array(const merge_version *upto)
{
	Datum		values[MTM_MAX_NODES];

	for (int i = 0; i < MTM_MAX_NODES; i++)
		values[i] = Int64GetDatum(upto[i + 1]);
	return PointerGetDatum(construct_array(values, MTM_MAX_NODES, INT8OID, sizeof(int64), FLOAT8PASSBYVAL,
										   TYPALIGN_DOUBLE));
}

/* Encodes the timelines of all nodes for the trailer row */
static Datum
timelines(Snapshot snapshot, XLogRecPtr flushed, merge_version promised)
{
	StringInfoData out;

	pq_begintypsend(&out);
	mtm_timelines_read(&out, snapshot);

	/*
	 * Omit our own while joining.  If the join fails, another server may get this ID, and must not
	 * inherit our timeline.
	 */
	if (mtm_shared->member[mtm_shared->my_id].id != 0 && mtm_shared->member[mtm_shared->my_id].kind == RAFT_VOTER)
		mtm_timeline_encode(&out, mtm_shared->my_id, mtm_own_timeline(flushed, promised));
	return PointerGetDatum(pq_endtypsend(&out));
}

/* Adds the requested entries to the result, and fills in the trailer row */
static void
read_entries(const FetchRequest *q, Answer *answer)
{
	int			used[MTM_GENERATIONS];
	merge_version settled;
	Snapshot	snapshot;
	XLogRecPtr	flushed;
	uint64		withdrawals;
	uint32		dropped;
	int			n;

	news_read = pg_atomic_read_u64(&mtm_journal->news);
	read_at = mtm_steady_time();
	/* J1: read the progress first, then the lowest committing number, and take the snapshot last */
	SpinLockAcquire(&mtm_journal->mutex);
	memcpy(answer->upto, mtm_journal->upto, sizeof(answer->upto));
	withdrawals = mtm_journal->withdrawals;
	dropped = answer->passed_on = mtm_journal->dropped;
	hurried_read = mtm_journal->hurried;
	gathered = mtm_journal->written - written_read;
	written_read = mtm_journal->written;
	SpinLockRelease(&mtm_journal->mutex);
	settled = mtm_numbers_settled();
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	SpinLockAcquire(&mtm_journal->mutex);
	if (withdrawals != mtm_journal->withdrawals)
		memset(answer->upto, 0, sizeof(answer->upto));
	SpinLockRelease(&mtm_journal->mutex);
	answer->upto[mtm_shared->my_id] = settled - 1;

	answer->place = q->after;
	n = mtm_generations_used(used);
	for (int i = n - 1; i >= 0 && !answer->full; i--)
		read_generation(used[i], q, settled, snapshot, answer);
	/* J2: flush what we are about to send.  Only asynchronous commits can still be unflushed. */
	flushed = pg_atomic_read_u64(&mtm_journal->commit_lsn);
	XLogFlush(flushed);
	mtm_row_set(&answer->row, "changes", timelines(snapshot, flushed, settled - 1));
	UnregisterSnapshot(snapshot);

	mtm_row_set(&answer->row, "place", Int64GetDatum(answer->place));
	mtm_row_set(&answer->row, "version", Int64GetDatum(dropped));
	mtm_row_set(&answer->row, "last", Int64GetDatum(answer->full ? 0 : answer->passed_on));
	if (!answer->full)
		mtm_row_set(&answer->row, "upto", upto_array(answer->upto));
	mtm_row_set(&answer->row, "clock", Int64GetDatum(GetCurrentTimestamp()));
}

/*
 * Disables this node if the caller has our changes up to a position that we never reported.  That means
 * that our data directory was restored from an older copy, and the lost changes will not be sent to us
 * again.  This check works only in the first run after the restore.  It is the fallback for callers
 * that know no timeline of this node, as during an upgrade.
 */
static void
check_memory(const FetchRequest *q)
{
	const MtmJournal *j = mtm_journal;
	merge_version has = q->upto[mtm_shared->my_id];

	bool		lost;

	SpinLockAcquire(&mtm_journal->mutex);
	lost = has > j->start_clock && (has < j->start_time || has > j->promised);
	SpinLockRelease(&mtm_journal->mutex);
	if (lost)
		mtm_disable_set_back(q->node);
}

/*
 * Disables this node if the caller's copy of our timeline shows that we were restored from an older
 * copy (T4 in core/merge/timeline.h)
 */
static void
check_timeline(const FetchRequest *q, const Datum *known)
{
	int64		runs = DatumGetInt64(known[MTM_KNOWN_RUNS]);
	struct timeline_run last = {
		.started = DatumGetInt64(known[MTM_KNOWN_STARTED]),
		.lsn = DatumGetInt64(known[MTM_KNOWN_LSN]),
		.promised = DatumGetInt64(known[MTM_KNOWN_PROMISED])
	};

	if (runs < 1 || runs > PG_INT32_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node %d sent an invalid number of server starts: %lld", q->node, (long long) runs)));
	(void) mtm_own_timeline_check(&(struct timeline) {(int) runs - 1, 1, &last}, q->node);
}

void
mtm_journal_note_unacknowledged(int node, uint32 count, uint8 apply_failures)
{
	struct wire_divergence *divergence = &mtm_shared->member[node].figures.divergence;

	if (divergence->unacknowledged == count && divergence->apply_failures == apply_failures)
		return;
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	divergence->unacknowledged = count;
	divergence->apply_failures = apply_failures;
	LWLockRelease(mtm_shared->status_lock);
}

/*
 * read_journal(cluster text, node int, after int8, part int, upto int8[], max_bytes int)
 *
 * Returns journal entries to another node; see the file header.  Further values follow in "upto":
 * the last run of this node that the caller knows, the caller's status figures, and its release.
 */
Datum
mtm_read_journal(PG_FUNCTION_ARGS)
{
	FetchRequest q = {.node = PG_GETARG_INT32(1),.after = PG_GETARG_INT64(2),.part = PG_GETARG_INT32(3),
	.max_bytes = PG_GETARG_INT32(5)};
	Answer		answer = {0};
	Datum	   *upto;
	int			n;

	check_asker(text_to_cstring(PG_GETARG_TEXT_PP(0)), q.node);
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(4), INT8OID, sizeof(int64), FLOAT8PASSBYVAL, TYPALIGN_DOUBLE, &upto,
					  NULL, &n);
	check_release_of_asker(q.node, n);
	for (int i = 0; i < MTM_MAX_NODES; i++)
		q.upto[i + 1] = DatumGetInt64(upto[i]);
	mtm_journal_note_unacknowledged(q.node, (uint32) DatumGetInt64(upto[ASKER_UNACKNOWLEDGED]),
									(uint8) DatumGetInt64(upto[ASKER_APPLY_FAILURES]));
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->member[q.node].figures.links = (uint32) DatumGetInt64(upto[ASKER_LINKS]);
	mtm_shared->member[q.node].links_ms = mtm_lease_clock_ms();
	LWLockRelease(mtm_shared->status_lock);
	if (DatumGetInt64(upto[MTM_MAX_NODES + MTM_KNOWN_RUNS]) != 0)
		check_timeline(&q, upto + MTM_MAX_NODES);
	else
		check_memory(&q);
	/* Once found to be restored, refuse even callers that have not noticed; they must not merge from us */
	if (mtm_shared->cause == MTM_CAUSE_SET_BACK)
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	mtm_journal_load();
	mtm_rows_begin(&answer.row, fcinfo);
	read_entries(&q, &answer);
	mtm_rows_add(&answer.row);
	PG_RETURN_NULL();
}

/* ---- waiting for new entries ---- */

static void
stop_waiting(int code, Datum arg)
{
	int			node = DatumGetInt32(arg);

	if (mtm_journal->reader[node] == mtm_my_procno)
	{
		mtm_journal->reader[node] = MTM_NO_PROC;
		(void) pg_atomic_fetch_sub_u32(&mtm_journal->waiting, 1);
	}
}

static void
start_waiting(int node)
{
	/* An earlier session of that node may still occupy the slot while it exits */
	if (mtm_journal->reader[node] == MTM_NO_PROC)
		(void) pg_atomic_fetch_add_u32(&mtm_journal->waiting, 1);
	mtm_journal->reader[node] = mtm_my_procno;
	pg_memory_barrier();
}

/* Wakes the waiting readers.  Runs after commit, so it must not raise errors or allocate memory. */
void
mtm_journal_wake_readers(void)
{
	MtmJournal *j = mtm_journal;

	(void) pg_atomic_fetch_add_u64(&j->news, 1);
	if (pg_atomic_read_u32(&j->waiting) == 0)
		return;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		mtm_wake_procno(j->reader[i]);
}

void
mtm_journal_skip_send_delay(void)
{
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->hurried++;
	SpinLockRelease(&mtm_journal->mutex);
	mtm_journal_wake_readers();
	ConditionVariableBroadcast(&mtm_journal->hurry);
}

static bool
is_hurried(void)
{
	bool		hurried;

	SpinLockAcquire(&mtm_journal->mutex);
	hurried = mtm_journal->hurried != hurried_read || mtm_journal->closed_by != 0;
	SpinLockRelease(&mtm_journal->mutex);
	return hurried;
}

/*
 * Delays the next fetch, so that commits are sent in batches.
 *
 * The overhead of a fetch, on both nodes, equals the cost of dozens of entries.  So after each fetch we
 * sleep, and commits do not wake us.  The delay grows with the number of entries since the previous
 * fetch, and reaches max_send_delay at 200 commits per second.  At lower rates, commits are sent almost
 * immediately.
 */
static void
let_gather(void)
{
	TimestampTz until = TimestampTzPlusMilliseconds(read_at, Min((int64) gathered * GATHER_MS, max_send_delay));
	long		left;

	ConditionVariablePrepareToSleep(&mtm_journal->hurry);
	while (!is_hurried() && (left = TimestampDifferenceMilliseconds(mtm_steady_time(), until)) > 0)
		mtm_wait(left, MTM_WAIT_IDLE,.cv = &mtm_journal->hurry);
	ConditionVariableCancelSleep();
}

/*
 * Procedure wait_for_news(node int, wait_ms int)
 *
 * Waits until there is something new since this session last read the journal, or until the timeout.
 */
Datum
mtm_wait_for_news(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	int64		until_ms = (int64) mtm_lease_clock_ms() + PG_GETARG_INT32(1);

	mtm_require_loaded();
	mtm_require_member();
	if (node < 1 || node > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("there is no node %d", node)));

	/* Commit to release our snapshot, which would hold back pruning and VACUUM while we wait */
	if (SPI_connect_ext(SPI_OPT_NONATOMIC) != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	SPI_commit();
	SPI_finish();

	let_gather();
	PG_ENSURE_ERROR_CLEANUP(stop_waiting, Int32GetDatum(node));
	{
		long		left;

		start_waiting(node);
		while (pg_atomic_read_u64(&mtm_journal->news) == news_read &&
			   (left = (long) (until_ms - (int64) mtm_lease_clock_ms())) > 0)
		{
			if (mtm_server_is_stopping())
				ereport(ERROR,
						(errcode(ERRCODE_CANNOT_CONNECT_NOW),
						 errmsg("the server is shutting down")));
			mtm_wait(left, MTM_WAIT_IDLE);
		}
	}
	PG_END_ENSURE_ERROR_CLEANUP(stop_waiting, Int32GetDatum(node));
	stop_waiting(0, Int32GetDatum(node));
	PG_RETURN_VOID();
}

void
mtm_journal_read_init(void)
{
	DefineCustomIntVariable("multimaster.max_send_delay",
							"Sets how long a busy node may batch commits before sending them to the other nodes.",
							"Applies to asynchronous clusters.  0 sends each commit immediately.",
							&max_send_delay, 100, 0, 1000, PGC_SIGHUP, GUC_UNIT_MS, NULL, NULL, NULL);
}
