/*-------------------------------------------------------------------------
 *
 * background.c
 *		What the background workers that run in the replicated database share:
 *		the applier, the builder, the one that grants blocks of sequences.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/latch.h"
#include "storage/sinval.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"

#include "base/util/util.h"
#include "background.h"
#include "shared.h"

#define MOST_STACK_BYTES	(100 * 1024 * 1024)

void
mtm_background_set(const MtmBackgroundSetting *settings, int n)
{
	for (int i = 0; i < n; i++)
	{
		if (GetConfigOption(settings[i].name, true, false) != NULL)	/* else not in this version */
			SetConfigOption(settings[i].name, settings[i].value, PGC_SUSET, PGC_S_OVERRIDE);
	}
}

/*
 * As much as the kernel lets a process have: a session may have set as much for the
 * statement that it gave.
 */
static void
use_whole_stack(void)
{
	int64		limit = get_stack_depth_rlimit();
	char		text[32];

	/* not known, or none: what is much for any statement */
	if (limit <= 0 || limit > MOST_STACK_BYTES)
		limit = MOST_STACK_BYTES;
	limit = (limit - STACK_DEPTH_SLOP) / 1024;
	if (limit <= max_stack_depth)
		return;
	snprintf(text, sizeof(text), "%d", (int) limit);
	SetConfigOption("max_stack_depth", text, PGC_SUSET, PGC_S_OVERRIDE);
}

/*
 * Limits that are there for users do not hold here: what a node has accepted, the
 * others must be able to do.
 */
void
mtm_background_connect(Oid database)
{
	static const MtmBackgroundSetting settings[] = {
		/* what a database sets is for its clients */
		{"role", "none"},
		/* nobody's objects are found by accident */
		{"search_path", ""},
		{"default_transaction_isolation", "read committed"},
		{"default_transaction_read_only", "off"},
		{"default_transaction_deferrable", "off"},
		{"statement_timeout", "0"},
		{"lock_timeout", "0"},
		{"idle_in_transaction_session_timeout", "0"},
		{"transaction_timeout", "0"},
		{"temp_file_limit", "-1"},
		{"multimaster.read_consistency", "local"},
	};

	/* The owner of a database can give it a client_encoding for which there is no conversion, and connecting would fail */
	SetConfigOption("client_encoding", "SQL_ASCII", PGC_SUSET, PGC_S_OVERRIDE);
	BackgroundWorkerInitializeConnectionByOid(database, InvalidOid, BGWORKER_BYPASS_ALLOWCONN);
	SetConfigOption("client_encoding", GetDatabaseEncodingName(), PGC_SUSET, PGC_S_OVERRIDE);
	mtm_background_set(settings, lengthof(settings));
	use_whole_stack();
	mtm_keep_freed_memory();
}

void
mtm_background_handle_signals(void)
{
	pqsignal(SIGTERM, die);
	pqsignal(SIGHUP, SignalHandlerForConfigReload);
	BackgroundWorkerUnblockSignals();
}

void
mtm_background_start(void)
{
	mtm_background_handle_signals();
	while (mtm_shared->my_id == 0 || !mtm_shared->turn_ready)
		mtm_wait(mtm_shared->my_id == 0 ? 1000 : 100L, MTM_WAIT_IDLE);
	mtm_background_connect(mtm_shared->database_oid);
}

void
mtm_background_housekeeping(void)
{
	if (ConfigReloadPending)
	{
		ConfigReloadPending = false;
		ProcessConfigFile(PGC_SIGHUP);
	}
	if (catchupInterruptPending)
		ProcessCatchupInterrupt();
}

bool
mtm_background_sleep(long ms, MtmWait wait)
{
	bool		woken = mtm_wait(ms, wait) != WL_TIMEOUT;

	mtm_background_housekeeping();
	return woken;
}
