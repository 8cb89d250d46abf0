/*-------------------------------------------------------------------------
 *
 * timeline.h
 *		Detecting a node of an asynchronous cluster whose disk was set back.
 *
 * A run is the time from one start of a server to the next, and a node's timeline is the list
 * of its runs.  Each answer to another node carries the timelines of all nodes, as far as the
 * sender knows them.  The functions here compare them, without I/O or allocation.
 *
 * T1. Before a node commits or answers anything, it durably records its new run, and the WAL
 *	   position at which recovery found the previous one to end.
 * T2. It reports only WAL positions that are flushed, and promises below the first number of
 *	   its next run.  So a crash never contradicts what it has reported.
 * T3. A node stores the timelines of an answer no later than anything else from it, and takes
 *	   nothing from an answer whose timelines contradict its own.  So no node ever holds
 *	   changes from both sides of a fork.
 * T4. A node whose own timeline is contradicted was set back, and is disabled.
 * T5. If two nodes disagree about a third, the one that followed the restored disk gives way.
 *	   If it has merged no change beyond the fork, it adopts the other timeline and withdraws
 *	   the promises that it took.  Otherwise it is disabled.
 *
 *-------------------------------------------------------------------------
 */
#ifndef TIMELINE_H
#define TIMELINE_H

#include "merge.h"

struct timeline_run
{
	int64_t		started;		/* wall clock in microseconds; identifies the run */
	merge_version first;		/* its numbers are above this, earlier runs' are below */
	uint64_t	lsn;			/* where its WAL ended; in the last run, the newest commit reported */
	merge_version promised;		/* the highest promise known to have been given in it */
};

struct timeline
{
	int			skipped;		/* number of earlier runs that are left out */
	int			n;				/* 0: nothing is known */
	struct timeline_run *run;
};

enum timeline_verdict
{
	TIMELINE_CONSISTENT,
	TIMELINE_OURS_RESTORED,
	TIMELINE_THEIRS_RESTORED
};

/*
 * T5: compares two views of one node.  With TIMELINE_OURS_RESTORED, both sides have the same
 * changes of that node up to *common.
 */
extern enum timeline_verdict timeline_compare(const struct timeline *ours, const struct timeline *theirs,
											  merge_version *common);

/* Can the node itself have said this, given what is known of it?  It may be a little out of date. */
extern bool timeline_continues(const struct timeline *said, const struct timeline *known);

/* T4: does the node's own, current timeline include all that another node knows of it? */
extern bool timeline_includes(const struct timeline *own, const struct timeline *known);

/* Combines consistent views.  Returns the one that now holds all; NULL if theirs adds nothing. */
extern struct timeline *timeline_combine(struct timeline *ours, struct timeline *theirs);

/* Leaves out the runs that all members know to have ended.  The result shares its memory. */
extern struct timeline timeline_since(const struct timeline *timeline, merge_version horizon);

#endif
