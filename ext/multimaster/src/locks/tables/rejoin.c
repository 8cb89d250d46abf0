/*-------------------------------------------------------------------------
 *
 * rejoin.c
 *		Decides when this node has to take the table locks that it has missed.
 *
 * Sessions lock tables only on nodes that are online and connected, and an idle session cannot make up for that later.
 * Each node's status says whose locks it has, so a node that returns knows whom to ask.  It starts a worker for each
 * of these nodes (rejoin_worker.c), and goes online when they have the locks.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "postmaster/bgworker.h"
#include "utils/memutils.h"

#include "base/launcher/launcher.h"
#include "consensus/worker/consensus.h"
#include "table_lock_private.h"

/* Certification still protects the holders, so the node does not stay offline for longer */
#define PATIENCE_MS		5000
#define START_AGAIN_MS	500

/* A bit for each node */
typedef struct Rejoin
{
	pg_atomic_uint32 recent;
	pg_atomic_uint32 taken;
} Rejoin;

typedef struct Peer
{
	BackgroundWorkerHandle *worker;
	uint64		start_ms;
	uint64		recent_until_ms;
} Peer;

static Rejoin *shared = NULL;

/* Of the consensus worker, which also writes the members' status and so reads it without the lock */
static Peer peers[MTM_MAX_NODES + 1];
static uint64 ready_since_ms = 0;

bool
mtm_rejoin_is_recent(int node)
{
	return (pg_atomic_read_u32(&shared->recent) >> node & 1) != 0;
}

void
mtm_rejoin_note_taken(int node)
{
	(void) pg_atomic_fetch_or_u32(&shared->taken, (uint32) 1 << node);
}

static uint32
nodes_with_locks(void)
{
	uint32		nodes = 0;

	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (node != mtm_my_id() && mtm_member_is_online(&mtm_shared->member[node]))
			nodes |= mtm_shared->member[node].figures.table_lockers;
	}
	return nodes & ~((uint32) 1 << mtm_my_id());
}

static void
start_worker(int node, uint64 now_ms)
{
	if (mtm_start_worker("multimaster table locks", "mtm_rejoin_main", node, false, &peers[node].worker))
		peers[node].start_ms = now_ms + START_AGAIN_MS;
	else
		mtm_launcher_make_room();
}

static void
watch_worker(Peer *peer, bool connected)
{
	pid_t		pid;

	if (peer->worker == NULL || (connected && GetBackgroundWorkerPid(peer->worker, &pid) != BGWH_STOPPED))
		return;
	/* it may be waiting for a node that hangs */
	TerminateBackgroundWorker(peer->worker);
	pfree(peer->worker);
	peer->worker = NULL;
}

void
mtm_rejoin_tick(uint64 now_ms)
{
	const uint32 wanted = mtm_serves() || ready_since_ms != 0 ? nodes_with_locks() : 0;
	uint32		recent = 0;

	if (mtm_shared->node_state != ORDER_NODE_CATCHUP && now_ms > ready_since_ms + PATIENCE_MS)
		ready_since_ms = 0;
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		watch_worker(&peers[node], mtm_shared->member[node].connected);
		if (!mtm_serves() || !mtm_shared->member[node].connected)
			peers[node].recent_until_ms = now_ms + MTM_RETURN_NOTICED_MS;
		recent |= (uint32) (now_ms < peers[node].recent_until_ms) << node;
	}
	pg_atomic_write_u32(&shared->recent, recent);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (((wanted & recent) >> node & 1) && mtm_shared->member[node].connected && peers[node].worker == NULL &&
			now_ms >= peers[node].start_ms)
			start_worker(node, now_ms);
	}
}

bool
mtm_rejoin_is_ready(uint64 now_ms)
{
	if (ready_since_ms == 0)
	{
		ready_since_ms = now_ms;
		pg_atomic_write_u32(&shared->taken, 0);
		/* the members' status is published only after this call, and may not show their locks yet */
		mtm_wake_worker();
		return false;
	}
	if ((nodes_with_locks() & ~pg_atomic_read_u32(&shared->taken)) != 0)
	{
		if (now_ms < ready_since_ms + PATIENCE_MS)
			return false;
		ereport(WARNING,
				(errmsg("going online without the table locks that sessions of other nodes hold"),
				 errdetail("Conflicts with these sessions will cause serialization failures instead of waits."),
				 errhint("Check that this node has a free background worker, and can connect to all nodes, including itself.")));
	}
	ready_since_ms = 0;
	return true;
}

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u32(&shared->recent, 0);
	pg_atomic_init_u32(&shared->taken, 0);
}

void
mtm_rejoin_init(void)
{
	mtm_shared_area_add("multimaster missed table locks", sizeof(Rejoin), 0, init_memory);
}
