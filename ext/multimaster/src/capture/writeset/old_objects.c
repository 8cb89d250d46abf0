/*-------------------------------------------------------------------------
 *
 * old_objects.c
 *		Refuses writes while the extension's SQL objects are too old.
 *
 * After the upgrade of a stopped cluster, the SQL objects can be those of any earlier release.  A write
 * may need any of the newer tables and functions, on any node.  Instead of letting every feature cope
 * with their absence, we refuse all writes until the extension has been updated.
 *
 * Exempt is the update itself, with all that event triggers write during it, since no trigger could be
 * disabled beforehand.  So is whatever may have to come before the update: the repairs of a merge, the
 * end of a prepared transaction, and the removal or new address of a member.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"

#include "base/launcher/launcher.h"
#include "base/node/node.h"
#include "capture.h"
#include "old_objects.h"

/* How long we wait for this database to follow an update of the home */
#define FOLLOW_TIMEOUT_MS	10000

/* The nesting level of the transaction that has asked for an exception, or 0 */
static int	allowed_in = 0;

void
mtm_writeset_allow_old_objects(bool allow)
{
	allowed_in = allow ? GetCurrentTransactionNestLevel() : 0;
}

bool
mtm_old_objects_are_allowed(void)
{
	return allowed_in != 0;
}

void
mtm_old_objects_abort(int level)
{
	if (level <= allowed_in)
		allowed_in = 0;
}

void
mtm_require_supported_objects(void)
{
	if (allowed_in != 0 || mtm_am_applier || mtm_am_merging ||
		(mtm_db_is_replicated() && mtm_objects_are_supported()))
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
