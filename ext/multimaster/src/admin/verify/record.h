/*-------------------------------------------------------------------------
 *
 * record.h
 *		What comparisons have found, and the background check, for other folders.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_RECORD_H
#define MTM_VERIFY_RECORD_H

#include "postgres.h"

#include "datatype/timestamp.h"
#include "nodes/pg_list.h"

/* Any other subject is the qualified name of a table */
#define MTM_SUBJECT_DEFINITIONS "definitions"
#define MTM_SUBJECT_INDEXES		"indexes"
#define MTM_SUBJECT_OVERFLOW	"further tables"

/* Contains neither names nor values, so anybody may see it.  A time of 0 means never. */
typedef struct MtmComparisonSummary
{
	TimestampTz last_equal;		/* start of the last full comparison that found no difference */
	TimestampTz last_checked;	/* end of the last full comparison, whatever its verdict */
	int			unresolved;		/* findings of comparisons */
	int			unacknowledged; /* rows of mtm.differences on the connected nodes */
	int			mismatches;		/* rows of mtm.mismatches() */
} MtmComparisonSummary;

typedef struct MtmUnresolved
{
	const char *subject;		/* outside its database, only the name of that, or NULL */
	TimestampTz found_at;
	uint32		odd_nodes;		/* an MtmNodeSet */
	int64		differences;
	bool		of_indexes;
	bool		of_rows;
	Oid			database;
} MtmUnresolved;

/* Outside a transaction, these read only shared memory (record_status.c) */
extern MtmComparisonSummary mtm_comparison_summary(void);
extern List *mtm_visible_findings(void);	/* of MtmUnresolved */

/* Sentences to append to the status text; empty if no difference is known */
extern char *mtm_comparison_sentences(void);

/* For _PG_init() */
extern void mtm_record_init(void);
extern void mtm_verifier_init(void);

/*
 * Starts the worker of the background check if it has something to do.  One permanent
 * process calls this at least every MTM_VERIFIER_POLL_MS.  It does no I/O (verifier_launch.c).
 */
extern void mtm_verifier_launch(void);

#define MTM_VERIFIER_POLL_MS	1000

#endif							/* MTM_VERIFY_RECORD_H */
