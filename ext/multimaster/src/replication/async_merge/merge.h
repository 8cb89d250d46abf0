/*-------------------------------------------------------------------------
 *
 * merge.h
 *		Fetches the changes of the other nodes of an asynchronous cluster, and merges them into local
 *		tables.
 *
 *	 exchange.c			the exchange process, which has a connection to each other node
 *	 timeline_check.c	detects a node that was restored from an older copy
 *	 entries.c			applies journal entries in local transactions
 *	 rows.c				applies one row change, resolving conflicts
 *	 combine.c			column-level merge and delta columns
 *	 generated.c		recomputes the generated columns of a combined row
 *	 truncate.c			applies TRUNCATE
 *	 foreign.c			finds foreign key violations
 *	 reference.c		the SQL statements that find and change the rows involved
 *	 own_sql.c			runs those statements
 *	 unique.c			finds unique key violations
 *	 resolution.h		lists the files that repair both kinds of violation
 *	 history.c			records conflicts in mtm.conflict_history
 *	 ddl_outcome.c		tests the DDL of other nodes, and resolves DDL whose outcome is unknown
 *	 resume.c			the administrator's request to get past an entry that keeps failing
 *	 force.c			merges such an entry, omitting what fails
 *	 members.c			publishes mtm.members in shared memory
 *	 status.c			reports replication progress
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_H
#define MTM_MERGE_H

#include "async/journal/journal.h"

/* Defines the settings and requests shared memory.  Called from _PG_init(). */
extern void mtm_merge_init(void);
/* Main loop of the applier in an asynchronous cluster.  Returns when this server is no longer a node. */
extern void mtm_exchange(void);

typedef struct MtmResumeResult
{
	bool		was_stopped;
	uint64		without_triggers;	/* these two count the rows of each kind added to mtm.differences */
	uint64		skipped;
	char		error[MTM_REASON_MAX];	/* why it is still stopped, or empty */
} MtmResumeResult;

/* Retries a stopped merge and waits for the result.  With "force", changes that fail again may be skipped. */
extern void mtm_merge_resume(bool force, MtmResumeResult *result);

typedef struct MtmExchangePeer
{
	TimestampTz answered_at;	/* time of its last answer, or 0 if none since startup */
	int64		excess_skew_us; /* how far its clock is ahead, or 0 if within multimaster.clock_skew_warning */
} MtmExchangePeer;

/* Returns the status of our link to that node */
extern MtmExchangePeer mtm_exchange_peer(int id);
/* Returns the largest clock skew between this node and any node that has answered */
extern int64 mtm_clock_skew_us(void);
/* Returns the text for mtm.status() that describes replication with the other nodes, with any advice */
extern const char *mtm_exchange_sentence(void);

#endif							/* MTM_MERGE_H */
