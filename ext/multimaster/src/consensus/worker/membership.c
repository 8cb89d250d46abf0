/*-------------------------------------------------------------------------
 *
 * membership.c
 *		A backend asks the consensus worker to change the membership.
 *
 * The request lies in shared memory, protected by status_lock.  Its number
 * tells the backend whether the answer is its own: a backend that was ended
 * while it waited leaves nothing behind that would have to be cleaned up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "storage/latch.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "membership.h"
#include "stranger.h"

#define POLL_MS		10
/* how often a leader looks for what it has to tell the cluster */
#define OWN_ADDRESSES_MS	200

typedef struct ChangeRequest
{
	uint64		asked;			/* number of the newest request */
	uint64		answered;		/* number of the newest answer */
	int			id;
	int			kind;
	char		conninfo[MTM_CONNINFO_MAX];
	MtmChangeResult result;
	uint64		index;
	MtmLogBase	base;
} ChangeRequest;

static ChangeRequest *request = NULL;

static void
init_memory(void *memory)
{
	request = memory;
}

void
mtm_membership_init(void)
{
	mtm_shared_area_add("multimaster change of members", sizeof(ChangeRequest), 0, init_memory);
}

MtmChangeResult
mtm_change_member(int id, int kind, const char *conninfo, uint64 *index, MtmLogBase *base)
{
	ChangeRequest *r = request;
	uint64		number;

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	number = ++r->asked;
	r->id = id;
	r->kind = kind;
	strlcpy(r->conninfo, conninfo, sizeof(r->conninfo));
	LWLockRelease(mtm_shared->status_lock);
	mtm_wake_worker();

	for (;;)
	{
		MtmChangeResult result = MTM_CHANGE_OVERTAKEN;
		bool		over;

		LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
		over = r->answered >= number || r->asked != number;
		if (r->answered == number && r->asked == number)
		{
			result = r->result;
			*index = r->index;
			if (base)
				*base = r->base;
		}
		LWLockRelease(mtm_shared->status_lock);
		if (over)
			return result;
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/* ---- consensus worker ---- */

static bool
find_base(struct order *order, struct log_store *store, bool whole, MtmLogBase *base)
{
	uint64		needed = whole ? 0 : Min(order_needed_from(order), raft_commit(order_raft(order)) + 1);
	const void *config;
	uint32		len;
	uint64_t	config_index;

	base->index = Max(needed, log_first(store)) - 1;
	base->term = log_term(store, base->index);
	if (!log_config_at(store, base->index, &config, &len, &config_index) ||
		len > sizeof(base->config))
		return false;
	base->config_len = len;
	memcpy(base->config, config, len);
	return true;
}

/* false: it can't be changed so */
static bool
edit_members(MtmMember *members, int *n, uint32 *retired, const ChangeRequest *r)
{
	uint32		was = MTM_RETIRED_NODE(r->id) | MTM_RETIRED_REFEREE(r->id);
	int			at = 0;
	bool		is_new;

	while (at < *n && members[at].id != r->id)
		at++;
	is_new = (at == *n);
	if (r->kind == MTM_CHANGE_FREE)
	{
		*retired &= ~was;
		return is_new;
	}
	if (r->kind == 0 || r->kind == MTM_CHANGE_UNUSED)
	{
		if (is_new || (r->kind == MTM_CHANGE_UNUSED && members[at].kind != RAFT_LEARNER))
			return false;
		if (r->kind == 0)
			*retired |= members[at].referee ? MTM_RETIRED_REFEREE(r->id) : MTM_RETIRED_NODE(r->id);
		memmove(&members[at], &members[at + 1], sizeof(MtmMember) * (*n - at - 1));
		(*n)--;
		return true;
	}

	if (is_new && *n == MTM_MAX_NODES)
		return false;
	switch (r->kind)
	{
		case RAFT_VOTER:
			if (is_new || members[at].referee)
				return false;
			break;
		case MTM_CHANGE_NEWCOMER:
			if (is_new ? (*retired & was) != 0 :
				members[at].referee || members[at].kind != RAFT_LEARNER ||
				strcmp(members[at].conninfo, r->conninfo) != 0)
				return false;
			break;
		case MTM_CHANGE_ADDRESS:
			if (is_new || members[at].referee || members[at].kind != RAFT_LEARNER)
				return false;
			break;
		default:
			if (is_new ? (*retired & MTM_RETIRED_NODE(r->id)) != 0 : !members[at].referee)
				return false;
			break;
	}
	if (is_new)
		(*n)++;
	members[at].id = r->id;
	members[at].kind = r->kind == MTM_CHANGE_NEWCOMER || r->kind == MTM_CHANGE_ADDRESS ? RAFT_LEARNER : r->kind;
	members[at].referee = (r->kind == RAFT_LEARNER || r->kind == RAFT_REFEREE);
	strlcpy(members[at].conninfo, r->conninfo, sizeof(members[at].conninfo));
	return true;
}

static MtmChangeResult
change(struct order *order, struct log_store *store, const ChangeRequest *r, MtmLogBase *base,
	   uint64 *index, uint64 now_ms)
{
	MtmMember	members[MTM_MAX_NODES + 1];
	const void *config;
	uint32		len;
	uint64_t	config_index;
	uint32		retired;
	void	   *next;
	uint32		next_len;
	int			n;

	if (r->kind == MTM_CHANGE_LOOK)
	{
		base->index = log_last(store);
		base->term = log_term(store, base->index);
		return MTM_CHANGE_DONE;
	}

	/*
	 * Who asked has seen to it, but this node may have been elected since.  Were it
	 * to crash with its removal in no other log, it would neither stand nor vote.
	 */
	if (r->kind == 0 && r->id == order_raft(order)->opt.id && order_raft(order)->role == RAFT_LEADER)
		return MTM_CHANGE_LEADS;
	if (!log_config_at(store, log_last(store), &config, &len, &config_index))
		return MTM_CHANGE_INVALID;
	n = mtm_config_parse(config, len, members);
	retired = mtm_config_retired(config, len);
	if (n < 0 || !edit_members(members, &n, &retired, r) ||
		!find_base(order, store, r->kind == MTM_CHANGE_NEWCOMER, base))
		return MTM_CHANGE_INVALID;

	*index = log_last(store) + 1;
	next = mtm_config_build(members, n, retired, &next_len);
	next = mtm_stranger_record(next, &next_len, config, len, r->kind == MTM_CHANGE_FREE ? r->id : 0, *index, order_raft(order)->term);
	switch (order_change(order, next, next_len, now_ms))
	{
		case RAFT_OK:
			return MTM_CHANGE_DONE;
		case RAFT_NOT_LEADER:
			return MTM_CHANGE_NOT_LEADER;
		case RAFT_BUSY:
		case RAFT_TRANSFERRING:
			return MTM_CHANGE_BUSY;
		default:
			return MTM_CHANGE_INVALID;
	}
}

/*
 * What this node was told alone while there was no majority: a leader puts it into
 * the log, one after the other.
 */
static void
log_own_addresses(struct order *order, struct log_store *store, uint64 now_ms)
{
	static uint64 due_ms = 0;
	static ChangeRequest r;
	const struct raft *raft = order_raft(order);
	const char *conninfo;
	uint64		index;

	if (now_ms < due_ms)
		return;
	due_ms = now_ms + OWN_ADDRESSES_MS;
	if (mtm_shared->config_index <= raft_commit(raft))
		mtm_own_addresses_settle();
	if (raft->role != RAFT_LEADER || !mtm_own_addresses_next(&r.id, &conninfo) ||
		mtm_shared->member[r.id].kind == RAFT_LEARNER)
		return;
	r.kind = mtm_shared->member[r.id].kind;
	strlcpy(r.conninfo, conninfo, sizeof(r.conninfo));
	if (change(order, store, &r, &r.base, &index, now_ms) == MTM_CHANGE_DONE)
		ereport(LOG,
				(errmsg("telling the cluster the new connection string of node %d", r.id)));
}

void
mtm_membership_serve(struct order *order, struct log_store *store, uint64 now_ms)
{
	static ChangeRequest r;
	ChangeRequest *shared = request;
	MtmChangeResult result;

	log_own_addresses(order, store, now_ms);
	/* without lock: whoever asks wakes us afterwards */
	if (shared->asked == shared->answered)
		return;
	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	r = *shared;
	LWLockRelease(mtm_shared->status_lock);

	result = change(order, store, &r, &r.base, &r.index, now_ms);

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	shared->result = result;
	shared->index = r.index;
	shared->base = r.base;
	shared->answered = r.asked;
	LWLockRelease(mtm_shared->status_lock);
}
