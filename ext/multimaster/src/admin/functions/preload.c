/*-------------------------------------------------------------------------
 *
 * preload.c
 *		The library has to be the first of shared_preload_libraries, and to stay there.
 *
 * A node that starts without it is an ordinary server, and nothing of ours runs to say so:
 * it takes writes that stay there.  The manuals of other extensions have the setting replaced,
 * not added to.  That gets a warning and no error, because it is also how a node is
 * repaired by hand.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/guc.h"

#include "base/node/node.h"
#include "admin.h"

#define SETTING		"shared_preload_libraries"

/*
 * Other libraries' commit callbacks run before ours only if ours was
 * registered first (the list is last-in, first-out).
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

/* What the next start will find; mistakes in the files are not told here */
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
	/* files that never had it are no news: the server's command line does */
	if (strcmp(before, after) != 0)
		warn_unless_first(after);
}
