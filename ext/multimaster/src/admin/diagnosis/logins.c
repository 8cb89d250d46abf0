/*-------------------------------------------------------------------------
 *
 * logins.c
 *		Checks that this node could still log in to the members that it is connected to.
 *
 * A link lasts for months, and so outlives a wrong password file, certificate or line in pg_hba.conf.
 * These would show only when DDL needs a session, or when a restarted node stays out.  The HTTP worker
 * therefore logs in to one member after the other, once a minute and after a reload.  It never waits
 * for an answer.  Before a planned restart, a session makes the same attempts.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <poll.h>

#include "libpq-fe.h"
#include "utils/ascii.h"

#include "base/peer/peer.h"
#include "diagnosis_private.h"

#define PERIOD_MS	60000
#define RETRY_MS	2000
#define LIMIT_MS	15000
#define POLL_MS		5
/* A member that is just stopping can cause one */
#define MIN_FAILURES 2

typedef struct Login
{
	int			failures;		/* in a row */
	char		error[MTM_LINK_ERROR_MAX];
} Login;

static Login *logins;			/* by member, in shared memory; under status_lock */

static uint64 due_ms[MTM_MAX_NODES + 1];
static bool reloaded = false;
static MtmConnect attempt;
static int	target = 0;			/* of that attempt, if it is running */

static void
init_area(void *memory)
{
	logins = memory;
}

void
mtm_logins_init(void)
{
	mtm_shared_area_add("multimaster logins", (MTM_MAX_NODES + 1) * sizeof(Login), 0, init_area);
}

static void
record(int id, const char *error, uint64 now_ms)
{
	due_ms[id] = now_ms + (error != NULL ? RETRY_MS : PERIOD_MS);
	if (error == NULL && logins[id].failures == 0)
		return;
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	logins[id].failures = error != NULL ? Min(logins[id].failures + 1, MIN_FAILURES) : 0;
	ascii_safe_strlcpy(logins[id].error, error != NULL ? error : "", sizeof(logins[id].error));
	LWLockRelease(mtm_shared->status_lock);
}

static bool
is_linked(int id)
{
	return id != mtm_my_id() && mtm_my_id() != 0 && mtm_shared->member[id].id != 0 && mtm_shared->member[id].connected;
}

static void
start(int id, uint64 now_ms)
{
	char		conninfo[MTM_CONNINFO_MAX];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(conninfo, mtm_shared->member[id].conninfo, sizeof(conninfo));
	LWLockRelease(mtm_shared->status_lock);
	mtm_connect_start(&attempt, conninfo, "multimaster login check", true, now_ms);
	target = id;
}

static void
start_if_due(uint64 now_ms)
{
	Assert(target == 0);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		/* The other members are often reloaded at about the same time.  A session may have recorded the failures. */
		if (reloaded || logins[id].failures > 0)
			due_ms[id] = Min(due_ms[id], now_ms + RETRY_MS);
		if (!is_linked(id))
			record(id, NULL, now_ms);
		else if (due_ms[id] <= now_ms && (target == 0 || due_ms[id] < due_ms[target]))
			target = id;
	}
	reloaded = false;
	if (target != 0)
		start(target, now_ms);
}

static void
advance(uint64 now_ms)
{
	struct pollfd socket = {.fd = PQsocket(attempt.conn),.events = (attempt.events & WL_SOCKET_READABLE) ? POLLIN : POLLOUT};
	const MtmConnectState state = mtm_connect_poll(&attempt, poll(&socket, 1, 0) > 0, now_ms);
	const int	refusal = ERRCODE_TO_CATEGORY(attempt.refusal);

	if (state == MTM_CONNECT_GOES_ON && now_ms < attempt.since_ms + LIMIT_MS)
		return;
	/* a server that is full or shutting down says nothing about the login */
	if (state == MTM_CONNECT_DONE || refusal == ERRCODE_INSUFFICIENT_RESOURCES || refusal == ERRCODE_OPERATOR_INTERVENTION)
		record(target, NULL, now_ms);
	else
		record(target, state == MTM_CONNECT_FAILED ? attempt.error : "the attempt timed out", now_ms);
	mtm_connect_end(&attempt);
	target = 0;
}

void
mtm_logins_request(void)
{
	reloaded = true;
}

long
mtm_logins_poll(long sleep_ms)
{
	if (target == 0)
		start_if_due(mtm_lease_clock_ms());
	else
		advance(mtm_lease_clock_ms());
	return target == 0 ? sleep_ms : Min(sleep_ms, POLL_MS);
}

/* In a session: repeats all checks now, and waits for their results */
void
mtm_logins_check(void)
{
	PG_TRY();
	{
		for (int id = 1; id <= MTM_MAX_NODES; id++)
		{
			for (int n = 0; is_linked(id) && n < MIN_FAILURES && (n == 0 || logins[id].failures > 0); n++)
			{
				for (start(id, mtm_lease_clock_ms()); target != 0; advance(mtm_lease_clock_ms()))
					mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
			}
		}
	}
	PG_FINALLY();
	{
		if (target != 0)
			mtm_connect_end(&attempt);
		target = 0;
	}
	PG_END_TRY();
}

void
mtm_diagnose_logins(Findings *f)
{
	Login		copy[MTM_MAX_NODES + 1];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	memcpy(copy, logins, sizeof(copy));
	LWLockRelease(mtm_shared->status_lock);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		/* D3: the error can name roles */
		if (f->members[id].id != 0 && f->members[id].connected && copy[id].failures >= MIN_FAILURES)
			mtm_problem(f, "login_fails", MTM_ERROR, f->my_id, "Node %d still has its link to node %d, but cannot open a new connection%s",
						f->my_id, id, f->logged_in ? psprintf(": %s", copy[id].error) : ".")->remedy =
				psprintf("Before you restart any node, fix the password file (mode 0600), certificate, pg_hba.conf or firewall. "
						 "If a template has replaced pg_hba.conf: mtm config hba restore%s", f->target);
	}
}
