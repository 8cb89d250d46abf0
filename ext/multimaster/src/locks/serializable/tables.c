/*-------------------------------------------------------------------------
 *
 * tables.c
 *		Caches the names under which tables and their indexed columns appear in boxes.
 *
 * Entries are removed only between transactions, so pointers stay valid across invalidations.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "catalog/pg_am.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_type.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "serial_private.h"

/* Stands for both catalogs of large objects, and for their OID column */
#define LARGE_OBJECTS	UINT64CONST(0x6d746d206c6f6273)

/* A cache of up to this size is kept even if it may have entries of dropped tables */
#define KEPT_TABLES		16

typedef struct Table
{
	Oid			relid;
	uint64		generation;		/* valid if it is the current one */
	uint64		key;
	int			n_columns;		/* -1: not looked up yet */
	MtmMarkedColumn columns[BOX_MAX_COLUMNS];
} Table;

static HTAB *tables = NULL;
static uint64 generation = 1;
static uint64 created_in = 0;	/* generation of the oldest entries */

static void
relation_changed(Datum arg, Oid relid)
{
	generation++;
}

static void
schema_changed(Datum arg, int cache, uint32 hash)
{
	generation++;
}

static uint64
look_up_key(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Form_pg_class form;
	char	   *schema;
	uint64		key = 0;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for relation %u", relid);
	form = (Form_pg_class) GETSTRUCT(tuple);
	schema = get_namespace_name(form->relnamespace);
	if (form->relpersistence == RELPERSISTENCE_PERMANENT && schema != NULL && strcmp(schema, MTM_EXTENSION_SCHEMA) != 0 &&
		(form->relkind == RELKIND_PARTITIONED_TABLE || form->relkind == RELKIND_MATVIEW ||
		 mtm_relation_kind(form, schema) == MTM_RELATION_CAPTURED))
		key = mtm_relation_key(schema, NameStr(form->relname));
	ReleaseSysCache(tuple);
	return key;
}

/* Returns NULL for temporary tables, which would fill the cache */
static Table *
get_table(Oid relid)
{
	Table	   *table;
	uint64		before = generation;
	uint64		key;

	if (tables == NULL)
	{
		tables = hash_create("multimaster serializable tables", 32,
							 &(HASHCTL) {.keysize = sizeof(Oid),.entrysize = sizeof(Table)}, HASH_ELEM | HASH_BLOBS);
		if (created_in == 0)
		{
			CacheRegisterRelcacheCallback(relation_changed, 0);
			CacheRegisterSyscacheCallback(NAMESPACEOID, schema_changed, 0);
		}
		created_in = generation;
	}
	table = hash_search(tables, &relid, HASH_FIND, NULL);
	if (table != NULL && table->generation == generation)
		return table;
	if (get_rel_persistence(relid) == RELPERSISTENCE_TEMP)
		return NULL;
	key = look_up_key(relid);
	table = hash_search(tables, &relid, HASH_ENTER, NULL);
	*table = (Table) {.relid = relid,.generation = before,.key = key,.n_columns = -1};
	return table;
}

void
mtm_serial_tables_end(void)
{
	if (tables == NULL || created_in == generation || hash_get_num_entries(tables) <= KEPT_TABLES)
		return;
	hash_destroy(tables);
	tables = NULL;
}

uint64
mtm_serial_table_key(Oid relid)
{
	Table	   *table;

	if (mtm_holds_large_objects(relid))
		return LARGE_OBJECTS;
	table = get_table(relid);
	return table != NULL ? table->key : 0;
}

Oid
mtm_serial_table_of(uint64 key)
{
	HASH_SEQ_STATUS status;
	Table	   *newest = NULL;

	if (key == LARGE_OBJECTS)
		return LargeObjectRelationId;
	if (tables == NULL || key == BOX_ALL_TABLES)
		return InvalidOid;
	hash_seq_init(&status, tables);
	for (Table *table; (table = hash_seq_search(&status)) != NULL;)
	{
		if (table->key == key && (newest == NULL || table->generation > newest->generation))
			newest = table;
	}
	return newest != NULL ? newest->relid : InvalidOid;
}

struct box
mtm_large_object_box(Oid object)
{
	return (struct box) {LARGE_OBJECTS, 1, {{LARGE_OBJECTS, object, object}}};
}

static void
add_column(Table *table, MtmMarkedColumn new, const char *name, bool prefix)
{
	new.type = getBaseType(new.type);
	if (type_is_enum(new.type))
		new.type = ANYENUMOID;
	new.scale = mtm_scale_of(new.type);
	if (prefix && (new.scale == MTM_SCALE_BYTES || new.scale == MTM_SCALE_UUID))
		new.scale = MTM_SCALE_PREFIX;
	new.id = mtm_column_id(name, new.scale);
	for (int i = 0; i < table->n_columns; i++)
	{
		if (table->columns[i].id == new.id && table->columns[i].index == new.index)
			return;
	}
	if (new.scale != MTM_SCALE_NONE && table->n_columns < BOX_MAX_COLUMNS)
		table->columns[table->n_columns++] = new;
}

/* Adds the key columns of a B-tree.  The catalogs are read directly, so as not to lock the index. */
static void
add_index(Table *table, Relation relation, Oid index)
{
	HeapTuple	class = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(index));
	HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(index));
	Form_pg_index form;
	oidvector  *opclasses;
	oidvector  *collations;
	bool		isnull;

	if (!HeapTupleIsValid(class) || !HeapTupleIsValid(tuple) || ((Form_pg_class) GETSTRUCT(class))->relam != BTREE_AM_OID)
		return;
	form = (Form_pg_index) GETSTRUCT(tuple);
	opclasses = (oidvector *) DatumGetPointer(SysCacheGetAttr(INDEXRELID, tuple, Anum_pg_index_indclass, &isnull));
	collations = (oidvector *) DatumGetPointer(SysCacheGetAttr(INDEXRELID, tuple, Anum_pg_index_indcollation, &isnull));
	for (int i = 0; i < form->indnkeyatts; i++)
	{
		MtmMarkedColumn column = {.attnum = form->indkey.values[i]};
		const char *name;
		Oid			family;
		Oid			type;

		if (column.attnum < 0 || !get_opclass_opfamily_and_input_type(opclasses->values[i], &family, &type))
			continue;
		if (column.attnum > 0)
		{
			name = get_attname(form->indrelid, column.attnum, false);
			column.type = TupleDescAttr(RelationGetDescr(relation), column.attnum - 1)->atttypid;
		}
		else
		{
			name = mtm_expression_name(relation, tuple, i, &column.type);
			column.index = index;
			column.position = i;
		}
		if (name == NULL)
			continue;
		add_column(table, column, name, false);
		if (mtm_sorts_by_bytes(type, family, collations->values[i]))
			add_column(table, column, name, true);
	}
}

int
mtm_serial_marked_columns(Relation relation, const MtmMarkedColumn **columns)
{
	Table	   *table = get_table(RelationGetRelid(relation));
	ListCell   *cell;

	/* If an error interrupts this, the marks only become less precise. */
	if (table->n_columns < 0)
	{
		table->n_columns = 0;
		/* the identity comes first, because a set of boxes keeps its first column most precise */
		add_index(table, relation, RelationGetReplicaIndex(relation));
		foreach(cell, RelationGetIndexList(relation))
			add_index(table, relation, lfirst_oid(cell));
	}
	*columns = table->columns;
	return table->n_columns;
}

uint64
mtm_serial_expression_id(Relation index, int position, MtmScale scale)
{
	Relation	relation = relation_open(index->rd_index->indrelid, AccessShareLock);
	const MtmMarkedColumn *columns;
	int			n = mtm_serial_marked_columns(relation, &columns);

	relation_close(relation, AccessShareLock);
	for (const MtmMarkedColumn *c = columns; c < columns + n; c++)
	{
		if (c->index == RelationGetRelid(index) && c->position == position && c->scale == scale)
			return c->id;
	}
	return 0;
}
