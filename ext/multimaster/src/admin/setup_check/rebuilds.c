/*-------------------------------------------------------------------------
 *
 * rebuilds.c
 *		Reads the records of unfinished rebuilds.
 *
 * Before the mtm command drops a node in order to rebuild it, it stores the node's address
 * in a setting of the database (see cli/status/rebuilds.c).  We read the catalog, because a
 * session knows only the settings from the time of its login.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "executor/spi.h"
#include "utils/snapmgr.h"

#include "match_private.h"

uint32
mtm_rebuilds_read(const char *address, const char **recorded)
{
	static const char query[] =
		"SELECT pg_catalog.unnest(setconfig) FROM pg_catalog.pg_db_role_setting"
		" WHERE setdatabase OPERATOR(pg_catalog.=) '%u' AND setrole OPERATOR(pg_catalog.=) '0'";
	MemoryContext caller = CurrentMemoryContext;
	uint32		nodes = 0;

	SPI_connect();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (SPI_execute(psprintf(query, mtm_shared->database_oid), true, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not read the settings of the database");
	for (uint64 row = 0; row < SPI_processed; row++)
	{
		const char *setting = SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, 1);

		for (int id = 1; setting != NULL && id <= MTM_MAX_NODES; id++)
		{
			const char *prefix = psprintf(MTM_REBUILD_SETTING "=", id);
			size_t		len = strlen(prefix);

			if (strncmp(setting, prefix, len) != 0 || (address != NULL && strcmp(setting + len, address) != 0))
				continue;
			nodes |= 1U << id;
			if (recorded != NULL)
				recorded[id] = MemoryContextStrdup(caller, setting + len);
		}
	}
	PopActiveSnapshot();
	SPI_finish();
	return nodes;
}
