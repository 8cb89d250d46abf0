/*-------------------------------------------------------------------------
 *
 * user_code.c
 *		What users' functions may do when the applier runs them.
 *
 * Triggers (ENABLE ALWAYS, ENABLE REPLICA), event triggers and the functions of a
 * statement's expressions run here as they did at the origin.  What they did there to
 * replicated tables and to definitions travels on its own.  Done here as well it
 * would be there twice, or fail and stop the node.  So it is left out: a statement
 * finds no rows.  What is of this node only is written.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "commands/extension.h"
#include "parser/parsetree.h"

#include "../capture/capture.h"
#include "../ddl/ddl.h"
#include "replay.h"

static bool
writes_replicated(const PlannedStmt *plan)
{
	ListCell   *lc;

	foreach(lc, plan->resultRelations)
	{
		if (mtm_relation_is_replicated(rt_fetch(lfirst_int(lc), plan->rtable)->relid))
			return true;
	}
	return false;
}

bool
mtm_user_code_is_replayed(const QueryDesc *query)
{
	return !creating_extension && writes_replicated(query->plannedstmt);
}
