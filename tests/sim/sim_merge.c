/*-------------------------------------------------------------------------
 *
 * sim_merge.c
 *		Random histories of several servers that write without asking each other.
 *
 *	sim_merge [--seeds N] [--first-seed S] [--mutate NAME]
 *
 * A seed is 500 histories.  Two tables, parent and child (a foreign key, in half of the
 * histories ON DELETE CASCADE, else NO ACTION), each with two secondary unique columns, an
 * ordinary value and a delta column.  Servers insert, update, delete, change keys, add,
 * truncate; they are cut off from each other for long times, have clocks that are wrong,
 * fetch each other's journals in pieces and at random, and may be lost for ever.  When
 * everybody can reach everybody again and nobody writes, there must be
 *
 *	 C1. the same rows everywhere;
 *	 C2. no unique or foreign key violated;
 *	 C3. in each delta column the sum of all that was added to the row that is there;
 *	 C4. for every value that was written and is gone, somebody who replaced it and knew it,
 *		 or a line in a conflict history;
 *	 C5. nothing remembered or logged any more;
 *	 C6. of two rows with the same unique value, one at most deleted for that.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "merge/merge.h"

#define HISTORIES	500			/* of one seed */
#define NODES		5
#define GENERATIONS	3			/* of what is remembered, as journal/generations.c has them */
#define PARENTS		4
#define KEYS		12			/* those of parent, then those of child */
#define VALUES		4			/* of a unique column */
#define UNIQUES		2
#define CHANGES		48			/* of one transaction */
#define ENTRIES		6000
#define WRITES		(ENTRIES * 4)
#define PAIRS		2000
#define TABLE(k)	((k) < PARENTS ? 0 : 1)

int			merge_mistake;

/* Those of this file; the rules' own are in merge.h */
enum
{
	MISTAKE_ONE_NUMBER = MISTAKES_OF_MERGE,
	MISTAKE_EQUAL_VERSIONS,
	MISTAKE_TRUNCATE_TAKES_NEWER,
	MISTAKE_UNIQUE_BY_VERSION,
	MISTAKE_UNIQUE_STAYS_HOME,
	MISTAKE_CLOCK_NOT_MOVED,
	MISTAKE_DELTA_LOST,
	MISTAKE_NO_FOREIGN_KEYS,
	MISTAKE_HORIZON_OF_ONE,
	MISTAKE_OWN_CHANGES_ONLY,
	MISTAKE_APPLIED_TWICE,
	MISTAKE_HORIZON_TOO_SOON,
	MISTAKE_FOREIGN_KEYS_ONE_WAY,
	MISTAKE_HORIZON_FORGOTTEN,
	MISTAKE_CLOCK_GOES_BACK,
	MISTAKE_COPIED_BEFORE_KNOWN,
	MISTAKE_PARTED_WITHOUT_EXCHANGE,
	MISTAKE_JOURNAL_CUT_EARLY,
	MISTAKE_FORGOTTEN_FIRST,
	N_MISTAKES
};

static const char *const mistake_name[N_MISTAKES] = {
	[MISTAKE_NONE] = "nothing",
	[MISTAKE_LIFE_NOT_SENT] = "life-not-sent",
	[MISTAKE_LIFE_NOT_LOOKED_AT] = "life-not-looked-at",
	[MISTAKE_FIRST_INSERT_STAYS] = "first-insert-stays",
	[MISTAKE_UPDATE_OUTLIVES_DELETE] = "update-outlives-delete",
	[MISTAKE_LAST_TO_ARRIVE_WINS] = "last-to-arrive-wins",
	[MISTAKE_TRUNCATE_NOT_REMEMBERED] = "truncate-not-remembered",
	[MISTAKE_BIRTH_FORGOTTEN] = "birth-forgotten",
	[MISTAKE_ONE_NUMBER] = "one-number",
	[MISTAKE_EQUAL_VERSIONS] = "equal-versions",
	[MISTAKE_TRUNCATE_TAKES_NEWER] = "truncate-takes-newer",
	[MISTAKE_UNIQUE_BY_VERSION] = "unique-by-version",
	[MISTAKE_UNIQUE_STAYS_HOME] = "unique-stays-home",
	[MISTAKE_CLOCK_NOT_MOVED] = "clock-not-moved",
	[MISTAKE_DELTA_LOST] = "delta-lost",
	[MISTAKE_NO_FOREIGN_KEYS] = "no-foreign-keys",
	[MISTAKE_HORIZON_OF_ONE] = "horizon-of-one",
	[MISTAKE_OWN_CHANGES_ONLY] = "own-changes-only",
	[MISTAKE_APPLIED_TWICE] = "applied-twice",
	[MISTAKE_HORIZON_TOO_SOON] = "horizon-too-soon",
	[MISTAKE_FOREIGN_KEYS_ONE_WAY] = "foreign-keys-one-way",
	[MISTAKE_HORIZON_FORGOTTEN] = "horizon-forgotten",
	[MISTAKE_CLOCK_GOES_BACK] = "clock-goes-back",
	[MISTAKE_COPIED_BEFORE_KNOWN] = "copied-before-known",
	[MISTAKE_PARTED_WITHOUT_EXCHANGE] = "parted-without-exchange",
	[MISTAKE_JOURNAL_CUT_EARLY] = "journal-cut-early",
	[MISTAKE_FORGOTTEN_FIRST] = "forgotten-first"
};

struct row
{
	bool		there;
	int			write;			/* whose values it has */
	int			unique[UNIQUES];	/* 0: null */
	int			parent;
	int			count;			/* delta column */
	int			born_by;		/* the write that inserted it; for C3 only */
};

struct change
{
	bool		truncate;		/* key: table */
	int			key;
	struct merge_change c;
	struct row	row;			/* count: of an INSERT the value, else what was added */
	int			gone[KEYS];		/* for C4: writes that it replaced and knew */
	int			n_gone;
};

struct entry
{
	merge_version version;
	merge_version last;			/* number of its last change */
	merge_version horizon;
	int			origin;
	int			n;
	struct change change[CHANGES];
};

struct node
{
	bool		lost;			/* for ever */
	bool		absent;			/* has not joined yet */
	bool		member;			/* the others wait for it before they forget */
	int			clock;			/* how wrong it is */
	merge_version last;			/* newest version given or seen */
	merge_version horizon;
	struct row	row[KEYS];
	struct merge_row remembered[GENERATIONS][KEYS];
	merge_version end[GENERATIONS]; /* a full one has no greater number; 0: in use, or empty */
	int			serial[GENERATIONS];	/* 0: empty */
	int			current;		/* generation */
	struct row	deleted[KEYS];	/* what a remembered DELETE took away */
	merge_version truncated[2];
	struct entry *log[ENTRIES];
	int			n_log;
	int			purged;			/* the log begins here */
	int			fetched[NODES]; /* place in each other's log */
	merge_version upto[NODES];	/* everything of that origin up to here has arrived */
	merge_version known[NODES][NODES];	/* upto of the others, as they said */
};

static struct entry entries[ENTRIES];
static int	n_entries;
static struct node nodes[NODES];
static int	n_nodes;
static bool cut[NODES][NODES];
static int	now;
static bool cascade;			/* what the foreign key does; else NO ACTION */
static int	n_writes;
static bool replaced_knowingly[WRITES];
static bool in_history[WRITES];
static bool arrived[WRITES];
static int	sum[WRITES];		/* of the life that this write began */
static uint64_t seed;
static const char *failure;
static int	pairs[PAIRS][2];	/* deleted because of a unique key, and whose value it had */
static int	n_pairs;
static long n_conflicts[8],
			n_unique,
			n_orphans,
			n_restored,
			n_forgotten;

static int
rnd(int n)
{
	seed = seed * 6364136223846793005ULL + 1442695040888963407ULL;
	return (int) ((seed >> 33) % (uint64_t) n);
}

static void
fail(const char *why)
{
	if (failure == NULL)
		failure = why;
}

/* ---- one server ---- */

static merge_version
read_clock(struct node *x)
{
	merge_version t = ((merge_version) (now / 4 + x->clock + 1000)) * 16 + (x - nodes);

	if (MISTAKE(EQUAL_VERSIONS))
		t -= x - nodes;
	if (t <= x->last)
		t = (x->last / 16 + 1) * 16 + (MISTAKE(EQUAL_VERSIONS) ? 0 : x - nodes);
	x->last = t;
	return t;
}

/* ---- what is remembered of a row, in tables that are used and emptied in turn ---- */

static struct merge_row
recall(const struct node *x, int key)
{
	struct merge_row row = {0};

	for (int g = 0; g < GENERATIONS; g++)
	{
		struct merge_row found = x->remembered[g][key];

		if (MISTAKE(FORGOTTEN_FIRST))
			merge_forget(&found, x->horizon);
		if (found.known)
			merge_together(&row, &found);
	}
	merge_forget(&row, x->horizon);
	return row;
}

static void
remember(struct node *x, int key, struct merge_row row)
{
	x->remembered[x->current][key] = row;
}

static void
change_generation(struct node *x)
{
	for (int g = 0; g < GENERATIONS; g++)
	{
		if (x->serial[g] != 0)
			continue;
		x->end[x->current] = x->last;
		x->serial[g] = x->serial[x->current] + 1;
		x->current = g;
		return;
	}
}

static void
empty_generations(struct node *x)
{
	for (int g = 0; g < GENERATIONS; g++)
	{
		if (g == x->current || x->serial[g] == 0 || x->end[g] > x->horizon)
			continue;
		for (int k = 0; k < KEYS; k++)
			n_forgotten += x->remembered[g][k].known;
		memset(x->remembered[g], 0, sizeof(x->remembered[g]));
		x->serial[g] = 0;
		x->end[g] = 0;
	}
}

static struct entry *
begin(struct node *x)
{
	struct entry *e = &entries[n_entries++];

	if (n_entries > ENTRIES - 2 || n_writes > WRITES - 64)
	{
		fail("no end");
		n_entries--;
	}
	if (rnd(8) == 0)
		change_generation(x);
	memset(e, 0, sizeof(*e));
	e->version = read_clock(x);
	e->horizon = x->horizon;
	e->origin = x - nodes;
	return e;
}

static void
end(struct node *x, struct entry *e)
{
	if (e->n == 0)
	{
		n_entries--;
		return;
	}
	x->log[x->n_log++] = e;
	x->upto[x - nodes] = e->last;
}

/* The number of the next change */
static merge_version
number(struct node *x, struct entry *e)
{
	e->last = e->version + (MISTAKE(ONE_NUMBER) ? 0 : 16 * e->n);
	if (e->last > x->last)
		x->last = e->last;
	return e->last;
}

/* A change made here.  known: by somebody who knew what he replaced */
static void
change_here(struct node *x, struct entry *e, enum merge_op op, int key, struct row row, bool known)
{
	struct row *old = &x->row[key];
	struct merge_row m = recall(x, key);
	struct change *c;
	merge_version own;

	if (e->n == CHANGES)
	{
		fail("too many changes");
		return;
	}
	own = number(x, e);
	c = &e->change[e->n++];
	c->key = key;
	c->c = (struct merge_change) {op, e->version, op == MERGE_OP_INSERT ? own : merge_row_incarnation(&m, x->horizon),
	m.known ? m.version : 0, e->horizon};
	if (old->there && known)
		c->gone[c->n_gone++] = old->write;
	else if (old->there)
		in_history[old->write] = true;
	if (op == MERGE_OP_DELETE)
	{
		c->row = *old;
		x->deleted[key] = *old;
		old->there = false;
	}
	else
	{
		int			count = op == MERGE_OP_INSERT ? 0 : old->count;

		row.there = true;
		row.write = ++n_writes;
		row.born_by = op == MERGE_OP_INSERT ? row.write : old->born_by;
		c->row = row;
		row.count += count;
		*old = row;
	}
	merge_local(&m, op, e->version, own);
	remember(x, key, m);
}

/* DELETE, ON DELETE CASCADE */
static void
delete_here(struct node *x, struct entry *e, int key, bool known)
{
	for (int k = PARENTS; TABLE(key) == 0 && cascade && k < KEYS; k++)
	{
		if (x->row[k].there && x->row[k].parent == key)
			change_here(x, e, MERGE_OP_DELETE, k, x->row[k], known);
	}
	change_here(x, e, MERGE_OP_DELETE, key, x->row[key], known);
}

/* here: the change that does it */
static void
truncate_table(struct node *x, int table, merge_version version, merge_version horizon,
			   struct change *here)
{
	for (int k = 0; k < KEYS; k++)
	{
		struct merge_row m = recall(x, k);

		if (TABLE(k) != table || (m.known && m.born > version && !MISTAKE(TRUNCATE_TAKES_NEWER)))
			continue;
		if (x->row[k].there && here)
			here->gone[here->n_gone++] = x->row[k].write;
		else if (x->row[k].there && m.known && m.version > horizon)
			in_history[x->row[k].write] = true;
		x->row[k].there = false;
		for (int g = 0; g < GENERATIONS; g++)
			x->remembered[g][k].known = false;
	}
	if (version > x->truncated[table])
		x->truncated[table] = version;
}

/* ---- a client's transaction ---- */

static bool
is_free(const struct node *x, int key, int column, int value)
{
	for (int k = 0; value != 0 && k < KEYS; k++)
	{
		if (k != key && TABLE(k) == TABLE(key) && x->row[k].there && x->row[k].unique[column] == value)
			return false;
	}
	return true;
}

static void
statement(struct node *x, struct entry *e)
{
	int			key = rnd(KEYS);
	struct row	row = x->row[key];
	int			what = rnd(100);

	if (!row.there)
	{
		row = (struct row) {.count = rnd(10)};
		for (int i = 0; i < UNIQUES; i++)
			row.unique[i] = rnd(VALUES + 1);
		row.parent = rnd(PARENTS);
		if (is_free(x, key, 0, row.unique[0]) && is_free(x, key, 1, row.unique[1]) &&
			(TABLE(key) == 0 || x->row[row.parent].there))
			change_here(x, e, MERGE_OP_INSERT, key, row, true);
		return;
	}
	row.count = 0;
	if (what < 20)
		;						/* another value */
	else if (what < 45)
		row.count = rnd(9) - 4;
	else if (what < 65)
	{
		int			column = rnd(UNIQUES);
		int			value = rnd(VALUES + 1);

		if (is_free(x, key, column, value))
			row.unique[column] = value;
	}
	else if (what < 75 && TABLE(key) == 1)
	{
		int			parent = rnd(PARENTS);

		if (x->row[parent].there)
			row.parent = parent;
	}
	else if (what < 85)
	{
		/* another key: a DELETE and an INSERT; who is referred to may not */
		int			other = TABLE(key) == 0 ? rnd(PARENTS) : PARENTS + rnd(KEYS - PARENTS);

		for (int k = PARENTS; k < KEYS; k++)
		{
			if (TABLE(key) == 0 && x->row[k].there && x->row[k].parent == key)
				return;
		}
		if (!x->row[other].there)
		{
			row.count = x->row[key].count;
			change_here(x, e, MERGE_OP_DELETE, key, row, true);
			change_here(x, e, MERGE_OP_INSERT, other, row, true);
		}
		return;
	}
	else if (what < 98)
	{
		for (int k = PARENTS; k < KEYS && !cascade && TABLE(key) == 0; k++)
		{
			if (x->row[k].there && x->row[k].parent == key)
				return;
		}
		delete_here(x, e, key, true);
		return;
	}
	else
	{
		for (int table = 1; table >= rnd(2); table--)
		{
			if (e->n == CHANGES)
				return;
			e->change[e->n] = (struct change) {.truncate = true,.key = table,.c.life = number(x, e)};
			truncate_table(x, table, e->change[e->n].c.life, e->horizon, &e->change[e->n]);
			e->n++;
		}
		return;
	}
	change_here(x, e, MERGE_OP_UPDATE, key, row, true);
}

/* ---- what arrives ---- */

static void
note(enum merge_conflict conflict, int loser)
{
	n_conflicts[conflict]++;
	in_history[loser] = true;
}

/* C6 */
static void
note_pair(int loser, int winner)
{
	for (int i = 0; i < n_pairs; i++)
	{
		if (pairs[i][0] == winner && pairs[i][1] == loser)
			fail("C6 two rows deleted each other");
	}
	if (n_pairs < PAIRS)
	{
		pairs[n_pairs][0] = loser;
		pairs[n_pairs++][1] = winner;
	}
}

/* The row is there, and so may be others with its unique values: the one with the lower key
 * stays.  The others are deleted as by a client, and that travels. */
static void
settle_unique(struct node *x, struct entry *own, int key)
{
	for (int i = 0; i < UNIQUES; i++)
	{
		for (int k = 0; k < KEYS && x->row[key].there; k++)
		{
			int			loser = k > key ? k : key;

			if (k == key || TABLE(k) != TABLE(key) || !x->row[k].there || x->row[key].unique[i] == 0 ||
				x->row[k].unique[i] != x->row[key].unique[i])
				continue;
			if (MISTAKE(UNIQUE_BY_VERSION))	/* the newer stays */
				loser = recall(x, k).version < recall(x, key).version ? k : key;
			n_unique++;
			note_pair(x->row[loser].born_by, x->row[loser == k ? key : k].born_by);
			if (MISTAKE(UNIQUE_STAYS_HOME))	/* does not travel */
			{
				in_history[x->row[loser].write] = true;
				x->row[loser].there = false;
				struct merge_row m = recall(x, loser);

				merge_local(&m, MERGE_OP_DELETE, own->version, 0);
				remember(x, loser, m);
			}
			else
				delete_here(x, own, loser, false);
		}
	}
}

static void
apply(struct node *x, struct entry *e)
{
	struct entry *own;
	bool		touched[KEYS] = {false};

	if (e->last > x->last && !MISTAKE(CLOCK_NOT_MOVED))
		x->last = e->last;
	x->log[x->n_log++] = e;
	own = begin(x);
	for (int i = 0; i < e->n; i++)
	{
		struct change *c = &e->change[i];
		struct row *row = &x->row[c->key];
		struct merge_row m = recall(x, c->key);
		struct merge_result r;

		touched[c->key] = true;
		if (c->truncate)
		{
			truncate_table(x, c->key, c->c.life, e->horizon, NULL);
			continue;
		}
		r = merge_apply(&m, x->truncated[TABLE(c->key)], &c->c);
		if (m.known)
			remember(x, c->key, m);
		if (r.verdict == MERGE_SKIP)
		{
			if (c->c.op != MERGE_OP_DELETE)
				note(r.conflict, c->row.write);
			continue;
		}
		if (c->c.op == MERGE_OP_DELETE && !row->there)
			continue;			/* inserted and truncated by one transaction */
		if (c->c.op == MERGE_OP_UPDATE && !row->there)
		{
			fail("a row is missing");
			continue;
		}
		if (c->c.op != MERGE_OP_DELETE && r.verdict == MERGE_KEEP)
		{
			note(r.conflict, c->row.write);
			if (!MISTAKE(DELTA_LOST))
				row->count += c->row.count;
			continue;
		}
		if (r.conflict != MERGE_NONE && row->there)
			note(r.conflict, row->write);
		if (c->c.op == MERGE_OP_DELETE)
		{
			x->deleted[c->key] = *row;
			row->there = false;
		}
		else
		{
			int			count = c->c.op == MERGE_OP_INSERT ? 0 : row->count;

			*row = c->row;
			row->count += count;
			settle_unique(x, own, c->key);
		}
	}
	/* foreign keys: what the origin could not know */
	for (int k = PARENTS; k < KEYS && !MISTAKE(NO_FOREIGN_KEYS); k++)
	{
		int			parent = x->row[k].parent;

		if (!x->row[k].there || x->row[parent].there)
			continue;
		if (MISTAKE(FOREIGN_KEYS_ONE_WAY) && !touched[k])	/* nobody looks for the children of a deleted row */
			continue;
		n_orphans++;
		if (cascade || !recall(x, parent).known || !recall(x, parent).dead)
			delete_here(x, own, k, false);	/* of TRUNCATE nothing is left */
		else
		{
			/* it comes back, without what others have by now */
			struct row	back = x->deleted[parent];

			n_restored++;
			for (int u = 0; u < UNIQUES; u++)
			{
				if (!is_free(x, parent, u, back.unique[u]))
					back.unique[u] = 0;
			}
			change_here(x, own, MERGE_OP_INSERT, parent, back, true);
		}
	}
	end(x, own);
}

static void
find_horizon(struct node *x)
{
	merge_version h = INT64_MAX;
	int			me = x - nodes;

	for (int j = 0; j < n_nodes; j++)
	{
		for (int o = 0; o < n_nodes; o++)
		{
			merge_version v = j == me ? x->upto[o] : x->known[j][o];

			if (!nodes[j].member || !nodes[o].member)
				continue;
			if (MISTAKE(HORIZON_OF_ONE) && j != me)	/* what is here is everywhere */
				continue;
			if (v < h)
				h = v;
		}
	}
	if (h <= x->horizon)
		return;
	x->horizon = h;
	empty_generations(x);
	for (int t = 0; t < 2; t++)
	{
		if (x->truncated[t] <= h)
			x->truncated[t] = 0;
	}
	while (x->purged < x->n_log &&
		   (x->log[x->purged]->last <= h || (MISTAKE(JOURNAL_CUT_EARLY) && x->purged < x->n_log - 20)))
		x->purged++;
}

/* x fetches the next part of y's log, in the order in which y has it */
static bool
fetch(struct node *x, struct node *y, int max)
{
	int			from = y - nodes;
	int			me = x - nodes;
	bool		news = false;

	for (; x->fetched[from] < y->purged; x->fetched[from]++)
	{
		struct entry *e = y->log[x->fetched[from]];

		if (e->last > x->upto[e->origin])
			fail("a transaction was purged too early");
	}
	for (; max > 0 && x->fetched[from] < y->n_log && failure == NULL; max--)
	{
		struct entry *e = y->log[x->fetched[from]++];

		if (MISTAKE(OWN_CHANGES_ONLY) && e->origin != from)	/* nobody passes on what others wrote */
			continue;
		if (e->version <= x->upto[e->origin] && !(MISTAKE(APPLIED_TWICE) && rnd(20) == 0))
			continue;
		apply(x, e);
		if (e->last > x->upto[e->origin])
			x->upto[e->origin] = e->last;
		news = true;
	}
	if (x->fetched[from] == y->n_log || MISTAKE(HORIZON_TOO_SOON))
	{
		/* nothing older will follow from y itself */
		y->upto[from] = read_clock(y);
		for (int o = 0; o < n_nodes; o++)
		{
			x->known[from][o] = y->upto[o];
			if (y->upto[o] > x->upto[o] && o == from)
				x->upto[o] = y->upto[o];
		}
		if (x->last < y->upto[from] && !MISTAKE(CLOCK_NOT_MOVED))
			x->last = y->upto[from];
		x->upto[me] = read_clock(x);
		find_horizon(x);
	}
	return news;
}

/* ---- members come, go and start anew ---- */

static bool
all_connected(void)
{
	for (int i = 0; i < n_nodes; i++)
		for (int j = 0; j < n_nodes; j++)
			if (cut[i][j])
				return false;
	return true;
}

static bool
takes_part(const struct node *x)
{
	return !x->lost && !x->absent;
}

/* Everybody fetches from everybody until there is nothing new */
static void
exchange(void)
{
	int			rounds = 0;
	bool		news;

	do
	{
		news = false;
		for (int i = 0; i < n_nodes; i++)
			for (int j = 0; j < n_nodes; j++)
				if (i != j && takes_part(&nodes[i]) && takes_part(&nodes[j]))
					news |= fetch(&nodes[i], &nodes[j], ENTRIES);
		if (++rounds > 100)
			fail("no end");
	} while (news && failure == NULL);
}

/* A copy of y, with its log and all that it remembers */
static void
join(struct node *x, const struct node *y)
{
	int			clock = x->clock;
	bool		member = x->member;

	*x = *y;
	x->clock = clock;
	x->member = member;
	x->absent = false;
	memset(x->fetched, 0, sizeof(x->fetched));
	memset(x->known, 0, sizeof(x->known));
}

/* What the others said is not on disk; the horizon and a bound of the clock are */
static void
restart(struct node *x)
{
	memset(x->known, 0, sizeof(x->known));
	if (MISTAKE(HORIZON_FORGOTTEN))
		x->horizon = 0;
	if (MISTAKE(CLOCK_GOES_BACK))
		x->last = 0;
}

/* ---- histories ---- */

static void
check(void)
{
	struct node *a = nodes;		/* never lost */

	/* what counts is what has arrived: a lost server may have taken something with it */
	for (int i = 0; i < a->n_log; i++)
	{
		for (int j = 0; j < a->log[i]->n; j++)
		{
			struct change *c = &a->log[i]->change[j];

			if (!c->truncate && c->c.op != MERGE_OP_DELETE)
			{
				arrived[c->row.write] = true;
				sum[c->row.born_by] += c->row.count;
			}
			for (int g = 0; g < c->n_gone; g++)
				replaced_knowingly[c->gone[g]] = true;
		}
	}
	for (int i = 0; i < n_nodes; i++)
	{
		struct node *x = &nodes[i];

		if (!takes_part(x))
			continue;
		for (int k = 0; k < KEYS; k++)
		{
			const struct row *r = &x->row[k];
			const struct row *s = &a->row[k];

			if (r->there != s->there ||
				(r->there && (r->write != s->write || r->count != s->count || r->parent != s->parent ||
							  memcmp(r->unique, s->unique, sizeof(r->unique)) != 0)))
				fail("C1 rows differ");
			if (!r->there)
				continue;
			for (int u = 0; u < UNIQUES; u++)
			{
				if (!is_free(x, k, u, r->unique[u]))
					fail("C2 unique key");
			}
			if (TABLE(k) == 1 && !x->row[r->parent].there)
				fail("C2 foreign key");
			if (r->count != sum[r->born_by])
				fail("C3 delta column");
			replaced_knowingly[r->write] = true;
		}
	}
	for (int w = 1; w <= n_writes; w++)
	{
		if (arrived[w] && !replaced_knowingly[w] && !in_history[w])
			fail("C4 lost without a trace");
	}
}

static void
history(void)
{
	int			steps = 40 + rnd(200);
	int			lost_at = -1;
	int			member_at = -1;
	int			joins_at = -1;
	struct node *last;

	memset(nodes, 0, sizeof(nodes));
	for (int i = 0; i < NODES; i++)
		nodes[i].serial[0] = 1;
	memset(replaced_knowingly, 0, sizeof(bool) * (n_writes + 1));
	memset(in_history, 0, sizeof(bool) * (n_writes + 1));
	memset(arrived, 0, sizeof(bool) * (n_writes + 1));
	memset(sum, 0, sizeof(int) * (n_writes + 1));
	memset(cut, 0, sizeof(cut));
	n_writes = n_entries = n_pairs = now = 0;
	failure = NULL;
	n_nodes = 2 + rnd(NODES - 1);
	last = &nodes[n_nodes - 1];
	cascade = rnd(2) == 0;
	for (int i = 0; i < n_nodes; i++)
	{
		nodes[i].clock = rnd(3) == 0 ? rnd(60) - 30 : 0;
		nodes[i].member = true;
	}
	if (n_nodes > 2 && rnd(4) == 0)
		lost_at = rnd(steps);
	else if (n_nodes > 2 && rnd(3) == 0)
	{
		last->absent = true;
		last->member = false;
		member_at = rnd(steps);
	}

	for (int s = 0; s < steps && failure == NULL; s++)
	{
		struct node *x = &nodes[rnd(n_nodes)];
		struct node *y = &nodes[rnd(n_nodes)];

		now++;
		if (s == lost_at)
			last->lost = true;
		if (last->lost && last->member && all_connected() && rnd(10) == 0)
		{
			/* taken out, when all have what any of them had from it */
			if (!MISTAKE(PARTED_WITHOUT_EXCHANGE))
				exchange();
			last->member = false;
		}
		if (member_at >= 0 && s >= member_at && last->absent && joins_at < 0 && all_connected())
		{
			/* all know of it before it gets its copy */
			if (MISTAKE(COPIED_BEFORE_KNOWN))
				join(last, &nodes[rnd(n_nodes - 1)]);
			else
				last->member = true;
			joins_at = s + 1 + rnd(20);
		}
		if (s == joins_at)
		{
			last->member = true;
			if (last->absent)
				join(last, &nodes[rnd(n_nodes - 1)]);
		}
		if (rnd(25) == 0)
		{
			/* the network falls into two parts, or comes together */
			int			side = rnd(3) == 0 ? 0 : rnd(1 << n_nodes);

			for (int i = 0; i < n_nodes; i++)
				for (int j = 0; j < n_nodes; j++)
					cut[i][j] = ((side >> i) & 1) != ((side >> j) & 1);
		}
		if (!takes_part(x))
			continue;
		if (rnd(60) == 0)
			restart(x);
		if (rnd(100) < 55)
		{
			struct entry *e = begin(x);

			for (int i = 1 + rnd(3); i > 0; i--)
				statement(x, e);
			end(x, e);
		}
		else if (x != y && takes_part(y) && !cut[x - nodes][y - nodes])
			fetch(x, y, 1 + rnd(12));
	}

	/* everybody reaches everybody, nobody writes */
	exchange();
	if (failure == NULL)
		check();
	if (last->lost || last->absent)
		last->member = false;
	for (int r = 0; r < 3; r++)
		exchange();
	for (int i = 0; i < n_nodes && failure == NULL; i++)
		for (int k = 0; k < KEYS; k++)
			if (takes_part(&nodes[i]) &&
				(recall(&nodes[i], k).known || nodes[i].purged < nodes[i].n_log))
				fail("C5 still remembered");
}

static int
mistake_by_name(const char *name)
{
	for (int i = 0; i < N_MISTAKES; i++)
	{
		if (strcmp(name, mistake_name[i]) == 0)
			return i;
	}
	fprintf(stderr, "sim_merge: there is no mistake \"%s\"\n", name);
	exit(2);
}

int
main(int argc, char **argv)
{
	uint64_t	seeds = 100;
	uint64_t	first = 1;
	long		writes = 0;

	for (int i = 1; i < argc; i++)
	{
		if (strcmp(argv[i], "--seeds") == 0 && i + 1 < argc)
			seeds = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--first-seed") == 0 && i + 1 < argc)
			first = strtoull(argv[++i], NULL, 10);
		else if (strcmp(argv[i], "--mutate") == 0 && i + 1 < argc)
			merge_mistake = mistake_by_name(argv[++i]);
		else
		{
			fprintf(stderr, "usage: sim_merge [--seeds N] [--first-seed S] [--mutate NAME]\n");
			return 2;
		}
	}
	for (uint64_t i = first * HISTORIES; i < (first + seeds) * HISTORIES; i++)
	{
		seed = i * 0x9E3779B97F4A7C15ULL;
		(void) rnd(2);
		history();
		writes += n_writes;
		if (failure != NULL)
		{
			printf("sim_merge: seed %llu failed: %s (history %llu, %d servers, %d entries)\n",
				   (unsigned long long) (i / HISTORIES), failure, (unsigned long long) i, n_nodes, n_entries);
			return 1;
		}
	}
	printf("sim_merge: %llu seeds passed: %ld writes; insert_exists %ld, update_origin_change %ld, "
		   "update_deleted %ld, delete_updated %ld, old life %ld, truncated %ld, unique %ld, orphans %ld, "
		   "parents restored %ld; forgotten %ld\n", (unsigned long long) seeds, writes,
		   n_conflicts[1], n_conflicts[2], n_conflicts[3], n_conflicts[4], n_conflicts[5],
		   n_conflicts[6], n_unique, n_orphans, n_restored, n_forgotten);
	return 0;
}
