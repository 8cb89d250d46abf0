/*-------------------------------------------------------------------------
 *
 * verifier_launch.c
 *		Decides where and when the background check runs.
 *
 * The check runs on the data node with the lowest ID.  It needs all nodes anyway, so
 * nothing would be gained by a failover, and a change of leader does not affect it.
 *
 * Its worker exists only while it has work.  A permanent one would keep an upgraded
 * server from starting if max_worker_processes has no room for it.  On every node, the
 * same worker also runs the check of ../match.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>

#include "storage/ipc.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "admin/setup_check/match.h"
#include "base/launcher/launcher.h"
#include "record_private.h"

#define MAX_LAG_S			5
/* If there has never been a check, the first begins this long after the server's start */
#define FIRST_CHECK_S		SECS_PER_HOUR
#define MAX_RETRY_DELAY_S	64

typedef struct VerifierShared
{
	TimestampTz server_started; /* by mtm_steady_time() */
	pg_atomic_flag has_worker;
	volatile bool no_slot;		/* written by the launcher */
	volatile bool succeeded;	/* set by the worker, reset before it starts */
	volatile bool needed_in_home;	/* written by the launcher */
	volatile MtmDatabaseId database;	/* where the pass continues; a hint, written by the worker */
} VerifierShared;

int			mtm_verify_rate = 8 * 1024;
static int	verify_interval = 7 * SECS_PER_DAY;
static VerifierShared *shared;

static void
init_area(void *memory)
{
	shared = memory;
	shared->server_started = mtm_steady_time();
	pg_atomic_init_flag(&shared->has_worker);
}

void
mtm_verifier_init(void)
{
	DefineCustomIntVariable("multimaster.verify_interval",
							"Sets the time between background comparisons of the nodes.",
							"0 disables the background check.",
							&verify_interval,
							7 * SECS_PER_DAY, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_S, NULL, NULL, NULL);
	DefineCustomIntVariable("multimaster.verify_rate",
							"Sets the amount of data that the background check reads per second on each node.",
							"0 means no limit.",
							&mtm_verify_rate,
							8 * 1024, 0, INT_MAX, PGC_SIGHUP, GUC_UNIT_KB, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster verifier", sizeof(VerifierShared), 0, init_area);
}

/* Returns 0 if there are no two nodes to compare */
static int
checking_node(const MtmMemberStatus *members)
{
	int			first = 0;

	for (int id = 1; id <= MTM_MAX_NODES && mtm_my_id() != 0; id++)
	{
		if (!mtm_is_data_node(&members[id]))
			continue;
		if (first != 0)
			return first;
		first = id;
	}
	return 0;
}

static bool
check_is_due(void)
{
	TimestampTz last = mtm_comparison_summary().last_checked;

	if (last == 0)
		return mtm_steady_time() - shared->server_started >= Min(verify_interval, FIRST_CHECK_S) * USECS_PER_SEC;
	/* a time far in the future was taken from a wrong clock */
	return llabs(GetCurrentTimestamp() - last) >= verify_interval * USECS_PER_SEC;
}

/* Returns NULL if the check should run */
static const char *
reason_to_rest(const MtmMemberStatus *members)
{
	if (verify_interval == 0)
		return "off";
	if (!check_is_due())
		return "idle";
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (!mtm_is_data_node(&members[id]))
			continue;
		if (!mtm_member_is_online(&members[id]) || !mtm_serves() || mtm_shared->stopping)
			return "paused: a node is not online";
		if (members[id].lag_us > MAX_LAG_S * USECS_PER_SEC)
			return "paused: a node is lagging";
	}
	return NULL;
}

bool
mtm_verifier_should_check(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_copy(members);
	return mtm_my_id() != 0 && checking_node(members) == mtm_my_id() && reason_to_rest(members) == NULL;
}

int
mtm_verifier_state(const char **state)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	int			node;

	mtm_members_copy(members);
	node = checking_node(members);
	*state = NULL;
	if (node != 0 && node == mtm_my_id())
	{
		*state = reason_to_rest(members);
		if (*state == NULL)
			*state = shared->no_slot ? "paused: no background worker is free" : "running";
	}
	return node;
}

static void
detach_worker(int code, Datum arg)
{
	pg_atomic_clear_flag(&shared->has_worker);
}

bool
mtm_verifier_attach(void)
{
	if (!pg_atomic_test_set_flag(&shared->has_worker))
		return false;
	on_shmem_exit(detach_worker, 0);
	return true;
}

void
mtm_verifier_succeeded(void)
{
	shared->succeeded = true;
}

void
mtm_verifier_continue_in(MtmDatabaseId database)
{
	shared->database = database;
}

bool
mtm_verifier_needed_in_home(void)
{
	return shared->needed_in_home;
}

/* Returns false if there is no free slot */
static bool
start_worker(void)
{
	Oid			database = mtm_db_oid(shared->database);
	bool		started;

	if (!OidIsValid(database) || shared->needed_in_home || !mtm_verifier_should_check())
		database = mtm_shared->database_oid;
	shared->succeeded = false;
	started = mtm_launcher_try(MTM_WORKER_VERIFIER, database, 0);
	if (!started && !shared->no_slot)
		ereport(LOG,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("no background worker is free for comparing the nodes"),
				 errhint("Consider raising max_worker_processes.")));
	shared->no_slot = !started;
	return started;
}

void
mtm_verifier_launch(void)
{
	static bool started = false;
	static TimestampTz not_before = 0;
	static int	delay_s = 1;
	MtmNodeSet	recipients = mtm_record_recipients();

	shared->needed_in_home = mtm_match_poll();
	if (started)
	{
		if (mtm_launcher_count(MTM_WORKER_VERIFIER) > 0)
			return;
		started = false;
		delay_s = shared->succeeded ? 1 : Min(2 * delay_s, MAX_RETRY_DELAY_S);
		not_before = mtm_steady_time() + delay_s * USECS_PER_SEC;
	}
	if (mtm_steady_time() < not_before || !mtm_shared->turn_ready)
		return;
	not_before = mtm_steady_time() + USECS_PER_SEC;
	if (recipients != 0 || shared->needed_in_home || mtm_verifier_should_check())
		started = start_worker();
}
