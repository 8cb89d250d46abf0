/*-------------------------------------------------------------------------
 *
 * own_sql.c
 *		Runs the SQL statements with which the merge checks and repairs user tables.
 *
 * They run as the table's owner, because they may call user-defined code such as index expressions and
 * domain constraints.  Their changes are captured in the write set, like those of a client.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"

#include "reference.h"

static List *
copy_rows(MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);
	TupleDesc	desc = SPI_tuptable->tupdesc;
	List	   *rows = NIL;

	for (uint64 i = 0; i < SPI_processed; i++)
	{
		HeapTuple	tuple = SPI_tuptable->vals[i];
		MtmFoundRow *row = palloc(sizeof(MtmFoundRow));
		bool		isnull;

		row->relid = DatumGetObjectId(SPI_getbinval(tuple, desc, 1, &isnull));
		row->tid = *(ItemPointer) DatumGetPointer(SPI_getbinval(tuple, desc, 2, &isnull));
		row->values = (HeapTupleHeader) PG_DETOAST_DATUM_COPY(SPI_getbinval(tuple, desc, 3, &isnull));
		rows = lappend(rows, row);
	}
	MemoryContextSwitchTo(old);
	return rows;
}

uint64
mtm_own_sql_read(Oid table, const char *query, const MtmParameters *params, List **rows)
{
	MemoryContext context = CurrentMemoryContext;
	uint64		processed;

	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	mtm_owner_query((MtmOwnerQuery) {.table = table,.text = query,.params = params,.for_merge = true});
	processed = SPI_processed;
	if (rows != NULL)
		*rows = processed > 0 ? copy_rows(context) : NIL;
	SPI_finish();
	return processed;
}

/* Runs a statement with capture enabled, which is normally off in the applier */
static uint64
run_captured(Oid table, const char *query, const MtmParameters *params, List **rows)
{
	volatile uint64 processed = 0;

	mtm_am_applier = false;
	PG_TRY();
	{
		processed = mtm_own_sql_read(table, query, params, rows);
	}
	PG_FINALLY();
	{
		mtm_am_applier = true;
	}
	PG_END_TRY();
	return processed;
}

/*
 * Is this error transient, or specific to this server, so that the merge should retry?  Any other error
 * would recur until DDL fixes its cause, and DDL cannot run while the merge is stopped.
 */
static bool
may_pass(int sqlerrcode)
{
	switch (ERRCODE_TO_CATEGORY(sqlerrcode))
	{
		case ERRCODE_CONNECTION_EXCEPTION:
		case ERRCODE_INVALID_TRANSACTION_STATE:
		case ERRCODE_TRANSACTION_ROLLBACK:
		case ERRCODE_INSUFFICIENT_RESOURCES:
		case ERRCODE_PROGRAM_LIMIT_EXCEEDED:
		case ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE:
		case ERRCODE_OPERATOR_INTERVENTION:
		case ERRCODE_SYSTEM_ERROR:
		case ERRCODE_INTERNAL_ERROR:
			return true;
		default:
			return false;
	}
}

uint64
mtm_own_sql_try(Oid table, const char *query, const MtmParameters *params, List **rows, char **index)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile uint64 processed = 0;

	if (index != NULL)
		*index = NULL;
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		processed = run_captured(table, query, params, rows);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		if (may_pass(error->sqlerrcode))
			ReThrowError(error);
		if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
			ereport(LOG,
					(errmsg("could not change table \"%s\" for a foreign key: %s", get_rel_name(table), error->message),
					 errdetail("This is treated as a constraint violation.")));
		if (index != NULL && error->sqlerrcode == ERRCODE_UNIQUE_VIOLATION)
			*index = error->constraint_name;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return processed;
}
