/*-------------------------------------------------------------------------
 *
 * guc.h
 *		Where the "extra" of a setting is allocated; the list of all settings; their
 *		hooks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_GUC_H
#define MTM_COMPAT_GUC_H

#include "access/xact.h"
#include "postmaster/postmaster.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"

#if PG_VERSION_NUM >= 160000
#include "utils/guc_hooks.h"
#define mtm_guc_malloc(size)	guc_malloc(LOG, (size))
#else
#define mtm_guc_malloc(size)	malloc(size)
#endif

static inline struct config_generic **
mtm_guc_variables(int *n)
{
#if PG_VERSION_NUM >= 160000
	return get_guc_variables(n);
#else
	*n = GetNumConfigOptions();
	return get_guc_variables();
#endif
}

/* During authentication: lets this process take any but the last n reserved connection slots. */
static inline void
mtm_limit_reserved_connections(int n)
{
#if PG_VERSION_NUM >= 160000
	SuperuserReservedConnections = Min(SuperuserReservedConnections, n);
	ReservedConnections = 0;
#else
	ReservedBackends = Min(ReservedBackends, n);
#endif
}

/* Another number when a setting may have come into being; never 0 */
static inline uint64
mtm_guc_generation(void)
{
#if PG_VERSION_NUM >= 160000
	return ((uint64) GetCurrentStatementStartTimestamp() << 8) + GetCurrentCommandId(false) + 1;
#else
	return GetNumConfigOptions();
#endif
}

#endif							/* MTM_COMPAT_GUC_H */
