/*-------------------------------------------------------------------------
 *
 * databases.c
 *		The view mtm.databases, and the functions that choose which databases are replicated.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/pg_database.h"
#include "commands/dbcommands.h"
#include "tcop/utility.h"
#include "utils/builtins.h"

#include "admin.h"
#include "admin/major_upgrade/major.h"
#include "base/launcher/launcher.h"
#include "base/peer/peer.h"
#include "commands/database/database.h"
#include "commands/ddl/ddl.h"
#include "database_queries.h"
#include "member_change.h"

PG_FUNCTION_INFO_V1(mtm_database_id);
PG_FUNCTION_INFO_V1(mtm_new_databases);
PG_FUNCTION_INFO_V1(mtm_set_new_databases);
PG_FUNCTION_INFO_V1(mtm_add_database);
PG_FUNCTION_INFO_V1(mtm_replicate_all_databases);
PG_FUNCTION_INFO_V1(mtm_check_databases);

/* Why a database cannot be replicated even if there is only one node, or NULL */
#define OBSTACLE_QUERY(alone) \
	"SELECT coalesce((" MTM_MISFITS_QUERY(alone) ")," \
	" (SELECT 'it has a schema named \"mtm\"' FROM pg_namespace WHERE nspname = 'mtm'" \
	"   AND NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'multimaster'))," \
	" (SELECT 'it has prepared transactions' FROM pg_prepared_xacts WHERE database = current_database() LIMIT 1))"

#define CLIENTS_QUERY \
	"SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND usesysid IS NOT NULL AND application_name !~ '^multimaster'"
#define CLIENTS_ATTEMPTS	25
#define CLIENTS_POLL_MS		200

/* Also on a standby or another copy of a node.  InvalidOid if there is none. */
static Oid
home_oid(void)
{
	MtmNodeConfig config;

	if (mtm_my_id() != 0)
		return mtm_shared->database_oid;
	return mtm_shared != NULL && (mtm_node_file_load(&config) || mtm_copied_load(&config)) ? config.database_oid : InvalidOid;
}

Datum
mtm_database_id(PG_FUNCTION_ARGS)
{
	const Oid	home = home_oid();
	const MtmDatabaseId id = PG_GETARG_OID(0) == home ? MTM_DB_HOME : mtm_db_labelled_id(PG_GETARG_OID(0));

	if (!OidIsValid(home) || id == MTM_DB_LOCAL)
		PG_RETURN_NULL();
	PG_RETURN_INT64(id);
}

Datum
mtm_new_databases(PG_FUNCTION_ARGS)
{
	PG_RETURN_TEXT_P(cstring_to_text(mtm_db_replicates_new(home_oid()) ? "replicated" : "local"));
}

/* ---- checks ---- */

static void
check_caller(const char *function, bool changes)
{
	if (!superuser())
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("must be superuser to call %s", function)));
	PreventCommandIfReadOnly(function);
	mtm_require_loaded();
	mtm_require_node();
	mtm_require_home();
	mtm_needs_log(function, "An asynchronous cluster replicates only one database. Use schemas in that database instead.");
	/* the first such call commits as exclusive DDL */
	if (changes && !mtm_db_have_been_enabled())
		mtm_ddl_fence_tables(NIL);
	if (mtm_major_is_upgrading())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot call %s during a major upgrade", function),
				 errhint("Finish or cancel the upgrade first.")));
	mtm_require_writable();
}

static List *
data_nodes(MtmMemberStatus *members)
{
	List	   *nodes = NIL;

	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (members[id].id != 0 && !members[id].referee)
			nodes = lappend_int(nodes, id);
	}
	return nodes;
}

static void
refuse_node(int node, const char *problem, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("node %d cannot replicate further databases: %s", node, problem),
			 errhint("%s", hint)));
}

/* Returns the IDs of the nodes */
static List *
check_nodes(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	List	   *nodes = data_nodes(members);
	ListCell   *lc;

	foreach(lc, nodes)
	{
		char	   *error;
		const char *workers = mtm_db_ask(lfirst_int(lc), mtm_shared->database_oid, "SHOW max_worker_processes", &error);

		if (workers == NULL)
			refuse_node(lfirst_int(lc), error, "Start that node, or remove it from the cluster.");
		else if (atoi(workers) < MTM_MIN_WORKER_PROCESSES)
			refuse_node(lfirst_int(lc), psprintf("its max_worker_processes is %s", workers),
						psprintf("Set it to at least %d, and restart that node.", MTM_MIN_WORKER_PROCESSES));

		/* few rules of pg_hba.conf name template1, so it stands for the databases that do not exist yet */
		(void) mtm_db_ask(lfirst_int(lc), mtm_db_lookup("template1"), "SELECT 1", &error);
		if (error != NULL)
			refuse_node(lfirst_int(lc), error,
						"On every node, write \"all\" as the database in the lines of pg_hba.conf that admit the nodes, and \"*\" in a password file.");
	}
	return nodes;
}

static const char *
find_clients(int node, Oid database)
{
	char	   *error;

	for (int i = 0; i < CLIENTS_ATTEMPTS; i++)
	{
		if (mtm_db_ask(node, database, CLIENTS_QUERY, &error) == NULL)
			return error;
		mtm_wait(CLIENTS_POLL_MS, MTM_WAIT_ADMIN);
	}
	return "it is being accessed by other users";
}

/* Returns why the database cannot be added, or NULL and the argument for mtm_db_add() */
static const char *
find_obstacle(Oid database, const List *nodes, bool counts_clients, const char **contents)
{
	ListCell   *lc;

	*contents = NULL;
	foreach(lc, nodes)
	{
		char	   *error;
		const char *problem = mtm_db_ask(lfirst_int(lc), database,
										 list_length(nodes) == 1 ? OBSTACLE_QUERY("true") : OBSTACLE_QUERY("false"), &error);

		if (problem == NULL && error == NULL && list_length(nodes) > 1)
		{
			const char *found = mtm_db_describe(lfirst_int(lc), database, &error);

			if (found == NULL)
				problem = "it is not empty";
			else if (*contents != NULL && strcmp(found, *contents) != 0)
				problem = psprintf("it has %s, but node %d has %s", found, linitial_int(nodes), *contents);
			*contents = found;
		}
		if (problem == NULL && error == NULL && counts_clients)
			problem = find_clients(lfirst_int(lc), database);
		if (problem != NULL || error != NULL)
			return psprintf("on node %d, %s", lfirst_int(lc), error != NULL ? error : problem);
	}
	return NULL;
}

static bool
is_replicated(Oid database)
{
	return database == mtm_shared->database_oid || mtm_db_labelled_id(database) != MTM_DB_LOCAL;
}

/* ---- changes ---- */

Datum
mtm_set_new_databases(PG_FUNCTION_ARGS)
{
	const char *policy = PG_ARGISNULL(0) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(0));
	const bool	replicated = pg_strcasecmp(policy, "replicated") == 0;

	if (!replicated && pg_strcasecmp(policy, "local") != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid policy \"%s\" for new databases", policy),
				 errhint("Available policies: replicated, local.")));
	check_caller("mtm.set_new_databases()", true);
	if (replicated)
		(void) check_nodes();
	mtm_db_set_policy(replicated);
	PG_RETURN_VOID();
}

Datum
mtm_add_database(PG_FUNCTION_ARGS)
{
	const char *name = NameStr(*PG_GETARG_NAME(0));
	const Oid	database = get_database_oid(name, false);
	const char *contents = NULL;
	const char *obstacle;

	check_caller("mtm.add_database()", true);
	if (is_replicated(database))
	{
		ereport(NOTICE, (errmsg("database \"%s\" is already replicated, skipping", name)));
		PG_RETURN_VOID();
	}
	obstacle = strcmp(name, "template0") == 0 ? "each node needs its own" : find_obstacle(database, check_nodes(), false, &contents);
	if (obstacle != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot replicate database \"%s\": %s", name, obstacle),
				 errdetail("A cluster of several nodes can add a database only if it is empty and has the same properties on all of them."),
				 errhint("Create a new replicated database, and copy the contents into it with pg_dump.")));
	mtm_db_add(database, contents, PG_GETARG_BOOL(1));
	PG_RETURN_VOID();
}

/* The OIDs of the databases that are, or might become, replicated */
static List *
list_databases(void)
{
	Relation	catalog = table_open(DatabaseRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan_catalog(catalog, 0, NULL);
	HeapTuple	tuple;
	List	   *databases = NIL;

	while ((tuple = heap_getnext(scan, ForwardScanDirection)) != NULL)
	{
		Form_pg_database form = (Form_pg_database) GETSTRUCT(tuple);

		if (strcmp(NameStr(form->datname), "template0") != 0 && mtm_db_by_oid(form->oid).state != MTM_DB_DROPPED)
			databases = lappend_oid(databases, form->oid);
	}
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
	return databases;
}

/* Sets the columns "name" and "reason".  Returns false if the database has just been dropped. */
static bool
describe(MtmRow *row, Oid database, const char *obstacle)
{
	const char *name = get_database_name(database);

	if (name == NULL)
		return false;
	mtm_row_set(row, "name", DirectFunctionCall1(namein, CStringGetDatum(name)));
	if (obstacle != NULL)
		mtm_row_text(row, "reason", obstacle);
	return true;
}

Datum
mtm_check_databases(PG_FUNCTION_ARGS)
{
	List	   *nodes;
	ListCell   *lc;
	MtmRow		row;

	check_caller("mtm.check_databases()", false);
	nodes = check_nodes();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, list_databases())
	{
		const char *contents;

		if (!is_replicated(lfirst_oid(lc)) && describe(&row, lfirst_oid(lc), find_obstacle(lfirst_oid(lc), nodes, false, &contents)))
			mtm_rows_add(&row);
	}
	return (Datum) 0;
}

Datum
mtm_replicate_all_databases(PG_FUNCTION_ARGS)
{
	const bool	force = PG_GETARG_BOOL(0);
	List	   *nodes;
	List	   *databases = NIL;
	List	   *descriptions = NIL;
	ListCell   *lc;
	MtmRow		row;

	check_caller("mtm.replicate_all_databases()", true);
	nodes = check_nodes();

	mtm_rows_begin(&row, fcinfo);
	foreach(lc, list_databases())
	{
		const Oid	database = lfirst_oid(lc);
		const char *obstacle = NULL;
		const char *contents;

		if (!is_replicated(database) && (obstacle = find_obstacle(database, nodes, !force, &contents)) == NULL)
		{
			databases = lappend_oid(databases, database);
			descriptions = lappend(descriptions, unconstify(char *, contents));
		}
		if (describe(&row, database, obstacle))
		{
			mtm_row_bool(&row, "replicated", obstacle == NULL);
			mtm_rows_add(&row);
		}
	}

	/* only now, because these lock the databases */
	mtm_db_set_policy(true);
	for (int i = 0; i < list_length(databases); i++)
		mtm_db_add(list_nth_oid(databases, i), list_nth(descriptions, i), force);
	return (Datum) 0;
}
