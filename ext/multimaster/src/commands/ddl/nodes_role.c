/*-------------------------------------------------------------------------
 *
 * nodes_role.c
 *		Refuses passwords and connection limits that would lock the nodes out.
 *
 * admin/functions/link_privileges.c says why, and guards the name and the privileges of their role.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "commands/defrem.h"
#include "libpq/crypt.h"
#include "utils/acl.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "ddl_private.h"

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
		char	   *password;
		const char *why_not;

		if (members[i].id == 0 || members[i].referee || strcmp(mtm_conninfo_user(members[i].conninfo), role) != 0)
			continue;
		options = PQconninfoParse(members[i].conninfo, NULL);
		password = pstrdup(mtm_conninfo_value(options, "password"));
		PQconninfoFree(options);
		if (new_password &&
			(password[0] == '\0' ||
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

	if (IsA(stmt, AlterDatabaseStmt))
		keep_database_open((AlterDatabaseStmt *) stmt);
	foreach(lc, IsA(stmt, AlterRoleStmt) ? ((AlterRoleStmt *) stmt)->options : NIL)
	{
		DefElem    *o = lfirst_node(DefElem, lc);
		const char *role = get_rolespec_name(((AlterRoleStmt *) stmt)->role);

		if (strcmp(o->defname, "password") == 0)
			refuse_if_used(role, true);
		else if ((strcmp(o->defname, "validUntil") == 0 && password_ends(role)) ||
				 (strcmp(o->defname, "connectionlimit") == 0 && intVal(o->arg) == 0))
			refuse_if_used(role, false);
	}
}
