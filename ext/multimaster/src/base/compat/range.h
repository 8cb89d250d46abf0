/*-------------------------------------------------------------------------
 *
 * range.h
 *		Builds a range from its bounds.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_RANGE_H
#define MTM_COMPAT_RANGE_H

#include "utils/rangetypes.h"

#if PG_VERSION_NUM >= 160000
#define mtm_range_serialize(type, lower, upper, empty) range_serialize(type, lower, upper, empty, NULL)
#else
#define mtm_range_serialize(type, lower, upper, empty) range_serialize(type, lower, upper, empty)
#endif

#endif							/* MTM_COMPAT_RANGE_H */
