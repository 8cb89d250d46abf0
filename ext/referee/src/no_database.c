/*-------------------------------------------------------------------------
 *
 * no_database.c
 *		What a referee has in the place of a database (consensus/worker/database.h):
 *		nothing is proposed here and nothing applied.
 *
 * What is committed and on this disk counts as applied: the log is needed
 * beyond it only by others.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "consensus/worker/consensus.h"

const bool	mtm_has_database = false;

static uint64 committed;

void
mtm_database_prepare(const MtmNodeConfig *node)
{
}

void
mtm_database_restart(const MtmNodeConfig *node)
{
}

const char *
mtm_database_open(const MtmNodeConfig *node, struct log_store *store, uint64 *applied)
{
	/* only what is committed is ever trimmed */
	*applied = committed = log_first(store) - 1;
	return NULL;
}

void
mtm_database_start(uint64 applied)
{
}

uint64
mtm_database_applied(const struct order *order)
{
	return raft_commit(order_raft(order));
}

bool
mtm_database_is_quarantined(const struct order *order)
{
	return false;
}

int
mtm_database_max_lag(void)
{
	return -1;
}

int
mtm_database_lag_allowance(bool keeps_up)
{
	return 0;
}

bool
mtm_database_is_stuck(uint64 now_ms)
{
	return mtm_disk_full_ms(now_ms) > (uint64) mtm_heartbeat_recv_timeout;
}

void
mtm_database_decided(uint64 index, const struct raft_entry *entry, bool local, bool skip,
					 uint64 ticket)
{
}

void
mtm_database_verdict(uint64 ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
}

void
mtm_database_read_done(struct order *order, uint64 ctx, bool ok, uint64 index)
{
}

void
mtm_database_fence_done(uint64 ctx, bool ok, uint64 index)
{
}

void
mtm_database_lock_reply(const struct wire_locks *m)
{
}

void
mtm_database_read_lease(const struct order_lease *lease)
{
}

void
mtm_database_loan(int from, const struct wire_loan *loan)
{
}

void
mtm_database_advisory(struct order *order, int from, const struct wire_advisory *advisory)
{
}

void
mtm_database_trial(struct order *order, int from, const struct wire_trial *trial)
{
}

bool
mtm_database_group_admits(const struct wire_propose *propose)
{
	return false;
}

bool
mtm_database_group_waits(uint64 now_ms)
{
	return false;
}

void
mtm_database_end_group(void)
{
}

void
mtm_database_propose(struct order *order, uint64 now_ms, bool stopped, uint64 max_bytes)
{
}

void
mtm_database_tick(struct order *order, uint64 now_ms)
{
	order_set_unused(order, true);
}

uint64
mtm_database_next_due(void)
{
	return PG_UINT64_MAX;
}

void
mtm_database_read(struct order *order, uint64 now_ms, bool stopped)
{
}

bool
mtm_database_is_ready(void)
{
	return true;
}

void
mtm_database_lock(struct order *order, uint64 now_ms, bool stopped)
{
}

void
mtm_database_lock_alone(void)
{
}

void
mtm_database_track(const struct order *order)
{
	committed = Max(committed, raft_commit(order_raft(order)));
}

uint64
mtm_database_durable(void)
{
	return committed;
}

uint64
mtm_database_needs_log_from(void)
{
	return PG_UINT64_MAX;
}

int
mtm_database_unfinished(uint64 *first)
{
	return 0;
}

bool
mtm_database_news(void)
{
	return false;
}

void
mtm_database_local(const struct order *order, struct order_local *local)
{
	local->applied = mtm_database_applied(order);
	local->durable_applied = local->applied;
	local->needed_seen = local->applied;
}

void
mtm_database_end(void)
{
}

bool
mtm_database_end_lease(void)
{
	return false;
}

void
mtm_database_lost_majority(void)
{
}

void
mtm_database_stopped(void)
{
}
