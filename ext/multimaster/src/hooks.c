/*-------------------------------------------------------------------------
 *
 * hooks.c
 *		Where PostgreSQL calls us, and who does what then, in which order.
 *
 * Each hook and callback is taken once, here.  What other libraries have put there
 * runs last, unless said otherwise.  The callbacks of the heap are in heap_hooks.c.
 *
 * A plain transaction is a session's that has only read, with queries that call built-in
 * functions, and is not SERIALIZABLE.  No module has kept anything of it, so none is told that it commits: that
 * would cost a small SELECT 2 % of its time.  Every other way into this library takes
 * an XID, or sets mtm_involved: the hooks below, the write set, and the signal of locks/manager/doom.c.
 * Unless its reads are strong, the hooks call nothing in another file: each page of code or data that
 * they touch is a miss in the TLB, and those are most of what they cost.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/xact.h"
#include "catalog/dependency.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_database.h"
#include "executor/executor.h"
#include "fmgr.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "optimizer/paths.h"
#include "optimizer/planner.h"
#include "parser/analyze.h"
#include "storage/proc.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#include "admin/functions/admin.h"
#include "admin/functions/member_change.h"
#include "async/ddl_agreement/agree.h"
#include "commands/database/database.h"
#include "commands/database/dump.h"
#include "replication/applier/apply.h"
#include "capture/writeset/capture.h"
#include "capture/writeset/key_seed.h"
#include "replication/commit/commit.h"
#include "base/compat/executor.h"
#include "base/compat/patch.h"
#include "base/compat/redirect.h"
#include "commands/maintenance/concurrent.h"
#include "commands/ddl/ddl.h"
#include "commands/ddl/waits.h"
#include "commands/xid/xid.h"
#include "capture/bypass/guard.h"
#include "hooks.h"
#include "async/journal/journal.h"
#include "commands/large_object/large_object.h"
#include "locks/manager/advisory.h"
#include "locks/manager/lock.h"
#include "locks/manager/usage.h"
#include "admin/major_upgrade/major.h"
#include "admin/setup_check/match.h"
#include "replication/async_merge/merge.h"
#include "base/compat/proc.h"
#include "base/node/node.h"
#include "commands/notify/notify.h"
#include "commands/ddl_conflicts/overlap.h"
#include "base/peer/peer.h"
#include "replication/changes/write_guard.h"
#include "commands/ddl_digest/result.h"
#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "commands/slots/slots.h"
#include "locks/rows/row_wait.h"
#include "locks/serializable/serial.h"
#include "base/user_code/shield.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "base/type_oids/type_oids.h"
#include "admin/verify/verify.h"

static ClientAuthentication_hook_type prev_authentication = NULL;
static ProcessUtility_hook_type prev_utility = NULL;
static post_parse_analyze_hook_type prev_analyzed = NULL;
static planner_hook_type prev_planner = NULL;
static set_rel_pathlist_hook_type prev_paths = NULL;
static ExecutorStart_hook_type prev_executor_start = NULL;
static ExecutorRun_hook_type prev_executor_run = NULL;
static object_access_hook_type prev_object_access = NULL;
static needs_fmgr_hook_type prev_needs_fmgr = NULL;
static fmgr_hook_type prev_fmgr = NULL;
static emit_log_hook_type prev_emit_log = NULL;

/* Another node or the command mtm has opened this session */
static bool is_own_session = false;

/* This process need not wait for its database to be prepared */
static bool is_admitted = false;

/* ---- a session begins; others first ---- */

static void
authentication(Port *port, int status)
{
	if (prev_authentication)
		prev_authentication(port, status);
	if (status != STATUS_OK)
		return;
	is_own_session = mtm_is_ours(port);
	/* settings first: what follows may depend on them */
	mtm_node_session_begin(port);
	mtm_doom_backend_init();
	mtm_db_authentication(port);
	mtm_login_authentication(port);
	mtm_gate_authentication(port);
	mtm_restored_authentication(port);
	mtm_login_check_catalogs(port);
	mtm_slots_authentication();
	/* what has gathered is applied while the session starts */
	mtm_turn_note_use();
}

/* ---- a utility statement ---- */

static void
run_utility(MtmUtility *call)
{
	(prev_utility ? prev_utility : standard_ProcessUtility)
		(call->pstmt, call->query_string, call->read_only_tree, call->context, call->params,
		 call->query_env, call->dest, call->qc);
}

static const MtmUtilityStep utility_steps[] = {
	mtm_doom_utility,			/* not in a block that was aborted for the applier */
	mtm_reads_snapshot_utility, /* COPY TO, CALL and the like of a strong read wait */
	mtm_serial_utility,			/* SERIALIZABLE across nodes settles its snapshot */
	mtm_gate_utility,			/* not on a node that does not serve */
	mtm_restored_utility,		/* ... nor on a restored copy of one */
	mtm_output_utility,			/* COPY and LISTEN show only stable entries */
	mtm_major_database_utility, /* no CREATE or DROP DATABASE during a major upgrade */
	mtm_db_utility,				/* commits and retries CREATE and DROP DATABASE */
	mtm_own_tables_utility,		/* not on the extension's tables */
	mtm_major_utility,			/* no DDL during a major upgrade */
	mtm_preload_utility,		/* does ALTER SYSTEM take this library away? */
	mtm_subscription_utility,	/* replicates the result, and may commit */
	mtm_table_lock_utility,		/* LOCK TABLE on all nodes */
	mtm_notify_utility,			/* records a NOTIFY once it has run */
	mtm_sequence_utility,		/* around DDL: what has it made of the sequences? */
	mtm_writable_utility,		/* ... and can the changes of its tables still be merged? */
	mtm_observe_utility,		/* the locks that it takes are taken on all nodes */
	mtm_type_source_utility,	/* holds the seed for the OIDs of its types */
	mtm_ddl_utility,			/* for all nodes, or this one? */
	mtm_link_privileges_utility,	/* does it lock the nodes out? */
	mtm_result_utility,			/* notes what it has changed, for the digest */
	mtm_xid_utility,			/* does it set transaction IDs back? */
	mtm_partition_key_utility,	/* would all nodes place its rows alike? */
	mtm_reindex_utility,		/* drops invalid indexes that only this node has */
	mtm_index_names_utility,	/* recreated indexes get the same names everywhere */
	mtm_keep_invalid_utility,	/* no index becomes valid on this node alone */
	mtm_reads_utility,			/* BEGIN and SET TRANSACTION SNAPSHOT of a strong read */
	mtm_hot_rows_utility,		/* BEGIN of a retry waits for the rows that it will need */
	mtm_advisory_utility,		/* DISCARD ALL releases cluster-wide locks */
	mtm_row_values_utility,		/* COPY TO shows no values that the user may not read */
	mtm_two_phase_utility,		/* COMMIT PREPARED goes no further */
	mtm_type_oids_utility,		/* last, because it enters binary upgrade mode */
	run_utility
};

static void
utility(PlannedStmt *pstmt, const char *query_string, bool read_only_tree,
		ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *query_env,
		DestReceiver *dest, QueryCompletion *qc)
{
	MtmUtility	call = {
		pstmt, query_string, read_only_tree, context, params, query_env, dest, qc, utility_steps
	};

	mtm_involved = true;
	if (context == PROCESS_UTILITY_SUBCOMMAND)
		mtm_type_window_suspend(&call);
	else if (unlikely(mtm_type_window_is_open))
		mtm_type_window_abandon();
	mtm_redirect_loaded();
	if (unlikely(!is_admitted) && !IsA(pstmt->utilityStmt, VariableShowStmt))
		is_admitted = mtm_gate_admit();
	if (mtm_am_applier)
		mtm_replay_note_utility(pstmt->utilityStmt);
	if (mtm_shielded != NULL)
		mtm_write_guard_utility(pstmt->utilityStmt);
	if (IsA(pstmt->utilityStmt, CopyStmt))
		mtm_old_snapshot_read();
	utility_steps[0] (&call);
	mtm_type_window_resume(&call);
}

/* ---- a query ---- */

static void
analyzed(ParseState *state, Query *query, JumbleState *jumble)
{
	if (unlikely(mtm_doom_pending))
		mtm_doom_analyzed(query);
	if (unlikely(state == mtm_owner_query_analyzing))
		mtm_owner_query_analyzed(query);
	/* a foreign key is validated by a query, whose snapshot is taken after this */
	if (unlikely(mtm_observes_locks))
		(void) mtm_table_locks_catch_up();
	mtm_dump_analyzed(state->p_sourcetext, query);
	if (prev_analyzed)
		prev_analyzed(state, query, jumble);
}

static PlannedStmt *
plan(Query *query, const char *query_string, int options, ParamListInfo params)
{
	MtmOwnRights rights;
	PlannedStmt *result;
	bool		as_owner;

	mtm_doom_check();
	if (unlikely(!is_admitted))
		is_admitted = mtm_gate_admit();
	query = mtm_sequence_plan(query);
	mtm_extension_plan(query);
	mtm_tool_refuse_createsubscriber(query_string);
	if (mtm_failover_slots)
		mtm_slots_plan(query);
	as_owner = is_own_session && mtm_as_owner_begin_planning(query, &rights);
	result = mtm_row_values_plan(prev_planner ? prev_planner : standard_planner, query, query_string, options, params);
	if (as_owner)
		mtm_own_rights_end(&rights);
	return result;
}

/* Others first, because no other path may remain for a sequence */
static void
paths(PlannerInfo *root, RelOptInfo *rel, Index index, RangeTblEntry *rte)
{
	if (prev_paths)
		prev_paths(root, rel, index, rte);
	if (unlikely(rte->relkind == RELKIND_SEQUENCE))
		mtm_sequence_paths(root, rel, rte);
}

/* Nothing that executor_start() calls has anything to do with such a query */
static inline bool
is_plain_query(const QueryDesc *query)
{
	return !mtm_doom_pending && mtm_read_consistency != MTM_READ_STRONG && mtm_shared != NULL &&
		mtm_shared->node_used && !mtm_session_is_closed() && query->plannedstmt->resultRelations == NIL &&
		!IsolationIsSerializable() && !mtm_login_predates_node;
}

/* The executor expects the query's snapshot to be the active one, but a strong read has replaced it.  Returns whether to pop it. */
static bool
activate_snapshot(const QueryDesc *query)
{
	if (mtm_read_consistency != MTM_READ_STRONG || query->snapshot == NULL || query->snapshot->snapshot_type != SNAPSHOT_MVCC ||
		(ActiveSnapshotSet() && GetActiveSnapshot() == query->snapshot))
		return false;
	PushActiveSnapshot(query->snapshot);
	return true;
}

static void
executor_start(QueryDesc *query, int eflags)
{
	ExecutorStart_hook_type start = prev_executor_start ? prev_executor_start : standard_ExecutorStart;
	bool		up_to_date;
	bool		pushed;

	if (IsolationUsesXactSnapshot() && query->plannedstmt->relationOids != NIL)
		mtm_old_snapshot_read();
	if (is_plain_query(query))
	{
		start(query, eflags);
		return;
	}
	mtm_doom_check();
	up_to_date = mtm_reads_executor_start(query, eflags);
	mtm_gate_executor_start(query, eflags, up_to_date);
	mtm_guard_executor_start(query, eflags);
	mtm_extension_executes(query->plannedstmt);
	if (IsolationIsSerializable())
		mtm_serial_executor_start(query);
	pushed = activate_snapshot(query);
	start(query, eflags);
	if (pushed)
		PopActiveSnapshot();
	if (IsolationIsSerializable())
		mtm_serial_executor_started(query, eflags);
	if (mtm_read_consistency == MTM_READ_STRONG && up_to_date)
		mtm_output_executor_start(query);
	mtm_reads_executor_started();
	mtm_own_tables_query(query, eflags);
	mtm_redirect_loaded();
	if (mtm_lock_waits == MTM_LOCK_WAITS_ALWAYS && query->plannedstmt->resultRelations != NIL)
		mtm_row_wait_executor_started(query->estate);
	if (mtm_shared != NULL && mtm_shared->eventual && query->plannedstmt->resultRelations != NIL)
		mtm_upsert_executor_started(query);
}

static void
executor_run(MTM_EXECUTOR_RUN_PARAMETERS)
{
	const bool	strong = mtm_read_consistency == MTM_READ_STRONG;
	bool		resumed = strong && mtm_reads_resume();
	bool		pushed;

	if (mtm_am_applier)
		mtm_user_code_runs_query(query);
	if (mtm_am_applier && mtm_user_code_is_replayed(query))
	{
		/* the receiver is started all the same: SPI wants its empty result */
		direction = NoMovementScanDirection;
		/* WITH ... AS (INSERT ...), which the end of the query would carry out */
		query->estate->es_auxmodifytables = NIL;
	}
	if (strong)
		mtm_output_executor_run(query);
	if (unlikely(query->dest->mydest == DestIntoRel))
		mtm_type_window_query_runs();
	pushed = activate_snapshot(query);
	(prev_executor_run ? prev_executor_run : standard_ExecutorRun) (MTM_EXECUTOR_RUN_ARGUMENTS);
	if (pushed)
		PopActiveSnapshot();
	if (strong)
		mtm_output_executor_ran(query);
	if (resumed)
		mtm_reads_resumed();
	if (IsolationIsSerializable())
		mtm_serial_executor_ran();
}

/* ---- an object is looked up, made, changed or dropped ---- */

static void
object_access(ObjectAccessType access, Oid class, Oid object, int sub, void *arg)
{
	bool		changes = access != OAT_FUNCTION_EXECUTE && access != OAT_NAMESPACE_SEARCH;

	if (mtm_involved && unlikely(mtm_type_window_is_open))
		mtm_type_window_object_access(access, class, object);
	if (changes ||
		(access == OAT_FUNCTION_EXECUTE && (object >= FirstGenbkiObjectId || mtm_is_patched(object))))
		mtm_involved = true;
	if (access == OAT_FUNCTION_EXECUTE)
	{
		/* a call by the fast path has no executor */
		mtm_doom_check();
		if (mtm_am_applier)
		{
			mtm_search_path_check_call(object);
			mtm_replay_note_function(object);
		}
		if (mtm_read_consistency == MTM_READ_STRONG)
			mtm_output_function(object);
		if (object == F_SET_CONFIG)
			mtm_doom_note_context_change();
		else if (object == F_SETVAL_REGCLASS_INT8 || object == F_SETVAL_REGCLASS_INT8_BOOL)
			mtm_sequence_expect_setval();
		else if (object >= FirstNormalObjectId)
			mtm_surgery_warn(object);
	}
	/* before the first name is looked up */
	if (access == OAT_NAMESPACE_SEARCH && mtm_read_consistency == MTM_READ_STRONG)
	{
		mtm_reads_namespace_search();
		mtm_output_watch();
	}
	if (changes)
		mtm_own_extension_object_access(access, class, object, arg);
	if (access == OAT_TRUNCATE && mtm_shielded != NULL)
		mtm_write_guard_truncate(object);
	if (mtm_am_applier)
		mtm_leftovers_object_access(access, class, object);
	if (prev_object_access)
		prev_object_access(access, class, object, sub, arg);
	if (!changes)
		return;
	/* what others refuse has not happened */
	if (mtm_observes_locks)
		mtm_observe_object_access(access, class, object, sub);
	if (access == OAT_TRUNCATE)
		mtm_serial_truncate(object);
	if (class == DatabaseRelationId)
		mtm_db_object_access(access, object);
	mtm_touched_object_access(access, class, object, sub);
	mtm_definitions_object_access(access, class, object);
	mtm_result_object_access(access, class, object, sub, arg);
	/* DROP INDEX CONCURRENTLY must not write yet; commands/maintenance/asynchronous.c changes the seed */
	if (access != OAT_DROP || (((ObjectAccessDrop *) arg)->dropflags & PERFORM_DELETION_CONCURRENTLY) == 0)
		mtm_key_seed_object_access(access, class, object, sub);
	mtm_sequence_object_access(access, class, object, sub);
	mtm_usage_object_changed(class, object);
}

/* ---- a function is called ---- */

/* The JIT compiler calls by name what nobody asks to be told of */
static bool
needs_fmgr(Oid function)
{
	return mtm_is_patched(function) || mtm_calls_needs_function(function) || mtm_extension_needs_function(function) || mtm_user_code_needs_function(function) ||
		mtm_row_values_needs_function(function) || mtm_type_window_is_open || (prev_needs_fmgr != NULL && prev_needs_fmgr(function));
}

static void
around_function(FmgrHookEventType event, FmgrInfo *function, Datum *private)
{
	mtm_involved = true;
	if (event == FHET_START)
		mtm_type_window_suspend(function);
	mtm_extension_function(event, function);
	if (prev_fmgr)
		prev_fmgr(event, function, private);
	/* last: nothing may fail between this and the call */
	mtm_user_code_function(event, function);
	/* last, because no FHET_ABORT follows an error in this hook */
	if (event == FHET_START)
		mtm_calls_begin(function->fn_oid);
	else
		mtm_calls_end(event == FHET_END);
	if (event == FHET_END)
		mtm_type_window_resume(function);
}

/* ---- transactions ---- */

static inline bool
is_plain(void)
{
	return !mtm_involved && MyBackendType == B_BACKEND &&
		!IsolationIsSerializable() && !TransactionIdIsValid(GetTopTransactionIdIfAny());
}

/*
 * PostgreSQL calls the youngest callback first, so those of other libraries come
 * before this one (init.c sees to it).
 */
static void
transaction(XactEvent event, void *arg)
{
	if ((event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_COMMIT) && is_plain())
	{
		if (mtm_read_consistency == MTM_READ_STRONG)
			mtm_reads_transaction(event);
		return;
	}
	mtm_involved = true;
	/* a FATAL error skips the statement's own cleanup */
	mtm_type_window_close();
	/* early, because it writes rows */
	mtm_subscription_transaction(event);
	mtm_db_transaction(event);
	mtm_keep_invalid_transaction(event);
	mtm_own_tables_transaction(event);
	mtm_major_state_transaction(event);
	mtm_major_rules_transaction(event);
	/* other nodes wait for it */
	mtm_journal_transaction(event);
	mtm_agree_transaction(event);
	/* the applier's: whoever is next waits for it */
	mtm_apply_transaction(event);
	mtm_replay_session_transaction(event);
	mtm_shield_transaction(event);
	mtm_triggers_transaction(event);
	mtm_ddl_waits_transaction(event);
	mtm_gate_transaction(event);
	mtm_restored_transaction(event);
	mtm_collations_transaction(event);
	mtm_doom_transaction(event);
	mtm_build_transaction(event);
	if ((event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE) && IsolationIsSerializable())
		mtm_note_usage(MTM_USES_SERIALIZABLE, mtm_serializable == MTM_SERIALIZABLE_CLUSTER);
	mtm_large_object_transaction(event);
	mtm_reads_transaction(event);
	if (event == XACT_EVENT_ABORT)
		mtm_output_abort();
	/* last before a commit: nothing may fail any more once the log has decided */
	mtm_commit_transaction(event);
	/* a mark takes its snapshot when all earlier commits are visible */
	mtm_verify_transaction(event);
	/* what it has defined is visible to others by now */
	mtm_overlap_transaction(event);
}

static void
subtransaction(SubXactEvent event, SubTransactionId subid, SubTransactionId parent, void *arg)
{
	mtm_involved = true;
	mtm_type_window_close();
	mtm_agree_subtransaction(event, subid);
	mtm_notify_subtransaction(event);
	mtm_sequence_subtransaction(event, subid, parent);
	mtm_capture_subtransaction(event, subid);
	mtm_reads_subtransaction(event);
	if (event == SUBXACT_EVENT_ABORT_SUB)
		mtm_output_abort();
	mtm_ddl_waits_subtransaction(event, subid);
	mtm_row_claims_subtransaction(event, subid);
	mtm_hot_rows_subtransaction(event, subid);
	mtm_triggers_subtransaction(event, subid);
	mtm_shield_subtransaction(event);
}

static void
resource_release(ResourceReleasePhase phase, bool commit, bool top_level, void *arg)
{
	if (phase != RESOURCE_RELEASE_AFTER_LOCKS || !mtm_involved || (commit && !top_level))
		return;
	mtm_table_locks_released(top_level);
	mtm_advisory_locks_released(top_level);
	mtm_row_claims_locks_released(top_level);
	if (!top_level)
		return;
	mtm_commit_locks_released(commit);
	mtm_early_locks_released(commit);
	mtm_match_locks_released();
	/* a statement that commits on its way goes on in the next transaction */
	mtm_involved = ActivePortal != NULL;
}

/* ---- rows that are written (capture/writeset/) ---- */

void
mtm_on_shielded_write(Relation relation)
{
	mtm_write_guard_row(relation);
}

void
mtm_on_catalog_write(Relation relation)
{
	mtm_large_object_guard(relation);
}

void
mtm_on_first_row(Relation relation, bool uses_definitions)
{
	mtm_agree_before_write(RelationGetRelid(relation), uses_definitions);
	/* the table of CREATE TABLE AS must be in the write set before its rows */
	mtm_ddl_before_row(relation);
}

void
mtm_on_insert(void)
{
	mtm_commit_stream();
}

void
mtm_on_row_change(Relation relation, TupleTableSlot *old, TupleTableSlot *row, bool moved)
{
	mtm_images_capture(relation, old, row, moved);
}

bool
mtm_on_coarse_key(uint64 key, Oid relid, unsigned access, bool checked_late, bool proposes)
{
	return mtm_row_wait_all(key, relid, access, checked_late, proposes);
}

/* ---- advisory and table locks (locks/) ---- */

void
mtm_on_advisory_lock(void)
{
	/* the previous holder has evidently ended, and we do not know what it wrote */
	mtm_output_reveals(mtm_last_change());
}

void
mtm_on_table_locked(Oid relid, LOCKMODE mode)
{
	mtm_confine_table(relid, mode);
}

bool
mtm_on_proxy_release(void)
{
	return mtm_agree_is_pending();
}

/* ---- sequences (commands/sequence/) ---- */

void
mtm_on_sequence_position(void)
{
	/* another process has committed the grant, and no plan lists this table */
	mtm_output_table("mtm", MTM_POSITIONS_TABLE);
}

/* ---- messages ---- */

static void
emit_log(ErrorData *edata)
{
	if (mtm_am_applier)
	{
		/* how it learns of lock waits */
		if (mtm_clear_log_message(edata))
			edata->output_to_server = false;
		/* what it does not catch ends its process */
		if (edata->elevel >= ERROR && MyProc != NULL && mtm_is_applier(mtm_my_procno) &&
			edata->sqlerrcode != ERRCODE_ADMIN_SHUTDOWN)
			mtm_stuck_note(edata);
	}
	mtm_doom_log_message(edata);
	mtm_lockers_log_message(edata);
	mtm_node_session_log_message(edata);
	mtm_db_log_message(edata);
	mtm_login_log_message(edata);
	if (prev_emit_log)
		prev_emit_log(edata);
}

void
mtm_hooks_init(void)
{
	mtm_involved = true;
	prev_authentication = ClientAuthentication_hook;
	ClientAuthentication_hook = authentication;
	prev_utility = ProcessUtility_hook;
	ProcessUtility_hook = utility;
	prev_analyzed = post_parse_analyze_hook;
	post_parse_analyze_hook = analyzed;
	prev_planner = planner_hook;
	planner_hook = plan;
	prev_paths = set_rel_pathlist_hook;
	set_rel_pathlist_hook = paths;
	prev_executor_start = ExecutorStart_hook;
	ExecutorStart_hook = executor_start;
	prev_executor_run = ExecutorRun_hook;
	ExecutorRun_hook = executor_run;
	prev_object_access = object_access_hook;
	object_access_hook = object_access;
	prev_needs_fmgr = needs_fmgr_hook;
	needs_fmgr_hook = needs_fmgr;
	prev_fmgr = fmgr_hook;
	fmgr_hook = around_function;
	prev_emit_log = emit_log_hook;
	emit_log_hook = emit_log;
	RegisterXactCallback(transaction, NULL);
	RegisterSubXactCallback(subtransaction, NULL);
	RegisterResourceReleaseCallback(resource_release, NULL);
}
