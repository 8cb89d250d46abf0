/*-------------------------------------------------------------------------
 *
 * backlog.h
 *		How much there is to apply between two indexes of the log.
 *
 * Every transaction has a weight, and running totals by origin are recorded at
 * marks.  Values between two marks are interpolated.  Old marks are thinned out,
 * so memory is fixed however far a member falls behind.
 *
 *-------------------------------------------------------------------------
 */
#ifndef BACKLOG_H
#define BACKLOG_H

#include "../raft/raft.h"

#define BACKLOG_MARKS	2048

struct backlog_mark
{
	uint64_t	index;
	uint64_t	at_ms;			/* when that index was the end of the log */
	uint64_t	total;
	uint64_t	by_origin[RAFT_MAX_MEMBERS + 1];
};

struct backlog
{
	struct backlog_mark end;	/* includes what was added since the last mark */
	unsigned	n;
	struct backlog_mark mark[BACKLOG_MARKS];
};

/* The weight of a transaction whose changes have this size before compression */
extern uint32_t backlog_weight(uint64_t bytes);

extern void backlog_init(struct backlog *b, uint64_t index);
/* Call for each committed entry, in order; weight is 0 unless it is a transaction */
extern void backlog_add(struct backlog *b, uint64_t index, uint8_t origin, uint32_t weight);
/* Makes what was added visible to the functions below */
extern void backlog_mark(struct backlog *b, uint64_t now_ms);

/* The end of the log as it was age_ms ago; meant for the last few seconds */
extern const struct backlog_mark *backlog_ago(const struct backlog *b, uint64_t now_ms, uint64_t age_ms);
/* The weight of the entries in (from, upto] that did not originate on this member */
extern double backlog_between(const struct backlog *b, uint8_t member, uint64_t from, uint64_t upto);

#endif							/* BACKLOG_H */
