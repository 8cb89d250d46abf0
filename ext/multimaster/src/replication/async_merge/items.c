/*-------------------------------------------------------------------------
 *
 * items.c
 *		The rows that conflict resolution works on.
 *
 * A row is locked when it becomes an item, so it stays as the rules have seen it.  A key without
 * a row cannot be locked.  If a session uses it meanwhile, the merge fails and is retried.
 *
 * Rows of local tables and of tables without a key have no past, and are known by their TID.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/pg_constraint.h"
#include "miscadmin.h"
#include "optimizer/optimizer.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/foreign_key.h"
#include "base/compat/relation.h"
#include "resolution.h"

typedef struct ItemEntry
{
	MtmRowKey	key;
	MtmItem    *item;
} ItemEntry;

/* The stored images of one key */
typedef struct Past
{
	MtmItemTable *table;
	MemoryContext context;
	List	   *images;			/* MtmStoredImage, with record.image instead of tuple */
	MtmImage	any;
} Past;

typedef struct Write
{
	MtmItem    *item;
	MtmImage	image;
} Write;

MemoryContext mtm_resolution_context;

static MemoryContext scratch;
static HTAB *items;
static List *tables;
static List *known_writers;
static bool foreign_keys;

void
mtm_items_begin(List *writers, bool with_foreign_keys)
{
	HASHCTL		ctl = {.keysize = sizeof(MtmRowKey),.entrysize = sizeof(ItemEntry)};

	ctl.hcxt = mtm_resolution_context = AllocSetContextCreate(CurrentMemoryContext, "multimaster resolution", ALLOCSET_DEFAULT_SIZES);
	scratch = AllocSetContextCreate(mtm_resolution_context, "multimaster resolution step", ALLOCSET_DEFAULT_SIZES);
	items = hash_create("multimaster resolution rows", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	tables = NIL;
	known_writers = writers;
	foreign_keys = with_foreign_keys;
	mtm_relatives_begin();
	MemoryContextSwitchTo(scratch);
}

void
mtm_items_end(void)
{
	ListCell   *lc;

	foreach(lc, tables)
	{
		MtmItemTable *table = lfirst(lc);

		ExecDropSingleTupleTableSlot(table->slot);
		ExecCloseIndices(table->relinfo);
		FreeExecutorState(table->estate);
		table_close(table->rel, NoLock);
	}
	MemoryContextSwitchTo(MemoryContextGetParent(mtm_resolution_context));
	MemoryContextDelete(mtm_resolution_context);
}

void
mtm_items_reset_memory(void)
{
	CHECK_FOR_INTERRUPTS();
	MemoryContextSwitchTo(scratch);
	MemoryContextReset(scratch);
}

void *
mtm_items_alloc(size_t size)
{
	return MemoryContextAllocZero(mtm_resolution_context, size);
}

/* ---- tables ---- */

static Bitmapset *
columns_of_index(Relation rel, const IndexInfo *info)
{
	Bitmapset  *used = NULL;
	Bitmapset  *columns = NULL;

	pull_varattnos((Node *) list_make2(info->ii_Expressions, info->ii_Predicate), 1, &used);
	for (AttrNumber attnum = 1; attnum <= RelationGetNumberOfAttributes(rel); attnum++)
	{
		if (bms_is_member(attnum - FirstLowInvalidHeapAttributeNumber, used) ||
			bms_is_member(InvalidAttrNumber - FirstLowInvalidHeapAttributeNumber, used))
			columns = bms_add_member(columns, attnum);
	}
	for (int i = 0; i < info->ii_NumIndexKeyAttrs; i++)
	{
		if (info->ii_IndexAttrNumbers[i] > 0)
			columns = bms_add_member(columns, info->ii_IndexAttrNumbers[i]);
	}
	return columns;
}

/* OIDs differ between nodes, names do not */
static int
compare_constraints(const void *a, const void *b)
{
	const MtmConstraint *x = a;
	const MtmConstraint *y = b;

	if ((x->foreign == NULL) != (y->foreign == NULL))
		return x->foreign == NULL ? -1 : 1;
	return strcmp(x->name, y->name);
}

static enum merge_constraint
kind_of(const MtmConstraint *constraint)
{
	if (constraint->foreign == NULL)
		return MERGE_UNIQUE;
	switch (mtm_relationship_key(constraint->foreign)->on_delete)
	{
		case FKCONSTR_ACTION_CASCADE:
			return MERGE_CASCADE;
		case FKCONSTR_ACTION_SETNULL:
		case FKCONSTR_ACTION_SETDEFAULT:
			return MERGE_SET;
		default:
			return MERGE_RESTRICT;
	}
}

static void
read_constraints(MtmItemTable *table)
{
	ResultRelInfo *relinfo = table->relinfo;
	List	   *keys = foreign_keys ? mtm_enforced_foreign_keys(table->rel) : NIL;
	ListCell   *lc;

	table->constraints = palloc0(sizeof(MtmConstraint) * (relinfo->ri_NumIndices + list_length(keys)));
	table->identity = -1;
	for (int i = 0; i < relinfo->ri_NumIndices; i++)
	{
		Relation	index = relinfo->ri_IndexRelationDescs[i];

		if (table->replicated && RelationGetRelid(index) == mtm_relation(table->rel)->identity_index)
			table->identity = i;
		else if (mtm_unique_is_enforced(index))
			table->constraints[table->n_constraints++] = (MtmConstraint) {pstrdup(RelationGetRelationName(index)),
			columns_of_index(table->rel, relinfo->ri_IndexRelationInfo[i]), i, NULL};
	}
	foreach(lc, keys)
	{
		const ForeignKeyCacheInfo *key = lfirst(lc);
		MtmConstraint constraint = {.foreign = mtm_relationship(key->conoid)};

		if (mtm_relationship_position(constraint.foreign, table) >= 0)
			continue;
		constraint.name = get_constraint_name(mtm_relationship_key(constraint.foreign)->constraint);
		for (int i = 0; i < key->nkeys; i++)
			constraint.columns = bms_add_member(constraint.columns, key->conkey[i]);
		table->constraints[table->n_constraints++] = constraint;
	}
	qsort(table->constraints, table->n_constraints, sizeof(MtmConstraint), compare_constraints);
	table->kinds = palloc(sizeof(enum merge_constraint) * table->n_constraints);
	for (int c = 0; c < table->n_constraints; c++)
		table->kinds[c] = kind_of(&table->constraints[c]);
}

/* As a transaction would declare it to replication/changes/ */
static MtmChangeRelation *
describe(Relation rel)
{
	TupleDesc	desc = RelationGetDescr(rel);
	MtmChangeRelation *name = palloc0(sizeof(MtmChangeRelation));

	name->nspname = get_namespace_name(RelationGetNamespace(rel));
	name->relname = pstrdup(RelationGetRelationName(rel));
	name->attname = palloc(sizeof(char *) * desc->natts);
	name->key = palloc0(sizeof(bool) * desc->natts);
	for (int i = 0; i < desc->natts; i++)
	{
		if (!TupleDescAttr(desc, i)->attisdropped && !mtm_is_virtual(TupleDescAttr(desc, i)))
			name->attname[name->natts++] = pstrdup(NameStr(TupleDescAttr(desc, i)->attname));
	}
	return name;
}

MtmItemTable *
mtm_item_table(Oid relid)
{
	MtmItemTable *table;
	MtmOwnRights rights;
	MemoryContext old;
	ListCell   *lc;

	foreach(lc, tables)
	{
		if (RelationGetRelid(((MtmItemTable *) lfirst(lc))->rel) == relid)
			return lfirst(lc);
	}
	old = MemoryContextSwitchTo(mtm_resolution_context);
	table = palloc0(sizeof(MtmItemTable));
	table->rel = table_open(relid, RowExclusiveLock);
	table->replicated = mtm_relation(table->rel)->kind == MTM_RELATION_CAPTURED;
	table->name = describe(table->rel);
	table->slot = MakeSingleTupleTableSlot(RelationGetDescr(table->rel), &TTSOpsVirtual);
	table->estate = CreateExecutorState();
	table->relinfo = makeNode(ResultRelInfo);
	InitResultRelInfo(table->relinfo, table->rel, 0, NULL, 0);
	foreach(lc, known_writers)
	{
		if (((MtmWriter *) lfirst(lc))->relid == relid)
			table->writer = lfirst(lc);
	}
	mtm_item_table_enter(table, &rights);
	ExecOpenIndices(table->relinfo, true);
	mtm_own_rights_end(&rights);
	read_constraints(table);
	table->merges_duplicates = table->identity >= 0 && mtm_has_duplicate_merge(table->rel);
	tables = lappend(tables, table);
	MemoryContextSwitchTo(old);
	return table;
}

void
mtm_item_table_enter(const MtmItemTable *table, MtmOwnRights *saved)
{
	List	   *settings = table->writer != NULL ? table->writer->settings : NIL;

	mtm_own_rights_begin(saved);
	for (int i = 0; i < list_length(settings); i += 2)
		(void) set_config_option(list_nth(settings, i), list_nth(settings, i + 1), PGC_USERSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, DEBUG1, false);
	SetUserIdAndSecContext(table->writer != NULL ? table->writer->role : table->rel->rd_rel->relowner,
						   saved->sec_context | SECURITY_RESTRICTED_OPERATION);
}

/* ---- images ---- */

MtmImage
mtm_image_copy(MtmItemTable *table, const Datum *values, const bool *isnull)
{
	MemoryContext old = MemoryContextSwitchTo(mtm_resolution_context);
	TupleDesc	desc = RelationGetDescr(table->rel);
	struct merge_image *image = palloc(sizeof(struct merge_image));

	*image = (struct merge_image) {table, palloc0(sizeof(Datum) * desc->natts), palloc(sizeof(bool) * desc->natts)};
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		image->isnull[i] = isnull[i] || att->attisdropped;
		if (!image->isnull[i])
			image->values[i] = datumCopy(values[i], att->attbyval, att->attlen);
	}
	MemoryContextSwitchTo(old);
	return image;
}

static TupleTableSlot *
store_image(TupleTableSlot *slot, MtmImage image)
{
	ExecClearTuple(slot);
	memcpy(slot->tts_values, image->values, sizeof(Datum) * slot->tts_tupleDescriptor->natts);
	memcpy(slot->tts_isnull, image->isnull, sizeof(bool) * slot->tts_tupleDescriptor->natts);
	slot->tts_tableOid = RelationGetRelid(image->table->rel);
	return ExecStoreVirtualTuple(slot);
}

TupleTableSlot *
mtm_image_slot(MtmImage image)
{
	return store_image(image->table->slot, image);
}

bool
mtm_image_same_column(MtmImage a, MtmImage b, AttrNumber attnum)
{
	const int	i = attnum - 1;
	Form_pg_attribute att = TupleDescAttr(RelationGetDescr(a->table->rel), i);

	Assert(a->table == b->table);
	if (a->isnull[i] || b->isnull[i])
		return a->isnull[i] == b->isnull[i];
	return datum_image_eq(a->values[i], b->values[i], att->attbyval, att->attlen);
}

/* ---- items ---- */

static void
changed_by_session(const MtmItemTable *table)
{
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("a session has changed table \"%s\" while a conflict was being resolved", RelationGetRelationName(table->rel))));
}

static MtmRowKey
key_of_tid(const MtmItemTable *table, ItemPointer tid)
{
	return (MtmRowKey) {RelationGetRelid(table->rel), 0, ItemPointerGetBlockNumber(tid), ItemPointerGetOffsetNumber(tid)};
}

static MtmItem *
known_item(const MtmRowKey *key)
{
	ItemEntry  *entry = hash_search(items, key, HASH_FIND, NULL);

	return entry != NULL ? entry->item : NULL;
}

static void
register_item(MtmItem *item, MtmRowKey key)
{
	item->key = key;
	((ItemEntry *) hash_search(items, &key, HASH_ENTER, NULL))->item = item;
}

static MtmItem *
make_item(MtmRowKey key, MtmImage sample)
{
	MtmItem    *item = mtm_items_alloc(sizeof(MtmItem));

	item->table = sample->table;
	item->sample = sample;
	item->core.constraints = item->table->kinds;
	item->core.n_constraints = item->table->n_constraints;
	item->core.fixed = item->table->replicated && item->table->identity < 0;
	item->core.merges_duplicates = item->table->merges_duplicates;
	register_item(item, key);
	return item;
}

MtmItem *
mtm_item_at(MtmItemTable *table, ItemPointer tid)
{
	TupleTableSlot *slot = table_slot_create(table->rel, NULL);
	MtmItem    *item = NULL;

	if (table_tuple_fetch_row_version(table->rel, tid, SnapshotSelf, slot) && mtm_unique_lock_row(table->rel, *tid, slot))
	{
		MtmRowKey	key = key_of_tid(table, tid);

		if (table->identity >= 0)
			mtm_row_key(mtm_relation(table->rel), slot, &key);
		item = known_item(&key);
		if (item == NULL)
		{
			slot_getallattrs(slot);
			item = make_item(key, mtm_image_copy(table, slot->tts_values, slot->tts_isnull));
			item->core.image = item->sample;
			item->tid = item->first_tid = *tid;
		}
		else if (item->core.image == NULL || !ItemPointerEquals(&item->tid, tid))
			changed_by_session(table);
	}
	ExecDropSingleTupleTableSlot(slot);
	return item;
}

/* The row, other than "self", that has the image's value in this index */
static MtmItem *
find_by_index(MtmImage image, int index, ItemPointer self)
{
	MtmItemTable *table = image->table;
	MtmItem    *item = NULL;
	ItemPointerData tid;
	MtmOwnRights rights;

	mtm_item_table_enter(table, &rights);
	while (item == NULL && mtm_unique_find(table->relinfo, index, table->estate, mtm_image_slot(image), self, &tid))
		item = mtm_item_at(table, &tid);
	mtm_own_rights_end(&rights);
	ResetPerTupleExprContext(table->estate);
	return item;
}

static MtmItem *
item_for(MtmImage image)
{
	MtmRowKey	key;
	MtmItem    *item;

	mtm_row_key(mtm_relation(image->table->rel), mtm_image_slot(image), &key);
	item = known_item(&key);
	if (item == NULL)
		item = find_by_index(image, image->table->identity, NULL);
	return item != NULL ? item : make_item(key, image);
}

/* ---- their past ---- */

static MtmImage
image_of_tuple(MtmItemTable *table, HeapTuple tuple)
{
	ExecClearTuple(table->slot);
	heap_deform_tuple(tuple, RelationGetDescr(table->rel), table->slot->tts_values, table->slot->tts_isnull);
	return mtm_image_copy(table, table->slot->tts_values, table->slot->tts_isnull);
}

static void
collect_one(const MtmStoredImage *stored, void *arg)
{
	Past	   *past = arg;

	if (past->any == NULL && stored->tuple != NULL)
		past->any = image_of_tuple(past->table, stored->tuple);
}

MtmItem *
mtm_item_by_key(const MtmRowKey *key)
{
	MtmItem    *item = known_item(key);
	Past		past = {0};

	/* The other end of a move may be a partition that has been dropped */
	if (item != NULL || get_rel_relkind(key->relid) != RELKIND_RELATION)
		return item;
	past.table = mtm_item_table(key->relid);
	if (past.table->identity >= 0)
		mtm_images_scan(past.table->rel, key, collect_one, &past);
	return past.any != NULL ? item_for(past.any) : NULL;
}

static void
collect_all(const MtmStoredImage *stored, void *arg)
{
	Past	   *past = arg;
	MemoryContext old = MemoryContextSwitchTo(past->context);
	MtmStoredImage *copy = palloc(sizeof(MtmStoredImage));

	*copy = *stored;
	copy->tuple = NULL;
	if (stored->tuple != NULL)
		copy->record.image = image_of_tuple(past->table, stored->tuple);
	past->images = lappend(past->images, copy);
	MemoryContextSwitchTo(old);
}

static int
compare_stored(const ListCell *a, const ListCell *b)
{
	const MtmStoredImage *x = lfirst(a);
	const MtmStoredImage *y = lfirst(b);

	if (x->record.kept != y->record.kept)
		return x->record.kept < y->record.kept ? -1 : 1;
	return (x->sequence > y->sequence) - (x->sequence < y->sequence);
}

static void
load_survivor(MtmItem *item)
{
	Past		past = {.table = item->table,.context = CurrentMemoryContext};
	const struct merge_record *latest = NULL;
	ListCell   *lc;

	mtm_images_scan_survivors(item->table->rel, &item->key, collect_all, &past);
	foreach(lc, past.images)
	{
		const MtmStoredImage *stored = lfirst(lc);

		if (latest == NULL || stored->record.version > latest->version)
			latest = &stored->record;
	}
	if (latest == NULL)
		return;
	item->core.survivor = &item_for(latest->image)->core;
	item->core.survivor_since = latest->version;
}

void
mtm_item_load(struct merge_item *core)
{
	MtmItem    *item = mtm_item(core);
	Past		past = {.table = item->table,.context = CurrentMemoryContext};
	struct merge_row row = {.known = true};
	ListCell   *lc;

	if (core->records != NULL)
		return;
	if (item->table->identity >= 0)
	{
		mtm_versions_get(&item->key, true, &row);
		mtm_images_scan(item->table->rel, &item->key, collect_all, &past);
		list_sort(past.images, compare_stored);
	}
	else
		row.version = row.born = mtm_images_clock();	/* no other node has known it */
	item->version = row.known ? row.version : 0;

	core->records = mtm_items_alloc(sizeof(struct merge_record) * (list_length(past.images) + 1));
	foreach(lc, past.images)
	{
		const MtmStoredImage *stored = lfirst(lc);
		struct merge_record record = stored->record;

		if (OidIsValid(stored->other.relid))
			record.other = (struct merge_item *) mtm_item_by_key(&stored->other);
		if (record.other == NULL && record.kind == MERGE_RECORD_MOVED_IN)
			record.kind = MERGE_RECORD_STATE;
		if (record.other != NULL || record.kind != MERGE_RECORD_MOVED_OUT)
			core->records[core->n_records++] = record;
	}
	core->records[core->n_records++] = (struct merge_record) {.kind = MERGE_RECORD_STATE,.version = item->version,.born = row.born,
	.image = core->image};
	if (item->table->identity >= 0 && core->image == NULL)
		load_survivor(item);
}

/* ---- callbacks ---- */

static int
compare(struct merge_item *a, struct merge_item *b)
{
	MtmItemTable *table = mtm_item(a)->table;
	TupleTableSlot *other;
	int			result;

	if (table != mtm_item(b)->table || table->identity < 0)
		return strcmp(table->name->relname, mtm_item(b)->table->name->relname);
	other = store_image(MakeSingleTupleTableSlot(RelationGetDescr(table->rel), &TTSOpsVirtual), mtm_item(b)->sample);
	result = mtm_unique_compare_keys(mtm_relation(table->rel), mtm_image_slot(mtm_item(a)->sample), other);
	ExecDropSingleTupleTableSlot(other);
	return result;
}

static bool
same(struct merge_item *item, int c, MtmImage a, MtmImage b)
{
	int			attnum = -1;

	while ((attnum = bms_next_member(mtm_item(item)->table->constraints[c].columns, attnum)) >= 0)
	{
		if (!mtm_image_same_column(a, b, attnum))
			return false;
	}
	return true;
}

static bool
equal_images(MtmImage a, MtmImage b)
{
	for (AttrNumber attnum = 1; attnum <= RelationGetNumberOfAttributes(a->table->rel); attnum++)
	{
		if (!mtm_image_same_column(a, b, attnum))
			return false;
	}
	return true;
}

static struct merge_item *
find_duplicate_row(struct merge_item *item, int c, MtmImage image)
{
	MtmItem    *found = find_by_index(image, image->table->constraints[c].index, item->image != NULL ? &mtm_item(item)->tid : NULL);

	Assert(image->table == mtm_item(item)->table);
	mtm_items_reset_memory();
	return (struct merge_item *) found;
}

static struct merge_item *
locate(struct merge_item *item, MtmImage image)
{
	return image->table->identity < 0 ? item : &item_for(image)->core;
}

static void
write_action(MtmTable *table, MtmTableLink *link, const MtmChange *change, void *arg)
{
	const Write *write = arg;
	MtmItem    *item = write->item;
	List	   *not_enforced = table->not_enforced;
	TM_Result	result = TM_Ok;

	/* The rules look for duplicates after each write */
	table->not_enforced = list_copy(not_enforced);
	for (int c = 0; c < item->table->n_constraints && item->table->kinds[c] == MERGE_UNIQUE; c++)
	{
		table->not_enforced = lappend_oid(table->not_enforced,
										  RelationGetRelid(item->table->relinfo->ri_IndexRelationDescs[item->table->constraints[c].index]));
		if (change->kind != MTM_CHANGE_DELETE && (item->core.image == NULL || !same(&item->core, c, item->core.image, write->image)))
			table->withhold = true;
	}
	if (change->kind == MTM_CHANGE_DELETE)
		result = mtm_row_delete_ext(table, &item->tid, item->core.went_to != NULL);
	else if (change->kind == MTM_CHANGE_UPDATE)
		result = mtm_row_update(table, link, &item->tid, store_image(table->new_slot, write->image));
	else
		mtm_row_insert(table, link, store_image(table->new_slot, write->image));
	list_free(table->not_enforced);
	table->not_enforced = not_enforced;
	table->withhold = false;
	if (result != TM_Ok)
		changed_by_session(item->table);
	if (write->image != NULL)
		item->tid = table->new_slot->tts_tid;
}

static bool
write_item(struct merge_item *core, MtmImage image)
{
	MtmItem    *item = mtm_item(core);
	Write		write = {item, image};
	MtmChange	change = {.rel = item->table->name};
	MtmOwnRights rights;

	Assert(image == NULL || image->table == item->table);
	if (image != NULL && !mtm_image_can_be_indexed(image))
		return false;
	if (core->image != NULL)
		mtm_relatives_note_replaced(item);
	change.kind = image == NULL ? MTM_CHANGE_DELETE : core->image != NULL ? MTM_CHANGE_UPDATE : MTM_CHANGE_INSERT;
	mtm_item_table_enter(item->table, &rights);
	mtm_tables_set_writer(GetUserId());
	SetUserIdAndSecContext(rights.user, rights.sec_context);
	PushCopiedSnapshot(GetLatestSnapshot());
	mtm_rows_apply_by(&change, write_action, &write);
	mtm_rows_see_own_changes();
	PopActiveSnapshot();
	mtm_own_rights_end(&rights);
	if (image != NULL && item->table->identity < 0)
		register_item(item, key_of_tid(item->table, &item->tid));
	MemoryContextReset(mtm_change_context);
	mtm_items_reset_memory();
	return true;
}

void
mtm_items_set_callbacks(struct merge_db *db)
{
	db->alloc = mtm_items_alloc;
	db->load = mtm_item_load;
	db->compare = compare;
	db->same = same;
	db->equal = equal_images;
	db->rival = find_duplicate_row;
	db->locate = locate;
	db->write = write_item;
}
