/*-------------------------------------------------------------------------
 *
 * preload.c
 *		Checks that multimaster is, and remains, the first entry of shared_preload_libraries.
 *
 * A node that starts without the library is an ordinary server.  It accepts writes without replicating
 * them, and none of our code runs to warn about that.  This happens easily, because the manuals of other
 * extensions tell users to overwrite the setting rather than add to it.  Such an ALTER SYSTEM gets only
 * a warning, because removing the library is also how a node is repaired by hand.
 *
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/node/node.h"
#include "admin.h"

#define SETTING		"shared_preload_libraries"

/*
 * Refuses to start unless multimaster is the first preloaded library.  Transaction callbacks run in
 * reverse order of registration, and those of other libraries must run before ours.
 */
void
mtm_preload_check_order(void)
{
	List	   *names = mtm_libraries_of(shared_preload_libraries_string);

	if (names != NIL && mtm_libraries_find_ours(names) != linitial(names))
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster must be the first of shared_preload_libraries"),
				 errdetail("\"%s\" comes before it: its commit callback would run after the cluster has decided.",
						   (char *) linitial(names)),
				 errhint("Set shared_preload_libraries = 'multimaster, ...'.")));
}

/*
 * Returns the value that the configuration files give for the next start.  Errors in the files are not
 * reported.
 */
static const char *
setting_in_files(void)
{
	ConfigVariable *head = NULL;
	ConfigVariable *tail = NULL;
	const char *value = "";

	(void) ParseConfigFile(ConfigFileName, true, NULL, 0, 0, DEBUG3, &head, &tail);
	(void) ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, DEBUG3, &head, &tail);
	for (const ConfigVariable *item = head; item != NULL; item = item->next)
	{
		if (!item->ignore && pg_strcasecmp(item->name, SETTING) == 0)
			value = item->value;
	}
	return value;
}

static void
warn_unless_first(const char *setting)
{
	List	   *names = mtm_libraries_of(setting);
	const char *ours = mtm_libraries_find_ours(names);

	if (ours != NULL && ours == linitial(names))
		return;
	ereport(WARNING,
			(errmsg("multimaster is no longer the first of shared_preload_libraries"),
			 ours != NULL ? errdetail("This node will not start with this setting.") :
			 errdetail("After its next restart, this node will accept writes without replicating them."),
			 errhint("ALTER SYSTEM SET shared_preload_libraries = multimaster, ... with each library as a value of its own.")));
}

/* Utility hook that warns if ALTER SYSTEM on a node removes the library or puts another one before it */
void
mtm_preload_utility(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;
	const VariableSetStmt *set = IsA(stmt, AlterSystemStmt) ? ((const AlterSystemStmt *) stmt)->setstmt : NULL;
	const char *before;
	const char *after;

	if (set == NULL || mtm_shared == NULL || !mtm_shared->is_node ||
		(set->kind != VAR_RESET_ALL && pg_strcasecmp(set->name, SETTING) != 0))
	{
		mtm_utility_next(call);
		return;
	}
	before = setting_in_files();
	mtm_utility_next(call);
	after = setting_in_files();

	/*
	 * Warn only if the value has changed.  The files may never have had it, if it is on the server's
	 * command line.
	 */
	if (strcmp(before, after) != 0)
		warn_unless_first(after);
}
