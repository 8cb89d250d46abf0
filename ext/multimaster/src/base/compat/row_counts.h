/*-------------------------------------------------------------------------
 *
 * row_counts.h
 *		The server's count of the rows that a transaction has written.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_ROW_COUNTS_H
#define MTM_COMPAT_ROW_COUNTS_H

#include "pgstat.h"
#include "utils/pgstat_internal.h"

#if PG_VERSION_NUM >= 160000
#define mtm_row_counts_relid(counts) ((counts)->parent->id)
#else
#define mtm_row_counts_relid(counts) ((counts)->parent->t_id)
#endif

static inline uint64
mtm_row_counts_sum(const PgStat_TableXactStatus *counts)
{
	return (uint64) (counts->tuples_inserted + counts->tuples_updated + counts->tuples_deleted);
}

#endif							/* MTM_COMPAT_ROW_COUNTS_H */
