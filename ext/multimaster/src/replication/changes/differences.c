/*-------------------------------------------------------------------------
 *
 * differences.c
 *		The table mtm.differences, where a node saves the rows that it loses.
 *
 * F1. A row is saved by the transaction that overwrites it, so a crash keeps both or neither.
 *	   The warning follows the commit: a transaction that is applied before its turn may
 *	   find other rows than its origin did, but is then rejected.
 * F2. Nothing is deleted automatically, since the table may hold the last good copy of a value.
 *	   When it has reached its size limit, one more row says so.  A repair is always saved:
 *	   "mtm cluster repair" checks the size between its transactions.
 * F3. A value that cannot be read is left out.  The row is probably saved because it is damaged.
 * F4. What the cluster overwrites on its own is a problem in the status until it is
 *	   acknowledged.  That does not apply to a repair, nor to a node that is quarantined.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/executor.h"
#include "replay.h"

/* The status counts no further */
#define MAX_COUNTED		1000
/* Of the values of one row; jsonb holds 256 MB */
#define MAX_ROW_BYTES	(200 * 1024 * 1024)

enum
{
	COL_NODE, COL_RECORDED_AT, COL_LOG_INDEX, COL_ORIGIN, COL_KIND, COL_RELATION, COL_KEY,
	COL_LOCAL_ROW, COL_REMOTE_ROW, COL_DETAIL, COL_ACKNOWLEDGED, N_COLUMNS
};

static const Oid column_types[N_COLUMNS] = {
	INT4OID, TIMESTAMPTZOID, INT8OID, INT4OID, TEXTOID, TEXTOID, TEXTOID, JSONBOID, JSONBOID, TEXTOID, BOOLOID
};

static const char *const kind_names[] = {
	[MTM_DIFFERENCE_CHECKSUM] = "checksum",
	[MTM_DIFFERENCE_MISSING_ROW] = "missing row",
	[MTM_DIFFERENCE_DUPLICATE_KEY] = "duplicate key",
	[MTM_DIFFERENCE_REPAIR] = "repair",
	[MTM_DIFFERENCE_SKIPPED] = "skipped",
	[MTM_DIFFERENCE_NO_TRIGGERS] = "no triggers",
	[MTM_DIFFERENCE_CONFLICT] = "unresolvable conflict",
	[MTM_DIFFERENCE_OVERFLOW] = "overflow",
};

static int	max_size_kb;

/* Of the current transaction (F1) */
static struct
{
	uint64		count;
	uint64		conflicts;		/* not in count, since the nodes do not differ */
	uint64		not_saved;
	bool		only_repairs;
	char		first[4 * NAMEDATALEN + 128];
}			pending;

void
mtm_differences_init(void)
{
	mtm_difference_counts_init();
	DefineCustomIntVariable("multimaster.max_differences_size",
							"Sets the size of mtm.differences at which no more rows are saved there.",
							NULL,
							&max_size_kb,
							1024 * 1024, 64, INT_MAX, PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);
}

/* ---- rows as jsonb ---- */

typedef struct Value
{
	Form_pg_attribute att;
	const MtmChangeValue *sent; /* if NULL, the next two are given */
	Datum		datum;
	bool		isnull;
	char	   *text;			/* the result */
} Value;

static void
print_value(void *arg)
{
	Value	   *value = arg;
	Oid			output;
	bool		is_varlena;

	if (value->sent != NULL)
		value->datum = mtm_change_datum(value->sent, value->att, &value->isnull);
	if (value->isnull)
		return;
	getTypeOutputInfo(value->att->atttypid, &output, &is_varlena);
	value->text = OidOutputFunctionCall(output, value->datum);
	/* or no client could read the table */
	pg_verifymbstr(value->text, strlen(value->text), false);
}

/* NULL: the change does not have the column's value */
static const MtmChangeValue *
sent_value(const MtmChange *change, const char *column)
{
	const MtmChangeValue *values = change->new_values ? change->new_values : change->old_values;

	for (int i = 0; i < change->rel->natts; i++)
	{
		if (strcmp(change->rel->attname[i], column) == 0)
			return values[i].kind == MTM_VALUE_ABSENT || values[i].kind == MTM_VALUE_UNCHANGED ? NULL : &values[i];
	}
	return NULL;
}

static void
push_text(JsonbParseState **state, JsonbIteratorToken token, char *text)
{
	JsonbValue	value = {.type = text != NULL ? jbvString : jbvNull};

	value.val.string.val = text;
	value.val.string.len = text != NULL ? strlen(text) : 0;
	(void) pushJsonbValue(state, token, &value);
}

/* An object with the text of each column of the slot, or else of the change.  Sets *key if there is one. */
static Datum
print_row(Relation rel, TupleTableSlot *slot, const MtmChange *change, char **key, StringInfo detail)
{
	const MtmRelation *described = mtm_relation(rel);
	JsonbParseState *state = NULL;
	const char *key_names = NULL;
	const char *key_values = NULL;
	size_t		bytes = 0;

	(void) pushJsonbValue(&state, WJB_BEGIN_OBJECT, NULL);
	for (int i = 0; i < RelationGetNumberOfAttributes(rel); i++)
	{
		Value		value = {.att = TupleDescAttr(RelationGetDescr(rel), i)};
		char	   *name = NameStr(value.att->attname);
		ErrorData  *error;

		if (value.att->attisdropped)
			continue;
		if (slot != NULL)
			value.datum = slot_getattr(slot, i + 1, &value.isnull);
		else if ((value.sent = sent_value(change, name)) == NULL)
			continue;
		/* F3 */
		error = mtm_attempt(print_value, &value);
		if (error != NULL || (value.text != NULL && bytes + strlen(value.text) > MAX_ROW_BYTES))
		{
			appendStringInfo(detail, "; column \"%s\" of the %s row was not saved: %s",
							 name, slot != NULL ? "local" : "remote", error != NULL ? error->message : "it is too large");
			continue;
		}
		push_text(&state, WJB_KEY, name);
		push_text(&state, WJB_VALUE, value.text);
		if (value.text == NULL)
			continue;
		bytes += strlen(value.text);
		if (described->identity >= 0 && bms_is_member(i + 1, described->unique[described->identity].attrs))
		{
			key_names = key_names ? psprintf("%s, %s", key_names, name) : name;
			key_values = key_values ? psprintf("%s, %s", key_values, value.text) : value.text;
		}
	}
	if (key_names != NULL)
		*key = psprintf("(%s)=(%s)", key_names, key_values);
	return JsonbPGetDatum(JsonbValueToJsonb(pushJsonbValue(&state, WJB_END_OBJECT, NULL)));
}

/* ---- the table ---- */

static Oid
own_relation(const char *name)
{
	return get_relname_relid(name, get_namespace_oid(MTM_EXTENSION_SCHEMA, true));
}

bool
mtm_differences_available(void)
{
	return OidIsValid(own_relation("differences"));
}

static Relation
open_table(LOCKMODE mode)
{
	Relation	table = table_open(own_relation("differences"), mode);
	bool		intact = RelationGetNumberOfAttributes(table) == N_COLUMNS;

	for (int i = 0; intact && i < N_COLUMNS; i++)
		intact = TupleDescAttr(RelationGetDescr(table), i)->atttypid == column_types[i];
	if (!intact)
		elog(ERROR, "the columns of table mtm.differences have been altered");
	return table;
}

static bool
is_full(Relation table)
{
	uint64		blocks = RelationGetNumberOfBlocks(table);
	Relation	toast = table_open(table->rd_rel->reltoastrelid, AccessShareLock);

	blocks += RelationGetNumberOfBlocks(toast);
	table_close(toast, AccessShareLock);
	return blocks * (BLCKSZ / 1024) >= (uint64) max_size_kb;
}

/* This node's unacknowledged rows: a copy of a node also has those of its source.  kind may be NULL. */
static uint32
count_unacknowledged(Relation table, const char *kind)
{
	ScanKeyData keys[3];
	SysScanDesc scan;
	uint32		count = 0;

	ScanKeyInit(&keys[0], COL_NODE + 1, BTEqualStrategyNumber, F_INT4EQ, Int32GetDatum(mtm_my_id()));
	ScanKeyInit(&keys[1], COL_ACKNOWLEDGED + 1, BTEqualStrategyNumber, F_BOOLEQ, BoolGetDatum(false));
	if (kind != NULL)
		ScanKeyInit(&keys[2], COL_KIND + 1, BTEqualStrategyNumber, F_TEXTEQ, CStringGetTextDatum(kind));
	scan = systable_beginscan(table, own_relation("differences_status"), OidIsValid(own_relation("differences_status")),
							  SnapshotSelf, kind != NULL ? 3 : 2, keys);
	while (count < MAX_COUNTED && HeapTupleIsValid(systable_getnext(scan)))
		count++;
	systable_endscan(scan);
	return count;
}

static void
set_column(TupleTableSlot *row, int column, Datum value)
{
	row->tts_values[column] = value;
	row->tts_isnull[column] = false;
}

static void
set_text(TupleTableSlot *row, int column, const char *text)
{
	if (text != NULL)
		set_column(row, column, CStringGetTextDatum(text));
}

static void
set_rows(TupleTableSlot *row, Relation rel, TupleTableSlot *local, const MtmChange *change, const char *detail)
{
	int			settings = mtm_text_settings_begin();
	char	   *key = NULL;
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfoString(&text, detail);
	if (rel != NULL && change != NULL && change->rel != NULL)
		set_column(row, COL_REMOTE_ROW, print_row(rel, NULL, change, &key, &text));
	if (rel != NULL && local != NULL)
		set_column(row, COL_LOCAL_ROW, print_row(rel, local, NULL, &key, &text));
	set_text(row, COL_KEY, key);
	set_text(row, COL_DETAIL, text.data);
	mtm_text_settings_end(settings);
}

/* Completes the row, and inserts it regardless of the current user's privileges */
static void
insert_row(Relation table, TupleTableSlot *row, EState *estate, MtmDifferenceKind kind, bool acknowledged)
{
	ResultRelInfo *relinfo = makeNode(ResultRelInfo);

	set_column(row, COL_NODE, Int32GetDatum(mtm_my_id()));
	set_column(row, COL_RECORDED_AT, TimestampTzGetDatum(GetCurrentTimestamp()));
	if (mtm_apply_position.index != 0)
		set_column(row, COL_LOG_INDEX, Int64GetDatum(mtm_apply_position.index));
	if (mtm_apply_position.txid.origin != 0)
		set_column(row, COL_ORIGIN, Int32GetDatum(mtm_apply_position.txid.origin));
	set_text(row, COL_KIND, kind_names[kind]);
	set_column(row, COL_ACKNOWLEDGED, BoolGetDatum(acknowledged));
	ExecStoreVirtualTuple(row);

	InitResultRelInfo(relinfo, table, 0, NULL, 0);
	ExecOpenIndices(relinfo, false);
	simple_table_tuple_insert(table, row);
	(void) mtm_insert_index_tuples(relinfo, row, estate, false, false, NIL, false);
	ExecCloseIndices(relinfo);
}

static void
note_pending(MtmDifferenceKind kind, const char *relation)
{
	if (kind == MTM_DIFFERENCE_CONFLICT)
	{
		pending.conflicts++;
		return;
	}
	if (pending.count++ > 0 && (!pending.only_repairs || kind == MTM_DIFFERENCE_REPAIR))
		return;
	pending.only_repairs = kind == MTM_DIFFERENCE_REPAIR;
	snprintf(pending.first, sizeof(pending.first), "\"%s\"%s%s", kind_names[kind],
			 relation ? " in table " : "", relation ? relation : "");
}

/* F4 */
static bool
is_expected(MtmDifferenceKind kind)
{
	if (kind == MTM_DIFFERENCE_REPAIR || mtm_quarantine_note_difference(mtm_apply_position.index))
		return true;
	if (mtm_replay_mode.quarantined)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("the quarantine of this node ended while an entry was being applied")));
	return false;
}

void
mtm_difference_keep(MtmDifferenceKind kind, Relation rel, TupleTableSlot *local, const MtmChange *change,
					const char *detail)
{
	bool		expected = is_expected(kind);
	EState	   *estate = CreateExecutorState();
	MemoryContext old = MemoryContextSwitchTo(estate->es_query_cxt);
	Relation	table = open_table(RowExclusiveLock);
	TupleTableSlot *row = table_slot_create(table, NULL);
	const char *relation = NULL;

	Assert(ActiveSnapshotSet());
	if (rel != NULL)
		relation = quote_qualified_identifier(get_namespace_name(RelationGetNamespace(rel)), RelationGetRelationName(rel));
	else if (change != NULL && change->rel != NULL)
		relation = quote_qualified_identifier(change->rel->nspname, change->rel->relname);
	note_pending(kind, relation);

	memset(row->tts_isnull, true, sizeof(bool) * N_COLUMNS);
	set_text(row, COL_RELATION, relation);
	if (kind == MTM_DIFFERENCE_REPAIR || !is_full(table))
	{
		set_rows(row, rel, local, change, detail);
		insert_row(table, row, estate, kind, expected);
	}
	else
	{
		/* F2 */
		pending.not_saved++;
		set_text(row, COL_DETAIL, "this and later differences were not saved because the table has reached multimaster.max_differences_size");
		if (count_unacknowledged(table, kind_names[MTM_DIFFERENCE_OVERFLOW]) == 0)
			insert_row(table, row, estate, MTM_DIFFERENCE_OVERFLOW, false);
	}
	ExecDropSingleTupleTableSlot(row);
	table_close(table, NoLock);
	MemoryContextSwitchTo(old);
	FreeExecutorState(estate);
}

bool
mtm_differences_have_skipped(void)
{
	Relation	table;
	bool		found;

	if (!mtm_differences_available())
		return false;
	table = open_table(AccessShareLock);
	found = count_unacknowledged(table, kind_names[MTM_DIFFERENCE_SKIPPED]) > 0 ||
		count_unacknowledged(table, kind_names[MTM_DIFFERENCE_OVERFLOW]) > 0;
	table_close(table, AccessShareLock);
	return found;
}

/* F1 */
void
mtm_differences_report(void)
{
	if (pending.conflicts > 0)
		ereport(WARNING,
				(errmsg_plural("an unresolvable conflict may have left %llu row missing or without its parent",
							   "an unresolvable conflict may have left %llu rows missing or without their parents",
							   pending.conflicts, (unsigned long long) pending.conflicts),
				 errhint("See mtm.differences on this node.")));
	if (pending.count > 0)
		ereport(pending.only_repairs ? LOG : WARNING,
				(errmsg_plural("found %llu difference between this node and another one: %s",
							   "found %llu differences between this node and another one, starting with %s",
							   pending.count, (unsigned long long) pending.count, pending.first),
				 errhint("See mtm.differences on this node.")));
	if (pending.not_saved > 0)
		ereport(WARNING,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("mtm.differences is full, and %llu of these differences could not be saved",
						(unsigned long long) pending.not_saved),
				 errhint("Review and truncate the table, or increase multimaster.max_differences_size.")));
	mtm_differences_forget();
}

void
mtm_differences_forget(void)
{
	memset(&pending, 0, sizeof(pending));
}

void
mtm_differences_publish(void)
{
	Oid			relid = own_relation("differences");
	Relation	table;

	/* this mode also conflicts with REINDEX, which would block the scan */
	if (!OidIsValid(relid) || !ConditionalLockRelationOid(relid, RowExclusiveLock))
		return;
	PushActiveSnapshot(GetTransactionSnapshot());
	table = open_table(RowExclusiveLock);
	mtm_difference_counts_set(RelationGetNumberOfBlocks(table) > 0 ? count_unacknowledged(table, NULL) : 0);
	table_close(table, NoLock);
	PopActiveSnapshot();
}
