/*-------------------------------------------------------------------------
 *
 * scan.c
 *		A throttled table scan that does not block DDL.
 *
 * The scan proceeds in steps of about STEP_MS, and unlocks the table between them
 * (V1).  It can resume at a TID because rows that the mark sees stay in place as long
 * as the table keeps its file, which is checked each time it is opened (V3).
 *
 * The executor is not involved, so row security and rules do not apply, and a node
 * that is closed to clients can be read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/detoast.h"
#include "access/heapam.h"
#include "executor/instrument.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "scan.h"

#define STEP_MS			20
/* Limits a step through pages without visible rows */
#define STEP_BLOCKS		1024
/* The clock is read after this many bytes of rows */
#define CLOCK_BYTES		8192
/* Lower limit for the number of steps per second of a throttled scan */
#define THROTTLED_STEPS 4

typedef struct TableScan
{
	const MtmScan *scan;
	Snapshot	snapshot;
	MemoryContext row_context;

	/* Heap blocks, or elements of tids[] for a slice */
	uint32		next;
	uint32		end;
	OffsetNumber done_offset;	/* within the next block */
	ItemPointer tids;

	/* The current step */
	TimestampTz deadline;
	int64		max_bytes;
	int64		bytes;
	int64		clock_at_bytes;
} TableScan;

static int64
stored_size(TupleTableSlot *row)
{
	HeapTuple	tuple = ExecFetchSlotHeapTuple(row, false, NULL);
	int64		size = tuple->t_len;

	for (int i = 0; HeapTupleHasExternal(tuple) && i < row->tts_nvalid; i++)
	{
		if (!row->tts_isnull[i] && TupleDescAttr(row->tts_tupleDescriptor, i)->attlen == -1 &&
			VARATT_IS_EXTERNAL_ONDISK(DatumGetPointer(row->tts_values[i])))
			size += toast_datum_size(row->tts_values[i]);
	}
	return size;
}

static void
visit_row(TableScan *state, MtmScanTable *table)
{
	int			flags = state->snapshot == SnapshotAny ? mtm_mark_visibility(table->rel, table->row) : MTM_ROW_PRESENT;

	CHECK_FOR_INTERRUPTS();
	if (flags == 0)
		return;
	slot_getallattrs(table->row);
	state->bytes += stored_size(table->row);
	MemoryContextSwitchTo(state->row_context);
	state->scan->visit(table, flags, state->scan->arg);
	MemoryContextSwitchTo(table->context);
	MemoryContextReset(state->row_context);
}

static bool
step_is_over(TableScan *state)
{
	if (state->bytes < state->clock_at_bytes)
		return false;
	state->clock_at_bytes = state->bytes + CLOCK_BYTES;
	return state->bytes >= state->max_bytes || mtm_steady_time() >= state->deadline;
}

static void
heap_step(TableScan *state, MtmScanTable *table)
{
	TableScanDesc scan = table_beginscan_strat(table->rel, state->snapshot, 0, NULL, true, false);
	BlockNumber first = state->next;
	OffsetNumber skip = state->done_offset;

	/* VACUUM may have removed empty pages at the end */
	state->end = Min(state->end, ((HeapScanDesc) scan)->rs_nblocks);
	if (first >= state->end)
	{
		table_endscan(scan);
		return;
	}
	state->next += Min(state->end - first, STEP_BLOCKS);
	state->done_offset = InvalidOffsetNumber;
	heap_setscanlimits(scan, first, state->next - first);
	while (table_scan_getnextslot(scan, ForwardScanDirection, table->row))
	{
		BlockNumber block = ItemPointerGetBlockNumber(&table->row->tts_tid);
		OffsetNumber offset = ItemPointerGetOffsetNumber(&table->row->tts_tid);

		if (block == first && offset <= skip)
			continue;
		visit_row(state, table);
		if (step_is_over(state))
		{
			state->next = block;
			state->done_offset = offset;
			break;
		}
	}
	ExecClearTuple(table->row);
	table_endscan(scan);
}

static void
slice_step(TableScan *state, MtmScanTable *table)
{
	IndexFetchTableData *fetch = table_index_fetch_begin(table->rel);
	BlockNumber n_blocks = RelationGetNumberOfBlocks(table->rel);

	while (state->next < state->end)
	{
		ItemPointerData tid = state->tids[state->next++];
		bool		more = false;

		/* VACUUM may have removed the page of a dead entry */
		if (ItemPointerGetBlockNumber(&tid) >= n_blocks)
			continue;
		do
		{
			if (table_index_fetch_tuple(fetch, &tid, state->snapshot, table->row, &more, NULL))
				visit_row(state, table);
		} while (more);

		/* each entry can cost a random read, so always look at the clock */
		state->clock_at_bytes = 0;
		if (step_is_over(state))
			break;
	}
	ExecClearTuple(table->row);
	table_index_fetch_end(fetch);
}

/* Sleeps until the bytes of a step are paid for.  Less than a millisecond is carried over. */
static void
throttle(int rate, TimestampTz step_began, int64 bytes)
{
	static TimestampTz paid_at = 0;
	int64		left_ms;

	paid_at = Max(paid_at, step_began) + bytes * USECS_PER_SEC / (rate * INT64CONST(1024));
	while ((left_ms = (paid_at - mtm_steady_time()) / 1000) > 0)
		mtm_wait(Min(left_ms, MTM_PROGRESS_MS), MTM_WAIT_VERIFY);
}

/* Closes the table */
static void
run_step(TableScan *state, MtmScanTable *table)
{
	int			rate = state->scan->rate;
	TimestampTz began = mtm_steady_time();
	int64		blocks_read = pgBufferUsage.shared_blks_read;

	state->deadline = TimestampTzPlusMilliseconds(began, STEP_MS);
	state->max_bytes = rate > 0 ? rate * INT64CONST(1024) / THROTTLED_STEPS : PG_INT64_MAX;
	state->bytes = state->clock_at_bytes = 0;
	if (state->tids != NULL)
		slice_step(state, table);
	else
		heap_step(state, table);
	mtm_scan_table_close(table);
	if (rate > 0)
		throttle(rate, began, Max(state->bytes, (pgBufferUsage.shared_blks_read - blocks_read) * BLCKSZ));
}

char *
mtm_scan(const MtmScan *scan)
{
	MtmScanTable *table = mtm_scan_table_open(scan->nspname, scan->relname, true);
	TableScan	state = {.scan = scan};
	TimestampTz reported_at = mtm_steady_time();
	char	   *shape;

	if (table == NULL)
		return NULL;
	shape = MemoryContextStrdup(table->outer_context, table->shape);
	state.snapshot = mtm_mark_has_one_snapshot() ? mtm_verify_snapshot() : SnapshotAny;
	state.row_context = AllocSetContextCreate(table->outer_context, "multimaster row", ALLOCSET_DEFAULT_SIZES);
	if (scan->start != NULL || scan->stop != NULL)
	{
		int			n_tids;

		state.tids = mtm_key_range_tids(table, scan->start, scan->stop, &n_tids);
		state.end = n_tids;
	}
	else
		state.end = RelationGetNumberOfBlocks(table->rel);

	for (;;)
	{
		run_step(&state, table);
		if (state.next >= state.end)
			break;
		if (TimestampDifferenceExceeds(reported_at, mtm_steady_time(), MTM_PROGRESS_MS))
		{
			ereport(NOTICE,
					(errmsg_internal(MTM_PROGRESS_PREFIX "%f", (double) state.next / state.end)));
			reported_at = mtm_steady_time();
		}
		table = mtm_scan_table_open(scan->nspname, scan->relname, false);
		if (strcmp(table->shape, shape) != 0)
			mtm_raise_table_changed();
	}
	MemoryContextDelete(state.row_context);
	return shape;
}
