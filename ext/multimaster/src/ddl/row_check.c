/*-------------------------------------------------------------------------
 *
 * row_check.c
 *		Checks that the nodes have the same rows before ALTER TABLE replaces them.
 *
 * Some forms of ALTER TABLE send all of the origin's rows (row_source.c).  If the origin
 * had diverged, that would overwrite the good copies, and no comparison could find it
 * afterwards.  So a checksum of the table goes first.  A node that computes another one
 * refuses the transaction in its pre-commit execution, and nothing changes anywhere.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/varlena.h"

#include "../capture/capture.h"
#include "ddl_private.h"

PG_FUNCTION_INFO_V1(mtm_apply_check_rows);

static char *
qualified_name(Relation rel)
{
	return quote_qualified_identifier(get_namespace_name(RelationGetNamespace(rel)), RelationGetRelationName(rel));
}

/* For each column a seed that does not depend on the column order, or 0 if it is left out */
static int *
column_seeds(TupleDesc desc, List *ignored)
{
	int		   *seeds = palloc0(sizeof(int) * desc->natts);

	for (int i = 0; i < desc->natts; i++)
	{
		const char *name = NameStr(TupleDescAttr(desc, i)->attname);
		bool		wanted = !TupleDescAttr(desc, i)->attisdropped;
		ListCell   *lc;

		foreach(lc, ignored)
			wanted &= strcmp(lfirst(lc), name) != 0;
		if (wanted)
			seeds[i] = (int) (hash_bytes((const unsigned char *) name, strlen(name)) | 1);
	}
	return seeds;
}

static int64
table_checksum(Relation rel, List *ignored)
{
	TupleDesc	desc = RelationGetDescr(rel);
	const int  *seeds = column_seeds(desc, ignored);
	Snapshot	snapshot = RegisterSnapshot(GetLatestSnapshot());
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	TableScanDesc scan = table_beginscan(rel, snapshot, 0, NULL);
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster row check",
												  ALLOCSET_DEFAULT_SIZES);
	uint64		sum = 0;

	Assert(CheckRelationLockedByMe(rel, ExclusiveLock, true));
	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		MemoryContext old = MemoryContextSwitchTo(context);
		uint32		row = 0;

		CHECK_FOR_INTERRUPTS();
		slot_getallattrs(slot);
		for (int i = 0; i < desc->natts; i++)
		{
			if (seeds[i] != 0 && !slot->tts_isnull[i])
				row += mtm_checksum_column(seeds[i], TupleDescAttr(desc, i), slot->tts_values[i], false);
		}
		/* hashed again, or values that are swapped between rows would cancel out */
		sum += hash_bytes_uint32_extended(row, 0);
		MemoryContextSwitchTo(old);
		MemoryContextReset(context);
	}
	MemoryContextDelete(context);
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	UnregisterSnapshot(snapshot);
	return (int64) sum;
}

void
mtm_record_row_check(Oid relid, List *ignored)
{
	Relation	rel;
	StringInfoData names;
	ListCell   *lc;

	if (!mtm_row_checksums || !mtm_relation_is_replicated(relid) || !mtm_writeset_try_extend())
		return;
	initStringInfo(&names);
	foreach(lc, ignored)
		appendStringInfo(&names, "%s%s", names.len > 0 ? "," : "", quote_identifier(lfirst(lc)));
	rel = table_open(relid, ExclusiveLock);
	mtm_statement_record(psprintf("SELECT mtm.apply_check_rows(%s, %s, '" INT64_FORMAT "')",
								  quote_literal_cstr(qualified_name(rel)), quote_literal_cstr(names.data),
								  table_checksum(rel, ignored)));
	table_close(rel, NoLock);
}

/* apply_check_rows(relation regclass, ignored_columns text, checksum int8) */
Datum
mtm_apply_check_rows(PG_FUNCTION_ARGS)
{
	Relation	rel;
	List	   *ignored;

	mtm_ddl_require_applier();
	if (!SplitIdentifierString(text_to_cstring(PG_GETARG_TEXT_PP(1)), ',', &ignored))
		elog(ERROR, "invalid list of column names");
	rel = table_open(PG_GETARG_OID(0), ExclusiveLock);
	if (table_checksum(rel, ignored) != PG_GETARG_INT64(2))
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("the rows of table %s differ between the nodes", qualified_name(rel)),
				 errdetail("ALTER TABLE would replace them with the rows of the node on which it was issued.  "
						   "Run \"mtm cluster repair\" first.")));
	table_close(rel, NoLock);
	PG_RETURN_VOID();
}
