/*-------------------------------------------------------------------------
 *
 * neighbour.h
 *		Looks for a row behind the one that was found before.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_NEIGHBOUR_H
#define MTM_REPLAY_NEIGHBOUR_H

#include "tables.h"

/* A row was found there, in whichever way */
extern void mtm_neighbour_note(MtmRun *run, const ItemPointerData *tid);
/* Into table->old_slot, which is empty, by the identity index's key; false: it may be elsewhere */
extern bool mtm_neighbour_find(MtmTable *table, const MtmTableLink *link, const MtmChange *change);

#endif							/* MTM_REPLAY_NEIGHBOUR_H */
