/*-------------------------------------------------------------------------
 *
 * indexes.c
 *		mtm.verify_index(): amcheck's test of a B-tree index on this node.
 *
 * The library is called directly.  CREATE EXTENSION would change the user's
 * schema on all nodes, and is impossible on a node that cannot write.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/index.h"
#include "storage/lmgr.h"
#include "utils/lsyscache.h"

#include "verify.h"

PG_FUNCTION_INFO_V1(mtm_verify_index);

/* verify_index(index regclass): raises amcheck's error; false if the index is gone or not valid */
Datum
mtm_verify_index(PG_FUNCTION_ARGS)
{
	Oid			index = PG_GETARG_OID(0);
	PGFunction	check;
	Oid			table;
	char	   *name;

	mtm_verify_check_caller();
	check = (PGFunction) load_external_function("$libdir/amcheck", "bt_index_check", true, NULL);
	table = IndexGetRelation(index, true);
	if (OidIsValid(table))
		LockRelationOid(table, AccessShareLock);
	LockRelationOid(index, AccessShareLock);
	name = get_rel_name(index);
	if (name != NULL && !OidIsValid(table))
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("\"%s\" is not an index", name)));
	if (name == NULL || !get_index_isvalid(index))
		PG_RETURN_BOOL(false);

	/* with heapallindexed, which finds rows that the index lacks */
	(void) DirectFunctionCall2(check, ObjectIdGetDatum(index), BoolGetDatum(true));
	PG_RETURN_BOOL(true);
}
