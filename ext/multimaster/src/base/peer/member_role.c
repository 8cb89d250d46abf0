/*-------------------------------------------------------------------------
 *
 * member_role.c
 *		Which roles may act as a member of the cluster.
 *
 * A member can lock and rewrite any table.  REPLICATION alone must not allow that, because standbys and change
 * capture tools have it too.  A role is a member's if it is a superuser, or if it has REPLICATION and the members
 * log in with it.
 *
 * Our own connection strings usually tell.  But another member's can differ: a change of them reaches us only over the
 * link that already uses it, a member that was down still has the old ones, and a string without a user name depends
 * on the environment of the server that uses it.  So when a link comes with an unknown role, we connect to the member
 * that it claims to come from, and read that member's string for us.  This needs no majority and no privilege there.
 * The role then counts until that member links with another one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/acl.h"

#include "member_role.h"
#include "peer.h"

#define ASK_TIMEOUT_S	5

/* In shared memory: the role of each member's latest link */
static pg_atomic_uint32 *link_role = NULL;

/* A session keeps its rights when the connection strings change, because it may hold locks that it has to release */
static Oid	admitted = InvalidOid;

/* Empty if the string has none */
static char *
named_user(const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	char	   *user = pstrdup(mtm_conninfo_value(options, "user"));

	PQconninfoFree(options);
	return user;
}

/* libpq reads service files only to connect.  The invalid sslmode stops it just before it would. */
char *
mtm_conninfo_user(const char *conninfo)
{
	char	   *user = named_user(conninfo);
	PGconn	   *conn;

	if (user[0] != '\0')
		return user;
	conn = PQconnectStartParams((const char *[]) {"dbname", "sslmode", NULL}, (const char *[]) {conninfo, "invalid", NULL}, true);
	Assert(PQstatus(conn) == CONNECTION_BAD);
	user = pstrdup(PQuser(conn) != NULL ? PQuser(conn) : "(unknown)");
	PQfinish(conn);
	return user;
}

char *
mtm_conninfo_shown(const char *conninfo)
{
	StringInfoData text;

	initStringInfo(&text);
	appendStringInfoString(&text, mtm_conninfo_masked(conninfo));
	if (MyProcPort != NULL && mtm_is_ours(MyProcPort) && strcmp(MyProcPort->application_name, "multimaster") == 0 &&
		named_user(conninfo)[0] == '\0')
	{
		appendStringInfoString(&text, " user=");
		for (const char *c = mtm_conninfo_user(conninfo); *c != '\0'; c++)
			appendStringInfo(&text, "%s%c", strchr(" '\\", *c) != NULL ? "\\" : "", *c);
	}
	return text.data;
}

static bool
is_member_role(Oid role)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	if (superuser_arg(role))
		return true;
	if (mtm_shared == NULL || !has_rolreplication(role))
		return false;
	if (role == admitted)
		return true;
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		/* the referee has roles of its own */
		const bool	same_roles = members[id].referee == members[mtm_shared->my_id].referee;

		if (members[id].id != 0 &&
			(pg_atomic_read_u32(&link_role[id]) == role ||
			 (same_roles && get_role_oid(mtm_conninfo_user(members[id].conninfo), true) == role)))
		{
			admitted = role;
			return true;
		}
	}
	return false;
}

bool
mtm_is_member_login(const Port *port)
{
	return port != NULL && mtm_is_ours(port) && is_member_role(get_role_oid(port->user_name, true));
}

/* Neither SET ROLE nor SECURITY DEFINER leads into the nodes' role, which CREATEROLE may be able to grant */
bool
mtm_acts_as_member(void)
{
	return superuser() || (is_member_role(GetUserId()) && is_member_role(GetSessionUserId()));
}

void
mtm_require_member(void)
{
	if (!mtm_acts_as_member())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to act as a node of the cluster"),
				 errdetail("Only superusers and roles with REPLICATION that the members log in with may do so."),
				 errhint("If the nodes use role \"%s\", check this server's connection strings, and correct them with alter_node().",
						 GetUserNameFromId(GetSessionUserId(), false))));
}

/* Does that member say that it logs in here with this role? */
static bool
member_confirms(int member, Oid role)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRemote  *remote;
	char	   *conninfo;
	char	   *error;

	mtm_members_copy(members);
	if (members[member].id == 0)
		return false;
	remote = mtm_remote_open((MtmRemoteOptions) {.conninfo = members[member].conninfo,.timeout_s = ASK_TIMEOUT_S}, &error);
	if (remote == NULL)
		return false;
	conninfo = mtm_remote_query(remote, psprintf("SELECT conninfo FROM %s.nodes() WHERE id OPERATOR(pg_catalog.=) %d",
												 members[member].referee ? "referee" : "mtm", mtm_shared->my_id), 0, NULL, &error);
	mtm_remote_close(remote);
	return conninfo != NULL && get_role_oid(named_user(conninfo), true) == role;
}

void
mtm_require_member_link(int member)
{
	const Oid	role = GetSessionUserId();
	const bool	was_admitted = role == admitted || superuser_arg(role);

	if (member >= 1 && member <= MTM_MAX_NODES && MyProcPort != NULL &&
		(is_member_role(role) || (has_rolreplication(role) && member_confirms(member, role))))
	{
		pg_atomic_write_u32(&link_role[member], role);
		/* it has logged in as a client, with the settings of the database */
		if (!was_admitted)
			mtm_node_session_begin(MyProcPort);
	}
	mtm_require_member();
}

static void
init_memory(void *memory)
{
	link_role = memory;
	for (int id = 0; id <= MTM_MAX_NODES; id++)
		pg_atomic_init_u32(&link_role[id], InvalidOid);
}

void
mtm_member_role_init(void)
{
	mtm_shared_area_add("multimaster roles of links", (MTM_MAX_NODES + 1) * sizeof(*link_role), 0, init_memory);
}
