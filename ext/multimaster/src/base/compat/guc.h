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

/* Like GetConfigOption(), for a built-in setting.  Searches for it only once, and keeps the result in *cache. */
static inline const char *
mtm_guc_value(const char *name, struct config_generic **cache)
{
	if (unlikely(*cache == NULL))
	{
		int			n;
		struct config_generic **all = mtm_guc_variables(&n);

		for (int i = 0; i < n; i++)
		{
			if (strcmp(all[i]->name, name) == 0)
				*cache = all[i];
		}
		if (*cache == NULL)
			elog(ERROR, "unrecognized configuration parameter \"%s\"", name);
	}
	if ((*cache)->vartype == PGC_BOOL)
		return *((struct config_bool *) *cache)->variable ? "on" : "off";
	if ((*cache)->vartype == PGC_ENUM)
		return config_enum_lookup_by_value((struct config_enum *) *cache, *((struct config_enum *) *cache)->variable);
	if ((*cache)->vartype == PGC_STRING && *((struct config_string *) *cache)->variable != NULL)
		return *((struct config_string *) *cache)->variable;
	return GetConfigOption(name, false, false);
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
