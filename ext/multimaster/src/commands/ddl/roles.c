/*-------------------------------------------------------------------------
 *
 * roles.c
 *		CREATE ROLE and ALTER ROLE with a password.
 *
 * The password itself must not enter the log.  So the statement runs here
 * first and is then written anew, with the verifier that it left in pg_authid.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

#include "ddl_private.h"

static List *
role_options(Node *stmt)
{
	return IsA(stmt, CreateRoleStmt) ? ((CreateRoleStmt *) stmt)->options :
		((AlterRoleStmt *) stmt)->options;
}

bool
mtm_role_has_password(Node *stmt)
{
	ListCell   *lc;

	foreach(lc, role_options(stmt))
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "password") == 0)
			return true;
	}
	return false;
}

char *
mtm_role_stored_password(const char *role)
{
	HeapTuple	tuple;
	Datum		datum;
	bool		isnull;
	char	   *password;

	CommandCounterIncrement();
	tuple = SearchSysCache1(AUTHNAME, CStringGetDatum(role));
	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "role \"%s\" does not exist", role);
	datum = SysCacheGetAttr(AUTHNAME, tuple, Anum_pg_authid_rolpassword, &isnull);
	password = isnull ? NULL : TextDatumGetCString(datum);
	ReleaseSysCache(tuple);
	return password;
}

static void
add_roles(StringInfo text, const char *keyword, List *roles)
{
	ListCell   *lc;
	const char *separator = " ";

	appendStringInfo(text, " %s", keyword);
	foreach(lc, roles)
	{
		appendStringInfo(text, "%s%s", separator,
						 quote_identifier(get_rolespec_name(lfirst_node(RoleSpec, lc))));
		separator = ", ";
	}
}

static void
add_option(StringInfo text, const DefElem *option, const char *role)
{
	static const struct
	{
		const char *name;
		const char *keyword;
	}			flags[] = {
		{"superuser", "SUPERUSER"},
		{"inherit", "INHERIT"},
		{"createrole", "CREATEROLE"},
		{"createdb", "CREATEDB"},
		{"canlogin", "LOGIN"},
		{"isreplication", "REPLICATION"},
		{"bypassrls", "BYPASSRLS"}
	};

	for (size_t i = 0; i < lengthof(flags); i++)
	{
		if (strcmp(option->defname, flags[i].name) == 0)
		{
			appendStringInfo(text, " %s%s", boolVal(option->arg) ? "" : "NO", flags[i].keyword);
			return;
		}
	}
	if (strcmp(option->defname, "password") == 0)
	{
		const char *password = mtm_role_stored_password(role);

		appendStringInfo(text, " PASSWORD %s", password ? quote_literal_cstr(password) : "NULL");
	}
	else if (strcmp(option->defname, "connectionlimit") == 0)
		appendStringInfo(text, " CONNECTION LIMIT %d", intVal(option->arg));
	else if (strcmp(option->defname, "validUntil") == 0)
		appendStringInfo(text, " VALID UNTIL %s", quote_literal_cstr(strVal(option->arg)));
	else if (strcmp(option->defname, "addroleto") == 0)
		add_roles(text, "IN ROLE", (List *) option->arg);
	else if (strcmp(option->defname, "rolemembers") == 0)
		add_roles(text, "ROLE", (List *) option->arg);
	else if (strcmp(option->defname, "adminmembers") == 0)
		add_roles(text, "ADMIN", (List *) option->arg);
	else if (strcmp(option->defname, "sysid") == 0)
		;						/* obsolete, without effect */
	else
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate role option \"%s\" together with a password",
						option->defname),
				 errhint("Set the password in a separate statement.")));
}

char *
mtm_role_statement(Node *stmt)
{
	StringInfoData text;
	char	   *role;
	ListCell   *lc;

	initStringInfo(&text);
	if (IsA(stmt, CreateRoleStmt))
	{
		CreateRoleStmt *create = (CreateRoleStmt *) stmt;

		role = create->role;
		appendStringInfo(&text, "CREATE %s",
						 create->stmt_type == ROLESTMT_USER ? "USER" :
						 create->stmt_type == ROLESTMT_GROUP ? "GROUP" : "ROLE");
	}
	else
	{
		role = get_rolespec_name(((AlterRoleStmt *) stmt)->role);
		appendStringInfoString(&text, "ALTER ROLE");
	}
	appendStringInfo(&text, " %s", quote_identifier(role));
	foreach(lc, role_options(stmt))
		add_option(&text, lfirst_node(DefElem, lc), role);
	return text.data;
}
