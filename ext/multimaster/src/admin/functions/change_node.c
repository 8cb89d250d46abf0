/*-------------------------------------------------------------------------
 *
 * change_node.c
 *		mtm.drop_node(): a node that is lost, or no longer wanted, is no member
 *		any more.  mtm.alter_node(): it has another address or password.
 *
 * Both change the cluster's configuration, through the log.  Only when the nodes
 * cannot reach each other is an address for the node alone that is told it
 * (own_addresses.h).
 *
 * The nodes that stay need no copy of anything: the cluster's majority is
 * counted without the one that goes.  That one finds nobody any more who talks
 * to it, and refuses its clients.  It is not made a plain server, as a referee
 * is: whoever still writes there would write to a database that nobody has.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "admin/setup_check/match.h"
#include "base/node/node.h"
#include "core/base/quorum.h"
#include "base/peer/peer.h"
#include "admin.h"
#include "member_change.h"

#define LEAST_NODES			2
#define CHANGE_TIMEOUT_S	30
#define POLL_MS				50

PG_FUNCTION_INFO_V1(mtm_drop_node);
PG_FUNCTION_INFO_V1(mtm_alter_node);
PG_FUNCTION_INFO_V1(mtm_free_number);

static void
check_is_member(const MtmMemberStatus *members, int node)
{
	if (node < 1 || node > MTM_MAX_NODES || members[node].id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the cluster has no node %d", node),
				 errhint("mtm.nodes() lists the nodes.")));
}

static void
check_drop(int node)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	int			staying = 0;
	uint32		online = 0;
	uint32		broken[MTM_MAX_NODES + 1] = {0};
	int			linked;

	if (node == mtm_my_id())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d cannot drop itself", node),
				 errhint("Call mtm.drop_node(%d) on one of the remaining nodes.", node)));
	mtm_members_copy(members);
	check_is_member(members, node);
	if (members[node].referee)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("member %d is the referee", node),
				 errhint("Use mtm.drop_referee(), followed by mtm.add_referee() to add it again.")));
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (i == node || members[i].id == 0 || members[i].referee)
			continue;
		staying++;
		if (mtm_member_is_online(&members[i]))
			online |= 1U << i;
		broken[i] = members[i].broken_links;
	}
	linked = quorum_largest_group(online, broken);
	/* one that is lost may leave one node and the referee */
	if (staying < LEAST_NODES && (staying == 0 || mtm_member_is_online(&members[node])))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("a cluster cannot have less than %d nodes", LEAST_NODES),
				 errhint("To dissolve the cluster, run SELECT mtm.node_forget(cluster_id) FROM mtm.status() on every node.  " MTM_FORGET_WARNING)));
	if (linked <= staying / 2)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("without node %d the cluster would have no majority", node),
				 errdetail("%d of the other %d nodes are online and connected to each other.", linked, staying),
				 errhint("See mtm.problems(), and bring others back first.")));
}

/*
 * Until this node has it, and knows it as committed.  The links are made anew in a
 * moment; but the node itself may have to be told the others' addresses first.
 */
static void
wait_for_address(int node, const char *conninfo)
{
	TimestampTz deadline = mtm_remote_deadline_in(CHANGE_TIMEOUT_S);
	TimestampTz online_until = 0;	/* 0: not committed yet */

	for (;;)
	{
		TimestampTz now = mtm_steady_time();
		bool		done;
		bool		online;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		done = strcmp(mtm_shared->logged_conninfo[node], conninfo) == 0 &&
			mtm_shared->commit_index >= mtm_shared->config_index;
		online = mtm_member_is_online(&mtm_shared->member[node]);
		LWLockRelease(mtm_shared->status_lock);
		if (done && online_until == 0)
			online_until = TimestampTzPlusMilliseconds(now, 2 * mtm_heartbeat_recv_timeout);
		if (done && (online || now >= online_until))
			return;
		if (now >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the cluster's members could not be changed within %d s", CHANGE_TIMEOUT_S),
					 errhint("See mtm.nodes() and the server logs, and try again.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/* drop_node(node int) */
Datum
mtm_drop_node(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	bool		leads;

	mtm_members_may_change("mtm.drop_node()");
	if (mtm_shared->eventual)
	{
		mtm_member_part(node, false);
		PG_RETURN_VOID();
	}
	check_drop(node);
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	leads = (mtm_shared->leader == node);
	LWLockRelease(mtm_shared->status_lock);
	if (leads)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d is the leader", node),
				 errhint("SELECT mtm.set_leader(%d) on node %d first.", mtm_my_id(), node)));
	mtm_member_change(node, "none", "", CHANGE_TIMEOUT_S, NULL);
	mtm_member_wait_for_kind(node, 0);
	PG_RETURN_VOID();
}

/*
 * free_number(node int): the server that had it is wiped, or will never start again, so a
 * new node can have it
 */
Datum
mtm_free_number(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_may_change("mtm.free_number()");
	mtm_needs_log("mtm.free_number()", "Node IDs are not reused in an asynchronous cluster.");
	mtm_members_copy(members);
	if (node < 1 || node > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("node IDs must be between 1 and %d", MTM_MAX_NODES)));
	if (members[node].id != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("number %d is a member's", node),
				 errhint("SELECT mtm.drop_node(%d) first.", node)));
	mtm_member_change(node, "free", "", CHANGE_TIMEOUT_S, NULL);
	mtm_member_wait_for_kind(node, 0);
	PG_RETURN_VOID();
}

/*
 * Can this node have something changed?  Through an election, it waits.  false: it is
 * cut off from the others, or from the one that leads.
 */
static bool
reaches_leader(void)
{
	TimestampTz deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), 2 * mtm_heartbeat_recv_timeout);

	for (;;)
	{
		bool		reached;
		int			leader;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		leader = mtm_shared->leader;
		reached = leader != 0 && (leader == mtm_my_id() || mtm_shared->member[leader].connected);
		LWLockRelease(mtm_shared->status_lock);
		if (mtm_shared->node_state == ORDER_NODE_ISOLATED)
			return false;
		if (reached || mtm_steady_time() >= deadline)
			return reached;
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/*
 * A string from mtm.nodes() can be edited without knowing its password.  The mask stands for
 * the password that this member, or else another one, has for the same role.
 */
static char *
unmask_password(char *conninfo, const MtmMemberStatus *members, int node)
{
	PQconninfoOption *given = PQconninfoParse(conninfo, NULL);
	bool		masked = strcmp(mtm_conninfo_value(given, "password"), "********") == 0;

	for (int i = 0; i <= MTM_MAX_NODES && masked; i++)
	{
		const MtmMemberStatus *m = &members[i == 0 ? node : i];
		PQconninfoOption *stored = m->id != 0 ? PQconninfoParse(m->conninfo, NULL) : NULL;
		const char *password = mtm_conninfo_value(stored, "password");

		if (password[0] != '\0' && strcmp(mtm_conninfo_value(stored, "user"), mtm_conninfo_value(given, "user")) == 0)
		{
			StringInfoData buf;

			/* The last value of a keyword counts, and any character can be escaped. */
			initStringInfo(&buf);
			appendStringInfo(&buf, "%s password=", mtm_conninfo_completed(conninfo, ""));
			for (; *password != '\0'; password++)
				appendStringInfo(&buf, "\\%c", *password);
			conninfo = mtm_conninfo_completed(buf.data, "");
			masked = false;
		}
		PQconninfoFree(stored);
	}
	PQconninfoFree(given);
	return conninfo;
}

/* alter_node(node int, conninfo text) */
Datum
mtm_alter_node(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	char	   *conninfo = text_to_cstring(PG_GETARG_TEXT_PP(1));
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_may_change("mtm.alter_node()");
	mtm_members_copy(members);
	check_is_member(members, node);
	conninfo = unmask_password(conninfo, members, node);
	if (strlen(conninfo) >= MTM_CONNINFO_MAX)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("connection string is longer than %d bytes", MTM_CONNINFO_MAX - 1)));
	if (mtm_shared->eventual)
	{
		/* a node that is cut off may have missed the GRANT, and needs the string to receive it */
		mtm_link_privileges_check(&members[node], conninfo, node == mtm_my_id() || members[node].connected ? ERROR : WARNING);
		mtm_config_admit(conninfo, WARNING);
		mtm_member_alter(node, conninfo);
		PG_RETURN_VOID();
	}

	/*
	 * A wrong string must not get an access rule, but a node needs that rule to reach itself.  The other nodes add
	 * theirs when they see the changed member.
	 */
	if (node != mtm_my_id())
		mtm_check_leads_to(node, members[node].referee, conninfo);
	mtm_config_admit(conninfo, WARNING);
	if (node == mtm_my_id())
		mtm_check_leads_to(node, members[node].referee, conninfo);
	if (reaches_leader())
	{
		mtm_link_privileges_check(&members[node], conninfo, ERROR);
		mtm_member_change(node, members[node].kind == RAFT_LEARNER && !members[node].referee ? "address" :
						  mtm_member_kind_name(members[node].kind), conninfo, CHANGE_TIMEOUT_S, NULL);
		wait_for_address(node, conninfo);
	}
	else
	{
		mtm_own_address_set(node, conninfo);
		/* for whoever does this on each node, no news */
		ereport(LOG,
				(errmsg("the new connection string of node %d was stored on this node only", node),
				 errdetail("This node cannot reach a majority of the cluster."),
				 errhint("Make the same change on the other nodes.  It is stored cluster-wide once they have reconnected.")));
	}
	PG_RETURN_VOID();
}
