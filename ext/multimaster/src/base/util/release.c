/*-------------------------------------------------------------------------
 *
 * release.c
 *		Which release something is of.
 *
 * What all nodes have to know, and what none may forget by going back to an earlier
 * release, begins with the SQL objects of the release that brings it: ALTER EXTENSION
 * UPDATE asks every member first.
 *
 *-------------------------------------------------------------------------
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

/* The objects were seen committed in this release, and there is no way back */
static uint32 at_least = 0;

uint32
mtm_release_of(const char *version)
{
	unsigned	major;
	unsigned	minor;

	return sscanf(version, "%u.%u", &major, &minor) == 2 ? major * 10000 + minor * 100 : 0;
}

/* *committed: not by this transaction */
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
	/* the caller may have waited for the update, without a lock that would tell */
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
