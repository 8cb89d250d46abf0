/*-------------------------------------------------------------------------
 *
 * range_table.h
 *		Permissions to be checked, which PostgreSQL 16 took out of the entries
 *		of the range table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_RANGE_TABLE_H
#define MTM_COMPAT_RANGE_TABLE_H

#include "nodes/parsenodes.h"

/* Has access to the tables of this query level checked for another role, as in a view */
static inline void
mtm_query_check_as(Query *query, Oid role)
{
	ListCell   *lc;

#if PG_VERSION_NUM >= 160000
	foreach(lc, query->rteperminfos)
		lfirst_node(RTEPermissionInfo, lc)->checkAsUser = role;
#else
	foreach(lc, query->rtable)
		lfirst_node(RangeTblEntry, lc)->checkAsUser = role;
#endif
}

#endif							/* MTM_COMPAT_RANGE_TABLE_H */
