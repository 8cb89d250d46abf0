/*-------------------------------------------------------------------------
 *
 * worker.c
 *		The process that does what mtm.builds asks for, one thing after the
 *		other, while the applier goes on.  In between, it serves analyze.c.
 *
 * B1. It holds nothing up: whatever lock it has that the applier needs, it
 *	   loses within multimaster.max_apply_delay (replication/changes/clear.c), and begins anew.
 *	   But see maintenance.c.
 * B2. What was running when the server stopped is done again.
 * B3. Work on an index can be resumed.  While it waits for other transactions, it is therefore
 *	   canceled in favor of work that has not been tried yet, or of a database that has no builder.
 * B4. Each database has its own.  Outside the home it runs only while there is work, or a session to
 *	   watch.  For B2, the home's has all others started once.
 * B5. A node may miss the cancel of a statement, and a crashed session sends none.  So the builder asks the
 *	   origin before it builds an index, and from time to time while a row waits for the last step.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/snapmgr.h"

#include "base/peer/peer.h"
#include "capture/writeset/capture.h"
#include "base/compat/portal.h"
#include "base/compat/proc.h"
#include "base/launcher/launcher.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "concurrent_private.h"

#define IDLE_MS			10000
#define RETRY_MIN_MS	100
#define RETRY_MAX_MS	10000
#define YIELD_AFTER_MS	200
/* Attempts that were cut short by others */
#define MAX_ATTEMPTS	100

/* B3 */
typedef struct Builder
{
	volatile bool resumable;
	volatile bool yields;		/* it has been canceled */
	volatile bool wanted;		/* a session waits for it, so ANALYZE must yield */
} Builder;

PGDLLEXPORT void mtm_build_main(Datum arg);
PG_FUNCTION_INFO_V1(mtm_builder_lock_wait);

static Builder *shared = NULL;	/* by pgprocno */
static Builder *me = NULL;
static bool wake_at_commit = false;
static MemoryContext build_context;

/* ---- waking it ---- */

void
mtm_worker_wake_at_commit(void)
{
	wake_at_commit = true;
}

void
mtm_build_transaction(XactEvent event)
{
	if (!wake_at_commit || (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT))
		return;
	wake_at_commit = false;
	if (event == XACT_EVENT_COMMIT)
		mtm_launcher_wake(MTM_WORKER_BUILDER, MyDatabaseId);
}

/* ---- doing it ---- */

static void
set_state(int64 id, const char *state, const char *error)
{
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	mtm_queue_set_state(id, state, error);
	PopActiveSnapshot();
	CommitTransactionCommand();
}

/* B5 */
static void
end_if_abandoned(int64 id)
{
	StartTransactionCommand();
	if (mtm_others_have_abandoned(id))
		(void) mtm_queue_abandon(id);
	CommitTransactionCommand();
}

/* False: it was cancelled meanwhile */
static bool
begin_build(int64 id)
{
	MtmBuild	build;
	bool		queued;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	queued = mtm_queue_lock(id, &build) && strcmp(build.state, MTM_STATE_QUEUED) == 0;
	if (queued)
		mtm_queue_set_state(id, MTM_STATE_RUNNING, NULL);
	PopActiveSnapshot();
	CommitTransactionCommand();
	return queued;
}

/* Of the database's own name here, whatever it is on the node of the session */
static void
name_database(Node *stmt)
{
	if (IsA(stmt, ReindexStmt) && (((ReindexStmt *) stmt)->kind == REINDEX_OBJECT_DATABASE ||
								   ((ReindexStmt *) stmt)->kind == REINDEX_OBJECT_SYSTEM))
		((ReindexStmt *) stmt)->name = get_database_name(MyDatabaseId);
}

/* Like a client's statement, so that it may commit in the middle */
static void
run_top_level(const char *query)
{
	MemoryContext old;
	List	   *raws;
	List	   *plans;
	RawStmt    *raw;
	Portal		portal;
	DestReceiver *receiver;

	StartTransactionCommand();
	old = MemoryContextSwitchTo(build_context);
	raws = pg_parse_query(query);
	raw = linitial_node(RawStmt, raws);
	mtm_adapt_index_statement(raw->stmt);
	name_database(raw->stmt);
	PushActiveSnapshot(GetTransactionSnapshot());
	plans = pg_plan_queries(pg_analyze_and_rewrite_fixedparams(raw, query, NULL, 0, NULL),
							query, 0, NULL);
	PopActiveSnapshot();
	receiver = CreateDestReceiver(DestNone);
	portal = CreatePortal("", true, true);
	portal->visible = false;
	PortalDefineQuery(portal, NULL, query, CreateCommandTag(raw->stmt), plans, NULL);
	PortalStart(portal, NULL, 0, InvalidSnapshot);
	mtm_portal_run_all(portal, true, receiver, NULL);
	receiver->rDestroy(receiver);
	PortalDrop(portal, false);
	MemoryContextSwitchTo(old);
	CommitTransactionCommand();
}

static void
drop_index(const MtmBuild *build)
{
	char	   *name = NULL;

	StartTransactionCommand();
	if (get_rel_name(build->relation) != NULL)
		name = MemoryContextStrdup(build_context,
								   quote_qualified_identifier(get_namespace_name(get_rel_namespace(build->relation)),
															  get_rel_name(build->relation)));
	CommitTransactionCommand();
	if (name != NULL)
		run_top_level(psprintf("DROP INDEX CONCURRENTLY IF EXISTS %s", name));
}

static void
run_as(const char *role, const char *query)
{
	Oid			oid;

	StartTransactionCommand();
	oid = get_role_oid(role, false);
	CommitTransactionCommand();
	SetUserIdAndSecContext(oid, 0);
	run_top_level(query);
	SetUserIdAndSecContext(GetAuthenticatedUserId(), 0);
}

void
mtm_build_use_settings(const MtmBuild *build, GucAction action)
{
	Datum	   *items;
	int			n;

	if (build->settings == NULL)
		return;
	deconstruct_array(DatumGetArrayTypeP(OidInputFunctionCall(F_ARRAY_IN, build->settings, TEXTOID, -1)),
					  TEXTOID, -1, false, TYPALIGN_INT, &items, NULL, &n);
	for (int i = 0; i + 1 < n; i += 2)
	{
		const char *name = TextDatumGetCString(items[i]);

		(void) set_config_option(name, mtm_setting_within_limits(name, TextDatumGetCString(items[i + 1])),
								 PGC_USERSET, PGC_S_SESSION, action, true, DEBUG1, false);
	}
}

static void
do_build(const MtmBuild *build)
{
	const char *state = MTM_STATE_DONE;

	StartTransactionCommand();
	mtm_build_use_settings(build, GUC_ACTION_SET);
	CommitTransactionCommand();
	if (strcmp(build->what, MTM_BUILD_CREATE) == 0 || strcmp(build->what, MTM_BUILD_REINDEX) == 0)
	{
		if (mtm_phases_build(build->relation))
			state = MTM_STATE_BUILT;
	}
	else if (strcmp(build->what, MTM_BUILD_DROP) == 0)
		drop_index(build);
	else if (strcmp(build->what, MTM_BUILD_STATEMENT) == 0)
		run_as(build->role, build->name);
	set_state(build->id, state, NULL);
}

/* Somebody was in the way, or we were in somebody's: it is worth another try */
static bool
is_passing(int sqlerrcode)
{
	switch (sqlerrcode)
	{
		case ERRCODE_T_R_SERIALIZATION_FAILURE:
		case ERRCODE_T_R_DEADLOCK_DETECTED:
		case ERRCODE_QUERY_CANCELED:
		case ERRCODE_LOCK_NOT_AVAILABLE:
			return true;
		default:
			return false;
	}
}

/* A REINDEX CONCURRENTLY that failed leaves an index that is not valid, each time */
static bool
leaves_traces(const MtmBuild *build)
{
	return strcmp(build->what, MTM_BUILD_STATEMENT) == 0 &&
		pg_strncasecmp(build->name, "REINDEX", 7) == 0 && strstr(build->name, "concurrently") != NULL;
}

static void
note_failure(const MtmBuild *build, const ErrorData *error)
{
	bool		again = is_passing(error->sqlerrcode) && (build->attempts < MAX_ATTEMPTS || me->yields) &&
	!leaves_traces(build);
	MtmBuild	now;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	/* who cancels it may have sent his signal, and not committed yet */
	if (mtm_queue_lock(build->id, &now) && strcmp(now.state, MTM_STATE_FAILED) == 0)
	{
		PopActiveSnapshot();
		CommitTransactionCommand();
		return;					/* it was cancelled, and says so */
	}
	mtm_queue_set_state(build->id, again ? MTM_STATE_QUEUED : MTM_STATE_FAILED, mtm_build_error_text(error));
	PopActiveSnapshot();
	CommitTransactionCommand();
	if (!again)
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("%s \"%s\" failed on this node: %s", build->what, build->name,
						error->message),
				 error->detail ? errdetail_internal("%s", error->detail) : 0));
}

ErrorData *
mtm_worker_recover(void)
{
	ErrorData  *error;

	MemoryContextSwitchTo(build_context);
	error = CopyErrorData();
	FlushErrorState();
	LWLockReleaseAll();
	AbortOutOfAnyTransaction();
	SetUserIdAndSecContext(GetAuthenticatedUserId(), 0);
	/* session locks of REINDEX and the like */
	LockReleaseAll(DEFAULT_LOCKMETHOD, true);
	return error;
}

/* Returns false if it has to be tried again */
static bool
try_build(const MtmBuild *build)
{
	ErrorData  *volatile error = NULL;

	PG_TRY();
	{
		if (strcmp(build->what, MTM_BUILD_CREATE) == 0 || strcmp(build->what, MTM_BUILD_REINDEX) == 0)
			end_if_abandoned(build->id);
		if (begin_build(build->id))
		{
			MTM_POINT("build-taken");
			do_build(build);
			MTM_POINT("build-done");
		}
	}
	PG_CATCH();
	{
		error = mtm_worker_recover();
	}
	PG_END_TRY();
	ResetAllOptions();
	if (error == NULL)
		return true;
	note_failure(build, error);
	return !is_passing(error->sqlerrcode);
}

static bool
next_build(MtmBuild *build)
{
	bool		found;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	MemoryContextSwitchTo(build_context);
	found = mtm_queue_next(build);
	if (found)
		mtm_queue_count_attempt(build->id);
	PopActiveSnapshot();
	CommitTransactionCommand();
	return found;
}

/* Returns false if the process is to exit, so that other databases get its slot before it tries again */
static bool
work_off(void)
{
	MtmBuild	build;

	MemoryContextSwitchTo(build_context);
	while (next_build(&build))
	{
		bool		done;
		bool		yielded;

		pgstat_report_activity(STATE_RUNNING, psprintf("%s %s", build.what, build.name));
		MemoryContextSwitchTo(build_context);
		me->resumable = strcmp(build.what, MTM_BUILD_STATEMENT) != 0;
		mtm_locker_set_building(true);
		done = try_build(&build);
		mtm_locker_set_building(false);
		yielded = me->yields;
		me->resumable = me->yields = false;
		pgstat_report_stat(true);
		mtm_report_no_work();
		MemoryContextSwitchTo(TopMemoryContext);
		if (!done && !yielded)
			(void) mtm_background_sleep(Min(RETRY_MIN_MS * build.attempts, RETRY_MAX_MS), MTM_WAIT_RETRY);
		if (!done && !mtm_db_is_home())
		{
			mtm_launcher_wake(MTM_WORKER_BUILDER, MyDatabaseId);
			return false;
		}
		MemoryContextReset(build_context);
		MemoryContextSwitchTo(build_context);
		CHECK_FOR_INTERRUPTS();
	}
	MemoryContextSwitchTo(TopMemoryContext);
	return true;
}

/* ---- the process ---- */

static void
choose_settings(void)
{
	static const MtmBackgroundSetting settings[] = {
		/* event triggers fire where the statement was given, and what they write travels */
		{"session_replication_role", "replica"},
		/* rather we than a session, which would have to repeat its statement */
		{"deadlock_timeout", "100ms"},
		{"multimaster.commit_wait", "origin"},
		/* what was reported as built must still be there after a crash */
		{"synchronous_commit", "local"}
	};

	mtm_background_set(settings, lengthof(settings));
	mtm_background_set(mtm_row_defaults, MTM_ROW_DEFAULTS);
}

static bool
next_waiting(int64 *id)
{
	MtmBuild	build;
	bool		found;

	StartTransactionCommand();
	found = mtm_queue_next_waiting(*id, &build);
	if (found)
		*id = build.id;
	CommitTransactionCommand();
	return found;
}

/* Returns whether a session is still at work */
static bool
housekeeping(bool at_start)
{
	bool		has_session;

	for (int64 id = -1; !at_start && next_waiting(&id);)
		end_if_abandoned(id);
	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (at_start)
	{
		mtm_queue_note_restart();
		mtm_queue_note_copy(mtm_shared->joined && mtm_db_is_home());
	}
	mtm_queue_note_lost_sessions();
	has_session = mtm_queue_awaits_session();
	PopActiveSnapshot();
	CommitTransactionCommand();
	return has_session;
}

static void
forget_process(int code, Datum arg)
{
	me->resumable = me->yields = false;
}

void
mtm_build_main(Datum arg)
{
	ListCell   *lc;
	long		analyze_in = -1;

	mtm_launcher_connect(MTM_WORKER_BUILDER);
	mtm_am_builder = true;
	mtm_locker_set_role(MTM_LOCKER_BUILDER, 0, 0);
	mtm_doom_backend_init();
	choose_settings();
	build_context = AllocSetContextCreate(TopMemoryContext, "multimaster build",
										  ALLOCSET_DEFAULT_SIZES);
	me = &shared[mtm_my_procno];
	me->yields = false;
	before_shmem_exit(forget_process, 0);

	(void) housekeeping(true);
	if (mtm_db_is_home())
	{
		mtm_shared->joined = false; /* sessions are this node's own from now on */
		foreach(lc, mtm_db_list())
			mtm_launcher_wake(MTM_WORKER_BUILDER, lfirst_oid(lc));
	}
	/* B4 */
	while (work_off())
	{
		me->wanted = false;
		MemoryContextSwitchTo(build_context);
		analyze_in = mtm_objects_are_supported() ? mtm_analyze_step(&me->wanted) : -1;
		MemoryContextSwitchTo(TopMemoryContext);
		MemoryContextReset(build_context);
		pgstat_report_stat(analyze_in != 0);
		if ((!housekeeping(false) && !mtm_db_is_home() && analyze_in < 0) || !mtm_launcher_idle(analyze_in < 0 ? IDLE_MS : Max(analyze_in, 1)))
			break;
		mtm_launcher_note_use();
	}
	if (analyze_in >= 0)
		mtm_launcher_wake(MTM_WORKER_BUILDER, MyDatabaseId);
	proc_exit(mtm_launcher_exit_code());
}

/* ---- in other processes ---- */

static int
my_builder(void)
{
	return shared != NULL ? mtm_launcher_procno(MTM_WORKER_BUILDER, MyDatabaseId) : MTM_NO_PROC;
}

static void
cancel(int procno)
{
	const int	pid = procno != MTM_NO_PROC ? ProcGlobal->allProcs[procno].pid : 0;

	if (pid != 0)
		(void) kill(pid, SIGINT);
}

/* What runs ends with an error */
void
mtm_worker_cancel(void)
{
	cancel(my_builder());
}

static long
lock_wait_ms(int procno)
{
	TimestampTz since = procno != MTM_NO_PROC ? mtm_locker_waits_since(&ProcGlobal->allProcs[procno]) : 0;

	return since != 0 && !shared[procno].yields ? TimestampDifferenceMilliseconds(since, GetCurrentStatementStartTimestamp()) : 0;
}

Datum
mtm_builder_lock_wait(PG_FUNCTION_ARGS)
{
	mtm_require_member();
	PG_RETURN_INT64(lock_wait_ms(my_builder()));
}

/* B3 */
void
mtm_worker_yield(bool untried)
{
	const int	mine = my_builder();

	for (int procno = 0; shared != NULL && procno < MaxBackends; procno++)
	{
		const bool	in_the_way = mine != MTM_NO_PROC ? procno == mine && untried :
			ProcGlobal->allProcs[procno].databaseId != mtm_shared->database_oid;

		shared[procno].wanted |= in_the_way;
		if (in_the_way && shared[procno].resumable && lock_wait_ms(procno) >= YIELD_AFTER_MS)
		{
			shared[procno].yields = true;
			cancel(procno);
			return;
		}
	}
}

/* ---- start ---- */

static void
init_memory(void *memory)
{
	shared = memory;
}

void
mtm_build_init(void)
{
	mtm_restored_statistics_init();
	mtm_maintenance_init();
	mtm_index_writers_init();
	mtm_shared_area_add("multimaster builds", 0, sizeof(Builder), init_memory);
}
