/*-------------------------------------------------------------------------
 *
 * copy_columns.c
 *		Gives a copied inheritance child the column order that it has on the source.
 *
 * A column that is added to a parent goes to the end of its children, but pg_dump creates inherited
 * columns first.  Clients rely on the order, and so do values of the table's row type.  So the
 * columns of the new table, which is empty and has no dependents yet, are added again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/builtins.h"

#include "base/peer/peer.h"
#include "join.h"

#define COLUMNS		"pg_attribute WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped"
#define ORDER		"SELECT ARRAY(SELECT attname::text FROM " COLUMNS " ORDER BY attnum)"

/* The statements that give table $1 the order $2; none if it has that order */
static const char plan[] =
"WITH col AS (SELECT *, array_position($2::text[], attname::text) AS place FROM " COLUMNS "),"
" con AS (SELECT * FROM pg_constraint WHERE conrelid = $1::regclass),"
" parent AS (SELECT inhseqno, inhparent::regclass AS name FROM pg_inherits WHERE inhrelid = $1::regclass)"
" SELECT CASE WHEN step < 7 THEN 'ALTER TABLE ' || $1 || ' ' ELSE '' END || command FROM ("
"  SELECT 1, inhseqno, format('NO INHERIT %s', name) FROM parent"
"  UNION ALL SELECT 2, 0, format('DROP CONSTRAINT %I', conname) FROM con"
"  UNION ALL SELECT 3, 0, format('DROP COLUMN IF EXISTS %I CASCADE', attname) FROM col"
"  UNION ALL SELECT 4, place, concat_ws(' ', 'ADD COLUMN', quote_ident(attname), format_type(atttypid, atttypmod),"
"   'COLLATE ' || nullif(attcollation, 0)::regcollation,"
"   (SELECT format(CASE attgenerated WHEN 's' THEN 'GENERATED ALWAYS AS (%s) STORED'"
"     ELSE 'GENERATED ALWAYS AS (%s)' END, pg_get_expr(adbin, adrelid))"
"    FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum AND attgenerated <> ''),"
"   CASE WHEN attnotnull AND NOT EXISTS (SELECT FROM con WHERE contype = 'n') THEN 'NOT NULL' END) FROM col"
/* Apart from ADD COLUMN, which would evaluate it */
"  UNION ALL SELECT 5, 0, format('ALTER COLUMN %I SET DEFAULT %s', attname, pg_get_expr(adbin, adrelid))"
"   FROM col JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum AND attgenerated = ''"
"  UNION ALL SELECT 5, 0, format('ADD CONSTRAINT %I %s', conname, pg_get_constraintdef(oid)) FROM con"
"  UNION ALL SELECT 6, inhseqno, format('INHERIT %s', name) FROM parent"
/* As pg_upgrade does: no DDL makes a column or constraint purely inherited */
"  UNION ALL SELECT 7, 0, format('UPDATE pg_attribute SET attislocal = %L, attstorage = %L, attcompression = %L"
" WHERE attrelid = %L AND attname = %L', attislocal, attstorage, attcompression, attrelid, attname) FROM col"
"  UNION ALL SELECT 7, 0, format('UPDATE pg_constraint SET conislocal = %L WHERE conrelid = %L AND conname = %L',"
"   conislocal, conrelid, conname) FROM con"
" ) s (step, place, command) WHERE (" ORDER ") <> $2::text[] ORDER BY step, place";

void
mtm_copy_column_order(MtmRemote *source, const char *table)
{
	Oid			types[] = {TEXTOID, TEXTOID};
	Datum		values[] = {
		CStringGetTextDatum(table), CStringGetTextDatum(mtm_remote_ask(source, MTM_COPY_SOURCE, ORDER, 1, &table))
	};
	SPITupleTable *statements;

	if (SPI_execute_with_args(plan, lengthof(types), types, values, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the columns of table %s", table);
	statements = SPI_tuptable;
	for (uint64 i = 0; i < statements->numvals; i++)
		mtm_copy_execute(mtm_copy_exact_expressions(SPI_getvalue(statements->vals[i], statements->tupdesc, 1)));
	SPI_freetuptable(statements);
}
