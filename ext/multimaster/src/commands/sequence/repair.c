/*-------------------------------------------------------------------------
 *
 * repair.c
 *		mtm.alter_sequences(): sequences whose columns have values that they
 *		have not given yet, as after rows were inserted with numbers of their
 *		own, go on behind them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "executor/spi.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"

#include "base/user_code/shield.h"
#include "sequence_private.h"

PG_FUNCTION_INFO_V1(mtm_alter_sequences);

typedef struct Owned
{
	Oid			sequence;
	Oid			relid;
	char	   *name;			/* qualified */
	char	   *table;			/* qualified */
	char	   *column;
} Owned;

static List *
owned_sequences(void)
{
	MemoryContext context = CurrentMemoryContext;
	List	   *result = NIL;
	MtmOwnRights rights;

	mtm_own_rights_begin(&rights);
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	if (SPI_execute("SELECT s.oid, pg_catalog.quote_ident(sn.nspname) || '.' || pg_catalog.quote_ident(s.relname),"
					" pg_catalog.quote_ident(tn.nspname) || '.' || pg_catalog.quote_ident(t.relname),"
					" pg_catalog.quote_ident(a.attname), t.oid"
					" FROM pg_catalog.pg_class s"
					" JOIN pg_catalog.pg_namespace sn ON sn.oid = s.relnamespace"
					" JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_class'::pg_catalog.regclass"
					"  AND d.objid = s.oid AND d.refclassid = d.classid AND d.deptype IN ('a', 'i')"
					" JOIN pg_catalog.pg_class t ON t.oid = d.refobjid"
					" JOIN pg_catalog.pg_namespace tn ON tn.oid = t.relnamespace"
					" JOIN pg_catalog.pg_attribute a ON a.attrelid = t.oid AND a.attnum = d.refobjsubid"
					" WHERE s.relkind = 'S' AND s.relpersistence = 'p' AND t.relkind IN ('r', 'p')"
					"  AND a.atttypid IN ('int2'::pg_catalog.regtype, 'int4'::pg_catalog.regtype, 'int8'::pg_catalog.regtype)"
					" ORDER BY 2", true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not list the sequences");
	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	tuple = SPI_tuptable->vals[i];
		TupleDesc	desc = SPI_tuptable->tupdesc;
		MemoryContext old = MemoryContextSwitchTo(context);
		Owned	   *owned = palloc(sizeof(*owned));
		bool		isnull;

		owned->sequence = DatumGetObjectId(SPI_getbinval(tuple, desc, 1, &isnull));
		owned->name = SPI_getvalue(tuple, desc, 2);
		owned->table = SPI_getvalue(tuple, desc, 3);
		owned->column = SPI_getvalue(tuple, desc, 4);
		owned->relid = DatumGetObjectId(SPI_getbinval(tuple, desc, 5, &isnull));
		result = lappend(result, owned);
		MemoryContextSwitchTo(old);
	}
	SPI_finish();
	mtm_own_rights_end(&rights);
	return result;
}

/* The last value of the column in the sequence's direction; false: none */
static bool
last_in_column(const Owned *owned, bool ascending, int64 *value)
{
	char	   *query = psprintf("SELECT %s(%s)::pg_catalog.int8 FROM %s",
								 ascending ? "pg_catalog.max" : "pg_catalog.min",
								 owned->column, owned->table);
	bool		isnull = true;

	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	mtm_owner_query((MtmOwnerQuery) {.table = owned->relid,.text = query});
	if (SPI_processed == 1)
		*value = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1,
											 &isnull));
	SPI_finish();
	return !isnull;
}

/* What comes next; nobody moves it any more without a conflict */
static MtmPosition
hold_position(Oid relid, const MtmSequenceDef *def)
{
	MtmPosition page;
	char	   *nspname;
	char	   *relname;

	LockRelationOid(relid, ShareRowExclusiveLock);
	mtm_sequence_page(relid, def, &page);
	if (mtm_shared->eventual || !mtm_session_sequence(relid)->gated)
		return page;
	mtm_altered_known_names(relid, &nspname, &relname);
	return mtm_position_claim(nspname, relname, &page);
}

static void
repair(const Owned *owned)
{
	MtmSequenceDef def;
	MtmPosition pos;
	int64		value = 0;

	if (get_rel_name(owned->sequence) == NULL)
		return;					/* dropped meanwhile */
	mtm_sequence_def(owned->sequence, &def);
	if (!last_in_column(owned, def.increment > 0, &value) || value < def.min || value > def.max)
		return;
	pos = hold_position(owned->sequence, &def);
	if (pos.exhausted || (def.increment > 0 ? value < pos.next : value > pos.next))
	{
		/* it stays, but some node's block may still hold the column's values */
		mtm_sequence_reset(owned->sequence, pos.next, pos.exhausted);
		return;
	}
	mtm_sequence_reset(owned->sequence, value, true);
	ereport(NOTICE,
			(errmsg("sequence %s continues after %lld", owned->name, (long long) value)));
}

/* alter_sequences() returns bool */
Datum
mtm_alter_sequences(PG_FUNCTION_ARGS)
{
	List	   *sequences;
	ListCell   *lc;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to alter all sequences")));
	if (!mtm_capture_active())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not in a multimaster cluster")));
	PreventCommandIfReadOnly("mtm.alter_sequences()");
	sequences = owned_sequences();
	foreach(lc, sequences)
		repair(lfirst(lc));
	PG_RETURN_BOOL(true);
}
