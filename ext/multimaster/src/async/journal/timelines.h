/*-------------------------------------------------------------------------
 *
 * timelines.h
 *		The timelines of the nodes (core/merge/timeline.h): this node's own (own_timeline.c), and how
 *		the others' are stored and sent (timelines.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TIMELINES_H
#define MTM_TIMELINES_H

#include "access/xlogdefs.h"
#include "lib/stringinfo.h"
#include "utils/snapshot.h"

#include "core/merge/timeline.h"

/*
 * The array in a call of mtm.read_journal() has these elements after those for the nodes: the
 * last run that the caller knows of the server.
 */
enum
{
	MTM_KNOWN_RUNS,				/* how many there were; 0: none is known */
	MTM_KNOWN_STARTED,
	MTM_KNOWN_LSN,
	MTM_KNOWN_PROMISED,
	MTM_KNOWN_ELEMENTS
};

/* ---- own_timeline.c ---- */

/* T1.  first: where the clock begins.  ERROR if has_run, and the record of the earlier runs is lost. */
extern void mtm_run_begin(merge_version first, bool has_run);
/* This node's timeline, with the current run at that point.  Valid until the next call. */
extern const struct timeline *mtm_own_timeline(XLogRecPtr lsn, merge_version promised);
/* T4: if the witness knows more of this node than is here, disables the node and returns false */
extern bool mtm_own_timeline_check(const struct timeline *known, int witness);
extern void mtm_disable_set_back(int witness);

/* ---- timelines.c; arrays are indexed by node id ---- */

extern void mtm_timeline_encode(StringInfo out, int node, const struct timeline *timeline);
/* Sets the elements for the nodes that the data has */
extern void mtm_timelines_decode(const char *data, int len, struct timeline *timelines);
/* Appends the stored timelines, encoded.  SQL objects before 1.6 store none. */
extern void mtm_timelines_read(StringInfo out, Snapshot snapshot);
/* By the exchange process */
extern void mtm_timeline_store(int node, const struct timeline *timeline);

#endif							/* MTM_TIMELINES_H */
