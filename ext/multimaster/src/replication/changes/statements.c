/*-------------------------------------------------------------------------
 *
 * statements.c
 *		TRUNCATE and DDL of other nodes' transactions.
 *
 * Both want the tables unused, so all that the batch has open are closed first.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/catalog.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "commands/cluster.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "tcop/dest.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/guc.h"
#include "base/compat/portal.h"
#include "base/compat/truncate.h"
#include "base/type_oids/type_oids.h"
#include "commands/database/database.h"
#include "commands/ddl/ddl.h"
#include "commands/notify/notify.h"
#include "commands/ddl_digest/result.h"
#include "commands/subscription/subscription.h"
#include "replay.h"

/* The tables whose rows have violated a constraint that the DDL of this log entry adds */
static List *obstacles = NIL;
static uint64 obstacles_of = 0;
static bool statement_failed = false;

void
mtm_statement_truncate(const MtmChange *change)
{
	List	   *rels = NIL;
	List	   *relids = NIL;
	List	   *logged = NIL;		/* for logical decoding */
	ListCell   *lc;
	int			i;

	mtm_rows_see_own_changes();
	mtm_tables_close_all();
	mtm_row_hash_discard();
	for (i = 0; i < change->n_truncate; i++)
	{
		MtmChangeRelation *name = change->truncate[i];
		Relation	rel;

		mtm_apply_position.nspname = name->nspname;
		mtm_apply_position.relname = name->relname;
		rel = table_openrv_extended(makeRangeVar((char *) name->nspname,
												 (char *) name->relname, -1),
									AccessExclusiveLock, true);
		if (rel == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_UNDEFINED_TABLE),
					 errmsg("table \"%s.%s\" does not exist on this node",
							name->nspname, name->relname)));
		rels = lappend(rels, rel);
		relids = lappend_oid(relids, RelationGetRelid(rel));
		if (RelationIsLogicallyLogged(rel))
			logged = lappend_oid(logged, RelationGetRelid(rel));
	}
	mtm_apply_position.nspname = mtm_apply_position.relname = NULL;

	/*
	 * The origin has named every replicated table that CASCADE reaches.  Tables
	 * of this node only that refer to them go with them, as they did there.
	 */
	mtm_truncate_cascade(rels, relids, logged, change->restart_seqs);
	foreach(lc, rels)
		table_close((Relation) lfirst(lc), NoLock);
	CommandCounterIncrement();
	UpdateActiveSnapshotCommandId();
}

/* No user's statement is replicated as a SELECT: it calls one of our functions */
static bool
is_step(const RawStmt *raw)
{
	return IsA(raw->stmt, SelectStmt);
}

static void
run_statement(RawStmt *raw, const char *query)
{
	List	   *rewritten;
	List	   *plans;
	Portal		portal;
	DestReceiver *receiver = CreateDestReceiver(DestNone);
	QueryCompletion qc;
	Oid			user;
	int			sec_context;

	/* whoever may not use schema mtm: the function is found, and then runs as that role */
	GetUserIdAndSecContext(&user, &sec_context);
	if (is_step(raw))
		SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
	PushActiveSnapshot(GetTransactionSnapshot());
	rewritten = pg_analyze_and_rewrite_fixedparams(raw, query, NULL, 0, NULL);
	plans = pg_plan_queries(rewritten, query, 0, NULL);
	PopActiveSnapshot();

	portal = CreateNewPortal();
	portal->visible = false;
	PortalDefineQuery(portal, NULL, query, CreateCommandTag(raw->stmt), plans, NULL);
	PortalStart(portal, NULL, 0, InvalidSnapshot);
	SetUserIdAndSecContext(user, sec_context);

	/*
	 * Not as a top-level statement: what commits on its own (VACUUM, CREATE
	 * INDEX CONCURRENTLY) is refused instead of committing half of the entry.
	 */
	InitializeQueryCompletion(&qc);
	if (!is_step(raw))
		mtm_ddl_own_statement();
	mtm_portal_run_all(portal, false, receiver, &qc);
	PortalDrop(portal, false);
	receiver->rDestroy(receiver);
	CommandCounterIncrement();
}

static bool
is_custom(const char *name)
{
	return strchr(name, '.') != NULL && strncmp(name, "multimaster.", strlen("multimaster.")) != 0;
}

/*
 * A custom setting is of the user that set it: where a library has made it one
 * of its own, it must not get more than a user may set.  Nor must a value stop this
 * node that means nothing here: a time zone, a locale, a text search configuration.
 */
static void
set_for_change(const char *name, const char *value, GucAction action)
{
	(void) set_config_option(name, mtm_setting_within_limits(name, value), is_custom(name) ? PGC_USERSET : PGC_SUSET,
							 PGC_S_SESSION, action, true, DEBUG1, false);
}

static void
set_if_different(const char *name, const char *value, GucAction action)
{
	const char *now = GetConfigOption(name, true, false);

	if (now == NULL || strcmp(now, value) != 0)
		set_for_change(name, value, action);
}

static void
set_for_rows(const char *name, const char *value)
{
	set_if_different(name, value, GUC_ACTION_LOCAL);
}

static const char *
sent_value(const MtmChange *change, const char *name)
{
	for (int i = 0; i < change->n_settings; i++)
	{
		if (strcmp(change->setting_name[i], name) == 0)
			return change->setting_value[i];
	}
	return NULL;
}

static bool
is_named(const MtmChange *change, const char *name)
{
	return sent_value(change, name) != NULL;
}

/*
 * The search_path and settings under which the origin evaluated the expressions
 * of the rows that follow.  Rows to which they matter are always
 * preceded by them, so they need not be taken back before the transaction's end.
 */
static void
use_row_settings(const MtmChange *change)
{
	const char **names = NULL;
	const char **values = NULL;
	int			n = mtm_custom_settings(&names, &values);

	mtm_rows_run_code_as(get_role_oid(change->role, true));
	for (int i = 0; i < n; i++)
	{
		if (values[i][0] != '\0' && !is_named(change, names[i]))
			set_for_change(names[i], "", GUC_ACTION_LOCAL);
	}
	for (int i = 0; i < MTM_ROW_DEFAULTS; i++)
	{
		static struct config_generic *settings[MTM_ROW_DEFAULTS];
		const MtmBackgroundSetting *usual = &mtm_row_defaults[i];

		if (strcmp(mtm_guc_value(usual->name, &settings[i]), usual->value) != 0 && !is_named(change, usual->name))
			set_for_rows(usual->name, usual->value);
	}
	for (int i = 0; i < change->n_settings; i++)
		set_for_rows(change->setting_name[i], change->setting_value[i]);
	mtm_expressions_switch(mtm_tables_writer(), change->search_path);
	if (strcmp(namespace_search_path, change->search_path) == 0)
		return;
	(void) set_config_option("search_path", change->search_path, PGC_SUSET, PGC_S_SESSION,
							 GUC_ACTION_LOCAL, true, 0, false);
}

/*
 * The applier is a superuser's session: a function that the statement calls must
 * not make itself one of another role.  Nor can it where this is forbidden for
 * settings that are only defined, but those statements call nothing.
 */
static bool
defines_settings(const Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterDatabaseSetStmt:
		case T_AlterRoleSetStmt:
		case T_AlterFunctionStmt:
		case T_CreateFunctionStmt:
			return true;
		default:
			return false;
	}
}

/*
 * What travels for LOCK TABLE and CLUSTER, with qualified names, is not tried before it
 * is certified.  The origin has checked what its role may do; that may be less by now, and
 * the owner of a table need not be allowed to use its schema.  So neither is done as that
 * role.  The mark of CLUSTER is set without ALTER TABLE, whose event triggers would run as
 * a superuser with a user's search_path.
 */
static bool
set_cluster_mark(const Node *stmt)
{
	const AlterTableStmt *alter = (const AlterTableStmt *) stmt;
	const AlterTableCmd *cmd;
	Relation	rel;
	Oid			schema;
	Oid			index;

	if (!IsA(stmt, AlterTableStmt) || list_length(alter->cmds) != 1 || alter->relation->schemaname == NULL)
		return false;
	cmd = linitial_node(AlterTableCmd, alter->cmds);
	if (cmd->subtype != AT_ClusterOn)
		return false;
	schema = get_namespace_oid(alter->relation->schemaname, false);
	rel = table_open(get_relname_relid(alter->relation->relname, schema), ShareUpdateExclusiveLock);
	index = get_relname_relid(cmd->name, schema);
	if (!OidIsValid(index))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("index \"%s\" for table \"%s\" does not exist", cmd->name, RelationGetRelationName(rel))));
	/* From PostgreSQL 18, a row of pg_index can have TOASTed values */
	PushActiveSnapshot(GetTransactionSnapshot());
	mark_index_clustered(rel, index, false);
	PopActiveSnapshot();
	table_close(rel, NoLock);
	CommandCounterIncrement();
	return true;
}

static void
run_as(RawStmt *raw, const char *query)
{
	Oid			user;
	int			sec_context;

	mtm_applier_step = is_step(raw);
	GetUserIdAndSecContext(&user, &sec_context);
	if (!superuser_arg(user) && !defines_settings(raw->stmt))
		SetUserIdAndSecContext(user, sec_context | SECURITY_LOCAL_USERID_CHANGE);
	run_statement(raw, query);
	SetUserIdAndSecContext(user, sec_context);
}

/* SET ... FROM CURRENT means the value that the origin's session had */
static void
resolve_from_current(Node *stmt, const MtmChange *change)
{
	ListCell   *lc;

	foreach(lc, mtm_from_current_clauses(stmt))
	{
		VariableSetStmt *clause = lfirst(lc);
		const char *value = sent_value(change, psprintf(MTM_CURRENT_VALUE_OF "%s", clause->name));
		A_Const    *constant = makeNode(A_Const);

		if (value == NULL)
			continue;
		constant->val.sval = *makeString(pstrdup(value));
		constant->location = -1;
		clause->kind = VAR_SET_VALUE;
		clause->args = list_make1(constant);
	}
}

static void
run_text(const MtmChange *change)
{
	const char *query = change->query;
	List	   *raws = pg_parse_query(query);
	ListCell   *lc;

	foreach(lc, raws)
	{
		RawStmt    *raw = lfirst_node(RawStmt, lc);
		Oid			user;
		int			sec_context;

		GetUserIdAndSecContext(&user, &sec_context);
		if (set_cluster_mark(raw->stmt))
			continue;
		if (IsA(raw->stmt, LockStmt))
			SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context);

		/* EXPLAIN ANALYZE of what it is told to do */
		if (IsA(raw->stmt, ExplainStmt))
			raw->stmt = ((ExplainStmt *) raw->stmt)->query;
		resolve_from_current(raw->stmt, change);
		mtm_lock_owners(raw->stmt);
		if (mtm_apply_position.lasting)
		{
			mtm_ddl_allow_create(raw->stmt);
			mtm_ddl_empty_unlogged(raw->stmt);
		}
		if (mtm_ddl_adapt(raw->stmt))
			run_as(raw, query);
		SetUserIdAndSecContext(user, sec_context);
	}
}

/*
 * With SESSION_USER as at the origin.  The setting of that name cannot be
 * restored in a process that did not log in.
 */
static void
run_text_as_session(const MtmChange *change, const char *session_user)
{
	Oid			user;
	Oid			session = get_role_oid(session_user, false);
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetSessionAuthorization(session, superuser_arg(session));
	PG_TRY();
	{
		SetUserIdAndSecContext(get_role_oid(change->role, false), sec_context);
		run_text(change);
	}
	PG_FINALLY();
	{
		SetUserIdAndSecContext(user, sec_context);
		SetSessionAuthorization(GetAuthenticatedUserId(), true);
	}
	PG_END_TRY();
}

/* Not undone by an abort */
static void
set_new_sessions_path(const char *path)
{
	(void) set_config_option("search_path", path, PGC_SUSET, PGC_S_OVERRIDE, GUC_ACTION_SET, true, 0,
							 false);
}

static void
run_change(const MtmChange *change, const char *session_user, int sec_context)
{
	if (session_user != NULL)
		run_text_as_session(change, session_user);
	else
	{
		if (change->role)
			SetUserIdAndSecContext(get_role_oid(change->role, false), sec_context);
		run_text(change);
	}
}

/*
 * DDL can check the rows of tables that it does not name, through a domain or a default partition.
 * The error names them.  If they are unlogged, the next attempt empties them.
 */
bool
mtm_statement_note_failure(uint64 index, const ErrorData *error)
{
	static MemoryContext context = NULL;
	bool		in_statement = statement_failed;
	MemoryContext old;

	statement_failed = false;
	if (!in_statement || ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION ||
		error->schema_name == NULL || error->table_name == NULL)
		return false;
	/* only the server's own validation counts, because a function could name anybody's table */
	if (error->filename == NULL || (strcmp(error->filename, "tablecmds.c") != 0 && strcmp(error->filename, "typecmds.c") != 0 &&
									strcmp(error->filename, "partbounds.c") != 0))
		return false;
	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "multimaster obstacles", ALLOCSET_SMALL_SIZES);
	if (obstacles_of != index)
	{
		obstacles = NIL;
		obstacles_of = index;
		MemoryContextReset(context);
	}
	if (list_member(obstacles, makeRangeVar(error->schema_name, error->table_name, -1)))
		return false;
	old = MemoryContextSwitchTo(context);
	obstacles = lappend(obstacles, makeRangeVar(pstrdup(error->schema_name), pstrdup(error->table_name), -1));
	MemoryContextSwitchTo(old);
	return true;
}

/*
 * Run the statement as its origin did: role, search_path and settings.  An
 * abort restores them as well.
 */
void
mtm_statement_ddl(const MtmChange *change)
{
	const char *session_user = NULL;
	const char *new_sessions_path = NULL;
	MtmTypeSource types = {0};
	bool		checked = false;
	volatile bool done = false;
	Oid			user;
	int			sec_context;
	int			guc_level;
	int			i;

	if (change->query[0] == '\0')
	{
		use_row_settings(change);
		return;
	}
	mtm_rows_see_own_changes();
	if (strcmp(change->query, MTM_RESULT_QUERY) == 0)
	{
		mtm_tables_close_all();
		mtm_result_check(change);
		return;
	}
	if (strcmp(change->query, MTM_DB_ACTION_QUERY) == 0)
	{
		mtm_tables_close_all();
		mtm_db_replay(change, mtm_am_early_applier && !mtm_replay_callbacks->in_turn());
		return;
	}
	if (strcmp(change->query, MTM_SUBSCRIPTION_QUERY) == 0)
	{
		mtm_subscription_replay(change);
		return;
	}
	/* a notification uses no table, and there may be one after each row */
	if (!mtm_notify_is_statement(change->query))
	{
		mtm_tables_close_all();
		mtm_row_hash_discard();
		mtm_expressions_switch(InvalidOid, "");
	}
	debug_query_string = change->query;
	GetUserIdAndSecContext(&user, &sec_context);
	guc_level = NewGUCNestLevel();
	if (change->search_path)
		(void) set_config_option("search_path", change->search_path, PGC_SUSET, PGC_S_SESSION,
								 GUC_ACTION_SAVE, true, 0, false);
	for (i = 0; i < change->n_settings; i++)
	{
		if (strcmp(change->setting_name[i], "session_authorization") == 0)
			session_user = change->setting_value[i];
		else if (strcmp(change->setting_name[i], MTM_NEW_SESSIONS_PATH) == 0)
			new_sessions_path = change->setting_value[i];
		else if (strcmp(change->setting_name[i], MTM_STATEMENT_CHECKED) == 0)
			checked = true;
		else if (strcmp(change->setting_name[i], MTM_TYPE_SEED) == 0)
			types.seed = strtou64(change->setting_value[i], NULL, 10);
		else if (strncmp(change->setting_name[i], MTM_CURRENT_VALUE_OF, strlen(MTM_CURRENT_VALUE_OF)) != 0)
			set_if_different(change->setting_name[i], change->setting_value[i], GUC_ACTION_SAVE);
	}

	/* what a session of this node has made for itself must not stop the node */
	if (mtm_apply_position.retry)
		mtm_temporary_move_away();
	if (mtm_apply_position.lasting)
	{
		mtm_temporary_end_users();
		/* nor must the place where this node would put the files */
		set_if_different("default_tablespace", "", GUC_ACTION_SAVE);
	}
	for (i = 0; obstacles_of == mtm_apply_position.index && i < list_length(obstacles); i++)
		mtm_ddl_empty_if_unlogged(list_nth(obstacles, i));

	/* the entry's snapshot does not see what the statement needs to see */
	PopActiveSnapshot();
	if (checked)
		(void) mtm_result_begin();
	if (new_sessions_path != NULL)
		set_new_sessions_path(new_sessions_path);
	mtm_type_source_set(&types);
	PG_TRY();
	{
		run_change(change, session_user, sec_context);
		done = true;
	}
	PG_FINALLY();
	{
		mtm_type_source_set(NULL);
		statement_failed = !done;
		/* a statement that is then skipped on request has no result to check */
		if (!done)
			mtm_result_end();
		if (new_sessions_path != NULL)
			set_new_sessions_path("");
	}
	PG_END_TRY();
	PushActiveSnapshot(GetLatestSnapshot());

	SetUserIdAndSecContext(user, sec_context);
	AtEOXact_GUC(true, guc_level);
	debug_query_string = NULL;
}
