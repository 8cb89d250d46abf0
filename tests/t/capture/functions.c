/*
 * C functions for the tests in this directory.  They do what some extensions do.
 */
#include "postgres.h"

#include "access/heapam.h"
#include "access/table.h"
#include "access/tableam.h"
#include "catalog/heap.h"
#include "catalog/indexing.h"
#include "catalog/pg_class.h"
#include "commands/comment.h"
#include "commands/sequence.h"
#include "fmgr.h"
#include "libpq/libpq-fs.h"
#include "storage/large_object.h"
#include "storage/lmgr.h"
#include "utils/fmgrprotos.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

PG_MODULE_MAGIC;

#define FUNCTION(name) PG_FUNCTION_INFO_V1(name); Datum name(PG_FUNCTION_ARGS)

FUNCTION(remove_first)
{
	Relation	table = table_open(PG_GETARG_OID(0), RowExclusiveLock);
	TableScanDesc scan = table_beginscan(table, GetActiveSnapshot(), 0, NULL);
	HeapTuple	row = heap_getnext(scan, ForwardScanDirection);

	if (row != NULL)
		simple_heap_delete(table, &row->t_self);
	table_endscan(scan);
	table_close(table, NoLock);
	PG_RETURN_BOOL(row != NULL);
}

FUNCTION(remove_all)
{
	heap_truncate(list_make1_oid(PG_GETARG_OID(0)));
	PG_RETURN_BOOL(true);
}

FUNCTION(add_comment)
{
	CreateComments(PG_GETARG_OID(0), RelationRelationId, 0, "from C");
	PG_RETURN_BOOL(true);
}

FUNCTION(swap_files)
{
	Relation	catalog = table_open(RelationRelationId, RowExclusiveLock);
	HeapTuple	a = SearchSysCacheCopy1(RELOID, PG_GETARG_DATUM(0));
	HeapTuple	b = SearchSysCacheCopy1(RELOID, PG_GETARG_DATUM(1));
	Oid			file = ((Form_pg_class) GETSTRUCT(a))->relfilenode;

	((Form_pg_class) GETSTRUCT(a))->relfilenode = ((Form_pg_class) GETSTRUCT(b))->relfilenode;
	((Form_pg_class) GETSTRUCT(b))->relfilenode = file;
	LockRelationOid(PG_GETARG_OID(0), AccessExclusiveLock);
	LockRelationOid(PG_GETARG_OID(1), AccessExclusiveLock);
	CatalogTupleUpdate(catalog, &a->t_self, a);
	CatalogTupleUpdate(catalog, &b->t_self, b);
	table_close(catalog, RowExclusiveLock);
	PG_RETURN_BOOL(true);
}

FUNCTION(write_object)
{
	LargeObjectDesc *object = inv_open(PG_GETARG_OID(0), INV_WRITE, CurrentMemoryContext);

	inv_write(object, "C", 1);
	inv_close(object);
	PG_RETURN_BOOL(true);
}

FUNCTION(draw)
{
	PG_RETURN_INT64(nextval_internal(PG_GETARG_OID(0), true));
}

FUNCTION(set_to_million)
{
	return DirectFunctionCall2(setval_oid, PG_GETARG_DATUM(0), Int64GetDatum(1000000));
}

/* A type whose text has three digits */
FUNCTION(rough_in)
{
	PG_RETURN_FLOAT8(strtod(PG_GETARG_CSTRING(0), NULL));
}

FUNCTION(rough_out)
{
	PG_RETURN_CSTRING(psprintf("%.3g", PG_GETARG_FLOAT8(0)));
}
