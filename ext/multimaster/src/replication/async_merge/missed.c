/*-------------------------------------------------------------------------
 *
 * missed.c
 *		Updates that missed their row, because it was restored or given another key meanwhile.
 *
 * Such a row has begun a new life, so all nodes skip the updates of its earlier one.  Their
 * increments of delta columns should count all the same, and so should the columns that they
 * changed in a restored row under column-level merge.
 *
 * N1. Only the node that began the new life knows which updates it includes.  That node adds the
 *	   others, with an update of its own.  Convergence therefore does not depend on this file.
 * N2. If several nodes restore a row, each does this for its own life, and one life wins.  Only
 *	   updates by clients are passed on, so none is counted twice.
 * N3. A node notes the lives that it continues as links.  An update is forwarded along these when
 *	   it arrives, and waits in mtm.row_images until the merge commits or the row is restored.
 * N4. No column of a unique or foreign key is changed, so this causes no violation on this node.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"

#include "combine.h"
#include "resolution.h"

/*
 * Our update gives a column a new version, but later arrivals must be compared with the client's.
 * This cell has that one as its version, and ours as its birth.
 */
#define CLIENT_CELL(attnum)		((AttrNumber) (MaxHeapAttributeNumber + (attnum)))

/* ---- when a change arrives ---- */

typedef struct Search
{
	merge_version life;			/* as a change names it: its birth, or a later horizon */
	MtmStoredImage link;		/* record.version is 0 if there is none */
	merge_version stranger;
} Search;

static bool
combines_updates(Relation rel)
{
	return mtm_relation(rel)->has_delta || mtm_merges_by_column(rel, mtm_relation(rel));
}

static void
consider_link(const MtmStoredImage *link, void *arg)
{
	Search	   *search = arg;

	if (link->record.born > search->life)
		return;
	if (link->memo == MTM_MEMO_STRANGER)
		search->stranger = Max(search->stranger, link->record.born);
	else if (search->life < link->record.version && link->record.born >= search->link.record.born)
		search->link = *link;
}

/* N3.  The next life is link->record.version, which is greater than this one. */
static bool
find_link(Relation rel, const MtmRowKey *key, merge_version life, MtmStoredImage *link)
{
	Search		search = {life};

	mtm_images_scan_links(rel, key, consider_link, &search);
	*link = search.link;
	return link->record.version != 0 && search.stranger <= link->record.born;
}

/* Stores the update as a row of rel, which may be another partition, with increments in its delta columns */
static void
keep_update(const MtmMergeTarget *e, TupleTableSlot *remote, Relation rel, const MtmRowKey *key, merge_version life, bool moved)
{
	const MtmRelation *from = mtm_relation(e->table->rel);
	TupleTableSlot *row = ExecStoreAllNullTuple(MakeSingleTupleTableSlot(RelationGetDescr(rel), &TTSOpsVirtual));
	bool	   *changed = palloc0(sizeof(bool) * RelationGetNumberOfAttributes(rel));
	Datum	   *increments = palloc0(sizeof(Datum) * from->desc->natts);
	Bitmapset  *columns = mtm_combine_changed_columns(e, increments);
	bool		any = false;

	for (int i = 0; i < from->n_columns; i++)
	{
		const MtmColumn *column = &from->columns[i];
		int			at = get_attnum(key->relid, column->name) - 1;

		if (at < 0 || !bms_is_member(column->attnum, columns) || (moved && !column->delta))
			continue;
		row->tts_values[at] = slot_getattr(remote, column->attnum, &row->tts_isnull[at]);
		if (column->delta)
			row->tts_values[at] = increments[column->attnum - 1];
		changed[at] = any = true;
	}
	if (any)
		mtm_images_keep_missed(key, e->entry->version, life, row, changed);
	ExecDropSingleTupleTableSlot(row);
}

static void
forward_update(const MtmMergeTarget *e, TupleTableSlot *remote, enum merge_conflict conflict)
{
	Relation	rel = table_open(e->key.relid, NoLock);
	MtmRowKey	key = e->key;
	merge_version life = e->change->life;
	MtmStoredImage link;
	bool		moved = false;

	while (find_link(rel, &key, life, &link) && get_rel_relkind(link.other.relid) == RELKIND_RELATION)
	{
		key = link.other;
		life = link.record.version;
		moved |= link.memo == MTM_MEMO_MOVED;
		table_close(rel, NoLock);
		rel = table_open(key.relid, RowExclusiveLock);
	}
	if (life != e->change->life)
	{
		keep_update(e, remote, rel, &key, life, moved);
		mtm_violation_missed(&key);
	}
	/* Only a table with foreign key triggers can have a row restored */
	else if (conflict == MERGE_UPDATE_DELETED && rel->trigdesc != NULL)
		keep_update(e, remote, rel, &key, e->row.born, false);
	table_close(rel, NoLock);
}

void
mtm_missed_note(const MtmMergeTarget *e, TupleTableSlot *remote, struct merge_result result)
{
	static merge_version moved_by = 0;
	const MtmChange *change = e->change;
	Relation	rel = e->table->rel;
	bool		restores = e->entry->is_repair && moved_by != e->entry->version;
	MtmStoredImage link;

	moved_by = change->moved ? e->entry->version : 0;
	if (change->kind == MTM_CHANGE_UPDATE && result.verdict == MERGE_SKIP && !e->entry->is_repair && combines_updates(rel))
		forward_update(e, remote, result.conflict);
	else if (change->kind == MTM_CHANGE_INSERT && e->row.known && !restores && combines_updates(rel) &&
			 find_link(rel, &e->key, change->life, &link))
		mtm_images_keep_link(MTM_MEMO_STRANGER, &e->key, change->life, &e->key, 0);
}

bool
mtm_missed_concerns(const MtmItemTable *table)
{
	return table->identity >= 0 && combines_updates(table->rel);
}

/* ---- before the commit ---- */

typedef struct Column
{
	bool		delta;
	bool		merged;			/* by column-level merge (N4) */
	merge_version version;		/* of the client's update that set the value */
	int64		sequence;		/* among the updates of that transaction */
} Column;

struct MtmCatchUp
{
	MtmItem    *item;
	struct merge_image row;
	Column	   *columns;		/* by attnum - 1 */
	MemoryContext context;		/* for the values of row */

	/* Older updates belong to another row */
	merge_version life;
	merge_version since;
	int64		since_sequence;
};

static bool
is_in_constrained_group(const MtmItemTable *table, const int *groups, AttrNumber attnum)
{
	for (int c = 0; c < table->n_constraints; c++)
	{
		int			member = -1;

		while ((member = bms_next_member(table->constraints[c].columns, member)) >= 0)
		{
			if (groups[member - 1] == groups[attnum - 1])
				return true;
		}
	}
	return false;
}

static Column *
describe_columns(const MtmItem *item)
{
	MtmRelation *rel = mtm_relation(item->table->rel);
	Column	   *columns = mtm_items_alloc(sizeof(Column) * rel->desc->natts);
	bool		by_column = mtm_merges_by_column(item->table->rel, rel);

	for (int i = 0; i < rel->n_columns; i++)
	{
		AttrNumber	attnum = rel->columns[i].attnum;
		Column	   *column = &columns[attnum - 1];
		struct merge_row cell;
		struct merge_row client;

		column->delta = rel->columns[i].delta;
		column->merged = by_column && !column->delta && !bms_is_member(attnum, rel->unique[rel->identity].attrs) &&
			!is_in_constrained_group(item->table, rel->groups, attnum);
		if (!column->merged)
			continue;
		mtm_cell_get(&item->key, attnum, &cell);
		mtm_cell_get(&item->key, CLIENT_CELL(attnum), &client);
		column->version = client.born >= cell.version ? client.version : cell.version;
	}
	return columns;
}

static void
set_value(MtmCatchUp *c, Form_pg_attribute att, Datum value, bool isnull)
{
	MemoryContext old = MemoryContextSwitchTo(c->context);

	c->row.values[att->attnum - 1] = isnull ? (Datum) 0 : datumCopy(value, att->attbyval, att->attlen);
	c->row.isnull[att->attnum - 1] = isnull;
	MemoryContextSwitchTo(old);
}

/* The last state that the row had here includes exactly the updates that were not missed */
static void
start_from_state(const MtmStoredImage *state, void *arg)
{
	MtmCatchUp *c = arg;
	TupleDesc	desc = RelationGetDescr(c->item->table->rel);

	if (state->record.kind != MERGE_RECORD_STATE || state->tuple == NULL || state->record.kept < c->since ||
		(state->record.kept == c->since && state->sequence < c->since_sequence))
		return;
	c->since = state->record.kept;
	c->since_sequence = state->sequence;
	for (int i = 0; i < desc->natts; i++)
	{
		bool		isnull;
		Datum		value = heap_getattr(state->tuple, i + 1, desc, &isnull);

		if (c->columns[i].delta || c->columns[i].merged)
			set_value(c, TupleDescAttr(desc, i), value, isnull);
	}
}

static void
add_update(const MtmStoredImage *update, void *arg)
{
	MtmCatchUp *c = arg;
	TupleDesc	desc = RelationGetDescr(c->item->table->rel);
	merge_version version = update->record.version;

	if (update->record.born < c->life || update->record.kept < c->since)
		return;
	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);
		Column	   *column = &c->columns[i];
		bool		isnull;
		Datum		value = heap_getattr(update->tuple, i + 1, desc, &isnull);

		if (!update->changed[i])
			continue;
		if (column->delta && !isnull)
			set_value(c, att, mtm_delta_sum(att->atttypid, c->row.values[i], value, mtm_delta_from_text(att->atttypid, "0")), false);
		else if (column->merged && (version != column->version ? version > column->version : update->sequence > column->sequence))
		{
			set_value(c, att, value, isnull);
			column->version = version;
			column->sequence = update->sequence;
		}
	}
}

MtmImage
mtm_missed_catch_up(MtmItem *item, const merge_version *restored)
{
	MtmCatchUp *c = item->catch_up = mtm_items_alloc(sizeof(MtmCatchUp));
	MtmImage	present = item->core.image;
	struct merge_row row;

	Assert(present != NULL);
	mtm_versions_get(&item->key, true, &row);
	*c = (MtmCatchUp) {item, *mtm_image_copy(item->table, present->values, present->isnull), describe_columns(item),
	CurrentMemoryContext, restored != NULL ? *restored : row.born};
	if (restored != NULL)
	{
		Assert(mtm_version_node(row.born) == mtm_shared->my_id);
		mtm_images_keep_link(MTM_MEMO_RESTORED, &item->key, *restored, &item->key, row.born);
		mtm_images_scan(item->table->rel, &item->key, start_from_state, c);
		/* Without that state, we cannot tell which updates the row includes */
		if (c->since == 0)
			return present;
	}
	mtm_images_take_missed(item->table->rel, &item->key, add_update, c);
	return mtm_image_regenerate(&c->row);
}

void
mtm_missed_done(const MtmItem *item)
{
	for (AttrNumber attnum = 1; attnum <= RelationGetNumberOfAttributes(item->table->rel); attnum++)
	{
		const Column *column = &item->catch_up->columns[attnum - 1];
		struct merge_row cell;
		struct merge_row client;

		if (!column->merged)
			continue;
		mtm_cell_get(&item->key, attnum, &cell);
		if (cell.version == column->version)
			continue;
		mtm_cell_get(&item->key, CLIENT_CELL(attnum), &client);
		client = (struct merge_row) {.known = true,.born = Max(client.born, cell.version),.version = column->version};
		mtm_cell_set(&item->key, CLIENT_CELL(attnum), &client);
	}
}
