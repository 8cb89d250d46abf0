/*-------------------------------------------------------------------------
 *
 * leave.c
 *		A server stops being a member: node and referee.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/node/node.h"

#define WORKER_END_TRIES	100
#define WORKER_END_POLL_US	20000L

bool
mtm_node_leave(const char *uuid)
{
	MtmNodeConfig config;
	int			tries;

	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to remove a server from its cluster")));
	if (!mtm_node_file_load_from(mtm_node_file_is_lost() ? MTM_MARK_FILE : MTM_NODE_FILE, &config))
		return false;
	if (strcmp(config.cluster_uuid, uuid) != 0)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("this server belongs to another cluster"),
				 errdetail("It is node %d of cluster %s.", config.node_id, config.cluster_uuid)));

	mtm_shared->my_id = 0;
	for (tries = 0; tries < WORKER_END_TRIES; tries++)
	{
		mtm_wake_worker();
		mtm_wake_applier();
		if (mtm_shared->worker_procno == MTM_NO_PROC)
			break;
		mtm_wait(WORKER_END_POLL_US / 1000, MTM_WAIT_ADMIN,.pid = mtm_pid_of(mtm_shared->worker_procno),.no_latch = true);
	}
	mtm_shared->turn_ready = false;
	mtm_shared->node_state = ORDER_NODE_RECOVERY;
	mtm_shared->disabled = false;
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->reason[0] = '\0';
	mtm_shared->cause = MTM_CAUSE_NONE;
	/* An asynchronous cluster, which this server may join next, never writes these */
	mtm_shared->cut_off = false;
	mtm_shared->term = 0;
	mtm_shared->leader = 0;
	memset(mtm_shared->member, 0, sizeof(mtm_shared->member));
	LWLockRelease(mtm_shared->status_lock);
	mtm_node_files_remove();
	mtm_shared->is_node = false;
	return true;
}
