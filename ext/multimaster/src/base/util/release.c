/*-------------------------------------------------------------------------
 *
 * release.c
 *		Determines the release of the extension's SQL objects.
 *
 * Some features need the support of all nodes, or must not be lost by downgrading a node.  Such a
 * feature is enabled only when the SQL objects have been updated to the release that introduced it.
 * That is safe because ALTER EXTENSION UPDATE first checks the release of every member.
 *
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/indexing.h"
#include "catalog/pg_extension.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"
#include "utils/snapmgr.h"

#include "release.h"

#define EXTENSION	"multimaster"

/* Highest committed release that we have seen.  It can be cached because the extension cannot be downgraded. */
static uint32 at_least = 0;

uint32
mtm_release_of(const char *version)
{
	unsigned	major;
	unsigned	minor;

	return sscanf(version, "%u.%u", &major, &minor) == 2 ? major * 10000 + minor * 100 : 0;
}

/* Reads the release from pg_extension.  Sets *committed to false if the current transaction wrote that row. */
static uint32
read_release(bool *committed)
{
	Relation	rel = table_open(ExtensionRelationId, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	uint32		release = 0;

	ScanKeyInit(&key, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ,
				CStringGetDatum(EXTENSION));
	scan = systable_beginscan(rel, ExtensionNameIndexId, true, NULL, 1, &key);
	tuple = systable_getnext(scan);
	if (HeapTupleIsValid(tuple))
	{
		bool		isnull;
		Datum		version = heap_getattr(tuple, Anum_pg_extension_extversion,
										   RelationGetDescr(rel), &isnull);

		if (!isnull)
			release = mtm_release_of(TextDatumGetCString(version));
		*committed = !TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return release;
}

uint32
mtm_release_of_objects(void)
{
	bool		committed;

	return read_release(&committed);
}

bool
mtm_objects_are_since(uint32 release)
{
	bool		committed = false;
	uint32		now;

	if (at_least >= release)
		return true;

	/*
	 * The caller may have waited for the update without taking a lock, so no invalidation may have been
	 * processed.
	 */
	InvalidateCatalogSnapshot();
	now = read_release(&committed);
	if (committed)
		at_least = now;
	return now >= release;
}

bool
mtm_objects_stay_since(uint32 release)
{
	return mtm_objects_are_since(release) && at_least >= release;
}
