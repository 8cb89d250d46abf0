/*-------------------------------------------------------------------------
 *
 * journal_private.h
 *		What the files of journal/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_PRIVATE_H
#define MTM_JOURNAL_PRIVATE_H

#include "journal.h"

/* Columns of mtm.journal1 and its like */
#define JOURNAL_PLACE		1
#define JOURNAL_PART		2
#define JOURNAL_VERSION		3
#define JOURNAL_LAST		4
#define JOURNAL_HORIZON		5
#define JOURNAL_FINAL		6
#define JOURNAL_CHANGES		7
#define JOURNAL_COLUMNS		7

/* Of mtm.row_versions1 and its like */
#define VERSIONS_RELATION	1
#define VERSIONS_KEY		2
#define VERSIONS_KEY2		3
#define VERSIONS_VERSION	4
#define VERSIONS_BORN		5
#define VERSIONS_DEAD		6
#define VERSIONS_COLUMNS	6

/* ---- records that the journal itself adds to a transaction's changes ---- */

/* Returns the argument for mtm_record_end() */
static inline int
mtm_record_begin(StringInfo out, MtmChangeKind kind)
{
	const char	header[MTM_RECORD_HEADER] = {[MTM_RECORD_HEADER - 1] = (char) kind};

	appendBinaryStringInfo(out, header, sizeof(header));
	return out->len - MTM_RECORD_HEADER;
}

static inline void
mtm_record_end(StringInfo out, int start)
{
	for (int i = 0; i < 4; i++)
		out->data[start + i] = (char) ((out->len - start - 4) >> (8 * i));
}

/* ---- indexes.c ---- */

/* A valid index on n_columns consecutive columns, with AccessShareLock */
extern Relation mtm_valid_index_open(Relation rel, AttrNumber first, int n_columns);
/* The indexes that a writer must maintain */
extern List *mtm_ready_indexes_open(Relation rel);
/* row: the values of all columns, none of which is null */
extern void mtm_ready_indexes_insert(List *indexes, Relation rel, const Datum *row, ItemPointer tid);
extern void mtm_ready_indexes_close(List *indexes);

/* ---- seen.c ---- */

/* Writes the record that begins an entry */
extern void mtm_seen_put(MtmJournalWriter *writer, merge_version horizon);

/* ---- read.c ---- */

extern void mtm_journal_read_init(void);
/* There is something to be fetched */
extern void mtm_journal_wake_readers(void);

/* ---- filter.c ---- */

extern void mtm_filter_init(void);
/* false: the generation's row_versions has nothing about this row */
extern bool mtm_filter_may_have(int generation, const MtmRowKey *key);
/* Before it gets something */
extern void mtm_filter_add(int generation, const MtmRowKey *key);
/* The table is empty */
extern void mtm_filter_clear(int generation);

#endif							/* MTM_JOURNAL_PRIVATE_H */
