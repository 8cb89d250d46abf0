/*-------------------------------------------------------------------------
 *
 * marks.c
 *		The marks of recent log entries, and the check of a proposal's reads against them.
 *
 * Marks stay encoded, in a list by index.  Adding them costs a follower one copy, and a check
 * visits only the entries that are newer than the snapshot.
 *
 *-------------------------------------------------------------------------
 */
#include "marks.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "../base/bytes.h"
#include "box.h"

/*
 * Comparisons for one proposal.  The leader must not miss its heartbeats over checks.  So once the proposals of one
 * step of its loop have used this many together, further ones are sent back, and their sessions propose them again.
 */
#define CHECK_BUDGET	2000000

struct record
{
	TAILQ_ENTRY(record) link;
	uint64_t	index;
	bool		solo;
	uint32_t	len;
	uint8_t		boxes[];
};

/* S5 */
struct reservation
{
	struct box_index *reads;	/* NULL: there is none */
	struct wire_txid loser;
	uint32_t	length_ms;
	uint64_t	until_ms;
};

struct marks
{
	TAILQ_HEAD(records, record) records;
	size_t		memory;
	size_t		memory_limit;
	uint64_t	forgotten;		/* all marks above this index are known */
	uint8_t		solo_origin;	/* S4: whose run the log ends with, or 0 */
	uint64_t	solo_from;
	uint64_t	step_ms;		/* the time stands still during a step */
	long		spent_in_step;
	struct reservation reservation;
};

struct marks *
marks_create(size_t memory_limit, uint64_t next_index)
{
	struct marks *m = calloc(1, sizeof(*m));

	if (m == NULL)
		return NULL;
	TAILQ_INIT(&m->records);
	m->memory_limit = memory_limit;
	m->forgotten = next_index > 0 ? next_index - 1 : 0;
	return m;
}

void
marks_free(struct marks *m)
{
	if (m == NULL)
		return;
	marks_truncate(m, 1);
	free(m->reservation.reads);
	free(m);
}

static void
remove_record(struct marks *m, struct record *r)
{
	TAILQ_REMOVE(&m->records, r, link);
	m->memory -= sizeof(*r) + r->len;
	free(r);
}

void
marks_forget(struct marks *m, uint64_t index)
{
	if (index > m->forgotten)
		m->forgotten = index;
}

void
marks_truncate(struct marks *m, uint64_t from)
{
	for (struct record *r = TAILQ_LAST(&m->records, records), *previous; r != NULL && r->index >= from; r = previous)
	{
		previous = TAILQ_PREV(r, records, link);
		remove_record(m, r);
	}
	if (m->forgotten >= from)
		m->forgotten = from - 1;
	m->solo_origin = 0;
}

/* S2.  Keys of rows cannot be told from those of tables, but no read will match them. */
static bool
is_changed_table(const struct cert_key *key)
{
	return key->mode >= CERT_NO_KEY_UPDATE;
}

void
marks_add(struct marks *m, uint64_t index, const struct wire_entry *e, const struct cert_key *keys)
{
	uint32_t	n_keys = (e->flags & WIRE_TXN_DDL) ? e->n_keys : 0;
	uint32_t	len = e->marks_len;
	struct bytes_out out;
	struct record *r;

	if (e->kind == WIRE_ENTRY_EPOCH || (e->flags & WIRE_TXN_SERIAL))
	{
		if (m->solo_origin != e->txid.origin)
			m->solo_from = index;
		m->solo_origin = (e->flags & WIRE_TXN_SOLO) ? e->txid.origin : 0;
	}
	for (uint32_t k = 0; k < n_keys; k++)
		len += is_changed_table(&keys[k]) ? BOX_MIN_SIZE : 0;
	if (len == 0)
		return;
	r = malloc(sizeof(*r) + len);
	if (r == NULL)
	{
		marks_forget(m, index);
		return;
	}
	*r = (struct record) {.index = index,.solo = (e->flags & WIRE_TXN_SOLO) != 0,.len = len};
	out = bytes_out(r->boxes, len);
	bytes_out_raw(&out, e->marks, e->marks_len);
	for (uint32_t k = 0; k < n_keys; k++)
	{
		if (is_changed_table(&keys[k]))
			box_encode(&out, &(struct box) {.table = keys[k].hash});
	}
	TAILQ_INSERT_TAIL(&m->records, r, link);
	m->memory += sizeof(*r) + len;

	for (struct record *oldest = TAILQ_FIRST(&m->records); oldest != NULL && m->memory > m->memory_limit; oldest = r)
	{
		r = TAILQ_NEXT(oldest, link);
		marks_forget(m, oldest->index);
		remove_record(m, oldest);
	}
}

/* S3 and S4.  Reports the newest conflict, which a retry has to see. */
static uint8_t
check_reads(struct marks *m, const struct wire_entry *e, const struct box_index *reads, long *budget,
			struct wire_reject *reject)
{
	bool		continues_run = (e->flags & WIRE_TXN_SOLO) && m->solo_origin == e->txid.origin;

	for (const struct record *r = TAILQ_LAST(&m->records, records); r != NULL && r->index > e->snapshot;
		 r = TAILQ_PREV(r, records, link))
	{
		m->spent_in_step++;
		if (continues_run && r->solo && r->index >= m->solo_from)
			continue;
		if (box_index_overlaps(reads, r->boxes, r->len, budget, &reject->hash))
		{
			reject->index = r->index;
			if (*budget < 0)
				reject->hash = MARKS_TOO_MANY;
			return WIRE_REJECT_READS;
		}
	}
	if (e->snapshot >= m->forgotten)
		return 0;
	reject->index = m->forgotten;
	reject->hash = MARKS_TOO_MANY;
	return WIRE_REJECT_READS;
}

static bool
same_session(const struct wire_txid *a, const struct wire_txid *b)
{
	return a->origin == b->origin && wire_holder_of(a->number) == wire_holder_of(b->number);
}

/* Transactions with fragments are exempt: they hold locks on all nodes, and are expensive to send again */
static bool
must_wait(const struct reservation *reservation, const struct wire_entry *e, uint64_t *table)
{
	long		budget = CHECK_BUDGET;

	return reservation->reads != NULL && e->n_fragments == 0 &&
		box_index_overlaps(reservation->reads, e->marks, e->marks_len, &budget, table);
}

uint8_t
marks_check(struct marks *m, const struct wire_entry *e, uint64_t now_ms, struct wire_reject *reject)
{
	struct reservation *reservation = &m->reservation;
	uint8_t		reason = 0;

	if (!(e->flags & WIRE_TXN_SERIAL))
		return 0;
	if (box_count(e->marks, e->marks_len) < 0 || e->reserve_ms > MARKS_MAX_RESERVE_MS)
		return WIRE_REJECT_MALFORMED;
	if (now_ms != m->step_ms)
		m->spent_in_step = 0;
	m->step_ms = now_ms;
	if (m->spent_in_step >= CHECK_BUDGET && e->n_fragments == 0)
		return WIRE_REJECT_RETRY;
	if (now_ms >= reservation->until_ms || same_session(&reservation->loser, &e->txid))
	{
		free(reservation->reads);
		*reservation = (struct reservation) {0};
	}
	if (e->reads_len > 0)
	{
		struct box_index *reads = box_index_create(e->reads, e->reads_len);
		long		budget = CHECK_BUDGET;

		if (reads == NULL)
			return box_count(e->reads, e->reads_len) < 0 ? WIRE_REJECT_MALFORMED : WIRE_REJECT_RETRY;
		reason = check_reads(m, e, reads, &budget, reject);
		m->spent_in_step += CHECK_BUDGET - budget;
		/* a much longer transaction takes over, or a stream of short ones would starve it */
		if (reason == WIRE_REJECT_READS && e->reserve_ms > 2 * reservation->length_ms)
		{
			free(reservation->reads);
			*reservation = (struct reservation) {reads, e->txid, e->reserve_ms, now_ms + e->reserve_ms};
		}
		else
			free(reads);
	}
	return reason == 0 && must_wait(reservation, e, &reject->hash) ? WIRE_REJECT_RESERVED : reason;
}
