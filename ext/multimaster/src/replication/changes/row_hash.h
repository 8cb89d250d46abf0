/*-------------------------------------------------------------------------
 *
 * row_hash.h
 *		Transient index over whole rows of a table without a suitable one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_HASH_H
#define MTM_ROW_HASH_H

#include "postgres.h"

#include "executor/tuptable.h"
#include "utils/rel.h"

typedef struct MtmRowSearch
{
	/* The wanted row, by attno - 1 */
	const bool *use;			/* columns that identify it */
	const Datum *values;
	const bool *isnull;
	bool		all;			/* visit every candidate, and none twice */

	/* Called for each visible row that may be identical; returns true to end the search */
	bool		(*visit) (void *arg, TupleTableSlot *slot);
	void	   *arg;
} MtmRowSearch;

/* Searches with the active snapshot, and uses the slot for the candidates */
extern void mtm_row_hash_search(Relation rel, TupleTableSlot *slot, const MtmRowSearch *search);

/* A counter for the caller, which like the hash survives when the table is closed */
extern uint64 *mtm_row_hash_index_cost(Relation rel);

/* Must be called for each row version that is written */
extern void mtm_row_hash_add(Relation rel, TupleTableSlot *slot);

/* Must be called when tables may have changed in any other way.  The end of the transaction implies it. */
extern void mtm_row_hash_discard(void);

#endif							/* MTM_ROW_HASH_H */
