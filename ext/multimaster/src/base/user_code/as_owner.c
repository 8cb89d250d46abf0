/*-------------------------------------------------------------------------
 *
 * as_owner.c
 *		Runs our own queries and scans of a user's table as its owner.
 *
 * Even planning a query calls the functions in the table's index predicates, statistics and partition keys.  As in
 * VACUUM, they must neither get our privileges nor change our session.  A query must name only one table.
 *
 * The owner need not have privileges on the table or its schema.  So names are resolved, and
 * access is checked, as a superuser; no user-defined code runs during parse analysis.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/transam.h"
#include "catalog/pg_authid.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_param.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/rel.h"

#include "base/compat/range_table.h"
#include "base/compat/tree_walkers.h"
#include "shield.h"

#define MOST_PLANS	64

typedef struct KeptPlan
{
	char	   *query;			/* NULL: not in use */
	SPIPlanPtr	plan;
	MtmParameters params;		/* only their types matter */
} KeptPlan;

/* The statement that is being analyzed as a superuser, and the role to return to */
const ParseState *mtm_owner_query_analyzing = NULL;
static Oid	statement_owner;

void
mtm_as_owner_begin(Oid owner, MtmOwnRights *saved)
{
	GetUserIdAndSecContext(&saved->user, &saved->sec_context);
	SetUserIdAndSecContext(owner, saved->sec_context | SECURITY_RESTRICTED_OPERATION);
	saved->guc_level = NewGUCNestLevel();
}

static Oid
owner_of(Oid table)
{
	Relation	rel = relation_open(table, AccessShareLock);
	Oid			owner = rel->rd_rel->relowner;

	relation_close(rel, NoLock);
	return owner;
}

bool
mtm_as_owner_begin_planning(const Query *query, MtmOwnRights *saved)
{
	ListCell   *lc;

	foreach(lc, query->rtable)
	{
		const RangeTblEntry *rte = lfirst(lc);

		if (rte->rtekind == RTE_RELATION && rte->relid >= FirstNormalObjectId && rte->relkind != RELKIND_VIEW &&
			superuser() && !superuser_arg(owner_of(rte->relid)))
		{
			mtm_as_owner_begin(owner_of(rte->relid), saved);
			return true;
		}
	}
	return false;
}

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
	mtm_owner_query_analyzing = state;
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
mtm_owner_query_analyzed(Query *query)
{
	mtm_owner_query_analyzing = NULL;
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
execute(const MtmOwnerQuery *query)
{
	static MtmParameters none;
	const MtmParameters *params = query->params != NULL ? query->params : &none;
	SPIExecuteOptions options = {
		.params = makeParamList(params->n),.read_only = !query->for_merge,.tcount = query->limit,.dest = query->dest
	};
	SPIPlanPtr	plan = query->for_merge ? plan_of(query->text, params) :
		SPI_prepare_params(query->text, begin_analysis, unconstify(MtmParameters *, params), 0);

	for (int i = 0; i < params->n; i++)
		options.params->params[i] = (ParamExternData) {.value = params->values[i],.pflags = PARAM_FLAG_CONST,.ptype = params->types[i]};
	if (SPI_execute_plan_extended(plan, &options) < 0)
		elog(ERROR, "could not run \"%s\"", query->text);
}

void
mtm_owner_query(MtmOwnerQuery query)
{
	MtmOwnRights saved;

	mtm_as_owner_begin(owner_of(query.table), &saved);
	SetUserIdAndSecContext(GetUserId(), saved.sec_context | SECURITY_RESTRICTED_OPERATION | SECURITY_NOFORCE_RLS);
	if (!query.for_merge)
		mtm_search_path_restrict(InvalidOid);
	PG_TRY();
	{
		execute(&query);
	}
	PG_FINALLY();
	{
		mtm_owner_query_analyzing = NULL;
	}
	PG_END_TRY();
	mtm_own_rights_end(&saved);
}
