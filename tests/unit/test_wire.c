/*-------------------------------------------------------------------------
 *
 * test_wire.c
 *		Entries and messages: what goes in comes out; what was cut, lengthened
 *		or flipped is refused; nothing is read beyond the buffer (each decode
 *		gets a heap block of exactly its size).
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "../fuzz/wire_samples.h"
#include "base/bytes.h"

#define SEED	UINT64_C(0x2545F4914F6CDD1D)

static void *
exact_copy(const void *data, size_t len)
{
	void	   *copy = malloc(len > 0 ? len : 1);

	assert_non_null(copy);
	if (len > 0)
		memcpy(copy, data, len);
	return len > 0 ? copy : (uint8_t *) copy + 1;
}

static void
free_copy(void *copy, size_t len)
{
	free(len > 0 ? copy : (uint8_t *) copy - 1);
}

static bool
entry_decodes(const void *buf, size_t len)
{
	struct wire_entry e;
	void	   *copy = exact_copy(buf, len);
	bool		ok = wire_entry_decode(&e, copy, len);

	free_copy(copy, len);
	return ok;
}

static bool
frame_decodes(const void *buf, size_t len)
{
	static struct wire_msg m;
	struct raft_entry entries[SAMPLE_MAX_ENTRIES];
	void	   *copy = exact_copy(buf, len);
	bool		ok = wire_msg_decode(&m, entries, SAMPLE_MAX_ENTRIES, copy, len);

	free_copy(copy, len);
	return ok;
}

/* ---- entries ---- */

static size_t
encode_entry(const struct entry_sample *s, uint8_t *buf, size_t size)
{
	size_t		len = wire_entry_encode(&s->entry, s->keys, buf, size);

	assert_true(len > 0);
	assert_true(len <= wire_entry_size(&s->entry));
	return len;
}

static void
assert_same_keys(const struct cert_key *a, const struct cert_key *b, uint32_t n)
{
	for (uint32_t i = 0; i < n; i++)
	{
		assert_true(a[i].hash == b[i].hash);
		assert_true(a[i].seen == b[i].seen);
		assert_int_equal(a[i].mode, b[i].mode);
	}
}

static void
assert_same_entry(const struct wire_entry *a, const struct wire_entry *b)
{
	assert_int_equal(a->kind, b->kind);
	assert_int_equal(a->flags, b->flags);
	assert_int_equal(a->txid.origin, b->txid.origin);
	assert_true(a->txid.epoch == b->txid.epoch);
	assert_true(a->txid.number == b->txid.number);
	assert_true(a->attempt == b->attempt);
	assert_true(a->fragment_no == b->fragment_no);
	assert_true(a->n_fragments == b->n_fragments);
	assert_true(a->seen == b->seen);
	assert_true(a->first_fragment == b->first_fragment);
	assert_true(a->commit_time_us == b->commit_time_us);
	assert_true(a->n_keys == b->n_keys);
	assert_true(a->len == b->len);
	assert_true(a->plain_len == b->plain_len);
	assert_memory_equal(a->data, b->data, a->len);
}

static void
test_entry_roundtrip(void **state)
{
	static struct entry_sample s;
	static uint8_t buf[4096];
	uint64_t	rng = SEED;

	for (int round = 0; round < 3000; round++)
	{
		struct wire_entry e;
		struct cert_key keys[SAMPLE_MAX_KEYS];
		struct wire_txid txid;
		uint8_t		kind;
		size_t		len;
		void	   *copy;

		sample_entry(&rng, (uint8_t) (1 + round % 3), &s);
		len = encode_entry(&s, buf, sizeof(buf));
		copy = exact_copy(buf, len);
		memset(&e, 0xa5, sizeof(e));
		assert_true(wire_entry_decode(&e, copy, len));
		assert_same_entry(&e, &s.entry);
		assert_true(wire_entry_keys(&e, keys, e.n_keys));
		assert_same_keys(keys, s.keys, e.n_keys);
		if (e.n_keys > 0)
			assert_false(wire_entry_keys(&e, keys, e.n_keys - 1));
		assert_true(wire_entry_peek(copy, len, &kind, &txid));
		assert_int_equal(kind, e.kind);
		assert_int_equal(txid.origin, e.txid.origin);
		assert_true(txid.epoch == e.txid.epoch && txid.number == e.txid.number);
		/* exactly so much room is enough, less is not */
		assert_int_equal(wire_entry_encode(&s.entry, s.keys, copy, len), len);
		assert_memory_equal(copy, buf, len);
		assert_int_equal(wire_entry_encode(&s.entry, s.keys, copy, len - 1), 0);
		free_copy(copy, len);
	}
}

static void
test_entry_cut_or_lengthened(void **state)
{
	static struct entry_sample s;
	static uint8_t buf[4096];
	uint64_t	rng = SEED + 1;

	for (int round = 0; round < 150; round++)
	{
		size_t		len;

		sample_entry(&rng, (uint8_t) (1 + round % 3), &s);
		len = encode_entry(&s, buf, sizeof(buf));
		assert_true(entry_decodes(buf, len));
		for (size_t cut = 0; cut < len; cut++)
			assert_false(entry_decodes(buf, cut));
		buf[len] = 0;
		assert_false(entry_decodes(buf, len + 1));
	}
}

static void
test_entry_peek_and_stamp_lengths(void **state)
{
	static struct entry_sample s;
	static uint8_t buf[4096];
	uint64_t	rng = SEED + 2;
	struct wire_txid txid;
	uint8_t		kind;

	for (uint8_t k = WIRE_ENTRY_TXN; k <= WIRE_ENTRY_EPOCH; k++)
	{
		size_t		len;

		sample_entry(&rng, k, &s);
		len = encode_entry(&s, buf, sizeof(buf));
		for (size_t cut = 0; cut <= len; cut++)
		{
			uint8_t    *copy = exact_copy(buf, cut);

			/* the shortest entry is the common prefix alone: 20 bytes */
			assert_int_equal(wire_entry_peek(copy, cut, &kind, &txid), cut >= 20);
			assert_int_equal(wire_entry_stamp(copy, cut, 2), k == WIRE_ENTRY_TXN && cut >= 64);
			free_copy(copy, cut);
		}
	}
}

static void
test_entry_stamp(void **state)
{
	static struct entry_sample s;
	static uint8_t buf[4096];
	uint64_t	rng = SEED + 3;

	for (int round = 0; round < 300; round++)
	{
		struct wire_entry e;
		struct cert_key keys[SAMPLE_MAX_KEYS];
		size_t		len;

		sample_entry(&rng, WIRE_ENTRY_TXN, &s);
		len = encode_entry(&s, buf, sizeof(buf));
		s.entry.first_fragment = sample_random(&rng);
		assert_true(wire_entry_stamp(buf, len, s.entry.first_fragment));
		assert_true(wire_entry_decode(&e, buf, len));
		assert_same_entry(&e, &s.entry);
		assert_true(wire_entry_keys(&e, keys, SAMPLE_MAX_KEYS));
		assert_same_keys(keys, s.keys, e.n_keys);
	}
}

/* Fields that hold what no encoder writes */
static void
test_entry_bad_fields(void **state)
{
	static struct entry_sample s;
	uint8_t		buf[256];
	size_t		len;
	struct cert_key key = {.hash = 1,.mode = CERT_SHARE,.seen = 5};
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {.origin = 3,.epoch = 1,.number = 9},
		.seen = 4,.n_keys = 1,.len = 2,.data = "ab"
	};

	len = wire_entry_encode(&e, &key, buf, sizeof(buf));
	assert_int_equal(len, 64 + 17 + 2);
	assert_true(entry_decodes(buf, len));
#define REFUSED_WITH(offset, value) \
	do { \
		uint8_t		saved = buf[offset]; \
		buf[offset] = (value); \
		assert_false(entry_decodes(buf, len)); \
		buf[offset] = saved; \
		assert_true(entry_decodes(buf, len)); \
	} while (0)
	REFUSED_WITH(0, 0);			/* kind */
	REFUSED_WITH(0, 4);
	REFUSED_WITH(1, 0x20);		/* flags */
	REFUSED_WITH(2, 0);			/* origin */
	REFUSED_WITH(2, RAFT_MAX_MEMBERS + 1);
	REFUSED_WITH(3, 1);			/* version: 2 has one more length */
	REFUSED_WITH(3, 2);
	REFUSED_WITH(56, 0);		/* number of keys */
	REFUSED_WITH(56, 2);
	REFUSED_WITH(59, 0x80);
	REFUSED_WITH(60, 1);		/* length of changes */
	REFUSED_WITH(60, 3);
	REFUSED_WITH(63, 0x80);
	REFUSED_WITH(64 + 8, 0x84); /* mode */
	REFUSED_WITH(64 + 8, 0x01);
	REFUSED_WITH(64 + 9, 4);	/* a seen that need not be there */
#undef REFUSED_WITH

	/* nor does the encoder write them */
	key.mode = 4;
	assert_int_equal(wire_entry_encode(&e, &key, buf, sizeof(buf)), 0);
	key.mode = CERT_SHARE;
	e.flags = 0x20;
	assert_int_equal(wire_entry_encode(&e, &key, buf, sizeof(buf)), 0);
	e.flags = 0;
	e.kind = 4;
	assert_int_equal(wire_entry_encode(&e, &key, buf, sizeof(buf)), 0);
	e.kind = WIRE_ENTRY_TXN;
	e.txid.origin = 0;
	assert_int_equal(wire_entry_encode(&e, &key, buf, sizeof(buf)), 0);
	e.txid.origin = 1;
	assert_int_equal(wire_entry_encode(&e, &key, s.data, sizeof(s.data)), len);
}

static void
test_entry_largest(void **state)
{
	struct cert_key *keys = calloc(WIRE_MAX_KEYS + 1, sizeof(*keys));
	struct cert_key *back = calloc(WIRE_MAX_KEYS, sizeof(*keys));
	uint8_t    *data = malloc(WIRE_MAX_PAYLOAD + 1);
	uint8_t    *buf = malloc(WIRE_MAX_FRAME);
	uint8_t    *frame = malloc(WIRE_MAX_FRAME);
	static struct wire_msg m,
				got;
	struct raft_entry entry,
				got_entry;
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.txid = {.origin = 3,.epoch = 1,.number = 9},
		.seen = 4,.n_keys = WIRE_MAX_KEYS,.len = WIRE_MAX_PAYLOAD,.data = data
	};
	struct wire_entry d;
	size_t		len,
				frame_len;

	assert_true(keys && back && data && buf && frame);
	memset(data, 0x5a, WIRE_MAX_PAYLOAD + 1);
	for (uint32_t i = 0; i <= WIRE_MAX_KEYS; i++)
		keys[i] = (struct cert_key) {.hash = i,.mode = (uint8_t) (i & 3),.seen = 1000 + i};
	len = wire_entry_encode(&e, keys, buf, WIRE_MAX_FRAME);
	assert_true(len > 0 && len <= WIRE_MAX_ENTRY && len <= wire_entry_size(&e));
	assert_true(wire_entry_decode(&d, buf, len));
	assert_true(wire_entry_keys(&d, back, WIRE_MAX_KEYS));
	assert_same_keys(back, keys, WIRE_MAX_KEYS);

	/* it fits into a PROPOSE and an APPEND */
	memset(&m, 0, sizeof(m));
	m.type = WIRE_PROPOSE;
	m.u.propose.len = (uint32_t) len;
	m.u.propose.data = buf;
	frame_len = wire_msg_encode(&m, frame, WIRE_MAX_FRAME);
	assert_true(frame_len > 0 && frame_len <= wire_msg_size(&m));
	assert_true(wire_msg_decode(&got, NULL, 0, frame, frame_len));
	assert_true(got.u.propose.len == len);
	assert_memory_equal(got.u.propose.data, buf, len);

	memset(&m, 0, sizeof(m));
	m.type = RAFT_MSG_APPEND;
	m.from = m.to = 1;
	entry = (struct raft_entry) {.term = 1,.type = RAFT_ENTRY_DATA,.len = (uint32_t) len,.data = buf};
	m.u.raft.n_entries = 1;
	m.u.raft.entries = &entry;
	frame_len = wire_msg_encode(&m, frame, WIRE_MAX_FRAME);
	assert_true(frame_len > 0 && frame_len <= wire_msg_size(&m));
	assert_true(wire_msg_decode(&got, &got_entry, 1, frame, frame_len));
	assert_true(got_entry.len == len);

	/* a decoder refuses one byte more, or one key more, even if it is there */
	memset(buf + len, 0, 17);
	assert_true(bytes_get32(buf + 56) == WIRE_MAX_KEYS && bytes_get32(buf + 60) == WIRE_MAX_PAYLOAD);
	bytes_put32(buf + 60, WIRE_MAX_PAYLOAD + 1);
	assert_false(wire_entry_decode(&d, buf, len + 1));
	bytes_put32(buf + 56, WIRE_MAX_KEYS + 1);
	bytes_put32(buf + 60, WIRE_MAX_PAYLOAD);
	memmove(buf + 64 + 17, buf + 64, len - 64);
	assert_false(wire_entry_decode(&d, buf, len + 17));
	e.kind = WIRE_ENTRY_FRAGMENT;
	len = wire_entry_encode(&e, NULL, buf, WIRE_MAX_FRAME);
	assert_true(wire_entry_decode(&d, buf, len));
	bytes_put32(buf + 24, WIRE_MAX_PAYLOAD + 1);
	assert_false(wire_entry_decode(&d, buf, len + 1));
	e.kind = WIRE_ENTRY_TXN;

	/* nor does an encoder write it */
	e.len++;
	assert_int_equal(wire_entry_encode(&e, keys, buf, WIRE_MAX_FRAME), 0);
	e.len--;
	e.n_keys++;
	assert_int_equal(wire_entry_encode(&e, keys, buf, WIRE_MAX_FRAME), 0);
	entry.len = WIRE_MAX_ENTRY + 1;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);
	memset(&m, 0, sizeof(m));
	m.type = WIRE_PROPOSE;
	m.u.propose.len = WIRE_MAX_ENTRY + 1;
	m.u.propose.data = buf;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);

	free(keys);
	free(back);
	free(data);
	free(buf);
	free(frame);
}

/* ---- messages ---- */

static size_t
encode_msg(const struct wire_msg *m, uint8_t *buf, size_t size)
{
	size_t		len = wire_msg_encode(m, buf, size);

	assert_true(len > 0);
	assert_true(len <= wire_msg_size(m));
	assert_int_equal(wire_frame_length(buf, WIRE_HEADER_SIZE), len);
	return len;
}

static void
assert_same_raft(const struct raft_msg *a, const struct raft_msg *b)
{
	assert_int_equal(a->type, b->type);
	assert_int_equal(a->from, b->from);
	assert_int_equal(a->to, b->to);
	assert_true(a->term == b->term);
	assert_true(a->last_index == b->last_index && a->last_term == b->last_term);
	assert_int_equal(a->transfer, b->transfer);
	assert_int_equal(a->granted, b->granted);
	assert_true(a->commit_term == b->commit_term);
	assert_true(a->prev_index == b->prev_index && a->prev_term == b->prev_term);
	assert_true(a->commit == b->commit && a->round == b->round);
	assert_int_equal(a->success, b->success);
	assert_true(a->match == b->match && a->hint == b->hint);
	assert_true(a->first_index == b->first_index);
	assert_int_equal(a->n_entries, b->n_entries);
	for (unsigned i = 0; i < a->n_entries; i++)
	{
		assert_true(a->entries[i].term == b->entries[i].term);
		assert_int_equal(a->entries[i].type, b->entries[i].type);
		assert_int_equal(a->entries[i].len, b->entries[i].len);
		assert_memory_equal(a->entries[i].data, b->entries[i].data, a->entries[i].len);
	}
}

static void
assert_same_msg(const struct wire_msg *a, const struct wire_msg *b)
{
	const struct wire_propose *p = &a->u.propose,
			   *q = &b->u.propose;
	const struct wire_propose_ack *x = &a->u.propose_ack,
			   *y = &b->u.propose_ack;
	const struct wire_status *s = &a->u.status,
			   *t = &b->u.status;

	assert_int_equal(a->type, b->type);
	assert_int_equal(a->from, b->from);
	assert_int_equal(a->to, b->to);
	assert_true(a->cluster == b->cluster);
	switch (a->type)
	{
		case WIRE_PROPOSE:
			assert_true(p->term == q->term && p->epoch == q->epoch);
			assert_true(p->seq == q->seq && p->acked_seq == q->acked_seq && p->len == q->len);
			assert_memory_equal(p->data, q->data, p->len);
			break;
		case WIRE_PROPOSE_ACK:
			assert_true(x->term == y->term && x->epoch == y->epoch && x->seq == y->seq);
			assert_int_equal(x->n_rejects, y->n_rejects);
			for (uint32_t i = 0; i < x->n_rejects; i++)
			{
				assert_true(x->reject[i].seq == y->reject[i].seq);
				assert_int_equal(x->reject[i].reason, y->reject[i].reason);
				assert_true(x->reject[i].index == y->reject[i].index);
				assert_true(x->reject[i].hash == y->reject[i].hash);
			}
			break;
		case WIRE_READ:
		case WIRE_READ_REPLY:
			assert_true(a->u.read.term == b->u.read.term && a->u.read.ctx == b->u.read.ctx);
			assert_true(a->u.read.ok == b->u.read.ok && a->u.read.index == b->u.read.index);
			break;
		case WIRE_STATUS:
			assert_int_equal(s->state, t->state);
			assert_int_equal(s->service, t->service);
			assert_true(s->epoch == t->epoch && s->applied == t->applied);
			assert_true(s->durable_applied == t->durable_applied);
			assert_true(s->log_first == t->log_first && s->log_last == t->log_last);
			assert_true(s->needed_seen == t->needed_seen && s->log_bytes == t->log_bytes);
			assert_true(s->server_version == t->server_version);
			assert_true(s->product_version == t->product_version);
			assert_string_equal(s->problem, t->problem);
			assert_true(s->apply_lag_us == t->apply_lag_us);
			assert_true(s->writer == t->writer && s->early == t->early);
			assert_true(s->figures.commits == t->figures.commits);
			assert_true(s->figures.conflicts == t->figures.conflicts);
			assert_true(s->figures.commit_us == t->figures.commit_us);
			assert_true(s->figures.max_prepared == t->figures.max_prepared);
			assert_true(t->figures.apply_index == s->figures.apply_index);
			assert_true(t->figures.apply_us == s->figures.apply_us);
			assert_true(t->figures.max_log_mb == s->figures.max_log_mb);
			assert_true(t->figures.table_lockers == s->figures.table_lockers);
			assert_true(t->figures.links == s->figures.links);
			assert_true(t->figures.duplicates == s->figures.duplicates);
			assert_true(t->figures.has_damaged_pages == s->figures.has_damaged_pages);
			assert_true(t->figures.cause == s->figures.cause);
			assert_true(t->figures.throttled_by == s->figures.throttled_by);
			assert_memory_equal(&t->figures.divergence, &s->figures.divergence, sizeof(s->figures.divergence));
			break;
		case WIRE_LEASE:
			assert_true(a->u.lease.term == b->u.lease.term && a->u.lease.known == b->u.lease.known);
			assert_true(a->u.lease.stable == b->u.lease.stable && a->u.lease.lease_ms == b->u.lease.lease_ms);
			break;
		case WIRE_HELLO:
		case WIRE_GOODBYE:
			assert_true(a->u.hello.epoch == b->u.hello.epoch);
			assert_true(a->u.hello.server_version == b->u.hello.server_version);
			assert_true(a->u.hello.product_version == b->u.hello.product_version);
			break;
		case WIRE_LOCKS:
		case WIRE_LOCKS_REPLY:
			assert_true(a->u.locks.term == b->u.locks.term && a->u.locks.stream == b->u.locks.stream);
			assert_true(a->u.locks.seq == b->u.locks.seq && a->u.locks.n == b->u.locks.n);
			for (uint32_t i = 0; i < a->u.locks.n; i++)
			{
				const struct wire_lock *x = &a->u.locks.record[i];
				const struct wire_lock *y = &b->u.locks.record[i];

				assert_true(x->what == y->what && x->mode == y->mode && x->flags == y->flags && x->owner == y->owner);
				assert_true(x->ticket == y->ticket && x->space == y->space && x->value == y->value);
			}
			break;
		case WIRE_FENCE:
		case WIRE_ROW_FENCE:
			assert_true(a->u.fence.term == b->u.fence.term && a->u.fence.ctx == b->u.fence.ctx);
			assert_true(a->u.fence.holder == b->u.fence.holder);
			assert_int_equal(a->u.fence.mode, b->u.fence.mode);
			assert_int_equal(a->u.fence.timeout_ms, b->u.fence.timeout_ms);
			assert_int_equal(a->u.fence.n_keys, b->u.fence.n_keys);
			for (uint32_t i = 0; i < a->u.fence.n_keys; i++)
				assert_true(a->u.fence.key[i] == b->u.fence.key[i]);
			break;
		case WIRE_FENCE_REPLY:
			assert_true(a->u.fence_reply.term == b->u.fence_reply.term);
			assert_true(a->u.fence_reply.ctx == b->u.fence_reply.ctx);
			assert_true(a->u.fence_reply.ok == b->u.fence_reply.ok);
			assert_true(a->u.fence_reply.index == b->u.fence_reply.index);
			break;
		case WIRE_ADVISORY:
			assert_true(a->u.advisory.is_answer == b->u.advisory.is_answer && a->u.advisory.ctx == b->u.advisory.ctx);
			assert_true(a->u.advisory.database == b->u.advisory.database && a->u.advisory.position == b->u.advisory.position);
			assert_int_equal(a->u.advisory.n, b->u.advisory.n);
			for (uint32_t i = 0; i < a->u.advisory.n; i++)
			{
				const struct wire_advisory_lock *x = &a->u.advisory.lock[i];
				const struct wire_advisory_lock *y = &b->u.advisory.lock[i];

				assert_true(x->key == y->key && x->is_pair == y->is_pair && x->exclusive == y->exclusive && x->granted == y->granted);
			}
			break;
		case WIRE_LOAN:
			assert_true(a->u.loan.what == b->u.loan.what && a->u.loan.at_end == b->u.loan.at_end);
			assert_true(a->u.loan.ctx == b->u.loan.ctx && a->u.loan.index == b->u.loan.index);
			assert_true(a->u.loan.version == b->u.loan.version && a->u.loan.count == b->u.loan.count);
			assert_true(a->u.loan.first == b->u.loan.first && a->u.loan.last == b->u.loan.last);
			assert_true(a->u.loan.database == b->u.loan.database);
			assert_string_equal(a->u.loan.schema, b->u.loan.schema);
			assert_string_equal(a->u.loan.name, b->u.loan.name);
			break;
		case WIRE_TRIAL:
			assert_int_equal(a->u.trial.what, b->u.trial.what);
			assert_int_equal(a->u.trial.txid.origin, b->u.trial.txid.origin);
			assert_int_equal(a->u.trial.txid.epoch, b->u.trial.txid.epoch);
			assert_true(a->u.trial.txid.number == b->u.trial.txid.number);
			assert_int_equal(a->u.trial.attempt, b->u.trial.attempt);
			assert_true(a->u.trial.index == b->u.trial.index);
			assert_int_equal(a->u.trial.sqlstate, b->u.trial.sqlstate);
			assert_string_equal(a->u.trial.message, b->u.trial.message);
			assert_string_equal(a->u.trial.detail, b->u.trial.detail);
			break;
		default:
			assert_same_raft(&a->u.raft, &b->u.raft);
			break;
	}
}

static void
test_msg_roundtrip(void **state)
{
	static struct msg_sample s;
	static struct wire_msg m;
	static uint8_t buf[32 * 1024];
	uint64_t	rng = SEED + 4;

	for (unsigned round = 0; round < 6000; round++)
	{
		struct raft_entry entries[SAMPLE_MAX_ENTRIES];
		size_t		len;
		void	   *copy;

		sample_msg(&rng, sample_msg_types[round % sample_n_msg_types], &s);
		len = encode_msg(&s.msg, buf, sizeof(buf));
		copy = exact_copy(buf, len);
		memset(&m, 0xa5, sizeof(m));
		assert_true(wire_msg_decode(&m, entries, SAMPLE_MAX_ENTRIES, copy, len));
		assert_same_msg(&s.msg, &m);
		if (m.type == RAFT_MSG_APPEND && m.u.raft.n_entries > 0)
			assert_false(wire_msg_decode(&m, entries, m.u.raft.n_entries - 1, copy, len));
		assert_int_equal(wire_msg_encode(&s.msg, copy, len), len);
		assert_memory_equal(copy, buf, len);
		assert_int_equal(wire_msg_encode(&s.msg, copy, len - 1), 0);
		free_copy(copy, len);
	}
}

/* Also when header and CRC are made to agree with what is left */
static void
test_msg_cut_or_lengthened(void **state)
{
	static struct msg_sample s;
	static uint8_t buf[32 * 1024],
				mended[32 * 1024];
	uint64_t	rng = SEED + 5;

	for (unsigned round = 0; round < 70; round++)
	{
		size_t		len;

		sample_msg(&rng, sample_msg_types[round % sample_n_msg_types], &s);
		len = encode_msg(&s.msg, buf, sizeof(buf));
		assert_true(frame_decodes(buf, len));
		for (size_t cut = 0; cut < len; cut++)
		{
			assert_false(frame_decodes(buf, cut));
			if (cut < WIRE_HEADER_SIZE)
			{
				assert_int_equal(wire_frame_length(buf, cut), 0);
				continue;
			}
			memcpy(mended, buf, cut);
			sample_mend_frame(mended, cut);
			assert_false(frame_decodes(mended, cut));
		}
		buf[len] = 0;
		assert_false(frame_decodes(buf, len + 1));
		sample_mend_frame(buf, len + 1);
		assert_false(frame_decodes(buf, len + 1));
	}
}

static void
test_msg_bit_flips(void **state)
{
	static struct msg_sample s;
	static uint8_t buf[32 * 1024];
	uint64_t	rng = SEED + 6;

	for (unsigned round = 0; round < 3 * sample_n_msg_types; round++)
	{
		size_t		len;

		sample_msg(&rng, sample_msg_types[round % sample_n_msg_types], &s);
		len = encode_msg(&s.msg, buf, sizeof(buf));
		for (size_t bit = 0; bit < len * 8; bit++)
		{
			/* all of header and first bytes, then a sample */
			if (bit > 1024 && sample_below(&rng, 16) != 0)
				continue;
			buf[bit / 8] ^= (uint8_t) (1 << bit % 8);
			assert_false(frame_decodes(buf, len));
			buf[bit / 8] ^= (uint8_t) (1 << bit % 8);
		}
		assert_true(frame_decodes(buf, len));
	}
}

static void
test_msg_bad_fields(void **state)
{
	static struct wire_msg m;
	static uint8_t buf[32 * 1024];
	struct raft_entry entry = {.term = 1,.type = RAFT_ENTRY_DATA,.len = 2,.data = "ab"};
	size_t		len;

#define REFUSED_WITH(offset, value) \
	do { \
		uint8_t		saved = buf[offset]; \
		buf[offset] = (value); \
		sample_mend_frame(buf, len); \
		assert_false(frame_decodes(buf, len)); \
		buf[offset] = saved; \
		sample_mend_frame(buf, len); \
		assert_true(frame_decodes(buf, len)); \
	} while (0)

	m.type = RAFT_MSG_APPEND;
	m.from = m.to = 1;
	m.u.raft.n_entries = 1;
	m.u.raft.entries = &entry;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(0, 0);			/* magic */
	REFUSED_WITH(2, WIRE_VERSION + 1);
	REFUSED_WITH(3, 0);			/* type */
	REFUSED_WITH(3, RAFT_MSG_COMMIT_IF + 1);
	REFUSED_WITH(3, WIRE_PROPOSE - 1);
	REFUSED_WITH(3, WIRE_ADVISORY + 1);
	REFUSED_WITH(4, RAFT_MAX_MEMBERS + 1);
	REFUSED_WITH(5, RAFT_MAX_MEMBERS + 1);
	REFUSED_WITH(6, 1);
	REFUSED_WITH(7, 1);
	for (int field = 0; field < 5; field++)
		REFUSED_WITH(24 + 8 * field + 7, 0x80);	/* beyond 63 bits */
	REFUSED_WITH(24 + 44 + 7, 0x80);	/* the entry's term */
	REFUSED_WITH(24 + 40, 0);	/* number of entries */
	REFUSED_WITH(24 + 40, 2);
	REFUSED_WITH(24 + 43, 0x80);
	REFUSED_WITH(24 + 44 + 8, RAFT_ENTRY_DATA + 1);
	REFUSED_WITH(24 + 44 + 9, 1);	/* length of the entry */
	REFUSED_WITH(24 + 44 + 9, 3);
	REFUSED_WITH(24 + 44 + 12, 0x80);

	m.type = RAFT_MSG_VOTE_REPLY;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 8, 2);	/* neither false nor true */
	m.type = RAFT_MSG_VOTE;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 24, 2);
	for (int field = 0; field < 3; field++)
		REFUSED_WITH(24 + 8 * field + 7, 0x80);
	m.type = RAFT_MSG_APPEND_REPLY;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 16, 2);
	REFUSED_WITH(24 + 15, 0x80);
	REFUSED_WITH(24 + 24, 0x80);
	REFUSED_WITH(24 + 32, 0x80);
	m.type = RAFT_MSG_REBUILD;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 15, 0x80);
	m.u.raft.term = UINT64_C(1) << 63;
	assert_int_equal(wire_msg_encode(&m, buf, sizeof(buf)), 0);

	memset(&m, 0, sizeof(m));
	m.type = WIRE_READ_REPLY;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 16, 2);

	m.type = WIRE_PROPOSE_ACK;
	m.u.propose_ack.n_rejects = 1;
	m.u.propose_ack.reject[0].reason = WIRE_REJECT_CONFLICT;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 20, 0);	/* number of rejects */
	REFUSED_WITH(24 + 20, 2);
	REFUSED_WITH(24 + 22, 0x80);
	REFUSED_WITH(24 + 24 + 8, 0);	/* reason */
	REFUSED_WITH(24 + 24 + 8, WIRE_REJECT_RESERVED + 1);

	memset(&m, 0, sizeof(m));
	m.type = WIRE_ROW_FENCE;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 32, CERT_UPDATE + 1);
	REFUSED_WITH(2, 4);			/* that version has no mode */
	m.u.fence.mode = CERT_UPDATE + 1;
	assert_int_equal(wire_msg_encode(&m, buf, sizeof(buf)), 0);

	memset(&m, 0, sizeof(m));
	m.type = WIRE_TRIAL;
	m.u.trial.what = WIRE_TRIAL_ERROR;
	strcpy(m.u.trial.message, "no");
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24, 0);		/* what */
	REFUSED_WITH(24, WIRE_TRIAL_ERROR + 1);
	REFUSED_WITH(24 + 30, 1);	/* length of the message */
	REFUSED_WITH(24 + 30, 3);
	REFUSED_WITH(24 + 31, 0x02);	/* longer than it may be */
	REFUSED_WITH(24 + 34, 0);	/* it ends too early */
	memset(m.u.trial.message, 'x', sizeof(m.u.trial.message));
	assert_int_equal(wire_msg_encode(&m, buf, sizeof(buf)), 0);

	memset(&m, 0, sizeof(m));
	m.type = WIRE_PROPOSE;
	m.u.propose.data = "abc";
	m.u.propose.len = 3;
	len = encode_msg(&m, buf, sizeof(buf));
	REFUSED_WITH(24 + 28, 2);
	REFUSED_WITH(24 + 28, 4);
	REFUSED_WITH(24 + 31, 0x80);
	m.u.propose.len = 0;
	assert_int_equal(wire_msg_encode(&m, buf, sizeof(buf)), 0);
	len -= 3;
	bytes_put32(buf + 24 + 28, 0);
	sample_mend_frame(buf, len);
	assert_false(frame_decodes(buf, len));
#undef REFUSED_WITH
}

/* The encoder keeps the limits which the decoder demands */
static void
test_msg_limits(void **state)
{
	static struct wire_msg m,
				got;
	static struct raft_entry entries[WIRE_MAX_ENTRIES + 1],
				back[WIRE_MAX_ENTRIES + 1];
	uint8_t    *frame = malloc(2 * WIRE_MAX_FRAME);
	uint8_t    *data = calloc(1, WIRE_MAX_ENTRY);
	size_t		len;

	assert_true(frame && data);
	memset(&m, 0, sizeof(m));
	m.type = RAFT_MSG_APPEND;
	m.u.raft.entries = entries;
	m.u.raft.n_entries = WIRE_MAX_ENTRIES;
	len = encode_msg(&m, frame, 2 * WIRE_MAX_FRAME);
	assert_true(wire_msg_decode(&got, back, WIRE_MAX_ENTRIES, frame, len));
	assert_int_equal(got.u.raft.n_entries, WIRE_MAX_ENTRIES);
	bytes_put32(frame + 24 + 40, WIRE_MAX_ENTRIES + 1);
	memset(frame + len, 0, 13);
	sample_mend_frame(frame, len + 13);
	assert_false(wire_msg_decode(&got, back, WIRE_MAX_ENTRIES + 1, frame, len + 13));
	m.u.raft.n_entries++;
	assert_int_equal(wire_msg_encode(&m, frame, 2 * WIRE_MAX_FRAME), 0);
	m.u.raft.n_entries = 1;
	entries[0].type = RAFT_ENTRY_DATA + 1;
	assert_int_equal(wire_msg_encode(&m, frame, 2 * WIRE_MAX_FRAME), 0);

	/* a frame of just WIRE_MAX_FRAME bytes, then of one more */
	entries[0] = (struct raft_entry) {.len = WIRE_MAX_ENTRY,.data = data};
	entries[1] = (struct raft_entry) {
		.len = WIRE_MAX_FRAME - WIRE_HEADER_SIZE - 44 - 2 * 13 - WIRE_MAX_ENTRY,.data = data
	};
	m.u.raft.n_entries = 2;
	len = encode_msg(&m, frame, 2 * WIRE_MAX_FRAME);
	assert_int_equal(len, WIRE_MAX_FRAME);
	assert_true(wire_msg_decode(&got, back, 2, frame, len));
	bytes_put32(frame + 16, WIRE_MAX_FRAME - WIRE_HEADER_SIZE + 1);
	assert_int_equal(wire_frame_length(frame, WIRE_HEADER_SIZE), 0);
	entries[1].len++;
	assert_int_equal(wire_msg_encode(&m, frame, 2 * WIRE_MAX_FRAME), 0);

	memset(&m, 0, sizeof(m));
	m.type = WIRE_PROPOSE_ACK;
	m.u.propose_ack.n_rejects = WIRE_MAX_REJECTS;
	for (int i = 0; i < WIRE_MAX_REJECTS; i++)
		m.u.propose_ack.reject[i].reason = WIRE_REJECT_RETRY;
	len = encode_msg(&m, frame, WIRE_MAX_FRAME);
	assert_true(wire_msg_decode(&got, NULL, 0, frame, len));
	bytes_put32(frame + 24 + 20, WIRE_MAX_REJECTS + 1);
	memcpy(frame + len, frame + len - 25, 25);
	sample_mend_frame(frame, len + 25);
	assert_false(wire_msg_decode(&got, NULL, 0, frame, len + 25));
	m.u.propose_ack.reject[7].reason = 0;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);
	m.u.propose_ack.reject[7].reason = WIRE_REJECT_RETRY;
	m.u.propose_ack.n_rejects++;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);

	m.type = WIRE_HELLO;
	assert_true(wire_msg_encode(&m, frame, WIRE_MAX_FRAME) > 0);
	m.to = RAFT_MAX_MEMBERS + 1;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);
	m.to = 0;
	m.type = WIRE_ADVISORY + 1;
	assert_int_equal(wire_msg_encode(&m, frame, WIRE_MAX_FRAME), 0);
	free(frame);
	free(data);
}

/* The layout itself: members of one cluster may be of different builds */
static void
test_layout(void **state)
{
	static const uint8_t vote[] = {
		'M', 'M', 1, 3, 2, 5, 0, 0,
		8, 7, 6, 5, 4, 3, 2, 1, 25, 0, 0, 0, 0xfe, 0xfa, 0x9a, 0x77,
		0x11, 0, 0, 0, 0, 0, 0, 0, 0x22, 0x01, 0, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0, 0, 1
	};
	static const uint8_t txn[] = {
		1, 14, 3, 0, 4, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 6, 0, 0, 0,
		0, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0,
		0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0,
		0x21, 0, 0, 0, 0, 0, 0, 0, 2,
		0x22, 0, 0, 0, 0, 0, 0, 0, 0x83, 1, 0, 0, 0, 0, 0, 0, 0,
		'x', 'y', 'z'
	};
	uint8_t		buf[256];
	static struct wire_msg m;
	struct cert_key keys[2] = {
		{.hash = 0x21,.mode = CERT_NO_KEY_UPDATE,.seen = 7},
		{.hash = 0x22,.mode = CERT_UPDATE,.seen = 1}
	};
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.flags = WIRE_TXN_DDL | WIRE_TXN_LARGE | WIRE_TXN_PREPARE,
		.txid = {.origin = 3,.epoch = 4,.number = 5},.attempt = 6,.n_fragments = 1,.seen = 7,
		.first_fragment = 9,.commit_time_us = -2,.n_keys = 2,.len = 3,.data = "xyz"
	};

	m.type = RAFT_MSG_VOTE;
	m.from = 2;
	m.to = 5;
	m.cluster = UINT64_C(0x0102030405060708);
	m.u.raft.term = 0x11;
	m.u.raft.last_index = 0x122;
	m.u.raft.last_term = 0x10;
	m.u.raft.transfer = true;
	assert_int_equal(wire_msg_encode(&m, buf, sizeof(buf)), sizeof(vote));
	assert_memory_equal(buf, vote, sizeof(vote));

	assert_int_equal(wire_entry_encode(&e, keys, buf, sizeof(buf)), sizeof(txn));
	assert_memory_equal(buf, txn, sizeof(txn));
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_entry_roundtrip),
		cmocka_unit_test(test_entry_cut_or_lengthened),
		cmocka_unit_test(test_entry_peek_and_stamp_lengths),
		cmocka_unit_test(test_entry_stamp),
		cmocka_unit_test(test_entry_bad_fields),
		cmocka_unit_test(test_entry_largest),
		cmocka_unit_test(test_msg_roundtrip),
		cmocka_unit_test(test_msg_cut_or_lengthened),
		cmocka_unit_test(test_msg_bit_flips),
		cmocka_unit_test(test_msg_bad_fields),
		cmocka_unit_test(test_msg_limits),
		cmocka_unit_test(test_layout),
	};

	return cmocka_run_group_tests_name("wire", tests, NULL, NULL);
}
