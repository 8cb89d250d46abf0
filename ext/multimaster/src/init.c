/*-------------------------------------------------------------------------
 *
 * init.c
 *		Library load: settings, hooks, shared memory, background workers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"
#include "utils/guc.h"

#include "admin/diagnosis/diagnosis.h"
#include "admin/functions/admin.h"
#include "async/ddl_agreement/agree.h"
#include "commands/database/database.h"
#include "replication/applier/apply.h"
#include "replication/commit/commit.h"
#include "base/compat/origin.h"
#include "base/compat/redirect.h"
#include "base/compat/workers.h"
#include "commands/maintenance/concurrent.h"
#include "commands/xid/xid.h"
#include "consensus/worker/consensus.h"
#include "commands/ddl/ddl.h"
#include "capture/bypass/guard.h"
#include "hooks.h"
#include "admin/http/http.h"
#include "async/journal/journal.h"
#include "commands/large_object/large_object.h"
#include "locks/manager/lock.h"
#include "locks/manager/usage.h"
#include "admin/major_upgrade/major.h"
#include "admin/setup_check/config.h"
#include "admin/setup_check/match.h"
#include "replication/async_merge/merge.h"
#include "base/launcher/launcher.h"
#include "base/node/node.h"
#include "commands/notify/notify.h"
#include "base/peer/peer.h"
#include "commands/sequence/sequence.h"
#include "commands/subscription/subscription.h"
#include "commands/slots/slots.h"
#include "locks/serializable/serial.h"
#include "base/user_code/shield.h"
#include "locks/tables/table_lock.h"
#include "consensus/commit_order/turn.h"
#include "base/type_oids/type_oids.h"
#include "base/compat/server_restart.h"
#include "admin/verify/verify.h"
#include "commands/wal/wal.h"

PG_MODULE_MAGIC;

static shmem_request_hook_type prev_shmem_request = NULL;
static shmem_startup_hook_type prev_shmem_startup = NULL;
static bool memory_requested = false;
static int	n_workers = 0;

void		_PG_init(void);
PGDLLEXPORT void mtm_applier_main(Datum arg);
PGDLLEXPORT void mtm_delegate_main(Datum arg);

/* PostgreSQL leaves out those for which there is no room, with a line in the log */
static void
check_workers(void)
{
	mtm_worker_iter iter;
	int			registered = 0;

	if (!IsPostmasterEnvironment)
		return;
	mtm_foreach_worker(iter)
	{
		if (strcmp(mtm_worker_at(iter)->rw_worker.bgw_library_name, "multimaster") == 0)
			registered++;
	}
	if (registered < n_workers)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster needs %d background workers, and there is room for %d",
						n_workers, registered),
				 errhint("Increase max_worker_processes (now %d) by %d or more.", max_worker_processes,
						 n_workers - registered + mtm_large_transaction_workers + 1)));
}

static void
check_settings(void)
{
	check_workers();
	if (wal_level < WAL_LEVEL_REPLICA)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster needs wal_level \"replica\" or higher"),
				 errhint("Set wal_level = replica.")));
	if (mtm_max_origins < 1)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster needs at least one replication origin"),
				 errhint("Set %s to 1 or more.", MTM_ORIGINS_SETTING)));
	if (mtm_process_count() > MTM_MAX_PROCS)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster supports at most %d processes and prepared transactions",
						MTM_MAX_PROCS),
				 errdetail("The settings of this server allow %d.", mtm_process_count()),
				 errhint("Decrease max_connections, autovacuum_max_workers, max_worker_processes, max_wal_senders, or max_prepared_transactions.")));
	mtm_check_consensus_settings();
}

static void
request_memory(void)
{
	if (prev_shmem_request)
		prev_shmem_request();
	memory_requested = true;
	/* settings of postgresql.conf are all known by now */
	check_settings();
	mtm_config_report_trial();
	mtm_redirect_loaded();
	mtm_shared_request();
	mtm_stats_request();
}

static void
startup_memory(void)
{
	if (!memory_requested)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("a library in shared_preload_libraries prevents earlier ones from requesting shared memory"),
				 errhint("Remove that library.  plprofiler is known to do this; load it with session_preload_libraries instead.")));
	if (prev_shmem_startup)
		prev_shmem_startup();
	mtm_shared_startup();
	mtm_stats_startup();
	if (!IsUnderPostmaster)
	{
		/* first: what this server is depends on it */
		mtm_copied_check();
		mtm_shared->is_node = mtm_node_file_exists();
		if (mtm_shared->is_node)
		{
			mtm_node_file_check_position();
			mtm_shared->collation_check = MTM_COLLATIONS_UNCHECKED;
			mtm_duplicate_hold_archive();
		}
		mtm_slots_startup();
	}
}

static void
register_worker(const char *name, const char *function, BgWorkerStartTime start, int flags)
{
	BackgroundWorker worker = {0};

	snprintf(worker.bgw_name, BGW_MAXLEN, "multimaster %s", name);
	snprintf(worker.bgw_type, BGW_MAXLEN, "multimaster %s", name);
	snprintf(worker.bgw_library_name, BGW_MAXLEN, "multimaster");
	snprintf(worker.bgw_function_name, BGW_MAXLEN, "%s", function);
	worker.bgw_flags = BGWORKER_SHMEM_ACCESS | flags;
	worker.bgw_start_time = start;
	worker.bgw_restart_time = 1;
	RegisterBackgroundWorker(&worker);
	n_workers++;
}

/* What others wrote becomes visible here: from the log, or from their journals */
void
mtm_applier_main(Datum arg)
{
	mtm_applier_start();
	mtm_db_applier_starts();
	mtm_major_start();
	mtm_orphans_drop();
	mtm_collations_start();
	if (mtm_shared->eventual)
		mtm_exchange();
	else
	{
		mtm_db_resume_cleaning();
		mtm_apply_log();
	}
	proc_exit(1);
}

static void
prepare_database(void)
{
	if (mtm_db_current().state == MTM_DB_UNPREPARED)
	{
		mtm_db_install();
		mtm_orphans_drop();
		mtm_collations_start();
		mtm_db_set_ready(MyDatabaseId);
		/* there may be builds from before a restart, or from its template */
		mtm_launcher_wake(MTM_WORKER_BUILDER, MyDatabaseId);
	}
}

/* The applier of a further database.  It also prepares that database for sessions and other workers. */
void
mtm_delegate_main(Datum arg)
{
	mtm_delegate_start();
	prepare_database();
	mtm_delegate_serve(prepare_database);
	proc_exit(0);
}

void
_PG_init(void)
{
	if (!process_shared_preload_libraries_in_progress)
		return;					/* the SQL functions tell what is missing */

	mtm_node_file_check_upgrade();
	if (IsBinaryUpgrade)
	{
		mtm_binary_upgrade_init();
		return;
	}
	mtm_preload_check_order();
	mtm_standby_raise_settings();

	/*
	 * The Raft log is trimmed once the database has its entries on disk, so a node must really flush them.  This
	 * also holds before the server becomes a node, since it keeps its files then.
	 */
	if (!enableFsync)
		ereport(LOG, (errmsg("ignoring \"fsync = off\", because multimaster is loaded")));
	SetConfigOption("fsync", "on", PGC_POSTMASTER, PGC_S_OVERRIDE);

	prev_shmem_request = shmem_request_hook;
	shmem_request_hook = request_memory;
	prev_shmem_startup = shmem_startup_hook;
	shmem_startup_hook = startup_memory;

	mtm_server_restart_init();
	mtm_define_standard_setting();
	mtm_db_init();
	mtm_launcher_init();
	mtm_node_session_init();
	mtm_pulse_init();
	mtm_injection_init();
	mtm_stuck_init();
	mtm_divergence_init();
	mtm_shield_init();
	mtm_type_oids_init();
	mtm_position_init();
	mtm_latency_init();
	mtm_consensus_init();
	mtm_writer_init();
	mtm_node_state_init();
	mtm_turn_init();
	mtm_lock_init();
	mtm_usage_init();
	mtm_heap_hooks_init();
	mtm_capture_init();
	mtm_serial_init();
	mtm_rejoin_init();
	mtm_table_locks_init();
	mtm_calls_init();
	mtm_journal_init();
	mtm_agree_init(mtm_clear_process);
	mtm_merge_init();
	mtm_large_object_init();
	mtm_xid_init();
	mtm_sequence_init();
	mtm_notify_init();
	mtm_subscription_init();
	mtm_subscription_ddl_wait_hook = mtm_ddl_fence_tables;
	mtm_wal_flush_init();
	mtm_wal_message_init();
	mtm_slots_init();
	mtm_build_init();
	mtm_db_commands_init();
	mtm_ddl_init();
	mtm_commit_init();
	mtm_output_init();
	mtm_clear_settings();
	mtm_differences_init();
	mtm_early_init();
	mtm_delegate_init();
	mtm_major_init();
	mtm_match_init();
	mtm_verify_init();
	mtm_record_init();
	mtm_verifier_init();
	mtm_gate_init();
	mtm_referee_init();
	mtm_diagnosis_init();
	mtm_http_init();
	mtm_hooks_init();
	MarkGUCPrefixReserved("multimaster");

	register_worker("consensus", "mtm_consensus_main", BgWorkerStart_RecoveryFinished,
					BGWORKER_BACKEND_DATABASE_CONNECTION);
	register_worker("applier", "mtm_applier_main", BgWorkerStart_RecoveryFinished,
					BGWORKER_BACKEND_DATABASE_CONNECTION);
	/* on a physical standby, too; without a database it can wait for none */
	register_worker("http", "mtm_http_main", BgWorkerStart_ConsistentState, 0);
	register_worker("sequences", "mtm_sequence_main", BgWorkerStart_RecoveryFinished,
					BGWORKER_BACKEND_DATABASE_CONNECTION);
	register_worker("builder", "mtm_build_main", BgWorkerStart_RecoveryFinished,
					BGWORKER_BACKEND_DATABASE_CONNECTION);
	if (mtm_failover_slots)
		register_worker("slots", "mtm_slots_main", BgWorkerStart_RecoveryFinished,
						BGWORKER_BACKEND_DATABASE_CONNECTION);
}
