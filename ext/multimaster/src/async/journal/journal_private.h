/*-------------------------------------------------------------------------
 *
 * journal_private.h
 *		Declarations shared by the files of async/journal/.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_PRIVATE_H
#define MTM_JOURNAL_PRIVATE_H

#include "journal.h"

/* Columns of mtm.journal1 to mtm.journal3 */
#define JOURNAL_PLACE		1
#define JOURNAL_PART		2
#define JOURNAL_VERSION		3
#define JOURNAL_LAST		4
#define JOURNAL_HORIZON		5
#define JOURNAL_FINAL		6
#define JOURNAL_CHANGES		7
#define JOURNAL_COLUMNS		7

/* Columns of mtm.row_versions1 to mtm.row_versions3 */
#define VERSIONS_RELATION	1
#define VERSIONS_KEY		2
#define VERSIONS_KEY2		3
#define VERSIONS_VERSION	4
#define VERSIONS_BORN		5
#define VERSIONS_DEAD		6
#define VERSIONS_COLUMNS	6

/* ---- records that the journal itself adds to a transaction's changes ---- */

/* Appends a record header, and returns its offset, which must be passed to mtm_record_end() */
static inline int
mtm_record_begin(StringInfo out, MtmChangeKind kind)
{
	const char	header[MTM_RECORD_HEADER] = {[MTM_RECORD_HEADER - 1] = (char) kind};

	appendBinaryStringInfo(out, header, sizeof(header));
	return out->len - MTM_RECORD_HEADER;
}

/* Fills in the length of the record that begins at "start" */
static inline void
mtm_record_end(StringInfo out, int start)
{
	for (int i = 0; i < 4; i++)
		out->data[start + i] = (char) ((out->len - start - 4) >> (8 * i));
}

/* ---- indexes.c ---- */

/* Opens a valid index on n_columns consecutive columns from "first" on, with AccessShareLock */
extern Relation mtm_valid_index_open(Relation rel, AttrNumber first, int n_columns);
/* Opens the indexes that a writer must maintain */
extern List *mtm_ready_indexes_open(Relation rel);
/* Inserts the index entries for a new tuple.  "row" has the values of all columns; none may be null. */
extern void mtm_ready_indexes_insert(List *indexes, Relation rel, const Datum *row, ItemPointer tid);
extern void mtm_ready_indexes_close(List *indexes);

/* ---- seen.c ---- */

/* Writes an entry's first record, which says how far this node had merged each other node's changes */
extern void mtm_seen_put(MtmJournalWriter *writer, merge_version horizon);

/* ---- read.c ---- */

extern void mtm_journal_read_init(void);
/* Wakes the backends that are waiting for new entries on behalf of other nodes */
extern void mtm_journal_wake_readers(void);

/* ---- filter.c ---- */

extern void mtm_filter_init(void);
/* Returns false if the generation's version table certainly has no record for this row */
extern bool mtm_filter_may_have(int generation, const MtmRowKey *key);
/* Adds a row to the generation's filter.  Call this before writing its version record. */
extern void mtm_filter_add(int generation, const MtmRowKey *key);
/* Resets the filter of a generation whose version table is empty */
extern void mtm_filter_clear(int generation);

#endif							/* MTM_JOURNAL_PRIVATE_H */
