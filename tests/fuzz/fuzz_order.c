/*-------------------------------------------------------------------------
 *
 * fuzz_order.c
 *		A member must survive whatever well-formed messages say.
 *
 * An input is a script: each step is an event for one member (of a cluster of
 * three voters and a learner), with fields near what would make sense, so that
 * elections are won, entries taken and commits reached, or far from it.  All
 * frames go through the codec.
 *
 * Besides the sanitizers' checks: the log has no gap, what was decided is on
 * disk and is never cut off or decided twice, a vote is never changed, a
 * ticket gets one answer, and everything the member sends can be encoded.
 * (Who forges messages can break agreement between members; not these.)
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/version.h"
#include "fuzz.h"
#include "order/order.h"
#include "wire_samples.h"

#define ME				1
#define CLUSTER			UINT64_C(0x1122334455667788)
#define EPOCH			5
#define MAX_LOG			2000
#define MAX_TICKETS		256
#define MAX_STEPS		1000
#define MAX_FRAME		8192

enum ticket_state
{
	UNUSED,
	SUBMITTED,
	MAY_RETRY,
	ANSWERED
};

struct member
{
	struct order *order;
	uint64_t	now_ms;
	const uint8_t *script;
	const uint8_t *end;

	struct raft_entry log[MAX_LOG + 1];	/* by index */
	uint64_t	first;
	uint64_t	last;
	uint64_t	durable;
	uint64_t	decided;
	uint8_t    *read_copy;		/* what log_entry() gave out last */
	uint64_t	term;
	uint8_t		vote;
	bool		disk_fails;

	enum ticket_state ticket[MAX_TICKETS];
	uint32_t	attempt[MAX_TICKETS];
	unsigned	n_tickets;
};

static const struct raft_config initial_config = {
	.n = 4,
	.member = {{1, RAFT_VOTER}, {2, RAFT_VOTER}, {3, RAFT_VOTER}, {4, RAFT_LEARNER}}
};

static void
demand(bool condition, const char *what)
{
	if (condition)
		return;
	fprintf(stderr, "property violated: %s\n", what);
	abort();
}

static void *
copy_of(const void *data, size_t len)
{
	void	   *copy = malloc(len > 0 ? len : 1);

	if (copy == NULL)
		exit(2);
	if (len > 0)
		memcpy(copy, data, len);
	return copy;
}

/* ---- the script ---- */

static uint8_t
take(struct member *m)
{
	return m->script < m->end ? *m->script++ : 0;
}

/* Something near base, seldom an extreme */
static uint64_t
take_near(struct member *m, uint64_t base)
{
	uint8_t		v = take(m);

	if (v < 192)
		return base;
	if (v < 240)
		return base + v % 8 - 3;
	switch (v % 8)
	{
		case 0:
			return 0;
		case 1:
			return UINT64_MAX;
		case 2:
			return UINT64_MAX / 4;
		case 3:
			return 1;
		default:
			return take(m);
	}
}

static uint8_t
take_peer(struct member *m)
{
	uint8_t		v = take(m);

	return v < 250 ? (uint8_t) (2 + v % 3) : (uint8_t) (v % (RAFT_MAX_MEMBERS + 1));
}

/* ---- log and disk ---- */

static void
drop_read_copy(struct member *m)
{
	free(m->read_copy);
	m->read_copy = NULL;
}

static uint64_t
log_term(void *log, uint64_t index)
{
	struct member *m = log;

	return index + 1 < m->first || index > m->last ? 0 : m->log[index].term;
}

static uint64_t
log_first(void *log)
{
	return ((struct member *) log)->first;
}

static uint64_t
log_last(void *log)
{
	return ((struct member *) log)->last;
}

static bool
log_config_at(void *log, uint64_t index, struct raft_config *config, uint64_t *config_index)
{
	struct member *m = log;

	for (uint64_t i = index; i >= 1; i--)
	{
		if (i <= m->last && m->log[i].type == RAFT_ENTRY_CONFIG)
		{
			*config_index = i;
			return raft_config_decode(config, m->log[i].data, m->log[i].len) > 0;
		}
	}
	*config = initial_config;
	*config_index = 0;
	return true;
}

static const struct raft_log_ops log_ops = {log_term, log_first, log_last, log_config_at};

static bool
op_save_vote(void *arg, uint64_t term, uint8_t vote)
{
	struct member *m = arg;

	demand(term >= m->term, "terms go up");
	demand(term > m->term || m->vote == 0 || vote == m->vote, "one vote in a term");
	if (m->disk_fails)
		return false;
	m->term = term;
	m->vote = vote;
	return true;
}

static bool
op_log_truncate(void *arg, uint64_t from)
{
	struct member *m = arg;

	drop_read_copy(m);
	demand(from >= m->first && from <= m->last, "cuts what is there");
	demand(from > m->decided, "what was decided stays");
	if (m->disk_fails)
		return false;
	for (; m->last >= from; m->last--)
		free((void *) m->log[m->last].data);
	if (m->durable > m->last)
		m->durable = m->last;
	return true;
}

static bool
op_log_append(void *arg, uint64_t first, const struct raft_entry *entries, unsigned n)
{
	struct member *m = arg;

	drop_read_copy(m);
	demand(first == m->last + 1, "no gap in the log");
	if (m->disk_fails || m->last + n > MAX_LOG)
		return false;
	for (unsigned i = 0; i < n; i++)
	{
		demand(entries[i].term >= 1 && entries[i].term <= m->term, "no term from the future");
		m->log[++m->last] = entries[i];
		m->log[m->last].data = copy_of(entries[i].data, entries[i].len);
	}
	return true;
}

static bool
op_log_entry(void *arg, uint64_t index, struct raft_entry *entry)
{
	struct member *m = arg;

	drop_read_copy(m);
	if (index < m->first || index > m->last)
		return false;
	*entry = m->log[index];
	entry->data = m->read_copy = copy_of(entry->data, entry->len);
	return true;
}

/* ---- other callbacks ---- */

static void
op_send(void *arg, const struct wire_msg *msg)
{
	size_t		size = wire_msg_size(msg);
	uint8_t    *frame = malloc(size);

	if (frame == NULL)
		exit(2);
	demand(msg->from == ME && msg->to != ME, "messages go to others");
	demand(wire_msg_encode(msg, frame, size) > 0, "messages can be encoded");
	free(frame);
}

static void
op_verdict(void *arg, uint64_t ticket, enum order_verdict verdict, const struct wire_reject *reject)
{
	struct member *m = arg;

	demand(ticket >= 1 && ticket <= m->n_tickets && m->ticket[ticket - 1] == SUBMITTED,
		   "one answer for a ticket");
	m->ticket[ticket - 1] = verdict == ORDER_RETRY ? MAY_RETRY : ANSWERED;
}

static void
op_decided(void *arg, uint64_t index, const struct raft_entry *entry,
		   enum order_decided what, uint64_t ticket)
{
	struct member *m = arg;

	demand(index == m->decided + 1, "decided in order");
	demand(index <= m->durable, "decided is on disk");
	demand(entry->term == m->log[index].term && entry->len == m->log[index].len, "decided is in the log");
	m->decided = index;
	if (what != ORDER_LOCAL)
		return;
	demand(ticket >= 1 && ticket <= m->n_tickets && m->ticket[ticket - 1] == SUBMITTED,
		   "decided as local once");
	m->ticket[ticket - 1] = ANSWERED;
}

static void
op_read_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
}

static void
op_fence_done(void *arg, uint64_t ctx, bool ok, uint64_t index)
{
}

static void
op_changed(void *arg)
{
}

static const struct order_ops ops = {
	op_save_vote, op_log_truncate, op_log_append, op_log_entry, op_send,
	op_verdict, op_decided, op_read_done, op_fence_done, op_changed, NULL, NULL, NULL
};

/* ---- events ---- */

/* A log entry as some origin would write it, or a few bytes */
static size_t
make_entry(struct member *m, uint8_t origin, uint64_t number, uint32_t attempt,
		   uint8_t *buf, size_t size)
{
	const struct raft *raft = order_raft(m->order);
	uint8_t		v = take(m);
	struct cert_key keys[4];
	struct wire_entry e = {
		.kind = v < 160 ? WIRE_ENTRY_TXN : v < 210 ? WIRE_ENTRY_FRAGMENT : WIRE_ENTRY_EPOCH,
		.txid = {.origin = origin,.epoch = EPOCH,.number = number},
		.attempt = attempt,.len = take(m) % 40,.data = "an entry's changes do not matter to the core"
	};

	if (v == 255)
	{
		for (size_t i = 0; i < 30; i++)
			buf[i] = take(m);
		return take(m) % 30;
	}
	if (origin != ME)
		e.txid.epoch = (uint32_t) take_near(m, EPOCH);
	if (e.kind == WIRE_ENTRY_FRAGMENT)
		e.fragment_no = (uint32_t) take_near(m, 0);
	if (e.kind == WIRE_ENTRY_TXN)
	{
		e.seen = take_near(m, raft->commit);
		e.n_fragments = v % 8 == 0 ? 1 : 0;
		e.n_keys = take(m) % 5;
		for (uint32_t i = 0; i < e.n_keys; i++)
		{
			keys[i].hash = take(m) % 6;
			keys[i].mode = take(m) % 4;
			keys[i].seen = take_near(m, e.seen);
		}
	}
	return wire_entry_encode(&e, keys, buf, size);
}

static void
fill_append(struct member *m, struct wire_msg *msg, struct raft_entry *entries,
			uint8_t data[][512])
{
	const struct raft *raft = order_raft(m->order);
	struct raft_msg *r = &msg->u.raft;
	uint64_t	back = take(m);

	/* mostly at the end of the log, else somewhat before */
	r->prev_index = take_near(m, back < 128 || m->last < back % 8 ? m->last : m->last - back % 8);
	r->prev_term = take_near(m, r->prev_index <= m->last ? log_term(m, r->prev_index) : 1);
	r->commit = take_near(m, r->prev_index);
	r->round = take_near(m, 3);
	r->n_entries = take(m) % 5;
	r->entries = entries;
	for (unsigned i = 0; i < r->n_entries; i++)
	{
		entries[i].term = take_near(m, raft->term);
		entries[i].type = take(m) % 8 == 0 ? take(m) % 3 : RAFT_ENTRY_DATA;
		if (entries[i].type == RAFT_ENTRY_CONFIG)
		{
			struct raft_config config = initial_config;

			config.n -= take(m) % 2;
			config.member[take(m) % 4].kind = (uint8_t) (1 + take(m) % 3);
			entries[i].len = (uint32_t) raft_config_encode(&config, data[i], 512);
		}
		else
			entries[i].len = (uint32_t) make_entry(m, (uint8_t) (1 + take(m) % 4),
												   take(m) % 8, 1, data[i], 512);
		entries[i].data = data[i];
	}
}

static void
fill_raft(struct member *m, struct wire_msg *msg, struct raft_entry *entries, uint8_t data[][512])
{
	const struct raft *raft = order_raft(m->order);
	struct raft_msg *r = &msg->u.raft;

	r->term = take_near(m, raft->term > 0 ? raft->term : 1);
	switch (msg->type)
	{
		case RAFT_MSG_PREVOTE:
		case RAFT_MSG_VOTE:
			r->term = take_near(m, raft->term + 1);
			r->last_index = take_near(m, raft->last_index);
			r->last_term = take_near(m, raft->last_term);
			r->transfer = take(m) % 4 == 0;
			break;
		case RAFT_MSG_PREVOTE_REPLY:
			r->granted = take(m) % 8 != 0;
			r->term = take_near(m, r->granted ? raft->term + 1 : raft->term);
			break;
		case RAFT_MSG_VOTE_REPLY:
			r->granted = take(m) % 8 != 0;
			break;
		case RAFT_MSG_APPEND:
			fill_append(m, msg, entries, data);
			break;
		case RAFT_MSG_APPEND_REPLY:
			r->round = take_near(m, raft->round);
			r->success = take(m) % 4 != 0;
			r->match = take_near(m, raft->last_index);
			r->hint = take_near(m, raft->last_index / 2);
			break;
		case RAFT_MSG_REBUILD:
			r->first_index = take_near(m, raft->last_index);
			break;
		case RAFT_MSG_COMMIT_IF:
			r->commit = take_near(m, raft->last_index);
			break;
	}
}

static void
fill_ack(struct member *m, struct wire_propose_ack *a)
{
	a->term = take_near(m, order_raft(m->order)->term);
	a->epoch = (uint32_t) take_near(m, EPOCH);
	a->seq = take_near(m, take(m) % 16);
	a->n_rejects = take(m) % 4;
	for (uint32_t i = 0; i < a->n_rejects; i++)
	{
		a->reject[i].seq = take_near(m, 1 + take(m) % 16);
		a->reject[i].reason = (uint8_t) (1 + take(m) % 4);
		a->reject[i].index = take_near(m, m->last);
	}
}

static void
receive(struct member *m, uint8_t type)
{
	static struct wire_msg msg,
				decoded;
	static uint8_t frame[MAX_FRAME];
	uint8_t		data[4][512];
	struct raft_entry entries[4],
				decoded_entries[4];
	size_t		len;
	uint8_t    *copy;

	memset(&msg, 0, sizeof(msg));
	msg.type = type;
	msg.from = take_peer(m);
	msg.to = ME;
	msg.cluster = CLUSTER;
	switch (type)
	{
		case WIRE_PROPOSE:
			msg.u.propose.term = take_near(m, order_raft(m->order)->term);
			msg.u.propose.epoch = (uint32_t) take_near(m, EPOCH);
			msg.u.propose.seq = take_near(m, 1 + take(m) % 8);
			msg.u.propose.acked_seq = take_near(m, 0);
			msg.u.propose.len = (uint32_t) make_entry(m, msg.from, take(m) % 8,
													  take(m) % 3, data[0], 512);
			msg.u.propose.data = data[0];
			break;
		case WIRE_PROPOSE_ACK:
			fill_ack(m, &msg.u.propose_ack);
			break;
		case WIRE_READ:
		case WIRE_READ_REPLY:
			msg.u.read.term = take_near(m, order_raft(m->order)->term);
			msg.u.read.ctx = take_near(m, take(m) % 8);
			msg.u.read.ok = type == WIRE_READ_REPLY && take(m) % 2 == 0;
			msg.u.read.index = type == WIRE_READ_REPLY ? take_near(m, m->last) : 0;
			break;
		case WIRE_STATUS:
			msg.u.status.product_version = MTM_PRODUCT_VERSION;
			msg.u.status.state = take(m) % 8;
			msg.u.status.epoch = (uint32_t) take_near(m, EPOCH);
			msg.u.status.applied = take_near(m, m->decided);
			msg.u.status.durable_applied = take_near(m, m->decided);
			msg.u.status.log_last = take_near(m, m->last);
			msg.u.status.needed_seen = take_near(m, m->decided);
			break;
		case WIRE_HELLO:
			msg.u.hello.epoch = (uint32_t) take_near(m, EPOCH);
			msg.u.hello.product_version = take(m) % 4 == 0 ? 0 : MTM_PRODUCT_VERSION;
			break;
		case WIRE_LOCKS:
			msg.u.locks.term = take_near(m, order_raft(m->order)->term);
			msg.u.locks.stream = take(m) % 4;
			msg.u.locks.seq = take(m) % 3;
			msg.u.locks.n = take(m) % 8;
			for (struct wire_lock *r = msg.u.locks.record; r < msg.u.locks.record + msg.u.locks.n; r++)
			{
				r->what = WIRE_LOCK_ASK + take(m) % WIRE_LOCK_PING;
				r->mode = take(m) % 4;
				r->flags = take(m);
				r->owner = take(m) % 4;
				r->ticket = take(m) % 4;
				r->space = take(m) % 4;
				r->value = take(m) % 8;
			}
			break;
		case WIRE_FENCE:
		case WIRE_ROW_FENCE:
			msg.u.fence.term = take_near(m, order_raft(m->order)->term);
			msg.u.fence.holder = take(m) % 4;
			msg.u.fence.timeout_ms = take(m) * 4u;
			msg.u.fence.mode = take(m) % 4;
			msg.u.fence.n_keys = take(m) % 4;
			for (uint32_t k = 0; k < msg.u.fence.n_keys; k++)
				msg.u.fence.key[k] = take(m) % 8;
			break;
		case WIRE_TRIAL:
			msg.u.trial.what = WIRE_TRIAL_ASK;
			msg.u.trial.txid.origin = 1;
			break;
		case WIRE_FENCE_REPLY:
			msg.u.fence_reply.term = take_near(m, order_raft(m->order)->term);
			msg.u.fence_reply.ok = take(m) % 2 == 0;
			msg.u.fence_reply.index = take_near(m, m->last);
			break;
		default:
			fill_raft(m, &msg, entries, data);
			break;
	}

	len = wire_msg_encode(&msg, frame, sizeof(frame));
	if (len == 0)
		return;
	copy = copy_of(frame, len);
	demand(wire_msg_decode(&decoded, decoded_entries, 4, copy, len), "what was encoded decodes");
	order_receive(m->order, &decoded, m->now_ms);
	free(copy);
}

static void
submit(struct member *m)
{
	uint8_t		buf[512];
	unsigned	i = take(m);
	size_t		len;
	uint8_t		kind;
	struct wire_txid txid;

	if (!order_can_submit(m->order))
		return;
	if (i >= m->n_tickets || m->ticket[i] != MAY_RETRY)
	{
		if (m->n_tickets == MAX_TICKETS)
			return;
		i = m->n_tickets++;
	}
	m->attempt[i]++;
	len = make_entry(m, ME, i + 1, m->attempt[i], buf, sizeof(buf));
	if (!wire_entry_peek(buf, len, &kind, &txid) || kind != WIRE_ENTRY_TXN || txid.number != i + 1)
	{
		/* only transactions are submitted here; this ticket stays unused */
		m->ticket[i] = ANSWERED;
		return;
	}
	m->ticket[i] = SUBMITTED;
	order_submit(m->order, i + 1, buf, len, m->now_ms);
}

static void
change_membership(struct member *m)
{
	struct raft_config config = order_raft(m->order)->config;
	uint8_t		payload[128];
	unsigned	i = take(m) % RAFT_MAX_MEMBERS;
	size_t		len;

	if (take(m) % 3 == 0 && config.n < RAFT_MAX_MEMBERS)
	{
		config.member[config.n].id = (uint8_t) (1 + i);
		config.member[config.n++].kind = (uint8_t) (1 + take(m) % 3);
	}
	else if (config.n > 0)
		config.member[i % config.n].kind = (uint8_t) (1 + take(m) % 3);
	len = raft_config_encode(&config, payload, sizeof(payload));
	if (len > 0)
		(void) order_change(m->order, payload, len, m->now_ms);
}

/* Retention: drops from the front what is decided */
static void
trim_log(struct member *m)
{
	uint64_t	keep = m->decided > 3 ? m->decided - take(m) % 3 : m->first;

	drop_read_copy(m);
	for (; m->first < keep && m->first <= m->durable; m->first++)
	{
		/* the term of first - 1 and the configurations stay known */
		if (m->log[m->first].type == RAFT_ENTRY_CONFIG)
			return;
	}
}

static void
step(struct member *m)
{
	uint8_t		op = take(m);
	struct order_local local = {0};
	uint64_t	keys[3];

	if (op < 120)
	{
		receive(m, sample_msg_types[op % sample_n_msg_types]);
		return;
	}
	switch (op % 16)
	{
		case 0:
		case 1:
			m->now_ms += take(m) * 4u;
			order_tick(m->order, m->now_ms);
			break;
		case 2:
			order_peer_up(m->order, take_peer(m), m->now_ms);
			break;
		case 3:
			order_peer_down(m->order, take_peer(m), m->now_ms);
			break;
		case 4:
		case 5:
			m->durable = m->last - (take(m) < 200 ? 0 : (m->last - m->durable) / 2);
			order_persisted(m->order, m->durable, m->now_ms);
			break;
		case 6:
		case 7:
			submit(m);
			break;
		case 8:
			order_locks_lost(m->order, take(m) % 4);
			break;
		case 9:
			order_read(m->order, take(m), m->now_ms);
			for (unsigned k = 0; k < sizeof(keys) / sizeof(keys[0]); k++)
				keys[k] = take(m) % 8;
			order_fence(m->order, take(m) % 4, 1, keys, take(m) % 4, take(m) * 4u, m->now_ms);
			break;
		case 10:
			(void) order_transfer(m->order, take_peer(m), m->now_ms);
			break;
		case 11:
			change_membership(m);
			break;
		case 12:
			local.applied = local.durable_applied = local.needed_seen = m->decided;
			local.state = ORDER_NODE_ONLINE;
			order_set_local(m->order, &local);
			order_set_unused(m->order, m->now_ms % 2 == 0);
			if (take(m) % 2 == 0)
				order_push_status(m->order);
			break;
		case 13:
			trim_log(m);
			break;
		case 14:
			if (take(m) == 7)
				m->disk_fails = true;
			else if (take(m) == 7)
				order_stop(m->order);
			break;
		default:
			break;
	}
	if (op % 3 != 0)
		order_flush(m->order, m->now_ms);
	(void) order_next_due(m->order);
	(void) order_needed_from(m->order);
}

int
LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct member m;
	struct order_options opt = {
		.raft = {
			.id = ME,.election_timeout_ms = 300,.heartbeat_ms = 50,
			.max_inflight_bytes = 4096,.max_inflight_msgs = 8,.max_append_bytes = 1024,
			.seed = 1,.log_ops = &log_ops,.log = &m
		},
		.cluster = CLUSTER,.epoch = EPOCH,.certification_memory = 128 * 1024,
		.propose_window_bytes = 4096,.data = true
	};

	memset(&m, 0, sizeof(m));
	m.script = data;
	m.end = data + size;
	m.now_ms = 1000;
	m.first = 1;
	m.order = order_create(&opt, &ops, &m, m.now_ms);
	if (m.order == NULL)
		exit(2);
	for (uint8_t id = 2; id <= 4; id++)
	{
		const struct wire_msg hello = {
			.type = WIRE_HELLO,.from = id,.to = ME,.cluster = CLUSTER,.u.hello.product_version = MTM_PRODUCT_VERSION
		};

		order_peer_up(m.order, id, m.now_ms);
		order_receive(m.order, &hello, m.now_ms);
	}
	for (int n = 0; n < MAX_STEPS && m.script < m.end; n++)
		step(&m);
	order_free(m.order);
	drop_read_copy(&m);
	for (uint64_t i = 1; i <= m.last; i++)
		free((void *) m.log[i].data);
	return 0;
}

size_t
fuzz_sample(uint64_t *rng, uint8_t *buf, size_t size)
{
	size_t		len = 200 + sample_below(rng, 3000);

	if (len > size)
		len = size;
	for (size_t i = 0; i < len; i++)
		buf[i] = (uint8_t) sample_random(rng);
	return len;
}
