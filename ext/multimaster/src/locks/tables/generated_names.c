/*-------------------------------------------------------------------------
 *
 * generated_names.c
 *		Makes the names that PostgreSQL generates for indexes and sequences independent of other open transactions.
 *
 * ChooseRelationName() tries t_a_idx, t_a_idx1 and so on until it finds a free name.  Recent minor releases also avoid the
 * names of uncommitted relations.  But which of those exist differs between nodes, and again when a node replays the
 * statement later, so the nodes would choose different names.
 *
 * N1. On every node, the search sees only committed relations and those of its own transaction.
 * N2. The origin first waits for a transaction that has taken the name.  It would otherwise fail with a duplicate key.
 * N3. Different tables usually get the same name only by truncation.  Such a name is also locked in the whole cluster,
 *	   because a transaction on another node is not visible here, and because several waiters must continue one at a time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <ctype.h>

#include "access/genam.h"
#include "access/relscan.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "table_lock.h"

/* Keeps the lock on a name apart from those on a relation of that name */
#define NAME_KEY(schema, name)	(mtm_relation_key(schema, name) ^ UINT64CONST(0x6d746d206e616d65))

/* For our own search, which passes through mtm_generated_name_scan() too */
static SnapshotData dirty;

static bool
exists(Relation classes, const char *name, Oid schema, Snapshot snapshot)
{
	ScanKeyData keys[2];
	SysScanDesc scan;
	bool		found;

	ScanKeyInit(&keys[0], Anum_pg_class_relname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(name));
	ScanKeyInit(&keys[1], Anum_pg_class_relnamespace, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(classes, ClassNameNspIndexId, true, snapshot, lengthof(keys), keys);
	found = HeapTupleIsValid(systable_getnext(scan));
	systable_endscan(scan);
	return found;
}

/* N3.  All searches that can meet begin with the same name, which is the only one without a number at its end. */
static void
lock_if_truncated(const char *name, Oid schema)
{
	const int	len = (int) strlen(name);
	uint64		key;
	LOCKTAG		tag;

	if (len <= NAMEDATALEN - 2 * pg_database_encoding_max_length() || isdigit((unsigned char) name[len - 1]))
		return;
	key = NAME_KEY(get_namespace_name(schema), name);
	(void) mtm_table_lock_definitions(key, true, 0);
	/* not an advisory lock, which the user could release */
	SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, (uint32) (key >> 32), (uint32) key, 0);
	tag.locktag_type = LOCKTAG_USERLOCK;
	(void) LockAcquire(&tag, ExclusiveLock, false, false);
}

void
mtm_generated_name_scan(IndexScanDesc scan, const ScanKeyData *keys)
{
	const char *name;
	Oid			schema;

	Assert(RelationGetRelid(scan->indexRelation) == ClassNameNspIndexId && scan->xs_snapshot->snapshot_type == SNAPSHOT_DIRTY);
	if (scan->xs_snapshot == &dirty || keys == NULL || scan->numberOfKeys != 2 || mtm_my_id() == 0 || !mtm_db_is_replicated())
		return;
	scan->xs_snapshot = SnapshotSelf;	/* N1 */

	name = DatumGetCString(keys[0].sk_argument);
	schema = DatumGetObjectId(keys[1].sk_argument);
	if (!mtm_table_locks_apply() || !mtm_serves() || isAnyTempNamespace(schema))
		return;
	lock_if_truncated(name, schema);
	/* N2 */
	InitDirtySnapshot(dirty);
	while (!exists(scan->heapRelation, name, schema, SnapshotSelf) && exists(scan->heapRelation, name, schema, &dirty) &&
		   TransactionIdIsValid(dirty.xmin))
		XactLockTableWait(dirty.xmin, NULL, NULL, XLTW_None);
}
