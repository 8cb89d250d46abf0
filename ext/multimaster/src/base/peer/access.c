/*-------------------------------------------------------------------------
 *
 * access.c
 *		Explains why a node cannot connect to the current database on another node.
 *
 * The home cannot be closed to the nodes, but other databases can: that is how templates are protected, and how
 * a database is prepared for being dropped.  Background workers are not affected, so rows are still replicated.
 * The properties of databases and roles are the same on all nodes, so the local catalogs tell.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/pg_database.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

#include "peer.h"

/* InvalidOid if the role does not exist here */
static Oid
role_for(int member)
{
	char		conninfo[MTM_CONNINFO_MAX];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(conninfo, mtm_shared->member[member].conninfo, sizeof(conninfo));
	LWLockRelease(mtm_shared->status_lock);
	return get_role_oid(mtm_conninfo_user(conninfo), true);
}

/* The statement that would let that role in, or NULL */
static char *
remedy(const FormData_pg_database *database, Oid role)
{
	const char *name = quote_identifier(NameStr(database->datname));

	if (!database->datallowconn)
		return psprintf("ALTER DATABASE %s ALLOW_CONNECTIONS true", name);
	if (!OidIsValid(role) || superuser_arg(role))
		return NULL;
	if (database->datconnlimit == 0)
		return psprintf("ALTER DATABASE %s CONNECTION LIMIT -1", name);
	if (!DatumGetBool(DirectFunctionCall3(has_database_privilege_id_id, ObjectIdGetDatum(role),
										  ObjectIdGetDatum(database->oid), CStringGetTextDatum("CONNECT"))))
		return psprintf("GRANT CONNECT ON DATABASE %s TO %s", name, quote_identifier(GetUserNameFromId(role, false)));
	return NULL;
}

void
mtm_remote_check_access(int member)
{
	const FormData_pg_database *database;
	const char *statement;
	HeapTuple	tuple;

	Assert(IsTransactionState());
	if (mtm_db_id() == MTM_DB_HOME)
		return;
	tuple = SearchSysCache1(DATABASEOID, ObjectIdGetDatum(MyDatabaseId));
	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for database %u", MyDatabaseId);
	database = (Form_pg_database) GETSTRUCT(tuple);
	statement = remedy(database, role_for(member));
	if (statement != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("database \"%s\" does not accept connections from the other nodes", NameStr(database->datname)),
				 errdetail("This statement needs a session on node %d.", member),
				 errhint("Run %s.", statement)));
	ReleaseSysCache(tuple);
}
