/*-------------------------------------------------------------------------
 *
 * tools.c
 *		What particular change capture tools need in order to work with their default settings.
 *
 * Each is recognized by the application name that it sets, and only in a session that counts as a consumer.
 * tests/cdc runs them.  Two tools of PostgreSQL that cannot work are recognized by their queries, and refused.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_collation.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "nodes/makefuncs.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"

#include "base/compat/tree_walkers.h"
#include "slots_private.h"

#define DEBEZIUM	"Debezium"
#define PGCOPYDB	"pgcopydb"
#define SINGER_TAP	"pipelinewise"

static bool
is_tool(const char *name)
{
	return strncmp(application_name, name, strlen(name)) == 0;
}

bool
mtm_tool_is_known(void)
{
	return is_tool(DEBEZIUM) || is_tool(PGCOPYDB) || is_tool(SINGER_TAP);
}

static bool
hide_own_schema(Node *node, void *unused)
{
	ListCell   *lc;

	if (node == NULL || !IsA(node, Query))
		return expression_tree_walker(node, hide_own_schema, NULL);
	foreach(lc, ((Query *) node)->rtable)
	{
		RangeTblEntry *entry = lfirst(lc);
		List	   *names;

		if (entry->rtekind != RTE_RELATION || entry->relid != NamespaceRelationId)
			continue;
		names = list_make2(makeVar(foreach_current_index(lc) + 1, Anum_pg_namespace_nspname, NAMEOID, -1, C_COLLATION_OID, 0),
						   makeConst(TEXTOID, -1, C_COLLATION_OID, -1, CStringGetTextDatum("mtm"), false, false));
		entry->securityQuals = lappend(entry->securityQuals,
									   makeFuncExpr(F_NAMENETEXT, BOOLOID, names, InvalidOid, C_COLLATION_OID, COERCE_EXPLICIT_CALL));
	}
	return query_tree_walker((Query *) node, hide_own_schema, NULL, 0);
}

/* Debezium copies every table that it finds in the catalogs, whatever the publication has */
void
mtm_slots_plan(Query *query)
{
	mtm_consumers_mark_calls(query);
	if (is_tool(DEBEZIUM) && query->commandType == CMD_SELECT && mtm_is_consumer())
		(void) hide_own_schema((Node *) query, NULL);
}

/*
 * pg_createsubscriber would wait for a cluster position in the WAL, or promote a copy that stays read-only.  It sets no
 * application name, so it is recognized by its check of the publisher, which precedes any change.
 */
void
mtm_tool_refuse_createsubscriber(const char *query)
{
	static const char check[] =
		"SELECT pg_catalog.current_setting('wal_level'), pg_catalog.current_setting('max_replication_slots'), (SELECT count(*) FROM";

	if (query != NULL && strncmp(query, check, sizeof(check) - 1) == 0 && mtm_my_id() != 0)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("pg_createsubscriber cannot be used with a node of a multimaster cluster"),
				 errhint("Restore the schema on a new server, and let CREATE SUBSCRIPTION copy the rows.")));
}

/* A standby would get slots whose positions are not in its WAL.  It uses the application name of its primary_conninfo. */
void
mtm_tool_refuse_slot_sync(void)
{
	if (debug_query_string != NULL && strstr(debug_query_string, "FROM pg_catalog.pg_replication_slots WHERE failover and NOT temporary") != NULL &&
		mtm_slots_list() != NIL)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("multimaster's failover slots cannot be synchronized to a standby"),
				 errdetail("They exist on every node of the cluster instead."),
				 errhint("Turn sync_replication_slots off on the standby.")));
}

/*
 * age(xid).  The tap resumes an interrupted copy with the rows whose xmin is no older than the last one it has seen.  Another
 * node has other transaction IDs, so it would skip rows there.  If all have the same age, it copies the table again.
 */
Datum
mtm_tool_xid_age(FunctionCallInfo fcinfo, PGFunction original)
{
	return is_tool(SINGER_TAP) && mtm_is_consumer() ? Int32GetDatum(0) : original(fcinfo);
}

/*
 * pgcopydb up to 0.10 takes its positions from the output of wal2json, and uses those of the message headers to divide the
 * stream into files of one WAL segment.  It loses a transaction that is not in the file where the previous one ended.  With
 * cluster positions that would be every 16th.  Later versions do not use the option.
 */
bool
mtm_tool_needs_previous_end(const List *options)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "include-lsn") == 0)
			return is_tool(PGCOPYDB) && mtm_is_consumer();
	}
	return false;
}
