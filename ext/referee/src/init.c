/*-------------------------------------------------------------------------
 *
 * init.c
 *		Library load: settings, shared memory, the consensus worker.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>

#include "fmgr.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "storage/ipc.h"

#include "consensus/worker/consensus.h"
#include "base/node/node.h"
#include "base/peer/peer.h"

PG_MODULE_MAGIC;

static shmem_request_hook_type prev_shmem_request = NULL;
static shmem_startup_hook_type prev_shmem_startup = NULL;
static ClientAuthentication_hook_type prev_authentication = NULL;

void		_PG_init(void);

/* A node has all that a referee has, so a server is one or the other */
static void
refuse_multimaster(void)
{
	const char *name = mtm_libraries_find_ours(mtm_libraries_of(shared_preload_libraries_string));

	if (name != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("\"referee\" and \"%s\" cannot both be in shared_preload_libraries", name),
				 errhint("The referee needs a separate server, preferably on a separate machine.")));
}

static void
request_memory(void)
{
	if (prev_shmem_request)
		prev_shmem_request();
	mtm_check_consensus_settings();
	mtm_shared_request();
}

static void
startup_memory(void)
{
	if (prev_shmem_startup)
		prev_shmem_startup();
	mtm_shared_startup();
	if (!IsUnderPostmaster)
		mtm_copied_check();
}

static void
authentication(Port *port, int status)
{
	if (prev_authentication)
		prev_authentication(port, status);
	if (status == STATUS_OK)
		mtm_node_session_begin(port);
}

void
_PG_init(void)
{
	BackgroundWorker worker = {0};

	if (!process_shared_preload_libraries_in_progress)
		return;					/* the SQL functions tell what is missing */

	mtm_node_file_check_upgrade();
	if (IsBinaryUpgrade)
		return;
	refuse_multimaster();
	mtm_consensus_init();
	mtm_node_session_init();

	prev_shmem_request = shmem_request_hook;
	shmem_request_hook = request_memory;
	prev_shmem_startup = shmem_startup_hook;
	shmem_startup_hook = startup_memory;
	prev_authentication = ClientAuthentication_hook;
	ClientAuthentication_hook = authentication;

	strlcpy(worker.bgw_name, "referee consensus", BGW_MAXLEN);
	strlcpy(worker.bgw_type, "referee consensus", BGW_MAXLEN);
	strlcpy(worker.bgw_library_name, "referee", BGW_MAXLEN);
	strlcpy(worker.bgw_function_name, "mtm_consensus_main", BGW_MAXLEN);
	worker.bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION;
	worker.bgw_start_time = BgWorkerStart_RecoveryFinished;
	worker.bgw_restart_time = 1;
	RegisterBackgroundWorker(&worker);
}
