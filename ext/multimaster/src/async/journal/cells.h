/*-------------------------------------------------------------------------
 *
 * cells.h
 *		Stored state of the rules in core/merge/columns.h.
 *
 * Only a transaction that holds the lock of a row changes its cells and shares.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_CELLS_H
#define MTM_JOURNAL_CELLS_H

#include "capture/writeset/capture.h"

/* ---- cells.c ---- */

/* In place of an attribute number: the cell with the floor of the row's counters */
#define MTM_FLOOR_CELL	(-1)

extern void mtm_cell_get(const MtmRowKey *row, AttrNumber attnum, struct merge_row *cell);
extern void mtm_cell_set(const MtmRowKey *row, AttrNumber attnum, const struct merge_row *cell);

/*
 * At commit, before the row's version is set: stores what the body of a COLUMNS record says, and
 * replaces it with the journal's record.  number is the change's own.
 */
extern void mtm_cells_commit(StringInfo body, merge_version version, merge_version number);

/* ---- shares.c ---- */

/* A counter without a base or shares.  Its value is left to the caller, as by the next function. */
extern void mtm_counter_init(struct merge_counter *counter, Oid type);
extern void mtm_counter_load(struct merge_counter *counter, merge_version life, AttrNumber attnum);
extern void mtm_counter_store(const struct merge_counter *counter, AttrNumber attnum);
extern void mtm_counter_store_base(merge_version life, AttrNumber attnum, const char *base);
/* Needs an active snapshot */
extern void mtm_shares_forget(merge_version horizon);

#endif							/* MTM_JOURNAL_CELLS_H */
