/*-------------------------------------------------------------------------
 *
 * sim_resolve_node.c
 *		One server of sim_resolve.c: storage for the rules in core/merge.
 *
 * This corresponds to journal/images.c and resolve/ in the extension, and makes no decisions.
 *
 *-------------------------------------------------------------------------
 */
#include <stdio.h>
#include <string.h>

#include "sim_resolve.h"

#define MAX_SUSPECTS	10000
#define DISPLACED		(-1)

struct suspect
{
	int			key;
	int			c;				/* or DISPLACED */
	merge_version number;		/* the displaced life, or else the clock */
	const struct merge_seen *seen;	/* NULL if the origin had not seen the row */
	bool		stray;
};

/* The transaction that is merging */
static struct node *here;
static struct merge_item items[KEYS];
static const struct merge_image *rows[KEYS];
static struct suspect suspects[MAX_SUSPECTS];
static int	n_suspects;
static bool client_involved;
static merge_version began;
static struct merge_seen had;

/* ---- rows ---- */

struct merge_image *
copy_image(const struct merge_image *image)
{
	return memcpy(allocate(sizeof(*image)), image, sizeof(*image));
}

static const struct table *
table_of(const struct merge_image *image)
{
	return &tables[TABLE_OF(key_of(image))];
}

bool
refers_to(const struct merge_image *child, int c, const struct merge_image *parent)
{
	return child != NULL && parent != NULL && child->value[c] != 0 && table_of(child)->parent[c] == TABLE_OF(key_of(parent)) &&
		child->value[c] == parent->value[table_of(child)->target[c]];
}

bool
has_required_values(const struct merge_image *image)
{
	for (int c = 0; c < CONSTRAINTS; c++)
	{
		if (table_of(image)->not_null[c] && image->value[c] == 0)
			return false;
	}
	return true;
}

static int
constrained_value(const struct merge_image *image, int c)
{
	return image->value[c == UNIQUE_2 && table_of(image)->one_per_parent ? FOREIGN_1 : c];
}

static int
find_rival(const struct merge_image *const *among, int c, const struct merge_image *image)
{
	for (int k = 0; k < KEYS && constrained_value(image, c) != 0; k++)
	{
		if (k != key_of(image) && among[k] != NULL && table_of(among[k]) == table_of(image) &&
			constrained_value(among[k], c) == constrained_value(image, c))
			return k;
	}
	return -1;
}

bool
is_violated(const struct merge_image *const *among, int c, const struct merge_image *image)
{
	if (c < FOREIGN_1)
		return find_rival(among, c, image) >= 0;
	for (int k = 0; k < KEYS; k++)
	{
		if (refers_to(image, c, among[k]))
			return false;
	}
	return image->value[c] != 0;
}

/* ---- records ---- */

static void
keep(struct node *x, int key, struct merge_record record)
{
	if (x->n_records[key] == MAX_RECORDS)
		fail("the repairs do not end");
	record.kept = x->clock;
	if (mutation != NO_RECORDS)
		x->records[key][x->n_records[key]++] = record;
}

/* After x->version has been updated, and before x->row is */
static void
keep_change(struct node *x, const struct entry *e, const struct change *change, struct merge_row was, bool taken)
{
	int			key = change->key;
	const struct merge_image *old = x->row[key];
	merge_version born = change->c.op == MERGE_OP_INSERT || change->c.life < was.born ? change->c.life : was.born;
	bool		arrives = change > e->change && change[-1].moved && mutation != NO_MOVES;
	bool		restores = e->is_repair && change->c.op == MERGE_OP_INSERT;

	if (!arrives && !restores && change->image != NULL &&
		(old == NULL ? taken : memcmp(old->value, change->image->value, sizeof(int) * CONSTRAINTS) == 0))
		return;
	if (old != NULL)
		keep(x, key, (struct merge_record) {.kind = MERGE_RECORD_STATE,.version = was.version,.born = was.born,.image = old});
	if (arrives)
	{
		int			from = change[-1].key;
		merge_version left = x->n_records[from] > 0 ? x->records[from][x->n_records[from] - 1].born : 0;

		keep(x, from, (struct merge_record) {.kind = MERGE_RECORD_MOVED_OUT,.version = e->version,.born = left,.other = &items[key]});
		keep(x, key, (struct merge_record) {.kind = MERGE_RECORD_MOVED_IN,.version = e->version,.born = born,.image = change->image,
			 .other = &items[from]});
	}
	else
		keep(x, key, (struct merge_record) {.kind = taken ? MERGE_RECORD_STATE : MERGE_RECORD_LOSER,.version = e->version,.born = born,
			 .image = change->image});
}

static void
keep_survivor(struct node *x, const struct change *change)
{
	const struct change **latest = &x->discarded_by[change->key];

	if (change->survivor != NULL && (*latest == NULL || (*latest)->c.version < change->c.version))
		*latest = change;
}

/* ---- local transactions ---- */

static merge_version
tick(struct node *x)
{
	merge_version time = (merge_version) (now + x->skew) * 1000;

	if (time <= x->clock / MERGE_STEP)
		time = x->clock / MERGE_STEP + 1;
	return x->clock = time * MERGE_STEP + x->id;
}

struct entry *
begin_entry(struct node *x)
{
	struct entry *e = allocate(sizeof(struct entry));

	e->version = tick(x);
	e->seen = x->seen;
	e->seen.upto[x->id] = INT64_MAX;
	return e;
}

static void
add_change(struct node *x, struct entry *e, enum merge_op op, int key, const struct merge_image *image, bool moved)
{
	struct merge_row was = x->version[key];
	struct change *change = &e->change[e->n];

	if (e->n == MAX_CHANGES)
		fail("too many changes");
	x->clock = e->version + MERGE_STEP * e->n++;
	*change = (struct change) {{op, e->version, op == MERGE_OP_INSERT ? x->clock : merge_row_incarnation(&was, x->horizon), was.version, x->horizon},
	key, image, moved, NULL};
	merge_local(&x->version[key], op, e->version, x->clock);
	keep_change(x, e, change, was, true);
	x->row[key] = image;
	if (verbose && image == NULL)
		printf("  node %d at %lld: key %d %s\n", x->id, (long long) e->version / MERGE_STEP, key + 1, moved ? "moves" : "deleted");
	else if (verbose)
		printf("  node %d at %lld: key %d %s row %d, unique %d %d, foreign %d %d\n", x->id, (long long) e->version / MERGE_STEP, key + 1,
			   op == MERGE_OP_INSERT ? "gets" : "is", image->identity, image->value[0], image->value[1], image->value[2], image->value[3]);
}

void
write_row(struct node *x, struct entry *e, const struct merge_image *old, const struct merge_image *image)
{
	if (old != NULL && image != NULL && key_of(old) == key_of(image))
	{
		add_change(x, e, MERGE_OP_UPDATE, key_of(old), image, false);
		return;
	}
	if (old != NULL)
		add_change(x, e, MERGE_OP_DELETE, key_of(old), NULL, image != NULL);
	if (image != NULL)
		add_change(x, e, MERGE_OP_INSERT, key_of(image), image, false);
}

void
commit_entry(struct node *x, struct entry *e)
{
	if (e->n == 0)
		return;
	if (x->n_log == MAX_ENTRIES)
		fail("the repairs do not end");
	x->log[x->n_log++] = e;
	x->seen.upto[e->version % MERGE_STEP] = e->version + MERGE_STEP * (e->n - 1);
}

/* ---- struct merge_db ---- */

static struct merge_list *
prepend(struct merge_list *list, int key, int c)
{
	struct merge_list *cell = allocate(sizeof(struct merge_list));

	*cell = (struct merge_list) {&items[key], c, list};
	return cell;
}

static void
db_load(struct merge_item *item)
{
	int			key = (int) (item - items);
	int			n = here->n_records[key];

	item->records = allocate(sizeof(struct merge_record) * (size_t) (n + 1));
	memcpy(item->records, here->records[key], sizeof(struct merge_record) * (size_t) n);
	item->records[n] = (struct merge_record) {.kind = MERGE_RECORD_STATE,.version = here->version[key].version,
	.born = here->version[key].born,.image = item->image};
	item->n_records = n + 1;
	if (item->image == NULL && here->discarded_by[key] != NULL)
	{
		item->survivor = here->discarded_by[key]->survivor;
		item->survivor_since = here->discarded_by[key]->c.version;
	}
}

static int
db_compare(struct merge_item *a, struct merge_item *b)
{
	return (int) (a - b);
}

static bool
db_same(struct merge_item *item, int c, const struct merge_image *a, const struct merge_image *b)
{
	(void) item;
	return constrained_value(a, c) == constrained_value(b, c);
}

static bool
db_equal(const struct merge_image *a, const struct merge_image *b)
{
	return memcmp(a->value, b->value, sizeof(a->value)) == 0;
}

static struct merge_item *
db_rival(struct merge_item *item, int c, const struct merge_image *image)
{
	int			key = find_rival(rows, c, image);

	(void) item;
	return key >= 0 ? &items[key] : NULL;
}

static bool
db_is_orphan(struct merge_item *item, int c, const struct merge_image *image)
{
	(void) item;
	return is_violated(rows, c, image);
}

static bool
db_refers(struct merge_item *item, int c, const struct merge_image *image, const struct merge_image *parent)
{
	(void) item;
	return refers_to(image, c, parent);
}

static struct merge_list *
db_children(struct merge_item *item, const struct merge_image *old)
{
	struct merge_list *list = NULL;

	for (int k = 0; k < KEYS; k++)
		for (int c = FOREIGN_1; c <= FOREIGN_2; c++)
			if (refers_to(rows[k], c, old) && !refers_to(rows[k], c, item->image))
				list = prepend(list, k, c);
	return list;
}

static struct merge_list *
db_former_parents(struct merge_item *item, int c, const struct merge_image *image)
{
	struct merge_list *list = NULL;

	(void) item;
	for (int k = 0; k < KEYS; k++)
	{
		bool		found = refers_to(image, c, here->row[k]);

		for (int i = 0; i < here->n_records[k] && !found; i++)
			found = refers_to(image, c, here->records[k][i].image);
		if (found)
			list = prepend(list, k, 0);
	}
	return list;
}

static struct merge_list *
db_former_children(struct merge_item *item)
{
	struct merge_list *list = NULL;

	for (int k = 0; k < KEYS; k++)
		for (int c = FOREIGN_1; c <= FOREIGN_2; c++)
			for (int i = 0; i < here->n_records[k] && items[k].constraints[c] == MERGE_CASCADE; i++)
				if (refers_to(here->records[k][i].image, c, item->image))
					list = prepend(list, k, c);
	return list;
}

static bool
db_admits(struct merge_item *item, const struct merge_image *image)
{
	(void) item;
	return has_required_values(image);
}

static const struct merge_image *
db_undo(struct merge_item *item, int c, const struct merge_image *before, const struct merge_image *after)
{
	struct merge_image *image = copy_image(item->image);

	for (int i = 0; i < KEY; i++)
	{
		if (i == c || (c == MERGE_ALL_CONSTRAINTS && i < CONSTRAINTS) || image->value[i] == after->value[i])
			image->value[i] = before->value[i];
	}
	if (image->identity == after->identity)
		image->identity = before->identity;
	return image;
}

static const struct merge_image *
db_follow(struct merge_item *item, int c, const struct merge_image *parent)
{
	struct merge_image *image = copy_image(item->image);

	image->value[c] = parent->value[table_of(image)->target[c]];
	if (table_of(image)->keyed_by_parent)
		image->value[KEY] = image->value[FOREIGN_1] + TABLE_KEYS;
	return image->value[c] != 0 ? image : NULL;
}

static const struct merge_image *
db_detach(struct merge_item *item, int c, const struct merge_image *old)
{
	struct merge_image *image = copy_image(old);

	image->value[c] = 0;
	return db_admits(item, image) ? image : NULL;
}

static const struct merge_image *
db_revert(struct merge_item *item, const struct merge_image *before)
{
	(void) item;
	return before;
}

static struct merge_item *
db_locate(struct merge_item *item, const struct merge_image *image)
{
	(void) item;
	return &items[key_of(image)];
}

static bool
db_write(struct merge_item *item, const struct merge_image *image)
{
	rows[item - items] = image;
	return true;
}

static const struct merge_db db = {
	.alloc = allocate,.load = db_load,.compare = db_compare,.same = db_same,.equal = db_equal,.rival = db_rival,
	.is_orphan = db_is_orphan,.refers = db_refers,.children = db_children,.former_parents = db_former_parents,
	.former_children = db_former_children,.admits = db_admits,.undo = db_undo,.follow = db_follow,.detach = db_detach,
	.revert = db_revert,.locate = db_locate,.write = db_write
};

/* ---- merging ---- */

static void
repair(struct node *x)
{
	struct merge_run run = {.db = &db};
	struct entry *e;

	if (n_suspects == 0)
		return;
	here = x;
	memcpy(rows, x->row, sizeof(rows));
	for (int k = 0; k < KEYS; k++)
		items[k] = (struct merge_item) {.image = rows[k],.constraints = tables[TABLE_OF(k)].kind,.n_constraints = CONSTRAINTS,
		.merges_duplicates = tables[TABLE_OF(k)].merges_duplicates && mutation != NOT_DECLARED};
	for (struct suspect *s = suspects; s < suspects + n_suspects; s++)
	{
		if (s->c == DISPLACED)
			merge_displaced(&run, &items[s->key], s->number);
		else if (!s->stray && rows[s->key] != NULL &&
				 (s->seen == NULL || !merge_orphan_was_seen(&run, &items[s->key], s->c, s->seen, s->number)))
			merge_suspect(&run, &items[s->key], s->c);
	}
	merge_resolve(&run);
	for (struct suspect *s = suspects; s < suspects + n_suspects; s++)
	{
		if (s->stray)
			merge_keep_parent(&run, &items[s->key], s->c, s->seen, began, &had);
	}
	n_suspects = 0;
	merge_resolve(&run);

	e = begin_entry(x);
	for (struct merge_repair *r = merge_repairs(&run); r != NULL; r = r->next)
	{
		if (verbose)
			printf("  repair, outcome %d\n", r->outcome);
		if (mutation != REPAIR_NOT_LOGGED)
			log_conflict(r->before, r->outcome);
		write_row(x, e, r->from != NULL ? r->before : NULL, r->to != NULL ? r->to->image : NULL);
		if (merge_repair_survivor(r) != NULL)
		{
			e->change[e->n - 1].survivor = merge_repair_survivor(r);
			keep_survivor(x, &e->change[e->n - 1]);
		}
	}
	e->is_repair = true;
	if (e->n > 0)
	{
		x->streak = client_involved ? 0 : x->streak + 1;
		x->pause = rnd(merge_backoff(x->streak) + 1);
	}
	if (mutation != REPAIR_STAYS_HOME)
		commit_entry(x, e);
}

static void
suspect(struct suspect s)
{
	if (n_suspects == MAX_SUSPECTS)
		fail("too many suspects");
	suspects[n_suspects++] = s;
}

/* Returns the row that was there */
static const struct merge_image *
merge_change(struct node *x, const struct entry *e, const struct change *change)
{
	int			key = change->key;
	const struct merge_image *old = x->row[key];
	struct merge_row was = x->version[key];
	struct merge_result result = merge_apply(&x->version[key], 0, &change->c);
	bool		taken = result.verdict == MERGE_TAKE;

	keep_change(x, e, change, was, taken);
	if (mutation != SURVIVOR_NOT_SENT)
		keep_survivor(x, change);
	if (result.conflict != MERGE_NONE && (taken ? old : change->image) != NULL)
	{
		log_conflict(taken ? old : change->image, MERGE_UNTOUCHED);
		if (result.conflict == MERGE_INSERT_EXISTS && mutation != NO_DISPLACED)
			suspect((struct suspect) {key, DISPLACED, taken ? was.born : change->c.life, NULL, false});
	}
	if (taken)
		x->row[key] = change->image;
	for (int c = UNIQUE_1; c <= UNIQUE_2; c++)
	{
		if (x->row[key] != NULL && is_violated(x->row, c, x->row[key]))
			suspect((struct suspect) {key, c, 0, NULL, false});
	}
	return old;
}

static void
merge_entry(struct node *x, struct entry *e)
{
	const struct merge_image *old[MAX_CHANGES];

	if (verbose)
		printf("node %d merges %lld of node %d\n", x->id, (long long) e->version / MERGE_STEP, (int) (e->version % MERGE_STEP));
	commit_entry(x, e);
	if (x->clock < e->version + MERGE_STEP * e->n)
		x->clock = e->version + MERGE_STEP * e->n;
	(void) tick(x);
	for (int i = 0; i < e->n; i++)
	{
		old[i] = merge_change(x, e, &e->change[i]);
		if (mutation == REPAIR_EACH_CHANGE)
			repair(x);
	}
	for (int k = 0; k < KEYS && mutation != ALL_SEEN; k++)
	{
		for (int c = FOREIGN_1; c <= FOREIGN_2 && x->row[k] != NULL; c++)
		{
			bool		touched = false;
			bool		seen = merge_has_seen(&e->seen, x->version[k].version) && mutation != NOTHING_SEEN;

			for (int i = 0; i < e->n; i++)
				touched |= refers_to(x->row[k], c, old[i]) ||
					(e->change[i].key == k && (old[i] == NULL || old[i]->value[c] != x->row[k]->value[c]));
			if (touched && is_violated(x->row, c, x->row[k]))
				suspect((struct suspect) {k, c, x->clock, seen ? &e->seen : NULL, false});
			if (touched && !seen)
				suspect((struct suspect) {k, c, 0, &e->seen, true});
		}
	}
}

bool
fetch(struct node *x, const struct node *from, int upto)
{
	int			merged = 0;

	if (x->pause > 0)
	{
		x->pause--;
		return true;
	}
	n_suspects = 0;
	client_involved = false;
	began = x->clock + 1;
	had = x->seen;
	had.upto[x->id] = INT64_MAX;
	while (x->fetched[from->id] < upto && x->fetched[from->id] < from->n_log)
	{
		struct entry *e = from->log[x->fetched[from->id]++];
		int			before = n_suspects;

		if (merge_has_seen(&x->seen, e->version))
			continue;
		merge_entry(x, e);
		client_involved |= n_suspects > before && !e->is_repair;
		merged++;
	}
	repair(x);
	return merged > 0;
}
