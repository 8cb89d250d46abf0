/*-------------------------------------------------------------------------
 *
 * row_history.c
 *		What the records of a row say about its past.
 *
 * Records are made in the order of arrival, which differs between nodes.  States are sorted by
 * version, so that nodes which have the same changes normally choose the same repair.
 *
 *-------------------------------------------------------------------------
 */
#include "row_history.h"

#include <stdlib.h>
#include <string.h>

/* Concurrent moves can form a cycle */
#define MAX_HOPS	1000

/* A later record of the same transaction replaces the earlier one (S1) */
static void
add_state(struct merge_item *item, merge_version version, const struct merge_image *image)
{
	int			at = item->n_states;

	while (at > 0 && item->states[at - 1].version > version)
		at--;
	if (at > 0 && item->states[at - 1].version == version)
	{
		item->states[at - 1].image = image;
		return;
	}
	memmove(&item->states[at + 1], &item->states[at], sizeof(struct merge_state) * (size_t) (item->n_states - at));
	item->states[at] = (struct merge_state) {version, image};
	item->n_states++;
}

static bool
is_deletion(const struct merge_record *record)
{
	return record->image == NULL && !merge_record_is_move(record);
}

/* From "version" on, the lives born before "born" are over */
struct ending
{
	merge_version version;
	merge_version born;
};

static int
compare_endings(const void *a, const void *b)
{
	merge_version x = ((const struct ending *) a)->version;
	merge_version y = ((const struct ending *) b)->version;

	return (x > y) - (x < y);
}

/* One for each record, sorted, and each including those before it */
static struct ending *
find_endings(const struct merge_db *db, const struct merge_item *item)
{
	struct ending *endings = db->alloc(sizeof(struct ending) * (size_t) item->n_records);

	for (int i = 0; i < item->n_records; i++)
	{
		const struct merge_record *record = &item->records[i];

		if (is_deletion(record))
			endings[i] = (struct ending) {record->version, record->born + 1};
		else if (record->kind != MERGE_RECORD_LOSER)
			endings[i] = (struct ending) {record->version < record->born ? record->version : record->born, record->born};
	}
	qsort(endings, (size_t) item->n_records, sizeof(struct ending), compare_endings);
	for (int i = 1; i < item->n_records; i++)
	{
		if (endings[i].born < endings[i - 1].born)
			endings[i].born = endings[i - 1].born;
	}
	return endings;
}

/* In version order, a change that comes after the end of its life has no effect (R1, R2) */
static bool
comes_too_late(const struct merge_record *record, const struct ending *endings, int n)
{
	int			low = 0;

	while (low < n)
	{
		int			middle = low + (n - low) / 2;

		if (endings[middle].version < record->version)
			low = middle + 1;
		else
			n = middle;
	}
	return low > 0 && record->born < endings[low - 1].born;
}

/* A change of an earlier life may name it by its origin's horizon (merge_row_incarnation()) */
static merge_version
earlier_life(const struct merge_item *item, const struct merge_record *change)
{
	merge_version life = -1;

	for (const struct merge_record *record = item->records; record < change; record++)
	{
		if (record->born <= change->born && record->born > life)
			life = record->born;
	}
	return life >= 0 ? life : change->born;
}

/* Records outlive the row's version (merge_forget()), so later ones may lack what earlier ones tell */
static void
fill_in_forgotten(struct merge_item *item)
{
	merge_version life = 0;
	merge_version newest = 0;
	bool		ended = false;

	for (struct merge_record *record = item->records; record < item->records + item->n_records; record++)
	{
		/* The birth of the ended life can be greater than its transaction's version */
		if (record->born == 0 && ended && record->kind == MERGE_RECORD_STATE && record->image != NULL)
			record->born = (newest > life ? newest : life) + MERGE_STEP;
		else if (record->born == 0)
			record->born = life;
		else if (record->born < record->version && (record->kind == MERGE_RECORD_LOSER || record->kind == MERGE_RECORD_MOVED_OUT))
			record->born = record->born == life ? life : earlier_life(item, record);
		if (record->version == 0)
			record->version = newest > record->born ? newest : record->born;
		if (record->version > newest)
			newest = record->version;
		if (record->born >= life && record->kind != MERGE_RECORD_LOSER)
		{
			life = record->born;
			ended = record->image == NULL;
		}
	}
}

void
merge_past_load(const struct merge_db *db, struct merge_item *item)
{
	merge_version life = -1;
	const struct ending *endings;

	if (item->states != NULL)
		return;
	db->load(item);
	fill_in_forgotten(item);
	item->states = db->alloc(sizeof(struct merge_state) * (size_t) (2 * item->n_records + 2));
	endings = find_endings(db, item);
	add_state(item, 0, NULL);
	for (int i = 0; i < item->n_records; i++)
	{
		const struct merge_record *record = &item->records[i];

		if (record->kind == MERGE_RECORD_MOVED_OUT)
			continue;
		/* Insertions are not recorded, so the first image of a life dates from its birth */
		if (record->kind != MERGE_RECORD_LOSER && record->image != NULL && record->born > life)
		{
			struct merge_record birth = {.version = record->born,.born = record->born};

			life = record->born;
			if (life < record->version && !comes_too_late(&birth, endings, item->n_records))
				add_state(item, life, record->image);
		}
		if (!comes_too_late(record, endings, item->n_records))
			add_state(item, record->version, record->image);
	}
	/* The present state is the last one, even if the numbers of two transactions overlap */
	if (item->states[item->n_states - 1].image != item->image)
		add_state(item, item->states[item->n_states - 1].version + MERGE_STEP, item->image);
	item->cursor = item->n_states - 1;
}

static bool
is_as_now(const struct merge_db *db, struct merge_item *item, int c, int state)
{
	return item->states[state].image != NULL && db->same(item, c, item->states[state].image, item->image);
}

struct merge_claim
merge_past_claim(const struct merge_db *db, struct merge_item *item, int c)
{
	int			state;

	merge_past_load(db, item);
	state = item->cursor;
	while (state >= 0 && !is_as_now(db, item, c, state))
		state--;
	if (state < 0)
		return (struct merge_claim) {MERGE_NOW, item->cursor};
	while (state > 0 && is_as_now(db, item, c, state - 1))
		state--;
	return (struct merge_claim) {item->states[state].version, state - 1};
}

struct merge_holder
merge_past_holder(const struct merge_db *db, struct merge_item *child, int c, const struct merge_image *image,
				  bool reachable)
{
	struct merge_holder best = {0};
	merge_version others = 0;

	for (struct merge_list *cell = db->former_parents(child, c, image); cell != NULL; cell = cell->next)
	{
		struct merge_item *item = cell->item;
		merge_version until;
		int			state;

		merge_past_load(db, item);
		state = reachable ? item->cursor : item->n_states - 1;
		while (state >= 0 && (item->states[state].image == NULL || !db->refers(child, c, image, item->states[state].image)))
			state--;
		if (reachable && (state < 0 || item->fixed))
			continue;
		/* This is 0 for values that were in no state, such as those of an update of a deleted row */
		until = state + 1 < item->n_states ? item->states[state + 1].version : MERGE_NOW;
		if (best.item != NULL && (state < 0 || best.state < 0))
			others = MERGE_NOW;
		if (best.item != NULL && others < (until < best.until ? until : best.until))
			others = until < best.until ? until : best.until;
		if (best.item == NULL || until > best.until || (until == best.until && db->compare(item, best.item) < 0))
			best = (struct merge_holder) {item, state, until, 0};
	}
	best.others_until = others;
	return best;
}

struct merge_record *
merge_past_move(const struct merge_item *item, enum merge_record_kind kind, merge_version born)
{
	struct merge_record *last = NULL;

	for (int i = 0; i < item->n_records; i++)
	{
		struct merge_record *record = &item->records[i];

		if (record->kind == kind && !record->undone && record->born == born && (last == NULL || record->version >= last->version))
			last = record;
	}
	return last;
}

/* Has the row lost the key to which it moved? */
static bool
was_displaced(const struct merge_db *db, const struct merge_item *source, const struct merge_record *move)
{
	struct merge_item *target = move->other;

	merge_past_load(db, target);
	for (int i = target->n_records - 1; i >= 0; i--)
	{
		const struct merge_record *in = &target->records[i];

		if (in->kind == MERGE_RECORD_MOVED_IN && in->other == source && in->version == move->version)
			return !merge_past_same_row(db, target, in->born, merge_past_born(target));
	}
	return false;
}

struct merge_item *
merge_find_moved_row(const struct merge_db *db, struct merge_item *item)
{
	for (int hops = 0; item != NULL && hops < MAX_HOPS; hops++)
	{
		const struct merge_record *move;

		if (item->image != NULL)
			return item;
		merge_past_load(db, item);
		move = merge_past_move(item, MERGE_RECORD_MOVED_OUT, merge_past_born(item));
		item = item->went_to != NULL ? item->went_to : move != NULL && !was_displaced(db, item, move) ? move->other : NULL;
	}
	return NULL;
}

struct merge_item *
merge_past_survivor(const struct merge_db *db, struct merge_item *first)
{
	struct merge_item *item = first;

	for (int hops = 0; hops < MAX_HOPS; hops++)
	{
		if (merge_find_moved_row(db, item) != NULL)
			return item;
		if (merge_new_survivor(item) != NULL)
			item = merge_new_survivor(item);
		else if (item->survivor != NULL && item->survivor_since >= merge_past_born(item))
			item = item->survivor;
		else
			return item;
	}
	/* Concurrent repairs have each discarded the other's survivor */
	return first;
}

/* The life that a move into the item has ended, or -1 */
static merge_version
life_before(const struct merge_item *item, const struct merge_record *move)
{
	merge_version life = -1;

	for (int i = 0; i < move->other->n_records && move->kind == MERGE_RECORD_MOVED_IN; i++)
	{
		const struct merge_record *out = &move->other->records[i];

		if (out->kind == MERGE_RECORD_MOVED_OUT && out->other == item && out->version == move->version && out->born < move->born)
			life = out->born;
	}
	return life;
}

/* If this life began as a copy of an earlier one, as a restored row does, returns that one; else -1 */
static merge_version
life_restored(const struct merge_db *db, const struct merge_item *item, merge_version born)
{
	const struct merge_image *first = NULL;

	for (int i = 0; i < item->n_records && first == NULL; i++)
	{
		if (item->records[i].born == born)
			first = item->records[i].image;
	}
	for (int i = 0; i < item->n_records && first != NULL; i++)
	{
		if (item->records[i].born < born && item->records[i].image != NULL && db->equal(item->records[i].image, first))
			return item->records[i].born;
	}
	return -1;
}

/* Each step lowers *born */
struct merge_item *
merge_past_origin(const struct merge_db *db, struct merge_item *item, merge_version *born)
{
	for (;;)
	{
		const struct merge_record *end = item->records + item->n_records;
		const struct merge_record *move = item->records;
		merge_version earlier;

		while (move < end && (move->kind != MERGE_RECORD_MOVED_IN || move->born != *born))
			move++;
		if (move < end)
			merge_past_load(db, move->other);
		earlier = move < end ? life_before(item, move) : life_restored(db, item, *born);
		if (earlier < 0)
			return item;
		*born = earlier;
		if (move < end)
			item = move->other;
	}
}

merge_version
merge_past_life_of(const struct merge_item *item, const struct merge_image *image)
{
	for (int i = item->n_records - 1; i >= 0 && image != NULL; i--)
	{
		if (item->records[i].image == image)
			return item->records[i].born;
	}
	return -1;
}

merge_version
merge_past_present_life(const struct merge_item *item)
{
	merge_version life = merge_past_life_of(item, item->image);

	if (life >= 0 || item->image == NULL || item->came_from != NULL)
		return life;
	/* This run has derived the image from another one */
	life = merge_past_life_of(item, item->based_on != NULL ? item->based_on : item->states[item->cursor].image);
	return life < 0 && item->restored ? merge_past_life_of(item, merge_past_last_image(item)) : life;
}

bool
merge_past_same_row(const struct merge_db *db, struct merge_item *item, merge_version a, merge_version b)
{
	return a == b || (merge_past_origin(db, item, &a) == merge_past_origin(db, item, &b) && a == b);
}

bool
merge_past_has_moved(const struct merge_db *db, const struct merge_item *item, const struct merge_record *move,
					 const struct merge_image *image)
{
	return merge_past_same_row(db, move->other, merge_past_life_of(move->other, image), life_before(item, move));
}

static bool
had_several_rows(const struct merge_db *db, struct merge_item *item)
{
	merge_past_load(db, item);
	for (int i = 1; i < item->n_records; i++)
	{
		if (!merge_past_same_row(db, item, item->records[i - 1].born, item->records[i].born))
			return true;
	}
	return false;
}

bool
merge_past_moved_both_ways(const struct merge_item *item, const struct merge_item *other)
{
	bool		in = false;
	bool		out = false;

	for (const struct merge_record *move = item->records; move < item->records + item->n_records; move++)
	{
		in |= move->kind == MERGE_RECORD_MOVED_IN && move->other == other;
		out |= move->kind == MERGE_RECORD_MOVED_OUT && move->other == other;
	}
	return in && out;
}

bool
merge_key_was_reused(const struct merge_db *db, struct merge_item *item)
{
	struct merge_item *keys[MERGE_MAX_SEARCHED] = {item};
	int			n_keys = 1;

	for (int k = 0; k < n_keys; k++)
	{
		merge_past_load(db, keys[k]);
		for (const struct merge_record *move = keys[k]->records; move < keys[k]->records + keys[k]->n_records; move++)
		{
			bool		known = !merge_record_is_move(move);

			for (int i = 0; i < n_keys && !known; i++)
				known = keys[i] == move->other;
			if (known)
				continue;
			if (n_keys == MERGE_MAX_SEARCHED)
				return true;
			keys[n_keys++] = move->other;
		}
		if (n_keys > 1 && had_several_rows(db, keys[k]))
			return true;
	}
	return false;
}

int
merge_past_before_move(const struct merge_item *item, const struct merge_record *move)
{
	const struct merge_item *other = move->other;
	merge_version version = move->version;
	merge_version life = life_before(item, move);
	int			state = other->n_states - 1;

	/* Several nodes may have moved that row */
	for (int i = 0; i < other->n_records; i++)
	{
		if (other->records[i].kind == MERGE_RECORD_MOVED_OUT && other->records[i].born == life && other->records[i].version < version)
			version = other->records[i].version;
	}
	while (state > 0 && other->states[state].version >= version)
		state--;
	return state;
}

const struct merge_image *
merge_past_last_image(const struct merge_item *item)
{
	const struct merge_record *last = NULL;

	for (int i = 0; i < item->n_records; i++)
	{
		const struct merge_record *record = &item->records[i];

		if (record->image != NULL && (last == NULL || record->born > last->born ||
									  (record->born == last->born && record->version >= last->version)))
			last = record;
	}
	return last != NULL ? last->image : NULL;
}

bool
merge_past_moved_since(const struct merge_item *item, int state)
{
	for (int i = 0; i < item->n_records; i++)
	{
		const struct merge_record *record = &item->records[i];

		if (merge_record_is_move(record) && !record->undone && record->version > item->states[state].version)
			return true;
	}
	return false;
}

merge_version
merge_past_deletion(const struct merge_item *item)
{
	for (int i = 0; i < item->n_records - 1; i++)
	{
		const struct merge_record *record = &item->records[i];

		if (is_deletion(record) && record->born == merge_past_born(item) && record[1].kind != MERGE_RECORD_MOVED_OUT)
			return record->version;
	}
	return 0;
}
