/*-------------------------------------------------------------------------
 *
 * sim_raft_check.c
 *		What must always hold.  Called after every step of every member.
 *
 * R1 election safety: at most one leader per term.
 * R2 log matching, and R6 no (index, term) used twice: every entry that enters
 *	  a log is looked up by (index, term); contents and the term before it must
 *	  be the same everywhere.  By induction whole logs agree.
 * R3 leader completeness: a new leader has every entry that was seen committed
 *	  in an earlier term.
 * R4 what a member calls committed is on its own disk.
 * R5 when a leader's commit index rises, a majority of its voters has that
 *	  entry on disk.
 * A configuration in force is in the log.
 * State machine safety: all members agree on what is committed at an index;
 *	  nothing that was ever committed (hence acknowledged) changes.
 *
 *-------------------------------------------------------------------------
 */
#include <string.h>

#include "sim_raft.h"

static uint64_t
print_of(const struct raft_entry *e)
{
	const unsigned char *p = e->data;
	uint64_t	h = UINT64_C(0xcbf29ce484222325) ^ e->type;

	for (uint32_t i = 0; i < e->len; i++)
		h = (h ^ p[i]) * UINT64_C(0x100000001b3);
	return h;
}

/* The slot of that entry, or the free one where it belongs */
struct known_entry *
check_known_entry(struct world *w, uint64_t index, uint64_t term)
{
	for (size_t slot = (size_t) ((index * UINT64_C(0x9E3779B97F4A7C15) +
								  term * UINT64_C(0xD1B54A32D192ED03)) >> 32);; slot++)
	{
		struct known_entry *k = &w->known[slot & (w->known_slots - 1)];

		if (k->run != w->run || (k->index == index && k->term == term))
			return k;
	}
}

/* false: something else is known under this index and term */
static bool
remember(struct world *w, uint64_t index, uint64_t term, uint64_t prev_term, uint64_t print)
{
	struct known_entry *k = check_known_entry(w, index, term);

	if (k->run == w->run)
		return k->prev_term == prev_term && k->print == print;
	if (w->n_known++ >= w->known_slots / 2)
		fail(w, "more entries than the checker can remember: use fewer steps");
	else
		*k = (struct known_entry) {
			.index = index, .term = term, .prev_term = prev_term, .print = print, .run = w->run
		};
	return true;
}

/* R2, R6.  The entries are in n's log already. */
void
check_append(struct world *w, const struct node *n, uint64_t first,
			 const struct raft_entry *entries, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
	{
		const uint64_t index = first + i;
		const uint64_t term = entries[i].term;
		const uint64_t prev_term = i > 0 ? entries[i - 1].term :
			index == 1 ? 0 : sim_disk_log_ops.term((void *) &n->disk, index - 1);
		const uint64_t print = print_of(&entries[i]);

		if (!remember(w, index, term, prev_term, print))
			fail(w, "log matching: node %d puts another entry at index %llu term %llu",
				 n->id, (unsigned long long) index, (unsigned long long) term);
	}
}

/* Number of voters of this leader's configuration that have the entry on disk */
static unsigned
on_disk_at(const struct world *w, const struct node *n, uint64_t index, uint64_t term)
{
	unsigned	count = 0;

	for (unsigned i = 0; i < n->raft.config.n; i++)
	{
		const struct node *m = &w->node[n->raft.config.member[i].id];
		struct raft_entry e;

		if (n->raft.config.member[i].kind == RAFT_LEARNER)
			continue;
		if (index < m->disk.synced.first ||
			(sim_image_get(&m->disk.synced, index, &e) && e.term == term))
			count++;
	}
	return count;
}

static void
check_leader(struct world *w, struct node *n)
{
	const struct raft *r = &n->raft;
	unsigned	voters = 0;

	if (!remember(w, 0, r->term, 0, (uint64_t) n->id))
		fail(w, "election safety: nodes %d and %d lead in term %llu",
			 (int) check_known_entry(w, 0, r->term)->print, n->id, (unsigned long long) r->term);
	if (n->seen_role != RAFT_LEADER || n->seen_term != r->term)
	{
		w->n_elections++;
		w->new_leader = true;
		for (uint64_t i = n->disk.now.first; i <= w->ledger_last && !w->restored; i++)
		{
			const struct ledger_line *line = &w->ledger[i];

			if (line->term != 0 && line->seen_in < r->term &&
				sim_disk_log_ops.term(&n->disk, i) != line->term)
			{
				fail(w, "leader completeness: node %d leads in term %llu without committed entry %llu of term %llu",
					 n->id, (unsigned long long) r->term, (unsigned long long) i,
					 (unsigned long long) line->term);
				return;
			}
		}
		n->seen_counted = r->commit;
	}
	if (r->commit > n->seen_counted)
	{
		const uint64_t term = sim_disk_log_ops.term(&n->disk, r->commit);

		for (unsigned i = 0; i < r->config.n; i++)
			voters += r->config.member[i].kind != RAFT_LEARNER;
		if (on_disk_at(w, n, r->commit, term) < voters / 2 + 1)
			fail(w, "leader %d commits %llu of term %llu, which only %u of %u voters have on disk",
				 n->id, (unsigned long long) r->commit, (unsigned long long) term,
				 on_disk_at(w, n, r->commit, term), voters);
		n->seen_counted = r->commit;
	}
}

static void
check_committed(struct world *w, struct node *n)
{
	const uint64_t commit = raft_commit(&n->raft);
	struct raft_entry e;

	if (commit < n->seen_commit)
		fail(w, "node %d takes back its commit index: %llu after %llu", n->id,
			 (unsigned long long) commit, (unsigned long long) n->seen_commit);
	for (uint64_t i = n->seen_commit + 1; i <= commit && !w->failed; i++)
	{
		struct ledger_line *line;

		if (!sim_image_get(&n->disk.synced, i, &e))
		{
			fail(w, "node %d calls %llu committed, which is not on its disk", n->id,
				 (unsigned long long) i);
			break;
		}
		while (i >= w->ledger_size)
		{
			const size_t size = w->ledger_size == 0 ? 1024 : 2 * w->ledger_size;

			w->ledger = sim_xrealloc(w->ledger, size * sizeof(*w->ledger));
			memset(w->ledger + w->ledger_size, 0, (size - w->ledger_size) * sizeof(*w->ledger));
			w->ledger_size = size;
		}
		line = &w->ledger[i];
		if (line->term == 0)
		{
			line->term = e.term;
			line->print = print_of(&e);
			line->seen_in = n->raft.term;
			if (i > w->ledger_last)
				w->ledger_last = i;
			if (e.type == RAFT_ENTRY_DATA)
				w->n_acked++;
			if (n->raft.role != RAFT_LEADER && n->raft.commit_if >= i)
				w->n_first_on_follower++;
		}
		else if (!w->restored && (line->term != e.term || line->print != print_of(&e)))
			fail(w, "state machine safety: node %d has term %llu committed at %llu, another had term %llu",
				 n->id, (unsigned long long) e.term, (unsigned long long) i,
				 (unsigned long long) line->term);
	}
	n->seen_commit = commit;
}

/*
 * What a member says must be on its disk: its term, its vote, and the entries
 * that it answers for.
 */
void
check_message(struct world *w, const struct node *n, const struct raft_msg *msg)
{
	/* A copied log may begin in a later term; then the log tells the term */
	if (msg->type != RAFT_MSG_PREVOTE && msg->type != RAFT_MSG_PREVOTE_REPLY &&
		msg->term > n->disk.term && msg->term > n->disk.synced.first_prev_term)
		fail(w, "node %d speaks of term %llu, but saved %llu", n->id,
			 (unsigned long long) msg->term, (unsigned long long) n->disk.term);
	if (msg->type == RAFT_MSG_VOTE_REPLY && msg->granted && n->disk.vote != msg->to)
		fail(w, "node %d votes for %d, but saved %d", n->id, msg->to, n->disk.vote);
	if (msg->type == RAFT_MSG_APPEND_REPLY && msg->success &&
		msg->match > sim_image_last(&n->disk.synced))
		fail(w, "node %d answers for %llu, but synced %llu", n->id,
			 (unsigned long long) msg->match, (unsigned long long) sim_image_last(&n->disk.synced));
}

/* The member has just been started */
void
check_start(struct world *w, struct node *n)
{
	n->seen_commit = n->disk.now.first - 1;
	n->seen_counted = 0;
	n->seen_role = n->raft.role;
	n->seen_term = n->raft.term;
	check_committed(w, n);
}

void
check_step(struct world *w, struct node *n)
{
	const struct raft *r = &n->raft;
	struct raft_entry e;

	if (n->state != NODE_UP || n->disk_failed)
		return;
	if (r->last_index != sim_disk_last(&n->disk) ||
		r->last_term != sim_disk_log_ops.term(&n->disk, r->last_index))
		fail(w, "node %d believes its log ends at %llu of term %llu", n->id,
			 (unsigned long long) r->last_index, (unsigned long long) r->last_term);
	if (r->config_index >= n->disk.now.first &&
		(!sim_image_get(&n->disk.now, r->config_index, &e) || e.type != RAFT_ENTRY_CONFIG))
		fail(w, "node %d goes by a configuration at %llu, where its log has none", n->id,
			 (unsigned long long) r->config_index);
	if (r->term < n->seen_term)
		fail(w, "node %d goes back to term %llu", n->id, (unsigned long long) r->term);
	if (r->role == RAFT_LEADER)
		check_leader(w, n);
	check_committed(w, n);
	restore_check(w, n);
	n->seen_role = r->role;
	n->seen_term = r->term;
}
