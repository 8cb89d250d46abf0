/*-------------------------------------------------------------------------
 *
 * sim_model_node.c
 *		What drives struct order on a node: its log, its messages, proposals of
 *		its sessions, crash and restart.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>
#include <string.h>

#include "base/version.h"
#include "order/order_internal.h"
#include "sim_model.h"

#define PROPOSE_WINDOW	20000

/* ---- order_ops ---- */

static bool
op_save_vote(void *arg, uint64_t term, uint8_t vote)
{
	struct node *n = arg;

	n->disk.term = term;
	n->disk.vote = vote;
	return true;
}

static bool
op_log_truncate(void *arg, uint64_t from)
{
	struct node *n = arg;

	model_trace(n->w, "node %d truncates its log from %llu", n->id, (unsigned long long) from);
	if (from <= n->applied)
		model_fail(n->w, "M1: node %d truncates %llu, which is applied", n->id, (unsigned long long) from);
	sim_disk_truncate(&n->disk, from);
	return true;
}

static bool
op_log_append(void *arg, uint64_t first, const struct raft_entry *entries, unsigned count)
{
	struct node *n = arg;

	for (unsigned i = 0; i < count; i++)
	{
		struct raft_entry e = entries[i];
		void	   *copy = sim_alloc(&n->w->arena, e.len + 1);

		if (e.len > 0)
			memcpy(copy, e.data, e.len);
		e.data = copy;
		sim_disk_append(&n->disk, first + i, &e, 1);
	}
	return true;
}

static bool
op_log_entry(void *arg, uint64_t index, struct raft_entry *entry)
{
	struct node *n = arg;

	return sim_image_get(&n->disk.now, index, entry);
}

static void
op_send(void *arg, const struct wire_msg *msg)
{
	struct node *n = arg;
	struct world *w = n->w;
	size_t		size = wire_msg_size(msg);
	struct packet *p;

	if (!w->connected[n->id][msg->to])
		return;
	p = sim_xrealloc(NULL, sizeof(*p) + size);
	memset(&p->head, 0, sizeof(p->head));
	p->head.refs = 1;
	p->head.from = n->id;
	p->head.to = msg->to;
	p->len = wire_msg_encode(msg, p->bytes, size);
	if (p->len == 0)
		model_fail(w, "node %d: message of type %d cannot be encoded", n->id, msg->type);
	sim_net_send(&w->net, w->now_us, &p->head);
}

static struct txn *
session_by_number(struct node *n, uint64_t number)
{
	for (int i = 0; i < n->w->n_sessions; i++)
		if (n->session[i].number == number &&
			(n->session[i].state == TXN_PROPOSED || n->session[i].state == TXN_COMMITTING))
			return &n->session[i];
	return NULL;
}

void
node_add_orphan(struct node *n, uint64_t number)
{
	MODEL_GROW(n->orphan, n->n_orphans, n->orphans_size);
	n->orphan[n->n_orphans++] = number;
}

bool
node_take_orphan(struct node *n, uint64_t number)
{
	for (size_t i = 0; i < n->n_orphans; i++)
	{
		if (n->orphan[i] != number)
			continue;
		n->orphan[i] = n->orphan[--n->n_orphans];
		return true;
	}
	return false;
}

static bool
applier_waits_for(const struct node *n, const struct txn *t)
{
	return n->applier.state == TXN_WAITING && n->applier.waits_for == t;
}

static void
op_verdict(void *arg, uint64_t ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
	struct node *n = arg;
	struct txn *t = session_by_number(n, ticket);

	model_trace(n->w, "node %d txn %llu: %s (%d)", n->id, (unsigned long long) ticket,
				verdict == ORDER_RETRY ? "retry" : "rejected", reject != NULL ? reject->reason : 0);
	if (node_take_orphan(n, ticket))
		return;
	if (t == NULL)
		model_fail(n->w, "O2: node %d: verdict for unknown ticket %llu", n->id, (unsigned long long) ticket);
	if (reject != NULL && reject->reason == WIRE_REJECT_MALFORMED)
		model_fail(n->w, "node %d: ticket %llu was malformed", n->id, (unsigned long long) ticket);
	if (verdict == ORDER_RETRY)
	{
		t->attempt++;
		t->fragments_sent = 0;
		if (t->state == TXN_COMMITTING)
			return;				/* fragments were lost; still in the queue */
		if (!applier_waits_for(n, t))
		{
			txn_to_commit(t);
			return;
		}
	}
	txn_abort(t, "40001 certification");
}

static void
op_decided(void *arg, uint64_t index, const struct raft_entry *entry, enum order_decided what,
		   uint64_t ticket)
{
	struct node *n = arg;

	model_trace(n->w, "node %d decided %llu term %llu %s %llu", n->id, (unsigned long long) index,
				(unsigned long long) entry->term,
				what == ORDER_SKIP ? "skip" : what == ORDER_LOCAL ? "local" : "remote",
				(unsigned long long) ticket);
	ref_decided(n, index, entry);
	apply_decided(n, index, what, ticket);
}

/* M7 */
static void
op_read_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
	struct node *n = arg;

	for (int i = 0; i < n->n_strong_reads; i++)
	{
		if (n->strong_read[i].ctx != ctx)
			continue;
		if (ok && index < n->strong_read[i].acked)
			model_fail(n->w, "M7: node %d was told to read at %llu, but %llu had been acknowledged",
					   n->id, (unsigned long long) index, (unsigned long long) n->strong_read[i].acked);
		n->strong_read[i] = n->strong_read[--n->n_strong_reads];
		return;
	}
	model_fail(n->w, "M7: node %d: answer to a read that was not asked, or twice", n->id);
}

static void
op_changed(void *arg)
{
	struct node *n = arg;
	const struct raft *r = order_raft(n->order);

	model_trace(n->w, "node %d is %s in term %llu, leader %d", n->id, sim_role_name(r->role),
				(unsigned long long) r->term, r->leader);
	if (r->role == RAFT_STOPPED)
		model_fail(n->w, "node %d stopped", n->id);
}

static const struct order_ops ops = {
	.save_vote = op_save_vote,
	.log_truncate = op_log_truncate,
	.log_append = op_log_append,
	.log_entry = op_log_entry,
	.send = op_send,
	.verdict = op_verdict,
	.decided = op_decided,
	.read_done = op_read_done,
	.changed = op_changed
};

/* ---- proposals ---- */

static void
submit(struct txn *t, struct wire_entry *e, const struct cert_key *keys)
{
	struct node *n = t->node;
	size_t		size = wire_entry_size(e);
	uint8_t    *buf = sim_xrealloc(NULL, size);
	size_t		len;

	e->txid = (struct wire_txid) {.origin = n->id,.epoch = t->epoch,.number = t->number};
	e->attempt = t->attempt;
	len = wire_entry_encode(e, keys, buf, size);
	if (len == 0)
		model_fail(n->w, "node %d: entry cannot be encoded", n->id);
	order_submit(n->order, t->number, buf, len, model_now_ms(n->w));
	free(buf);
}

/* Fragment k holds change k; the transaction's entry the rest */
static void
submit_fragment(struct txn *t)
{
	struct wire_entry e = {
		.kind = WIRE_ENTRY_FRAGMENT,
		.fragment_no = t->fragments_sent,
		.len = sizeof(struct change),
		.data = &t->change[t->fragments_sent]
	};

	t->fragments_sent++;
	submit(t, &e, NULL);
}

/* As mtm_txn_settled_below(): no number below what it returns will be proposed any more */
static uint64_t
settled_below(const struct node *n)
{
	uint64_t	lowest = n->next_number + 1;

	for (int i = 0; i < n->w->n_sessions && n->w->mutation != MUTATE_SETTLED_TOO_SOON; i++)
		if (n->session[i].state != TXN_IDLE && n->session[i].number < lowest)
			lowest = n->session[i].number;
	return lowest;
}

/* As node_database.c does it: what is still in use now is settled later */
void
node_draw_line(struct node *n)
{
	n->to_draw_below = n->next_number + 1;
	n->drawn_below = settled_below(n);
	order_locks_lost(n->order, n->drawn_below);
}

static void
settle_orphans(struct node *n)
{
	if (n->drawn_below >= n->to_draw_below || settled_below(n) < n->to_draw_below)
		return;
	n->drawn_below = n->to_draw_below;
	order_locks_lost(n->order, n->drawn_below);
}

static const char *const op_name[] = {
	[OP_INSERT] = "insert",[OP_UPDATE] = "update",[OP_DELETE] = "delete",[OP_LOCK] = "lock"
};

static void
submit_txn(struct txn *t)
{
	struct world *w = t->node->w;
	struct cert_key *keys = sim_xrealloc(NULL, (t->n_keys + 1) * sizeof(*keys));
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,
		.n_fragments = t->n_fragments,
		.seen = t->node->applied,
		.n_keys = t->n_keys,
		.len = (uint32_t) ((t->n_changes - t->n_fragments) * sizeof(struct change)),
		.data = &t->change[t->n_fragments]
	};

	for (unsigned i = 0; i < t->n_keys; i++)
	{
		keys[i] = t->key[i].key;
		if (!t->key[i].captured)
			keys[i].seen = e.seen;
	}
	model_trace(w, "node %d proposes %llu attempt %u seen %llu", t->node->id,
				(unsigned long long) t->number, t->attempt, (unsigned long long) e.seen);
	for (unsigned i = 0; i < t->n_changes; i++)
		model_trace(w, "    %s table %d row %lld a %lld v %lld mode %d", op_name[t->change[i].op],
					t->change[i].table, (long long) t->change[i].id, (long long) t->change[i].a,
					(long long) t->change[i].v, t->change[i].mode);
	for (unsigned i = 0; i < t->n_keys; i++)
		model_trace(w, "    key %llx mode %d seen %llu", (unsigned long long) keys[i].hash,
					keys[i].mode, (unsigned long long) keys[i].seen);
	t->state = TXN_PROPOSED;
	t->gen++;
	t->proposed_seen = e.seen;
	if (sim_chance(&w->rng, 15))
		txn_schedule(t, sim_below(&w->rng, 15000));
	submit(t, &e, keys);
	free(keys);
}

static void
propose(struct node *n)
{
	while (n->n_queue > 0 && order_can_submit(n->order))
	{
		struct txn *t = n->queue[0];

		n->n_queue--;
		memmove(&n->queue[0], &n->queue[1], (size_t) n->n_queue * sizeof(n->queue[0]));
		if (t->fragments_sent < t->n_fragments)
		{
			n->queue[n->n_queue++] = t;
			submit_fragment(t);
			if (sim_chance(&n->w->rng, 500))
				return;			/* the rest later */
		}
		else
			submit_txn(t);
	}
}

/* The whole of a transaction's changes, from the entry and its fragments */
void
node_read_changes(struct node *n, uint64_t index, const struct raft_entry *entry, struct txn *into)
{
	struct wire_entry e;
	unsigned	found = 0;

	if (!wire_entry_decode(&e, entry->data, entry->len))
		model_fail(n->w, "index %llu cannot be decoded", (unsigned long long) index);
	for (uint64_t i = e.first_fragment; found < e.n_fragments && i < index; i++)
	{
		struct raft_entry fe;
		struct wire_entry f;
		struct change c;

		if (!sim_image_get(&n->disk.now, i, &fe))
			model_fail(n->w, "fragments of index %llu are not in the log", (unsigned long long) index);
		if (fe.type != RAFT_ENTRY_DATA || !wire_entry_decode(&f, fe.data, fe.len) ||
			f.kind != WIRE_ENTRY_FRAGMENT || f.txid.origin != e.txid.origin ||
			f.txid.epoch != e.txid.epoch || f.txid.number != e.txid.number ||
			f.attempt != e.attempt)
			continue;
		if (f.fragment_no != found)
			model_fail(n->w, "M5: fragments of index %llu are out of order", (unsigned long long) index);
		memcpy(&c, f.data, sizeof(c));
		txn_add_change(into, c);
		found++;
	}
	if (found != e.n_fragments)
		model_fail(n->w, "M5: index %llu lacks fragments", (unsigned long long) index);
	for (uint32_t at = 0; at < e.len; at += sizeof(struct change))
	{
		struct change c;

		memcpy(&c, (const uint8_t *) e.data + at, sizeof(c));
		txn_add_change(into, c);
	}
}

void
node_strong_read(struct node *n)
{
	struct world *w = n->w;

	if (n->n_strong_reads == 16)
		return;
	n->strong_read[n->n_strong_reads].ctx = ++w->next_ctx;
	n->strong_read[n->n_strong_reads++].acked = w->ref.acked;
	order_read(n->order, w->next_ctx, model_now_ms(w));
}

/* ---- the loop ---- */

static uint64_t
needed_seen(const struct node *n)
{
	uint64_t	needed = n->applied;

	for (int i = 0; i < n->w->n_sessions; i++)
	{
		const struct txn *t = &n->session[i];

		if (t->state == TXN_IDLE)
			continue;
		if (t->state == TXN_PROPOSED && t->proposed_seen < needed)
			needed = t->proposed_seen;
		for (unsigned k = 0; k < t->n_keys; k++)
			if (t->key[k].captured && t->key[k].key.seen < needed)
				needed = t->key[k].key.seen;
	}
	return needed;
}

static void
start_sync(struct node *n)
{
	struct world *w = n->w;
	uint64_t	took = sim_between(&w->rng, 100, 2000);

	if (n->syncing || n->disk.n_ops == 0)
		return;
	if (w->now_us < n->slow_disk_until_us)
		took = sim_between(&w->rng, 20000, 100000);
	n->syncing = true;
	n->sync_ops = n->disk.n_ops;
	model_push(w, took, EV_SYNC, n->id, 0, n->life, NULL);
}

static void
arm_timer(struct node *n)
{
	struct world *w = n->w;
	uint64_t	due_ms = order_next_due(n->order);
	uint64_t	now_ms = model_now_ms(w);
	uint64_t	delay_us = due_ms <= now_ms ? 100 : (due_ms - now_ms) * 1000;

	if (n->n_queue > 0 && order_can_submit(n->order))
		delay_us = 100;
	if (delay_us > 1000000)
		delay_us = 1000000;
	if (n->timer_us > w->now_us && n->timer_us <= w->now_us + delay_us)
		return;
	n->timer_us = w->now_us + delay_us;
	model_push(w, delay_us, EV_TIMER, n->id, 0, n->life, NULL);
}

void
node_pump(struct node *n)
{
	struct world *w = n->w;
	/* few entries behind is much, in a world where little happens at a time */
	struct order_local local = {
		.state = w->tell_behind && n->decided > n->applied + 3 ? ORDER_NODE_CATCHUP : ORDER_NODE_ONLINE
	};

	if (!n->up)
		return;
	settle_orphans(n);
	propose(n);
	local.applied = n->applied;
	local.durable_applied = n->flushed;
	local.needed_seen = needed_seen(n);
	order_set_local(n->order, &local);
	/* now so, now so */
	order_set_unused(n->order, n->applied % 8 >= 2);
	order_flush(n->order, model_now_ms(w));
	if (w->mutation == MUTATE_ACK_EARLY)
		order_persisted(n->order, sim_disk_last(&n->disk), model_now_ms(w));
	start_sync(n);
	apply_turn(n);
	arm_timer(n);
}

/* ---- events ---- */

/* MUTATE_OLD_TERM */
static void
take_old(struct node *n, uint8_t from, const struct wire_propose *p)
{
	struct wire_reject reject;
	uint8_t    *copy = sim_xrealloc(NULL, p->len);

	memcpy(copy, p->data, p->len);
	(void) leader_take(n->order, from, p->epoch, copy, p->len, &reject);
	free(copy);
}

static void
receive(struct node *n, const struct sim_event *ev)
{
	struct world *w = n->w;
	struct packet *p = ev->ptr;

	if (!wire_msg_decode(&w->msg, w->entries, WIRE_MAX_ENTRIES, p->bytes, p->len))
		model_fail(w, "message of type %d cannot be decoded", p->bytes[3]);
	if (w->mutation == MUTATE_OLD_TERM && w->msg.type == WIRE_PROPOSE &&
		w->msg.u.propose.term < order_raft(n->order)->term)
		take_old(n, w->msg.from, &w->msg.u.propose);
	order_receive(n->order, &w->msg, model_now_ms(w));
	if (w->msg.type == WIRE_PROPOSE && order_raft(n->order)->role == RAFT_LEADER &&
		w->msg.u.propose.term == order_raft(n->order)->term)
	{
		if (n->late != NULL)
			sim_packet_release(&n->late->head);
		p->head.refs++;
		n->late = p;
		n->late_term = w->msg.u.propose.term;
	}
}

/* A proposal whose term is over reaches a leader: it has to be passed over (O1) */
static void
receive_late(struct node *n)
{
	struct world *w = n->w;
	struct packet *p = n->late;

	if (p == NULL || order_raft(n->order)->role != RAFT_LEADER ||
		order_raft(n->order)->term <= n->late_term)
		return;
	n->late = NULL;
	if (!wire_msg_decode(&w->msg, w->entries, WIRE_MAX_ENTRIES, p->bytes, p->len))
		model_fail(w, "a proposal cannot be decoded");
	if (w->mutation == MUTATE_OLD_TERM)
		take_old(n, w->msg.from, &w->msg.u.propose);
	else
		order_receive(n->order, &w->msg, model_now_ms(w));
	sim_packet_release(&p->head);
}

static void
commit_due(struct node *n, uint64_t index)
{
	struct txn *t;

	if (index > n->decided || n->decision[index].what != ORDER_LOCAL || n->decision[index].done)
		return;
	t = n->decision[index].txn;
	if (t->state != TXN_ORDERED || t->index != index)
		return;
	if (sim_chance(&n->w->rng, 5))
		apply_hand_over(t);		/* the local commit fails */
	else
		apply_commit_local(t);
}

void
node_event(struct node *n, const struct sim_event *ev)
{
	struct world *w = n->w;

	if (!n->up)
	{
		if (ev->kind == EV_RESTART)
			node_start(n);
		return;
	}
	switch (ev->kind)
	{
		case EV_MESSAGE:
			receive(n, ev);
			break;
		case EV_TIMER:
			if (ev->number != n->life)
				break;
			receive_late(n);
			order_tick(n->order, model_now_ms(w));
			break;
		case EV_SYNC:
			if (ev->number != n->life)
				return;
			n->syncing = false;
			order_persisted(n->order, sim_disk_synced(&n->disk, n->sync_ops), model_now_ms(w));
			break;
		case EV_TXN:
			txn_event(ev->ptr, ev->number);
			break;
		case EV_COMMIT:
			commit_due(n, ev->number);
			break;
		case EV_FLUSH:
			if (ev->number != n->life)
				return;
			n->flushed = n->applied;
			model_push(w, sim_between(&w->rng, 20000, 300000), EV_FLUSH, n->id, 0, n->life, NULL);
			break;
		case EV_READ:
			if (ev->number != n->life)
				return;
			node_strong_read(n);
			model_push(w, sim_between(&w->rng, 1000, 60000), EV_READ, n->id, 0, n->life, NULL);
			break;
		default:
			break;
	}
	node_pump(n);
}

/* ---- life ---- */

/* A new life of the consensus worker, over the log as it is on disk */
static void
start_worker(struct node *n, uint64_t applied)
{
	struct world *w = n->w;
	struct order_options opt = {
		.raft = {
			.id = n->id,
			.election_timeout_ms = ELECTION_MS,
			.heartbeat_ms = HEARTBEAT_MS,
			.max_inflight_bytes = 100000,
			.max_inflight_msgs = 16,
			.max_append_bytes = 20000,
			.seed = sim_next(&w->rng),
			.log_ops = &sim_disk_log_ops,
			.log = &n->disk
		},
		.cluster = w->seed,
		.applied = applied,
		.term = n->disk.term,
		.vote = n->disk.vote,
		.certification_memory = CERT_MIN_MEMORY,
		.propose_window_bytes = PROPOSE_WINDOW,
		.product_version = MTM_PRODUCT_VERSION,
		.data = !n->referee
	};

	if (n->epoch == 0 || w->mutation != MUTATE_SAME_EPOCH)
		n->epoch++;
	opt.epoch = n->epoch;
	n->life++;
	n->syncing = false;
	n->timer_us = 0;
	n->n_orphans = 0;
	n->drawn_below = n->to_draw_below = 0;
	n->n_strong_reads = 0;
	n->order = order_create(&opt, &ops, n, model_now_ms(w));
	if (n->order == NULL)
		model_fail(w, "node %d does not start", n->id);
	if (!n->referee)
		model_push(w, 1, EV_READ, n->id, 0, n->life, NULL);
	model_push(w, 1, EV_FLUSH, n->id, 0, n->life, NULL);
	for (int other = 1; other <= w->n_nodes; other++)
		if (other != n->id)
			fault_reset_link(w, n->id, other);
}

void
node_start(struct node *n)
{
	struct world *w = n->w;

	n->up = true;
	n->paused_until_us = 0;
	n->n_queue = 0;
	db_load(n, n->flushed);
	n->decided = n->applied;
	model_trace(w, "node %d starts at applied %llu, log end %llu", n->id,
				(unsigned long long) n->applied, (unsigned long long) sim_disk_last(&n->disk));
	n->applier.node = n;
	n->applier.applier = true;
	txn_reset(&n->applier);
	start_worker(n, n->applied);
	if (!n->referee)
		txn_start_sessions(n);
	arm_timer(n);
}

/*
 * Sessions live on.  What was taken of their proposals is not known any more,
 * what is decided goes its way, and the rest is proposed in the new life.
 */
void
node_restart_worker(struct node *n)
{
	struct world *w = n->w;

	model_trace(w, "node %d: the worker restarts", n->id);
	order_free(n->order);
	sim_disk_crash(&n->disk, &w->rng);
	start_worker(n, n->decided);
	for (int i = 0; i < w->n_sessions && !n->referee; i++)
	{
		struct txn *t = &n->session[i];

		if (t->state == TXN_PROPOSED)
		{
			ref_told(w, model_gid(n->id, t->epoch, t->number), TOLD_UNKNOWN, 0);
			db_abort(t);
			t->index = 0;
			txn_committed(t);
		}
		else if (t->state != TXN_ORDERED)
		{
			t->epoch = n->epoch;
			t->attempt++;
			t->fragments_sent = 0;
		}
	}
	node_pump(n);
}

/* Power loss: what was not flushed may be gone, and every session is */
void
node_crash(struct node *n)
{
	struct world *w = n->w;

	model_trace(w, "node %d crashes at applied %llu, flushed %llu", n->id,
				(unsigned long long) n->applied, (unsigned long long) n->flushed);
	for (int i = 0; i < w->n_sessions && !n->referee; i++)
	{
		struct txn *t = &n->session[i];

		if (t->state == TXN_PROPOSED || t->state == TXN_ORDERED)
			ref_told(w, model_gid(n->id, t->epoch, t->number), TOLD_UNKNOWN, 0);
		else if (t->state != TXN_IDLE)
			ref_told(w, model_gid(n->id, t->epoch, t->number), TOLD_ERROR, 0);
		txn_reset(t);
	}
	txn_reset(&n->applier);
	n->up = false;
	order_free(n->order);
	n->order = NULL;
	sim_disk_crash(&n->disk, &w->rng);
	for (int other = 1; other <= w->n_nodes; other++)
		if (other != n->id)
			fault_reset_link(w, n->id, other);
}
