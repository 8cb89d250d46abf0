/*-------------------------------------------------------------------------
 *
 * peers_have.c
 *		What a statement took from this server is looked for on the other
 *		nodes, too: an extension's scripts, a C library.  And a role that is to be
 *		dropped may have something there in a database of that node only.
 *
 * A statement that fails on another node would stop that node.  A node that
 * does not answer cannot be asked: the user is warned, and the statement stands.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/defrem.h"
#include "nodes/value.h"
#include "utils/builtins.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "consensus/commit_order/turn.h"
#include "ddl_private.h"

typedef struct Need
{
	const char *query;			/* gives a row, or no error, if it is there */
	bool		is_command;
	const char *parameter[2];
	int			n_parameters;
	char	   *problem;		/* for messages, when there is no row */
	const char *hint;
	bool		wait;			/* it depends on what was committed here before */
} Need;

static void
check_node(const MtmMemberStatus *member, const Need *need)
{
	const char *applied[1] = {psprintf(UINT64_FORMAT, mtm_turn_applied())};
	char	   *error = "the node is not online";
	char	   *value = NULL;
	MtmRemote  *conn = NULL;

	if (!need->wait || mtm_member_is_online(member))
		conn = mtm_remote_connect_member(member->id, &error);
	if (conn != NULL && need->wait)
		(void) mtm_remote_query(conn, "SELECT mtm.wait_for($1::int8, '5 s')", 1, applied, &error);
	if (conn != NULL)
		value = mtm_remote_query(conn, need->query, need->n_parameters, need->parameter, &error);

	if (mtm_remote_conn(conn) == NULL)
		ereport(WARNING,
				(errmsg("could not ask node %d: %s", member->id, error),
				 errhint("If %s there, that node will stop at this statement.", need->problem)));
	else if (error != NULL || (value == NULL && !need->is_command))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("%s on node %d", need->problem, member->id),
				 error ? errdetail_internal("%s", error) : 0,
				 errhint("%s", need->hint)));
	mtm_remote_close(conn);
}

static void
check_peers(const Need *need)
{
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		MtmMemberStatus member;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		member = mtm_shared->member[id];
		LWLockRelease(mtm_shared->status_lock);
		if (member.id != 0 && id != mtm_shared->my_id && member.kind != RAFT_REFEREE)
			check_node(&member, need);
	}
}

static const char *
string_option(List *options, const char *name)
{
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, name) == 0)
			return defGetString(option);
	}
	return NULL;
}

static void
check_extension(const char *name, const char *version)
{
	Need		need = {0};

	need.parameter[0] = name;
	need.parameter[1] = version;
	need.n_parameters = version ? 2 : 1;
	need.query = version ?
		"SELECT 1 FROM pg_catalog.pg_available_extension_versions WHERE name = $1 AND version = $2" :
		"SELECT 1 FROM pg_catalog.pg_available_extensions WHERE name = $1";
	need.problem = version ?
		psprintf("version \"%s\" of extension \"%s\" is not installed", version, name) :
		psprintf("extension \"%s\" is not installed", name);
	need.hint = "Install the extension's files on every node first.";
	check_peers(&need);
}

/* AS 'file' or AS 'file', 'symbol' */
static void
check_library(const CreateFunctionStmt *stmt)
{
	const char *language = string_option(stmt->options, "language");
	const char *file = NULL;
	Need		need = {0};
	ListCell   *lc;

	if (language == NULL || pg_strcasecmp(language, "c") != 0)
		return;
	foreach(lc, stmt->options)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "as") == 0 && IsA(option->arg, List))
			file = strVal(linitial((List *) option->arg));
	}
	if (file == NULL)
		return;
	need.query = psprintf("LOAD %s", quote_literal_cstr(file));
	need.is_command = true;
	need.problem = psprintf("library \"%s\" is not installed", file);
	need.hint = "Install the library on every node first.";
	check_peers(&need);
}

/*
 * Here it has nothing any more.  There it may still have something: in databases of
 * that node only, or because DROP OWNED in another database of this one took away
 * what it had of the cluster's.  Who has done anything else in this transaction may
 * have cleared up in the cluster's database just now, which the others do, too.
 */
static void
check_role(const char *name, bool alone)
{
	Need		need = {0};

	need.parameter[0] = name;
	need.parameter[1] = alone ? "t" : "f";
	need.n_parameters = 2;
	need.query =
		"SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_shdepend s"
		"  JOIN pg_catalog.pg_roles r ON r.oid = s.refobjid"
		"  JOIN pg_catalog.pg_database d ON d.datname = pg_catalog.current_database()"
		" WHERE s.refclassid = 'pg_catalog.pg_authid'::regclass AND r.rolname = $1"
		/* PostgreSQL 16 lists memberships, which are the same here, and go with the role */
		"  AND s.classid <> 'pg_catalog.pg_auth_members'::regclass"
		"  AND ($2::bool OR s.dbid <> d.oid AND (s.dbid <> 0 OR s.objid <> d.oid"
		"    AND s.objid NOT IN (SELECT objoid FROM pg_catalog.pg_shseclabel WHERE provider = '" MTM_DB_LABEL_PROVIDER "')"
		"    AND s.classid IN ('pg_catalog.pg_database'::regclass, 'pg_catalog.pg_tablespace'::regclass))))";
	need.wait = true;
	need.problem = psprintf("role \"%s\" still has objects or privileges", name);
	need.hint = "Run REASSIGN OWNED and DROP OWNED on that node, in every database where the role has objects or privileges.";
	check_peers(&need);
}

void
mtm_check_peers_have(Node *stmt, bool alone)
{
	ListCell   *lc;

	/* there all nodes try the statement itself */
	if (mtm_shared->eventual)
		return;
	switch (nodeTag(stmt))
	{
		case T_CreateExtensionStmt:
			check_extension(((CreateExtensionStmt *) stmt)->extname,
							string_option(((CreateExtensionStmt *) stmt)->options, "new_version"));
			break;
		case T_AlterExtensionStmt:
			check_extension(((AlterExtensionStmt *) stmt)->extname,
							string_option(((AlterExtensionStmt *) stmt)->options, "new_version"));
			break;
		case T_CreateFunctionStmt:
			check_library((CreateFunctionStmt *) stmt);
			break;
		case T_DropRoleStmt:
			foreach(lc, ((DropRoleStmt *) stmt)->roles)
			{
				RoleSpec   *role = lfirst_node(RoleSpec, lc);

				if (role->roletype == ROLESPEC_CSTRING)
					check_role(role->rolename, alone);
			}
			break;
		default:
			break;
	}
}
