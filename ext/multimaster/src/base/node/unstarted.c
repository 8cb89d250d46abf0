/*-------------------------------------------------------------------------
 *
 * unstarted.c
 *		Recognizes a server that is a node but whose consensus worker has not started.
 *
 * The node ID appears in shared memory only after the worker has read the node file and saved its next
 * epoch.  If the disk is full, or a file is damaged or lost, that does not happen until an administrator
 * intervenes.
 *
 * U1. A server is a node if it has a node file, even while shared memory has no node ID.  We never
 *     report that such a server is not in a cluster.  Nor may it join another cluster, which would
 *     remove its Raft log and its votes.
 * U2. A standby is not a node, although it gets its node file before its recovery ends (copied.c, C4).
 *
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlog.h"

#include "identity.h"
#include "shared.h"
#include "unstarted.h"

/*
 * Reads the node ID and cluster ID from the node file.  A bad file yields zeros instead of an error,
 * because the user should see the worker's own error about it.
 */
static MtmUnstarted
peek_at_node_file(void)
{
	const char *path = mtm_node_file_is_lost() ? MTM_MARK_FILE : MTM_NODE_FILE;
	const char *text = access(path, R_OK) == 0 ? mtm_read_text_file(path) : NULL;
	const char *id = mtm_find_text_value(text, "node_id");
	MtmUnstarted node = {.node_id = id ? (int) strtol(id, NULL, 10) : 0,.cluster_uuid = mtm_find_text_value(text, "cluster")};

	if (node.node_id < 1 || node.node_id > MTM_MAX_NODES || node.cluster_uuid == NULL)
		return (MtmUnstarted) {0};
	return node;
}

bool
mtm_unstarted(MtmUnstarted *node)
{
	if (mtm_shared == NULL || mtm_shared->my_id != 0 || RecoveryInProgress() || !mtm_node_file_exists())
		return false;
	if (node != NULL)
		*node = peek_at_node_file();
	return true;
}

void
mtm_start_error_set(const char *error)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	strlcpy(mtm_shared->start_error, error ? error : "", sizeof(mtm_shared->start_error));
	LWLockRelease(mtm_shared->status_lock);
}

const char *
mtm_start_error(void)
{
	char		error[MTM_REASON_MAX];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(error, mtm_shared->start_error, sizeof(error));
	LWLockRelease(mtm_shared->status_lock);
	return error[0] != '\0' ? pstrdup(error) : NULL;
}

const char *
mtm_unstarted_why(void)
{
	const char *error = mtm_start_error();

	return error ? psprintf("its consensus worker cannot start: %s", error) : "its consensus worker has not started yet";
}

const char *
mtm_unstarted_remedy(void)
{
	if (mtm_start_error() == NULL)
		return "Retry in a moment.  If the problem persists, see the server log.";
	return "It retries every second.  Fix the cause; see the server log for details.  If its files are lost or damaged, run \"mtm node rebuild\".";
}

const char *
mtm_unstarted_sentence(const char *who)
{
	return psprintf("%s is not participating in its cluster: %s.  %s", who, mtm_unstarted_why(), mtm_unstarted_remedy());
}

void
mtm_require_started(void)
{
	if (mtm_unstarted(NULL))
		ereport(ERROR,
				(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				 errmsg("this node is not participating in its cluster: %s", mtm_unstarted_why()),
				 errhint("%s", mtm_unstarted_remedy()),
				 mtm_errcause(MTM_CAUSE_UNSTARTED)));
}

void
mtm_require_node(void)
{
	mtm_require_started();
	mtm_copied_refuse(ERROR, ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE);
	if (mtm_shared == NULL || mtm_shared->my_id == 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this server is not in a cluster"),
				 errhint("Create one with mtm.init_cluster().")));
}

void
mtm_refuse_second_cluster(void)
{
	MtmUnstarted node = {0};
	bool		unstarted = mtm_unstarted(&node);
	int			id = unstarted ? node.node_id : mtm_shared->my_id;

	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 id != 0 ? errmsg("this server is already node %d of a cluster", id) :
			 errmsg("this server is already a node of a cluster"),
			 unstarted ? errdetail("%s", mtm_unstarted_sentence("It")) : errhint("See mtm.nodes().")));
}
