/*-------------------------------------------------------------------------
 *
 * own_sql.c
 *		Statements on users' tables that a merge runs by itself.
 *
 * They run as the table's owner, whose index expressions, domains and the like they may
 * call.  What they change enters the write set, as a session's changes do.
 *
 * The owner need not have privileges on the table or its schema.  So names are resolved, and
 * access is checked, as a superuser; no user-defined code runs during parse analysis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/nodeFuncs.h"
#include "parser/parse_param.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#include "../compat/range_table.h"
#include "reference.h"

#define MOST_PLANS	64

typedef struct KeptPlan
{
	char	   *query;			/* NULL: not in use */
	SPIPlanPtr	plan;
	MtmParameters params;		/* only their types matter */
} KeptPlan;

/* The statement that is being analyzed as a superuser, and the role to return to */
static const ParseState *analyzing = NULL;
static Oid	statement_owner;

static void
become(Oid role)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(role, sec_context);
}

/* Also called when a cached plan has been invalidated */
static void
begin_analysis(ParseState *state, void *arg)
{
	const MtmParameters *params = arg;

	setup_parse_fixed_parameters(state, params->types, params->n);
	analyzing = state;
	statement_owner = GetUserId();
	become(BOOTSTRAP_SUPERUSERID);
}

static bool
allow_access(Node *node, void *arg)
{
	if (node == NULL)
		return false;
	if (!IsA(node, Query))
		return expression_tree_walker(node, allow_access, arg);
	mtm_query_check_as((Query *) node, BOOTSTRAP_SUPERUSERID);
	return query_tree_walker((Query *) node, allow_access, arg, 0);
}

void
mtm_own_sql_analyzed(const ParseState *state, Query *query)
{
	if (state != analyzing)
		return;
	analyzing = NULL;
	become(statement_owner);
	(void) allow_access((Node *) query, NULL);
}

/* The text alone does not tell: "x.id = $1" is the same for an int and a bigint */
static bool
is_plan_of(const KeptPlan *kept, const char *query, const MtmParameters *params)
{
	if (kept->query == NULL || strcmp(kept->query, query) != 0 || kept->params.n != params->n)
		return false;
	for (int i = 0; i < params->n; i++)
	{
		if (kept->params.types[i] != params->types[i])
			return false;
	}
	return SPI_plan_is_valid(kept->plan);
}

static SPIPlanPtr
plan_of(const char *query, const MtmParameters *params)
{
	static KeptPlan kept[MOST_PLANS];
	static int	next = 0;

	for (int i = 0; i < MOST_PLANS; i++)
	{
		if (is_plan_of(&kept[i], query, params))
			return kept[i].plan;
	}
	next = (next + 1) % MOST_PLANS;
	if (kept[next].query != NULL)
	{
		pfree(kept[next].query);
		kept[next].query = NULL;
		SPI_freeplan(kept[next].plan);
	}
	kept[next].params = *params;
	kept[next].plan = SPI_prepare_params(query, begin_analysis, &kept[next].params, 0);
	if (kept[next].plan == NULL || SPI_keepplan(kept[next].plan) != 0)
		elog(ERROR, "could not plan \"%s\"", query);
	kept[next].query = MemoryContextStrdup(TopMemoryContext, query);
	return kept[next].plan;
}

static void
execute(const char *query, const MtmParameters *params)
{
	ParamListInfo values = makeParamList(params->n);

	for (int i = 0; i < params->n; i++)
		values->params[i] = (ParamExternData) {.value = params->values[i],.pflags = PARAM_FLAG_CONST,.ptype = params->types[i]};
	PG_TRY();
	{
		if (SPI_execute_plan_with_paramlist(plan_of(query, params), values, false, 0) < 0)
			elog(ERROR, "could not run \"%s\"", query);
	}
	PG_FINALLY();
	{
		analyzing = NULL;
	}
	PG_END_TRY();
}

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
	Relation	rel = relation_open(table, AccessShareLock);
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(rel->rd_rel->relowner,
						   sec_context | SECURITY_RESTRICTED_OPERATION | SECURITY_NOFORCE_RLS);
	relation_close(rel, NoLock);
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	execute(query, params);
	processed = SPI_processed;
	if (rows != NULL)
		*rows = processed > 0 ? copy_rows(context) : NIL;
	SPI_finish();
	SetUserIdAndSecContext(user, sec_context);
	return processed;
}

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
 * Is it about the moment, or this server?  Any other error would come again until definitions
 * change, and they cannot while the merge stands still.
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
