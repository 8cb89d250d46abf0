/*-------------------------------------------------------------------------
 *
 * session.c
 *		Discarding the session state that a replayed transaction leaves behind.
 *
 * An applier replays the transactions of many sessions.  A script or trigger may
 * create temporary tables, prepared statements or cursors, take advisory locks, or
 * change settings, and the next transaction must not find them.  Most transactions
 * have only rows, so nothing is done unless something ran that can leave state.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "commands/async.h"
#include "commands/prepare.h"
#include "commands/sequence.h"
#include "storage/lock.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/portal.h"
#include "utils/syscache.h"

#include "commands/ddl_digest/result.h"
#include "replay.h"

#define CHANGES_PER_RESET	10000

static uint64 relation_changes = 0;
static bool used = false;
static bool listens = false;

void
mtm_replay_note_utility(const Node *stmt)
{
	used |= !IsA(stmt, NotifyStmt) && !IsA(stmt, LockStmt);
	listens |= IsA(stmt, ListenStmt);
}

void
mtm_replay_note_function(Oid function)
{
	switch (function)
	{
		case F_PG_ADVISORY_LOCK_INT4_INT4:
		case F_PG_ADVISORY_LOCK_INT8:
		case F_PG_ADVISORY_LOCK_SHARED_INT4_INT4:
		case F_PG_ADVISORY_LOCK_SHARED_INT8:
		case F_PG_TRY_ADVISORY_LOCK_INT4_INT4:
		case F_PG_TRY_ADVISORY_LOCK_INT8:
		case F_PG_TRY_ADVISORY_LOCK_SHARED_INT4_INT4:
		case F_PG_TRY_ADVISORY_LOCK_SHARED_INT8:
		case F_SET_CONFIG:
			used = true;
			break;
		default:
			break;
	}
}

/* What a rollback does not undo.  Raises no error. */
static void
discard_nontransactional(void)
{
	DropAllPreparedStatements();
	LockReleaseSession(USER_LOCKMETHOD);
	ResetSequenceCaches();
}

void
mtm_replay_reset_session(void)
{
	mtm_result_end();
	if (!used)
		return;

	/* their expressions were planned under the settings that are about to be reset */
	mtm_rows_see_own_changes();
	mtm_tables_close_all();

	PortalHashTableDeleteAll();
	if (strcmp(GetConfigOption("role", false, false), "none") != 0)
		SetConfigOption("role", "none", PGC_SUSET, PGC_S_SESSION);
	/* the applier's own settings are overrides, to which this returns */
	ResetAllOptions();
	ResetTempTableNamespace();
	if (listens)
		Async_UnlistenAll();
	discard_nontransactional();
	listens = false;
}

static void
count_change(Datum arg, int cache, uint32 hash)
{
	relation_changes++;
}

/*
 * PostgreSQL keeps negative catalog cache entries and the state of sequences after a DROP.
 * A client eventually disconnects, but an applier runs as long as the server.
 */
static void
limit_server_caches(void)
{
	static bool registered = false;

	if (!registered)
		CacheRegisterSyscacheCallback(RELOID, count_change, (Datum) 0);
	registered = true;
	if (relation_changes < CHANGES_PER_RESET)
		return;
	relation_changes = 0;
	ResetCatalogCaches();
	ResetSequenceCaches();
}

/* Plans are reused within a batch without telling us, so "used" lasts as long as that does */
void
mtm_replay_session_transaction(XactEvent event)
{
	if (mtm_am_applier && event == XACT_EVENT_COMMIT)
		limit_server_caches();
	if (used && event == XACT_EVENT_ABORT)
		discard_nontransactional();
	if (event == XACT_EVENT_ABORT || event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)
		used = listens = false;
}
