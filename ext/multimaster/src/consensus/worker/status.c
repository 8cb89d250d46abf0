/*-------------------------------------------------------------------------
 *
 * status.c
 *		Publishes this node's identity, members and state for the consensus worker.
 *
 * Only the worker may use core/order and the log, but backends need to know which node this is, who the
 * members are, and whether the node may serve clients.  The worker therefore keeps that information in
 * mtm_shared, protected by status_lock.  This file also passes the node's own status to core/order, which
 * sends it to the peers, and reacts when the node's state changes.
 *
 * worker.c decides when to publish.  node_state.c determines the state, and publish.c copies it to shared
 * memory along with the Raft and per-member statistics.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "anchor.h"
#include "database.h"
#include "duplicate.h"
#include "node_state.h"
#include "publish.h"
#include "worker_private.h"

/* The service state (active, draining or out) that the peers were last sent */
static MtmService told_service = MTM_SERVICE_ACTIVE;

/* Replaces the list of members in shared memory.  The caller must hold status_lock exclusively. */
void
mtm_worker_publish_members(const MtmMember *members, int n)
{
	int			i;

	for (i = 0; i <= MTM_MAX_NODES; i++)
		mtm_shared->member[i].id = 0;
	for (i = 0; i < n; i++)
	{
		MtmMemberStatus *m = &mtm_shared->member[members[i].id];

		m->id = members[i].id;
		m->kind = members[i].kind;
		m->referee = members[i].referee;
		strlcpy(m->conninfo, members[i].conninfo, sizeof(m->conninfo));
	}
}

/*
 * Publishes the members from the last configuration in the log, and closes the log.  This is for a node
 * that has permanently left its cluster.  The list in its node file is not enough, because that does not
 * include the node itself if it was added to the cluster later.
 */
void
mtm_worker_publish_last_members(void)
{
	MtmMember	members[MTM_MAX_NODES];
	const void *config;
	uint32		len;
	uint64_t	index;
	int			n;

	if (mtm_worker_store == NULL)
		return;
	if (log_config_at(mtm_worker_store, log_last(mtm_worker_store), &config, &len, &index) &&
		(n = mtm_config_parse(config, len, members)) > 0)
	{
		LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
		mtm_worker_publish_members(members, n);
		LWLockRelease(mtm_shared->status_lock);
	}
	log_close(mtm_worker_store);
	mtm_worker_store = NULL;
}

/*
 * Determines the node's current state and publishes it in shared memory.  A change of the state, the
 * links or the service state is also pushed to the peers, without waiting for the next regular report.
 */
void
mtm_worker_publish_status(uint64 now_ms)
{
	MtmShared  *s = mtm_shared;
	enum order_node_state state = mtm_node_state(mtm_worker_order,
												 mtm_worker_stopped || mtm_shared->disabled, now_ms);
	struct order_local local = {0};
	uint64		applied;
	enum order_node_state before = s->node_state;
	const uint32 *links = &s->member[mtm_worker_node.node_id].figures.links;

	local.state = state;
	mtm_database_local(mtm_worker_order, &local);
	applied = local.applied;
	local.log_bytes = applied < log_last(mtm_worker_store) ? log_bytes_from(mtm_worker_store, applied + 1) : 0;
	local.figures.links = *links;
	local.figures.duplicates = mtm_duplicates();
	order_set_local(mtm_worker_order, &local);
	mtm_publish_status(mtm_worker_order, mtm_worker_store, &local, mtm_worker_node.node_id,
					   mtm_worker_needs_rebuild, now_ms);
	if (local.figures.links != *links)
	{
		local.figures.links = *links;
		order_set_local(mtm_worker_order, &local);
		order_push_status(mtm_worker_order);
	}

	if (state != before)
	{
		ereport(LOG,
				(errmsg("node state: %s", mtm_node_state_name(state))));
		order_push_status(mtm_worker_order);
		/* In these states, a session could wait for hours for its turn to commit. */
		if (state == ORDER_NODE_DISABLED || state == ORDER_NODE_STUCK)
			mtm_database_stopped();
		else if (state != ORDER_NODE_ONLINE)
			mtm_database_lost_majority();
	}
	if (local.service != told_service)
		order_push_status(mtm_worker_order);
	told_service = local.service;
	mtm_worker_status_dirty = false;
	/* Set the time last, so that a process that sees it also sees the status published above. */
	pg_write_barrier();
	pg_atomic_write_u64(&s->published_ms, mtm_lease_clock_ms());
}

/*
 * Publishes the identity from the node file, and begins a new epoch.  The worker calls this once, at
 * startup.  my_id is set after the identity, because backends read it without the lock.
 */
void
mtm_worker_publish_node(void)
{
	MtmShared  *s = mtm_shared;
	MtmMember	members[MTM_MAX_NODES];
	int			n = mtm_config_parse(mtm_worker_node.config, mtm_worker_node.config_len, members);
	/* Save the new epoch before taking the lock, because the write may be slow or fail. */
	uint32		epoch = mtm_next_epoch(mtm_anchor_load_epoch());

	LWLockAcquire(s->status_lock, LW_EXCLUSIVE);
	/* Use the node file's members until the log is open, so that no peer is rejected as unknown. */
	if (n > 0)
		mtm_worker_publish_members(members, n);
	s->cluster = mtm_worker_node.cluster;
	strlcpy(s->cluster_uuid, mtm_worker_node.cluster_uuid, sizeof(s->cluster_uuid));
	strlcpy(s->database, mtm_worker_node.database, NAMEDATALEN);
	s->database_oid = mtm_worker_node.database_oid;
	s->origin = mtm_worker_node.origin;
	s->epoch = epoch;
	s->joined |= mtm_worker_node.joining;
	s->eventual = mtm_worker_node.eventual;
	pg_write_barrier();
	s->my_id = mtm_worker_node.node_id;
	s->is_node = true;
	LWLockRelease(s->status_lock);
}
