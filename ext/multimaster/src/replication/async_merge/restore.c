/*-------------------------------------------------------------------------
 *
 * restore.c
 *		mtm.restore_row(): brings back a row from mtm.discarded_rows.
 *
 * The row is written by an ordinary INSERT with the caller's privileges, and replicated like any
 * other change.  Values are passed as parameters.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"
#include "utils/jsonb.h"
#include "utils/lsyscache.h"

#include "merge_private.h"

PG_FUNCTION_INFO_V1(mtm_restore_row);

/* Indexed by attribute number - 1, which also numbers the parameters of the INSERT */
typedef struct RestoredRow
{
	Relation	table;
	char	   *name;			/* qualified and quoted */
	Oid			types[MaxHeapAttributeNumber];
	Datum		values[MaxHeapAttributeNumber];
	char		nulls[MaxHeapAttributeNumber];
	bool		given[MaxHeapAttributeNumber];
} RestoredRow;

static SPITupleTable *
select_rows(const char *query, Oid type, Datum parameter)
{
	if (SPI_execute_with_args(query, 1, &type, &parameter, NULL, true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	return SPI_tuptable;
}

static void
set_value(RestoredRow *row, AttrNumber attnum, Datum value, bool isnull)
{
	row->values[attnum - 1] = value;
	row->nulls[attnum - 1] = isnull ? 'n' : ' ';
	row->given[attnum - 1] = true;
}

static void
set_text(RestoredRow *row, AttrNumber attnum, char *text)
{
	Oid			input;
	Oid			ioparam;

	getTypeInputInfo(row->types[attnum - 1], &input, &ioparam);
	set_value(row, attnum, text != NULL ? OidInputFunctionCall(input, text, ioparam, -1) : 0, text == NULL);
}

static void
read_changes(RestoredRow *row, Datum changes)
{
	SPITupleTable *pairs = select_rows("SELECT * FROM pg_catalog.jsonb_each_text($1)", JSONBOID, changes);

	for (uint64 i = 0; i < pairs->numvals; i++)
	{
		char	   *column = SPI_getvalue(pairs->vals[i], pairs->tupdesc, 1);
		int			attnum = SPI_fnumber(RelationGetDescr(row->table), column);

		if (attnum <= 0)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_COLUMN),
					 errmsg("column \"%s\" of relation \"%s\" does not exist", column, RelationGetRelationName(row->table))));
		set_text(row, (AttrNumber) attnum, SPI_getvalue(pairs->vals[i], pairs->tupdesc, 2));
	}
}

/* exact: the values are text.  Entries of earlier releases have only the output of row_to_json(). */
static void
read_saved(RestoredRow *row, Datum saved, bool exact)
{
	TupleDesc	desc = RelationGetDescr(row->table);
	SPITupleTable *pairs = select_rows("SELECT * FROM pg_catalog.json_each_text($1)", JSONOID, saved);
	SPITupleTable *record = exact ? NULL :
		select_rows(psprintf("SELECT * FROM pg_catalog.json_populate_record(NULL::%s, $1)", row->name), JSONOID, saved);

	for (uint64 i = 0; i < pairs->numvals; i++)
	{
		char	   *column = SPI_getvalue(pairs->vals[i], pairs->tupdesc, 1);
		AttrNumber	attnum = (AttrNumber) SPI_fnumber(desc, column);

		if (attnum <= 0)
			ereport(WARNING,
					(errcode(ERRCODE_UNDEFINED_COLUMN),
					 errmsg("column \"%s\" of table %s no longer exists, so its value is not restored", column, row->name)));
		else if (row->given[attnum - 1] || TupleDescAttr(desc, attnum - 1)->attgenerated != '\0')
			continue;
		else if (exact)
			set_text(row, attnum, SPI_getvalue(pairs->vals[i], pairs->tupdesc, 2));
		else
		{
			bool		isnull;
			Datum		value = SPI_getbinval(record->vals[0], record->tupdesc, SPI_fnumber(record->tupdesc, column), &isnull);

			set_value(row, attnum, value, isnull);
		}
	}
}

static void
add_item(StringInfo list, const char *item)
{
	appendStringInfo(list, "%s%s", list->len > 0 ? ", " : "", item);
}

static char *
on_conflict_clause(const RestoredRow *row)
{
	const MtmRelation *rel = mtm_relation(row->table);
	StringInfoData key;
	StringInfoData set;

	if (rel->identity < 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot overwrite a row of table %s because it is not a replicated table with a key", row->name),
				 errhint("Omit \"overwrite\".")));
	initStringInfo(&key);
	initStringInfo(&set);
	for (int i = 0; i < rel->n_columns; i++)
	{
		const MtmColumn *column = &rel->columns[i];
		const char *name = quote_identifier(column->name);

		if (column->key)
			add_item(&key, name);
		/* The sum in a delta column includes the losing change already */
		if (row->given[column->attnum - 1] && !column->delta && TupleDescAttr(rel->desc, column->attnum - 1)->attidentity == '\0')
			add_item(&set, psprintf("%s = excluded.%s", name, name));
	}
	return psprintf(" ON CONFLICT (%s) DO %s%s", key.data, set.len > 0 ? "UPDATE SET " : "NOTHING", set.data);
}

static void
insert_row(RestoredRow *row, bool overwrite)
{
	TupleDesc	desc = RelationGetDescr(row->table);
	StringInfoData columns;
	StringInfoData values;
	char	   *query;

	initStringInfo(&columns);
	initStringInfo(&values);
	for (int i = 0; i < desc->natts; i++)
	{
		if (!row->given[i])
			continue;
		add_item(&columns, quote_identifier(NameStr(TupleDescAttr(desc, i)->attname)));
		add_item(&values, psprintf("$%d", i + 1));
	}
	if (columns.len == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_COLUMN),
				 errmsg("table %s has none of the columns of the discarded row", row->name)));
	query = psprintf("INSERT INTO %s AS t (%s) OVERRIDING SYSTEM VALUE VALUES (%s)%s", row->name, columns.data, values.data,
					 overwrite ? on_conflict_clause(row) : "");
	if (SPI_execute_with_args(query, desc->natts, row->types, row->values, row->nulls, false, 0) < 0)
		elog(ERROR, "could not run \"%s\"", query);
	if (SPI_processed == 0 && !overwrite)
		ereport(WARNING,
				(errmsg("a trigger or rule kept the row from being inserted into table %s", row->name)));
}

static RestoredRow *
begin_row(char *schema, char *table)
{
	RestoredRow *row = palloc0(sizeof(*row));

	row->table = table_openrv(makeRangeVar(schema, table, -1), AccessShareLock);
	row->name = quote_qualified_identifier(schema, table);
	memset(row->nulls, 'n', sizeof(row->nulls));
	for (int i = 0; i < RelationGetNumberOfAttributes(row->table); i++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(row->table), i);

		/* The INSERT checks domains, under the caller's settings */
		row->types[i] = att->attisdropped ? TEXTOID : getBaseType(att->atttypid);
	}
	return row;
}

/* restore_row(conflict uuid, changes jsonb, overwrite bool) */
Datum
mtm_restore_row(PG_FUNCTION_ARGS)
{
	static const char query[] =
	"SELECT nspname, relname, exact, discarded_row FROM mtm.discarded_rows WHERE id OPERATOR(pg_catalog.=) $1";
	SPITupleTable *entry;
	RestoredRow *row;
	Datum		saved;
	bool		isnull;
	int			nest_level;

	mtm_require_loaded();
	if (PG_ARGISNULL(0) || PG_ARGISNULL(1) || PG_ARGISNULL(2))
		ereport(ERROR,
				(errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
				 errmsg("the arguments of mtm.restore_row() must not be null")));
	if (!JB_ROOT_IS_OBJECT(PG_GETARG_JSONB_P(1)))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("\"changes\" must be a JSON object that maps column names to values")));
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	entry = select_rows(query, UUIDOID, PG_GETARG_DATUM(0));
	if (entry->numvals == 0)
		ereport(ERROR,
				(errcode(ERRCODE_NO_DATA_FOUND),
				 errmsg("mtm.discarded_rows has no row with id %s",
						DatumGetCString(DirectFunctionCall1(uuid_out, PG_GETARG_DATUM(0)))),
				 errhint("Each node has its own history.  Use the node on which you found the id.")));
	saved = SPI_getbinval(entry->vals[0], entry->tupdesc, 4, &isnull);
	/* capture/bypass/row_values.c has hidden it */
	if (isnull)
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to read the discarded row of table \"%s\"", SPI_getvalue(entry->vals[0], entry->tupdesc, 2)),
				 errhint("Use a role that may read all rows and columns of that table.")));

	row = begin_row(SPI_getvalue(entry->vals[0], entry->tupdesc, 1), SPI_getvalue(entry->vals[0], entry->tupdesc, 2));
	read_changes(row, PG_GETARG_DATUM(1));

	nest_level = NewGUCNestLevel();
	(void) set_config_option("array_nulls", "on", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) set_config_option("xmloption", "content", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	(void) mtm_text_settings_begin();
	read_saved(row, saved, DatumGetBool(SPI_getbinval(entry->vals[0], entry->tupdesc, 3, &isnull)));
	AtEOXact_GUC(false, nest_level);

	insert_row(row, PG_GETARG_BOOL(2));
	table_close(row->table, NoLock);
	SPI_finish();
	PG_RETURN_VOID();
}
