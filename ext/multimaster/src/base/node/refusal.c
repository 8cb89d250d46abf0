/*-------------------------------------------------------------------------
 *
 * refusal.c
 *		What a node that is not online says to sessions, statements and commits.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "utils/acl.h"

#include "divergence.h"
#include "identity.h"
#include "refusal.h"
#include "stats.h"
#include "stuck.h"
#include "unstarted.h"

bool		mtm_allow_stale_reads;

bool
mtm_client_is_superuser(void)
{
	/* during authentication there is no current user yet */
	return MyProcPort != NULL && IsTransactionState() &&
		superuser_arg(IsNormalProcessingMode() ? GetUserId() : get_role_oid(MyProcPort->user_name, true));
}

/* The error at which the applier has stopped can contain the values of a row */
const char *
mtm_visible_reason(const char *reason)
{
	struct wire_divergence divergence;

	mtm_divergence_read(&divergence);
	if (divergence.stopped_at == 0)
		return reason[0] != '\0' ? reason : "stopped";
	if (mtm_client_is_superuser())
		return reason;
	return "it cannot apply a replicated transaction (a superuser can see the error in mtm.status())";
}

void
mtm_refuse(int elevel, MtmRefused what)
{
	int			state = mtm_shared->node_state;
	char		reason[MTM_REASON_MAX];
	const char *why;
	const char *hint;
	const char *remedy = mtm_divergence_remedy();
	const char *name = mtm_node_state_name(state);

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(reason, mtm_shared->reason, sizeof(reason));
	LWLockRelease(mtm_shared->status_lock);

	if (!IsUnderPostmaster)
	{
		name = "disabled";
		why = "replication is not available in single-user mode";
		hint = "Start the server as usual.";
	}
	else if (!mtm_shared->is_node)
	{
		name = "recovery";
		why = "it has not joined its cluster yet";
		hint = "Use another node until the mtm command that sets up this one has finished.";
	}
	else if (mtm_place_unknown() || mtm_start_error() != NULL)
	{
		name = "recovery";
		why = mtm_unstarted_why();
		hint = mtm_unstarted_remedy();
	}
	else if (remedy != NULL)
	{
		name = "disabled";
		why = mtm_visible_reason(reason);
		hint = psprintf("Use another node.  %s", remedy);
	}
	else if (state == ORDER_NODE_DISABLED || mtm_shared->disabled)
	{
		name = "disabled";
		why = psprintf("it has left consensus: %s", mtm_visible_reason(reason));
		hint = mtm_shared->cause == MTM_CAUSE_PARTED ?
			"Use another node.  To make this one a standalone server, run SELECT mtm.node_forget(cluster_id) FROM mtm.status().  " MTM_FORGET_WARNING :
			mtm_shared->cause != MTM_CAUSE_OTHER ? "Use another node.  \"mtm status\" shows the remedy for this one." :
			"Use another node; fix the cause and restart this one, or rebuild it.";
	}
	else if (state == ORDER_NODE_STUCK)
	{
		MtmStuckCause cause = mtm_stuck_cause();

		why = psprintf("an error keeps it from applying replicated transactions: %s", cause.error);
		hint = psprintf("%s  This node then resumes automatically; use another one meanwhile.", cause.remedy);
	}
	else if (state != ORDER_NODE_ONLINE && mtm_is_second_server())
	{
		why = "another server has the same identity, and is the cluster's member";
		hint = "Stop this server, and disable its service.";
	}
	else if (state == ORDER_NODE_ISOLATED || (state == ORDER_NODE_ONLINE && mtm_shared->cut_off))
	{
		why = "it has no connection to a majority of the cluster";
		hint = "Use another node, or see mtm.nodes() for what this one can reach.";
	}
	else
	{
		why = "it is not up to date yet";
		hint = state == ORDER_NODE_ONLINE ? "Try again, or use another node." : "Wait until mtm.status() says \"online\", or use another node.";
	}

	switch (what)
	{
		case MTM_REFUSED_SESSION:
			ereport(elevel,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("this node accepts no sessions: %s", why),
					 errdetail("The node's state is \"%s\".", name),
					 errhint("%s  To run commands on this node, connect with options='-c multimaster.allow_stale_reads=on'.", hint)));
			break;
		case MTM_REFUSED_STATEMENT:
			ereport(elevel,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("this node does not serve replicated tables: %s", why),
					 errdetail("The node's state is \"%s\".  Nothing was changed.", name),
					 errhint("%s  To read possibly stale data here, set multimaster.allow_stale_reads = on.", hint)));
			break;
		case MTM_REFUSED_COMMIT:
			ereport(elevel,
					(errcode(ERRCODE_CANNOT_CONNECT_NOW),
					 errmsg("this node cannot commit: %s", why),
					 errdetail("The node's state is \"%s\".  Nothing was changed.", name),
					 errhint("%s", hint)));
			break;
	}
}

void
mtm_require_writable(void)
{
	if (mtm_serves())
		return;
	mtm_count_abort(MTM_ABORT_REFUSED);
	mtm_refuse(ERROR, MTM_REFUSED_COMMIT);
}

void
mtm_require_readable(void)
{
	if (mtm_shared->node_state == ORDER_NODE_STUCK)
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
}

void
mtm_require_loaded(void)
{
	if (mtm_shared == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("multimaster is not loaded"),
				 errhint("Put multimaster first in shared_preload_libraries and restart the server.")));
}

void
mtm_refuse_outside_home(const char *home)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("this function can only be called in the cluster's home database"),
			 errhint("Connect to database \"%s\".", home)));
}

void
mtm_require_home(void)
{
	if (mtm_my_id() != 0 && !mtm_db_is_home())
		mtm_refuse_outside_home(mtm_shared->database);
}
