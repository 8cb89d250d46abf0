/*-------------------------------------------------------------------------
 *
 * stranger.c
 *		Comparison of histories with a peer whose link is refused.
 *
 * A node that is restored to a time when the cluster was smaller may have a
 * majority of the old members, by itself if it was the only one.  It refuses
 * the links of later members, so no message of Raft can reveal the fork.
 * Therefore a member that is online names its last committed entry when it
 * connects, and the refusing backend passes that on to the worker
 * (core/raft/history.c, H5).
 *
 * The entry travels in an SQL comment, because the call must work with the
 * SQL objects of every release.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "stranger.h"

#define COMMENT_START	" /* committed "
#define COMMENT_FORMAT	COMMENT_START "%llu %llu */"

typedef struct Claim
{
	int			from;			/* 0: none */
	unsigned long long index;
	unsigned long long term;
} Claim;

/* Protected by status_lock.  One is enough, since a refused peer retries. */
static Claim *received = NULL;

static struct log_store *own_store = NULL;
static uint64 own_commit;

static void
init_memory(void *memory)
{
	received = memory;
}

void
mtm_stranger_init(void)
{
	mtm_shared_area_add("multimaster refused peer", sizeof(Claim), 0, init_memory);
}

const char *
mtm_stranger_comment(void)
{
	static char comment[64];
	uint64		term;

	if (own_store == NULL || mtm_shared->node_state != ORDER_NODE_ONLINE)
		return "";
	term = log_term(own_store, own_commit);
	if (term == 0)
		return "";
	snprintf(comment, sizeof(comment), COMMENT_FORMAT, (unsigned long long) own_commit, (unsigned long long) term);
	return comment;
}

void
mtm_stranger_refused(int from, const char *call)
{
	const char *comment = call ? strstr(call, COMMENT_START) : NULL;
	Claim		claim = {.from = from};

	Assert(from >= 1 && from <= MTM_MAX_NODES);
	if (comment == NULL || sscanf(comment, COMMENT_FORMAT, &claim.index, &claim.term) != 2)
		return;
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	/* Members that were dropped must not be able to stop the cluster */
	if ((mtm_shared->retired & (MTM_RETIRED_NODE(from) | MTM_RETIRED_REFEREE(from))) == 0)
		*received = claim;
	LWLockRelease(mtm_shared->status_lock);
	mtm_wake_worker();
}

void
mtm_stranger_serve(struct order *order, struct log_store *store)
{
	Claim		claim;
	bool		first = own_store == NULL;

	own_store = store;
	own_commit = raft_commit(order_raft(order));
	/* Read without the lock: the backend wakes the worker afterwards */
	if (received->from == 0)
		return;
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	claim = *received;
	received->from = 0;
	LWLockRelease(mtm_shared->status_lock);
	/* Before the worker had read its log, the backend did not know who was dropped */
	if (!first)
		order_challenge(order, (uint8_t) claim.from, claim.index, claim.term);
}
