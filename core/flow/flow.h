/*-------------------------------------------------------------------------
 *
 * flow.h
 *		Flow control: at what rate may the clients of this node commit?
 *
 * Every node decides for itself, from its own log and the members' status
 * messages.  The leader has no part in it, so a failover loses no state.
 *
 * flow_decide() sets three limits: the pace of a majority (L1 to L5), a pause (L6) and
 * a slowdown (L7).  A commit waits for the strictest of them, not for their sum.
 *
 * L1. A member's work left is the weight of its backlog (backlog.h) times the
 *	   measured cost of its applier.  The age of the backlog would not do: five
 *	   seconds of many sessions can be minutes of work for one applier.
 * L2. Its pressure is the larger of work left / time limit and unapplied bytes /
 *	   size limit of the log.
 * L3. The pace is set by the last member that is needed to form a majority with
 *	   this node, taking members in order of pressure.  A referee applies nothing,
 *	   and counts only in place of a node that is not online.
 * L4. The rate is that member's capacity times a factor that falls continuously
 *	   with its pressure and never reaches zero.  Nodes that write share the rate.
 * L5. That member stops writers only when its log is nearly full.
 * L6. The rate is also zero from when this node's own lag exceeds the time limit until
 *	   it has fallen to half of that.
 * L7. While a member catches up too slowly, each session gives up a percentage of its
 *	   own rate.  No majority needs that member, so it must not stop anybody, as a shared
 *	   rate would after a large transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef FLOW_H
#define FLOW_H

#include "backlog.h"

/* What is known of a voter other than this node */
struct flow_report
{
	bool		present;		/* reachable and taking part; else the rest is unused */
	bool		online;
	bool		referee;
	uint32_t	epoch;
	uint32_t	delay_ms;		/* a report may normally be this old */
	uint64_t	log_last;
	uint64_t	applied;
	uint64_t	apply_index;	/* see struct wire_figures */
	uint64_t	apply_us;
	double		log_used;		/* unapplied bytes / size limit of the log */
};

struct flow_input
{
	uint8_t		self;
	unsigned	voters;			/* including this node and absent ones */
	int			max_lag_ms;		/* negative: only bytes count */
	bool		waited;			/* a session has waited since the last call */
	uint64_t	own_lag_ms;		/* L6; 0 unless this node is online */
	int			max_slowdown;	/* L7: percent, below 100 */
	int64_t		catchup_lag_us[RAFT_MAX_MEMBERS + 1];	/* 0 unless it is catching up */
	struct flow_report report[RAFT_MAX_MEMBERS + 1];
};

struct flow_member
{
	bool		known;
	uint32_t	epoch;
	uint64_t	position;		/* highest index that it has processed */
	uint64_t	progress_ms;	/* when it last advanced or had nothing to do */

	/* the last measurement */
	uint64_t	sample_index;
	uint64_t	sample_us;
	uint64_t	sample_log_last;
	double		sample_ms;		/* working time that it covered */
	unsigned	samples_behind; /* in a row that did not reach the previous log_last */

	/* a short and a long average of the measurements */
	double		recent_cost_ms;
	double		sum_ms;
	double		sum_weight;

	bool		behind;			/* by more than the delay of its reports explains */
	double		cost_ms;		/* per unit of weight */
	double		work_ms;		/* L1 */
	double		pressure;		/* L2 */
};

struct flow
{
	struct backlog backlog;
	struct flow_member member[RAFT_MAX_MEMBERS + 1];
	bool		throttling;
	uint64_t	decided_ms;
	uint64_t	needed_ms;		/* when throttling was last of use */
	uint64_t	forgiven_ms;
	bool		paused;
	int			slowdown;
	uint64_t	slowdown_ms;	/* when it was last adjusted, and the members at that time: */
	int64_t		catchup_lag_us[RAFT_MAX_MEMBERS + 1];
	double		catchup_speed[RAFT_MAX_MEMBERS + 1];	/* 0: not known */
};

struct flow_decision
{
	uint8_t		pacer;			/* L3; 0: none, and the next two are unused */
	double		rate;			/* weight per millisecond; 0: stopped (L5) */
	bool		forgive;		/* cancel the debt of the last transaction admitted */
	bool		paused;			/* L6 */
	int			slowdown;		/* L7: percent */
};

/* A token bucket.  It admits while the credit is not negative, so size keeps no transaction out. */
struct flow_bucket
{
	struct flow_decision limits;
	double		credit;
};

/* As a weight: not subject to the pace of the majority */
#define FLOW_UNPACED	UINT32_MAX
#define FLOW_RETRY_MS	1000

extern void flow_init(struct flow *f, uint64_t index);
/* Call several times per delay_ms, after backlog_add() for what was committed */
extern struct flow_decision flow_decide(struct flow *f, const struct flow_input *in, uint64_t now_ms);

extern void flow_bucket_set(struct flow_bucket *b, const struct flow_decision *limits);
extern void flow_bucket_refill(struct flow_bucket *b, double elapsed_ms);
/* Charges the weight and returns 0, or returns the milliseconds after which to try again */
extern int	flow_bucket_take(struct flow_bucket *b, uint32_t weight);
/* L7: the delay that a session owes after it has worked for another worked_us */
extern int64_t flow_delay_owed(int slowdown, int64_t owed_us, int64_t worked_us);

#endif							/* FLOW_H */
