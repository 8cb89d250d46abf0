/*-------------------------------------------------------------------------
 *
 * columns.c
 *		Merging parts of a row.  See columns.h.
 *
 *-------------------------------------------------------------------------
 */
#include "columns.h"

void
merge_groups_join(int *group, int n_columns, int a, int b)
{
	int			low = group[a] < group[b] ? group[a] : group[b];
	int			high = group[a] < group[b] ? group[b] : group[a];

	for (int i = high; i < n_columns; i++)
	{
		if (group[i] == high)
			group[i] = low;
	}
}

void
merge_groups_extend(const int *group, int n_columns, bool *changed)
{
	for (int i = 0; i < n_columns; i++)
		changed[group[i]] |= changed[i];
	for (int i = 0; i < n_columns; i++)
		changed[i] = changed[group[i]];
}

/* A cell of an earlier life is obsolete, however new its version is */
static bool
applies(const struct merge_row *cell, const struct merge_row *row)
{
	return cell->known && cell->born == row->born;
}

static void
set_cell(struct merge_row *cell, merge_version born, merge_version version)
{
	*cell = (struct merge_row) {.known = true,.born = born,.version = version};
}

merge_version
merge_column_local(struct merge_row *cell, const struct merge_row *row, merge_version version, merge_version horizon)
{
	merge_version replaced = applies(cell, row) ? cell->version : horizon;

	set_cell(cell, row->born, version);
	return replaced;
}

enum merge_column_verdict
merge_column_apply(struct merge_row *cell, const struct merge_row *row, merge_version version, merge_version replaced)
{
	merge_version current = applies(cell, row) ? cell->version : 0;

	if (version < current)
		return MERGE_COLUMN_KEEP;
	set_cell(cell, row->born, version);
	return current > replaced ? MERGE_COLUMN_OVERWRITE : MERGE_COLUMN_TAKE;
}

enum merge_share_step
merge_share_step(struct merge_row *floor, const struct merge_row *row, bool exists,
				 enum merge_op op, merge_version life, bool upsert)
{
	bool		began_with_upsert = exists && applies(floor, row);

	if (upsert && life > row->born)
	{
		set_cell(floor, life, began_with_upsert ? floor->version : row->born);
		return began_with_upsert ? MERGE_SHARE_TAKE_OVER : MERGE_SHARE_BEGIN;
	}
	if (!began_with_upsert || life >= row->born || life <= floor->version)
		return MERGE_SHARE_NONE;
	if (upsert)
		return MERGE_SHARE_JOIN;
	if (op == MERGE_OP_UPDATE)
		return MERGE_SHARE_ADD;
	floor->version = life;
	return MERGE_SHARE_CANCEL;
}

/* C5 */
static merge_amount
counted(const struct merge_counter *c, merge_amount share)
{
	return c->is_finite(c->type, share) ? share : c->zero;
}

static void
take_over(struct merge_counter *c, merge_amount inserted)
{
	merge_amount own = c->sum(c->type, c->zero, c->value, c->base);

	for (int i = 0; i < c->n_shares; i++)
		own = c->sum(c->type, own, c->zero, counted(c, c->shares[i].amount));
	c->shares[c->n_shares++] = (struct merge_share) {c->life, own};
	c->value = inserted;
	for (int i = 0; i < c->n_shares; i++)
		c->value = c->sum(c->type, c->value, counted(c, c->shares[i].amount), c->zero);
}

/*
 * An origin that has forgotten a life sends its horizon instead, which matches no share.  That
 * is right: it had received all concurrent upserts, so the life can only have been deleted.
 */
static void
add_to_share(struct merge_counter *c, merge_version life, merge_amount after, merge_amount before)
{
	for (int i = 0; i < c->n_shares; i++)
	{
		merge_amount old = c->shares[i].amount;

		if (c->shares[i].life != life)
			continue;
		c->shares[i].amount = c->sum(c->type, old, after, before);
		c->value = c->sum(c->type, c->value, counted(c, c->shares[i].amount), counted(c, old));
	}
}

static void
cancel_shares(struct merge_counter *c, merge_version floor)
{
	int			kept = 0;

	for (int i = 0; i < c->n_shares; i++)
	{
		if (c->shares[i].life > floor)
			c->shares[kept++] = c->shares[i];
		else
			c->value = c->sum(c->type, c->value, c->zero, counted(c, c->shares[i].amount));
	}
	c->n_shares = kept;
}

void
merge_counter_apply(struct merge_counter *c, enum merge_share_step step, merge_version life,
					merge_amount after, merge_amount before)
{
	switch (step)
	{
		case MERGE_SHARE_NONE:
			break;
		case MERGE_SHARE_BEGIN:
			c->n_shares = 0;
			c->value = after;
			c->life = life;
			c->base = before;
			break;
		case MERGE_SHARE_TAKE_OVER:
			take_over(c, after);
			c->life = life;
			c->base = before;
			break;
		case MERGE_SHARE_JOIN:
			c->shares[c->n_shares++] = (struct merge_share) {life, c->zero};
			add_to_share(c, life, after, before);
			break;
		case MERGE_SHARE_ADD:
			add_to_share(c, life, after, before);
			break;
		case MERGE_SHARE_CANCEL:
			cancel_shares(c, life);
			break;
	}
}
