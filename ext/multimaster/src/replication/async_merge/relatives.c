/*-------------------------------------------------------------------------
 *
 * relatives.c
 *		Finds the parents and children of a row for conflict resolution.
 *
 * Present rows are found by SQL (reference.c).  Former ones are found among the stored images,
 * through a hash table on the foreign key's values that is built when a run first needs it.
 * If the types cannot be hashed, all images share one bucket.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "common/hashfn.h"
#include "parser/parse_coerce.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "resolution.h"

/* In the order of the equality operator's arguments */
typedef enum Side
{
	PARENT, CHILD, SIDES
} Side;

struct MtmRelationship
{
	MtmForeignKey key;
	Oid			collation[INDEX_MAX_KEYS];
	Oid			type[SIDES][INDEX_MAX_KEYS];	/* that the operator takes */
	RegProcedure hash[SIDES][INDEX_MAX_KEYS];	/* or InvalidOid */
	List	   *tables[SIDES];	/* MtmItemTable; NIL until needed */
	HTAB	   *former[SIDES];	/* of Bucket; NULL until needed */
};

typedef struct Bucket
{
	uint32		hash;
	List	   *keys;			/* MtmRowKey */
} Bucket;

typedef struct Build
{
	MtmRelationship *relationship;
	Side		side;
	MtmItemTable *table;
} Build;

static List *relationships;
static List *overwritten;		/* the items that have replaced images */

void
mtm_relatives_begin(void)
{
	relationships = overwritten = NIL;
}

static Oid
root_constraint(Oid constraint)
{
	for (;;)
	{
		Oid			parent = GetSysCacheOid1(CONSTROID, Anum_pg_constraint_conparentid, ObjectIdGetDatum(constraint));

		if (!OidIsValid(parent))
			return constraint;
		constraint = parent;
	}
}

static List *
append_for_run(List *list, void *element)
{
	MemoryContext old = MemoryContextSwitchTo(mtm_resolution_context);

	list = lappend(list, element);
	MemoryContextSwitchTo(old);
	return list;
}

MtmRelationship *
mtm_relationship(Oid constraint)
{
	Oid			root = root_constraint(constraint);
	MtmRelationship *r;
	MtmReference ref;
	ListCell   *lc;

	foreach(lc, relationships)
	{
		if (((MtmRelationship *) lfirst(lc))->key.constraint == root)
			return lfirst(lc);
	}
	mtm_reference_init(&ref, root, MTM_PARENT_GONE);
	r = mtm_items_alloc(sizeof(MtmRelationship));
	r->key = ref.key;
	for (int i = 0; i < r->key.n; i++)
	{
		Oid			type;
		int32		typmod;

		get_atttypetypmodcoll(r->key.parent, r->key.parent_column[i], &type, &typmod, &r->collation[i]);
		op_input_types(r->key.equality[i], &r->type[PARENT][i], &r->type[CHILD][i]);
		if (!op_hashjoinable(r->key.equality[i], type) || IsPolymorphicType(r->type[PARENT][i]) ||
			!get_op_hash_functions(r->key.equality[i], &r->hash[PARENT][i], &r->hash[CHILD][i]))
			r->hash[PARENT][i] = r->hash[CHILD][i] = InvalidOid;
	}
	relationships = append_for_run(relationships, r);
	return r;
}

const MtmForeignKey *
mtm_relationship_key(const MtmRelationship *relationship)
{
	return &relationship->key;
}

int
mtm_relationship_position(const MtmRelationship *relationship, const MtmItemTable *table)
{
	for (int c = 0; c < table->n_constraints; c++)
	{
		if (table->constraints[c].foreign == relationship)
			return c;
	}
	return -1;
}

static List *
tables_of(MtmRelationship *r, Side side)
{
	Oid			relid = side == PARENT ? r->key.parent : r->key.child;
	ListCell   *lc;

	if (r->tables[side] != NIL)
		return r->tables[side];
	foreach(lc, get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? find_all_inheritors(relid, AccessShareLock, NULL) :
			list_make1_oid(relid))
	{
		if (get_rel_relkind(lfirst_oid(lc)) == RELKIND_RELATION)
			r->tables[side] = append_for_run(r->tables[side], mtm_item_table(lfirst_oid(lc)));
	}
	return r->tables[side];
}

bool
mtm_relationship_has_images(MtmRelationship *relationship)
{
	ListCell   *lc;

	foreach(lc, tables_of(relationship, PARENT))
	{
		if (((MtmItemTable *) lfirst(lc))->identity < 0)
			return false;
	}
	return true;
}

/* ---- values ---- */

AttrNumber
mtm_item_column(const MtmItemTable *table, Oid relid, AttrNumber attnum)
{
	if (relid == RelationGetRelid(table->rel))
		return attnum;
	return get_attnum(RelationGetRelid(table->rel), get_attname(relid, attnum, false));
}

/* Returns false if one of them is null */
static bool
read_values(const MtmForeignKey *key, Side side, MtmImage image, MtmParameters *params)
{
	params->n = key->n;
	for (int i = 0; i < key->n; i++)
	{
		AttrNumber	attnum = side == PARENT ? mtm_item_column(image->table, key->parent, key->parent_column[i]) :
			mtm_item_column(image->table, key->child, key->child_column[i]);

		if (image->isnull[attnum - 1])
			return false;
		params->types[i] = TupleDescAttr(RelationGetDescr(image->table->rel), attnum - 1)->atttypid;
		params->values[i] = image->values[attnum - 1];
	}
	return true;
}

/* The same, as arguments for the equality operators */
static bool
read_operands(const MtmRelationship *r, Side side, MtmImage image, MtmParameters *params)
{
	if (!read_values(&r->key, side, image, params))
		return false;
	for (int i = 0; i < r->key.n; i++)
	{
		MtmOwnRights rights;

		if (IsBinaryCoercible(params->types[i], r->type[side][i]))
			continue;
		mtm_item_table_enter(image->table, &rights);
		params->values[i] = mtm_cast_value(params->values[i], params->types[i], r->type[side][i], -1);
		mtm_own_rights_end(&rights);
	}
	return true;
}

static bool
is_child_of(const MtmRelationship *r, MtmImage child, MtmImage parent)
{
	MtmParameters left;
	MtmParameters right;

	if (child == NULL || parent == NULL || !read_operands(r, PARENT, parent, &left) || !read_operands(r, CHILD, child, &right))
		return false;
	for (int i = 0; i < r->key.n; i++)
	{
		if (!DatumGetBool(OidFunctionCall2Coll(get_opcode(r->key.equality[i]), r->collation[i], left.values[i], right.values[i])))
			return false;
	}
	return true;
}

static bool
hash_values(const MtmRelationship *r, Side side, MtmImage image, uint32 *hash)
{
	MtmParameters params;

	if (!read_operands(r, side, image, &params))
		return false;
	*hash = 0;
	for (int i = 0; i < r->key.n; i++)
	{
		if (OidIsValid(r->hash[side][i]))
			*hash = hash_combine(*hash, DatumGetUInt32(OidFunctionCall1Coll(r->hash[side][i], r->collation[i], params.values[i])));
	}
	return true;
}

/* ---- former rows ---- */

static void
add_former(MtmRelationship *r, Side side, MtmImage image, const MtmRowKey *key)
{
	uint32		hash;
	Bucket	   *bucket;
	bool		found;

	if (!hash_values(r, side, image, &hash))
		return;
	bucket = hash_search(r->former[side], &hash, HASH_ENTER, &found);
	if (!found || memcmp(llast(bucket->keys), key, sizeof(*key)) != 0)
		bucket->keys = append_for_run(found ? bucket->keys : NIL, memcpy(mtm_items_alloc(sizeof(*key)), key, sizeof(*key)));
}

static void
add_stored(const MtmStoredImage *stored, void *arg)
{
	const Build *build = arg;
	TupleDesc	desc = RelationGetDescr(build->table->rel);
	struct merge_image image = {build->table, palloc(sizeof(Datum) * desc->natts), palloc(sizeof(bool) * desc->natts)};

	if (stored->tuple == NULL)
		return;
	heap_deform_tuple(stored->tuple, desc, image.values, image.isnull);
	add_former(build->relationship, build->side, &image, &stored->key);
}

static void
build_former(MtmRelationship *r, Side side)
{
	HASHCTL		ctl = {.keysize = sizeof(uint32),.entrysize = sizeof(Bucket),.hcxt = mtm_resolution_context};
	ListCell   *lc;

	r->former[side] = hash_create("multimaster former rows", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	foreach(lc, tables_of(r, side))
	{
		Build		build = {r, side, lfirst(lc)};

		if (build.table->identity >= 0)
			mtm_images_scan(build.table->rel, NULL, add_stored, &build);
	}
	foreach(lc, overwritten)
	{
		MtmItem    *item = lfirst(lc);

		for (int i = 0; i < list_length(item->replaced) && list_member_ptr(r->tables[side], item->table); i++)
			add_former(r, side, list_nth(item->replaced, i), &item->key);
	}
}

void
mtm_relatives_note_replaced(MtmItem *item)
{
	ListCell   *lc;

	if (item->replaced == NIL)
		overwritten = append_for_run(overwritten, item);
	item->replaced = append_for_run(item->replaced, unconstify(struct merge_image *, item->core.image));
	foreach(lc, relationships)
	{
		MtmRelationship *r = lfirst(lc);

		for (Side side = PARENT; side < SIDES; side++)
		{
			if (r->former[side] != NULL && list_member_ptr(r->tables[side], item->table))
				add_former(r, side, item->core.image, &item->key);
		}
	}
}

static bool
was_related(const MtmRelationship *r, Side side, MtmItem *item, MtmImage relative)
{
	mtm_item_load(&item->core);
	for (int i = 0; i < item->core.n_records + list_length(item->replaced); i++)
	{
		MtmImage	image = i < item->core.n_records ? item->core.records[i].image : list_nth(item->replaced, i - item->core.n_records);

		if (side == PARENT ? is_child_of(r, relative, image) : is_child_of(r, image, relative))
			return true;
	}
	return false;
}

static struct merge_list *
prepend(struct merge_list *list, MtmItem *item, int c)
{
	struct merge_list *cell = mtm_items_alloc(sizeof(struct merge_list));

	*cell = (struct merge_list) {&item->core, c, list};
	return cell;
}

/* Adds the former rows on that side which match the relative, a row of the other side */
static struct merge_list *
find_former(struct merge_list *list, MtmRelationship *r, Side side, MtmImage relative)
{
	static uint64 search = 0;
	uint32		hash;
	Bucket	   *bucket;
	ListCell   *lc;

	if (!hash_values(r, side == PARENT ? CHILD : PARENT, relative, &hash))
		return list;
	if (r->former[side] == NULL)
		build_former(r, side);
	bucket = hash_search(r->former[side], &hash, HASH_FIND, NULL);
	search++;
	foreach(lc, bucket != NULL ? bucket->keys : NIL)
	{
		MtmItem    *item = mtm_item_by_key(lfirst(lc));

		if (item == NULL || item->search == search)
			continue;
		item->search = search;
		if (was_related(r, side, item, relative))
			list = prepend(list, item, mtm_relationship_position(r, item->table));
	}
	return list;
}

/* ---- callbacks ---- */

static MtmRelationship *
relationship_of(struct merge_item *item, int c)
{
	return mtm_item(item)->table->constraints[c].foreign;
}

static struct merge_list *
former_parents(struct merge_item *item, int c, MtmImage image)
{
	struct merge_list *list = find_former(NULL, relationship_of(item, c), PARENT, image);

	mtm_items_reset_memory();
	return list;
}

static struct merge_list *
former_children(struct merge_item *item)
{
	struct merge_list *list = NULL;
	ListCell   *lc;

	foreach(lc, mtm_foreign_constraints(mtm_item(item)->table->rel, MTM_PARENT_GONE))
	{
		MtmRelationship *r = mtm_relationship(lfirst_oid(lc));

		if (r->key.on_delete == FKCONSTR_ACTION_CASCADE)
			list = find_former(list, r, CHILD, item->image);
	}
	mtm_items_reset_memory();
	return list;
}

static bool
refers(struct merge_item *item, int c, MtmImage image, MtmImage parent)
{
	return is_child_of(relationship_of(item, c), image, parent);
}

static bool
is_orphan(struct merge_item *item, int c, MtmImage image)
{
	MtmRelationship *r = relationship_of(item, c);
	MtmReference ref = {.key = r->key};
	bool		orphan = read_values(&r->key, CHILD, image, &ref.params) && !mtm_reference_lock_parent(&ref);

	/* foreign.c, F5: such a row may never have had its parent here */
	if (orphan && (!r->key.valid || !mtm_relation_is_replicated(r->key.parent)))
		orphan = find_former(NULL, r, PARENT, image) != NULL || (item->image != NULL && image != item->image);
	mtm_items_reset_memory();
	return orphan;
}

static struct merge_list *
children(struct merge_item *item, MtmImage old)
{
	struct merge_list *list = NULL;
	ListCell   *lc;

	foreach(lc, mtm_foreign_constraints(old->table->rel, MTM_PARENT_GONE))
	{
		MtmRelationship *r = mtm_relationship(lfirst_oid(lc));
		MtmReference ref = {.key = r->key};
		bool		kept = item->image != NULL && item->image->table == old->table;
		ListCell   *row;

		for (int i = 0; i < r->key.n && kept; i++)
			kept = mtm_image_same_column(old, item->image, mtm_item_column(old->table, r->key.parent, r->key.parent_column[i]));
		if (kept || !read_values(&r->key, PARENT, old, &ref.params))
			continue;
		foreach(row, mtm_reference_lock_children(&ref))
		{
			MtmFoundRow *found = lfirst(row);
			MtmItem    *child = mtm_item_at(mtm_item_table(found->relid), &found->tid);
			int			c = child != NULL ? mtm_relationship_position(r, child->table) : -1;

			if (c >= 0)
				list = prepend(list, child, c);
		}
	}
	mtm_items_reset_memory();
	return list;
}

void
mtm_relatives_set_callbacks(struct merge_db *db)
{
	db->is_orphan = is_orphan;
	db->refers = refers;
	db->children = children;
	db->former_parents = former_parents;
	db->former_children = former_children;
}
