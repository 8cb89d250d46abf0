/*-------------------------------------------------------------------------
 *
 * lost_nodes.c
 *		Lets DDL and forced removals proceed when nodes are lost or have been removed.
 *
 * DDL normally needs every active member.  A node that is removed by force takes no part, but the
 * others may have received different amounts of its journal, and may have stored DDL whose outcome
 * depended on it.  The functions here find the members that remain, and reconcile both over the
 * connections of the calling session (session.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "port/pg_bitutils.h"
#include "utils/memutils.h"

#include "session_private.h"

#define REMOVAL_TIMEOUT_S	5

static MtmRemote *
open_session(const MtmMember *member, char **error)
{
	return mtm_remote_open((MtmRemoteOptions) {.conninfo = member->conninfo,.context = TopMemoryContext}, error);
}

/* Finds the members that must take part: the active ones, except those in "lost" */
int
mtm_coord_find_members(MtmMember *members, uint32 lost)
{
	MtmMember	all[MTM_MAX_NODES];
	uint32		parted;
	int			n_all = mtm_members_read(all, &parted);
	int			n = 0;

	for (int i = 0; i < n_all; i++)
	{
		if (all[i].kind == RAFT_VOTER && (lost & MTM_RETIRED_NODE(all[i].id)) == 0)
			members[n++] = all[i];
	}
	return n;
}

/* Returns the MTM_RETIRED_NODE() bits of the nodes that have been removed */
uint32
mtm_coord_parted_nodes(void)
{
	MtmMember	members[MTM_MAX_NODES];
	uint32		parted;

	(void) mtm_members_read(members, &parted);
	return parted;
}

/*
 * Waits briefly until we know of as many removed nodes as that node does.  A forced removal commits on
 * one node, and reaches the others a moment later.
 */
void
mtm_coord_wait_for_removals_known_to(int id)
{
	char	   *error;
	const char *count = mtm_remote_query(mtm_coord_conn[id],
										 "SELECT pg_catalog.count(*) FROM mtm.members WHERE state = 'parted'",
										 0, NULL, &error);
	TimestampTz deadline = mtm_remote_deadline_in(REMOVAL_TIMEOUT_S);

	while (count != NULL && pg_popcount32(mtm_coord_parted_nodes()) < atoi(count) && mtm_steady_time() < deadline)
		mtm_wait(10, MTM_WAIT_DDL);
}

/*
 * Resolves stored DDL that the lost node left undecided, either as its origin or while storing it.  If
 * any remaining node has executed the DDL, that node will forward it.  Otherwise we abort it.  We hold
 * the gate on all of them, so none resolves it concurrently.
 */
void
mtm_coord_resolve_ddl_of_lost_node(void)
{
	char	   *version = NULL;
	const char *params[1];
	bool		done = false;

	for (int i = 1; i <= MTM_MAX_NODES && version == NULL; i++)
	{
		if (mtm_coord_conn[i] != NULL)
			version = mtm_coord_ask(i, "SELECT version FROM mtm.statements WHERE state = 'stored' ORDER BY 1 LIMIT 1",
									0, NULL);
	}
	if (version == NULL)
		return;
	params[0] = version;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_coord_conn[i] != NULL)
			done |= mtm_coord_ask(i, "SELECT 1 FROM mtm.statements WHERE version = $1 AND state = 'done'",
								  1, params) != NULL;
	}
	for (int i = 1; i <= MTM_MAX_NODES && !done; i++)
	{
		if (mtm_coord_conn[i] != NULL)
			(void) mtm_coord_ask(i, "SELECT mtm.refuse_statement($1)", 1, params);
	}
}

/* The members may have received different amounts from the lost node.  Returns the highest position. */
merge_version
mtm_coord_newest_of_lost(int lost)
{
	char		id[16];
	const char *params[1] = {id};
	merge_version newest = 0;

	snprintf(id, sizeof(id), "%d", lost);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		char	   *upto = mtm_coord_conn[i] == NULL ? NULL :
			mtm_coord_ask(i, "SELECT upto FROM mtm.progress WHERE node = $1", 1, params);

		if (upto != NULL)
			newest = Max(newest, strtoll(upto, NULL, 10));
	}
	return newest;
}

/*
 * Disconnects from nodes that were disabled by a restore from an older copy, and returns their
 * MTM_RETIRED_NODE() bits.  One restore can permanently disable several nodes, which must not block
 * each other's removal.  The only other reason for an asynchronous node to be disabled is that it has
 * been removed already.
 */
uint32
mtm_coord_skip_restored_nodes(void)
{
	uint32		excused = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_coord_conn[i] == NULL || i == mtm_shared->my_id ||
			mtm_coord_ask(i, "SELECT 1 FROM mtm.status() WHERE status = 'disabled'", 0, NULL) == NULL)
			continue;
		mtm_remote_close(mtm_coord_conn[i]);
		mtm_coord_conn[i] = NULL;
		excused |= MTM_RETIRED_NODE(i);
	}
	return excused;
}

/*
 * Waits until the reachable members have exchanged the changes that they have from the lost node.  This
 * is only a convenience: members that miss it catch up later (replication/async_merge/removed.c).
 */
void
mtm_coord_exchange_changes_of(int lost)
{
	MtmMember	members[MTM_MAX_NODES];
	int			n = mtm_coord_find_members(members, MTM_RETIRED_NODE(lost));
	const char *params[3] = {psprintf("%d", lost), NULL, psprintf("%d", mtm_coord_ddl_timeout)};
	char	   *error;

	for (int i = 0; i < n; i++)
		mtm_coord_conn[members[i].id] = open_session(&members[i], &error);
	(void) mtm_coord_skip_restored_nodes();
	params[1] = psprintf(INT64_FORMAT, mtm_coord_newest_of_lost(lost));
	for (int i = 0; i < n; i++)
	{
		int			id = members[i].id;

		if (mtm_coord_conn[id] == NULL ||
			mtm_remote_query(mtm_coord_conn[id], "SELECT 1 WHERE mtm.merge_from($1, $2, $3)",
							 3, params, &error) == NULL)
			ereport(NOTICE,
					(errmsg("node %d may still lack changes from node %d", id, lost),
					 mtm_coord_conn[id] == NULL ? errdetail("It is unreachable or disabled.") :
					 errdetail("Replication to node %d has stopped or is behind.", id),
					 errhint("DDL is possible again when it has caught up, or has been removed too.")));
	}
}
