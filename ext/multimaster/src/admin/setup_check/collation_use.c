/*-------------------------------------------------------------------------
 *
 * collation_use.c
 *		Finds the indexes and tables that a change of collations can affect.
 *
 * pg_depend cannot tell: it omits the default collation, and knows nothing about the
 * bodies of functions.  The queries here exclude what is known to be unaffected instead.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/tableam.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/user_code/shield.h"
#include "match_private.h"

/*
 * Types whose operators use no collation except that of the column: built-in types and enums,
 * and domains and arrays over them.  The argument adds a condition for the former.
 */
#define PLAIN_TYPES(condition) \
	"plain (oid) AS (SELECT oid FROM pg_type WHERE (oid < 16384 OR typtype = 'e') AND " condition \
	" UNION SELECT t.oid FROM pg_type t JOIN plain p ON p.oid = greatest(t.typbasetype, t.typelem))"

/* Does a stored expression pass one of the collations to a function, or call one that might pick its own? */
#define MIGHT_COLLATE(tree) \
	"EXISTS (SELECT FROM regexp_matches(" tree ", ':(inputcollid|funcid|opfuncid) ([0-9]+)|ROWCOMPARE', 'g') m" \
	" WHERE m[1] IS NULL OR CASE m[1] WHEN 'inputcollid' THEN m[2]::oid IN (TABLE changed)" \
	"  ELSE m[2]::oid >= 16384 OR m[2]::oid::regproc::text ~ 'to_tsvector|jsonb_(cmp|[lg][te])$|record_' END)"

#define INDEX_MIGHT_COLLATE		MIGHT_COLLATE("concat(indexprs, indpred)")

/* jsonb sorts its strings by the default collation, although its equality is bytewise */
#define NOT_JSONB	"oid NOT IN ('jsonb'::regtype, 'jsonb[]'::regtype)"

/* Expressions can have any result type, which only the index's own columns show */
#define HAS_OTHER_TYPE \
	"(EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY (indkey) AND atttypid NOT IN (TABLE plain))" \
	" OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = indexrelid AND atttypid NOT IN (TABLE plain))" \
	" OR 16384 <= ANY (indclass))"

static const char indexes_query[] =
PLAIN_TYPES(NOT_JSONB)
" SELECT indexrelid FROM pg_index JOIN pg_class c ON c.oid = indexrelid"
" WHERE indexrelid >= 16384 AND relkind = 'i' AND relpersistence <> 't' AND indisvalid"
"  AND (indcollation::oid[] && ARRAY(TABLE changed) OR " HAS_OTHER_TYPE " OR " INDEX_MIGHT_COLLATE ") ORDER BY 1";

/* Under a deterministic collation, equality and hashes of text are bytewise, and only order matters */
static const char tables_query[] =
PLAIN_TYPES("true") ","
" inexact AS (SELECT oid FROM pg_collation WHERE oid IN (TABLE changed) AND NOT collisdeterministic),"
" collated_ranges (oid) AS (SELECT unnest(ARRAY[rngtypid, rngmultitypid]) FROM pg_range WHERE rngcollation IN (TABLE changed)"
"  UNION SELECT t.oid FROM collated_ranges r JOIN (SELECT oid, greatest(typbasetype, typelem) FROM pg_type"
"   UNION ALL SELECT reltype, atttypid FROM pg_attribute JOIN pg_class c ON c.oid = attrelid) t (oid, part) ON part = r.oid),"
" partitions (oid) AS (SELECT partrelid FROM pg_partitioned_table"
"  WHERE partcollation::oid[] && CASE partstrat WHEN 'r' THEN ARRAY(TABLE changed) ELSE ARRAY(TABLE inexact) END"
"   OR EXISTS (SELECT FROM pg_attribute WHERE attrelid = partrelid AND attnum = ANY (partattrs)"
"    AND (atttypid NOT IN (TABLE plain) OR atttypid = 'jsonb'::regtype))"
"   OR 16384 <= ANY (partclass) OR " MIGHT_COLLATE("partexprs::text")
"  UNION SELECT inhrelid FROM pg_inherits JOIN partitions p ON p.oid = inhparent)"
" SELECT oid FROM pg_class WHERE oid >= 16384 AND relkind = 'r' AND relpersistence = 'p' AND oid IN (TABLE partitions"
"  UNION SELECT indrelid FROM pg_index WHERE indrelid >= 16384 AND (indisunique OR indisexclusion)"
"   AND (indcollation::oid[] && ARRAY(TABLE inexact) OR " HAS_OTHER_TYPE " OR " INDEX_MIGHT_COLLATE ")"
/* the order decides whether a range is valid; without a key, all columns identify the row */
"  UNION SELECT attrelid FROM pg_attribute WHERE attrelid >= 16384 AND NOT attisdropped AND (atttypid IN (TABLE collated_ranges)"
"   OR (attcollation IN (TABLE inexact) OR atttypid NOT IN (TABLE plain))"
"    AND attrelid NOT IN (SELECT indrelid FROM pg_index WHERE indisprimary AND indimmediate))) ORDER BY 1";

static List *
find_affected(const char *query, List *collations)
{
	StringInfoData text;
	ListCell   *lc;

	if (collations == NIL)
		return NIL;
	initStringInfo(&text);
	appendStringInfoString(&text, "WITH RECURSIVE changed (oid) AS (VALUES ");
	foreach(lc, collations)
		appendStringInfo(&text, "%s(%u::oid)", foreach_current_index(lc) > 0 ? ", " : "", lfirst_oid(lc));
	appendStringInfo(&text, "), %s", query);
	return mtm_match_oids(text.data);
}

List *
mtm_collation_indexes(List *collations)
{
	return find_affected(indexes_query, collations);
}

List *
mtm_collation_tables(List *collations)
{
	List	   *tables = NIL;
	ListCell   *lc;

	foreach(lc, find_affected(tables_query, collations))
	{
		if (mtm_relation_is_replicated(lfirst_oid(lc)))
			tables = lappend_oid(tables, lfirst_oid(lc));
	}
	return tables;
}

static bool
scan_partition(Relation partition)
{
	EState	   *estate = CreateExecutorState();
	ResultRelInfo *info = makeNode(ResultRelInfo);
	TupleTableSlot *slot = table_slot_create(partition, NULL);
	TableScanDesc scan = table_beginscan(partition, GetActiveSnapshot(), 0, NULL);
	bool		found = false;

	InitResultRelInfo(info, partition, 0, NULL, 0);
	while (!found && table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		CHECK_FOR_INTERRUPTS();
		ResetPerTupleExprContext(estate);
		found = !ExecPartitionCheck(info, slot, estate, false);
	}
	table_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	FreeExecutorState(estate);
	return found;
}

bool
mtm_has_misplaced_row(Oid relid)
{
	Relation	rel = try_relation_open(relid, AccessShareLock);
	bool		found;
	MtmOwnRights rights;

	if (rel == NULL)
		return false;

	/* the key may call the owner's functions */
	mtm_as_owner_begin(rel->rd_rel->relowner, &rights);
	found = rel->rd_rel->relispartition && scan_partition(rel);
	mtm_own_rights_end(&rights);

	relation_close(rel, AccessShareLock);
	return found;
}
