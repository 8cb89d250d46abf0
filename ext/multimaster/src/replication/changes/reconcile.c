/*-------------------------------------------------------------------------
 *
 * reconcile.c
 *		Changes of rows that differ between this node and the origin.
 *
 * There are three cases: the old row does not match its checksum; an entry is forced although
 * a row is missing or a key is taken (replication/applier/stop.c decides that); and a repair record.
 *
 * N1. The entry wins, because its client was told that it committed.
 * N2. Every row that is lost in this way is saved in mtm.differences first.
 * N3. The result depends only on the entry and on the table's contents, so nodes that were
 *	   equal remain equal.
 * N4. A repair fires no triggers, and neither does the removal of a row that is in the way.
 *	   Foreign keys are not checked and do not cascade.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "miscadmin.h"
#include "utils/datum.h"
#include "utils/snapmgr.h"

#include "base/compat/index.h"
#include "base/user_code/shield.h"
#include "reconcile.h"
#include "replay.h"

MtmReplayMode mtm_replay_mode;

/* A change, and the row that was found for it in table->old_slot */
typedef struct Comparison
{
	MtmTable   *table;
	MtmTableLink *link;
	const MtmChange *change;
	bool		equal;			/* the result; stays false after an error */
} Comparison;

/* A value that cannot be read counts as different.  Only a retry pays for the subtransaction. */
static bool
compare(void (*function) (void *arg), MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	Comparison	c = {table, link, change, false};
	MemoryContext old = MemoryContextSwitchTo(mtm_change_context);

	slot_getallattrs(table->old_slot);
	if (mtm_apply_position.lasting)
		(void) mtm_attempt(function, &c);
	else
		function(&c);
	MemoryContextSwitchTo(old);
	return c.equal;
}

/* ---- checksums ---- */

static void
compare_checksum(void *arg)
{
	Comparison *c = arg;
	TupleTableSlot *old = c->table->old_slot;
	const MtmChangeValue *new_values = c->change->new_values;
	const bool	deleted = new_values == NULL && !c->change->moved;
	uint32		checksum = 0;

	for (int i = 0; i < old->tts_tupleDescriptor->natts; i++)
	{
		const int	source = c->link->source[i];

		if (source < 0 || old->tts_isnull[i] || (new_values != NULL && new_values[source].kind == MTM_VALUE_UNCHANGED))
			continue;
		checksum += mtm_checksum_column(source, TupleDescAttr(old->tts_tupleDescriptor, i), old->tts_values[i], deleted);
	}
	c->equal = checksum == c->change->checksum;
}

bool
mtm_reconcile_check(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	if (!change->has_checksum || compare(compare_checksum, table, link, change))
		return true;
	if (mtm_replay_run != 0)
		mtm_replay_callbacks->give_up("a row differs from the origin's");
	mtm_difference_keep(MTM_DIFFERENCE_CHECKSUM, table->rel, table->old_slot, change,
						change->kind == MTM_CHANGE_UPDATE ?
						"the row differed from the origin's, and was overwritten by an UPDATE" :
						"the row differed from the origin's, and was deleted");
	return false;
}

/* Unlike mtm_row_new(), it does not read the old values, which may be damaged */
TupleTableSlot *
mtm_reconcile_row(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleTableSlot *old = table->old_slot;

	slot_getallattrs(old);
	for (int i = 0; i < old->tts_tupleDescriptor->natts; i++)
	{
		if (link->source[i] >= 0 && change->new_values[link->source[i]].kind != MTM_VALUE_UNCHANGED)
			old->tts_isnull[i] = true;
	}
	return mtm_row_new(table, link, change, old);
}

/* ---- rows that are in the way ---- */

/* N2, N4 */
void
mtm_reconcile_remove(MtmDifferenceKind kind, Relation rel, TupleTableSlot *row, const MtmChange *change, const char *why)
{
	/* its COMMIT PREPARED comes later in the log, so a wait would never end */
	if (mtm_lookup_is_held(row))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("a row of table \"%s\" that has to be removed is locked by a prepared transaction",
						RelationGetRelationName(rel))));
	mtm_difference_keep(kind, rel, row, change, why);
	simple_table_tuple_delete(rel, &row->tts_tid, GetActiveSnapshot());
	CommandCounterIncrement();
	UpdateActiveSnapshotCommandId();
}

/* Scan keys for the rows that conflict with this one.  Returns false if there can be none. */
static bool
conflict_keys(Relation index, IndexInfo *info, TupleTableSlot *row, EState *estate, ScanKey keys)
{
	const bool	exclusion = info->ii_ExclusionOps != NULL;
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];

	GetPerTupleExprContext(estate)->ecxt_scantuple = row;
	if (!ExecQual(ExecPrepareQual(info->ii_Predicate, estate), GetPerTupleExprContext(estate)))
		return false;
	if (!exclusion)
		BuildSpeculativeIndexInfo(index, info);
	FormIndexDatum(info, row, estate, values, isnull);
	for (int i = 0; i < info->ii_NumIndexKeyAttrs; i++)
	{
		if (isnull[i] && !info->ii_NullsNotDistinct)
			return false;
		ScanKeyEntryInitialize(&keys[i], isnull[i] ? SK_ISNULL | SK_SEARCHNULL : 0, i + 1,
							   exclusion ? info->ii_ExclusionStrats[i] : info->ii_UniqueStrats[i],
							   InvalidOid, index->rd_indcollation[i],
							   exclusion ? info->ii_ExclusionProcs[i] : info->ii_UniqueProcs[i], values[i]);
	}
	return true;
}

/* For lossy indexes */
static bool
matches_keys(IndexInfo *info, TupleTableSlot *row, EState *estate, ScanKey keys)
{
	Datum		values[INDEX_MAX_KEYS];
	bool		isnull[INDEX_MAX_KEYS];

	GetPerTupleExprContext(estate)->ecxt_scantuple = row;
	FormIndexDatum(info, row, estate, values, isnull);
	for (int i = 0; i < info->ii_NumIndexKeyAttrs; i++)
	{
		if (isnull[i] ||
			!DatumGetBool(FunctionCall2Coll(&keys[i].sk_func, keys[i].sk_collation, values[i], keys[i].sk_argument)))
			return false;
	}
	return true;
}

/* Uncommitted rows of local transactions are met later, when the index entry is inserted */
void
mtm_reconcile_index(Relation rel, Relation index, TupleTableSlot *row, ItemPointer self, const MtmChange *change)
{
	EState	   *estate = CreateExecutorState();
	MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
	IndexInfo  *info;
	bool		repair = change != NULL && change->kind == MTM_CHANGE_REPAIR;
	ScanKeyData keys[INDEX_MAX_KEYS];
	bool		may_conflict;

	mtm_failing_index_enter(index);
	info = BuildIndexInfo(index);
	may_conflict = conflict_keys(index, info, row, estate, keys);
	mtm_failing_index_leave();
	if (may_conflict)
	{
		TupleTableSlot *other = table_slot_create(rel, NULL);
		IndexScanDesc scan = mtm_index_beginscan(rel, index, GetActiveSnapshot(), info->ii_NumIndexKeyAttrs);

		index_rescan(scan, keys, info->ii_NumIndexKeyAttrs, NULL, 0);
		while (index_getnext_slot(scan, ForwardScanDirection, other))
		{
			if ((self != NULL && ItemPointerEquals(self, &other->tts_tid)) ||
				(scan->xs_recheck && !matches_keys(info, other, estate, keys)))
				continue;
			mtm_reconcile_remove(repair ? MTM_DIFFERENCE_REPAIR : MTM_DIFFERENCE_DUPLICATE_KEY, rel, other, change,
								 psprintf("the row was deleted because it conflicted with the origin's row in index \"%s\"",
										  RelationGetRelationName(index)));
		}
		ExecDropSingleTupleTableSlot(other);
		index_endscan(scan);
	}
	MemoryContextSwitchTo(old);
	FreeExecutorState(estate);
}

void
mtm_reconcile_make_room(MtmTable *table, TupleTableSlot *row, ItemPointer self, const MtmChange *change)
{
	mtm_rows_see_own_changes();
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
	{
		Relation	index = table->relinfo->ri_IndexRelationDescs[i];
		Form_pg_index form = index->rd_index;

		/* an ordinary transaction may violate a deferrable constraint until it ends (rows.c, R3) */
		if ((form->indisunique || form->indisexclusion) && form->indisvalid &&
			(form->indimmediate || change->kind == MTM_CHANGE_REPAIR) &&
			!list_member_oid(table->not_enforced, form->indexrelid))
			mtm_reconcile_index(table->rel, index, row, self, change);
	}
}

void
mtm_reconcile_insert(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	TupleTableSlot *row = mtm_row_new(table, link, change, NULL);

	mtm_reconcile_make_room(table, row, NULL, change);
	mtm_row_insert(table, link, row);
}

/* ---- missing rows ---- */

static bool
has_all_values(const MtmChange *change)
{
	for (int i = 0; i < change->rel->natts; i++)
	{
		if (change->new_values[i].kind == MTM_VALUE_UNCHANGED)
			return false;
	}
	return true;
}

void
mtm_reconcile_missing(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	const bool	insert = change->kind == MTM_CHANGE_UPDATE && has_all_values(change);
	const char *detail;

	if (!mtm_replay_mode.force)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("row of table \"%s.%s\" with %s does not exist on this node",
						change->rel->nspname, change->rel->relname,
						mtm_lookup_key_text(table, link, change)),
				 errtable(table->rel)));
	if (insert)
		detail = "the row to be updated did not exist, and was inserted";
	else if (change->kind == MTM_CHANGE_UPDATE)
		detail = "the row to be updated did not exist, and could not be inserted because the UPDATE does not carry all its values";
	else if (change->kind == MTM_CHANGE_DELETE)
		detail = "the row to be deleted did not exist";
	else
		detail = "the row to be locked did not exist";
	mtm_difference_keep(MTM_DIFFERENCE_MISSING_ROW, table->rel, NULL, change, detail);
	if (insert)
		mtm_reconcile_insert(table, link, change);
}

/* The error must name the table of the change: a trigger may violate a constraint of another one */
bool
mtm_is_row_difference(const ErrorData *error)
{
	const MtmApplyPosition *at = &mtm_apply_position;

	if (error->table_name == NULL ||
		(error->sqlerrcode != ERRCODE_DATA_CORRUPTED && error->sqlerrcode != ERRCODE_UNIQUE_VIOLATION &&
		 error->sqlerrcode != ERRCODE_EXCLUSION_VIOLATION))
		return false;
	return at->relname != NULL && strcmp(at->relname, error->table_name) == 0 &&
		error->schema_name != NULL && strcmp(at->nspname, error->schema_name) == 0;
}

/* ---- repair records ---- */

static void
compare_values(void *arg)
{
	Comparison *c = arg;
	TupleTableSlot *old = c->table->old_slot;

	for (int i = 0; i < old->tts_tupleDescriptor->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(old->tts_tupleDescriptor, i);
		bool		isnull;
		Datum		value;

		if (c->link->source[i] < 0)
			continue;
		value = mtm_change_datum(&c->change->new_values[c->link->source[i]], att, &isnull);
		if (isnull != old->tts_isnull[i] ||
			(!isnull && !datum_image_eq(value, old->tts_values[i], att->attbyval, att->attlen) &&
			 !mtm_same_value(att->atttypid, value, old->tts_values[i])))
			return;
	}
	c->equal = true;
}

static void
replace_row(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	ItemPointerData tid = table->old_slot->tts_tid;
	TupleTableSlot *row;

	mtm_difference_keep(MTM_DIFFERENCE_REPAIR, table->rel, table->old_slot, change, "the row was replaced");
	row = mtm_reconcile_row(table, link, change);
	mtm_reconcile_make_room(table, row, &tid, change);
	if (mtm_row_update(table, link, &tid, row) != TM_Ok)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("row was changed while it was being repaired")));
}

static void
fetch_row(MtmTable *table, ItemPointer tid)
{
	if (!table_tuple_fetch_row_version(table->rel, tid, GetActiveSnapshot(), table->old_slot))
		elog(ERROR, "could not fetch a row to be repaired in table \"%s\"", RelationGetRelationName(table->rel));
}

void
mtm_reconcile_repair(MtmTable *table, MtmTableLink *link, const MtmChange *change)
{
	List	   *found = mtm_lookup_all(table, link, change);
	const uint32 n = list_length(found);

	for (uint32 i = change->copies; i < n; i++)
	{
		CHECK_FOR_INTERRUPTS();
		fetch_row(table, list_nth(found, i));
		mtm_reconcile_remove(MTM_DIFFERENCE_REPAIR, table->rel, table->old_slot, change, "the row was deleted");
	}
	for (uint32 i = n; i < change->copies; i++)
	{
		CHECK_FOR_INTERRUPTS();
		mtm_difference_keep(MTM_DIFFERENCE_REPAIR, table->rel, NULL, change, "the row was inserted");
		mtm_reconcile_insert(table, link, change);
	}
	if (table->index_exact && n > 0 && change->copies > 0)
	{
		fetch_row(table, linitial(found));
		if (!compare(compare_values, table, link, change))
			replace_row(table, link, change);
	}
}
