/*-------------------------------------------------------------------------
 *
 * activity.h
 *		Reads the entries behind pg_stat_activity, whose accessor was renamed in PostgreSQL 16.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_ACTIVITY_H
#define MTM_COMPAT_ACTIVITY_H

#include "utils/backend_status.h"

#if PG_VERSION_NUM >= 160000
#define mtm_local_beentry	pgstat_get_local_beentry_by_index
#else
#define mtm_local_beentry	pgstat_fetch_stat_local_beentry
#endif

#endif							/* MTM_COMPAT_ACTIVITY_H */
