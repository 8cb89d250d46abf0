/*-------------------------------------------------------------------------
 *
 * merge.h
 *		What the other nodes of an asynchronous cluster wrote is fetched and merged.
 *
 *	 exchange.c		one process, with a connection to each of the others
 *	 timeline_check.c		has a node been set back to an earlier time?
 *	 entries.c		what it gets: entries of journals, in transactions of this node
 *	 rows.c			one row: which change stays
 *	 combine.c		... by column, and with delta columns
 *	 generated.c	... and the generated columns of such a row
 *	 truncate.c		TRUNCATE
 *	 foreign.c		rows that refer to what is not there
 *	 reference.c	... the statements that find and change them
 *	 own_sql.c		... and how those are run
 *	 unique.c		two rows with the same value of a unique key
 *	 resolution.h	the files that repair unique and foreign keys
 *	 history.c		what has lost: mtm.conflict_history
 *	 ddl_outcome.c		statements that change definitions: what became of them?
 *	 resume.c		the request to get past an entry that keeps failing
 *	 force.c		... and what is left out for that
 *	 members.c		who belongs to the cluster: mtm.members
 *	 status.c		how far it is
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_H
#define MTM_MERGE_H

#include "async/journal/journal.h"

/* In _PG_init(): settings */
extern void mtm_merge_init(void);
/* The applier's process, in an asynchronous cluster; until the node leaves it */
extern void mtm_exchange(void);

typedef struct MtmResumeResult
{
	bool		was_stopped;
	uint64		without_triggers;	/* rows added to mtm.differences, of either kind */
	uint64		skipped;
	char		error[MTM_REASON_MAX];	/* why it is still stopped, or empty */
} MtmResumeResult;

/* Retries a stopped merge and waits for the result.  force: what fails again may be left out. */
extern void mtm_merge_resume(bool force, MtmResumeResult *result);

typedef struct MtmExchangePeer
{
	TimestampTz answered_at;	/* 0: not since this server started */
	int64		excess_skew_us; /* how far its clock is ahead; 0 within multimaster.clock_skew_warning */
} MtmExchangePeer;

extern MtmExchangePeer mtm_exchange_peer(int id);
/* The largest, to those that were heard */
extern int64 mtm_clock_skew_us(void);
/* How it is with the other nodes, and what to do about it; see mtm.status() */
extern const char *mtm_exchange_sentence(void);

#endif							/* MTM_MERGE_H */
