/*-------------------------------------------------------------------------
 *
 * resolution.h
 *		Runs the rules of core/merge/resolve.h on this node's tables.
 *
 *	 violations.c	notes violations while entries are merged, and has them resolved before the commit
 *	 items.c		finds, locks and writes the rows, and loads their past
 *	 relatives.c	their parents and children, present and former
 *	 variants.c		derives new images of a row, and checks them
 *	 missed.c		adds concurrent updates to a row that was restored or moved
 *
 * Tables, items and images live in mtm_resolution_context, for one run.  Anything else is
 * allocated in the current context, which is reset after each callback.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MERGE_RESOLUTION_H
#define MTM_MERGE_RESOLUTION_H

#include "reference.h"

/* The role and settings under which a table's index expressions have worked */
typedef struct MtmWriter
{
	Oid			relid;
	Oid			role;
	List	   *settings;		/* names and values, alternating */
} MtmWriter;

typedef struct MtmRelationship MtmRelationship;
typedef struct MtmCatchUp MtmCatchUp;

typedef struct MtmConstraint
{
	const char *name;
	Bitmapset  *columns;
	int			index;			/* unique key: its position in relinfo */
	MtmRelationship *foreign;	/* NULL for a unique key */
} MtmConstraint;

typedef struct MtmItemTable
{
	Relation	rel;
	EState	   *estate;
	ResultRelInfo *relinfo;
	TupleTableSlot *slot;		/* virtual */
	bool		replicated;
	bool		merges_duplicates;
	int			identity;		/* position in relinfo; -1 if its rows have no versions */
	const MtmWriter *writer;	/* NULL: use the owner */
	MtmChangeRelation *name;
	int			n_constraints;
	MtmConstraint *constraints;
	enum merge_constraint *kinds;
} MtmItemTable;

struct merge_image
{
	MtmItemTable *table;
	Datum	   *values;
	bool	   *isnull;
};

typedef const struct merge_image *MtmImage;

typedef struct MtmItem
{
	struct merge_item core;
	MtmItemTable *table;
	MtmRowKey	key;
	MtmImage	sample;			/* any image with this key */
	ItemPointerData tid;		/* of core.image; the row is locked */
	ItemPointerData first_tid;	/* before this run */
	List	   *replaced;		/* the images that this run has overwritten */
	merge_version version;		/* set with core.records */
	bool		arrived;		/* it became a duplicate by a merged change */
	uint64		search;			/* the last one in relatives.c that found it */
	MtmCatchUp *catch_up;		/* set by mtm_missed_catch_up() */
} MtmItem;

static inline MtmItem *
mtm_item(struct merge_item *item)
{
	return (MtmItem *) item;
}

/* ---- items.c ---- */

extern MemoryContext mtm_resolution_context;

/* writers: a list of MtmWriter.  Switches to the short-lived context. */
extern void mtm_items_begin(List *writers, bool with_foreign_keys);
extern void mtm_items_end(void);
/* Ends a callback */
extern void mtm_items_reset_memory(void);
extern void *mtm_items_alloc(size_t size);

extern MtmItemTable *mtm_item_table(Oid relid);
/* Before users' code may run; end it with mtm_own_rights_end() */
extern void mtm_item_table_enter(const MtmItemTable *table, MtmOwnRights *saved);
extern MtmImage mtm_image_copy(MtmItemTable *table, const Datum *values, const bool *isnull);
/* In the table's slot, until the next call */
extern TupleTableSlot *mtm_image_slot(MtmImage image);
extern bool mtm_image_same_column(MtmImage a, MtmImage b, AttrNumber attnum);

/* NULL if that version of the row is not the current one */
extern MtmItem *mtm_item_at(MtmItemTable *table, ItemPointer tid);
/* NULL if no image of that key is stored */
extern MtmItem *mtm_item_by_key(const MtmRowKey *key);
/* Leaves the short-lived memory alone */
extern void mtm_item_load(struct merge_item *item);
extern void mtm_items_set_callbacks(struct merge_db *db);

/* ---- relatives.c ---- */

extern void mtm_relatives_begin(void);
/* The same one for a foreign key and for its copies on partitions */
extern MtmRelationship *mtm_relationship(Oid constraint);
extern const MtmForeignKey *mtm_relationship_key(const MtmRelationship *relationship);
/* Are images kept of all its parents? */
extern bool mtm_relationship_has_images(MtmRelationship *relationship);
/* Its position among the table's constraints, or -1 */
extern int	mtm_relationship_position(const MtmRelationship *relationship, const MtmItemTable *table);
/* The table's column with the name of that column of an ancestor or sibling */
extern AttrNumber mtm_item_column(const MtmItemTable *table, Oid relid, AttrNumber attnum);
/* This run is overwriting the item's image */
extern void mtm_relatives_note_replaced(MtmItem *item);
extern void mtm_relatives_set_callbacks(struct merge_db *db);

/* ---- variants.c ---- */

/* An assignment cast of a value that is not null */
extern Datum mtm_cast_value(Datum value, Oid from, Oid to, int32 typmod);
/* Can the table's index expressions be computed for it? */
extern bool mtm_image_can_be_indexed(MtmImage image);
/* A copy, with its generated columns recomputed if possible */
extern MtmImage mtm_image_regenerate(MtmImage image);
extern void mtm_variants_set_callbacks(struct merge_db *db);

/* ---- missed.c ---- */

extern bool mtm_missed_concerns(const MtmItemTable *table);
/* The row with the updates that it has missed.  restored: the life that was just restored, or NULL. */
extern MtmImage mtm_missed_catch_up(MtmItem *item, const merge_version *restored);
/* When that row is in the journal */
extern void mtm_missed_done(const MtmItem *item);

#endif							/* MTM_MERGE_RESOLUTION_H */
