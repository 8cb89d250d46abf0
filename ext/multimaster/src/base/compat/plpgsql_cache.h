/*-------------------------------------------------------------------------
 *
 * plpgsql_cache.h
 *		PL/pgSQL's cache of compiled functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_PLPGSQL_CACHE_H
#define MTM_COMPAT_PLPGSQL_CACHE_H

#include "plpgsql.h"

/* The next call compiles the function again, as if it had been replaced */
static inline void
mtm_plpgsql_discard(PLpgSQL_function *function)
{
#if PG_VERSION_NUM >= 180000
	ItemPointerSet(&function->cfunc.fn_tid, InvalidBlockNumber, FirstOffsetNumber);
#else
	ItemPointerSet(&function->fn_tid, InvalidBlockNumber, FirstOffsetNumber);
#endif
}

#endif							/* MTM_COMPAT_PLPGSQL_CACHE_H */
