/*-------------------------------------------------------------------------
 *
 * sim_columns.c
 *		Checks the rules of core/merge/columns.h against a model.
 *
 * Three to five nodes with skewed clocks change one row, receive each other's changes in any
 * causal order, and forget their state as early as the horizon allows.  The model keeps no
 * state: it computes the row from the set of changes that a node has.  After every step the
 * node's row must equal the model's, which implies convergence.  In addition, columns that share
 * a constraint must have values that some origin wrote together, and a conflict must be reported
 * exactly when a change meets a value that it had not seen.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "merge/columns.h"
#include "sim.h"

#define MAX_NODES	5
#define MAX_EVENTS	40
#define COLUMNS		5
#define CONSTRAINTS	2
#define HISTORIES	10

#define BIT(i)		((uint64_t) 1 << (i))

/* No sum of the generated amounts comes near this */
#define NOT_A_NUMBER	(UINTPTR_MAX / 2)

/* Deliberate mistakes of the code that calls the rules */
enum fault
{
	NO_FAULT, NO_GROUPS, CELL_OUTLIVES_ROW, REPLACED_NOT_SENT, FLOOR_LOST, BASE_COUNTED, TRUNCATE_KEEPS_SHARES,
	TRUNCATED_JOINS, N_FAULTS
};

static const char *const fault_name[N_FAULTS] = {
	"none", "no-groups", "cell-outlives-row", "replaced-not-sent", "floor-lost", "base-counted", "truncate-keeps-shares",
	"truncated-joins"
};

struct event
{
	struct merge_change change;
	bool		truncates;
	bool		upsert;
	int			value[COLUMNS];
	bool		changed[COLUMNS];
	merge_version replaced[COLUMNS];
	merge_amount after;
	merge_amount before;

	/* for the model only */
	uint64_t	seen;
	merge_version true_life;
};

struct node
{
	uint64_t	has;
	merge_version clock;
	merge_version horizon;
	merge_version truncated;
	bool		exists;
	int			value[COLUMNS];
	struct merge_row row;
	merge_version stored_at;	/* the clock when the row's life began here */
	struct merge_row cell[COLUMNS];
	struct merge_row floor;
	struct merge_counter counter;
	struct merge_share shares[MAX_EVENTS];
};

static enum fault fault = NO_FAULT;
static struct sim_rng rng;
static struct node nodes[MAX_NODES];
static struct event events[MAX_EVENTS];
static int	n_nodes;
static int	n_events;
static int	constraint[CONSTRAINTS][2];
static int	group[COLUMNS];
static const char *violation;

/* ---- the model ---- */

struct model
{
	bool		exists;
	merge_version life;
	int			writer[COLUMNS];	/* the event that gave each column its value */
	merge_amount count;
};

static bool
has_become_nan(uint64_t has, merge_version life)
{
	for (int i = 0; i < n_events; i++)
	{
		if (events[i].after == NOT_A_NUMBER && events[i].true_life == life && (has & BIT(i)))
			return true;
	}
	return false;
}

static struct model
model_of(uint64_t has)
{
	struct model m = {0};
	merge_version ended = 0;
	merge_version replaced = 0;

	for (int i = 0; i < n_events; i++)
	{
		const struct event *e = &events[i];

		if (!(has & BIT(i)))
			continue;
		if (e->change.op == MERGE_OP_DELETE && e->true_life > ended)
			ended = e->true_life;
		if (e->change.op == MERGE_OP_INSERT && !e->upsert && e->true_life > replaced)
			replaced = e->true_life;
		if (e->change.op == MERGE_OP_INSERT && e->true_life > m.life)
		{
			m.life = e->true_life;
			m.count = e->before;
			for (int c = 0; c < COLUMNS; c++)
				m.writer[c] = i;
		}
	}
	m.exists = m.life > ended;
	for (int i = 0; m.exists && i < n_events; i++)
	{
		const struct event *e = &events[i];

		if (!(has & BIT(i)))
			continue;
		if (e->true_life == m.life || (e->true_life > ended && e->true_life > replaced && !has_become_nan(has, e->true_life)))
			m.count += e->after - e->before;
		for (int c = 0; e->true_life == m.life && c < COLUMNS; c++)
		{
			if (e->changed[c] && e->change.version > events[m.writer[c]].change.version)
				m.writer[c] = i;
		}
	}
	if (has_become_nan(has, m.life))
		m.count = NOT_A_NUMBER;
	return m;
}

static bool
was_written_together(const int *value, int a, int b)
{
	for (int i = 0; i < n_events; i++)
	{
		if (events[i].value[a] == value[a] && events[i].value[b] == value[b])
			return true;
	}
	return false;
}

static void
check(const struct node *n)
{
	struct model m = model_of(n->has);

	if (n->exists != m.exists)
		violation = "the row is missing, or should be";
	if (!n->exists || !m.exists)
		return;
	if (n->counter.value != m.count)
		violation = "the counter differs from the model's";
	for (int c = 0; c < COLUMNS; c++)
	{
		if (n->value[c] != events[m.writer[c]].value[c])
			violation = "a column differs from the model's";
	}
	for (int i = 0; i < CONSTRAINTS; i++)
	{
		if (!was_written_together(n->value, constraint[i][0], constraint[i][1]))
			violation = "a constraint has values that no node has checked";
	}
}

/* ---- a node ---- */

static merge_amount
sum(unsigned type, merge_amount value, merge_amount plus, merge_amount minus)
{
	return value == NOT_A_NUMBER || plus == NOT_A_NUMBER || minus == NOT_A_NUMBER ? NOT_A_NUMBER : value + plus - minus;
}

static bool
is_finite(unsigned type, merge_amount amount)
{
	return amount != NOT_A_NUMBER;
}

static merge_amount
incremented(merge_amount value)
{
	return sum(0, value, sim_chance(&rng, 20) ? NOT_A_NUMBER : sim_below(&rng, 1000000), 0);
}

static void
apply_shares(struct node *n, const struct merge_row *before, const struct event *e)
{
	enum merge_share_step step = merge_share_step(&n->floor, before, n->exists, e->change.op, e->change.life, e->upsert);

	merge_counter_apply(&n->counter, step, e->change.life, e->after, e->upsert && fault == BASE_COUNTED ? 0 : e->before);
	if (fault == FLOOR_LOST)
		n->floor.version = 0;
}

static void
insert_row(struct node *n, const struct merge_row *before, const struct event *e)
{
	if (e->upsert)
		apply_shares(n, before, e);
	else
		n->counter.value = e->after;
	memcpy(n->value, e->value, sizeof(n->value));
	n->exists = true;
	n->stored_at = n->clock;
	for (int c = 0; fault == CELL_OUTLIVES_ROW && c < COLUMNS; c++)
		n->cell[c].born = e->change.life;
}

static void
truncate_table(struct node *n, const struct event *e)
{
	if (e->change.life > n->truncated)
		n->truncated = e->change.life;
	if (n->row.born < e->change.life)
		n->exists = false;
	else if (fault != TRUNCATE_KEEPS_SHARES)
		apply_shares(n, &n->row, e);
}

static void
update_locally(struct node *n, struct event *e)
{
	for (int c = 0; c < COLUMNS; c++)
	{
		e->changed[c] = sim_chance(&rng, 300);
		n->value[c] = e->value[c] = e->changed[c] ? n_events + 1 : n->value[c];
	}
	if (fault != NO_GROUPS)
		merge_groups_extend(group, COLUMNS, e->changed);
	for (int c = 0; c < COLUMNS; c++)
	{
		if (e->changed[c])
			e->replaced[c] = merge_column_local(&n->cell[c], &n->row, e->change.version, n->horizon);
	}
	e->before = n->counter.value;
	n->counter.value = e->after = incremented(e->before);
}

static void
write_change(struct node *n, unsigned deletes)
{
	struct event *e = &events[n_events];
	merge_version version = (n->clock / MERGE_STEP + (merge_version) sim_between(&rng, 1, 8)) * MERGE_STEP + (n - nodes);

	*e = (struct event) {.change = {.op = MERGE_OP_DELETE,.version = version,.life = version},.seen = n->has,.true_life = version};
	e->truncates = sim_chance(&rng, deletes / 5);
	if (e->truncates)
		truncate_table(n, e);
	else if (!n->exists)
	{
		e->change.op = MERGE_OP_INSERT;
		e->upsert = sim_chance(&rng, 850);
		e->before = sim_below(&rng, 1000000);
		e->after = incremented(e->before);
		for (int c = 0; c < COLUMNS; c++)
			e->value[c] = n_events + 1;
		insert_row(n, &n->row, e);
	}
	else
	{
		e->change.life = merge_row_incarnation(&n->row, n->horizon);
		e->true_life = model_of(n->has).life;
		n->exists = !sim_chance(&rng, deletes);
		if (n->exists)
		{
			e->change.op = MERGE_OP_UPDATE;
			update_locally(n, e);
		}
	}
	if (!e->truncates)
		merge_local(&n->row, e->change.op, version, version);
	n->clock = version;
	n->has |= BIT(n_events++);
}

static void
merge_update(struct node *n, const struct event *e)
{
	struct model m = model_of(n->has);

	for (int c = 0; c < COLUMNS; c++)
	{
		enum merge_column_verdict verdict;

		if (!e->changed[c])
			continue;
		verdict = merge_column_apply(&n->cell[c], &n->row, e->change.version, fault == REPLACED_NOT_SENT ? 0 : e->replaced[c]);
		if (verdict != MERGE_COLUMN_KEEP)
			n->value[c] = e->value[c];
		if (verdict != MERGE_COLUMN_TAKE && (e->seen & BIT(m.writer[c])))
			violation = "a conflict is reported where there is none";
		if (verdict == MERGE_COLUMN_TAKE && !(e->seen & BIT(m.writer[c])))
			violation = "a value is lost without a report";
	}
	n->counter.value = sum(0, n->counter.value, e->after, e->before);
}

static void
merge_event(struct node *n, const struct event *e)
{
	struct merge_row before = n->row;
	struct merge_result result = merge_apply(&n->row, n->truncated, &e->change);

	if (result.verdict == MERGE_SKIP)
	{
		if (result.conflict != MERGE_TRUNCATED || (fault == TRUNCATED_JOINS && n->exists))
			apply_shares(n, &before, e);
	}
	else if (e->change.op == MERGE_OP_INSERT)
		insert_row(n, &before, e);
	else if (e->change.op == MERGE_OP_UPDATE)
		merge_update(n, e);
	else
		n->exists = false;
}

/* Receives any event whose causes the node has */
static void
receive(struct node *n)
{
	int			start = (int) sim_below(&rng, MAX_EVENTS);

	for (int k = 0; k < n_events; k++)
	{
		int			i = (start + k) % n_events;

		if ((n->has & BIT(i)) || (events[i].seen & ~n->has))
			continue;
		if (events[i].truncates)
			truncate_table(n, &events[i]);
		else
			merge_event(n, &events[i]);
		n->has |= BIT(i);
		if (events[i].change.version > n->clock)
			n->clock = events[i].change.version;
		return;
	}
}

/* The horizon may pass what every node has, and what every event still to come here has seen */
static void
advance_horizon(struct node *n)
{
	uint64_t	settled = n->has;
	merge_version limit = INT64_MAX;

	for (int i = 0; i < n_nodes; i++)
		settled &= nodes[i].has;
	for (int i = 0; i < n_events; i++)
		settled &= n->has & BIT(i) ? UINT64_MAX : events[i].seen;
	for (int i = 0; i < n_events; i++)
	{
		if (!(settled & BIT(i)) && events[i].change.version < limit)
			limit = events[i].change.version;
	}
	for (int i = 0; i < n_events; i++)
	{
		if (events[i].change.version < limit && events[i].change.version > n->horizon)
			n->horizon = events[i].change.version;
	}
}

static void
forget(struct node *n)
{
	merge_forget(&n->row, n->horizon);
	merge_forget(&n->floor, n->horizon);
	for (int c = 0; c < COLUMNS; c++)
		merge_forget(&n->cell[c], n->horizon);
	/* The table that held the row's version is emptied */
	if (!n->row.known && n->stored_at <= n->horizon && sim_chance(&rng, 500))
		n->row.born = 0;
	if (n->truncated <= n->horizon)
		n->truncated = 0;
	if (n->counter.life <= n->horizon)
	{
		n->counter.n_shares = 0;
		n->counter.base = 0;
	}
}

/* ---- histories ---- */

static void
run_history(void)
{
	unsigned	writes = (unsigned) sim_between(&rng, 50, 500);
	unsigned	deletes = (unsigned) sim_below(&rng, 400);
	uint64_t	everywhere = 0;

	n_nodes = (int) sim_between(&rng, 3, MAX_NODES);
	n_events = 0;
	for (int i = 0; i < n_nodes; i++)
		nodes[i] = (struct node) {.counter = {.sum = sum,.is_finite = is_finite,.shares = nodes[i].shares}};
	for (int c = 0; c < COLUMNS; c++)
		group[c] = c;
	for (int i = 0; i < CONSTRAINTS; i++)
	{
		constraint[i][0] = (int) sim_below(&rng, COLUMNS);
		constraint[i][1] = (int) sim_below(&rng, COLUMNS);
		merge_groups_join(group, COLUMNS, constraint[i][0], constraint[i][1]);
	}
	while (violation == NULL && everywhere != BIT(MAX_EVENTS) - 1)
	{
		struct node *n = &nodes[sim_below(&rng, n_nodes)];

		if (n_events < MAX_EVENTS && sim_chance(&rng, writes))
			write_change(n, deletes);
		else
			receive(n);
		if (sim_chance(&rng, 300))
		{
			advance_horizon(n);
			forget(n);
		}
		check(n);
		everywhere = n->has;
		for (int i = 0; i < n_nodes; i++)
			everywhere &= nodes[i].has;
	}
}

static enum fault
fault_by_name(const char *name)
{
	for (int i = 0; i < N_FAULTS; i++)
	{
		if (strcmp(name, fault_name[i]) == 0)
			return (enum fault) i;
	}
	fprintf(stderr, "sim_columns: there is no mistake \"%s\"\n", name);
	exit(2);
}

int
main(int argc, char **argv)
{
	uint64_t	seeds = 100;
	uint64_t	first = 1;

	for (int i = 1; i < argc; i++)
	{
		if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc)
			seeds = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--first-seed") == 0 && i + 1 < argc)
			first = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--mutate") == 0 && i + 1 < argc)
			fault = fault_by_name(argv[++i]);
		else
		{
			fprintf(stderr, "usage: sim_columns [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (uint64_t seed = first; seed < first + seeds; seed++)
	{
		rng.state = seed;
		for (int i = 0; i < HISTORIES && violation == NULL; i++)
			run_history();
		if (violation != NULL)
		{
			printf("sim_columns: seed %llu failed: %s\n", (unsigned long long) seed, violation);
			return 1;
		}
	}
	printf("sim_columns: %llu seeds passed\n", (unsigned long long) seeds);
	return 0;
}
