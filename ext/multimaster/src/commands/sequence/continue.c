/*-------------------------------------------------------------------------
 *
 * continue.c
 *		Sets the next value of a sequence that was rewritten without RESTART.
 *
 * When PostgreSQL gives a sequence a new file, it copies the state from this node's sequence page.
 * Other nodes may already have used the values that follow.  We therefore set the page as if a single
 * server had handed out all values that were granted to any node.
 *
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "catalog/pg_sequence.h"
#include "common/int.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "sequence_private.h"

/* Fetches the catalog row whose first column equals relid, as it was before this transaction's changes */
static HeapTuple
committed_row(Oid catalog, Oid index, Oid relid)
{
	Relation	rel = table_open(catalog, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	PushCopiedSnapshot(GetLatestSnapshot());
	GetActiveSnapshot()->curcid = FirstCommandId;
	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	scan = systable_beginscan(rel, index, true, GetActiveSnapshot(), 1, &key);
	tuple = heap_copytuple(systable_getnext(scan));
	if (tuple == NULL)
		elog(ERROR, "sequence %u has no committed row in \"%s\"", relid, RelationGetRelationName(rel));
	systable_endscan(scan);
	PopActiveSnapshot();
	table_close(rel, AccessShareLock);
	return tuple;
}

static Form_pg_class
committed_class(Oid relid)
{
	return (Form_pg_class) GETSTRUCT(committed_row(RelationRelationId, ClassOidIndexId, relid));
}

bool
mtm_sequence_was_permanent(Oid relid)
{
	return committed_class(relid)->relpersistence == RELPERSISTENCE_PERMANENT;
}

static bool
in_range(int64 value, const MtmSequenceDef *def)
{
	return value >= def->min && value <= def->max;
}

/*
 * Sets *last to the last value granted to any node.  Returns false if there is none, as at the start of
 * a cycle.
 */
static bool
last_granted(const MtmPosition *pos, const MtmSequenceDef *def, int64 *last)
{
	*last = pos->next;
	return pos->exhausted || (!pg_sub_s64_overflow(pos->next, def->increment, last) && in_range(*last, def));
}

void
mtm_sequence_continue(Oid relid, const char *nspname, const char *relname)
{
	MtmSequenceDef before;
	MtmSequenceDef def;
	MtmPosition page;
	MtmPosition pos;
	int64		last;

	mtm_sequence_def_of(committed_row(SequenceRelationId, SequenceRelidIndexId, relid), &before);
	mtm_sequence_def(relid, &def);
	mtm_sequence_page(relid, &before, &page);
	pos = mtm_position_claim(nspname, relname, &page);

	/* The page is already correct if no other node was granted values beyond it. */
	if ((page.next == pos.next && page.exhausted == pos.exhausted) ||
		mtm_block_version(relid, committed_class(relid)->relfilenode) == pos.version)
		return;

	/*
	 * An applier may have advanced a local table's sequence beyond all grants.  Never move it back
	 * (blocks.c, B6).
	 */
	if (mtm_position_lead(&page, &before, pos.next) > 0 && mtm_sequence_of_local_table(relid))
		return;

	if (last_granted(&pos, &before, &last) && in_range(last, &def))
	{
		MtmGrant	grant;

		/*
		 * Continue one full new increment after the last granted value.  The application that got that
		 * value may use the numbers in between, as with a pooled ID generator.
		 */
		pos = (MtmPosition) {.next = last};
		(void) mtm_position_take(&pos, &def, 1, &grant);
	}
	if (in_range(pos.next, &def))
		mtm_sequence_set_page(relid, pos.next, pos.exhausted);
	else if (!def.cycle)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("sequence \"%s\" has passed its new range", get_rel_name(relid)),
				 errdetail("The nodes were granted the values before %lld, and may have used them.", (long long) pos.next),
				 errhint("Add RESTART with a value beyond all that were used.")));
}
