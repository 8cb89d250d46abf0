/*-------------------------------------------------------------------------
 *
 * monitoring.c
 *		Recognizes the queries that ask about the state of the server.
 *
 * They are needed most when a node lags, so they do not wait for it to catch up (reads.c).  That wait comes
 * before names are resolved, so the decision rests on the raw parse tree.  It lists what is known to be
 * harmless.  Should a name turn out to be a user's table or view, the executor waits after all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "parser/parser.h"
#include "utils/catcache.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "base/compat/tree_walkers.h"
#include "base/node/node.h"
#include "consensus/worker/consensus.h"
#include "turn.h"

#define OWN_SCHEMA			"mtm"

/* Longer texts are not parsed a second time */
#define MAX_QUERY_BYTES		65536

/* The beginnings of the names of views and functions that describe the server */
static const char *const server_names[] = {
	"inet_server_", "pg_backend_", "pg_blocking_pids",
	"pg_cancel_backend", "pg_control_", "pg_current_wal_", "pg_database", "pg_indexes_size", "pg_is_", "pg_last_", "pg_locks",
	"pg_ls_", "pg_postmaster_start_time", "pg_relation_size", "pg_reload_conf", "pg_replication_slots", "pg_settings", "pg_stat_",
	"pg_statio_", "pg_table_size", "pg_tablespace_size", "pg_terminate_backend", "pg_total_relation_size", NULL
};

/* Functions that say nothing about the purpose of a query */
static const char *const neutral_names[] = {"clock_timestamp", "current_database", "current_setting", "now", "version", NULL};

/* As server_names, in the extension's schema */
static const char *const own_names[] = {
	"applied_index", "apply_failures", "apply_workers", "builds", "cancel_backend", "catchup", "flow_control", "get_", "is_writer", "links", "locks",
	"my_node_id", "nodes", "problems", "releases", "sessions", "slots", "stat", "subscriptions", "terminate_backend", "waits", NULL
};

typedef struct Walk
{
	List	   *ctes;			/* names in the enclosing WITH clauses */
	bool		server;			/* it asks about the server */
	bool		catalogs;		/* it may depend on the system catalogs, which DDL changes */
} Walk;

static bool
is_listed(const char *const *list, const char *name)
{
	while (*list != NULL && strncmp(name, *list, strlen(*list)) != 0)
		list++;
	return *list != NULL;
}

static bool
is_builtin_function(const char *name, bool may_be_volatile)
{
	CatCList   *list = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	bool		builtin = false;

	for (int i = 0; i < list->n_members; i++)
	{
		Form_pg_proc proc = (Form_pg_proc) GETSTRUCT(&list->members[i]->tuple);

		/* extensions overload aggregates and string functions, but only a volatile function can write */
		if (proc->provolatile == PROVOLATILE_VOLATILE && (!may_be_volatile || proc->oid >= FirstNormalObjectId))
		{
			builtin = false;
			break;
		}
		builtin |= proc->oid < FirstNormalObjectId;
	}
	ReleaseSysCacheList(list);
	return builtin;
}

static bool
accept_name(const char *schema, const char *name, bool is_function, Walk *walk)
{
	const bool	own = schema != NULL && strcmp(schema, OWN_SCHEMA) == 0;
	/* a node that was left behind can still be administered */
	const bool	listed = is_listed(own ? own_names : server_names, name) || (own && mtm_is_left_behind());
	const bool	neutral = is_listed(neutral_names, name);

	walk->server |= listed;
	walk->catalogs |= !listed && !neutral;
	if (own)
		return listed;
	/* extensions such as pg_stat_statements follow this convention */
	if (strncmp(name, "pg_stat_", strlen("pg_stat_")) == 0)
		return true;
	if (schema != NULL && strcmp(schema, "pg_catalog") != 0)
		return false;
	if (is_function)
		return is_builtin_function(name, listed || neutral);
	return OidIsValid(get_relname_relid(name, PG_CATALOG_NAMESPACE)) && strncmp(name, "pg_largeobject", strlen("pg_largeobject")) != 0 &&
		strcmp(name, "pg_sequences") != 0;
}

static bool
needs_fresh_data(Node *node, void *arg)
{
	Walk	   *walk = arg;
	const int	n_ctes = list_length(walk->ctes);
	ListCell   *lc;
	bool		needs;

	if (node == NULL)
		return false;
	if (IsA(node, RangeVar))
	{
		const RangeVar *name = (RangeVar *) node;

		return (name->schemaname != NULL || !list_member(walk->ctes, makeString(name->relname))) &&
			!accept_name(name->schemaname, name->relname, false, walk);
	}
	if (IsA(node, FuncCall))
	{
		const List *name = ((FuncCall *) node)->funcname;

		if (!accept_name(list_length(name) > 1 ? strVal(linitial(name)) : NULL, strVal(llast(name)), true, walk))
			return true;
	}
	else if (IsA(node, IntoClause) || (IsA(node, CommonTableExpr) && !IsA(((CommonTableExpr *) node)->ctequery, SelectStmt)))
		return true;
	else if (IsA(node, TypeName))
		walk->catalogs = true;
	else if (IsA(node, SelectStmt) && ((SelectStmt *) node)->withClause != NULL)
	{
		foreach(lc, ((SelectStmt *) node)->withClause->ctes)
			walk->ctes = lappend(walk->ctes, makeString(lfirst_node(CommonTableExpr, lc)->ctename));
	}
	needs = raw_expression_tree_walker(node, needs_fresh_data, arg);
	walk->ctes = list_truncate(walk->ctes, n_ctes);
	return needs;
}

static bool
is_monitoring_statement(Node *stmt)
{
	Walk		walk = {0};

	if (IsA(stmt, VariableSetStmt) || IsA(stmt, VariableShowStmt))
		return true;
	if (IsA(stmt, TransactionStmt))
		return ((TransactionStmt *) stmt)->gid == NULL;
	/* a query of the catalogs alone may be a migration tool's, which must see the latest DDL */
	return IsA(stmt, SelectStmt) && !needs_fresh_data(stmt, &walk) && (walk.server || !walk.catalogs);
}

bool
mtm_is_monitoring_text(const char *text)
{
	MemoryContext context;
	MemoryContext old;
	ListCell   *lc;
	bool		is = true;

	if (strnlen(text, MAX_QUERY_BYTES) == MAX_QUERY_BYTES)
		return false;
	context = AllocSetContextCreate(CurrentMemoryContext, "multimaster monitoring query", ALLOCSET_DEFAULT_SIZES);
	old = MemoryContextSwitchTo(context);
	foreach(lc, raw_parser(text, RAW_PARSE_DEFAULT))
		is = is && is_monitoring_statement(lfirst_node(RawStmt, lc)->stmt);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
	return is;
}

bool
mtm_plan_reads_user_data(const PlannedStmt *plan)
{
	ListCell   *lc;

	foreach(lc, plan->rtable)
	{
		const RangeTblEntry *entry = lfirst_node(RangeTblEntry, lc);

		if (entry->rtekind == RTE_RELATION && entry->relid >= FirstNormalObjectId && entry->relkind != RELKIND_VIEW &&
			get_rel_namespace(entry->relid) != get_namespace_oid(OWN_SCHEMA, true))
			return true;
	}
	return false;
}
