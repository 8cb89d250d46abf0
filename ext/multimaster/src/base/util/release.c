/*-------------------------------------------------------------------------
 *
 * release.c
 *		The releases of members, and of the extension's SQL objects.
 *
 * This build works only with members and SQL objects of MTM_MINIMUM_RELEASE or later, so that no feature
 * has to ask whether it is available.  Older members are refused (core/order/order.c and
 * replication/async_merge/exchange.c), and so are writes with older objects (capture/writeset/old_objects.c).
 *
 * Logs and journals of every earlier release must still be applied, though.  An update of the extension is
 * itself an entry, which all nodes apply at the same point.  The version of the objects therefore tells by
 * which rules an entry was written.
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

#include "core/raft/raft.h"
#include "release.h"

#define EXTENSION	"multimaster"

/* Highest committed release that we have seen.  It can be cached because the extension cannot be downgraded. */
static uint32 at_least = 0;

uint32
mtm_release_of(const char *version)
{
	unsigned	major;
	unsigned	minor;
	unsigned	fix = 0;

	return sscanf(version, "%u.%u.%u", &major, &minor, &fix) >= 2 ? major * 10000 + minor * 100 + fix : 0;
}

char *
mtm_release_text(uint32 release)
{
	return psprintf("%u.%u", release / 10000, release / 100 % 100);
}

bool
mtm_release_refuse(int member, uint32 release)
{
	static uint32 last_seen[RAFT_MAX_MEMBERS + 1];

	Assert(member >= 1 && member <= RAFT_MAX_MEMBERS);
	if (mtm_release_is_refused(release) && release != last_seen[member])
		ereport(LOG,
				(errmsg("refusing node %d, which runs release %s of multimaster", member, mtm_release_text(release)),
				 errhint(MTM_OLD_MEMBER_HINT)));
	last_seen[member] = release;
	return mtm_release_is_refused(release);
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

static bool
has_release(uint32 release)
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

static bool
has_committed_release(uint32 release)
{
	return has_release(release) && at_least >= release;
}

bool
mtm_objects_are_supported(void)
{
	if (at_least < MTM_MINIMUM_RELEASE && !IsTransactionOrTransactionBlock())
	{
		MemoryContext context = CurrentMemoryContext;

		StartTransactionCommand();
		(void) has_release(MTM_MINIMUM_RELEASE);
		CommitTransactionCommand();
		MemoryContextSwitchTo(context);
		return at_least >= MTM_MINIMUM_RELEASE;
	}
	return has_committed_release(MTM_MINIMUM_RELEASE);
}

bool
mtm_stored_tables_predate(MtmStoredChange change)
{
	return !has_release(change);
}

bool
mtm_stored_entry_predates(MtmStoredChange change)
{
	return !has_committed_release(change);
}
