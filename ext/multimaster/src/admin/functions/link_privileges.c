/*-------------------------------------------------------------------------
 *
 * link_privileges.c
 *		The role with which the nodes log in has the privileges that they need.
 *
 * Open links outlast a lost privilege, so nobody would notice it before the next restart.  Then there is no majority to
 * grant it again.  Memberships, inheritance and ownership all matter, so we compare the privileges before and after any DDL.
 * Only the objects of the current database are visible.  commands/ddl/nodes_role.c guards the role's password.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_proc.h"
#include "commands/extension.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "member_change.h"

#define NO_SUCH_ROLE	PG_UINT32_MAX

/* A set of privileges has a bit for each of these */
static const char *const needs[] = {
	"LOGIN", "REPLICATION", "CONNECT on the home database", "USAGE on schema mtm",
#define FIRST_ROUTINE	4
	"read_journal", "wait_for_news",
#define FIRST_OF_BOTH_MODES 6
	"nodes", "status",
#define FIRST_SYNCHRONOUS 8
	"peer_link", "proxy_lock", "proxy_confirm", "proxy_unlock", "held_table_locks", "node_locks", "sequence_is_before", "wait_for",
	"hold_maintenance", "queue_statement", "build_state", "builder_lock_wait", "cancel_build", "releases", "my_node_id"
};

static bool
lacks(PGFunction has_privilege, Oid role, Oid object, const char *privilege)
{
	return OidIsValid(object) &&
		!DatumGetBool(DirectFunctionCall3(has_privilege, ObjectIdGetDatum(role), ObjectIdGetDatum(object), CStringGetTextDatum(privilege)));
}

static uint32
missing_privileges(const char *name)
{
	HeapTuple	tuple = SearchSysCacheCopy1(AUTHNAME, CStringGetDatum(name));
	Form_pg_authid role = tuple != NULL ? (Form_pg_authid) GETSTRUCT(tuple) : NULL;
	const Oid	schema = mtm_db_is_replicated() ? get_namespace_oid(MTM_EXTENSION_SCHEMA, true) : InvalidOid;
	const bool	asynchronous = mtm_shared->eventual;
	uint32		missing = role == NULL ? NO_SUCH_ROLE : !role->rolcanlogin;

	if (role == NULL || role->rolsuper)
		return missing;
	missing |= (role->rolreplication ? 0 : 1 << 1) | lacks(has_database_privilege_id_id, role->oid, mtm_shared->database_oid, "CONNECT") << 2 |
		lacks(has_schema_privilege_id_id, role->oid, schema, "USAGE") << 3;
	for (int i = asynchronous ? FIRST_ROUTINE : FIRST_OF_BOTH_MODES; i < (asynchronous ? FIRST_SYNCHRONOUS : lengthof(needs)); i++)
	{
		CatCList   *found = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(needs[i]));

		for (int j = 0; j < found->n_members; j++)
		{
			Form_pg_proc proc = (Form_pg_proc) GETSTRUCT(&found->members[j]->tuple);

			missing |= (proc->pronamespace == schema && lacks(has_function_privilege_id_id, role->oid, proc->oid, "EXECUTE")) << i;
		}
		ReleaseSysCacheList(found);
	}
	return missing;
}

static const char *
describe(uint32 privileges)
{
	const char *text = "";

	for (int i = 0; i < lengthof(needs); i++)
		if (privileges & (1U << i))
			text = psprintf("%s%s%s%s", text, text[0] ? ", " : "", i >= FIRST_ROUTINE ? "EXECUTE on mtm." : "", needs[i]);
	return text;
}

void
mtm_link_privileges_check(const MtmMemberStatus *member, const char *conninfo, int elevel)
{
	const char *role = mtm_conninfo_user(conninfo);
	const uint32 missing = member->referee || strcmp(role, mtm_conninfo_user(member->conninfo)) == 0 ? 0 : missing_privileges(role);

	/* the role may exist only on that server so far */
	if (missing != 0 && missing != NO_SUCH_ROLE)
		ereport(elevel,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("role \"%s\" cannot be used for connections between the nodes", role),
				 errdetail("It lacks %s.", describe(missing)),
				 errhint("Grant that to the role, or use a superuser.")));
}

void
mtm_link_privileges_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	NameData	roles[MTM_MAX_NODES + 1];	/* the statement may commit, and so reset the memory context */
	static MtmMemberStatus members[MTM_MAX_NODES + 1];	/* too large for each level of nested calls */
	uint32		held[MTM_MAX_NODES + 1];

	/* Only the origin may refuse a statement.  The new routines of an update cannot be granted beforehand. */
	const bool	checks = mtm_my_id() != 0 && !mtm_am_applier && !creating_extension && call->context != PROCESS_UTILITY_SUBCOMMAND &&
		!IsA(stmt, AlterExtensionStmt) && GetCommandLogLevel(stmt) == LOGSTMT_DDL;

	if (checks)
		mtm_members_copy(members);
	for (int id = 1; checks && id <= MTM_MAX_NODES; id++)
	{
		namestrcpy(&roles[id], members[id].id == 0 || members[id].referee ? "" : mtm_conninfo_user(members[id].conninfo));
		held[id] = ~missing_privileges(NameStr(roles[id]));
	}
	mtm_utility_next(call);
	if (checks)
		CommandCounterIncrement();
	for (int id = 1; checks && id <= MTM_MAX_NODES; id++)
	{
		const uint32 missing = missing_privileges(NameStr(roles[id]));

		if ((missing & held[id]) != 0)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("role \"%s\" is used for connections between the nodes", NameStr(roles[id])),
					 missing == NO_SUCH_ROLE ? errdetail("The connection string of node %d names it.", id) :
					 errdetail("It would lose %s.", describe(missing & held[id])),
					 errhint("First switch the connection strings to another role with mtm.alter_node(), or grant it inherited privileges directly.")));
	}
}
