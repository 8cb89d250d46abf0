/*-------------------------------------------------------------------------
 *
 * nodes_role.c
 *		The role by which the nodes connect is not taken from them.
 *
 * Neither is its way into the cluster's database.  Their links stand, so that nobody
 * would notice.  At the next restart no node would find another, and without a
 * majority it could not be put right.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "commands/defrem.h"
#include "libpq-fe.h"
#include "libpq/crypt.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "ddl_private.h"

/* What mtm.peer_link() asks for */
static bool
may_link(const char *role)
{
	HeapTuple	tuple;
	bool		result;

	CommandCounterIncrement();
	tuple = SearchSysCache1(AUTHNAME, CStringGetDatum(role));
	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "role \"%s\" does not exist", role);
	result = ((Form_pg_authid) GETSTRUCT(tuple))->rolsuper ||
		((Form_pg_authid) GETSTRUCT(tuple))->rolreplication;
	ReleaseSysCache(tuple);
	return result;
}

/* The end of a password is nothing to who logs in without one */
static bool
password_ends(const char *role)
{
	HeapTuple	tuple;
	Datum		until;
	bool		never;

	if (mtm_role_stored_password(role) == NULL)
		return false;
	tuple = SearchSysCache1(AUTHNAME, CStringGetDatum(role));
	until = SysCacheGetAttr(AUTHNAME, tuple, Anum_pg_authid_rolvaliduntil, &never);
	never = never || TIMESTAMP_IS_NOEND(DatumGetTimestampTz(until));
	ReleaseSysCache(tuple);
	return !never;
}

static char *
option(PQconninfoOption *options, const char *keyword)
{
	for (PQconninfoOption *o = options; o != NULL && o->keyword != NULL; o++)
	{
		if (strcmp(o->keyword, keyword) == 0 && o->val != NULL && o->val[0] != '\0')
			return pstrdup(o->val);
	}
	return NULL;
}

/* With new_password, the role may stay what it is if the nodes know that one */
static void
refuse_if_used(const char *role, bool new_password)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	const char *stored = new_password ? mtm_role_stored_password(role) : NULL;

	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PQconninfoOption *options;
		char	   *user;
		char	   *password;
		const char *why_not;

		if (members[i].id == 0 || members[i].referee)
			continue;
		options = PQconninfoParse(members[i].conninfo, NULL);
		user = option(options, "user");
		password = option(options, "password");
		PQconninfoFree(options);
		if (user == NULL || strcmp(user, role) != 0)
			continue;
		if (new_password &&
			(password == NULL ||
			 (stored != NULL && plain_crypt_verify(role, stored, password, &why_not) == STATUS_OK)))
			continue;
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("role \"%s\" is used for connections between the nodes", role),
				 new_password ? errdetail("The connection string of node %d contains a different password.", i) :
				 errdetail("The connection string of node %d names it.", i),
				 errhint("First switch the connection strings to another role with mtm.alter_node().")));
	}
}

/* A superuser needs no privilege */
static void
keep_connect_privilege(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	CommandCounterIncrement();
	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PQconninfoOption *options;
		char	   *user;
		Oid			role;

		if (members[i].id == 0 || members[i].referee)
			continue;
		options = PQconninfoParse(members[i].conninfo, NULL);
		user = option(options, "user");
		PQconninfoFree(options);
		role = user != NULL ? get_role_oid(user, true) : InvalidOid;
		if (OidIsValid(role) &&
			!DatumGetBool(DirectFunctionCall3(has_database_privilege_id_id, ObjectIdGetDatum(role),
											  ObjectIdGetDatum(mtm_shared->database_oid),
											  CStringGetTextDatum("CONNECT"))))
			refuse_if_used(user, false);
	}
}

/* Nobody gets in then, the nodes included */
static void
keep_database_open(const AlterDatabaseStmt *stmt)
{
	ListCell   *lc;

	if (strcmp(stmt->dbname, mtm_shared->database) != 0)
		return;
	foreach(lc, stmt->options)
	{
		DefElem    *o = lfirst_node(DefElem, lc);

		if (strcmp(o->defname, "allow_connections") == 0 && !defGetBoolean(o))
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("database \"%s\" is used for connections between the nodes", stmt->dbname),
					 errhint("To keep clients out, use pg_hba.conf or REVOKE CONNECT.")));
	}
}

void
mtm_keep_nodes_role(Node *stmt)
{
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_DropRoleStmt:
			foreach(lc, ((DropRoleStmt *) stmt)->roles)
			{
				RoleSpec   *role = lfirst_node(RoleSpec, lc);

				if (role->roletype == ROLESPEC_CSTRING)
					refuse_if_used(role->rolename, false);
			}
			break;
		case T_RenameStmt:
			if (((RenameStmt *) stmt)->renameType == OBJECT_ROLE)
				refuse_if_used(((RenameStmt *) stmt)->subname, false);
			break;
		case T_AlterRoleStmt:
			foreach(lc, ((AlterRoleStmt *) stmt)->options)
			{
				DefElem    *o = lfirst_node(DefElem, lc);
				const char *role = get_rolespec_name(((AlterRoleStmt *) stmt)->role);

				if (strcmp(o->defname, "password") == 0)
					refuse_if_used(role, true);
				else if (strcmp(o->defname, "validUntil") == 0 && password_ends(role))
					refuse_if_used(role, false);
				else if ((strcmp(o->defname, "canlogin") == 0 && !boolVal(o->arg)) ||
						 (strcmp(o->defname, "connectionlimit") == 0 && intVal(o->arg) == 0) ||
						 ((strcmp(o->defname, "superuser") == 0 || strcmp(o->defname, "isreplication") == 0) && !may_link(role)))
					refuse_if_used(role, false);
			}
			break;
		case T_AlterDatabaseStmt:
			keep_database_open((AlterDatabaseStmt *) stmt);
			break;
		case T_GrantStmt:
			if (((GrantStmt *) stmt)->objtype == OBJECT_DATABASE && !((GrantStmt *) stmt)->is_grant)
				keep_connect_privilege();
			break;
		default:
			break;
	}
}
