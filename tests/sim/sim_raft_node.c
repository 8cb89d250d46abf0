/*-------------------------------------------------------------------------
 *
 * sim_raft_node.c
 *		One member's driver: does what raft.h asks of it (D1-D5), as the
 *		consensus worker does, and may be struck at any point in between.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "sim_raft.h"

#define MAX_BATCH	16

uint64_t
node_now_ms(const struct world *w, const struct node *n)
{
	return n->offset_ms + (uint64_t) ((double) w->now_us * n->rate_ppm / 1e9);
}

bool
node_runs(const struct node *n)
{
	return n->state == NODE_UP && !n->paused;
}

static void
push(struct world *w, const struct node *n, int kind, uint64_t delay_us, uint64_t number)
{
	sim_queue_push(&w->queue, (struct sim_event)
	{
		.at_us = w->now_us + delay_us, .kind = kind, .node = n->id, .other = (int) n->life,
		.number = number
	});
}

/* ---- where it may be struck ---- */

/* false: it crashed here */
static bool
survives(struct world *w, struct node *n)
{
	if (n->crash_in == 0 || --n->crash_in > 0)
		return true;
	node_crash(w, n);
	return false;
}

/* Before each write: false if it crashed or the disk failed */
static bool
disk_works(struct world *w, struct node *n)
{
	if (!survives(w, n))
		return false;
	if (n->fail_in == 0 || --n->fail_in > 0)
		return true;
	trace(w, "%d disk error", n->id);
	raft_stop(&n->raft);
	n->disk_failed = true;
	push(w, n, EV_RESTART, sim_between(&w->rng, 500, w->profile.down_us), 0);
	return false;
}

/* ---- carrying out a step ---- */

static void
send_message(struct world *w, struct node *n, const struct raft_msg *msg)
{
	struct packet *p = sim_xrealloc(NULL, sizeof(*p) + msg->n_entries * sizeof(struct raft_entry));

	p->net.refs = 1;
	p->net.from = msg->from;
	p->net.to = msg->to;
	p->msg = *msg;
	if (msg->n_entries > 0)
	{
		memcpy(p->entry, msg->entries, msg->n_entries * sizeof(struct raft_entry));
		p->msg.entries = p->entry;
	}
	if (w->trace)
		trace(w, "%d -> %d type %d term %llu prev %llu/%llu n %u commit %llu round %llu ok %d match %llu hint %llu last %llu/%llu",
			  msg->from, msg->to, msg->type, (unsigned long long) msg->term,
			  (unsigned long long) msg->prev_index, (unsigned long long) msg->prev_term,
			  msg->n_entries, (unsigned long long) msg->commit, (unsigned long long) msg->round,
			  msg->success || msg->granted, (unsigned long long) msg->match,
			  (unsigned long long) msg->hint, (unsigned long long) msg->last_index,
			  (unsigned long long) msg->last_term);
	check_message(w, n, msg);
	if (n->linked[msg->to])
		sim_net_send(&w->net, w->now_us, &p->net);
	else
		sim_packet_release(&p->net);
}

static bool
append(struct world *w, struct node *n, uint64_t first, const struct raft_entry *entries, unsigned count)
{
	if (!disk_works(w, n))
		return false;
	if (first != sim_disk_last(&n->disk) + 1)
		fail(w, "node %d appends at %llu after %llu", n->id, (unsigned long long) first,
			 (unsigned long long) sim_disk_last(&n->disk));
	sim_disk_append(&n->disk, first, entries, count);
	check_append(w, n, first, entries, count);
	if (w->trace)
		trace(w, "%d appends %llu..%llu", n->id, (unsigned long long) first,
			  (unsigned long long) first + count - 1);
	return true;
}

static bool
carry_out(struct world *w, struct node *n)
{
	const struct raft_output *out = &n->out;

	if (out->hard_state_changed)
	{
		if (!disk_works(w, n))
			return false;
		n->disk.term = out->term;
		n->disk.vote = out->vote;
		if (!survives(w, n))
			return false;
	}
	if (out->truncate_from > 0)
	{
		if (!disk_works(w, n))
			return false;
		if (w->trace)
			trace(w, "%d cuts from %llu", n->id, (unsigned long long) out->truncate_from);
		sim_disk_truncate(&n->disk, out->truncate_from);
	}
	if (out->n_append > 0 && !append(w, n, out->append_first, out->append, out->n_append))
		return false;
	for (unsigned i = 0; i < out->n_msg; i++)
	{
		if (!survives(w, n))
			return false;
		send_message(w, n, &out->msg[i]);
	}
	for (unsigned i = 0; i < out->n_read; i++)
	{
		w->n_reads++;
		if (out->read[i].ok && out->read[i].index < w->read_floor[out->read[i].ctx])
			fail(w, "node %d: read at %llu misses what was committed before it was asked: %llu",
				 n->id, (unsigned long long) out->read[i].index,
				 (unsigned long long) w->read_floor[out->read[i].ctx]);
		if (out->read[i].ok && out->read[i].index > n->raft.commit && out->read[i].index > n->raft.term_start)
			fail(w, "node %d: read at %llu, which may never be committed", n->id,
				 (unsigned long long) out->read[i].index);
	}
	if (w->trace && (out->role_changed || out->leader_changed || out->config_changed))
		trace(w, "%d is %s in term %llu, leader %d, config of %llu", n->id,
			  sim_role_name(n->raft.role), (unsigned long long) n->raft.term, n->raft.leader,
			  (unsigned long long) n->raft.config_index);
	return true;
}

/* D4 */
static bool
send_all(struct world *w, struct node *n)
{
	for (int peer = 1; peer <= (int) w->n_nodes; peer++)
	{
		struct raft_send send;
		struct raft_msg msg;

		while (raft_next_send(&n->raft, (uint8_t) peer, &send))
		{
			struct raft_entry entry[MAX_BATCH];
			unsigned	count = 0;
			uint64_t	bytes = 0;

			while (count < MAX_BATCH && send.from + count <= send.upto &&
				   sim_image_get(&n->disk.now, send.from + count, &entry[count]))
			{
				bytes += entry[count].len;
				if (count > 0 && bytes > send.max_bytes)
					break;
				count++;
			}
			if (send.from <= send.upto && count == 0)
			{
				fail(w, "node %d is asked to send %llu, which its log does not have", n->id,
					 (unsigned long long) send.from);
				return false;
			}
			raft_sent(&n->raft, &send, entry, count, &msg);
			if (!survives(w, n))
				return false;
			send_message(w, n, &msg);
		}
		if (n->raft.role == RAFT_LEADER && sim_chance(&w->rng, w->profile.awaited) &&
			raft_commit_if(&n->raft, (uint8_t) peer, n->raft.progress[peer].sent_commit + 1, &msg))
			send_message(w, n, &msg);
	}
	return true;
}

static void
arm_timer(struct world *w, struct node *n)
{
	const uint64_t due = raft_next_due(&n->raft);
	uint64_t	at;

	if (due == UINT64_MAX)
		return;
	at = due <= n->offset_ms ? 0 : (uint64_t) ((double) (due - n->offset_ms) * 1e9 / n->rate_ppm) + 1;
	if (at <= w->now_us)
		at = w->now_us + 1;
	if (at < n->timer_us)
	{
		n->timer_us = at;
		push(w, n, EV_TIMER, at - w->now_us, 0);
	}
}

/* After every call into the core */
static void
after_step(struct world *w, struct node *n)
{
	if (!carry_out(w, n) || !send_all(w, n))
		return;
	check_step(w, n);
	if (w->restored && (n->raft.diverged_from != 0 || n->out.need_rebuild))
	{
		trace(w, "%d stops for good", n->id);
		node_crash(w, n);
		n->state = NODE_ABSENT;
		return;
	}
	if (n->out.need_rebuild)
	{
		node_break(w, n);
		return;
	}
	if (!w->scripted && !n->sync_running && n->disk.n_ops > 0)
	{
		n->sync_running = true;
		push(w, n, EV_SYNCED, n->sync_us / 2 + sim_below(&w->rng, n->sync_us + 1), n->disk.n_ops);
	}
	if (!w->scripted && !n->apply_scheduled && raft_commit(&n->raft) > n->applied)
	{
		n->apply_scheduled = true;
		push(w, n, EV_APPLY, sim_between(&w->rng, 50, sim_chance(&w->rng, 20) ? 200000 : 3000), 0);
	}
	if (!w->scripted)
		arm_timer(w, n);
}

/* ---- life ---- */

void
node_start(struct world *w, struct node *n)
{
	const uint32_t timeout_ms = w->profile.timeout_ms;
	struct raft_options opt = {
		.id = (uint8_t) n->id,
		.election_timeout_ms = timeout_ms,
		.heartbeat_ms = timeout_ms / 6,
		.max_inflight_bytes = (uint32_t) sim_between(&w->rng, 100, 20000),
		.max_inflight_msgs = (uint32_t) sim_between(&w->rng, 1, 80),
		.max_append_bytes = (uint32_t) sim_between(&w->rng, 20, 2000),
		.seed = sim_next(&w->rng),
		.log_ops = &sim_disk_log_ops,
		.log = &n->disk
	};

	if (w->scripted)
	{
		opt.max_inflight_bytes = 1000000;
		opt.max_inflight_msgs = 64;
		opt.max_append_bytes = 1;	/* one entry in a message */
	}
	n->state = NODE_UP;
	n->disk_failed = false;
	n->sync_running = false;
	n->apply_scheduled = false;
	n->timer_us = UINT64_MAX;
	n->applied = n->applied_durable;
	memset(n->linked, 0, sizeof(n->linked));
	w->n_restarts++;
	if (raft_init(&n->raft, &opt, n->disk.term, n->disk.vote,
				  w->restores || sim_chance(&w->rng, 500) ? n->applied_durable : 0, node_now_ms(w, n)) != RAFT_OK)
	{
		fail(w, "node %d cannot start", n->id);
		return;
	}
	trace(w, "%d starts: term %llu vote %d log %llu..%llu", n->id, (unsigned long long) n->disk.term,
		  n->disk.vote, (unsigned long long) n->disk.now.first,
		  (unsigned long long) sim_disk_last(&n->disk));
	raft_tag_terms(&n->raft, opt.seed % 1000 < w->profile.tagging);
	check_start(w, n);
	if (w->scripted)
		return;
	arm_timer(w, n);
	for (int other = 1; other <= (int) w->n_nodes; other++)
		if (other != n->id)
			world_close_link(w, n->id, other, true);
}

static void
forget_held(struct node *n)
{
	for (size_t i = 0; i < n->n_held; i++)
		if (n->held[i].kind == EV_DELIVER)
			sim_packet_release(n->held[i].ptr);
	n->n_held = 0;
}

static uint64_t
image_last_term(const struct sim_image *im)
{
	return im->n > 0 ? im->entry[im->n - 1].term : im->first_prev_term;
}

/* Power loss or kill: what was not synced survives in part */
void
node_crash(struct world *w, struct node *n)
{
	if (n->state != NODE_UP)
		return;
	trace(w, "%d crashes", n->id);
	n->state = NODE_DOWN;
	n->paused = false;
	n->crash_in = 0;
	n->fail_in = 0;
	n->life++;
	n->raft.role = RAFT_STOPPED;
	forget_held(n);
	sim_disk_crash(&n->disk, &w->rng);
	n->applied_durable = sim_between(&w->rng, n->applied_durable,
									 n->applied < sim_disk_last(&n->disk) ? n->applied : sim_disk_last(&n->disk));
	world_close_links(w, n->id, !sim_chance(&w->rng, w->profile.unnoticed));
	if (!w->scripted)
		push(w, n, EV_RESTART, sim_between(&w->rng, 500, w->healed ? 50000 : w->profile.down_us), 0);
}

/* Its log is damaged, or ends before the leader's begins */
void
node_break(struct world *w, struct node *n)
{
	n->lost_index = sim_image_last(&n->disk.synced);
	n->lost_term = image_last_term(&n->disk.synced);
	node_crash(w, n);
	n->state = NODE_BROKEN;
	trace(w, "%d needs a copy, had %llu of term %llu", n->id, (unsigned long long) n->lost_index,
		  (unsigned long long) n->lost_term);
}

/*
 * Copy the member that is furthest.  The copy must be at least as complete as
 * what was lost, or an entry that this member has acknowledged might no longer
 * be on a majority's disks.  false: there is none.
 */
bool
node_rebuild(struct world *w, struct node *n)
{
	struct node *from = NULL;
	struct raft_config config;
	uint64_t	config_index;
	uint64_t	base_term = 0;

	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		struct node *m = &w->node[id];
		const uint64_t term = m->applied == 0 ? 0 : sim_disk_log_ops.term(&m->disk, m->applied);

		if (m != n && m->state == NODE_UP &&
			(term > n->lost_term || (term == n->lost_term && m->applied >= n->lost_index)) &&
			(from == NULL || m->applied > from->applied))
		{
			from = m;
			base_term = term;
		}
	}
	if (from == NULL)
		return false;
	sim_disk_log_ops.config_at(&from->disk, from->applied, &config, &config_index);
	trace(w, "%d copies %d at %llu", n->id, from->id, (unsigned long long) from->applied);
	sim_disk_init(&n->disk, from->applied, base_term, &config, config_index);
	n->applied_durable = from->applied;
	w->n_rebuilds++;
	node_start(w, n);
	return true;
}

/* ---- events ---- */

void
node_timer(struct world *w, struct node *n)
{
	if (n->timer_us <= w->now_us)
		n->timer_us = UINT64_MAX;
	raft_tick(&n->raft, node_now_ms(w, n), &n->out);
	after_step(w, n);
}

void
node_receive(struct world *w, struct node *n, struct packet *p)
{
	raft_recv(&n->raft, &p->msg, node_now_ms(w, n), &n->out);
	after_step(w, n);
}

void
node_sync(struct world *w, struct node *n, uint64_t n_ops)
{
	uint64_t	durable;

	n->sync_running = false;
	if (n->disk_failed || !disk_works(w, n))
		return;
	durable = sim_disk_synced(&n->disk, (size_t) n_ops);
	if (!survives(w, n))
		return;
	if (w->trace)
		trace(w, "%d synced to %llu", n->id, (unsigned long long) durable);
	raft_persisted(&n->raft, durable, node_now_ms(w, n), &n->out);
	after_step(w, n);
}

void
node_apply(struct world *w, struct node *n)
{
	const uint64_t commit = raft_commit(&n->raft);

	n->apply_scheduled = false;
	if (n->disk_failed)
		return;
	if (commit > n->applied)
		n->applied = sim_between(&w->rng, n->applied + 1, commit);
	if (sim_chance(&w->rng, 300))
		n->applied_durable = sim_between(&w->rng, n->applied_durable, n->applied);
	if (w->profile.trims && sim_chance(&w->rng, 30))
		sim_disk_trim(&n->disk, sim_between(&w->rng, 0, n->applied_durable) + 1);
	if (commit > n->applied)
	{
		n->apply_scheduled = true;
		push(w, n, EV_APPLY, sim_between(&w->rng, 50, 3000), 0);
	}
}

void
node_link_up(struct world *w, struct node *n, int other)
{
	if (n->linked[other])
		node_link_down(w, n, other);
	if (!node_runs(n))
		return;
	n->linked[other] = true;
	raft_peer_up(&n->raft, (uint8_t) other, node_now_ms(w, n), &n->out);
	after_step(w, n);
}

void
node_link_down(struct world *w, struct node *n, int other)
{
	if (!n->linked[other])
		return;
	n->linked[other] = false;
	trace(w, "%d sees the link to %d close", n->id, other);
	raft_peer_down(&n->raft, (uint8_t) other, node_now_ms(w, n), &n->out);
	after_step(w, n);
}

bool
node_propose(struct world *w, struct node *n, unsigned count)
{
	struct raft_entry entry[MAX_BATCH];
	uint64_t	first;

	for (unsigned i = 0; i < count; i++)
	{
		const uint32_t len = (uint32_t) sim_between(&w->rng, 8, 64);
		unsigned char *data = sim_alloc(&w->arena, len);
		const uint64_t id = w->next_id++;

		memset(data, 0, len);
		memcpy(data, &id, sizeof(id));
		entry[i] = (struct raft_entry) {.type = RAFT_ENTRY_DATA, .len = len, .data = data};
	}
	if (raft_propose(&n->raft, entry, count, node_now_ms(w, n), &first, &n->out) != RAFT_OK)
		return false;
	if (append(w, n, first, entry, count))
		after_step(w, n);
	return true;
}

bool
node_change(struct world *w, struct node *n, const struct raft_config *config)
{
	const size_t size = 1 + 2 * RAFT_MAX_MEMBERS;
	unsigned char *data = sim_alloc(&w->arena, size);
	struct raft_entry entry = {.type = RAFT_ENTRY_CONFIG, .data = data};
	uint64_t	index;

	entry.len = (uint32_t) raft_config_encode(config, data, size);
	if (raft_change(&n->raft, &entry, node_now_ms(w, n), &index, &n->out) != RAFT_OK)
		return false;
	w->n_changes++;
	if (append(w, n, index, &entry, 1))
		after_step(w, n);
	return true;
}

enum raft_error
node_transfer(struct world *w, struct node *n, int to)
{
	const enum raft_error error = raft_transfer(&n->raft, (uint8_t) to, node_now_ms(w, n), &n->out);

	if (error == RAFT_OK)
		w->n_transfers++;
	after_step(w, n);
	return error;
}

void
node_read(struct world *w, struct node *n)
{
	const size_t ctx = w->read_size++;

	if ((ctx & (ctx - 1)) == 0)
		w->read_floor = sim_xrealloc(w->read_floor, (ctx == 0 ? 1 : 2 * ctx) * sizeof(*w->read_floor));
	w->read_floor[ctx] = w->restored ? 0 : w->ledger_last;
	/* What was really committed must not stop a leader, even a deposed one */
	if (w->read_floor[ctx] > 0)
		raft_history_challenge(&n->raft, SIM_MAX_NODES, w->ledger_last, w->ledger[w->ledger_last].term);
	/* Whoever is in its term could have asked just now */
	for (int id = 1; id <= (int) w->n_nodes; id++)
	{
		const struct node *asker = &w->node[id];
		uint64_t	index;

		if (asker != n && asker->state == NODE_UP && asker->raft.term == n->raft.term &&
			raft_read_for(&n->raft, (uint8_t) id, &index) && index < w->read_floor[ctx])
			fail(w, "node %d: read of node %d at %llu misses what was committed: %llu", n->id, id,
				 (unsigned long long) index, (unsigned long long) w->ledger_last);
	}
	raft_read(&n->raft, ctx, node_now_ms(w, n), &n->out);
	after_step(w, n);
}
