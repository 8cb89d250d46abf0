/*-------------------------------------------------------------------------
 *
 * sim_serial.c
 *		Random SERIALIZABLE transactions on lagging nodes, certified by core/serial.
 *
 * The oracle knows nothing of boxes.  It evaluates each query on the old and new versions of
 * each changed row, and looks for a cycle in the dependencies that result.  A node's PostgreSQL
 * is modeled as the weakest correct one: it only refuses a cycle among its own transactions
 * since its last start.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "serial/box.h"
#include "serial/marks.h"
#include "serial/solo.h"
#include "sim.h"

#define NODES		3
#define TABLES		2
#define ROWS		6
#define COLUMNS		3			/* the first is the key */
#define MAX_OPS		3
#define SESSIONS	5
#define MAX_DONE	64			/* a set of them is one word */
#define STEPS		200
#define HISTORIES	10
#define BYTES		1024

struct row
{
	bool		exists;
	uint64_t	value[COLUMNS];
};

struct query
{
	uint64_t	table;
	uint64_t	low[COLUMNS];
	uint64_t	high[COLUMNS];
};

struct txn
{
	uint8_t		node;			/* 0: the session is idle */
	unsigned	life;
	uint64_t	snapshot;
	uint64_t	index;
	unsigned	n_queries;
	struct query query[MAX_OPS];
	unsigned	n_changes;
	struct row	version[MAX_OPS][2];	/* old and new */
	uint64_t	precedes;		/* set of committed transactions */
};

static struct
{
	struct
	{
		struct wire_entry entry;
		uint8_t		bytes[BYTES];
		struct row	rows[ROWS];
		uint64_t	written[ROWS];
	}			log[STEPS + NODES + 1];
	uint64_t	last;
	struct
	{
		unsigned	life;
		uint64_t	decided;
		uint64_t	applied;
		struct solo_view view;
	}			node[NODES + 1];
	unsigned	lives;
	struct marks *marks;
	struct txn	session[SESSIONS];
	struct txn	done[MAX_DONE];
	unsigned	n_done;
	uint64_t	now_ms;
}			w;

static struct sim_rng rng;
static const char *mutation = "";
static unsigned long long writers;

static bool
mistake(const char *name)
{
	return strcmp(mutation, name) == 0;
}

static uint64_t
table_of(const struct row *r)
{
	return 10 + r->value[0] % TABLES;
}

/* ---- the oracle ---- */

static bool
finds(const struct query *q, const struct row *r)
{
	bool		found = r->exists && q->table == table_of(r);

	for (int c = 0; c < COLUMNS; c++)
		found &= q->low[c] <= r->value[c] && r->value[c] <= q->high[c];
	return found;
}

static bool
affects(const struct txn *writer, const struct txn *t)
{
	bool		found = false;

	for (unsigned i = 0; i < writer->n_changes; i++)
	{
		for (unsigned q = 0; q < t->n_queries; q++)
			found |= finds(&t->query[q], &writer->version[i][0]) || finds(&t->query[q], &writer->version[i][1]);
		for (unsigned k = 0; k < t->n_changes; k++)
			found |= t->version[k][0].value[0] == writer->version[i][0].value[0];
	}
	return found;
}

static bool
precedes(const struct txn *a, const struct txn *b)
{
	return (a->index <= b->snapshot && affects(a, b)) || (b->index > a->snapshot && affects(b, a));
}

static bool
closes_cycle(const struct txn *t, bool local)
{
	uint64_t	reached = t->precedes;
	uint64_t	before;

	do
	{
		before = reached;
		for (unsigned i = 0; i < w.n_done; i++)
		{
			if (!(reached >> i & 1) || (local && w.done[i].life != t->life))
				continue;
			if (precedes(&w.done[i], t))
				return true;
			reached |= w.done[i].precedes;
		}
	} while (reached != before);
	return false;
}

/* ---- the cluster ---- */

static bool
append(struct wire_entry e)
{
	struct wire_reject reject;
	uint8_t    *bytes = w.log[w.last + 1].bytes;
	size_t		len;

	w.log[w.last + 1] = w.log[w.last];
	len = wire_entry_encode(&e, NULL, bytes, BYTES);
	if (!wire_entry_decode(&e, bytes, len))
		abort();
	if (marks_check(w.marks, &e, w.now_ms, &reject) != 0)
		return false;
	if (!wire_entry_decode(&w.log[++w.last].entry, bytes, wire_entry_logged_len(&e, len)))
		abort();
	marks_add(w.marks, w.last, &w.log[w.last].entry, NULL);
	return true;
}

static void
append_epoch(uint8_t node)
{
	(void) append((struct wire_entry) {.kind = WIRE_ENTRY_EPOCH,.txid.origin = node});
}

/* The new leader knows only the tail of the log, and may have little memory */
static void
elect(void)
{
	uint64_t	from = sim_between(&rng, 1, w.last + 1);

	marks_free(w.marks);
	w.marks = marks_create(sim_chance(&rng, 200) ? 400 : 100000, from);
	for (; from <= w.last; from++)
		marks_add(w.marks, from, &w.log[from].entry, NULL);
}

static void
restart(uint8_t n)
{
	w.node[n].applied = sim_between(&rng, w.node[n].applied * 3 / 4, w.node[n].applied);
	if (w.node[n].life == 0 || !mistake("own-run-after-restart"))
	{
		w.node[n].decided = w.node[n].applied;
		solo_start(&w.node[n].view);
	}
	w.node[n].life = ++w.lives;
	append_epoch(n);
}

static void
advance(uint8_t n)
{
	for (uint64_t upto = sim_between(&rng, w.node[n].decided, w.last); w.node[n].decided < upto;)
	{
		const struct wire_entry *e = &w.log[++w.node[n].decided].entry;

		solo_note(&w.node[n].view, w.node[n].decided, e, e->txid.epoch == w.node[n].life, w.now_ms);
	}
	w.node[n].applied = sim_between(&rng, w.node[n].applied, w.node[n].decided);
}

/* ---- transactions ---- */

static void
begin(struct txn *t, uint8_t n)
{
	uint64_t	key = sim_below(&rng, ROWS);

	if (!solo_allows_snapshot(&w.node[n].view, w.node[n].applied, w.node[n].applied) && !mistake("snapshot-in-run"))
	{
		if (w.node[n].view.until == SOLO_OPEN)
			append_epoch(n);
		return;
	}
	*t = (struct txn) {.node = n,.life = w.node[n].life,.snapshot = w.node[n].applied};
	t->n_queries = sim_between(&rng, 1, MAX_OPS);
	for (struct query *q = t->query; q < t->query + t->n_queries; q++)
	{
		q->table = 10 + sim_below(&rng, TABLES);
		for (int c = 0; c < COLUMNS; c++)
		{
			bool		any = sim_chance(&rng, 650);

			q->low[c] = any ? 0 : sim_below(&rng, ROWS);
			q->high[c] = any ? UINT64_MAX : q->low[c] + sim_below(&rng, 3);
		}
	}
	t->n_changes = sim_below(&rng, MAX_OPS);
	for (unsigned i = 0; i < t->n_changes; i++, key = (key + 2) % ROWS)
	{
		t->version[i][0] = w.log[t->snapshot].rows[key];
		t->version[i][1].exists = sim_chance(&rng, 800);
		t->version[i][0].value[0] = t->version[i][1].value[0] = key;
		for (int c = 1; c < COLUMNS; c++)
			t->version[i][1].value[c] = sim_below(&rng, ROWS);
	}
}

/* Transactions differ in which columns they take for indexed, and in their order */
static void
note(struct box_set *set, uint64_t table, const uint64_t *low, const uint64_t *high)
{
	struct box	b = {.table = table};

	for (uint64_t i = 0, c = sim_below(&rng, 2); i < COLUMNS; i++, c = (c + 1) % COLUMNS)
	{
		if (high[c] != UINT64_MAX && sim_chance(&rng, 900))
			(void) box_restrict(&b, (struct box_interval) {c, low[c], high[c]});
	}
	box_set_add(set, &b);
}

static uint32_t
encode(struct box_set *set, uint8_t *bytes)
{
	return box_set_encode(set, bytes, sim_chance(&rng, 100) ? sim_between(&rng, BOX_MIN_SIZE, 200) : BYTES / 3);
}

static bool
propose(const struct txn *t)
{
	struct box	boxes[2][8];
	uint8_t		bytes[2][BYTES];
	struct box_set reads = {boxes[0], sim_between(&rng, 2, 8), 0};
	struct box_set marks = {boxes[1], reads.capacity, 0};
	struct wire_entry e = {
		.kind = WIRE_ENTRY_TXN,.extended = true,.flags = WIRE_TXN_SERIAL,.txid = {t->node, t->life, t - w.session},
		.reads = bytes[0],.marks = bytes[1],.snapshot = mistake("late-snapshot") ? w.node[t->node].applied : t->snapshot
	};

	for (const struct query *q = t->query; q < t->query + t->n_queries && !mistake("no-reads"); q++)
	{
		bool		found = false;

		for (int r = 0; r < ROWS; r++)
			found |= finds(q, &w.log[t->snapshot].rows[r]);
		if (found || !mistake("found-rows-only"))
			note(&reads, q->table, q->low, q->high);
	}
	for (unsigned i = 0; i < t->n_changes; i++)
	{
		/* what the certification of keys does */
		if (w.log[w.last].written[t->version[i][0].value[0]] > t->snapshot)
			return false;
		for (const struct row *r = &t->version[i][mistake("no-old-mark")]; r <= &t->version[i][1]; r++)
		{
			if (r->exists)
				note(&marks, table_of(r), r->value, r->value);
		}
	}
	if (solo_is_wanted(&w.node[t->node].view, w.now_ms) || sim_chance(&rng, 500))
		e.flags |= WIRE_TXN_SOLO;
	e.reads_len = encode(&reads, bytes[0]);
	e.marks_len = encode(&marks, bytes[1]);
	e.reserve_ms = sim_chance(&rng, 100) ? 2000 : 0;
	return append(e);
}

/* Returns false if it commits an anomaly */
static bool
commit(struct txn *t)
{
	t->index = w.last + 1;
	for (unsigned i = 0; i < w.n_done; i++)
		t->precedes |= (uint64_t) precedes(t, &w.done[i]) << i;
	if (t->life != w.node[t->node].life || (closes_cycle(t, true) && !mistake("no-local-check")) ||
		(t->n_changes > 0 && !propose(t)))
		return true;
	if (closes_cycle(t, false))
		return false;
	for (unsigned i = 0; i < t->n_changes; i++)
	{
		w.log[w.last].rows[t->version[i][1].value[0]] = t->version[i][1];
		w.log[w.last].written[t->version[i][1].value[0]] = w.last;
	}
	for (unsigned i = 0; i < w.n_done; i++)
		w.done[i].precedes |= (uint64_t) precedes(&w.done[i], t) << w.n_done;
	w.done[w.n_done++] = *t;
	writers += t->n_changes > 0;
	return true;
}

static const char *
run_history(void)
{
	unsigned	spread = sim_below(&rng, 3) * 300;

	marks_free(w.marks);
	memset(&w, 0, sizeof(w));
	elect();
	for (uint8_t n = 1; n <= NODES; n++)
		restart(n);
	for (int step = 0; step < STEPS && w.n_done < MAX_DONE; step++, w.now_ms += 500)
	{
		struct txn *t = &w.session[sim_below(&rng, SESSIONS)];
		uint8_t		node = sim_chance(&rng, spread) ? sim_between(&rng, 1, NODES) : 1;

		for (uint8_t n = 1; n <= NODES; n++)
			advance(n);
		if (sim_chance(&rng, 15))
			elect();
		else if (sim_chance(&rng, 20))
			restart(node);
		else if (t->node == 0)
			begin(t, node);
		else if (commit(t))
			t->node = 0;
		else
			return "the committed transactions have no serial order";
	}
	return NULL;
}

int
main(int argc, char **argv)
{
	unsigned long long seeds = 100;
	unsigned long long first = 1;

	for (int i = 1; i < argc; i++)
	{
		if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc)
			seeds = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--first-seed") == 0 && i + 1 < argc)
			first = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--mutate") == 0 && i + 1 < argc)
			mutation = argv[++i];
		else
		{
			fprintf(stderr, "usage: sim_serial [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (unsigned long long seed = first; seed < first + seeds; seed++)
	{
		const char *violation = NULL;
		unsigned long long before = writers;

		rng.state = seed;
		for (int i = 0; i < HISTORIES && violation == NULL; i++)
			violation = run_history();
		if (violation == NULL && writers - before < 10ULL * HISTORIES)
			violation = "too few writers have committed";
		if (violation != NULL)
		{
			printf("sim_serial: seed %llu failed: %s\n", seed, violation);
			return 1;
		}
	}
	printf("sim_serial: %llu seeds passed, %llu writers committed\n", seeds, writers);
	return 0;
}
