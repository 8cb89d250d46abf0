/*-------------------------------------------------------------------------
 *
 * dependencies.c
 *		Reads pg_depend.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "utils/fmgroids.h"

#include "dependencies.h"

List *
mtm_dependencies(Oid class_id, Oid id, bool dependents, Snapshot snapshot)
{
	Relation	rel = table_open(DependRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	List	   *rows = NIL;

	ScanKeyInit(&keys[0], dependents ? Anum_pg_depend_refclassid : Anum_pg_depend_classid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(class_id));
	ScanKeyInit(&keys[1], dependents ? Anum_pg_depend_refobjid : Anum_pg_depend_objid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(id));
	scan = systable_beginscan(rel, dependents ? DependReferenceIndexId : DependDependerIndexId, true, snapshot, 2, keys);
	while ((tuple = systable_getnext(scan)) != NULL)
		rows = lappend(rows, memcpy(palloc(sizeof(FormData_pg_depend)), GETSTRUCT(tuple), offsetof(FormData_pg_depend, deptype) + 1));
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return rows;
}
