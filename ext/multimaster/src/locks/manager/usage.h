/*-------------------------------------------------------------------------
 *
 * usage.h
 *		When sessions last used advisory locks or SERIALIZABLE.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_USAGE_H
#define MTM_USAGE_H

#include "postgres.h"

typedef enum MtmFeature
{
	MTM_USES_ADVISORY_LOCKS,
	MTM_USES_SERIALIZABLE
} MtmFeature;

extern void mtm_usage_init(void);
extern void mtm_note_usage(MtmFeature feature, bool cluster_wide);
extern void mtm_usage_object_changed(Oid class, Oid object);

#endif							/* MTM_USAGE_H */
