/*-------------------------------------------------------------------------
 *
 * keys.c
 *		Finds this node's rows for the keys of a repair plan.
 *
 * The keys are text, as the comparison printed them.  A table without a key is scanned
 * once for the whole batch, and matched by text, since its types may lack equality.
 * The same scan finds the rows that a damaged index misses.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/pg_am.h"
#include "catalog/pg_largeobject.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/index.h"
#include "base/compat/relation.h"
#include "base/user_code/shield.h"
#include "repair.h"

/* Of either argument; this bounds the memory, and the pause of an asynchronous cluster */
#define MAX_KEYS	10000

/* The first columns of some key.  Most rows can be rejected after printing one column. */
typedef struct Prefix
{
	uint64		hash;
	List	   *keys;			/* those that end here */
} Prefix;

/* The settings under which verify/sessions.c has the keys printed.  Returns the GUC nest level. */
static int
use_text_settings(void)
{
	int			level = NewGUCNestLevel();

	for (const MtmTextSetting *setting = mtm_text_settings; setting->name != NULL; setting++)
		(void) set_config_option(setting->name, setting->value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	return level;
}

static void
require_valid_keys(const MtmRepairBatch *batch, bool valid)
{
	if (!valid)
		ereport(ERROR,
				(errcode(ERRCODE_DATATYPE_MISMATCH),
				 errmsg("the keys to repair do not match the key of table \"%s\"", RelationGetRelationName(batch->rel)),
				 errdetail("Expected a JSON array of objects, each with a string for every key column."),
				 errhint("If the table has been altered, start the repair again.")));
}

static char **
parse_key(const MtmRepairBatch *batch, const JsonbValue *object)
{
	char	  **texts = palloc(sizeof(char *) * batch->n_columns);

	require_valid_keys(batch, object->type == jbvBinary && JsonContainerIsObject(object->val.binary.data) &&
					   (int) JsonContainerSize(object->val.binary.data) == batch->n_columns);
	for (int i = 0; i < batch->n_columns; i++)
	{
		const char *name = NameStr(batch->columns[i]->attname);
		JsonbValue	value = {0};

		require_valid_keys(batch, getKeyJsonValueFromContainer(object->val.binary.data, name, strlen(name), &value) != NULL &&
						   (value.type == jbvString || (value.type == jbvNull && batch->index == NULL)));
		texts[i] = value.type == jbvString ? pnstrdup(value.val.string.val, value.val.string.len) : NULL;
	}
	return texts;
}

static HeapTuple
form_key_row(const MtmRepairBatch *batch, char **texts)
{
	TupleDesc	desc = RelationGetDescr(batch->rel);
	Datum	   *values = palloc0(sizeof(Datum) * desc->natts);
	bool	   *nulls = memset(palloc(sizeof(bool) * desc->natts), true, sizeof(bool) * desc->natts);

	for (int i = 0; i < batch->n_columns; i++)
	{
		Form_pg_attribute att = batch->columns[i];

		if (texts[i] == NULL)
			continue;
		values[att->attnum - 1] = mtm_accepted_input(att->atttypid, att->atttypmod, pstrdup(texts[i]));
		nulls[att->attnum - 1] = false;
	}
	return heap_form_tuple(desc, values, nulls);
}

static void
add_keys(MtmRepairBatch *batch, Jsonb *array, bool expected)
{
	require_valid_keys(batch, JB_ROOT_IS_ARRAY(array));
	if (JB_ROOT_COUNT(array) > MAX_KEYS)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("cannot repair more than %d keys in one call", MAX_KEYS)));
	for (uint32 i = 0; i < JB_ROOT_COUNT(array); i++)
	{
		MtmRepairKey *key = palloc0(sizeof(MtmRepairKey));
		JsonbValue *object = getIthJsonbValueFromContainer(&array->root, i);

		key->texts = parse_key(batch, object);
		key->json = JsonbToCString(NULL, object->val.binary.data, object->val.binary.len);
		key->row = form_key_row(batch, key->texts);
		key->expected = expected;
		batch->keys = lappend(batch->keys, key);
	}
}

static Relation
open_replicated(Oid relid, LOCKMODE lockmode)
{
	Relation	rel = table_open(relid, lockmode);
	const char *nspname;
	const char *relname;

	if (!mtm_verify_relation_name(relid, &nspname, &relname))
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("cannot repair \"%s\" because it has no replicated rows", RelationGetRelationName(rel)),
				 errhint("mtm.verify_relations() lists the relations that can be repaired.")));
	return rel;
}

void
mtm_repair_batch_begin(MtmRepairBatch *batch, Oid relid, LOCKMODE lockmode, Jsonb *present, Jsonb *absent)
{
	Relation	rel = open_replicated(relid, lockmode);
	TupleDesc	desc = CreateTupleDescCopyConstr(RelationGetDescr(rel));
	Oid			index = mtm_identity_index(rel);
	int			level;

	*batch = (MtmRepairBatch) {.rel = rel,.columns = palloc(sizeof(Form_pg_attribute) * Max(desc->natts, INDEX_MAX_KEYS))};

	/* index expressions run as the current user, here and on the other nodes */
	mtm_as_owner_begin(relid != LargeObjectRelationId ? rel->rd_rel->relowner : GetUserId(), &batch->caller);

	if (OidIsValid(index))
	{
		batch->index = index_open(index, AccessShareLock);
		for (int i = 0; i < IndexRelationGetNumberOfKeyAttributes(batch->index); i++)
			batch->columns[batch->n_columns++] = TupleDescAttr(desc, batch->index->rd_index->indkey.values[i] - 1);
	}
	for (int i = 0; batch->index == NULL && i < desc->natts; i++)
	{
		if (!TupleDescAttr(desc, i)->attisdropped && !mtm_is_virtual(TupleDescAttr(desc, i)))
			batch->columns[batch->n_columns++] = TupleDescAttr(desc, i);
	}

	/* deletions come first, since they free unique values */
	level = use_text_settings();
	if (absent != NULL)
		add_keys(batch, absent, false);
	add_keys(batch, present, true);
	AtEOXact_GUC(true, level);
}

void
mtm_repair_batch_end(MtmRepairBatch *batch)
{
	mtm_own_rights_end(&batch->caller);
	if (batch->index != NULL)
		index_close(batch->index, NoLock);
	table_close(batch->rel, NoLock);
}

static bool
has_tid(const List *tids, TupleTableSlot *row)
{
	ListCell   *lc;

	foreach(lc, tids)
	{
		if (ItemPointerEquals(lfirst(lc), &row->tts_tid))
			return true;
	}
	return false;
}

static List *
append_tid(List *tids, const TupleTableSlot *row)
{
	ItemPointer tid = palloc(sizeof(*tid));

	*tid = row->tts_tid;
	return lappend(tids, tid);
}

static void
note_found(MtmRepairKey *key, TupleTableSlot *row)
{
	if (key->copies++ == 0)
		key->row = ExecCopySlotHeapTuple(row);
}

static bool
line_pointer_exists(Relation rel, ItemPointer tid)
{
	OffsetNumber offset = ItemPointerGetOffsetNumber(tid);
	Buffer		buffer;
	Page		page;
	bool		exists;

	if (ItemPointerGetBlockNumber(tid) >= RelationGetNumberOfBlocks(rel))
		return false;
	buffer = ReadBuffer(rel, ItemPointerGetBlockNumber(tid));
	LockBuffer(buffer, BUFFER_LOCK_SHARE);
	page = BufferGetPage(buffer);
	exists = offset <= PageGetMaxOffsetNumber(page) && ItemIdIsUsed(PageGetItemId(page, offset));
	UnlockReleaseBuffer(buffer);
	return exists;
}

/*
 * Lost heap pages leave entries in all indexes, which would lead to the rows that a repair
 * inserts.  An entry counts only if it is seen twice, since VACUUM may just have removed it.
 */
static bool
has_dangling_entry(IndexScanDesc scan, ScanKey keys)
{
	bool		ignore_killed = scan->ignore_killed_tuples;
	bool		dangling = true;

	scan->ignore_killed_tuples = false;
	for (int pass = 0; pass < 2 && dangling; pass++)
	{
		ItemPointer tid;

		dangling = false;
		index_rescan(scan, keys, scan->numberOfKeys, NULL, 0);
		while (!dangling && (tid = index_getnext_tid(scan, ForwardScanDirection)) != NULL)
			dangling = !line_pointer_exists(scan->heapRelation, tid);
	}
	scan->ignore_killed_tuples = ignore_killed;
	return dangling;
}

static void
find_in_index(const MtmRepairBatch *batch, MtmRepairKey *key, TupleTableSlot *row)
{
	Relation	index = batch->index;
	IndexScanDesc scan = mtm_index_beginscan(batch->rel, index, GetActiveSnapshot(), batch->n_columns);
	ScanKeyData keys[INDEX_MAX_KEYS];
	bool		isnull;

	for (int i = 0; i < batch->n_columns; i++)
		mtm_init_equality_key(&keys[i], index, i, heap_getattr(key->row, batch->columns[i]->attnum, RelationGetDescr(batch->rel), &isnull), false);
	key->wrong_entry = batch->rel->rd_rel->relam == HEAP_TABLE_AM_OID && has_dangling_entry(scan, keys);
	index_rescan(scan, keys, batch->n_columns, NULL, 0);
	while (index_getnext_slot(scan, ForwardScanDirection, row))
	{
		bool		matches = true;

		/* a damaged index can lead to a row for which this node was not chosen */
		for (int i = 0; i < batch->n_columns && matches; i++)
		{
			Datum		value = slot_getattr(row, batch->columns[i]->attnum, &isnull);

			matches = !isnull &&
				DatumGetBool(FunctionCall2Coll(&keys[i].sk_func, keys[i].sk_collation, value, keys[i].sk_argument));
		}
		if (matches && !has_tid(key->indexed, row))
		{
			key->indexed = append_tid(key->indexed, row);
			note_found(key, row);
		}
		else if (matches || !scan->xs_recheck)
			key->wrong_entry = true;
	}
	index_endscan(scan);
}

static uint64
extend_hash(uint64 hash, const char *text)
{
	return hash_bytes_extended((const unsigned char *) (text ? text : ""), text ? strlen(text) + 1 : 0, hash);
}

static Prefix *
enter_prefix(HTAB *prefixes, uint64 hash)
{
	bool		found;
	Prefix	   *prefix = hash_search(prefixes, &hash, HASH_ENTER, &found);

	if (!found)
		prefix->keys = NIL;
	return prefix;
}

/* Like the comparison, this takes equal 64-bit hashes for equal text */
static List *
keys_of_row(const MtmRepairBatch *batch, HTAB *prefixes, FmgrInfo *outputs, TupleTableSlot *row)
{
	Prefix	   *prefix = enter_prefix(prefixes, 0);

	for (int i = 0; i < batch->n_columns && prefix != NULL; i++)
	{
		bool		isnull;
		Datum		value = slot_getattr(row, batch->columns[i]->attnum, &isnull);
		uint64		hash = extend_hash(prefix->hash, isnull ? NULL : OutputFunctionCall(&outputs[i], value));

		prefix = hash_search(prefixes, &hash, HASH_FIND, NULL);
	}
	return prefix != NULL ? prefix->keys : NIL;
}

static void
find_in_heap(const MtmRepairBatch *batch, TupleTableSlot *row)
{
	HASHCTL		control = {.keysize = sizeof(uint64),.entrysize = sizeof(Prefix),.hcxt = CurrentMemoryContext};
	HTAB	   *prefixes = hash_create("multimaster repair keys", 1024, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster repair row", ALLOCSET_DEFAULT_SIZES);
	FmgrInfo   *outputs = palloc(sizeof(FmgrInfo) * batch->n_columns);
	TableScanDesc scan = table_beginscan(batch->rel, GetActiveSnapshot(), 0, NULL);
	ListCell   *lc;

	for (int i = 0; i < batch->n_columns; i++)
	{
		Oid			output;
		bool		is_varlena;

		getTypeOutputInfo(batch->columns[i]->atttypid, &output, &is_varlena);
		fmgr_info(output, &outputs[i]);
	}
	foreach(lc, batch->keys)
	{
		MtmRepairKey *key = lfirst(lc);
		Prefix	   *prefix = enter_prefix(prefixes, 0);

		for (int i = 0; i < batch->n_columns; i++)
			prefix = enter_prefix(prefixes, extend_hash(prefix->hash, key->texts[i]));
		prefix->keys = lappend(prefix->keys, key);
	}
	while (table_scan_getnextslot(scan, ForwardScanDirection, row))
	{
		MemoryContext outer = MemoryContextSwitchTo(context);
		List	   *keys = keys_of_row(batch, prefixes, outputs, row);

		MemoryContextSwitchTo(outer);
		MemoryContextReset(context);
		foreach(lc, keys)
		{
			MtmRepairKey *key = lfirst(lc);

			if (has_tid(key->indexed, row))
				continue;
			if (batch->index != NULL)
				key->unindexed = append_tid(key->unindexed, row);
			note_found(key, row);
		}
		CHECK_FOR_INTERRUPTS();
	}
	table_endscan(scan);
	MemoryContextDelete(context);
	hash_destroy(prefixes);
}

void
mtm_repair_batch_read(MtmRepairBatch *batch, bool scan)
{
	TupleTableSlot *row = table_slot_create(batch->rel, NULL);
	int			level = use_text_settings();
	ListCell   *lc;

	if (batch->index != NULL)
	{
		foreach(lc, batch->keys)
			find_in_index(batch, lfirst(lc), row);
	}
	if (batch->index == NULL || scan)
		find_in_heap(batch, row);
	AtEOXact_GUC(true, level);
	ExecDropSingleTupleTableSlot(row);
}
