/*-------------------------------------------------------------------------
 *
 * objects.h
 *		Comparing everything but rows: definitions, roles, privileges, settings.
 *
 * Each node describes its catalogs as a set of facts that contain names
 * instead of OIDs.  The coordinator compares the sets.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_OBJECTS_H
#define MTM_VERIFY_OBJECTS_H

#include "commands/catalog/facts.h"
#include "verify.h"

/* Facts are summed up in this many buckets, by the name of their object */
#define MTM_OBJECT_BUCKETS	64

typedef struct MtmObjectDifference
{
	char	   *object;			/* "table public.t", "table public.t, column a" */
	char	   *property;		/* NULL: the object is missing on some node */
	MtmNodeSet	odd_nodes;
	char	   *detail;
} MtmObjectDifference;

/* Returns the first max_rows differences, or all for -1.  Takes marks, and releases them. */
extern List *mtm_verify_objects(MtmVerify *verify, int64 max_rows, MtmTableResult *result);

/* sequences.c.  Catalog lookups must see the present. */
extern void mtm_sequence_facts(const MtmFactSink *sink);

#endif							/* MTM_VERIFY_OBJECTS_H */
