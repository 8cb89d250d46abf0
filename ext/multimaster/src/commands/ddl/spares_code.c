/*-------------------------------------------------------------------------
 *
 * spares_code.c
 *		Recognizes DDL that cannot change an existing function or the name of an object.
 *
 * Rows that rely on those are proposed again after other DDL (capture/writeset/definitions.c).  Applications run some
 * DDL routinely, such as adding a partition, so the statements listed here spare them that.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "ddl_private.h"

bool
mtm_statement_spares_code(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_ClusterStmt:
		case T_CommentStmt:
		case T_CreateSeqStmt:
		case T_CreateStatsStmt:
		case T_CreateStmt:
		case T_CreateTableAsStmt:
		case T_IndexStmt:
			return true;
		case T_RefreshMatViewStmt:
			/* This only changes rows, unless it leaves the view unreadable. */
			return !((RefreshMatViewStmt *) stmt)->skipData;
		default:
			return false;
	}
}
