/*-------------------------------------------------------------------------
 *
 * sim_resolve.c
 *		Checks the three guarantees of conflict resolution on random schemas and histories.
 *
 *	sim_resolve [--seeds N] [--first-seed S] [--mutate NAME] [--history H]
 *
 * A history has several rounds.  In each, clients write and nodes merge in a random order, and
 * then all nodes exchange everything.  That must end, with the same rows everywhere, and:
 *
 * G1. If each writer had merged everything, or the writers shared no row and no committed value,
 *	   the rows are those of one server, and no conflict is logged.  This includes orphans that
 *	   a trigger has kept.
 * G2. Constraints hold.  A row that all nodes had before the round is still there, unless a client
 *	   deleted it.  Only if a key was used for two different rows may a loss be reported instead.
 * G3. What a client wrote is still there, was replaced by a client, or is in the conflict history.
 *
 * In histories from MERGING on, some tables merge duplicates.  Those from SHOP on are of an application
 * that finds or creates a customer and her only cart, and adds orders to either.  There also:
 *
 * G4. Every order that no client deleted is still there, and belongs to the person who placed it.
 *
 * sim_merge.c covers the exchange of journals, horizons, TRUNCATE and delta columns.
 *
 *-------------------------------------------------------------------------
 */
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim_resolve.h"

#define HISTORIES	10			/* per seed */
#define MERGING		UINT64_C(1000000000)
#define SHOP		(2 * MERGING)
#define ROUNDS		4
#define VALUES		9			/* of a unique column */
#define SPARE_VALUE (VALUES + 1)
#define ARENA_BYTES (256 * 1024 * 1024)

enum kind
{
	ONE_WRITER, DISJOINT, CONFLICTS, FRESH_KEYS, REUSED_KEYS, KINDS
};

enum shop_table
{
	CUSTOMERS, CARTS, ORDERS
};

static const char *const mutation_name[MUTATIONS] = {
	"nothing", "no-records", "no-moves", "no-displaced", "nothing-seen", "all-seen", "repair-each-change", "repair-stays-home",
	"repair-not-logged", "not-declared", "survivor-not-sent"
};

/* Each needs a rule that a short run does not reach */
static const uint64_t rare_histories[] = {
	5504, 102184, 103864, 141074, 287614, 292209, 293129, 516064, 653584, 784489, 1390534, 1486663, 3175244, 3190599, 3598554
};

struct table tables[TABLES];
enum mutation mutation;
int			now;
bool		verbose;

static struct node nodes[MAX_NODES];
static int	n_nodes;
static enum kind kind;
static uint64_t seed;
static bool merges_duplicates;
static struct
{
	bool		is_open;
	bool		changes_addresses;
	bool		deletes;
}			shop;
static char *arena;
static size_t arena_used;
static uint64_t passed;
static jmp_buf on_failure;
static const char *failure;
static long outcomes[MERGE_ORPHAN_KEPT + 1];

/* What the checks know about the history */
static struct
{
	int			writes;
	int			conflicts;
	bool		committed[MAX_WRITES];
	bool		explained[MAX_WRITES];
	bool		deleted[MAX_WRITES];	/* by identity */
	bool		restored;
	bool		alarm;			/* in this round */
	bool		key_used[KEYS];
	int			person[KEYS];	/* in a shop, whose row it is */
	bool		ordered[KEYS];
	const struct merge_image *one_server[KEYS];
}			facts;

/* A client's transaction, until it is known to satisfy the constraints */
static struct
{
	const struct merge_image *row[KEYS];
	const struct merge_image *old[MAX_CHANGES / 2];
	const struct merge_image *image[MAX_CHANGES / 2];
	int			n;
	bool		failed;
	bool		keeps_orphans;
}			txn;

int
rnd(int n)
{
	seed = seed * 6364136223846793005ULL + 1442695040888963407ULL;
	return (int) ((seed >> 33) % (uint64_t) n);
}

void
fail(const char *why)
{
	failure = why;
	longjmp(on_failure, 1);
}

void *
allocate(size_t size)
{
	char	   *start = arena + arena_used;

	arena_used += (size + 15) / 16 * 16;
	if (arena_used > ARENA_BYTES)
		fail("a repair does not end");
	return memset(start, 0, size);
}

void
log_conflict(const struct merge_image *discarded, enum merge_outcome outcome)
{
	facts.conflicts++;
	outcomes[outcome]++;
	/* A deleted row that comes back with other values counts as a second row with its key */
	if (outcome >= MERGE_ROW_LOST && kind != REUSED_KEYS && !(kind == FRESH_KEYS && facts.restored))
		fail("G2 a row is reported as lost");
	facts.restored |= discarded == NULL && !shop.is_open;
	if (discarded == NULL)
		return;
	facts.explained[discarded->value[PLAIN]] = true;
	facts.alarm |= outcome == MERGE_ROW_LOST;
}

/* ---- clients ---- */

/* With referential actions, as on one server */
static void
put(const struct merge_image *old, struct merge_image *image, bool actions)
{
	txn.failed |= txn.n == MAX_CHANGES / 2;
	if (txn.failed)
		return;
	txn.old[txn.n] = old;
	txn.image[txn.n++] = image;
	if (old != NULL)
		txn.row[key_of(old)] = NULL;
	if (image != NULL)
	{
		image->value[PLAIN] = ++facts.writes;
		txn.failed |= txn.row[key_of(image)] != NULL || !has_required_values(image) ||
			is_violated(txn.row, UNIQUE_1, image) || is_violated(txn.row, UNIQUE_2, image);
		txn.row[key_of(image)] = image;
	}
	for (int k = 0; k < KEYS; k++)
	{
		for (int c = FOREIGN_1; c <= FOREIGN_2; c++)
		{
			const struct table *table = &tables[TABLE_OF(k)];
			struct merge_image *child;

			if (!refers_to(txn.row[k], c, old) || refers_to(txn.row[k], c, image) || txn.keeps_orphans ||
				(image == NULL ? table->kind[c] == MERGE_RESTRICT : !actions))
				continue;
			child = copy_image(txn.row[k]);
			child->value[c] = image != NULL ? image->value[table->target[c]] : 0;
			put(txn.row[k], image == NULL && table->kind[c] == MERGE_CASCADE ? NULL : child, true);
		}
	}
}

static void
update(int key, int column, int value, bool actions)
{
	struct merge_image *image = copy_image(txn.row[key]);

	image->value[column] = value;
	put(txn.row[key], image, actions);
}

/* A number below n.  In a DISJOINT history, each node has its own. */
static int
own_number(const struct node *x, int n)
{
	return kind == DISJOINT ? rnd(n / n_nodes) * n_nodes + x->id : rnd(n);
}

static int
any_value(const struct node *x, int table, int c)
{
	const struct merge_image *parent = NULL;

	if (!tables[table].not_null[c] && rnd(c == UNIQUE_2 || c == FOREIGN_2 ? 2 : 6) == 0)
		return 0;
	if (c < FOREIGN_1)
		return 1 + own_number(x, VALUES);
	for (int i = 0; i < 4 && parent == NULL; i++)
		parent = txn.row[tables[table].parent[c] * TABLE_KEYS + own_number(x, TABLE_KEYS)];
	return parent != NULL ? parent->value[tables[table].target[c]] : 0;
}

static void
statement(const struct node *x, bool only_insert)
{
	int			table = rnd(TABLES);
	int			key = table * TABLE_KEYS + own_number(x, TABLE_KEYS);
	int			other = table * TABLE_KEYS + own_number(x, TABLE_KEYS);
	int			c = rnd(CONSTRAINTS);
	int			what = rnd(100);
	bool		actions = rnd(4) > 0;

	if (txn.row[key] == NULL && (only_insert || what < 40))
	{
		struct merge_image image = {.value[KEY] = key + 1,.identity = facts.writes + 1};

		for (c = 0; c < CONSTRAINTS; c++)
			image.value[c] = any_value(x, table, c);
		put(NULL, copy_image(&image), true);
	}
	else if (txn.row[key] == NULL || only_insert)
		return;
	else if (what < 20)
		update(key, PLAIN, 0, true);
	else if (what < 65)
		update(key, c, any_value(x, table, c), actions);
	else if (what < 78 && txn.row[other] != NULL)
	{
		int			first = txn.row[key]->value[UNIQUE_1];
		int			second = txn.row[other]->value[UNIQUE_1];

		/* A swap, by way of a value that another node may be using */
		update(key, UNIQUE_1, 1 + rnd(SPARE_VALUE), actions);
		update(other, UNIQUE_1, first, actions);
		update(key, UNIQUE_1, second, actions);
	}
	else if (what < 88 && kind != CONFLICTS)
		update(key, KEY, other + 1, actions);
	else if (what >= 88)
		put(txn.row[key], NULL, true);
}

/* Returns the key plus one, or 0 if the table has no unused key */
static int
shop_insert(enum shop_table table, int column, int value, int person)
{
	int			first = rnd(TABLE_KEYS);

	for (int i = 0; i < TABLE_KEYS && value != 0; i++)
	{
		int			key = (int) table * TABLE_KEYS + (first + i) % TABLE_KEYS;
		struct merge_image image = {.value[KEY] = key + 1,.identity = facts.writes + 1};

		if (txn.row[key] != NULL || (tables[table].keyed_by_parent ? key + 1 != value + TABLE_KEYS : facts.key_used[key]))
			continue;
		image.value[column] = value;
		put(NULL, copy_image(&image), true);
		facts.person[key] = person;
		if (table == CUSTOMERS && tables[CARTS].keyed_by_parent)
			facts.person[key + TABLE_KEYS] = person;
		return key + 1;
	}
	return 0;
}

static int
find_or_create(enum shop_table table, int column, int value, int person)
{
	for (int key = 0; key < KEYS; key++)
		if (TABLE_OF(key) == (int) table && txn.row[key] != NULL && txn.row[key]->value[column] == value)
			return key + 1;
	return shop_insert(table, column, value, person);
}

static void
shop_statement(void)
{
	int			person = 1 + rnd(2);
	int			key = rnd(KEYS);
	int			what = rnd(100);

	if (what < 35)
	{
		int			customer = find_or_create(CUSTOMERS, UNIQUE_1, person, person);
		int			cart = what < 20 ? find_or_create(CARTS, FOREIGN_1, customer, person) : 0;

		if (rnd(2) == 0)
			(void) shop_insert(ORDERS, cart != 0 ? FOREIGN_1 : FOREIGN_2, cart != 0 ? cart : customer, person);
	}
	else if (txn.row[key] == NULL)
		return;
	else if (what < 60 && shop.changes_addresses && TABLE_OF(key) == CUSTOMERS)
		update(key, UNIQUE_1, SPARE_VALUE + facts.writes, true);
	else if (what >= 70 && shop.deletes)
		put(txn.row[key], NULL, true);
	else
		update(key, PLAIN, 0, true);
}

static bool
may_commit(const struct node *x)
{
	bool		used[KEYS];

	memcpy(used, facts.key_used, sizeof(used));
	for (int i = 0; i < txn.n && kind == FRESH_KEYS; i++)
	{
		if (txn.image[i] == NULL || (txn.old[i] != NULL && key_of(txn.old[i]) == key_of(txn.image[i])))
			continue;
		txn.failed |= used[key_of(txn.image[i])] && !tables[TABLE_OF(key_of(txn.image[i]))].keyed_by_parent;
		used[key_of(txn.image[i])] = true;
	}
	for (int k = 0; k < KEYS && !txn.keeps_orphans; k++)
		for (int c = FOREIGN_1; c <= FOREIGN_2 && txn.row[k] != NULL; c++)
			txn.failed |= is_violated(txn.row, c, txn.row[k]) && (txn.row[k] != x->row[k] || !is_violated(x->row, c, x->row[k]));
	if (!txn.failed)
		memcpy(facts.key_used, used, sizeof(used));
	return !txn.failed && txn.n > 0;
}

static void
transaction(struct node *x, bool only_insert)
{
	struct entry *e;

	memcpy(txn.row, x->row, sizeof(txn.row));
	txn.n = 0;
	txn.failed = false;
	txn.keeps_orphans = kind == ONE_WRITER && rnd(5) == 0;
	for (int i = only_insert ? 0 : rnd(3); i >= 0 && !txn.failed; i--)
	{
		if (shop.is_open)
			shop_statement();
		else
			statement(x, only_insert);
	}
	if (!may_commit(x))
		return;
	e = begin_entry(x);
	for (int i = 0; i < txn.n; i++)
	{
		write_row(x, e, txn.old[i], txn.image[i]);
		if (txn.old[i] == NULL || txn.image[i] == NULL)
			facts.ordered[key_of(txn.old[i] != NULL ? txn.old[i] : txn.image[i])] = txn.old[i] == NULL;
		if (txn.old[i] != NULL)
		{
			facts.explained[txn.old[i]->value[PLAIN]] = true;
			facts.deleted[txn.old[i]->identity] |= txn.image[i] == NULL;
			facts.one_server[key_of(txn.old[i])] = NULL;
		}
		if (txn.image[i] != NULL)
		{
			facts.committed[txn.image[i]->value[PLAIN]] = true;
			facts.one_server[key_of(txn.image[i])] = txn.image[i];
		}
	}
	commit_entry(x, e);
}

/* ---- histories ---- */

/* In lockstep, all nodes repair at the same moment, so that repairs conflict as often as possible */
static void
exchange(void)
{
	bool		lockstep = rnd(2) == 0;
	bool		news = true;

	while (news)
	{
		int			visible[MAX_NODES] = {0};

		news = false;
		now++;
		for (int i = 0; i < n_nodes; i++)
			visible[i] = nodes[i].n_log;
		for (int i = 0; i < n_nodes; i++)
			for (int j = 0; j < n_nodes; j++)
				news |= i != j && fetch(&nodes[i], &nodes[j], lockstep ? visible[j] : nodes[j].n_log);
	}
}

static void
check(const struct merge_image *const *before)
{
	const struct merge_image *const *rows = nodes[0].row;
	static bool present[MAX_WRITES];
	static bool alive[MAX_WRITES];

	memset(present, 0, sizeof(bool) * (size_t) (facts.writes + 1));
	memset(alive, 0, sizeof(bool) * (size_t) (facts.writes + 1));
	for (int i = 1; i < n_nodes; i++)
		if (memcmp(nodes[i].row, rows, sizeof(nodes[i].row)) != 0)
			fail("the nodes differ");
	if (kind <= DISJOINT && (facts.conflicts > 0 || memcmp(facts.one_server, rows, sizeof(facts.one_server)) != 0))
		fail("G1 not as on one server");
	for (int k = 0; k < KEYS; k++)
	{
		if (rows[k] == NULL)
			continue;
		present[rows[k]->value[PLAIN]] = alive[rows[k]->identity] = true;
		for (int c = 0; c < CONSTRAINTS && kind != ONE_WRITER; c++)
			if (is_violated(rows, c, rows[k]) || !has_required_values(rows[k]))
				fail("G2 a constraint is violated");
	}
	for (int k = 0; k < KEYS; k++)
	{
		int			identity = before[k] != NULL ? before[k]->identity : 0;

		if (identity == 0 || alive[identity] || facts.deleted[identity] || (facts.alarm && kind == REUSED_KEYS))
			continue;
		if (verbose)
			printf("row %d had key %d\n", identity, k + 1);
		fail("G2 a row is gone that nobody deleted");
	}
	for (int w = 1; w <= facts.writes; w++)
		if (facts.committed[w] && !present[w] && !facts.explained[w])
			fail("G3 a write is gone without a trace");
}

static void
check_shop(void)
{
	for (int k = 0; k < KEYS; k++)
	{
		const struct merge_image *row = nodes[0].row[k];

		if (TABLE_OF(k) == ORDERS && facts.ordered[k] && row == NULL)
			fail("G4 an order is gone");
		if (TABLE_OF(k) == CUSTOMERS || row == NULL)
			continue;
		if (row->value[FOREIGN_1] == 0 && row->value[FOREIGN_2] == 0)
			fail("G4 a row belongs to nobody");
		for (int c = FOREIGN_1; c <= FOREIGN_2; c++)
			if (row->value[c] != 0 && facts.person[row->value[c] - 1] != facts.person[k])
				fail("G4 a row belongs to another person");
	}
}

/* All nodes have everything.  Each forgets as much as it likes. */
static void
move_horizon(void)
{
	merge_version horizon = 0;

	for (int i = 0; i < n_nodes; i++)
		if (nodes[i].clock > horizon)
			horizon = nodes[i].clock;
	for (struct node *x = nodes; x < nodes + n_nodes; x++)
	{
		x->clock = x->horizon = horizon;
		for (int i = 0; i < MERGE_STEP; i++)
			x->seen.upto[i] = horizon;
		if (rnd(3) == 0)
		{
			memset(x->n_records, 0, sizeof(x->n_records));
			memset(x->discarded_by, 0, sizeof(x->discarded_by));
		}
		if (rnd(2) == 0)
			memset(x->version, 0, sizeof(x->version));
		for (int k = 0; k < KEYS; k++)
			merge_forget(&x->version[k], horizon);
	}
}

static void
make_schema(void)
{
	for (int t = 0; t < TABLES; t++)
	{
		tables[t] = (struct table) {.merges_duplicates = merges_duplicates && rnd(4) > 0};
		for (int c = 0; c < CONSTRAINTS; c++)
		{
			tables[t].kind[c] = c < FOREIGN_1 ? MERGE_UNIQUE : (enum merge_constraint) (MERGE_RESTRICT + rnd(3));
			tables[t].parent[c] = c == FOREIGN_1 && t > 0 ? rnd(t) : rnd(TABLES);
			tables[t].target[c] = rnd(2) == 0 ? KEY : UNIQUE_1;
			tables[t].not_null[c] = rnd(2) == 0 && (c < FOREIGN_1 || tables[t].parent[c] < t);
			if (verbose && c >= FOREIGN_1)
				printf("table %d: action %d, parent %d, column %d\n", t, tables[t].kind[c], tables[t].parent[c], tables[t].target[c]);
		}
	}
}

static void
make_shop(void)
{
	enum merge_constraint action;

	shop.changes_addresses = rnd(2) == 0;
	shop.deletes = rnd(2) == 0;
	/* With other actions, a deletion rightly takes concurrent orders with it */
	action = shop.deletes ? MERGE_RESTRICT : (enum merge_constraint) (MERGE_RESTRICT + rnd(3));
	for (int t = 0; t < TABLES; t++)
		tables[t] = (struct table) {.kind = {MERGE_UNIQUE, MERGE_UNIQUE, action, action},.target = {0, 0, KEY, KEY},
		.merges_duplicates = t != ORDERS};
	tables[CUSTOMERS].not_null[UNIQUE_1] = rnd(2) == 0;
	tables[CARTS].not_null[FOREIGN_1] = true;
	tables[CARTS].keyed_by_parent = rnd(2) == 0;
	tables[CARTS].one_per_parent = !tables[CARTS].keyed_by_parent;
	tables[CARTS].merges_duplicates = tables[CARTS].one_per_parent || rnd(2) == 0;
	tables[ORDERS].parent[FOREIGN_1] = CARTS;
	if (verbose)
		printf("shop: action %d, changes addresses %d, deletes %d\n", action, shop.changes_addresses, shop.deletes);
}

static void
history(void)
{
	arena_used = 0;
	now = 100;
	memset(&facts, 0, sizeof(facts));
	n_nodes = 2 + rnd(MAX_NODES - 1);
	for (int i = 0; i < n_nodes; i++)
	{
		memset(&nodes[i], 0, offsetof(struct node, log));
		nodes[i].id = i;
		nodes[i].skew = rnd(3) == 0 ? rnd(60) - 30 : 0;
	}
	if (shop.is_open)
		make_shop();
	else
		make_schema();
	for (int i = 0; i < 25 && !shop.is_open; i++)
		transaction(&nodes[0], true);
	exchange();
	for (int round = 0; round < ROUNDS; round++)
	{
		const struct merge_image *before[KEYS];
		int			merging = rnd(3) * 25;

		if (verbose)
			printf("round %d\n", round);
		memcpy(before, nodes[0].row, sizeof(before));
		memset(facts.deleted, 0, sizeof(facts.deleted));
		facts.alarm = false;
		if (rnd(2) == 0)
			move_horizon();
		for (int steps = 4 + rnd(50); steps > 0; steps--)
		{
			struct node *x = &nodes[rnd(n_nodes)];
			struct node *y = &nodes[rnd(n_nodes)];

			now++;
			for (int j = 0; j < n_nodes && kind == ONE_WRITER; j++)
				(void) fetch(x, &nodes[j], nodes[j].n_log);
			if (rnd(100) >= merging)
				transaction(x, false);
			else if (x != y)
				(void) fetch(x, y, x->fetched[y->id] + 1 + rnd(6));
		}
		exchange();
		check(before);
		if (shop.is_open)
			check_shop();
	}
}

static bool
passes(uint64_t number)
{
	seed = number * 0x9E3779B97F4A7C15ULL;
	merges_duplicates = number >= MERGING;
	shop.is_open = number >= SHOP;
	kind = shop.is_open ? FRESH_KEYS : (enum kind) (number % KINDS);
	if (setjmp(on_failure) != 0)
	{
		printf("sim_resolve: seed %llu failed: %s (history %llu, kind %d, %d nodes, %d entries)\n",
			   (unsigned long long) (number % MERGING / HISTORIES), failure, (unsigned long long) number, kind, n_nodes, nodes[0].n_log);
		return false;
	}
	history();
	passed++;
	return true;
}

static _Noreturn void
usage(void)
{
	fprintf(stderr, "usage: sim_resolve [--seeds N] [--first-seed S] [--mutate NAME] [--history H]\n");
	exit(2);
}

int
main(int argc, char **argv)
{
	uint64_t	count = 100 * HISTORIES;
	uint64_t	first = HISTORIES;

	for (int i = 1; i < argc; i += 2)
	{
		if (i + 1 == argc)
			usage();
		if (strcmp(argv[i], "--seeds") == 0)
			count = strtoull(argv[i + 1], NULL, 10) * HISTORIES;
		else if (strcmp(argv[i], "--first-seed") == 0)
			first = strtoull(argv[i + 1], NULL, 10) * HISTORIES;
		else if (strcmp(argv[i], "--history") == 0)
		{
			first = strtoull(argv[i + 1], NULL, 10);
			count = 1;
			verbose = true;
		}
		else if (strcmp(argv[i], "--mutate") == 0)
		{
			while (strcmp(argv[i + 1], mutation_name[mutation]) != 0)
				if (++mutation == MUTATIONS)
					usage();
		}
		else
			usage();
	}
	arena = malloc(ARENA_BYTES);
	if (arena == NULL)
		return 2;
	for (uint64_t i = first; i < first + count; i++)
	{
		if (!passes(i))
			return 1;
		if (!verbose && i % 3 != 0 && !passes(i + i % 3 * MERGING))
			return 1;
	}
	for (size_t i = 0; i < sizeof(rare_histories) / sizeof(rare_histories[0]) && !verbose; i++)
	{
		if (!passes(rare_histories[i]))
			return 1;
	}
	printf("sim_resolve: %llu histories passed: %ld detached, %ld followed, %ld undone, %ld discarded, %ld reported as lost\n",
		   (unsigned long long) passed, outcomes[MERGE_DETACHED], outcomes[MERGE_FOLLOWED], outcomes[MERGE_UNDONE],
		   outcomes[MERGE_DISCARDED], outcomes[MERGE_ROW_LOST]);
	return 0;
}
