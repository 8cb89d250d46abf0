/*-------------------------------------------------------------------------
 *
 * origin.h
 *		A session's replication origin, which several may share since
 *		PostgreSQL 16 (here nobody does), and the setting for how many there
 *		are, which was that of replication slots before PostgreSQL 18.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_ORIGIN_H
#define MTM_COMPAT_ORIGIN_H

#include "replication/origin.h"

#if PG_VERSION_NUM >= 160000
#define mtm_origin_setup(origin)	replorigin_session_setup((origin), 0)
#else
#define mtm_origin_setup(origin)	replorigin_session_setup(origin)
#endif

#if PG_VERSION_NUM >= 180000
#define MTM_ORIGINS_SETTING			"max_active_replication_origins"
#define mtm_max_origins				max_active_replication_origins
#else
#include "replication/slot.h"
#define MTM_ORIGINS_SETTING			"max_replication_slots"
#define mtm_max_origins				max_replication_slots
#endif

#endif							/* MTM_COMPAT_ORIGIN_H */
