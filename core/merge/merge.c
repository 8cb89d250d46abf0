/*-------------------------------------------------------------------------
 *
 * merge.c
 *		Row-level conflict resolution for asynchronous clusters.  See merge.h for the rules.
 *
 *-------------------------------------------------------------------------
 */
#include "merge.h"

merge_version
merge_row_incarnation(const struct merge_row *row, merge_version horizon)
{
	if (row->known && row->born != 0)
		return row->born;

	/*
	 * The row was inserted before the horizon, so every node knows this incarnation.  Report the
	 * horizon in place of the insert's version.  A node that still remembers that version finds that it
	 * is no greater than the horizon, while an incarnation that we have not seen yet has a greater one.
	 */
	return MISTAKE(LIFE_NOT_SENT) ? 0 : horizon;
}

static struct merge_result
skip(enum merge_conflict conflict)
{
	return (struct merge_result) {MERGE_SKIP, conflict};
}

/* R1: an INSERT replaces the row, unless the key already has a later incarnation */
static struct merge_result
apply_insert(struct merge_row *row, const struct merge_change *c)
{
	bool		alive = !row->known || !row->dead;

	if (row->known && row->born > c->life && !MISTAKE(FIRST_INSERT_STAYS))
		return skip(MERGE_INSERT_EXISTS);
	*row = (struct merge_row) {.known = true,.born = c->life,.version = c->version};
	return (struct merge_result) {MERGE_TAKE, alive ? MERGE_INSERT_EXISTS : MERGE_NONE};
}

struct merge_result
merge_apply(struct merge_row *row, merge_version truncated, const struct merge_change *c)
{
	bool		unseen;

	if (c->life < truncated && !MISTAKE(TRUNCATE_NOT_REMEMBERED))
		return skip(MERGE_TRUNCATED);
	if (c->op == MERGE_OP_INSERT)
		return apply_insert(row, c);

	if (row->known && row->born > c->life && !MISTAKE(LIFE_NOT_LOOKED_AT))
		return skip(MERGE_OLD_LIFE);
	if (row->known && row->dead && !(MISTAKE(UPDATE_OUTLIVES_DELETE) && c->version > row->version))
		return skip(c->op == MERGE_OP_UPDATE ? MERGE_UPDATE_DELETED : MERGE_NONE);

	/* The changes were concurrent if the origin had not seen our version of the row */
	unseen = row->known && row->version > c->replaced && row->version > c->horizon &&
		row->version != c->version;
	if (!row->known)
		*row = (struct merge_row) {.known = true,.born = row->born};
	if (c->op == MERGE_OP_DELETE)
	{
		row->dead = true;
		if (c->version > row->version)
			row->version = c->version;
		return (struct merge_result) {MERGE_TAKE, unseen ? MERGE_DELETE_UPDATED : MERGE_NONE};
	}
	if (c->version < row->version && !MISTAKE(LAST_TO_ARRIVE_WINS))
		return (struct merge_result) {MERGE_KEEP, MERGE_UPDATE_ORIGIN_CHANGE};
	row->version = c->version;
	return (struct merge_result) {MERGE_TAKE, unseen ? MERGE_UPDATE_ORIGIN_CHANGE : MERGE_NONE};
}

void
merge_local(struct merge_row *row, enum merge_op op, merge_version version, merge_version life)
{
	if (!row->known || op == MERGE_OP_INSERT)
		*row = (struct merge_row) {.known = true,.born = op == MERGE_OP_INSERT ? life : row->born};
	row->version = version;
	row->dead = (op == MERGE_OP_DELETE);
}

void
merge_together(struct merge_row *row, const struct merge_row *other)
{
	if (!row->known || other->born > row->born)
		*row = *other;
	else if (other->born == row->born)
	{
		row->dead |= other->dead;
		if (other->version > row->version)
			row->version = other->version;
	}
}

void
merge_forget(struct merge_row *row, merge_version horizon)
{
	if (row->version <= horizon && row->born <= horizon)
		*row = (struct merge_row) {.born = MISTAKE(BIRTH_FORGOTTEN) ? 0 : row->born};
}
