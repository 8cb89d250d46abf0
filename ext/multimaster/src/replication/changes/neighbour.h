/*-------------------------------------------------------------------------
 *
 * neighbour.h
 *		Looks for a row just after the previously found one, to avoid an index search.
 *
 */
#ifndef MTM_REPLAY_NEIGHBOUR_H
#define MTM_REPLAY_NEIGHBOUR_H

#include "tables.h"

/* Records where a row was found, by any method, to detect whether changes arrive in physical order */
extern void mtm_neighbour_note(MtmRun *run, const ItemPointerData *tid);

/*
 * Searches the next few rows for the change's identity key, and stores a match in table->old_slot, which
 * must be empty.  If this returns false, the row may still exist elsewhere.
 */
extern bool mtm_neighbour_find(MtmTable *table, const MtmTableLink *link, const MtmChange *change);

#endif							/* MTM_REPLAY_NEIGHBOUR_H */
