/*-------------------------------------------------------------------------
 *
 * probe.c
 *		Asks PostgreSQL whether a statement is going to change anything.
 *
 * DDL must wait for other DDL before it looks up its objects, and so before PostgreSQL checks its privileges.  But
 * whoever queues for a lock blocks those who come later, which a statement without the privilege must not do.
 * Rather than repeat PostgreSQL's checks, we begin the statement in a subtransaction that is always rolled back.
 *
 * The probe ends at the first change of an object, before any user-defined function, and instead of waiting for a lock.
 * It bypasses all utility hooks, so nothing is recorded or locked on other nodes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/objectaccess.h"
#include "commands/tablecmds.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "tcop/utility.h"
#include "utils/evtcache.h"
#include "utils/guc.h"
#include "utils/resowner.h"

#include "commands/ddl_digest/result.h"
#include "locks/tables/table_lock.h"
#include "ddl_private.h"

static bool
stop_at_function(Oid function)
{
	CHECK_FOR_INTERRUPTS();
	elog(ERROR, "end of the probe");
}

static void
stop_at_object(ObjectAccessType access, Oid class, Oid object, int sub, void *arg)
{
	if (access != OAT_NAMESPACE_SEARCH)
		(void) stop_at_function(InvalidOid);
}

/* Returns true if the statement has run to its end without a change */
static bool
run_without_hooks(const MtmUtility *call)
{
	const ProcessUtility_hook_type utility = ProcessUtility_hook;
	const object_access_hook_type object_access = object_access_hook;
	const needs_fmgr_hook_type needs_fmgr = needs_fmgr_hook;
	const int	replication_role = SessionReplicationRole;
	const bool	observes = mtm_observes_locks;
	const CommandId before = mtm_ddl_count_changes();

	(void) set_config_option("lock_timeout", "1", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	(void) set_config_option("client_min_messages", "error", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
	PG_TRY();
	{
		ProcessUtility_hook = NULL;
		object_access_hook = stop_at_object;
		needs_fmgr_hook = stop_at_function;
		/* an event trigger would end the probe before the privilege check */
		SessionReplicationRole = SESSION_REPLICATION_ROLE_REPLICA;
		mtm_observes_locks = false;
		/* DETACH CONCURRENTLY would object to the subtransaction before this check */
		if (IsA(call->pstmt->utilityStmt, AlterTableStmt))
			(void) AlterTableLookupRelation((AlterTableStmt *) call->pstmt->utilityStmt, NoLock);
		standard_ProcessUtility(call->pstmt, call->query_string, true, call->context, call->params, call->query_env, None_Receiver, NULL);
		CHECK_FOR_INTERRUPTS();
	}
	PG_FINALLY();
	{
		ProcessUtility_hook = utility;
		object_access_hook = object_access;
		needs_fmgr_hook = needs_fmgr;
		SessionReplicationRole = replication_role;
		mtm_observes_locks = observes;
	}
	PG_END_TRY();
	return mtm_ddl_count_changes() == before;
}

/* See run_replicated().  Committing it without its locks would abort the DDL that it has not waited for. */
static bool
may_be_replicated_anyway(const Node *stmt)
{
	return IsA(stmt, DropOwnedStmt) || IsA(stmt, ReassignOwnedStmt) ||
		EventCacheLookup(EVT_DDLCommandStart) != NIL || EventCacheLookup(EVT_DDLCommandEnd) != NIL;
}

bool
mtm_ddl_probe(const MtmUtility *call, bool raise_denial)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *volatile error = NULL;
	volatile bool unchanged = false;

	/* The user is known to have the right to lock a table, which must not begin here.  REINDEX would run to its end. */
	if (call == NULL || IsA(call->pstmt->utilityStmt, ReindexStmt) || mtm_ddl_locks(call->pstmt->utilityStmt) != NIL)
		return false;
	BeginInternalSubTransaction(NULL);
	PG_TRY();
	{
		unchanged = run_without_hooks(call);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
	}
	PG_END_TRY();
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;

	if (error == NULL)
		return (unchanged || mtm_grant_is_void(call->pstmt->utilityStmt)) && !may_be_replicated_anyway(call->pstmt->utilityStmt);
	switch (ERRCODE_TO_CATEGORY(error->sqlerrcode))
	{
		case ERRCODE_OPERATOR_INTERVENTION:
		case ERRCODE_TRANSACTION_ROLLBACK:
			ReThrowError(error);
		case ERRCODE_INTERNAL_ERROR:	/* the end of the probe */
		case ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE:	/* a lock */
		case ERRCODE_INVALID_TRANSACTION_STATE: /* the subtransaction */
			return false;
		default:
			if (raise_denial && error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE)
				ReThrowError(error);
			return true;
	}
}
