/*-------------------------------------------------------------------------
 *
 * resolve.c
 *		Restores unique and foreign keys after a merge.  See resolve.h for the rules.
 *
 *-------------------------------------------------------------------------
 */
#include "row_history.h"

/* S5: per row, in addition to one for each constraint */
#define SPARE_SHORTCUTS		4
/* Ancestors beyond this depth are assumed to be restorable.  S2 takes over if they are not. */
#define MAX_ANCESTORS		100

static void
push(struct merge_run *run, struct merge_queue *queue, struct merge_item *item, int number)
{
	struct merge_list *cell = run->db->alloc(sizeof(struct merge_list));

	cell->item = item;
	cell->constraint = number;
	if (queue->head == NULL)
		queue->head = cell;
	else
		queue->tail->next = cell;
	queue->tail = cell;
}

static struct merge_list *
pop(struct merge_queue *queue)
{
	struct merge_list *cell = queue->head;

	if (cell != NULL)
		queue->head = cell->next;
	return cell;
}

void
merge_suspect(struct merge_run *run, struct merge_item *item, int c)
{
	push(run, item->constraints[c] == MERGE_UNIQUE ? &run->duplicates : &run->orphans, item, c);
}

/* ---- changing rows ---- */

/* S6 */
static void
set_outcome(struct merge_run *run, struct merge_item *item, enum merge_outcome outcome)
{
	if (item->outcome == MERGE_UNTOUCHED)
	{
		if (run->changed == NULL)
			run->changed = item;
		else
			run->last_changed->next_changed = item;
		run->last_changed = item;
		item->by_unique = run->by_unique;
	}
	if (item->outcome < MERGE_ROW_LOST)
		item->outcome = outcome;
}

/* Writes the row, and queues everything that this may violate */
static bool
change(struct merge_run *run, struct merge_item *item, const struct merge_image *image, enum merge_outcome outcome)
{
	const struct merge_db *db = run->db;
	const struct merge_image *old = item->image;

	merge_past_load(db, item);
	if (image == old)
		return true;
	if (!db->write(item, image))
		return false;
	item->image = image;
	if (image == NULL || merge_past_life_of(item, image) >= 0)
		item->based_on = image;
	set_outcome(run, item, outcome);
	for (int c = 0; image != NULL && c < item->n_constraints; c++)
	{
		if (old == NULL || !db->same(item, c, old, image))
			merge_suspect(run, item, c);
	}
	for (struct merge_list *child = old != NULL ? db->children(item, old) : NULL; child != NULL; child = child->next)
		merge_suspect(run, child->item, child->constraint);
	return true;
}

static void
report_lost(struct merge_run *run, struct merge_item *item, const struct merge_image *image)
{
	set_outcome(run, item, MERGE_ROW_LOST);
	item->lost = image;
}

static void
lose(struct merge_run *run, struct merge_item *item)
{
	report_lost(run, item, item->image);
	(void) change(run, item, NULL, MERGE_ROW_LOST);
	item->fixed = true;
}

/* S5 */
static bool
take_shortcut(struct merge_item *item)
{
	return !item->fixed && item->shortcuts++ < item->n_constraints + SPARE_SHORTCUTS;
}

/* S5: returning to the present state only takes back shortcuts */
static bool
makes_progress(struct merge_item *item, int state)
{
	return state < item->cursor || item->returns++ < item->n_constraints + 2 * SPARE_SHORTCUTS;
}

static bool
violates(struct merge_run *run, struct merge_item *item, int c, const struct merge_image *image)
{
	return item->constraints[c] == MERGE_UNIQUE ? run->db->rival(item, c, image) != NULL : run->db->is_orphan(item, c, image);
}

/* Gives a child another reference, which may be part of its key */
static bool
redirect(struct merge_run *run, struct merge_item *item, int c, const struct merge_image *image, enum merge_outcome outcome)
{
	struct merge_item *target;

	if (image == NULL || violates(run, item, c, image) || !take_shortcut(item))
		return false;
	target = run->db->locate(item, image);
	if (target == item)
		return change(run, item, image, outcome);
	if (target->image != NULL || target->fixed)
		return false;
	/* No record describes this move, so S2 could not take it back */
	for (int u = 0; u < target->n_constraints; u++)
	{
		struct merge_item *rival = target->constraints[u] == MERGE_UNIQUE ? run->db->rival(target, u, image) : NULL;

		if (rival != NULL && rival != item)
			return false;
	}
	if (!change(run, target, image, outcome))
		return false;
	if (target->shortcuts < item->shortcuts)
		target->shortcuts = item->shortcuts;
	target->went_to = NULL;
	target->came_from = item;
	item->went_to = target;
	return change(run, item, NULL, outcome);
}

static bool
follow(struct merge_run *run, struct merge_item *child, int c, struct merge_item *parent)
{
	return !child->fixed && redirect(run, child, c, run->db->follow(child, c, parent->image), MERGE_FOLLOWED);
}

/*
 * S8: makes a child follow a survivor.  If that changes its key, it is deleted and inserted anew.  As
 * a move (S4), it would return to its discarded parent whenever it met a sibling under the new key.
 */
static bool
adopt(struct merge_run *run, struct merge_item *child, int c, struct merge_item *parent)
{
	const struct merge_image *image = child->fixed ? NULL : run->db->follow(child, c, parent->image);
	struct merge_item *target = image != NULL ? run->db->locate(child, image) : child;
	bool		is_free = target->image == NULL;

	merge_past_load(run->db, child);
	if (target == child || child->states[0].image != NULL || child->came_from != NULL || merge_past_moved_since(child, 0))
		return redirect(run, child, c, image, MERGE_FOLLOWED);
	if (target->fixed || violates(run, child, c, image) || !take_shortcut(child) ||
		(is_free && !change(run, target, image, MERGE_FOLLOWED)))
		return false;
	if (is_free && target->shortcuts < child->shortcuts)
		target->shortcuts = child->shortcuts;
	target->is_copy |= is_free;
	child->winner = target;
	child->rekeyed = true;
	return change(run, child, NULL, is_free ? MERGE_FOLLOWED : MERGE_DISCARDED);
}

/* ---- stepping back (S2) ---- */

/* Is the row that "holder" has now known to be another one than that of this life of the item? */
static bool
is_different_row(struct merge_run *run, struct merge_item *holder, struct merge_item *item, merge_version born)
{
	merge_version life = merge_past_present_life(holder);

	if (life < 0 || born < 0 || (holder == item && life == born))
		return false;
	return merge_past_origin(run->db, holder, &life) != merge_past_origin(run->db, item, &born) || life != born;
}

/* The image for an earlier state.  Later changes of unconstrained columns are kept if possible. */
static const struct merge_image *
image_for(struct merge_run *run, struct merge_item *item, int state)
{
	const struct merge_db *db = run->db;
	const struct merge_image *before = item->states[state].image;
	const struct merge_image *after = state + 1 < item->n_states ? item->states[state + 1].image : NULL;
	const struct merge_image *image;

	if (before == NULL || item->image == NULL || item->came_from != NULL || merge_past_moved_since(item, state) ||
		is_different_row(run, item, item, merge_past_life_of(item, before)))
		return before;
	image = db->undo(item, MERGE_ALL_CONSTRAINTS, before, after != NULL ? after : before);
	for (int c = 0; image != NULL && c < item->n_constraints; c++)
	{
		if (!db->same(item, c, image, before))
			image = NULL;
	}
	return image != NULL ? image : db->revert(item, before);
}

static bool
is_plain_deletion(const struct merge_item *item, int state)
{
	for (int i = 0; i < item->n_records; i++)
	{
		if (item->records[i].kind == MERGE_RECORD_MOVED_OUT && item->records[i].version == item->states[state].version)
			return false;
	}
	return item->states[state].image == NULL;
}

/* S4: queues the other ends of the moves that follow this state */
static void
undo_moves(struct merge_run *run, struct merge_item *item, int state, struct merge_queue *pending)
{
	if (item->came_from != NULL)
	{
		item->went_to = item->came_from;
		item->came_from = NULL;
		push(run, pending, item->went_to, item->went_to->cursor);
	}
	for (int i = item->n_records - 1; i >= 0; i--)
	{
		struct merge_record *move = &item->records[i];
		int			before;

		if (!merge_record_is_move(move) || move->undone || move->version <= item->states[state].version)
			continue;

		/*
		 * If that row had left already, this state would not bring it back, so its move stays.  The
		 * exception is a second concurrent move, which the row would otherwise repeat by returning.
		 */
		if (move->kind == MERGE_RECORD_MOVED_OUT && item->states[state].image == NULL && move->born < item->states[state].version &&
			(move->other != item->went_to || is_plain_deletion(item, state)))
			continue;
		move->undone = true;
		merge_past_load(run->db, move->other);
		before = merge_past_before_move(item, move);
		if (move->kind == MERGE_RECORD_MOVED_IN)
			item->went_to = move->other;
		if (before < move->other->cursor)
			push(run, pending, move->other, before);
	}
}

static void
rewind_to(struct merge_run *run, struct merge_item *first, int first_state)
{
	struct merge_queue pending = {0};
	struct merge_list *cell;

	push(run, &pending, first, first_state);
	while ((cell = pop(&pending)) != NULL)
	{
		struct merge_item *item = cell->item;
		int			state = cell->constraint;
		const struct merge_image *image;

		if (state > item->cursor || item->fixed)
			continue;
		image = image_for(run, item, state);
		if (state < item->cursor)
			item->given_up = item->states[state + 1].version;
		item->cursor = state;
		item->based_on = NULL;
		undo_moves(run, item, state, &pending);
		if (change(run, item, image, image != NULL || item->went_to != NULL ? MERGE_UNDONE : MERGE_DISCARDED))
			continue;
		if (item->image != NULL)
			lose(run, item);
		else if (item != first)
			report_lost(run, item, image);
		item->fixed = true;
	}
}

/* The row without the one update that made the claim, or NULL.  Only for a row's first step. */
static const struct merge_image *
without_update(struct merge_run *run, struct merge_item *item, int c, struct merge_claim claim)
{
	const struct merge_image *before = claim.previous >= 0 ? item->states[claim.previous].image : NULL;
	const struct merge_image *image;

	if (before == NULL || claim.version == MERGE_NOW || claim.version <= merge_past_born(item) || item->given_up != 0 ||
		merge_past_moved_since(item, claim.previous))
		return NULL;
	image = run->db->undo(item, c, before, item->states[claim.previous + 1].image);
	return image != NULL && run->db->same(item, c, image, before) ? image : NULL;
}

/* S3: undoes that update if the result violates nothing new */
static bool
undo_harmlessly(struct merge_run *run, struct merge_item *item, int c, struct merge_claim claim)
{
	const struct merge_image *image = without_update(run, item, c, claim);

	if (image == NULL)
		return false;
	for (int i = 0; i < item->n_constraints; i++)
	{
		if (!run->db->same(item, i, image, item->image) && violates(run, item, i, image))
			return false;
	}
	item->given_up = claim.version;
	return change(run, item, image, MERGE_UNDONE);
}

static void
step_back(struct merge_run *run, struct merge_item *item, int c, struct merge_claim claim)
{
	if (claim.previous < 0 || !makes_progress(item, claim.previous))
		lose(run, item);
	else if (!undo_harmlessly(run, item, c, claim))
		rewind_to(run, item, claim.previous);
}

/*
 * Has the row had these values ever since a client inserted it?  Then any node that knew the row
 * also knew the values, so a change that contradicts them was concurrent with the insertion.
 */
static bool
is_plain_insertion(const struct merge_item *item, struct merge_claim claim)
{
	if (claim.previous < 0 || item->states[claim.previous].image != NULL || item->came_from != NULL ||
		item->cursor < item->n_states - 1 || item->restored || merge_past_moved_since(item, claim.previous))
		return false;
	return claim.version != MERGE_NOW && item->given_up == 0;
}

/* ---- unique keys ---- */

/*
 * A row has given up values that another row now has.  The children that were written on its
 * node, after it took the values, were meant for it.
 */
static void
repoint_child_rows(struct merge_run *run, struct merge_item *parent, const struct merge_image *old,
				   merge_version since, merge_version winner_since)
{
	for (struct merge_list *child = run->db->children(parent, old); child != NULL; child = child->next)
	{
		merge_version claim;

		if (child->item->image == NULL || parent->image == NULL)
			continue;
		claim = merge_past_claim(run->db, child->item, child->constraint).version;
		if (claim != MERGE_NOW && claim >= since && claim % MERGE_STEP == since % MERGE_STEP &&
			(claim == since || claim % MERGE_STEP != winner_since % MERGE_STEP))
			(void) follow(run, child->item, child->constraint, parent);
	}
}

/*
 * A row that concurrent changes have moved back and forth can be under both keys.  The claims of such
 * copies depend on the order of arrival, so going by them, two nodes could each remove another one.
 */
static bool
remove_copy(struct merge_run *run, struct merge_item *a, struct merge_item *b, int c)
{
	struct merge_item *kept = run->db->compare(a, b) < 0 ? a : b;
	struct merge_item *copy = kept == a ? b : a;

	if (a->outcome != MERGE_UNTOUCHED || b->outcome != MERGE_UNTOUCHED || !merge_past_moved_both_ways(a, b) ||
		merge_key_was_reused(run->db, a))
		return false;
	copy->went_to = copy->winner = kept;
	(void) change(run, copy, NULL, MERGE_UNDONE);
	merge_suspect(run, kept, c);
	return true;
}

/* S8: has the row left a discarded duplicate between these images? */
static bool
leaves_duplicate(struct merge_run *run, struct merge_item *item, const struct merge_image *before, const struct merge_image *after)
{
	for (int c = 0; c < item->n_constraints; c++)
	{
		struct merge_item *parent;

		if (item->constraints[c] == MERGE_UNIQUE || run->db->same(item, c, before, after))
			continue;
		parent = merge_past_holder(run->db, item, c, before, false).item;
		if (parent != NULL && merge_past_survivor(run->db, parent) != parent)
			return true;
	}
	return false;
}

/* S8: was the row inserted for a duplicate, and has its unique value changed only because that was discarded? */
static bool
is_adopted(struct merge_run *run, struct merge_item *item, int c)
{
	bool		adopted = false;

	if (item->states[0].image != NULL || item->came_from != NULL || item->given_up != 0 || merge_past_moved_since(item, 0))
		return false;
	for (int state = 1; state < item->n_states; state++)
	{
		const struct merge_image *image = item->states[state].image;

		if (image == NULL)
			return false;
		if (run->db->same(item, c, image, item->image))
			continue;
		if (!leaves_duplicate(run, item, image, item->image))
			return false;
		adopted = true;
	}
	return adopted;
}

/*
 * S8: children that collide under the survivor count as two insertions.  Their claims depend on
 * when each node made them follow, so going by those, two nodes could each discard another one.
 */
static bool
discard_sibling(struct merge_run *run, struct merge_item *const row[2], const struct merge_claim claim[2], int c)
{
	bool		adopted = false;
	int			loser;

	for (int i = 0; i < 2; i++)
	{
		if (is_adopted(run, row[i], c))
			adopted = true;
		else if (!is_plain_insertion(row[i], claim[i]) || claim[i].previous != 0)
			return false;
	}
	if (!adopted)
		return false;
	loser = run->db->compare(row[0], row[1]) < 0;
	rewind_to(run, row[loser], 0);
	row[loser]->winner = row[!loser];
	merge_suspect(run, row[!loser], c);
	return true;
}

static void
resolve_duplicate(struct merge_run *run, struct merge_item *item, int c)
{
	const struct merge_db *db = run->db;
	struct merge_item *row[2] = {item, item->image != NULL ? db->rival(item, c, item->image) : NULL};
	const struct merge_image *old[2];
	struct merge_claim claim[2];
	struct merge_item *heir;
	int			loser;

	if (row[1] == NULL)
		return;
	for (int i = 0; i < 2; i++)
	{
		claim[i] = merge_past_claim(db, row[i], c);
		old[i] = row[i]->image;
	}
	if (remove_copy(run, row[0], row[1], c) || discard_sibling(run, row, claim, c))
		return;
	if (claim[0].version == claim[1].version || (is_plain_insertion(row[0], claim[0]) && is_plain_insertion(row[1], claim[1]) &&
												 claim[0].previous == 0 && claim[1].previous == 0))
		loser = db->compare(row[0], row[1]) < 0;
	else
		loser = claim[0].version < claim[1].version;

	if (is_plain_insertion(row[loser], claim[loser]) && undo_harmlessly(run, row[!loser], c, claim[!loser]))
		loser = !loser;
	else
		step_back(run, row[loser], c, claim[loser]);
	row[loser]->winner = row[!loser];
	heir = row[loser];
	if (heir->went_to != NULL && is_different_row(run, heir, heir, merge_past_life_of(heir, old[loser])))
		heir = heir->went_to;
	heir = merge_find_moved_row(db, heir);
	if (heir != NULL)
		repoint_child_rows(run, heir, old[loser], claim[loser].version, claim[!loser].version);
	/* There may be more than two */
	merge_suspect(run, row[!loser], c);
}

/* The last image of this life, if it is that of a row which had moved away and was put back; else NULL */
static const struct merge_image *
returned_row(const struct merge_db *db, struct merge_item *item, merge_version born)
{
	const struct merge_image *image = NULL;
	bool		returned = false;

	for (const struct merge_record *record = item->records; record < item->records + item->n_records; record++)
	{
		if (record->kind == MERGE_RECORD_MOVED_OUT && merge_past_same_row(db, item, record->born, born))
			returned = true;
		if (record->born == born && record->image != NULL)
			image = record->image;
	}
	return returned ? image : NULL;
}

void
merge_displaced(struct merge_run *run, struct merge_item *item, merge_version born)
{
	const struct merge_db *db = run->db;
	struct merge_record *move;
	struct merge_item *source;
	const struct merge_image *image;

	merge_past_load(db, item);
	move = merge_past_move(item, MERGE_RECORD_MOVED_IN, born);
	/* Nothing is missing if both nodes made the same move, or the row has moved on */
	if (merge_past_same_row(db, item, born, merge_past_born(item)) ||
		merge_past_move(item, MERGE_RECORD_MOVED_OUT, born) != NULL)
		return;
	run->by_unique = true;
	if (move == NULL)
	{
		image = returned_row(db, item, born);
		if (image != NULL)
			report_lost(run, item, image);
		return;
	}
	push(run, &run->displaced, item, (int) (move - item->records));
	source = move->other;
	merge_past_load(db, source);
	image = source->states[merge_past_before_move(item, move)].image;
	/* This is another row's image if ours lost its old key as well, or only passed through it */
	if (image != NULL && !merge_past_has_moved(db, item, move, image))
		image = NULL;
	/* Another node's repair may have arrived already */
	for (int i = 0; i < source->n_records && image != NULL; i++)
	{
		const struct merge_record *record = &source->records[i];

		if (record->born > move->born && record->image != NULL && db->equal(record->image, image))
			return;
	}
	if (image != NULL && source->image == image && source->outcome != MERGE_UNTOUCHED)
		return;
	/* A row that was inserted under the old key in the meantime gives way */
	if (source->image != NULL && image != NULL && source->outcome == MERGE_UNTOUCHED &&
		merge_past_born(source) > move->born && merge_past_move(source, MERGE_RECORD_MOVED_IN, merge_past_born(source)) == NULL &&
		returned_row(db, source, merge_past_born(source)) == NULL)
	{
		source->reclaimed = true;
		source->cursor = merge_past_before_move(item, move);
		(void) change(run, source, NULL, MERGE_DISCARDED);
	}
	if (source->image != NULL || image == NULL || source->fixed || !change(run, source, image, MERGE_UNDONE))
		report_lost(run, item, move->image);
	else
		repoint_child_rows(run, source, move->image, move->version, merge_past_born(item));
}

/* ---- undoing a deletion without harm to other rows (S3) ---- */

static const struct merge_image *restorable_image(struct merge_run *run, struct merge_item *item, int depth, bool needed);

/* S8: the row of which a deleted one would be a duplicate if it came back, or NULL */
static struct merge_item *
find_duplicate(struct merge_run *run, struct merge_item *item)
{
	const struct merge_image *image = item->merges_duplicates ? merge_past_last_image(item) : NULL;
	struct merge_item *rival = NULL;

	if (image == NULL || !run->db->admits(item, image))
		return NULL;
	for (int c = 0; c < item->n_constraints && rival == NULL; c++)
	{
		if (item->constraints[c] == MERGE_UNIQUE)
			rival = run->db->rival(item, c, image);
	}
	return rival;
}

/* Will this foreign key of a restored row get a parent? */
static bool
finds_parent(struct merge_run *run, struct merge_item *item, int c, const struct merge_image *image, int depth, bool needed)
{
	struct merge_item *parent = merge_past_holder(run->db, item, c, image, false).item;

	if (parent == NULL)
		return false;
	parent = merge_past_survivor(run->db, parent);
	if (parent->visited == run->visit || merge_find_moved_row(run->db, parent) != NULL)
		return true;
	/* One server would have refused the whole cascade */
	if (item->constraints[c] != MERGE_RESTRICT &&
		!(needed && item->constraints[c] == MERGE_CASCADE && merge_past_deletion(item) != 0 &&
		  merge_past_deletion(item) == merge_past_deletion(parent)))
		return false;
	return depth == MAX_ANCESTORS || find_duplicate(run, parent) != NULL || restorable_image(run, parent, depth + 1, needed) != NULL;
}

/* The deleted row as it can come back, or NULL.  needed: a child is waiting for it. */
static const struct merge_image *
restorable_image(struct merge_run *run, struct merge_item *item, int depth, bool needed)
{
	const struct merge_image *image = merge_past_last_image(item);

	if (depth == 0)
		run->visit++;
	if (item->restored || item->fixed || image == NULL || !run->db->admits(item, image))
		return NULL;
	item->visited = run->visit;
	for (int c = 0; c < item->n_constraints; c++)
	{
		enum merge_constraint kind = item->constraints[c];

		if (!violates(run, item, c, image) || (kind != MERGE_UNIQUE && finds_parent(run, item, c, image, depth, needed)))
			continue;
		image = kind == MERGE_UNIQUE || kind == MERGE_SET ? run->db->detach(item, c, image) : NULL;
		if (image == NULL || run->db->locate(item, image) != item || violates(run, item, c, image))
			return NULL;
	}
	return image;
}

static bool
restore(struct merge_run *run, struct merge_item *item, const struct merge_image *image)
{
	if (image == NULL)
		return false;
	item->restored = true;
	return change(run, item, image, MERGE_UNDONE);
}

/* Brings back what the deletion of a restored row had taken with it */
static void
restore_cascade(struct merge_run *run, struct merge_item *parent)
{
	merge_version deletion = merge_past_deletion(parent);

	if (deletion == 0 || parent->image == NULL)
		return;
	for (struct merge_list *cell = run->db->former_children(parent); cell != NULL; cell = cell->next)
	{
		struct merge_item *child = cell->item;

		merge_past_load(run->db, child);
		if (child->image == NULL && merge_past_deletion(child) == deletion && merge_past_last_image(child) != NULL &&
			merge_find_moved_row(run->db, child) == NULL &&
			run->db->refers(child, cell->constraint, merge_past_last_image(child), parent->image) &&
			restore(run, child, restorable_image(run, child, 0, false)))
			push(run, &run->restored, child, 0);
	}
}

/* ---- foreign keys ---- */

/* Returns false if the child remains an orphan */
static bool
provide_parent(struct merge_run *run, struct merge_item *child, int c)
{
	const struct merge_db *db = run->db;
	struct merge_item *holder;
	struct merge_item *parent;
	struct merge_item *heir;
	const struct merge_image *image;

	if (child->image == NULL || !db->is_orphan(child, c, child->image))
		return true;
	holder = merge_past_holder(db, child, c, child->image, false).item;
	if (holder == NULL)
		return false;
	parent = child->fixed ? holder : merge_past_survivor(db, holder);
	heir = merge_find_moved_row(db, parent);
	if (heir != NULL)
		return !heir->reclaimed && heir->lost == NULL && (parent != holder ? adopt(run, child, c, heir) : follow(run, child, c, heir));
	if (child->constraints[c] != MERGE_RESTRICT && !child->fixed && !child->restored)
		return false;
	heir = find_duplicate(run, parent);
	if (heir != NULL && adopt(run, child, c, heir))
		return true;
	image = restorable_image(run, parent, 0, true);
	if (image == NULL || (!db->refers(child, c, child->image, image) && db->follow(child, c, image) == NULL) ||
		!restore(run, parent, image))
		return false;
	push(run, &run->restored, parent, 0);
	merge_suspect(run, child, c);
	return true;
}

/* Does ON DELETE decide about this child?  Only if the row that it was written for is deleted. */
static bool
goes_with_parent(struct merge_run *run, struct merge_item *child, int c, struct merge_claim claim)
{
	struct merge_holder holder = merge_past_holder(run->db, child, c, child->image, false);

	return is_plain_insertion(child, claim) && holder.others_until <= claim.version && holder.item->given_up <= claim.version;
}

static void
resolve_hard_orphan(struct merge_run *run, struct merge_item *child, int c)
{
	const struct merge_db *db = run->db;
	struct merge_claim claim = merge_past_claim(db, child, c);
	struct merge_holder holder = merge_past_holder(db, child, c, child->image, true);

	if (!child->fixed)
	{
		if (child->constraints[c] == MERGE_SET && redirect(run, child, c, db->detach(child, c, child->image), MERGE_DETACHED))
			return;
		if (undo_harmlessly(run, child, c, claim))
			return;
		if (holder.item == NULL || claim.version >= holder.until ||
			(holder.item->image == NULL && goes_with_parent(run, child, c, claim)))
		{
			step_back(run, child, c, claim);
			return;
		}
	}
	if (holder.item == NULL || !makes_progress(holder.item, holder.state))
	{
		set_outcome(run, child, MERGE_ORPHAN_KEPT);
		return;
	}
	if (holder.item->image == NULL)
		push(run, &run->restored, holder.item, 0);
	rewind_to(run, holder.item, holder.state);
	merge_suspect(run, child, c);
}

/* The row as the merge found it, or NULL if the merge has not changed it */
static const struct merge_image *
image_before_merge(const struct merge_item *item, merge_version began, const struct merge_seen *had)
{
	for (const struct merge_record *record = item->records; record < item->records + item->n_records - 1; record++)
	{
		if (record->kept >= began && !merge_has_seen(had, record[1].version))
			return merge_has_seen(had, record->born) ? record->image : NULL;
	}
	return NULL;
}

void
merge_keep_parent(struct merge_run *run, struct merge_item *child, int c, const struct merge_seen *seen, merge_version began,
				  const struct merge_seen *had)
{
	const struct merge_db *db = run->db;
	struct merge_item *parent = NULL;
	merge_version claim;

	if (child->image == NULL || child->outcome != MERGE_UNTOUCHED)
		return;
	claim = merge_past_claim(db, child, c).version;
	if (had->upto[claim % MERGE_STEP] != INT64_MAX || merge_has_seen(seen, claim))
		return;
	for (struct merge_list *cell = db->former_parents(child, c, child->image); cell != NULL; cell = cell->next)
	{
		const struct merge_image *before;

		merge_past_load(db, cell->item);
		before = image_before_merge(cell->item, began, had);
		if (before != NULL && db->refers(child, c, child->image, before))
			parent = cell->item;
	}
	parent = merge_find_moved_row(db, parent);
	if (parent != NULL && !parent->reclaimed && parent->lost == NULL && !db->refers(child, c, child->image, parent->image))
		(void) follow(run, child, c, parent);
}

static bool
was_seen(struct merge_run *run, struct merge_item *item, const struct merge_seen *seen, merge_version kept)
{
	merge_past_load(run->db, item);
	for (int i = 0; i < item->n_records - 1; i++)
	{
		if (item->records[i].kept <= kept && !merge_has_seen(seen, item->records[i].version))
			return false;
	}
	return true;
}

bool
merge_orphan_was_seen(struct merge_run *run, struct merge_item *child, int c, const struct merge_seen *seen,
					  merge_version kept)
{
	for (struct merge_list *cell = run->db->former_parents(child, c, child->image); cell != NULL; cell = cell->next)
	{
		if (!was_seen(run, cell->item, seen, kept))
			return false;
	}
	return was_seen(run, child, seen, kept);
}

void
merge_resolve(struct merge_run *run)
{
	for (;;)
	{
		struct merge_list *cell;

		run->by_unique = run->duplicates.head != NULL;
		if ((cell = pop(&run->duplicates)) != NULL)
			resolve_duplicate(run, cell->item, cell->constraint);
		else if ((cell = pop(&run->orphans)) != NULL)
		{
			if (!provide_parent(run, cell->item, cell->constraint))
				push(run, &run->hard_orphans, cell->item, cell->constraint);
		}
		else if ((cell = pop(&run->restored)) != NULL)
			restore_cascade(run, cell->item);
		else if ((cell = pop(&run->hard_orphans)) != NULL)
		{
			/* The parent may have come back for another child */
			if (!provide_parent(run, cell->item, cell->constraint))
				resolve_hard_orphan(run, cell->item, cell->constraint);
		}
		else
			break;
	}
}

/* ---- the net result ---- */

static struct merge_repair **
add_repair(struct merge_run *run, struct merge_repair **tail, struct merge_repair repair)
{
	*tail = run->db->alloc(sizeof(struct merge_repair));
	**tail = repair;
	return &(*tail)->next;
}

static const struct merge_image *
original(const struct merge_item *item)
{
	return item->records[item->n_records - 1].image;
}

/* This must not be replicated as an update, or later runs would take the two rows for one */
static bool
is_replaced(struct merge_run *run, struct merge_item *item)
{
	return item->image != NULL && original(item) != NULL && (item->reclaimed || is_different_row(run, item, item, merge_past_born(item)));
}

/*
 * S7: is the row with this image now under one of the keys that moves connect the item to?  If this run
 * has removed it, a copy that was there before does not count: another node may be removing that one.
 * Nor does a row whose children may have stayed behind with its key.
 */
static bool
survives(struct merge_run *run, struct merge_item *item, const struct merge_image *image)
{
	merge_version born = merge_past_life_of(item, image);
	struct merge_queue pending = {0};
	struct merge_list *cell;

	if (born < 0)
		return false;
	item->visited = ++run->visit;
	push(run, &pending, item, 0);
	for (int n = 0; n < MERGE_MAX_SEARCHED && (cell = pop(&pending)) != NULL; n++)
	{
		struct merge_item *other = cell->item;

		merge_past_load(run->db, other);
		if (merge_past_present_life(other) >= 0 && !is_different_row(run, other, item, born) &&
			(image != original(item) || original(other) == NULL || is_replaced(run, other)))
			return image != original(item) || item->image == NULL || run->db->children(other, image) == NULL;
		for (const struct merge_record *move = other->records; move < other->records + other->n_records; move++)
		{
			if (!merge_record_is_move(move) || move->other->visited == run->visit)
				continue;
			move->other->visited = run->visit;
			push(run, &pending, move->other, 0);
		}
	}
	return false;
}

/* S7 */
static void
review_losses(struct merge_run *run)
{
	struct merge_list *cell;

	for (struct merge_item *item = run->changed; item != NULL; item = item->next_changed)
	{
		if (item->lost != NULL && survives(run, item, item->lost))
		{
			item->lost = NULL;
			if (item->outcome == MERGE_ROW_LOST)
				item->outcome = MERGE_UNDONE;
		}
		if (item->lost == NULL && original(item) != NULL && item->given_up != 0 &&
			(item->image == NULL || item->given_up <= merge_past_born(item)) && merge_key_was_reused(run->db, item) &&
			!survives(run, item, original(item)))
			report_lost(run, item, original(item));
	}
	/* A row that has lost its new key may have had to give up the old one too */
	while ((cell = pop(&run->displaced)) != NULL)
	{
		const struct merge_image *image = cell->item->records[cell->constraint].image;

		if (cell->item->lost == NULL && !survives(run, cell->item, image))
			report_lost(run, cell->item, image);
	}
}

struct merge_repair *
merge_repairs(struct merge_run *run)
{
	struct merge_repair *first = NULL;
	struct merge_repair **tail = &first;

	review_losses(run);
	/* Deletions and moves come first, since they free unique values */
	run->visit++;
	for (struct merge_item *item = run->changed; item != NULL; item = item->next_changed)
	{
		struct merge_item *heir;

		if (is_replaced(run, item))
			tail = add_repair(run, tail, (struct merge_repair) {item->reclaimed ? MERGE_DISCARDED : MERGE_UNDONE,
							  item, original(item), item, NULL, NULL});
		if (item->image != NULL || original(item) == NULL)
			continue;
		/* S8: its copy may have lost a unique value */
		if (item->rekeyed && item->winner->outcome == MERGE_DISCARDED)
			set_outcome(run, item, MERGE_DISCARDED);
		heir = merge_find_moved_row(run->db, item);
		if (heir != NULL && (heir->outcome == MERGE_UNTOUCHED || original(heir) != NULL || heir->visited == run->visit ||
							 is_different_row(run, heir, item, merge_past_born(item))))
			heir = NULL;
		if (heir != NULL)
			heir->visited = run->visit;
		tail = add_repair(run, tail, (struct merge_repair) {item->outcome, item, original(item), item, heir, NULL});
	}
	for (struct merge_item *item = run->changed; item != NULL; item = item->next_changed)
	{
		const struct merge_image *before = is_replaced(run, item) ? NULL : original(item);

		if (item->image != NULL && item->visited != run->visit && (before == NULL || !run->db->equal(before, item->image)))
			tail = add_repair(run, tail, (struct merge_repair) {item->outcome < MERGE_DISCARDED ? item->outcome : MERGE_UNDONE,
							  item, before, before != NULL ? item : NULL, item, NULL});
		if (item->outcome == MERGE_ORPHAN_KEPT && item->image != NULL)
			tail = add_repair(run, tail, (struct merge_repair) {.outcome = item->outcome,.item = item,.before = item->image});
		if (item->lost != NULL && (item->lost != before || item->image != NULL))
			tail = add_repair(run, tail, (struct merge_repair) {.outcome = MERGE_ROW_LOST,.item = item,.before = item->lost});
	}
	return first;
}

struct merge_item *
merge_repair_survivor(const struct merge_repair *repair)
{
	struct merge_item *survivor = repair->from != NULL && repair->to == NULL ? merge_new_survivor(repair->from) : NULL;

	/* Other nodes never learn of a row that has existed only during this run */
	for (int hops = 0; survivor != NULL && merge_new_survivor(survivor) != NULL && hops < MERGE_MAX_SEARCHED; hops++)
		survivor = merge_new_survivor(survivor);
	return survivor;
}

bool
merge_repair_undoes_deletion(const struct merge_repair *repair)
{
	const struct merge_item *item = repair->to;

	if (item == NULL || repair->from != NULL || original(item) != NULL || item->came_from != NULL || merge_past_deletion(item) == 0)
		return false;
	return merge_past_present_life(item) == merge_past_born(item);
}
