/*-------------------------------------------------------------------------
 *
 * activity.c
 *		Hides the database of other nodes' sessions, and of our workers in a further database, in pg_stat_activity.
 *
 * Before tools copy or drop a database, they terminate every process that has its name there, or wait until none
 * is left.  An owner who is no superuser could do neither with ours, which leave by themselves when they must.  The home
 * is never dropped, but an administrator who disconnects its clients must not cut the links between the nodes.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/dbcommands.h"
#include "utils/backend_status.h"
#include "utils/guc.h"

#include "launcher.h"

void
mtm_hide_database(void)
{
	volatile PgBackendStatus *entry = MyBEEntry;

	if (entry == NULL || (mtm_db_id() == MTM_DB_HOME && MyProcPort == NULL))
		return;
	PGSTAT_BEGIN_WRITE_ACTIVITY(entry);
	entry->st_databaseid = InvalidOid;
	PGSTAT_END_WRITE_ACTIVITY(entry);
	if (MyProcPort == NULL)
		SetConfigOption("application_name", psprintf("multimaster in %s", get_database_name(MyDatabaseId)), PGC_USERSET, PGC_S_OVERRIDE);
}
