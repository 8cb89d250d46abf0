/*-------------------------------------------------------------------------
 *
 * config.c
 *		Stores the cluster's settings, and passes them from node to node.
 *
 * Each node keeps the latest change of every setting in a file, and sends that file to the others
 * after a change and whenever a node comes online.  Unlike DDL, this also works while a node of an
 * asynchronous cluster is down, and a value that a node rejects cannot stop its applier.
 *
 * A line of the file is "NAME STAMP NODE =VALUE", or "NAME STAMP NODE -" after a reset.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/pg_parameter_acl.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/peer/peer.h"
#include "base/compat/server_restart.h"
#include "base/util/util.h"
#include "config.h"
#include "match_private.h"

#define CONFIG_FILE		MTM_DIRECTORY "/settings"
#define FILE_HEADER		"version = 1\n"
#define OWN_LOGIN		"SELECT json_build_object('who', 'this session', 'role', usename, 'addr', client_addr, 'tls', ssl, 'gss', encrypted)" \
	" FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) JOIN pg_stat_gssapi USING (pid) WHERE pid = pg_backend_pid()"
#define TIMEOUT_S		30
#define STAMP_STEP		(MTM_MAX_NODES + 1)

PG_FUNCTION_INFO_V1(mtm_set_config);
PG_FUNCTION_INFO_V1(mtm_check_config);
PG_FUNCTION_INFO_V1(mtm_merge_config);
PG_FUNCTION_INFO_V1(mtm_get_config);
PG_FUNCTION_INFO_V1(mtm_set_hba);
PG_FUNCTION_INFO_V1(mtm_check_hba);
PG_FUNCTION_INFO_V1(mtm_admit_node);
PG_FUNCTION_INFO_V1(mtm_restore_hba);
PG_FUNCTION_INFO_V1(mtm_request_hba_restore);
PG_FUNCTION_INFO_V1(mtm_restart_node);

typedef struct Change
{
	char	   *name;			/* in lower case */
	char	   *value;			/* NULL for a reset */
	int64		stamp;			/* microseconds * STAMP_STEP + the ID of its origin */

	/*
	 * The node that has applied it, negated if that failed.  It is not a flag, because a
	 * rebuilt node gets this file from another one, but keeps its own configuration.
	 */
	int			applied_by;
} Change;

/* Skips what it cannot parse, since the other nodes will send it again */
static List *
parse_changes(const char *text)
{
	List	   *changes = NIL;
	char	   *rest;

	if (text == NULL || strncmp(text, FILE_HEADER, strlen(FILE_HEADER)) != 0)
		return NIL;
	rest = pstrdup(text + strlen(FILE_HEADER));
	while (rest != NULL)
	{
		Change	   *change = palloc(sizeof(Change));
		char	   *line = strsep(&rest, "\n");

		change->name = strsep(&line, " ");
		if (line == NULL)
			continue;
		change->stamp = strtoi64(line, &line, 10);
		change->applied_by = (int) strtol(line, &line, 10);
		change->value = strncmp(line, " =", 2) == 0 ? line + 2 : NULL;
		if (change->value != NULL || strcmp(line, " -") == 0)
			changes = lappend(changes, change);
	}
	return changes;
}

static const char *
format_changes(List *changes)
{
	StringInfoData text;
	ListCell   *lc;

	initStringInfo(&text);
	appendStringInfoString(&text, FILE_HEADER);
	foreach(lc, changes)
	{
		const Change *change = lfirst(lc);

		appendStringInfo(&text, "%s " INT64_FORMAT " %d %s%s\n", change->name, change->stamp, change->applied_by,
						 change->value ? "=" : "-", change->value ? change->value : "");
	}
	return text.data;
}

static List *
load_changes(void)
{
	return parse_changes(mtm_read_text_file(CONFIG_FILE));
}

static Change *
find_change(List *changes, const char *name)
{
	ListCell   *lc;

	foreach(lc, changes)
	{
		if (strcmp(((Change *) lfirst(lc))->name, name) == 0)
			return lfirst(lc);
	}
	return NULL;
}

static bool
is_hba(const char *name)
{
	return strcmp(name, MTM_HBA_SETTING) == 0;
}

/* Returns the stamp that a new change must exceed.  "caller" is a login that access rules must not lock out. */
static int64
check_change(const char *name, const char *value, const char *caller)
{
	const Change *known = find_change(load_changes(), name);

	if (is_hba(name))
		mtm_hba_check(value, caller);
	/* It must be possible to withdraw a setting that has ceased to exist, as after an upgrade. */
	else if (value != NULL || known == NULL || mtm_match_value("SELECT 1 FROM pg_settings WHERE lower(name) = $1", name) != NULL)
		mtm_config_validate(name, value);
	return known ? known->stamp : 0;
}

static void
apply_change(void *arg)
{
	const Change *change = arg;
	A_Const		value = {.type = T_A_Const};
	VariableSetStmt set = {.type = T_VariableSetStmt,.kind = VAR_RESET,.name = change->name};
	AlterSystemStmt stmt = {.type = T_AlterSystemStmt,.setstmt = &set};

	if (is_hba(change->name))
	{
		mtm_hba_apply(change->value, true);
		return;
	}
	if (change->value != NULL)
	{
		/* The text of a number is taken as it is, whereas a string would become a single item of a list. */
		value.val.fval = *makeFloat(change->value);
		set.kind = VAR_SET_VALUE;
		set.args = list_make1(&value);
	}
	else if (mtm_match_value("SELECT 1 FROM pg_file_settings WHERE lower(name) = $1 AND sourcefile ~ '[.]auto[.]conf$'", change->name) == NULL)
		return;

	/* this node may have been down when the others checked it */
	(void) check_change(change->name, change->value, NULL);
	AlterSystemSetConfigFile(&stmt);
	(void) kill(PostmasterPid, SIGHUP);
}

/* Stores the changes that are new here, and then applies all outstanding ones */
static void
merge_changes(List *incoming)
{
	const int	me = mtm_my_id() != 0 ? mtm_my_id() : MTM_MAX_NODES + 1;
	List	   *changes;
	ListCell   *lc;

	LockSharedObject(ParameterAclRelationId, InvalidOid, 0, ExclusiveLock);
	changes = load_changes();
	foreach(lc, incoming)
	{
		Change	   *change = lfirst(lc);
		Change	   *known = find_change(changes, change->name);

		if (known != NULL && known->stamp >= change->stamp)
			continue;
		change->applied_by = 0;
		changes = lappend(list_delete_ptr(changes, known), change);
		/* the background check takes over if this session or the sender fails */
		mtm_match_request_check();
		mtm_write_text_file(CONFIG_FILE, format_changes(changes));
	}
	foreach(lc, changes)
	{
		Change	   *change = lfirst(lc);
		const ErrorData *error = change->applied_by == me ? NULL : mtm_attempt(apply_change, change);

		if (change->applied_by == (error ? -me : me))
			continue;
		if (error != NULL)
			ereport(LOG,
					(errmsg("could not apply the cluster's setting \"%s\": %s", change->name, error->message),
					 error->detail ? errdetail_internal("%s", error->detail) : 0));
		change->applied_by = error ? -me : me;
		mtm_write_text_file(CONFIG_FILE, format_changes(changes));
	}
	UnlockSharedObject(ParameterAclRelationId, InvalidOid, 0, ExclusiveLock);
}

List *
mtm_config_rejected(void)
{
	List	   *names = NIL;
	ListCell   *lc;

	foreach(lc, load_changes())
	{
		if (((Change *) lfirst(lc))->applied_by == -mtm_my_id())
			names = lappend(names, ((Change *) lfirst(lc))->name);
	}
	return names;
}

bool
mtm_config_hba_differs(void)
{
	const Change *change = find_change(load_changes(), MTM_HBA_SETTING);

	/* A cluster that was made from a copy by hand can have a block without the record. */
	if (change == NULL)
		return access(HbaFileName, R_OK) == 0 && !mtm_hba_has(NULL);
	return !mtm_hba_has(change->value);
}

/* Runs a change of pg_hba.conf under the lock of merge_changes() */
static void
edit_hba(void (*edit) (void *arg), void *arg, int elevel)
{
	ErrorData  *error;

	LockSharedObject(ParameterAclRelationId, InvalidOid, 0, ExclusiveLock);
	error = mtm_attempt(edit, arg);
	UnlockSharedObject(ParameterAclRelationId, InvalidOid, 0, ExclusiveLock);
	if (error != NULL)
	{
		error->elevel = elevel;
		ThrowErrorData(error);
	}
}

static void
admit(void *conninfo)
{
	mtm_node_rules_extend(conninfo);
}

void
mtm_config_admit(const char *conninfo, int elevel)
{
	/* a new node can be told addresses before its recovery has ended */
	if (!RecoveryInProgress())
		edit_hba(admit, unconstify(char *, conninfo), elevel);
}

static void
restore_hba(void *arg)
{
	const Change *change = find_change(load_changes(), MTM_HBA_SETTING);

	/* the nodes' rules first, because the others may end with one that rejects everybody else */
	const bool	protect_logins = mtm_node_rules_restore();

	mtm_hba_apply(change ? change->value : NULL, protect_logins);
}

void
mtm_config_restore_hba(int elevel)
{
	edit_hba(restore_hba, NULL, elevel);
}

static bool
is_recipient(int id)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_copy(members);
	return id != mtm_my_id() && members[id].id != 0 && !members[id].referee && mtm_member_is_online(&members[id]);
}

bool
mtm_config_spread(void)
{
	const char *text;
	bool		complete = true;

	if (load_changes() == NIL)
		return true;
	merge_changes(NIL);
	text = format_changes(load_changes());
	InvalidateCatalogSnapshot();
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		char	   *error = NULL;
		MtmRemote  *remote = is_recipient(id) ? mtm_remote_open((MtmRemoteOptions) {.member = id,.timeout_s = TIMEOUT_S}, &error) : NULL;

		if (remote != NULL)
			(void) mtm_remote_query(remote, "SELECT mtm.merge_config($1)", 1, &text, &error);
		mtm_remote_close(remote);
		complete &= error == NULL;
	}
	return complete && mtm_config_rejected() == NIL;
}

/* ---- SQL functions ---- */

void
mtm_config_check_caller(void)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("role \"%s\" must be a superuser to manage the cluster's settings", GetUserNameFromId(GetUserId(), false))));
	mtm_require_node();
	mtm_require_home();
}

/* A standby or restored server is not a node */
static void
check_caller_on_node_or_copy(void)
{
	if (!superuser() || mtm_shared == NULL || mtm_my_id() != 0)
		mtm_config_check_caller();
}

static Change
requested_change(FunctionCallInfo fcinfo)
{
	const char *name = PG_ARGISNULL(0) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(0));

	mtm_config_check_caller();
	if (pg_strcasecmp(name, MTM_HBA_SETTING) == 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("\"%s\" is not a parameter", name), errhint("Use \"mtm config hba\".")));
	return (Change) {.name = asc_tolower(name, strlen(name)),.value = PG_ARGISNULL(1) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(1))};
}

/* C1: asks all online nodes, and then stores the change and sends it to them */
static void
make_change(Change change)
{
	const bool	hba = is_hba(change.name);
	const char *caller = hba ? mtm_match_value(OWN_LOGIN, NULL) : NULL;
	const char *check = hba ? "SELECT mtm.check_hba(pg_catalog.decode($2, 'hex'), $1)" : "SELECT mtm.check_config($1, $2)";
	const char *params[] = {hba ? caller : change.name, change.value};
	int64		latest;

	if (IsTransactionBlock())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run inside a transaction block", hba ? "mtm.set_hba()" : "mtm.set_config()")));
	if (!mtm_serves())
		ereport(ERROR,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("cannot change the cluster's settings on a node that is not online"),
				 errhint("Connect to another node, or use ALTER SYSTEM for this one.")));
	latest = check_change(change.name, change.value, caller);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		MtmRemote  *remote;
		char	   *error;
		int64		stamp;

		if (!is_recipient(id))
			continue;
		remote = mtm_remote_open((MtmRemoteOptions) {.member = id,.timeout_s = TIMEOUT_S}, &error);
		if (remote == NULL && mtm_remote_found_closed(id))
			continue;
		if (remote == NULL)
			ereport(ERROR,
					(errcode(ERRCODE_CONNECTION_FAILURE),
					 errmsg("could not connect to node %d to check the value: %s", id, error)));
		stamp = pg_strtoint64(mtm_remote_ask(remote, psprintf("node %d", id), check, 2, params));
		latest = Max(latest, stamp);
		mtm_remote_close(remote);
	}

	/* The clock decides only between changes that could not know of each other. */
	latest = Max(latest / STAMP_STEP + 1, GetCurrentTimestamp());
	change.stamp = latest * STAMP_STEP + mtm_my_id();
	merge_changes(list_make1(&change));
	(void) mtm_config_spread();
}

Datum
mtm_set_config(PG_FUNCTION_ARGS)
{
	const Change change = requested_change(fcinfo);

	make_change(change);
	if (change.value != NULL && (GetConfigOptionFlags(change.name, true) & GUC_CUSTOM_PLACEHOLDER))
		ereport(WARNING, (errmsg("no loaded library defines parameter \"%s\", so its name and value were not checked", change.name)));
	PG_RETURN_VOID();
}

Datum
mtm_check_config(PG_FUNCTION_ARGS)
{
	Change		change = requested_change(fcinfo);

	PG_RETURN_INT64(check_change(change.name, change.value, NULL));
}

Datum
mtm_merge_config(PG_FUNCTION_ARGS)
{
	check_caller_on_node_or_copy();
	merge_changes(parse_changes(text_to_cstring(PG_GETARG_TEXT_PP(0))));
	PG_RETURN_VOID();
}

Datum
mtm_get_config(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, load_changes())
	{
		const Change *change = lfirst(lc);

		mtm_row_text(&row, "name", change->name);
		if (change->value != NULL)
			mtm_row_text(&row, "cluster_value", change->value);
		mtm_row_bool(&row, "applied", is_hba(change->name) ? mtm_hba_has(change->value) : change->applied_by == mtm_my_id());
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

static char *
requested_rules(FunctionCallInfo fcinfo)
{
	return PG_ARGISNULL(0) ? NULL : TextDatumGetCString(DirectFunctionCall2(binary_encode, PG_GETARG_DATUM(0), CStringGetTextDatum("hex")));
}

Datum
mtm_set_hba(PG_FUNCTION_ARGS)
{
	mtm_config_check_caller();
	make_change((Change) {.name = MTM_HBA_SETTING,.value = requested_rules(fcinfo)});
	PG_RETURN_VOID();
}

Datum
mtm_check_hba(PG_FUNCTION_ARGS)
{
	check_caller_on_node_or_copy();
	PG_RETURN_INT64(check_change(MTM_HBA_SETTING, requested_rules(fcinfo), PG_ARGISNULL(1) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(1))));
}

/* admit_node(conninfo text); like the next one, it works on this node only, and without a majority */
Datum
mtm_admit_node(PG_FUNCTION_ARGS)
{
	const char *conninfo = text_to_cstring(PG_GETARG_TEXT_PP(0));

	mtm_config_check_caller();
	if (mtm_hba_sources(conninfo) == NIL)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node %d cannot resolve the host in the connection string", mtm_my_id()),
				 errhint("Specify a string such as 'host=10.0.0.4'.")));
	mtm_config_admit(conninfo, ERROR);
	PG_RETURN_VOID();
}

Datum
mtm_restore_hba(PG_FUNCTION_ARGS)
{
	mtm_config_check_caller();
	mtm_config_restore_hba(ERROR);
	PG_RETURN_VOID();
}

/* The row fires mtm_hba_restore_requested() on the other nodes.  It reaches them through the links, which need no new login. */
Datum
mtm_request_hba_restore(PG_FUNCTION_ARGS)
{
	mtm_config_check_caller();
	(void) mtm_match_query("INSERT INTO mtm.hba_restores VALUES (clock_timestamp())", 0, NULL);
	PG_RETURN_VOID();
}

Datum
mtm_restart_node(PG_FUNCTION_ARGS)
{
	mtm_config_check_caller();
	if (IsTransactionBlock())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s cannot run inside a transaction block", "mtm.restart_node()")));
	mtm_server_restart();
	PG_RETURN_VOID();
}
