/*-------------------------------------------------------------------------
 *
 * key_seed.c
 *		The number from which the names of a table's rows are derived (row_key.c, K2).
 *
 * A new seed makes a node forget the versions of the table's rows.  That is safe only if all
 * nodes do it at the same statement.  The value itself is local and may differ between nodes.
 *
 * S1. The seed changes when DDL drops the index that identifies the rows (which ALTER COLUMN
 *	   TYPE also does), or chooses another one.  REINDEX CONCURRENTLY does neither: the
 *	   index that it drops no longer identifies anything.
 * S2. The seed is in mtm.key_seeds, or else it is the table's OID.  Maintenance commands and
 *	   pg_upgrade preserve both.
 * S3. Releases 1.4 and 1.5 used the index's OID, and so do we until the extension is updated.
 *	   The update stores these OIDs as seeds, so that no name changes.
 * S4. While a table has a substitute key (substitute_key.c), the seed also changes with any DDL
 *	   that could lead to another choice.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/catalog.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_index.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "base/compat/relation.h"
#include "key_seed.h"

PG_FUNCTION_INFO_V1(mtm_store_key_seeds);

#define SEEDS_RELATION	1
#define SEEDS_SEED		2
#define SEEDS_COLUMNS	2

/* Odd, so that seeds do not repeat, and large, so that they avoid nearby OIDs */
#define SEED_STEP		0x9E3779B9

typedef struct CachedSeed
{
	Oid			relid;			/* hash key */
	uint32		seed;
} CachedSeed;

static HTAB *cache = NULL;

/* ---- mtm.key_seeds ---- */

static Oid
seeds_table(void)
{
	return get_relname_relid("key_seeds", get_namespace_oid(MTM_EXTENSION_SCHEMA, true));
}

static bool
seeds_are_stored(void)
{
	return OidIsValid(seeds_table());
}

/* A copy of the newest row whose first column, the primary key, is that OID; or NULL */
static HeapTuple
find_row(Relation rel, Oid oid)
{
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(oid));
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, SnapshotSelf, 1, &key);
	tuple = heap_copytuple(systable_getnext(scan));
	systable_endscan(scan);
	return tuple;
}

/* S2 */
static uint32
seed_of(Relation seeds, HeapTuple row, Oid relid)
{
	bool		isnull;

	return row == NULL ? relid : (uint32) DatumGetInt64(heap_getattr(row, SEEDS_SEED, RelationGetDescr(seeds), &isnull));
}

static void
write_seed(Relation seeds, HeapTuple old, Oid relid, uint32 seed)
{
	Datum		values[SEEDS_COLUMNS];
	bool		nulls[SEEDS_COLUMNS] = {false};
	HeapTuple	tuple;

	Assert(seed != 0);
	values[SEEDS_RELATION - 1] = ObjectIdGetDatum(relid);
	values[SEEDS_SEED - 1] = Int64GetDatum(seed);
	tuple = heap_form_tuple(RelationGetDescr(seeds), values, nulls);
	if (old != NULL)
		CatalogTupleUpdate(seeds, &old->t_self, tuple);
	else
		CatalogTupleInsert(seeds, tuple);
	heap_freetuple(tuple);
}

/* ---- reading ---- */

static void
invalidate(Datum arg, Oid relid)
{
	HASH_SEQ_STATUS seq;
	CachedSeed *entry;

	if (OidIsValid(relid))
	{
		(void) hash_search(cache, &relid, HASH_REMOVE, NULL);
		return;
	}
	hash_seq_init(&seq, cache);
	while ((entry = hash_seq_search(&seq)) != NULL)
		(void) hash_search(cache, &entry->relid, HASH_REMOVE, NULL);
}

static uint32
read_seed(const MtmRelation *rel)
{
	Relation	seeds;
	uint32		seed;

	/* S3 */
	if (!seeds_are_stored())
		return rel->identity_index;
	seeds = table_open(seeds_table(), AccessShareLock);
	seed = seed_of(seeds, find_row(seeds, rel->relid), rel->relid);
	table_close(seeds, AccessShareLock);
	return seed;
}

uint32
mtm_key_seed(const MtmRelation *rel)
{
	CachedSeed *entry;

	if (!OidIsValid(rel->identity_index))
		return 0;
	if (cache == NULL)
	{
		HASHCTL		ctl = {.keysize = sizeof(Oid),.entrysize = sizeof(CachedSeed)};

		cache = hash_create("multimaster key seeds", 64, &ctl, HASH_ELEM | HASH_BLOBS);
		CacheRegisterRelcacheCallback(invalidate, (Datum) 0);
	}
	entry = hash_search(cache, &rel->relid, HASH_FIND, NULL);
	if (entry == NULL)
	{
		/* Our lock on the table keeps the seed from changing meanwhile */
		uint32		seed = read_seed(rel);

		entry = hash_search(cache, &rel->relid, HASH_ENTER, NULL);
		entry->seed = seed;
	}
	return entry->seed;
}

/* ---- S1 ---- */

void
mtm_key_seed_change(Oid relid)
{
	Relation	seeds = table_open(seeds_table(), RowExclusiveLock);
	HeapTuple	old = find_row(seeds, relid);
	uint32		seed = seed_of(seeds, old, relid) + SEED_STEP;

	/* REPLICA IDENTITY alters two indexes in one command, which can update the row only once */
	if (old == NULL || !TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(old->t_data)) ||
		HeapTupleHeaderGetCmin(old->t_data) != GetCurrentCommandId(false))
		write_seed(seeds, old, relid, seed != 0 ? seed : SEED_STEP);
	table_close(seeds, NoLock);
	CacheInvalidateRelcacheByRelid(relid);
}

static void
remove_seed(Oid relid)
{
	Relation	seeds = table_open(seeds_table(), RowExclusiveLock);
	HeapTuple	old = find_row(seeds, relid);

	if (old != NULL)
		CatalogTupleDelete(seeds, &old->t_self);
	table_close(seeds, old != NULL ? NoLock : RowExclusiveLock);
}

static bool
identifies_rows(Form_pg_index index, LOCKMODE mode)
{
	Relation	table;
	bool		result;

	if (!index->indisunique || !index->indisvalid)
		return false;
	table = table_open(index->indrelid, mode);
	result = mtm_identity_index(table) == index->indexrelid;
	table_close(table, mode);
	return result;
}

/* The primary key identifies the rows unless another index is marked, so its own mark is irrelevant */
static bool
identity_has_moved(Form_pg_index before)
{
	Relation	catalog = table_open(IndexRelationId, AccessShareLock);
	HeapTuple	after = find_row(catalog, before->indexrelid);

	table_close(catalog, AccessShareLock);
	return after != NULL && !before->indisprimary &&
		((Form_pg_index) GETSTRUCT(after))->indisreplident != before->indisreplident;
}

static bool
is_asynchronous_node(void)
{
	return mtm_shared != NULL && mtm_shared->eventual && MyDatabaseId == mtm_shared->database_oid;
}

static bool
is_users_relation(Oid relid)
{
	Oid			namespace = get_rel_namespace(relid);

	return relid >= FirstNormalObjectId && OidIsValid(namespace) && !IsToastNamespace(namespace) &&
		!isAnyTempNamespace(namespace) && namespace != get_namespace_oid(MTM_EXTENSION_SCHEMA, true);
}

bool
mtm_key_seeds_are_in_use(void)
{
	return is_asynchronous_node() && seeds_are_stored();
}

/* ---- S4 ---- */

void
mtm_substitute_key_may_change(Oid relid)
{
	Relation	table;

	if (!is_users_relation(relid) || get_rel_relkind(relid) != RELKIND_RELATION)
		return;
	table = table_open(relid, AccessShareLock);
	if (OidIsValid(mtm_substitute_key(table)))
		mtm_key_seed_change(relid);
	table_close(table, AccessShareLock);
}

/* In these three, the caches still show the state before the current command */
static void
note_index(ObjectAccessType access, Oid indexid)
{
	Relation	catalog = table_open(IndexRelationId, AccessShareLock);
	HeapTuple	tuple = find_row(catalog, indexid);
	Form_pg_index index = tuple != NULL ? (Form_pg_index) GETSTRUCT(tuple) : NULL;

	table_close(catalog, AccessShareLock);
	/* REINDEX CONCURRENTLY creates and drops only invalid indexes, and CLUSTER makes none primary */
	if (index != NULL && index->indisunique && index->indisvalid && (access != OAT_POST_ALTER || index->indisprimary))
		mtm_substitute_key_may_change(index->indrelid);
}

static void
note_column(Oid relid, AttrNumber attnum)
{
	HeapTuple	old = SearchSysCacheCopyAttNum(relid, attnum);
	Relation	catalog = table_open(AttributeRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	new;

	ScanKeyInit(&keys[0], Anum_pg_attribute_attrelid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	ScanKeyInit(&keys[1], Anum_pg_attribute_attnum, BTEqualStrategyNumber, F_INT2EQ, Int16GetDatum(attnum));
	scan = systable_beginscan(catalog, AttributeRelidNumIndexId, true, SnapshotSelf, 2, keys);
	new = heap_copytuple(systable_getnext(scan));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	if (old != NULL && new != NULL)
	{
		Form_pg_attribute before = (Form_pg_attribute) GETSTRUCT(old);
		Form_pg_attribute after = (Form_pg_attribute) GETSTRUCT(new);

		if (before->attnotnull != after->attnotnull || strcmp(NameStr(before->attname), NameStr(after->attname)) != 0)
			mtm_substitute_key_may_change(relid);
	}
}

/* Since PostgreSQL 18, NOT NULL is a constraint, and its changes are not reported for the column */
static void
note_constraint(ObjectAccessType access, Oid constraint)
{
	Relation	catalog = table_open(ConstraintRelationId, AccessShareLock);
	HeapTuple	tuple = find_row(catalog, constraint);
	Form_pg_constraint form = tuple != NULL ? (Form_pg_constraint) GETSTRUCT(tuple) : NULL;

	table_close(catalog, AccessShareLock);
	if (form == NULL || form->contype != 'n' || !form->convalidated || !is_users_relation(form->conrelid))
		return;
	/* VALIDATE CONSTRAINT admits writers, and those that wait at the gate have already looked up the key */
	if (access == OAT_POST_ALTER)
	{
		Relation	table = table_open(form->conrelid, AccessShareLock);

		if (!OidIsValid(mtm_primary_key_index(table)))
			LockRelationOid(form->conrelid, ShareLock);
		table_close(table, AccessShareLock);
	}
	mtm_substitute_key_may_change(form->conrelid);
}

void
mtm_key_seed_object_access(ObjectAccessType access, Oid class, Oid object, int sub)
{
	bool		drops = access == OAT_DROP && class == RelationRelationId && sub == 0;
	bool		alters = access == OAT_POST_ALTER && class == IndexRelationId;

	if (class == ConstraintRelationId && mtm_key_seeds_are_in_use())
		note_constraint(access, object);
	if ((class != RelationRelationId && class != IndexRelationId) || !mtm_key_seeds_are_in_use())
		return;
	if (drops || alters || (access == OAT_POST_CREATE && sub == 0))
		note_index(access, object);
	else if (access == OAT_POST_ALTER && sub > 0)
		note_column(object, (AttrNumber) sub);
	if (!(drops || alters) || !is_users_relation(object))
		return;
	if (get_rel_relkind(object) == RELKIND_RELATION)
		remove_seed(object);
	else if (get_rel_relkind(object) == RELKIND_INDEX)
	{
		/* The cache does not show the changes of the current command yet */
		HeapTuple	tuple = SearchSysCacheCopy1(INDEXRELID, ObjectIdGetDatum(object));
		Form_pg_index index;

		if (tuple == NULL)
			elog(ERROR, "cache lookup failed for index %u", object);
		index = (Form_pg_index) GETSTRUCT(tuple);
		if (drops ? identifies_rows(index, AccessExclusiveLock) : identity_has_moved(index))
			mtm_key_seed_change(index->indrelid);
	}
}

/*
 * S3, called by the update script.  A query there would read the catalog with the transaction's
 * snapshot, which may be older than the last DDL.
 */
Datum
mtm_store_key_seeds(PG_FUNCTION_ARGS)
{
	Relation	seeds;
	Relation	catalog;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!is_asynchronous_node())
		PG_RETURN_VOID();
	seeds = table_open(seeds_table(), RowExclusiveLock);
	catalog = table_open(IndexRelationId, AccessShareLock);
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Form_pg_index index = (Form_pg_index) GETSTRUCT(tuple);

		if (!is_users_relation(index->indrelid) || get_rel_relkind(index->indrelid) != RELKIND_RELATION ||
			!identifies_rows(index, AccessShareLock))
			continue;
		write_seed(seeds, NULL, index->indrelid, index->indexrelid);
		/* The table had no key until now.  A waiting writer must not go on believing that. */
		if (!index->indisprimary && !index->indisreplident)
		{
			LockRelationOid(index->indrelid, ShareLock);
			CacheInvalidateRelcacheByRelid(index->indrelid);
		}
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	table_close(seeds, NoLock);
	PG_RETURN_VOID();
}
