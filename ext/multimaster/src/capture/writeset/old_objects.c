/*-------------------------------------------------------------------------
 *
 * old_objects.c
 *		Refuses writes while the extension's SQL objects are too old.
 *
 * After the upgrade of a stopped cluster, the SQL objects can be those of any earlier release.  A write
 * may need any of the newer tables and functions, on any node.  Instead of letting every feature cope
 * with their absence, we refuse all writes until the extension has been updated.
 *
 * Exempt are the update itself, and whatever may have to come before it: the repairs of a merge, the end of a
 * prepared transaction, and the removal or new address of a member.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"

#include "base/launcher/launcher.h"
#include "base/node/node.h"
#include "capture.h"

/* How long we wait for this database to follow an update of the home */
#define FOLLOW_TIMEOUT_MS	10000

void
mtm_require_supported_objects(void)
{
	if (mtm_am_applier || mtm_am_merging || (mtm_db_is_replicated() && mtm_objects_are_supported()))
		return;
	if (!mtm_release_is_refused(mtm_shared->home_release))
	{
		/* A local database has no objects of its own, and another one is updated when it is next used. */
		if (!mtm_db_is_replicated() ||
			(mtm_launcher_prepare(MyDatabaseId, FOLLOW_TIMEOUT_MS) && mtm_objects_are_supported()))
			return;
	}
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot write to the cluster until extension \"multimaster\" is updated"),
			 errdetail("Release %s needs version %s or later of the extension.", MTM_VERSION, MTM_MINIMUM_VERSION),
			 errhint("Run ALTER EXTENSION multimaster UPDATE in database \"%s\" on one node, and commit it.",
					 mtm_shared->database)));
}
