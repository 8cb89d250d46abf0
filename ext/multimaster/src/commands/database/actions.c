/*-------------------------------------------------------------------------
 *
 * actions.c
 *		What every node does when a database is created, added, renamed or dropped.
 *
 * An action names databases by their IDs, and the origin has checked the user's privileges.  Each online node
 * executes it before it commits, and can refuse it then.  A node that catches up has to make room for it instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_subscription.h"
#include "commands/defrem.h"
#include "commands/tablespace.h"
#include "executor/spi.h"
#include "mb/pg_wchar.h"
#include "nodes/makefuncs.h"
#include "replication/slot.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/syscache.h"

#include "database_private.h"

/* Prefixes of the arguments that are options of CREATE DATABASE, and settings of the database */
#define OPTION		"option "
#define SETTING		"set "

/* How long DROP DATABASE waits for a node to remove the files */
#define REMOVAL_MS	60000
#define POLL_MS		5

/* Leaves room for the suffix of a local database that has to give up its name */
#define KEPT_NAME_BYTES	40

/* ---- arguments ---- */

List *
mtm_db_action(const char *kind, MtmDatabaseId id)
{
	return mtm_add_setting(mtm_add_setting(NIL, "action", kind), "id", psprintf("%u", id));
}

static char *
argument(const List *action, const char *name)
{
	ListCell   *lc;

	foreach(lc, action)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, name) == 0 && lfirst_node(DefElem, lc)->arg != NULL)
			return defGetString(lfirst(lc));
	}
	return NULL;
}

static List *
arguments_with_prefix(const List *action, const char *prefix)
{
	List	   *result = NIL;
	ListCell   *lc;

	foreach(lc, action)
	{
		const DefElem *item = lfirst(lc);

		if (strncmp(item->defname, prefix, strlen(prefix)) == 0)
			result = mtm_add_setting(result, item->defname + strlen(prefix), strVal(item->arg));
	}
	return result;
}

/* Those that CREATE and ALTER DATABASE have in common */
List *
mtm_db_add_options(List *action, const FormData_pg_database *form)
{
	action = mtm_add_setting(action, "limit", psprintf("%d", form->datconnlimit));
	action = mtm_add_setting(action, OPTION "is_template", form->datistemplate ? "true" : "false");
	return mtm_add_setting(action, OPTION "allow_connections", form->datallowconn ? "true" : "false");
}

static List *
options_in(const List *action)
{
	return lappend(arguments_with_prefix(action, OPTION),
				   makeDefElem("connection_limit", (Node *) makeInteger(atoi(argument(action, "limit"))), -1));
}

static MtmDatabaseId
id_in(const List *action, const char *name)
{
	return (MtmDatabaseId) strtoul(argument(action, name), NULL, 10);
}

static Oid
database_in(const List *action, const char *name)
{
	const Oid	database = mtm_db_oid(id_in(action, name));

	if (!OidIsValid(database))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_DATABASE),
				 errmsg("replicated database %s does not exist on this node", argument(action, name))));
	return database;
}

/* A new database gets the home's consistency level (admin/functions/consistency.c) */
static List *
add_consistency(List *action)
{
	MemoryContext context = CurrentMemoryContext;
	MtmOwnRights rights;

	mtm_own_rights_begin(&rights);
	SPI_connect();
	if (SPI_execute(psprintf("SELECT '" SETTING "' || split_part(s, '=', 1), split_part(s, '=', 2) FROM pg_db_role_setting, unnest(setconfig) s"
							 " WHERE setdatabase = '%u' AND setrole = 0 AND s ~ '^multimaster[.]"
							 "(advisory_locks|lock_waits|serializable|read_consistency|read_lease|monotonic_sequences|share_unlogged_tables)='",
							 mtm_shared->database_oid), false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the settings of the home database");
	MemoryContextSwitchTo(context);
	for (uint64 i = 0; i < SPI_processed; i++)
		action = mtm_add_setting(action, SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1),
								 SPI_getvalue(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 2));
	SPI_finish();
	mtm_own_rights_end(&rights);
	return action;
}

/* ---- parts of several actions ---- */

static void
make_replicated(Oid database, const List *action)
{
	MtmOwnRights rights;
	ListCell   *lc;

	mtm_db_label(database, id_in(action, "id"), MTM_DB_UNPREPARED);
	mtm_own_rights_begin(&rights);
	foreach(lc, arguments_with_prefix(action, SETTING))
	{
		A_Const		value = {.type = T_A_Const,.val.sval = *makeString(defGetString(lfirst(lc)))};
		VariableSetStmt set = {.type = T_VariableSetStmt,.kind = VAR_SET_VALUE,.name = lfirst_node(DefElem, lc)->defname,.args = list_make1(&value)};

		AlterSetting(database, InvalidOid, &set);
		CommandCounterIncrement();
	}
	mtm_own_rights_end(&rights);
}

static char *
unused_name(const char *prefix, Oid database)
{
	char	   *name = psprintf("%s_%u", prefix, database);

	for (int n = 2; OidIsValid(mtm_db_lookup(name)); n++)
		name = psprintf("%s_%u_%d", prefix, database, n);
	return name;
}

/* Unlike ALTER DATABASE, this does not mind prepared transactions.  A retired database is closed and refers to no role. */
static void
set_name(Oid database, const char *name, bool retire)
{
	Relation	catalog = table_open(DatabaseRelationId, RowExclusiveLock);
	HeapTuple	tuple = mtm_db_tuple(database);
	ItemPointerData tid = tuple->t_self;
	Form_pg_database form = (Form_pg_database) GETSTRUCT(tuple);

	/* PostgreSQL requires this lock against updates in place, although no process is left that could make one */
	LockTuple(catalog, &tid, ExclusiveLock);
	namestrcpy(&form->datname, name);
	if (retire)
	{
		form->datallowconn = form->datistemplate = false;
		form->datdba = BOOTSTRAP_SUPERUSERID;
		tuple = heap_modify_tuple_by_cols(tuple, RelationGetDescr(catalog), 1, (int[]) {Anum_pg_database_datacl}, (Datum[]) {0}, (bool[]) {true});
		DropSetting(database, InvalidOid);
		dropDatabaseDependencies(database);
	}
	CatalogTupleUpdate(catalog, &tid, tuple);
	UnlockTuple(catalog, &tid, ExclusiveLock);
	table_close(catalog, NoLock);
	CommandCounterIncrement();
}

/* A node that was down could not object to the name */
static void
free_name(const char *name, bool may_refuse)
{
	const Oid	database = mtm_db_lookup(name);
	const char *new_name;

	if (!OidIsValid(database))
		return;
	if (may_refuse || mtm_db_by_oid(database).id != MTM_DB_LOCAL)
		ereport(ERROR, (errcode(ERRCODE_DUPLICATE_DATABASE), errmsg("database \"%s\" already exists", name)));

	mtm_db_vacate(database, MTM_CLIENTS_EVICT, false);
	new_name = unused_name(psprintf("%.*s_local", pg_mbcliplen(name, strlen(name), KEPT_NAME_BYTES), name), database);
	set_name(database, new_name, false);
	ereport(WARNING,
			(errmsg("renamed the local database \"%s\" to \"%s\"", name, new_name),
			 errdetail("The cluster gave its name to a replicated database while this node was not online.")));
}

static MtmClients
clients_of(const List *action, bool may_refuse)
{
	return !may_refuse ? MTM_CLIENTS_EVICT : argument(action, "force") != NULL ? MTM_CLIENTS_FORCE : MTM_CLIENTS_AWAIT;
}

static void
check_not_streaming(Oid database)
{
	int			slots;
	int			active;

	(void) ReplicationSlotsCountDBSlots(database, &slots, &active);
	if (active > 0)
		ereport(ERROR,
				(mtm_db_errcode_in_use(),
				 errmsg("database \"%s\" is used by an active logical replication slot", get_database_name(database)),
				 errdetail_plural("There is %d active slot.", "There are %d active slots.", active, active)));
	if (CountDBSubscriptions(database) > 0)
		ereport(ERROR,
				(mtm_db_errcode_in_use(),
				 errmsg("database \"%s\" is being used by logical replication subscription", get_database_name(database))));
}

/* ---- the actions ---- */

/* Changes nothing, but takes the waiting out of the transaction that follows */
static void
await_clients(const List *action, bool may_refuse)
{
	const Oid	database = mtm_db_oid(id_in(action, "id"));

	if (!may_refuse || !OidIsValid(database))
		return;
	if (strcmp(argument(action, "before"), "drop") == 0)
		check_not_streaming(database);
	mtm_db_await_clients(database, clients_of(action, true), strcmp(argument(action, "before"), "create") == 0);
}

/* Changes nothing either */
static void
await_removal(const List *action, bool may_refuse)
{
	const uint64 until_ms = mtm_lease_clock_ms() + REMOVAL_MS;
	ListCell   *lc;

	foreach(lc, may_refuse && mtm_serves() ? mtm_db_list_dropped() : NIL)
	{
		while (mtm_db_by_oid(lfirst_oid(lc)).id == id_in(action, "id") && mtm_lease_clock_ms() < until_ms)
			mtm_wait(POLL_MS, MTM_WAIT_DDL);
	}
}

static void
create_database(const List *action, bool may_refuse)
{
	const bool	is_copy = id_in(action, "template") != MTM_DB_LOCAL;
	const Oid	template = is_copy ? database_in(action, "template") : get_database_oid("template0", false);
	const char *tablespace = argument(action, "tablespace");
	CreatedbStmt stmt = {.type = T_CreatedbStmt,.dbname = argument(action, "name"),.options = options_in(action)};
	bool		unversioned;
	const Datum version = SysCacheGetAttr(DATABASEOID, mtm_db_tuple(template), Anum_pg_database_datcollversion, &unversioned);
	Oid			database;

	stmt.options = mtm_add_setting(stmt.options, "template", get_database_name(template));
	if (tablespace != NULL && OidIsValid(get_tablespace_oid(tablespace, true)))
		stmt.options = mtm_add_setting(stmt.options, "tablespace", tablespace);
	/* an outdated version is inherited, where PostgreSQL would refuse the template */
	if (is_copy && !may_refuse && !unversioned)
		stmt.options = mtm_add_setting(stmt.options, "collation_version", TextDatumGetCString(version));

	free_name(stmt.dbname, may_refuse);
	mtm_db_vacate(template, clients_of(action, may_refuse), true);
	mtm_db_expect_files();
	database = createdb(NULL, &stmt);
	CommandCounterIncrement();
	make_replicated(database, action);
}

static void
add_database(const List *action, bool may_refuse)
{
	const char *name = argument(action, "name");
	const Oid	database = get_database_oid(name, false);

	if (mtm_db_labelled_id(database) != MTM_DB_LOCAL || database == mtm_shared->database_oid)
		ereport(ERROR, (errcode(ERRCODE_DUPLICATE_DATABASE), errmsg("database \"%s\" is already replicated", name)));
	if (may_refuse && argument(action, "contents") != NULL)
	{
		char	   *error;
		const char *contents;

		/* we cannot look into it once it is locked */
		mtm_db_await_clients(database, clients_of(action, true), false);
		contents = mtm_db_describe(mtm_my_id(), database, &error);
		if (contents == NULL || strcmp(contents, argument(action, "contents")) != 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("cannot replicate database \"%s\": %s", name, error != NULL ? error : "it has just been changed")));
	}
	mtm_db_vacate(database, clients_of(action, may_refuse), false);
	if (mtm_db_lookup(name) != database)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_DATABASE), errmsg("database \"%s\" does not exist", name)));
	make_replicated(database, action);
}

static void
alter_database(const List *action, bool may_refuse)
{
	AlterDatabaseStmt stmt = {.type = T_AlterDatabaseStmt,.dbname = get_database_name(database_in(action, "id")),.options = options_in(action)};

	(void) AlterDatabase(NULL, &stmt, false);
	CommandCounterIncrement();
}

static void
rename_database(const List *action, bool may_refuse)
{
	const Oid	database = database_in(action, "id");

	free_name(argument(action, "name"), may_refuse);
	mtm_db_vacate(database, clients_of(action, may_refuse), false);
	set_name(database, argument(action, "name"), false);
}

/* PostgreSQL removes the files before it commits, so that part is left to cleaner.c */
static void
drop_database(const List *action, bool may_refuse)
{
	const Oid	database = database_in(action, "id");

	if (may_refuse)
		check_not_streaming(database);
	mtm_db_vacate(database, clients_of(action, may_refuse), false);
	set_name(database, unused_name("mtm_dropped", database), true);
	mtm_db_label(database, id_in(action, "id"), MTM_DB_DROPPED);
}

static void
set_policy(const List *action, bool may_refuse)
{
	mtm_db_label_policy(strcmp(argument(action, "new_databases"), "replicated") == 0);
}

static void
execute(const List *action, bool may_refuse)
{
	static const struct
	{
		const char *kind;
		void		(*function) (const List *action, bool may_refuse);
	}			actions[] = {
		{"add", add_database}, {"alter", alter_database}, {"await clients", await_clients}, {"await removal", await_removal},
		{"create", create_database}, {"drop", drop_database}, {"policy", set_policy}, {"rename", rename_database}
	};
	size_t		i = 0;

	while (strcmp(actions[i].kind, argument(action, "action")) != 0)
	{
		if (++i == lengthof(actions))
			elog(ERROR, "unrecognized action \"%s\" on a database", argument(action, "action"));
	}
	actions[i].function(action, may_refuse);
}

void
mtm_db_replay(const MtmChange *change, bool may_refuse)
{
	List	   *action = NIL;
	Oid			user;
	int			sec_context;

	for (int i = 0; i < change->n_settings; i++)
		action = mtm_add_setting(action, change->setting_name[i], change->setting_value[i]);
	GetUserIdAndSecContext(&user, &sec_context);
	if (clients_of(action, may_refuse) == MTM_CLIENTS_FORCE)
		SetUserIdAndSecContext(get_role_oid(change->role, false), sec_context | SECURITY_LOCAL_USERID_CHANGE);
	execute(action, may_refuse);
	SetUserIdAndSecContext(user, sec_context);
}

/* ---- the origin ---- */

/* For the other nodes */
void
mtm_db_record(List *action)
{
	StringInfoData change;

	mtm_writeset_begin();
	mtm_writeset_note_ddl();
	mtm_writeset_note_trial();
	mtm_writeset_note_more_than_rows();
	if (!mtm_db_is_replicated())
		mtm_writeset_note_local();
	initStringInfo(&change);
	mtm_encode_with_settings(&change, "", MTM_DB_ACTION_QUERY, action);
	mtm_writeset_append(&change);
}

/* For all nodes */
void
mtm_db_perform(List *action)
{
	mtm_db_record(action);
	mtm_unseen_begin_statement();
	PG_TRY();
	{
		execute(action, true);
		mtm_unseen_accept();
	}
	PG_FINALLY();
	{
		mtm_unseen_end_statement();
	}
	PG_END_TRY();
}

/* After PostgreSQL has created it here.  Nothing is left to defaults, which can differ between nodes. */
void
mtm_db_record_creation(const CreatedbStmt *stmt, MtmDatabaseId template)
{
	const Oid	database = get_database_oid(stmt->dbname, false);
	const FormData_pg_database *form = (Form_pg_database) GETSTRUCT(mtm_db_tuple(database));
	List	   *action = add_consistency(mtm_db_action("create", mtm_db_next_id()));
	ListCell   *lc;

	action = mtm_add_setting(action, "name", stmt->dbname);
	action = mtm_add_setting(action, "template", psprintf("%u", template));
	action = mtm_db_add_options(action, form);
	action = mtm_add_setting(action, OPTION "owner", GetUserNameFromId(form->datdba, false));
	if (argument(stmt->options, "strategy") != NULL)
		action = mtm_add_setting(action, OPTION "strategy", argument(stmt->options, "strategy"));
	if (argument(stmt->options, "tablespace") != NULL)
		action = mtm_add_setting(action, "tablespace", argument(stmt->options, "tablespace"));
	foreach(lc, template == MTM_DB_LOCAL ? mtm_db_locale_options(database) : NIL)
		action = mtm_add_setting(action, psprintf(OPTION "%s", lfirst_node(DefElem, lc)->defname), defGetString(lfirst(lc)));

	make_replicated(database, action);
	mtm_db_record(action);
}

void
mtm_db_set_policy(bool replicated)
{
	mtm_db_lock_list();
	mtm_db_perform(mtm_add_setting(mtm_db_action("policy", MTM_DB_HOME), "new_databases", replicated ? "replicated" : "local"));
}

void
mtm_db_add(Oid database, const char *contents, bool force)
{
	List	   *action;

	mtm_db_lock_list();
	action = add_consistency(mtm_db_action("add", mtm_db_next_id()));
	action = mtm_add_setting(action, "name", NameStr(((Form_pg_database) GETSTRUCT(mtm_db_tuple(database)))->datname));
	if (force)
		action = mtm_add_setting(action, "force", "");
	mtm_db_perform(contents != NULL ? mtm_add_setting(action, "contents", contents) : action);
}
