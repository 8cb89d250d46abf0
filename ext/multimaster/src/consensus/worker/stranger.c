/*-------------------------------------------------------------------------
 *
 * stranger.c
 *		Peers whose link is refused: unknown members, and servers that have been replaced.
 *
 * A node that is restored to a time when the cluster was smaller may have a
 * majority of the old members, by itself if it was the only one.  It refuses
 * the links of later members, so no message of Raft can reveal the fork.
 * Therefore a member that is online names its last committed entry when it
 * connects, and the refusing backend passes that on to the worker
 * (core/raft/history.c, H5).
 *
 * A node that was rebuilt on another machine has the ID of a server that may
 * start again.  That server was dropped before the ID was freed, so its log
 * lacks the entry that freed it.  Every later configuration says which entry
 * that was, and a node that has finished joining names the end of its log when
 * it connects.  The two are compared as in an election, term first, because a
 * deposed leader can have a long uncommitted tail.
 *
 * A configuration has these positions at its end, as text " ID INDEX TERM" for
 * each.  Releases before 1.8 ignore them, and omit them when they change the
 * members.  Whenever a position is missing, the caller is admitted.
 *
 * The caller's entries are sent in SQL comments, because the call must work
 * with the SQL objects of every release.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"

#include "database.h"
#include "stranger.h"

#define COMMENT_START	" /* committed "
#define COMMENT_FORMAT	COMMENT_START "%llu %llu */"
#define LAST_START		" /* last "
#define LAST_FORMAT		LAST_START "%llu %llu */"
#define FREED_FORMAT	" %d %llu %llu"

typedef struct Position
{
	unsigned long long index;
	unsigned long long term;
} Position;

typedef struct Claim
{
	int			from;			/* 0: none */
	unsigned long long index;
	unsigned long long term;
} Claim;

/* Protected by status_lock.  One is enough, since a refused peer retries. */
static Claim *received = NULL;
/* Likewise: for each ID, the entry that last freed it, or zeroes */
static Position *freed_at = NULL;

static struct log_store *own_store = NULL;
static uint64 own_commit;
static bool has_joined;

static void
init_memory(void *memory)
{
	received = memory;
	freed_at = (Position *) (received + 1);
}

void
mtm_stranger_init(void)
{
	mtm_shared_area_add("multimaster refused peer", sizeof(Claim) + (MTM_MAX_NODES + 1) * sizeof(Position), 0, init_memory);
}

const char *
mtm_stranger_comment(void)
{
	static char comment[128];
	Position	committed;
	Position	last;
	int			used = 0;

	if (own_store == NULL)
		return "";
	committed = (Position) {own_commit, log_term(own_store, own_commit)};
	last = (Position) {log_last(own_store), log_term(own_store, log_last(own_store))};
	comment[0] = '\0';
	if (mtm_shared->node_state == ORDER_NODE_ONLINE && committed.term != 0)
		used = snprintf(comment, sizeof(comment), COMMENT_FORMAT, committed.index, committed.term);
	if (has_joined && last.term != 0)
		snprintf(comment + used, sizeof(comment) - used, LAST_FORMAT, last.index, last.term);
	return comment;
}

/* ---- replaced servers ---- */

static void
parse_freed(const void *config, uint32 len, Position *freed)
{
	MtmMember	members[MTM_MAX_NODES];
	const int	n = mtm_config_parse(config, len, members);
	uint32		start = len;
	Position	position;
	char	   *text;
	int			id;
	int			used;

	memset(freed, 0, (MTM_MAX_NODES + 1) * sizeof(Position));
	if (n > 0)
		pfree(mtm_config_build(members, n, 0, &start));
	if (start >= len)
		return;
	text = pnstrdup((const char *) config + start, len - start);
	for (const char *p = text; sscanf(p, FREED_FORMAT "%n", &id, &position.index, &position.term, &used) == 3; p += used)
	{
		if (id >= 1 && id <= MTM_MAX_NODES)
			freed[id] = position;
	}
	pfree(text);
}

void
mtm_stranger_configure(const void *config, uint32 len)
{
	Assert(LWLockHeldByMeInMode(mtm_shared->status_lock, LW_EXCLUSIVE));
	parse_freed(config, len, freed_at);
}

void *
mtm_stranger_record(void *next, uint32 *len, const void *last, uint32 last_len, int id, uint64 index, uint64 term)
{
	Position	freed[MTM_MAX_NODES + 1];
	StringInfoData buf;

	parse_freed(last, last_len, freed);
	freed[id] = (Position) {index, term};
	initStringInfo(&buf);
	appendBinaryStringInfo(&buf, next, *len);
	pfree(next);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (freed[i].index != 0)
			appendStringInfo(&buf, FREED_FORMAT, i, freed[i].index, freed[i].term);
		/* No release accepts a longer configuration */
		if (buf.len <= MTM_CONFIG_MAX)
			*len = buf.len;
	}
	return buf.data;
}

bool
mtm_stranger_was_replaced(int from, const char *call)
{
	const char *comment = call ? strstr(call, LAST_START) : NULL;
	Position	last;
	Position	freed;

	Assert(from >= 1 && from <= MTM_MAX_NODES);
	if (comment == NULL || sscanf(comment, LAST_FORMAT, &last.index, &last.term) != 2)
		return false;
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	freed = freed_at[from];
	LWLockRelease(mtm_shared->status_lock);
	return last.term != freed.term ? last.term < freed.term : last.index < freed.index;
}

/* ---- unknown members ---- */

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
mtm_stranger_serve(struct order *order, struct log_store *store, bool joining)
{
	Claim		claim;
	bool		first = own_store == NULL;

	own_store = store;
	/* A referee does not record whether it is still joining */
	has_joined = !joining && mtm_has_database;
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
