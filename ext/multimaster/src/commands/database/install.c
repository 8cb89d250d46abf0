/*-------------------------------------------------------------------------
 *
 * install.c
 *		Keeps the extension in every replicated database at the home's version.
 *
 * Each node does this for itself, before the database's first session or replicated transaction.  Nothing records
 * the progress: after a restart or an update in the home, every database is checked again when it is next used.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "executor/spi.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "database_private.h"

#define POLL_MS		10

/* Of the transaction that updates the home */
static bool updates = false;
static uint32 new_release;

void
mtm_db_applier_starts(void)
{
	StartTransactionCommand();
	mtm_shared->home_release = mtm_release_of_objects();
	CommitTransactionCommand();
}

void
mtm_db_note_update(void)
{
	updates = true;
}

void
mtm_db_install_transaction(XactEvent event)
{
	if (!updates)
		return;
	if (event == XACT_EVENT_PRE_PREPARE && !mtm_am_applier && mtm_db_have_been_enabled())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has updated extension \"multimaster\"")));
	if (event == XACT_EVENT_PRE_COMMIT)
	{
		CommandCounterIncrement();
		new_release = mtm_release_of_objects();
		return;
	}
	if (event == XACT_EVENT_COMMIT && mtm_shared->home_release != new_release)
	{
		mtm_shared->home_release = new_release;
		mtm_db_set_all_unprepared();
	}
	updates = false;
}

static void
install(uint32 release)
{
	const uint32 installed = mtm_release_of_objects();

	if (installed >= release)
		return;
	SPI_connect();
	/* users' event triggers would write on this node only, and the owner's defaults could make it fail */
	if (SPI_execute(psprintf("SET LOCAL session_replication_role = replica; SET LOCAL synchronous_commit = off;"
							 " SET LOCAL default_tablespace = ''; SET LOCAL default_table_access_method = heap; %s '%s'",
							 installed == 0 ? "CREATE EXTENSION multimaster VERSION" : "ALTER EXTENSION multimaster UPDATE TO",
							 mtm_release_text(release)), false, 0) != SPI_OK_UTILITY)
		elog(ERROR, "could not install extension \"multimaster\"");
	SPI_finish();
}

void
mtm_db_install(void)
{
	uint32		release;

	Assert(mtm_am_applier && !mtm_db_is_home());
	do
	{
		while ((release = mtm_shared->home_release) == 0)
			(void) mtm_background_sleep(POLL_MS, MTM_WAIT_STARTUP);
		SetCurrentStatementStartTimestamp();
		StartTransactionCommand();
		PushActiveSnapshot(GetTransactionSnapshot());
		install(release);
		PopActiveSnapshot();
		CommitTransactionCommand();
	} while (release != mtm_shared->home_release);
}
