/*-------------------------------------------------------------------------
 *
 * value.h
 *		Exact transfer of values whose types are not built in.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VALUE_H
#define MTM_VALUE_H

#include "lib/stringinfo.h"
#include "nodes/execnodes.h"

/* Is it one of the reg* types, or aclitem? */
extern bool mtm_type_is_object_name(Oid type);

/*
 * Appends the packed form of a value.  Returns InvalidOid if it is exact, and otherwise the
 * type of a part that does not read back.  The caller has fixed the settings that affect text.
 */
extern Oid	mtm_value_pack(StringInfo out, Oid type, Datum value);

/*
 * For comparisons: packs only the portable images of fixed-length extension types, such as seg, whose
 * text is rounded.  Those of variable length can differ for equal values, as by a cached bounding box.
 */
extern void mtm_value_pack_structs(StringInfo out, Oid type, Datum value);

/* Reads an object name, which is followed by a zero byte and its image on the origin */
typedef Datum (*MtmNameReader) (Oid type, const char *data, uint32 len);

extern Datum mtm_value_unpack(Oid type, const char *data, uint32 len, MtmNameReader read_name);

/* Do they have the same packed form, apart from compression? */
extern bool mtm_value_identical(Oid type, Datum a, Datum b);

/* Does the type have an equality operator that tells them apart? */
extern bool mtm_value_unequal(Oid type, Datum a, Datum b);

/* Before a replicated row is indexed.  The slot may then point into the context. */
extern void mtm_value_fit_indexes(const ResultRelInfo *relinfo, TupleTableSlot *slot, MemoryContext context);

#endif							/* MTM_VALUE_H */
