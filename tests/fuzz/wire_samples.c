/*-------------------------------------------------------------------------
 *
 * wire_samples.c
 *		Random but valid log entries and messages of every kind.
 *
 *-------------------------------------------------------------------------
 */
#include "wire_samples.h"

#include <string.h>

#include "base/bytes.h"
#include "base/crc32c.h"

const uint8_t sample_msg_types[] = {
	RAFT_MSG_PREVOTE, RAFT_MSG_PREVOTE_REPLY, RAFT_MSG_VOTE, RAFT_MSG_VOTE_REPLY,
	RAFT_MSG_APPEND, RAFT_MSG_APPEND_REPLY, RAFT_MSG_TIMEOUT_NOW, RAFT_MSG_REBUILD,
	WIRE_PROPOSE, WIRE_PROPOSE_ACK, WIRE_READ, WIRE_READ_REPLY, WIRE_STATUS, WIRE_HELLO,
	WIRE_FENCE, WIRE_FENCE_REPLY, WIRE_TRIAL, RAFT_MSG_COMMIT_IF, WIRE_ROW_FENCE, WIRE_LOCKS, WIRE_LOCKS_REPLY, WIRE_LOAN, WIRE_GOODBYE,
	WIRE_LEASE, WIRE_ADVISORY
};
const unsigned sample_n_msg_types = sizeof(sample_msg_types);

uint64_t
sample_random(uint64_t *rng)
{
	*rng ^= *rng << 13;
	*rng ^= *rng >> 7;
	*rng ^= *rng << 17;
	return *rng;
}

uint32_t
sample_below(uint64_t *rng, uint32_t n)
{
	return (uint32_t) ((sample_random(rng) >> 11) % n);
}

/* Extremes now and then */
static uint64_t
some64(uint64_t *rng)
{
	switch (sample_below(rng, 6))
	{
		case 0:
			return 0;
		case 1:
			return UINT64_MAX;
		case 2:
			return sample_below(rng, 1000);
		default:
			return sample_random(rng);
	}
}

/* A term, an index or a round of raft: the messages allow 63 bits */
static uint64_t
some63(uint64_t *rng)
{
	return some64(rng) >> 1;
}

static uint32_t
some32(uint64_t *rng)
{
	return (uint32_t) some64(rng);
}

static uint8_t
some_id(uint64_t *rng)
{
	return (uint8_t) (1 + sample_below(rng, RAFT_MAX_MEMBERS));
}

static uint32_t
some_data(uint64_t *rng, uint8_t *data)
{
	uint32_t	len = sample_below(rng, 4) == 0 ? 0 : sample_below(rng, SAMPLE_MAX_DATA + 1);

	for (uint32_t i = 0; i < len; i++)
		data[i] = (uint8_t) sample_random(rng);
	return len;
}

void
sample_entry(uint64_t *rng, uint8_t kind, struct entry_sample *s)
{
	struct wire_entry *e = &s->entry;

	memset(e, 0, sizeof(*e));
	e->kind = kind;
	e->flags = (uint8_t) sample_below(rng, 32);
	e->txid.origin = some_id(rng);
	e->txid.epoch = some32(rng);
	e->txid.number = some64(rng);
	e->attempt = some32(rng);
	if (kind == WIRE_ENTRY_TXN)
	{
		e->n_fragments = some32(rng);
		e->seen = some64(rng);
		e->first_fragment = some64(rng);
		e->commit_time_us = (int64_t) some64(rng);
		e->n_keys = sample_below(rng, SAMPLE_MAX_KEYS + 1);
		for (uint32_t i = 0; i < e->n_keys; i++)
		{
			s->keys[i].hash = some64(rng);
			s->keys[i].mode = (uint8_t) sample_below(rng, 4);
			s->keys[i].seen = sample_below(rng, 3) == 0 ? some64(rng) : e->seen;
		}
	}
	if (kind == WIRE_ENTRY_FRAGMENT)
		e->fragment_no = some32(rng);
	if (kind != WIRE_ENTRY_EPOCH)
		e->len = some_data(rng, s->data);
	if (e->len > 0 && sample_below(rng, 3) == 0)
		e->plain_len = e->len + 1 + sample_below(rng, WIRE_MAX_PAYLOAD - e->len);
	e->extended = kind != WIRE_ENTRY_EPOCH && sample_below(rng, 4) == 0;
	e->data = s->data;
}

static void
sample_raft(uint64_t *rng, struct msg_sample *s)
{
	struct raft_msg *r = &s->msg.u.raft;

	r->type = s->msg.type;
	r->from = s->msg.from;
	r->to = s->msg.to;
	r->term = some63(rng);
	switch (r->type)
	{
		case RAFT_MSG_PREVOTE:
		case RAFT_MSG_VOTE:
			r->last_index = some63(rng);
			r->last_term = some63(rng);
			r->transfer = sample_below(rng, 2) == 1;
			break;
		case RAFT_MSG_PREVOTE_REPLY:
		case RAFT_MSG_VOTE_REPLY:
			r->granted = sample_below(rng, 2) == 1;
			r->commit = some63(rng);
			r->commit_term = some63(rng);
			break;
		case RAFT_MSG_APPEND:
			r->prev_index = some63(rng);
			r->prev_term = some63(rng);
			r->commit = some63(rng);
			r->round = some63(rng);
			r->n_entries = sample_below(rng, SAMPLE_MAX_ENTRIES + 1);
			r->entries = s->entries;
			for (unsigned i = 0; i < r->n_entries; i++)
			{
				s->entries[i].term = some63(rng);
				s->entries[i].type = (uint8_t) sample_below(rng, RAFT_ENTRY_DATA + 1);
				s->entries[i].len = some_data(rng, s->data[i]);
				s->entries[i].data = s->data[i];
			}
			break;
		case RAFT_MSG_APPEND_REPLY:
			r->round = some63(rng);
			r->success = sample_below(rng, 2) == 1;
			r->match = some63(rng);
			r->hint = some63(rng);
			break;
		case RAFT_MSG_REBUILD:
			r->first_index = some63(rng);
			break;
		case RAFT_MSG_COMMIT_IF:
			r->commit = some63(rng);
			break;
	}
}

static void
sample_propose(uint64_t *rng, struct msg_sample *s)
{
	static struct entry_sample entry;
	struct wire_propose *p = &s->msg.u.propose;

	sample_entry(rng, (uint8_t) (1 + sample_below(rng, 3)), &entry);
	entry.entry.n_keys = entry.entry.n_keys < 8 ? entry.entry.n_keys : 8;
	entry.entry.len = entry.entry.len < 64 ? entry.entry.len : 64;
	p->term = some64(rng);
	p->epoch = some32(rng);
	p->seq = some64(rng);
	p->acked_seq = some64(rng);
	p->len = (uint32_t) wire_entry_encode(&entry.entry, entry.keys, s->data[0], SAMPLE_MAX_DATA);
	p->data = s->data[0];
}

static void
sample_propose_ack(uint64_t *rng, struct wire_propose_ack *a)
{
	a->term = some64(rng);
	a->epoch = some32(rng);
	a->seq = some64(rng);
	a->n_rejects = sample_below(rng, 4) == 0 ? sample_below(rng, WIRE_MAX_REJECTS + 1) :
		sample_below(rng, 4);
	for (uint32_t i = 0; i < a->n_rejects; i++)
	{
		a->reject[i].seq = some64(rng);
		a->reject[i].reason = (uint8_t) (1 + sample_below(rng, WIRE_REJECT_MALFORMED));
		a->reject[i].index = some64(rng);
		a->reject[i].hash = some64(rng);
	}
}

static void
sample_status(uint64_t *rng, struct wire_status *st)
{
	st->state = (uint8_t) sample_below(rng, 5);
	st->service = (uint8_t) sample_below(rng, 3);
	st->epoch = some32(rng);
	st->applied = some64(rng);
	st->durable_applied = some64(rng);
	st->log_first = some64(rng);
	st->log_last = some64(rng);
	st->needed_seen = some64(rng);
	st->log_bytes = some64(rng);
	st->server_version = some32(rng);
	st->product_version = some32(rng);
	st->apply_lag_us = (int64_t) some64(rng);
	st->writer = sample_below(rng, 2) == 1;
	st->early = some64(rng);
	st->figures.commits = some64(rng);
	st->figures.conflicts = some64(rng);
	st->figures.commit_us = some64(rng);
	st->figures.max_prepared = some64(rng);
	st->figures.apply_index = some64(rng);
	st->figures.apply_us = some64(rng);
	st->figures.max_log_mb = some32(rng);
	st->figures.throttled_by = (uint8_t) sample_below(rng, RAFT_MAX_MEMBERS + 1);
	st->figures.table_lockers = some32(rng);
	st->figures.links = some32(rng);
	st->figures.duplicates = some32(rng);
	st->figures.has_damaged_pages = sample_below(rng, 2) != 0;
	st->figures.cause = (uint8_t) sample_below(rng, 256);
	st->figures.divergence.stopped_at = some64(rng);
	st->figures.divergence.vote = some32(rng);
	st->figures.divergence.unacknowledged = some32(rng);
	st->figures.divergence.apply_failures = (uint8_t) some32(rng);
	st->figures.divergence.quarantined = sample_below(rng, 2) != 0;
	st->figures.divergence.n_verdicts = (uint8_t) sample_below(rng, WIRE_MAX_VERDICTS + 1);
	for (unsigned i = 0; i < st->figures.divergence.n_verdicts; i++)
	{
		st->figures.divergence.verdict[i].index = some64(rng);
		st->figures.divergence.verdict[i].upto = some64(rng);
		st->figures.divergence.verdict[i].odd_node = (uint8_t) sample_below(rng, RAFT_MAX_MEMBERS + 1);
	}
	for (uint32_t i = 0, len = sample_below(rng, 2) * sample_below(rng, WIRE_MAX_PROBLEM); i < len; i++)
		st->problem[i] = (char) (1 + sample_below(rng, 255));
}

void
sample_msg(uint64_t *rng, uint8_t type, struct msg_sample *s)
{
	struct wire_msg *m = &s->msg;

	memset(m, 0, sizeof(*m));
	m->type = type;
	m->from = some_id(rng);
	m->to = some_id(rng);
	m->cluster = some64(rng);
	switch (type)
	{
		case WIRE_PROPOSE:
			sample_propose(rng, s);
			break;
		case WIRE_PROPOSE_ACK:
			sample_propose_ack(rng, &m->u.propose_ack);
			break;
		case WIRE_READ:
		case WIRE_READ_REPLY:
			m->u.read.term = some64(rng);
			m->u.read.ctx = some64(rng);
			if (type == WIRE_READ_REPLY)
			{
				m->u.read.ok = sample_below(rng, 2) == 1;
				m->u.read.index = some64(rng);
			}
			break;
		case WIRE_STATUS:
			sample_status(rng, &m->u.status);
			break;
		case WIRE_LEASE:
			m->u.lease.term = some32(rng);
			m->u.lease.known = some32(rng);
			m->u.lease.stable = some32(rng);
			m->u.lease.lease_ms = some32(rng);
			break;
		case WIRE_HELLO:
		case WIRE_GOODBYE:
			m->u.hello.epoch = some32(rng);
			m->u.hello.server_version = some32(rng);
			m->u.hello.product_version = some32(rng);
			break;
		case WIRE_LOCKS:
		case WIRE_LOCKS_REPLY:
			m->u.locks.term = some64(rng);
			m->u.locks.stream = some64(rng);
			m->u.locks.seq = some64(rng);
			m->u.locks.n = sample_below(rng, 20) == 0 ? WIRE_MAX_LOCKS : (uint32_t) sample_below(rng, 5);
			for (struct wire_lock *r = m->u.locks.record; r < m->u.locks.record + m->u.locks.n; r++)
			{
				r->what = (uint8_t) (WIRE_LOCK_ASK + sample_below(rng, WIRE_LOCK_LEASE));
				r->mode = (uint8_t) sample_below(rng, CERT_UPDATE + 1);
				r->flags = (uint8_t) some32(rng);
				r->owner = some32(rng);
				r->ticket = some64(rng);
				r->space = some64(rng);
				r->value = some64(rng);
			}
			break;
		case WIRE_FENCE:
		case WIRE_ROW_FENCE:
			m->u.fence.mode = m->type == WIRE_ROW_FENCE ?
				(uint8_t) sample_below(rng, CERT_UPDATE + 1) : CERT_NO_KEY_UPDATE;
			m->u.fence.term = some64(rng);
			m->u.fence.holder = some64(rng);
			m->u.fence.ctx = some64(rng);
			m->u.fence.timeout_ms = some32(rng);
			m->u.fence.n_keys = (uint32_t) sample_below(rng, WIRE_MAX_FENCE_KEYS + 1);
			for (uint32_t i = 0; i < m->u.fence.n_keys; i++)
				m->u.fence.key[i] = some64(rng);
			break;
		case WIRE_ADVISORY:
			m->u.advisory = (struct wire_advisory) {sample_below(rng, 2), some64(rng), some32(rng), some32(rng), 0, {{0}}};
			m->u.advisory.n = sample_below(rng, 20) == 0 ? WIRE_MAX_ADVISORY : (uint32_t) sample_below(rng, 5);
			for (uint32_t i = 0; i < m->u.advisory.n; i++)
				m->u.advisory.lock[i] = (struct wire_advisory_lock) {some64(rng), sample_below(rng, 2), sample_below(rng, 2), sample_below(rng, 2)};
			break;
		case WIRE_LOAN:
			m->u.loan = (struct wire_loan) {.what = (uint8_t) (WIRE_LOAN_ASK + sample_below(rng, WIRE_LOAN_GIVEN))};
			m->u.loan.at_end = sample_below(rng, 2);
			m->u.loan.database = (uint32_t) some64(rng);
			m->u.loan.ctx = some64(rng);
			m->u.loan.index = some64(rng);
			m->u.loan.version = (int64_t) some64(rng);
			m->u.loan.count = (int64_t) (some64(rng) >> 1);
			m->u.loan.first = (int64_t) some64(rng);
			m->u.loan.last = (int64_t) some64(rng);
			memset(m->u.loan.schema, 's', sample_below(rng, WIRE_NAME_SIZE));
			memset(m->u.loan.name, 'n', sample_below(rng, WIRE_NAME_SIZE));
			break;
		case WIRE_TRIAL:
			memset(&m->u.trial, 0, sizeof(m->u.trial));
			m->u.trial.what = (uint8_t) (WIRE_TRIAL_ASK + sample_below(rng, WIRE_TRIAL_ERROR));
			m->u.trial.txid.origin = (uint8_t) sample_below(rng, RAFT_MAX_MEMBERS + 1);
			m->u.trial.txid.epoch = some32(rng);
			m->u.trial.txid.number = some64(rng);
			m->u.trial.attempt = some32(rng);
			m->u.trial.index = some64(rng);
			m->u.trial.sqlstate = some32(rng);
			memset(m->u.trial.message, 'm', sample_below(rng, WIRE_TRIAL_TEXT));
			memset(m->u.trial.detail, 'd', sample_below(rng, WIRE_TRIAL_TEXT));
			break;
		case WIRE_FENCE_REPLY:
			m->u.fence_reply.term = some64(rng);
			m->u.fence_reply.ctx = some64(rng);
			m->u.fence_reply.ok = sample_below(rng, 2) == 1;
			m->u.fence_reply.index = some64(rng);
			break;
		default:
			sample_raft(rng, s);
			break;
	}
}

void
sample_mend_frame(uint8_t *frame, size_t len)
{
	bytes_put32(frame + 16, (uint32_t) (len - WIRE_HEADER_SIZE));
	bytes_put32(frame + 20, 0);
	bytes_put32(frame + 20, crc32c(0, frame, len));
}
