/*-------------------------------------------------------------------------
 *
 * node.c
 *		What this node is and whether it may serve.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "storage/proc.h"

#include "background.h"
#include "databases.h"
#include "identity.h"
#include "process.h"
#include "stuck.h"

bool		mtm_am_applier = false;
bool		mtm_am_early_applier = false;
bool		mtm_am_builder = false;
bool		mtm_am_merging = false;

/* Set by mtm_hooks_init(): with an initializer it would lie on another page than the others */
volatile sig_atomic_t mtm_involved;

MtmApplyPosition mtm_apply_position;
bool		mtm_applier_step = false;

int
mtm_my_id(void)
{
	return mtm_shared ? mtm_shared->my_id : 0;
}

uint64
mtm_cluster_id(void)
{
	return mtm_shared->cluster;
}

const char *
mtm_log_directory(void)
{
	return MTM_LOG_DIRECTORY;
}

uint64
mtm_log_epoch(void)
{
	return pg_atomic_read_u64(&mtm_shared->log_epoch);
}

bool
mtm_capture_active(void)
{
	return mtm_shared != NULL && mtm_shared->my_id != 0 && !mtm_am_applier && !mtm_am_builder &&
		MyProc != NULL && mtm_db_is_replicated();
}

void
mtm_node_disable(MtmCause cause, const char *reason)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	mtm_shared->disabled = true;
	mtm_shared->cause = cause;
	strlcpy(mtm_shared->reason, reason, sizeof(mtm_shared->reason));
	LWLockRelease(mtm_shared->status_lock);
	ereport(LOG,
			(errmsg("this node stops applying: %s", reason),
			 errhint("Remove the difference and restart the server, or rebuild the node.")));
	mtm_wake_worker();
}

bool
mtm_applier_take_step(void)
{
	bool		expected = mtm_applier_step;

	mtm_applier_step = false;
	return mtm_am_applier && expected;
}
