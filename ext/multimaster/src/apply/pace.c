/*-------------------------------------------------------------------------
 *
 * pace.c
 *		While this node is behind, its applier leaves the CPU to whoever else
 *		wants it.
 *
 * Nobody reads here before the node is online, while the nodes that serve may run
 * on the same cores.  So the applier takes a smaller share of a core that is
 * contended, for as long as it gets on well enough with that: it has to apply some
 * two seconds of the log in a second, by the commit times in the log.  Then a node is
 * online again after little more than the time that it was away.  On a core that is
 * not contended it runs as fast as ever.  Where all of its share is not enough, the
 * others make way (turn/make_way.c).
 *
 * PostgreSQL makes each of its processes a session leader.  Where Linux groups
 * tasks by session (sched_autogroup_enabled), the share belongs to the group: its
 * weight may be lowered and raised again by its owner.  Elsewhere it is the
 * process's own nice value, which is lowered only if RLIMIT_NICE lets it be raised
 * again; else the share stays as it is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <unistd.h>

#include "utils/timestamp.h"

#include "apply_private.h"

/* About a third of the usual weight */
#define YIELDING_NICE	5
/* Linux takes a new value ten times a second, from all processes together */
#define PERIOD_MS		1000

/* Seconds of the log in a second: take the whole share below, a smaller one above */
#define SLOW			1.7
#define FAST			2.1

static const char autogroup_file[] = "/proc/self/autogroup";

static bool yielding = false;	/* as last set */

/* Beginning of the period */
static TimestampTz period_began = 0;
static TimestampTz period_began_at_commit = 0;

/* false: to be tried again */
static bool
set_autogroup(int value)
{
	char		text[16];
	int			len = snprintf(text, sizeof(text), "%d", value);
	int			fd = open(autogroup_file, O_WRONLY | O_CLOEXEC);
	bool		again;

	if (fd < 0)
		return true;			/* no such thing here */
	again = write(fd, text, len) < 0 && errno == EAGAIN;
	close(fd);
	return !again;
}

static void
set_nice(bool yield)
{
#ifdef RLIMIT_NICE
	static int	usual;
	static bool lowered = false;
	struct rlimit limit;

	if (yield && !lowered)
	{
		errno = 0;
		usual = getpriority(PRIO_PROCESS, 0);
		if (errno != 0 || getrlimit(RLIMIT_NICE, &limit) != 0 ||
			(limit.rlim_cur != RLIM_INFINITY && (int) limit.rlim_cur < 20 - usual))
			return;
		lowered = setpriority(PRIO_PROCESS, 0, usual + YIELDING_NICE) == 0;
	}
	else if (!yield && lowered)
		lowered = setpriority(PRIO_PROCESS, 0, usual) != 0;
#endif
}

static void
set_share(bool yield)
{
	if (yield == yielding || !set_autogroup(yield ? YIELDING_NICE : 0))
		return;
	set_nice(yield);
	yielding = yield;
}

void
mtm_pace(bool behind, TimestampTz applied_commit_time)
{
	TimestampTz now;
	long		ms;

	if (!behind && !yielding)
	{
		period_began = 0;
		return;
	}
	now = mtm_steady_time();
	if (period_began != 0)
	{
		ms = TimestampDifferenceMilliseconds(period_began, now);
		if (ms < PERIOD_MS)
			return;
		if (!behind)
			set_share(false);
		else if (period_began_at_commit != 0)
		{
			int64		log_ms = (applied_commit_time - period_began_at_commit) / 1000;

			if (log_ms < SLOW * ms)
				set_share(false);
			else if (log_ms > FAST * ms)
				set_share(true);
		}
	}
	period_began = now;
	period_began_at_commit = applied_commit_time;
}
