/*-------------------------------------------------------------------------
 *
 * portal.h
 *		Running a portal to its end; PostgreSQL 18 no longer wants to be told
 *		that this happens once.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_PORTAL_H
#define MTM_COMPAT_PORTAL_H

#include "tcop/pquery.h"

#if PG_VERSION_NUM >= 180000
#define mtm_portal_run_all(portal, top_level, dest, qc) \
	((void) PortalRun((portal), FETCH_ALL, (top_level), (dest), (dest), (qc)))
#else
#define mtm_portal_run_all(portal, top_level, dest, qc) \
	((void) PortalRun((portal), FETCH_ALL, (top_level), true, (dest), (dest), (qc)))
#endif

#endif							/* MTM_COMPAT_PORTAL_H */
