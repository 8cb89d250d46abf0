/*-------------------------------------------------------------------------
 *
 * lookup.c
 *		Find the row that an update, delete or lock names.
 *
 * All runs in the executor's query context: index access methods keep what they
 * learn on the way (nbtree: the list of killed items) in the context of the
 * call, for as long as the scan lives.
 *
 * With an identity index: one index scan.  PostgreSQL's own function for this
 * uses a dirty snapshot, which can miss a row that is being updated while the
 * index is read (one version is passed before, the other after it came).  An
 * MVCC snapshot cannot, and rows.c R1 says why it shows the row.  Rows that follow
 * each other in the table need no index (neighbour.c).  If the index has been given up
 * (invalid_index.c), a row that it does not lead to is searched like a whole row, by its key columns.
 *
 * Without: the whole old row travelled.  Rows that are the same as it are
 * preferred to those that are merely equal (numeric 1.0 and 1.00), so that all
 * nodes choose alike; among identical rows any will do that no prepared transaction
 * holds.  The most selective index is used until it has led to too many wrong rows.  After
 * that, or without an index, all searches share one scan of the table (row_hash.c).
 *
 * Unique indexes with expressions, a predicate, or an equality of their own are tried first.  They may
 * miss the row, for instance under other settings than its writer had, so only an identical row counts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/multixact.h"
#include "access/nbtree.h"
#include "access/subtrans.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/twophase.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/pg_am.h"
#include "catalog/pg_index.h"
#include "catalog/pg_statistic.h"
#include "executor/executor.h"
#include "executor/instrument.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/procarray.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/selfuncs.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/typcache.h"

#include "base/compat/index.h"
#include "base/user_code/shield.h"
#include "neighbour.h"
#include "replay.h"

#define KEY_TEXT_MAX	64		/* of one value in a message */
#define CACHE_LINE_BYTES	64	/* PG_CACHE_LINE_SIZE is an upper bound */

/* An index search is selective if it reads no more than this many entries */
#define SELECTIVE_ENTRIES	16
/* The excess of all searches may add up to this fraction of the table's rows */
#define INDEX_COST_FRACTION 4
/* Assumed for a table without statistics */
#define ROWS_PER_BLOCK		20

/* ---- the index ---- */

/*
 * A btree index that can narrow the search for a whole row: its first columns
 * are plain columns whose equality is the type's own.  Returns how many.
 */
static int
usable_key_columns(Relation index, Relation rel)
{
	Form_pg_index form = index->rd_index;
	int			n;

	if (!form->indisvalid || index->rd_rel->relam != BTREE_AM_OID ||
		!heap_attisnull(index->rd_indextuple, Anum_pg_index_indpred, NULL))
		return 0;
	for (n = 0; n < IndexRelationGetNumberOfKeyAttributes(index); n++)
	{
		AttrNumber	attno = form->indkey.values[n];
		TypeCacheEntry *type;
		Form_pg_attribute att;

		if (attno <= 0)
			break;
		att = TupleDescAttr(RelationGetDescr(rel), attno - 1);
		if (mtm_type_names_objects(att->atttypid))
			break;
		type = lookup_type_cache(att->atttypid, TYPECACHE_BTREE_OPFAMILY);
		if (type->btree_opf != index->rd_opfamily[n] ||
			index->rd_indcollation[n] != att->attcollation)
			break;
	}
	return n;
}

/* Estimates the fraction of the table that matches a row in the first n columns of the index */
static double
selectivity(Relation index, Relation rel, int n)
{
	const bool	unique = index->rd_index->indisunique && n == IndexRelationGetNumberOfKeyAttributes(index);
	double		matching = 1;
	double		nulls = 0;

	for (int i = 0; i < n; i++)
	{
		HeapTuple	tuple = SearchSysCache3(STATRELATTINH, ObjectIdGetDatum(RelationGetRelid(rel)),
											Int16GetDatum(index->rd_index->indkey.values[i]), BoolGetDatum(false));
		double		distinct = DEFAULT_NUM_DISTINCT;
		double		both_null = 0;

		if (HeapTupleIsValid(tuple))
		{
			Form_pg_statistic stats = (Form_pg_statistic) GETSTRUCT(tuple);

			distinct = stats->stadistinct < 0 ? -stats->stadistinct * rel->rd_rel->reltuples : stats->stadistinct;
			both_null = stats->stanullfrac * stats->stanullfrac;
			ReleaseSysCache(tuple);
		}
		matching *= Max(1 / Max(distinct, 1), both_null);
		nulls = Max(nulls, both_null);
	}
	return unique ? Min(matching, nulls) : matching;
}

static bool
is_unique_btree(Relation index)
{
	return index->rd_index->indisunique && index->rd_index->indisvalid && index->rd_rel->relam == BTREE_AM_OID;
}

static void
open_any_index(MtmTable *table)
{
	List	   *indexes = RelationGetIndexList(table->rel);
	ListCell   *lc;
	double		best = 1;

	foreach(lc, indexes)
	{
		Relation	index = index_open(lfirst_oid(lc), RowExclusiveLock);
		int			n = usable_key_columns(index, table->rel);
		double		matching = selectivity(index, table->rel, n);

		table->has_special_unique |= is_unique_btree(index) && n < IndexRelationGetNumberOfKeyAttributes(index);
		if (n > 0 && (table->index == NULL || matching < best))
		{
			best = matching;
			if (table->index)
				index_close(table->index, NoLock);
			table->index = index;
			table->n_keys = n;
		}
		else
			index_close(index, NoLock);
	}
	list_free(indexes);
}

static void
prepare_lookup(MtmTable *table, bool whole_row)
{
	Oid			indexid = mtm_key_index(table->rel);
	int			i;

	if (OidIsValid(indexid))
	{
		table->index = index_open(indexid, RowExclusiveLock);
		table->index_exact = true;
		table->n_keys = IndexRelationGetNumberOfKeyAttributes(table->index);
	}
	else
	{
		if (!whole_row)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_OBJECT),
					 errmsg("table \"%s.%s\" has no primary key or replica identity index on this node",
							NameStr(table->key.nspname), NameStr(table->key.relname))));
		open_any_index(table);
	}

	for (i = 0; i < table->n_keys; i++)
	{
		table->key_attno[i] = table->index->rd_index->indkey.values[i];
		mtm_init_equality_key(&table->key_scan[i], table->index, i, (Datum) 0, false);
	}
	if (table->index)
		table->scan = mtm_index_beginscan(table->rel, table->index, GetActiveSnapshot(),
										  table->n_keys);
	table->lookup_ready = true;
}

/* A node that does not take a temporal key for the identity yet means exactly the row that it has sent */
static void
begin_lookup(MtmTable *table, const MtmChange *change)
{
	if (!table->lookup_ready)
		prepare_lookup(table, change->rel->whole_row);
	if (table->index != NULL && table->index->rd_rel->relam != BTREE_AM_OID)
		table->index_exact = !change->rel->whole_row;
	ExecClearTuple(table->old_slot);
}

/* Start the scan for this key */
static void
position_scan(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	const MtmChangeValue *values = change->has_old ? change->old_values : change->new_values;
	TupleDesc	desc = RelationGetDescr(table->rel);
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);
	int			i;

	for (i = 0; i < table->n_keys; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, table->key_attno[i] - 1);
		const MtmChangeValue *value = mtm_change_value(link, values, att->attnum);
		ScanKey		key = &table->key_scan[i];
		bool		isnull = true;

		if (value == NULL || value->kind == MTM_VALUE_UNCHANGED || value->kind == MTM_VALUE_ABSENT)
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("key column \"%s\" of table \"%s.%s\" is missing from the replicated change",
							NameStr(att->attname), change->rel->nspname, change->rel->relname)));
		key->sk_argument = mtm_change_datum(value, att, &isnull);
		key->sk_flags = isnull ? (SK_ISNULL | SK_SEARCHNULL) : 0;
	}
	MemoryContextSwitchTo(old);

	/* This entry's snapshot; the scan was opened with an earlier one */
	table->scan->xs_snapshot = GetActiveSnapshot();
	index_rescan(table->scan, table->key_scan, table->n_keys, NULL, 0);
}

/*
 * To prune a page PostgreSQL goes through all its rows, and waits for the memory of each in
 * turn.  This has the processor fetch them together.  The buffer must not be pinned, which
 * would prevent the pruning; should it get another page meanwhile, nothing is lost.
 */
static void
fetch_into_processor(Relation rel, ItemPointer tid)
{
	Buffer		buffer = PrefetchBuffer(rel, MAIN_FORKNUM, ItemPointerGetBlockNumber(tid)).recent_buffer;

	if (buffer <= InvalidBuffer)
		return;
	for (int at = 0; at < BLCKSZ; at += CACHE_LINE_BYTES)
		__builtin_prefetch(BufferBlocks + (Size) (buffer - 1) * BLCKSZ + at, 0, 2);
}

/* The index of a temporal key can be lossy */
static bool
has_scan_key(MtmTable *table)
{
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);
	bool		equal = true;

	for (int i = 0; equal && i < table->n_keys; i++)
	{
		ScanKey		key = &table->key_scan[i];
		bool		isnull;
		const Datum value = slot_getattr(table->old_slot, table->key_attno[i], &isnull);

		equal = !isnull && DatumGetBool(FunctionCall2Coll(&key->sk_func, key->sk_collation, value, key->sk_argument));
	}
	MemoryContextSwitchTo(old);
	return equal;
}

/* As index_getnext_slot(), for a snapshot that shows one version of a row at most */
static bool
find_by_key(MtmTable *table)
{
	ItemPointer tid;
	bool		found = false;

	/* its operator class may be why it was given up */
	if (!table->index->rd_index->indisvalid && mtm_index_runs_user_code(table->index))
		return false;
	mtm_failing_index_enter(table->index);
	while (!found && (tid = index_getnext_tid(table->scan, ForwardScanDirection)) != NULL)
	{
		const int64 wal_records = pgWalUsage.wal_records;
		const int64 blocks_read = pgBufferUsage.shared_blks_read;

		if (table->prunes)
			fetch_into_processor(table->rel, tid);
		found = index_fetch_heap(table->scan, table->old_slot) && (!table->scan->xs_recheck || has_scan_key(table));
		table->prunes = pgWalUsage.wal_records != wal_records && pgBufferUsage.shared_blks_read == blocks_read;
	}
	mtm_failing_index_leave();
	return found;
}

/* ---- whole rows ---- */

typedef struct WholeRow
{
	int			natts;
	bool		shares;			/* it is only to be locked, FOR SHARE */
	bool	   *compare;		/* this column travelled */
	bool	   *names;			/* mtm_type_names_objects(): may be another one */
	Datum	   *values;
	bool	   *isnull;
	List	  **all;			/* if not NULL, identical rows are collected here */
	MemoryContext temp;			/* for one comparison */
	int			best;			/* the best match so far, or 0 */
	ItemPointerData best_tid;
} WholeRow;

static void
prepare_whole_row(WholeRow *row, MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleDesc	desc = RelationGetDescr(table->rel);
	const MtmChangeValue *values = change->has_old ? change->old_values : change->new_values;
	int			i;

	row->natts = desc->natts;
	row->shares = change->kind == MTM_CHANGE_LOCK && change->lock_mode <= LockTupleShare;
	row->compare = palloc0(sizeof(bool) * desc->natts);
	row->names = palloc0(sizeof(bool) * desc->natts);
	row->values = palloc0(sizeof(Datum) * desc->natts);
	row->isnull = palloc0(sizeof(bool) * desc->natts);
	for (i = 0; i < desc->natts; i++)
	{
		const MtmChangeValue *value;

		if (link->source[i] < 0 || (!change->rel->whole_row && !change->rel->key[link->source[i]]))
			continue;
		value = &values[link->source[i]];
		if (value->kind == MTM_VALUE_ABSENT || value->kind == MTM_VALUE_UNCHANGED)
			continue;
		row->compare[i] = true;
		row->names[i] = mtm_type_names_objects(TupleDescAttr(desc, i)->atttypid);
		row->values[i] = mtm_change_datum(value, TupleDescAttr(desc, i), &row->isnull[i]);
	}
}

/*
 * How well a row fits; 0: it is another one.  What names an object may differ between
 * nodes in any way (value_format.c).  So all other columns come first: whatever is
 * chosen among rows that have the same in these, all nodes keep the same in them.
 */
#define BEST_ROW		7		/* the same, and no prepared transaction's */
#define SAME_ROW		6
#define SAME_VALUES		4		/* else some are merely equal */

/* It runs without a process.  Asked twice, for one that has just ended has none either */
static bool
is_prepared(TransactionId xid)
{
	return TransactionIdIsInProgress(xid) && BackendXidGetPid(SubTransGetTopmostTransaction(xid)) == 0 &&
		TransactionIdIsInProgress(xid);
}

/*
 * The origin has taken one of identical rows that no prepared transaction holds, so there
 * is such a one here.  To wait for another one would be for ever.
 */
static bool
is_held(const WholeRow *row, TupleTableSlot *slot)
{
	HeapTupleHeader header = ExecFetchSlotHeapTuple(slot, false, NULL)->t_data;
	Buffer		buffer = ((BufferHeapTupleTableSlot *) slot)->buffer;
	MultiXactMember *members;
	TransactionId xmax;
	uint16		infomask;
	bool		held = false;
	int			n;

	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	xmax = HeapTupleHeaderGetRawXmax(header);
	infomask = header->t_infomask;
	LockBuffer(buffer, BUFFER_LOCK_UNLOCK);
	if ((infomask & HEAP_XMAX_INVALID) != 0 || (row->shares && HEAP_XMAX_IS_SHR_LOCKED(infomask)))
		return false;
	if ((infomask & HEAP_XMAX_IS_MULTI) == 0)
		return is_prepared(xmax);
	n = GetMultiXactIdMembers(xmax, &members, HEAP_LOCKED_UPGRADED(infomask), HEAP_XMAX_IS_LOCKED_ONLY(infomask));
	for (int i = 0; i < n && !held; i++)
		held = is_prepared(members[i].xid);
	return held;
}

/*
 * Images of one value may differ where it travels as text: those of a composite type
 * have the columns that it had when they were made.
 */
static int
compare_whole_row(const WholeRow *row, TupleTableSlot *slot)
{
	TupleDesc	desc = slot->tts_tupleDescriptor;
	int			values = SAME_VALUES;
	int			names = SAME_ROW - SAME_VALUES;
	int			i;

	slot_getallattrs(slot);
	for (i = 0; i < row->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		TypeCacheEntry *type;
		bool		has_equality;

		if (!row->compare[i])
			continue;
		if (row->isnull[i] != slot->tts_isnull[i])
			return 0;
		if (row->isnull[i] ||
			datum_image_eq(row->values[i], slot->tts_values[i], att->attbyval, att->attlen))
			continue;
		if (row->names[i])
		{
			names = Min(names, mtm_same_objects(att->atttypid, row->values[i],
												slot->tts_values[i]) ? 1 : 0);
			continue;
		}
		type = lookup_type_cache(att->atttypid, TYPECACHE_EQ_OPR_FINFO);
		has_equality = OidIsValid(type->eq_opr_finfo.fn_oid);
		if (has_equality &&
			!DatumGetBool(FunctionCall2Coll(&type->eq_opr_finfo, att->attcollation,
											row->values[i], slot->tts_values[i])))
			return 0;
		if (mtm_same_value(att->atttypid, row->values[i], slot->tts_values[i]))
			continue;
		/* an earlier release may have sent the row as text */
		if (!has_equality && !mtm_same_text(att->atttypid, row->values[i], slot->tts_values[i]))
			return 0;
		values = 1;
	}
	if (values + names == SAME_ROW && (max_prepared_xacts == 0 || !is_held(row, slot)))
		return BEST_ROW;
	return values + names;
}

bool
mtm_lookup_is_held(TupleTableSlot *slot)
{
	const WholeRow row = {.shares = false};

	return max_prepared_xacts > 0 && is_held(&row, slot);
}

static void
collect(List **all, const TupleTableSlot *slot)
{
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);
	ItemPointer tid = palloc(sizeof(*tid));

	*tid = slot->tts_tid;
	*all = lappend(*all, tid);
	MemoryContextSwitchTo(old);
}

/* Considers a candidate.  Returns true if there can be no better one. */
static bool
visit_row(void *arg, TupleTableSlot *slot)
{
	WholeRow   *row = arg;
	MemoryContext old = MemoryContextSwitchTo(row->temp);
	int			match = compare_whole_row(row, slot);

	MemoryContextSwitchTo(old);
	MemoryContextReset(row->temp);
	if (row->all != NULL)
	{
		if (match >= SAME_ROW)
			collect(row->all, slot);
	}
	else if (match > row->best)
	{
		row->best = match;
		row->best_tid = slot->tts_tid;
	}
	return row->best == BEST_ROW;
}

static bool
has_valid_index(const MtmTable *table)
{
	return table->index != NULL && table->index->rd_index->indisvalid;
}

static uint64
index_cost_limit(Relation rel)
{
	const Form_pg_class form = rel->rd_rel;
	const double density = form->relpages > 0 && form->reltuples > 0 ? form->reltuples / form->relpages : ROWS_PER_BLOCK;

	return (uint64) (Max(density / INDEX_COST_FRACTION, 1) * RelationGetNumberOfBlocks(rel));
}

/* Returns false if the index has become too expensive, which then holds for the rest of the transaction */
static bool
search_index(MtmTable *table, MtmTableLink *link, const MtmChange *change, WholeRow *row)
{
	uint64	   *cost = mtm_row_hash_index_cost(table->rel);
	uint64		limit = 0;
	uint64		entries = 0;

	if (*cost == PG_UINT64_MAX)
		return false;
	position_scan(table, link, change);
	/* count entries, not rows: those that we have deleted cost as much as the others */
	while (index_getnext_tid(table->scan, ForwardScanDirection) != NULL)
	{
		CHECK_FOR_INTERRUPTS();
		if (index_fetch_heap(table->scan, table->old_slot) && visit_row(row, table->old_slot))
			break;
		if (++entries == SELECTIVE_ENTRIES)
			limit = index_cost_limit(table->rel);
		else if (entries > SELECTIVE_ENTRIES && ++*cost > limit)
		{
			*cost = PG_UINT64_MAX;
			return false;
		}
	}
	return true;
}

/* The row to be found is the scan tuple of the table's expression context */
static void
search_unique_index(MtmTable *table, Relation index, IndexInfo *info, WholeRow *row)
{
	ExprContext *context = GetPerTupleExprContext(table->estate);
	const int	n_keys = IndexRelationGetNumberOfKeyAttributes(index);
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];
	ScanKeyData keys[INDEX_MAX_KEYS];
	IndexScanDesc scan;

	if (!ExecQual(info->ii_PredicateState, context))
		return;
	FormIndexDatum(info, context->ecxt_scantuple, table->estate, values, isnull);
	for (int i = 0; i < n_keys; i++)
		mtm_init_equality_key(&keys[i], index, i, values[i], isnull[i]);
	scan = mtm_index_beginscan(table->rel, index, GetActiveSnapshot(), n_keys);
	index_rescan(scan, keys, n_keys, NULL, 0);
	/* any number of rows can have a null key */
	for (int n = 0; n < SELECTIVE_ENTRIES && index_getnext_slot(scan, ForwardScanDirection, table->old_slot); n++)
	{
		if (visit_row(row, table->old_slot))
			break;
	}
	index_endscan(scan);
}

/* Returns whether one of the table's unique indexes has led to an identical row */
static bool
search_unique_indexes(MtmTable *table, WholeRow *row)
{
	const ResultRelInfo *relinfo = table->relinfo;
	TupleTableSlot *wanted;
	MemoryContext old;

	/* the origin may not have evaluated the expressions, so they may be what has failed */
	if (!table->has_special_unique || mtm_tables_have_failed())
		return false;
	mtm_table_open_indexes(table);
	old = MemoryContextSwitchTo(mtm_change_context);
	wanted = MakeSingleTupleTableSlot(RelationGetDescr(table->rel), &TTSOpsVirtual);
	for (int i = 0; i < row->natts; i++)
	{
		wanted->tts_values[i] = row->values[i];
		wanted->tts_isnull[i] = row->isnull[i] || !row->compare[i];
	}
	GetPerTupleExprContext(table->estate)->ecxt_scantuple = ExecStoreVirtualTuple(wanted);
	for (int i = 0; i < relinfo->ri_NumIndices && row->best != BEST_ROW; i++)
	{
		if (!is_unique_btree(relinfo->ri_IndexRelationDescs[i]) || !relinfo->ri_IndexRelationInfo[i]->ii_ReadyForInserts)
			continue;
		mtm_failing_index_enter(relinfo->ri_IndexRelationDescs[i]);
		search_unique_index(table, relinfo->ri_IndexRelationDescs[i], relinfo->ri_IndexRelationInfo[i], row);
		mtm_failing_index_leave();
	}
	ExecDropSingleTupleTableSlot(wanted);
	MemoryContextSwitchTo(old);
	if (row->best != BEST_ROW)
		row->best = 0;
	return row->best == BEST_ROW;
}

static void
search_hash(MtmTable *table, WholeRow *row)
{
	bool	   *use = MemoryContextAlloc(mtm_change_context, sizeof(bool) * row->natts);
	const MtmRowSearch search = {.use = use,.values = row->values,.isnull = row->isnull,
	.all = row->all != NULL,.visit = visit_row,.arg = row};

	for (int i = 0; i < row->natts; i++)
		use[i] = row->compare[i] && !row->names[i];
	mtm_row_hash_search(table->rel, table->old_slot, &search);
}

/* The last resort, for what the hash cannot find (row_hash.c, H1 and H3) */
static void
search_exhaustively(MtmTable *table, MtmTableLink *link, const MtmChange *change, WholeRow *row)
{
	TupleTableSlot *slot = table->old_slot;

	if (has_valid_index(table))
	{
		position_scan(table, link, change);
		while (index_getnext_slot(table->scan, ForwardScanDirection, slot) && !visit_row(row, slot))
			CHECK_FOR_INTERRUPTS();
	}
	else
	{
		TableScanDesc scan = table_beginscan(table->rel, GetActiveSnapshot(), 0, NULL);

		while (table_scan_getnextslot(scan, ForwardScanDirection, slot) && !visit_row(row, slot))
			CHECK_FOR_INTERRUPTS();
		ExecClearTuple(slot);
		table_endscan(scan);
	}
	/* the hash is out of date, and probably lacks other rows too */
	if (row->best == BEST_ROW)
		mtm_row_hash_discard();
}

static bool
find_whole_row(MtmTable *table, MtmTableLink *link, const MtmChange *change, List **all)
{
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);
	WholeRow	row = {.all = all};

	row.temp = AllocSetContextCreate(mtm_change_context, "whole row comparison", ALLOCSET_SMALL_SIZES);
	prepare_whole_row(&row, table, link, change);
	MemoryContextSwitchTo(old);

	/* A repair avoids indexes, which may be what is damaged.  It is applied alone, so its hash is complete. */
	if (all != NULL)
		search_hash(table, &row);
	else if (!search_unique_indexes(table, &row) && (!has_valid_index(table) || !search_index(table, link, change, &row)))
	{
		/* each of many short runs would scan the table */
		mtm_replay_require_order("the table has no selective index");
		/* an inexact match from an abandoned search must not keep us from looking further */
		row.best = 0;
		search_hash(table, &row);
		if (row.best == 0)
			search_exhaustively(table, link, change, &row);
	}
	if (row.best < SAME_ROW)
		mtm_replay_require_order("the table has no identical row");
	MemoryContextDelete(row.temp);
	ExecClearTuple(table->old_slot);
	return row.best > 0 &&
		table_tuple_fetch_row_version(table->rel, &row.best_tid, GetActiveSnapshot(), table->old_slot);
}

/* ---- */

/*
 * The row is held by a local transaction?  Then abort that now instead of after
 * the first wait.  Only a hint: the header is read without a lock, and what is
 * missed here (multixacts, and key-share locks, which usually do not matter) is
 * met by the lock wait.
 */
static void
clear_row(HeapTuple tuple, const MtmChange *change)
{
	uint16		infomask = tuple->t_data->t_infomask;
	TransactionId xmax;

	if (infomask & (HEAP_XMAX_INVALID | HEAP_XMAX_IS_MULTI | HEAP_XMAX_COMMITTED))
		return;
	if (HEAP_XMAX_IS_KEYSHR_LOCKED(infomask))
		return;
	if (change->kind == MTM_CHANGE_LOCK && change->lock_mode == LockTupleKeyShare &&
		(tuple->t_data->t_infomask2 & HEAP_KEYS_UPDATED) == 0)
		return;					/* nor does it mind changes of other columns */
	if (change->kind == MTM_CHANGE_LOCK && change->lock_mode == LockTupleShare &&
		HEAP_XMAX_IS_SHR_LOCKED(infomask))
		return;					/* readers do not mind each other */
	xmax = HeapTupleHeaderGetRawXmax(tuple->t_data);
	if (!TransactionIdIsNormal(xmax) || TransactionIdIsCurrentTransactionId(xmax) ||
		!TransactionIdIsInProgress(xmax))
		return;
	mtm_clear_xid(xmax);
}

bool
mtm_lookup(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	bool		found = false;

	begin_lookup(table, change);
	if (table->index_exact)
	{
		found = mtm_neighbour_find(table, link, change);
		if (!found)
		{
			position_scan(table, link, change);
			found = find_by_key(table);
		}
		if (found)
			mtm_neighbour_note(&table->run, &table->old_slot->tts_tid);
	}
	if (!found && !(table->index_exact && has_valid_index(table)))
		found = find_whole_row(table, link, change, NULL);
	if (found)
	{
		HeapTuple	tuple = ExecFetchSlotHeapTuple(table->old_slot, false, NULL);

		if (TransactionIdEquals(HeapTupleHeaderGetRawXmin(tuple->t_data), GetTopTransactionIdIfAny()))
			mtm_batch_use.rewrites++;
		clear_row(tuple, change);
	}
	return found;
}

List *
mtm_lookup_all(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	List	   *all = NIL;

	begin_lookup(table, change);
	if (table->index_exact && has_valid_index(table))
	{
		position_scan(table, link, change);
		while (find_by_key(table))
			collect(&all, table->old_slot);
	}
	else
		(void) find_whole_row(table, link, change, &all);
	return all;
}

Relation
mtm_lookup_index(MtmTable *table, const MtmChange *change)
{
	MemoryContext old;

	if (change->kind == MTM_CHANGE_INSERT || change->rel->whole_row)
		return NULL;
	old = MemoryContextSwitchTo(table->estate->es_query_cxt);
	if (!table->lookup_ready)
		prepare_lookup(table, false);
	MemoryContextSwitchTo(old);
	return table->index;
}

int
mtm_lookup_ahead(const MtmChange *change)
{
	MtmTableLink *link;
	MtmTable   *table = mtm_table_open(change, &link);
	const MtmChangeValue *key[INDEX_MAX_KEYS];
	MemoryContext old = MemoryContextSwitchTo(table->estate->es_query_cxt);
	ItemPointer tid = NULL;

	/* others are read by input functions, which want the writer's rights and settings */
	if (mtm_lookup_index(table, change) != NULL && mtm_prefetch_columns(table->index) == table->n_keys &&
		mtm_binary_key(table, link, change, key))
	{
		position_scan(table, link, change);
		tid = index_getnext_tid(table->scan, ForwardScanDirection);
	}
	MemoryContextSwitchTo(old);
	return tid != NULL && PrefetchBuffer(table->rel, MAIN_FORKNUM, ItemPointerGetBlockNumber(tid)).initiated_io;
}

char *
mtm_lookup_key_text(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleDesc	desc = RelationGetDescr(table->rel);
	const MtmChangeValue *values = change->has_old ? change->old_values : change->new_values;
	StringInfoData names;
	StringInfoData texts;
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);
	int			i;

	initStringInfo(&names);
	initStringInfo(&texts);
	for (i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		const MtmChangeValue *value = mtm_change_value(link, values, att->attnum);
		const char *sep = names.len > 0 ? ", " : "";
		Datum		datum;
		bool		isnull;

		if (value == NULL || value->kind == MTM_VALUE_ABSENT || value->kind == MTM_VALUE_UNCHANGED)
			continue;
		if (!change->rel->whole_row && !change->rel->key[link->source[i]])
			continue;
		appendStringInfo(&names, "%s%s", sep, NameStr(att->attname));
		appendStringInfoString(&texts, sep);
		datum = mtm_change_datum(value, att, &isnull);
		if (isnull)
			appendStringInfoString(&texts, "null");
		else
		{
			Oid			output;
			bool		varlena;
			char	   *text;

			getTypeOutputInfo(att->atttypid, &output, &varlena);
			text = OidOutputFunctionCall(output, datum);
			if (strlen(text) > KEY_TEXT_MAX)
			{
				int			len = pg_mbcliplen(text, strlen(text), KEY_TEXT_MAX);

				appendBinaryStringInfo(&texts, text, len);
				appendStringInfoString(&texts, "...");
			}
			else
				appendStringInfoString(&texts, text);
		}
	}
	MemoryContextSwitchTo(old);
	return psprintf("(%s)=(%s)", names.data, texts.data);
}
