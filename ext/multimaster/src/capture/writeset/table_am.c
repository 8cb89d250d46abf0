/*-------------------------------------------------------------------------
 *
 * table_am.c
 *		Capture of rows and of row locks: heap's table access method callbacks,
 *		wrapped in place.
 *
 * PostgreSQL has no hook at this place.  The routine table of the heap access
 * method is made writable for a moment when the library is loaded, and each
 * callback of interest is replaced by one that calls the original and records
 * what it did.  What writes rows past them is found by unseen.c.
 *
 * T1. The original runs first; only what succeeded is recorded, in the order
 *	   in which it happened.
 * T2. If recording fails, the error aborts the (sub)transaction that did the
 *	   change: nothing is changed without being recorded.
 * T3. The server refuses to start when the table is not what we know: another
 *	   version, callbacks that are not the server's own, no write access.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dlfcn.h>

#include "access/heaptoast.h"
#include "access/tableam.h"
#include "access/transam.h"
#include "access/xact.h"
#include "commands/extension.h"
#include "catalog/namespace.h"
#include "executor/tuptable.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/compat/patch.h"
#include "base/compat/table_am.h"
#include "locks/manager/lock.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "capture.h"

static TableAmRoutine heap;		/* the original */

static void
refuse_to_merge(const MtmRelation *rel)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("cannot replicate changes of table \"%s\" in an asynchronous cluster", rel->relname),
			 errdetail("It has %s.", rel->cannot_merge),
			 errhint("Change the table, or exclude it from replication with mtm.make_table_local().")));
}

/*
 * What to do with a change of this relation; NULL: nothing.  To be called
 * before the change.
 */
static MtmRelation *
before_write(Relation relation)
{
	MtmRelation *rel;

	if (mtm_shielded != NULL)
		mtm_on_shielded_write(relation);
	if (RelationGetRelid(relation) < FirstNormalObjectId)
	{
		mtm_on_catalog_write(relation);
		mtm_unseen_guard_catalog(relation);
		return NULL;
	}
	if (creating_extension || !mtm_capture_active())
		return NULL;

	rel = mtm_relation(relation);
	switch (rel->kind)
	{
		case MTM_RELATION_IGNORED:
			if (rel->key != 0)
				mtm_keys_unsent(rel);
			break;
		case MTM_RELATION_MATVIEW:
			break;
		case MTM_RELATION_LOCAL_LIST:
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot change the list of local tables on one node only"),
					 errhint("Use mtm.make_table_local() and mtm.make_table_replicated().")));
			break;
		case MTM_RELATION_LOCAL:
			mtm_writeset_note_local();
			mtm_keys_unsent(rel);
			break;
		case MTM_RELATION_CAPTURED:
			if (rel->cannot_merge != NULL)
				refuse_to_merge(rel);
			mtm_writeset_begin();
			mtm_on_first_row(relation);
			if (rel->fires_on_apply)
				mtm_writeset_note_more_than_rows();
			/* a reg* value is sent as a name, which DDL can give to another object */
			if (rel->runs_user_code || rel->names_objects)
				mtm_keys_use_definitions(rel);
			if (rel->runs_code || (relation->trigdesc != NULL && mtm_row_settings_tell_role()))
				mtm_writeset_note_path(namespace_search_path);
			return rel;
	}
	return NULL;
}

static MtmRelation *
before_insert(Relation relation)
{
	MtmRelation *rel = before_write(relation);

	if (rel != NULL)
		mtm_on_insert();
	return rel;
}

/* Memory for recording one call; goes away with the caller's on error */
static MemoryContext
begin_record(MemoryContext *old, const MtmRelation *rel, int *settings)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster capture",
												  ALLOCSET_DEFAULT_SIZES);

	*old = MemoryContextSwitchTo(context);
	*settings = rel->text_settings ? mtm_text_settings_begin() : 0;
	return context;
}

/* Keys are computed under the session's own settings, as the index entries are */
static void
restore_settings(int *settings)
{
	mtm_text_settings_end(*settings);
	*settings = 0;
}

static void
end_record(MemoryContext context, MemoryContext old, int settings)
{
	mtm_text_settings_end(settings);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

/* The version of a row at tid, which this transaction has just replaced or written */
static TupleTableSlot *
fetch_version(Relation relation, const MtmRelation *rel, ItemPointer tid)
{
	TupleTableSlot *slot = MakeSingleTupleTableSlot(rel->desc, &TTSOpsBufferHeapTuple);

	if (!heap.tuple_fetch_row_version(relation, tid, SnapshotAny, slot))
		elog(ERROR, "could not read a version of a changed row of table \"%s\"",
			 rel->relname);
	return slot;
}

/* The row that was just written, as the table has it; NULL: TOAST had nothing to do */
static TupleTableSlot *
fetch_stored(Relation relation, const MtmRelation *rel, TupleTableSlot *row)
{
	HeapTuple	tuple;
	bool		is_copy;
	bool		is_toasted;

	if (!rel->has_varlena)
		return NULL;
	tuple = ExecFetchSlotHeapTuple(row, false, &is_copy);
	is_toasted = tuple->t_len > TOAST_TUPLE_THRESHOLD || HeapTupleHasExternal(tuple);
	if (is_copy)
		heap_freetuple(tuple);
	/* without a snapshot PostgreSQL reads nothing that is out of line */
	return is_toasted && ActiveSnapshotSet() ? fetch_version(relation, rel, &row->tts_tid) : NULL;
}

static void
drop_version(TupleTableSlot *slot)
{
	if (slot != NULL)
		ExecDropSingleTupleTableSlot(slot);
}

/* Before the row at tid is locked: if other nodes keep writing it, wait for our turn */
static void
before_lock(Relation relation, const MtmRelation *rel, ItemPointer tid, LockTupleMode mode)
{
	MemoryContext old;
	MemoryContext context;
	TupleTableSlot *row;
	int			settings;
	uint64		key;
	bool		found;

	if (!mtm_row_fence_is_likely(rel->relid) || rel->identity < 0 || mtm_shared->eventual)
		return;
	context = begin_record(&old, rel, &settings);
	row = MakeSingleTupleTableSlot(rel->desc, &TTSOpsBufferHeapTuple);
	found = heap.tuple_fetch_row_version(relation, tid, SnapshotAny, row) && mtm_identity_hash(rel, row, &key);
	ExecDropSingleTupleTableSlot(row);
	end_record(context, old, settings);
	if (found && !mtm_key_set_has(key, mode))
		mtm_row_fence(rel->relid, key, mode, mtm_key_set_has(key, CERT_SHARE));
}

static void
after_lock(TM_Result result)
{
	mtm_row_locks_tried(result == TM_Ok);
	if (result == TM_Updated && IsolationUsesXactSnapshot())
		mtm_row_fence_outdated();
}

/*
 * Asynchronous cluster: the next record is about this row.  What is only inserted needs no key.
 */
static void
record_row(StringInfo change, const MtmRelation *rel, TupleTableSlot *row, const char *verb)
{
	MtmRowKey	key;

	mtm_writeset_count_row();
	if (rel->identity < 0)
	{
		if (verb == NULL)
			return;
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot %s table \"%s\" because it has no key by which the other nodes would find the row",
						verb, rel->relname),
				 errhint("Add a primary key, or a unique constraint on NOT NULL columns.")));
	}
	mtm_row_key(rel, row, &key);
	mtm_encode_version(change, &key);
}

static void
record_inserts(Relation relation, MtmRelation *rel, TupleTableSlot **slots, int n)
{
	const bool	merges = mtm_shared->eventual;
	MemoryContext old;
	int			settings;
	MemoryContext context = begin_record(&old, rel, &settings);
	StringInfoData change;

	initStringInfo(&change);
	mtm_writeset_declare(rel);
	for (int i = 0; i < n; i++)
	{
		TupleTableSlot *stored = fetch_stored(relation, rel, slots[i]);

		resetStringInfo(&change);
		if (merges)
		{
			mtm_on_row_change(relation, NULL, slots[i], false);
			mtm_columns_record_insert(&change, relation, slots[i]);
			record_row(&change, rel, slots[i], NULL);
		}
		mtm_encode_insert(&change, rel, slots[i], stored);
		drop_version(stored);
		mtm_writeset_append(&change);
	}
	restore_settings(&settings);
	for (int i = 0; i < n && !merges; i++)
		mtm_keys_insert(rel, slots[i]);
	end_record(context, old, settings);
}

static void
wrapped_tuple_insert(Relation relation, TupleTableSlot *slot, CommandId cid, int options,
					 struct BulkInsertStateData *bistate)
{
	MtmRelation *rel = before_insert(relation);
	uint64		counted = mtm_unseen_before(relation);

	heap.tuple_insert(relation, slot, cid, options, bistate);
	mtm_unseen_after(relation, counted);
	if (rel != NULL)
		record_inserts(relation, rel, &slot, 1);
}

static void
wrapped_multi_insert(Relation relation, TupleTableSlot **slots, int n, CommandId cid, int options,
					 struct BulkInsertStateData *bistate)
{
	MtmRelation *rel = before_insert(relation);
	uint64		counted = mtm_unseen_before(relation);

	heap.multi_insert(relation, slots, n, cid, options, bistate);
	mtm_unseen_after(relation, counted);
	if (rel != NULL)
		record_inserts(relation, rel, slots, n);
}

/* A speculative insertion is none until it is completed */
static void
wrapped_tuple_insert_speculative(Relation relation, TupleTableSlot *slot, CommandId cid,
								 int options, struct BulkInsertStateData *bistate,
								 uint32 token)
{
	uint64		counted;

	(void) before_insert(relation);
	counted = mtm_unseen_before(relation);
	heap.tuple_insert_speculative(relation, slot, cid, options, bistate, token);
	mtm_unseen_after(relation, counted);
}

static void
wrapped_tuple_complete_speculative(Relation relation, TupleTableSlot *slot, uint32 token,
								   bool succeeded)
{
	MtmRelation *rel = before_write(relation);
	uint64		counted = mtm_unseen_before(relation);

	heap.tuple_complete_speculative(relation, slot, token, succeeded);
	mtm_unseen_after(relation, counted);
	if (rel != NULL && succeeded)
		record_inserts(relation, rel, &slot, 1);
}

/*
 * A row without a key is looked up by all its values anyway.  In an asynchronous cluster the
 * old rows may differ.  Without a snapshot, out-of-line values cannot be read.
 */
static bool
wants_checksum(const MtmRelation *rel)
{
	return mtm_row_checksums && rel->identity >= 0 && !mtm_shared->eventual &&
		(!rel->has_varlena || ActiveSnapshotSet()) && mtm_writeset_try_extend();
}

/*
 * An UPDATE that is replicated as a DELETE and an INSERT must say so.  A concurrent statement
 * on another node would otherwise take the row for deleted, and skip it without an error.
 */
static void
record_delete(StringInfo change, const MtmRelation *rel, TupleTableSlot *old, bool moved)
{
	if (wants_checksum(rel))
		mtm_encode_checked_delete(change, rel, old, moved);
	else if (moved && mtm_writeset_extend())
		mtm_encode_moved(change, rel, old);
	else
		mtm_encode_delete(change, rel, old);
}

static TM_Result
wrapped_tuple_delete(Relation relation, ItemPointer tid, CommandId cid, Snapshot snapshot,
					 Snapshot crosscheck, bool wait, TM_FailureData *tmfd, bool changingPart)
{
	MtmRelation *rel = before_write(relation);
	uint64		counted;
	TM_Result	result;

	if (rel != NULL && wait)
		before_lock(relation, rel, tid, LockTupleExclusive);
	counted = mtm_unseen_before(relation);
	result = heap.tuple_delete(relation, tid, cid, snapshot, crosscheck, wait, tmfd,
							   changingPart);
	mtm_unseen_after(relation, counted);
	after_lock(result);
	if (rel != NULL && result == TM_Ok)
	{
		MemoryContext old_context;
		int			settings;
		MemoryContext context = begin_record(&old_context, rel, &settings);
		TupleTableSlot *old = fetch_version(relation, rel, tid);
		StringInfoData change;

		initStringInfo(&change);
		mtm_writeset_declare(rel);
		if (mtm_shared->eventual)
		{
			record_row(&change, rel, old, "delete from");
			mtm_on_row_change(relation, old, NULL, changingPart);
			record_delete(&change, rel, old, changingPart);
		}
		else
		{
			record_delete(&change, rel, old, changingPart);
			restore_settings(&settings);
			mtm_keys_delete(rel, old);
		}
		mtm_writeset_append(&change);
		ExecDropSingleTupleTableSlot(old);
		end_record(context, old_context, settings);
	}
	return result;
}

/* Does the new row hold a pointer to an out-of-line value? */
static bool
has_external_value(const MtmRelation *rel, TupleTableSlot *slot)
{
	for (int i = 0; rel->has_varlena && i < rel->n_columns; i++)
	{
		bool		isnull;
		Datum		value;

		if (rel->columns[i].typlen != -1)
			continue;
		value = slot_getattr(slot, rel->columns[i].attnum, &isnull);
		if (!isnull && VARATT_IS_EXTERNAL_ONDISK(DatumGetPointer(value)))
			return true;
	}
	return false;
}

/* A row with another key is another row; and a row travels whole, for it may be missing */
static void
record_update_to_merge(Relation relation, MtmRelation *rel, ItemPointer otid, TupleTableSlot *slot,
					   bool key_update, StringInfo change)
{
	bool		needs_old = (key_update && rel->identity >= 0) || rel->has_delta || mtm_merges_by_column(relation, rel) ||
		rel->n_unique > 1 || relation->trigdesc != NULL;
	TupleTableSlot *old = needs_old ? fetch_version(relation, rel, otid) : NULL;
	TupleTableSlot *stored = fetch_stored(relation, rel, slot);

	if (old != NULL && rel->identity >= 0 &&
		mtm_columns_differ(rel, rel->unique[rel->identity].attrs, old, slot))
	{
		record_row(change, rel, old, "update");
		mtm_on_row_change(relation, old, NULL, true);
		record_delete(change, rel, old, true);
		/* What the hook appends must directly precede its change */
		mtm_writeset_append(change);
		resetStringInfo(change);
		mtm_on_row_change(relation, NULL, slot, false);
		record_row(change, rel, slot, "update");
		mtm_encode_insert(change, rel, slot, stored);
	}
	else
	{
		if (old != NULL)
			mtm_on_row_change(relation, old, slot, false);
		mtm_columns_record_update(change, relation, old, slot);
		record_row(change, rel, slot, "update");
		if (rel->has_delta)
			mtm_delta_check(rel, old, slot);
		mtm_encode_update(change, rel, old, slot, stored, rel->has_delta);
	}
	drop_version(stored);
	drop_version(old);
}

static void
record_update(Relation relation, MtmRelation *rel, ItemPointer otid, TupleTableSlot *slot,
			  bool key_update, bool indexes_updated)
{
	MemoryContext old_context;
	int			settings;
	MemoryContext context = begin_record(&old_context, rel, &settings);
	TupleTableSlot *old = NULL;
	TupleTableSlot *stored;
	StringInfoData change;
	bool		send_old = false;
	bool		checksum = wants_checksum(rel);
	bool		keys_touched;

	initStringInfo(&change);
	mtm_writeset_declare(rel);
	if (mtm_shared->eventual)
	{
		record_update_to_merge(relation, rel, otid, slot, key_update, &change);
		mtm_writeset_append(&change);
		end_record(context, old_context, settings);
		return;
	}

	/* HOT: no index, and hence no key, was touched */
	keys_touched = rel->identity < 0 || key_update || (indexes_updated && rel->n_unique > 1);
	if (checksum || keys_touched || rel->names_objects || has_external_value(rel, slot))
		old = fetch_version(relation, rel, otid);
	if (rel->identity < 0)
		send_old = true;
	else if (key_update)
		send_old = mtm_columns_differ(rel, rel->unique[rel->identity].attrs, old, slot);

	stored = fetch_stored(relation, rel, slot);
	if (checksum)
		mtm_encode_checked_update(&change, rel, old, slot, stored, send_old);
	else
		mtm_encode_update(&change, rel, old, slot, stored, send_old);
	drop_version(stored);
	restore_settings(&settings);
	mtm_keys_update(rel, keys_touched ? old : NULL, slot, key_update);
	mtm_writeset_append(&change);
	drop_version(old);
	end_record(context, old_context, settings);
}

static TM_Result
wrapped_tuple_update(Relation relation, ItemPointer otid, TupleTableSlot *slot, CommandId cid,
					 Snapshot snapshot, Snapshot crosscheck, bool wait, TM_FailureData *tmfd,
					 LockTupleMode *lockmode, MtmUpdateIndexes *update_indexes)
{
	MtmRelation *rel = before_write(relation);
	uint64		counted;
	TM_Result	result;

	/* whether a key changes is not known yet: row_fence.c, F7 */
	if (rel != NULL && wait)
		before_lock(relation, rel, otid, LockTupleNoKeyExclusive);
	counted = mtm_unseen_before(relation);
	result = heap.tuple_update(relation, otid, slot, cid, snapshot, crosscheck, wait, tmfd,
							   lockmode, update_indexes);
	mtm_unseen_after(relation, counted);
	after_lock(result);
	if (rel != NULL && result == TM_Ok)
		record_update(relation, rel, otid, slot, *lockmode == LockTupleExclusive,
					  mtm_unique_indexes_updated(*update_indexes));
	return result;
}

void
mtm_capture_repair(Relation relation, ItemPointer old_tid, ItemPointer new_tid, bool moved)
{
	MtmRelation *rel = mtm_relation(relation);
	TupleTableSlot *row = fetch_version(relation, rel, new_tid != NULL ? new_tid : old_tid);

	Assert(mtm_am_merging && rel->identity >= 0);
	if (rel->runs_code)
		mtm_writeset_note_path(namespace_search_path);
	if (old_tid == NULL)
		record_inserts(relation, rel, &row, 1);
	else if (new_tid != NULL)
		record_update(relation, rel, old_tid, row, false, true);
	else
	{
		MemoryContext old_context;
		int			settings;
		MemoryContext context = begin_record(&old_context, rel, &settings);
		StringInfoData change;

		initStringInfo(&change);
		mtm_writeset_declare(rel);
		record_row(&change, rel, row, "delete from");
		mtm_on_row_change(relation, row, NULL, moved);
		record_delete(&change, rel, row, moved);
		mtm_writeset_append(&change);
		end_record(context, old_context, settings);
	}
	drop_version(row);
}

/* NULL: locks of its rows concern no other node */
static MtmRelation *
with_certified_locks(Relation relation)
{
	MtmRelation *rel;

	if (RelationGetRelid(relation) < FirstNormalObjectId || creating_extension || !mtm_capture_active() ||
		mtm_shared->eventual)
		return NULL;
	rel = mtm_relation(relation);
	return rel->kind == MTM_RELATION_CAPTURED ? rel : NULL;
}

static TM_Result
wrapped_tuple_lock(Relation relation, ItemPointer tid, Snapshot snapshot, TupleTableSlot *slot,
				   CommandId cid, LockTupleMode mode, LockWaitPolicy wait_policy, uint8 flags,
				   TM_FailureData *tmfd)
{
	MtmRelation *rel = with_certified_locks(relation);
	TM_Result	result;

	if (rel != NULL && wait_policy == LockWaitBlock)
		before_lock(relation, rel, tid, mode);
	result = heap.tuple_lock(relation, tid, snapshot, slot, cid, mode, wait_policy, flags, tmfd);
	after_lock(result);
	/* as it is after the wait */
	rel = result == TM_Ok ? with_certified_locks(relation) : NULL;
	if (rel != NULL)
	{
		MemoryContext old;
		int			settings;
		MemoryContext context = begin_record(&old, rel, &settings);

		mtm_keys_lock(rel, slot, mode);
		end_record(context, old, settings);
	}
	return result;
}

static void
wrapped_set_new_file(Relation relation, const MtmRelFile *newfile, char persistence,
					 TransactionId *freezeXid, MultiXactId *minmulti)
{
	mtm_on_new_file(relation);
	mtm_unseen_truncated(relation);
	heap.mtm_am_set_new_file(relation, newfile, persistence, freezeXid, minmulti);
}

static double
wrapped_index_build_range_scan(Relation relation, Relation index, struct IndexInfo *info,
							   bool allow_sync, bool anyvisible, bool progress,
							   BlockNumber start, BlockNumber n_blocks,
							   IndexBuildCallback callback, void *state, TableScanDesc scan)
{
	mtm_on_index_fill(index, info);
	return heap.index_build_range_scan(relation, index, info, allow_sync, anyvisible, progress,
									   start, n_blocks, callback, state, scan);
}

static void
wrapped_nontransactional_truncate(Relation relation)
{
	if (mtm_shielded != NULL)
		mtm_on_shielded_write(relation);
	mtm_on_new_file(relation);
	mtm_unseen_truncated(relation);
	heap.relation_nontransactional_truncate(relation);
}

/* ---- start ---- */

/* The object file that an address belongs to */
static void *
object_of(const void *address)
{
	Dl_info		info;

	return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

static void
check_server(const TableAmRoutine *routine)
{
	const char *version = GetConfigOption("server_version_num", false, false);
	void	   *server = object_of((const void *) GetHeapamTableAmRoutine);
	const void *callbacks[] = {
		routine->tuple_insert, routine->tuple_insert_speculative,
		routine->tuple_complete_speculative, routine->multi_insert, routine->tuple_delete,
		routine->tuple_update, routine->tuple_lock, routine->tuple_fetch_row_version,
		routine->mtm_am_set_new_file, routine->relation_nontransactional_truncate,
		routine->index_build_range_scan
	};

	if (atoi(version) / 10000 != PG_VERSION_NUM / 10000)
		mtm_patch_refuse(psprintf("The server is PostgreSQL %d, the library was built for %d.",
						atoi(version) / 10000, PG_VERSION_NUM / 10000),
			   "Install the package of multimaster for this version of PostgreSQL.");
	if (!IsA(routine, TableAmRoutine))
		mtm_patch_refuse("The heap access method's routine table has an unknown form.",
			   "Install a version of multimaster that knows this version of PostgreSQL.");
	for (size_t i = 0; i < lengthof(callbacks); i++)
	{
		if (callbacks[i] == NULL || server == NULL || object_of(callbacks[i]) != server)
			mtm_patch_refuse("Another library has replaced callbacks of the heap access method.",
				   "Remove that library from shared_preload_libraries.");
	}
}

static void
install(TableAmRoutine *routine)
{
	routine->tuple_insert = wrapped_tuple_insert;
	routine->tuple_insert_speculative = wrapped_tuple_insert_speculative;
	routine->tuple_complete_speculative = wrapped_tuple_complete_speculative;
	routine->multi_insert = wrapped_multi_insert;
	routine->tuple_delete = wrapped_tuple_delete;
	routine->tuple_update = wrapped_tuple_update;
	routine->tuple_lock = wrapped_tuple_lock;
	routine->mtm_am_set_new_file = wrapped_set_new_file;
	routine->index_build_range_scan = wrapped_index_build_range_scan;
	routine->relation_nontransactional_truncate = wrapped_nontransactional_truncate;
}

static void
wrap(const TableAmRoutine *routine)
{
	TableAmRoutine changed = *routine;

	heap = *routine;
	install(&changed);
	mtm_patch(routine, &changed, sizeof(changed), "the heap access method's routine table");
}

void
mtm_capture_init(void)
{
	const TableAmRoutine *routine = GetHeapamTableAmRoutine();

	check_server(routine);
	mtm_relation_init();
	mtm_delta_init();
	mtm_writeset_init();
	mtm_compression_init();
	mtm_checksum_init();
	wrap(routine);
}
