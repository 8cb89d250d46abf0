/*-------------------------------------------------------------------------
 *
 * referee.c
 *		A server becomes a referee, shows what it knows, and stops being one.
 *
 * The functions read shared memory only, hence answer in every state.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/dbcommands.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "base/peer/peer.h"

PG_FUNCTION_INFO_V1(referee_status);
PG_FUNCTION_INFO_V1(referee_nodes);
PG_FUNCTION_INFO_V1(referee_node_create);
PG_FUNCTION_INFO_V1(referee_node_forget);
PG_FUNCTION_INFO_V1(referee_alter_node);

static void
require_loaded(void)
{
	if (mtm_shared == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("referee is not loaded"),
				 errhint("Set shared_preload_libraries = 'referee' and restart the server.")));
}

static void
require_superuser(void)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to change the referee's cluster membership")));
}

/* What the state means and what to do about it */
static const char *
state_sentence(int state, const char *reason, int n_connected)
{
	switch (state)
	{
		case ORDER_NODE_ONLINE:
			if (n_connected > 2)
				return "Referee votes and stores the log; both nodes are connected.";
			return "Referee votes and stores the log; one node is connected, and forms a majority with it.  See referee.nodes().";
		case ORDER_NODE_CATCHUP:
		case ORDER_NODE_RECOVERY:
			if (mtm_start_error() != NULL)
				return mtm_unstarted_sentence("Referee");
			return "Referee is catching up, and can vote.";
		case ORDER_NODE_ISOLATED:
			return n_connected > 1 ?
				"Referee is connected to a node, but they have no leader: either that node must have all committed transactions, or the other node must come back.  See referee.nodes()." :
				"Referee has no connection to any node.  Check the network and the other servers.";
		default:
			return psprintf("Referee has left consensus: %s.  Fix the cause and restart the server; or remove it with mtm.drop_referee() on a node, and add it again.",
							reason[0] ? reason : "stopped");
	}
}

Datum
referee_status(PG_FUNCTION_ARGS)
{
	MtmShared  *s = mtm_shared;
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;
	int			connected[MTM_MAX_NODES];
	int			n_connected = 0;
	char		reason[MTM_REASON_MAX];
	int			state;
	MtmUnstarted unstarted;

	require_loaded();
	mtm_row_begin(&row, fcinfo);
	if (mtm_unstarted(&unstarted))
	{
		mtm_row_text(&row, "status", mtm_node_state_name(ORDER_NODE_RECOVERY));
		mtm_row_text(&row, "status_text", mtm_unstarted_sentence("Referee"));
		if (unstarted.node_id != 0)
		{
			mtm_row_int(&row, "node_id", unstarted.node_id);
			mtm_row_text(&row, "cluster_id", unstarted.cluster_uuid);
		}
		return mtm_row_result(&row);
	}
	if (s->my_id == 0)
	{
		mtm_row_text(&row, "status", "disabled");
		mtm_row_text(&row, "status_text",
					 "This server is not the referee of any cluster.  To make it one, run SELECT mtm.add_referee() on a node.");
		return mtm_row_result(&row);
	}

	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (members[i].id != 0 && members[i].connected)
			connected[n_connected++] = i;
	}
	LWLockAcquire(s->status_lock, LW_SHARED);
	state = s->node_state;
	strlcpy(reason, s->reason, sizeof(reason));
	mtm_row_text(&row, "cluster_id", s->cluster_uuid);
	if (s->leader != 0)
		mtm_row_int(&row, "leader_id", s->leader);
	mtm_row_bigint(&row, "term", raft_term_number(s->term));
	mtm_row_bigint(&row, "commit_index", s->commit_index);
	mtm_row_bigint(&row, "log_first", s->log_first);
	mtm_row_bigint(&row, "log_last", s->log_last);
	mtm_row_bigint(&row, "log_bytes", s->log_bytes);
	LWLockRelease(s->status_lock);

	mtm_row_int(&row, "node_id", s->my_id);
	mtm_row_text(&row, "status", mtm_node_state_name(state));
	mtm_row_text(&row, "status_text", state_sentence(state, reason, n_connected));
	mtm_row_ints(&row, "connected", connected, n_connected);
	return mtm_row_result(&row);
}

Datum
referee_nodes(PG_FUNCTION_ARGS)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRow		row;

	require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int i = 1; i <= MTM_MAX_NODES && mtm_shared->my_id != 0; i++)
	{
		const MtmMemberStatus *m = &members[i];

		if (m->id == 0)
			continue;
		mtm_row_int(&row, "id", i);
		mtm_row_text(&row, "kind", mtm_member_kind_name(m->kind));
		mtm_row_text(&row, "conninfo", mtm_conninfo_shown(m->conninfo));
		mtm_row_bool(&row, "is_self", i == mtm_shared->my_id);
		mtm_row_bool(&row, "connected", m->connected);
		mtm_row_text(&row, "state", mtm_member_state(m));
		if (m->status_known)
		{
			if (!m->referee)
				mtm_row_bigint(&row, "applied_index", m->applied);
			mtm_row_bigint(&row, "log_last", m->log_last);
			mtm_row_set(&row, "last_heard", TimestampTzGetDatum(m->heard_at));
		}
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

/*
 * node_create(cluster uuid text, node_id int, config bytea, base_index bigint,
 * base_term bigint)
 */
Datum
referee_node_create(PG_FUNCTION_ARGS)
{
	MtmNodeConfig config = {0};
	MtmMember	members[MTM_MAX_NODES];
	bytea	   *payload = PG_GETARG_BYTEA_PP(2);

	require_loaded();
	require_superuser();
	if (mtm_node_file_load(&config))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is already the referee of cluster %s", config.cluster_uuid)));

	memset(&config, 0, sizeof(config));
	strlcpy(config.cluster_uuid, text_to_cstring(PG_GETARG_TEXT_PP(0)), sizeof(config.cluster_uuid));
	config.cluster = mtm_uuid_low64(config.cluster_uuid);
	config.node_id = PG_GETARG_INT32(1);
	strlcpy(config.database, get_database_name(MyDatabaseId), NAMEDATALEN);
	config.database_oid = MyDatabaseId;
	config.config = VARDATA_ANY(payload);
	config.config_len = VARSIZE_ANY_EXHDR(payload);
	config.base_index = (uint64) PG_GETARG_INT64(3);
	config.base_term = (uint64) PG_GETARG_INT64(4);
	if (config.node_id < 1 || config.node_id > MTM_MAX_NODES ||
		mtm_config_parse(config.config, config.config_len, members) < 1)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid cluster configuration")));

	mtm_node_files_remove();
	mtm_node_file_save(&config);
	mtm_wake_worker();
	PG_RETURN_VOID();
}

/* node_forget(cluster uuid text) */
Datum
referee_node_forget(PG_FUNCTION_ARGS)
{
	require_loaded();
	require_superuser();
	(void) mtm_node_leave(text_to_cstring(PG_GETARG_TEXT_PP(0)));
	PG_RETURN_VOID();
}

/* alter_node(node int, conninfo text): for this server alone, until the log has another one */
Datum
referee_alter_node(PG_FUNCTION_ARGS)
{
	int			node = PG_GETARG_INT32(0);
	char	   *conninfo = text_to_cstring(PG_GETARG_TEXT_PP(1));
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	require_loaded();
	require_superuser();
	mtm_require_started();
	mtm_members_copy(members);
	if (mtm_shared->my_id == 0 || node < 1 || node > MTM_MAX_NODES || members[node].id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("the cluster has no node %d", node),
				 errhint("referee.nodes() lists the nodes.")));
	mtm_check_leads_to(node, members[node].referee, conninfo);
	mtm_own_address_set(node, conninfo);
	PG_RETURN_VOID();
}
