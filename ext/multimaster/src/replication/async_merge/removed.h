/*-------------------------------------------------------------------------
 *
 * removed.h
 *		Nodes that were removed by force.  For the exchange process.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_REMOVED_H
#define MTM_MERGE_REMOVED_H

#include "merge_private.h"

/* Sets of nodes consist of MTM_RETIRED_NODE() bits */

/* For every answer.  True if it tells of a removal that is new to this node. */
extern bool mtm_removed_note_answer(int sender, const PGresult *answer);
/* For an answer that has been merged */
extern void mtm_removed_note_merged(int sender, const PGresult *answer);
/* Outside of transactions: records such removals in mtm.members */
extern void mtm_removed_adopt(void);
/* The connections to all nodes that mtm.members lists as removed have been closed */
extern void mtm_removed_note_dropped(void);
/* Has that member reported that it has dropped all of these nodes? */
extern bool mtm_removed_are_dropped_by(int member, uint32 nodes);
/* The highest horizon that removed nodes allow.  known: how much that member has of each node. */
extern merge_version mtm_removed_horizon(int member, const merge_version *known);

#endif							/* MTM_MERGE_REMOVED_H */
