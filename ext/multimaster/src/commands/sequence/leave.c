/*-------------------------------------------------------------------------
 *
 * leave.c
 *		Prepares the sequences of a server that has left a synchronous cluster.
 *
 * Without the cluster, a sequence continues from this server's last block, and would run into
 * the values that other nodes have used.  So it is advanced to the cluster's position.  The positions
 * are then deleted: nothing maintains them any more, and a new cluster would continue from them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "catalog/pg_sequence.h"
#include "utils/lsyscache.h"

#include "sequence_private.h"

static void
advance(Relation rel)
{
	Oid			relid = RelationGetRelid(rel);
	MtmSequenceDef def;
	MtmPosition granted;
	MtmPosition page;

	if (!mtm_position_peek(get_namespace_name(RelationGetNamespace(rel)), RelationGetRelationName(rel), &granted))
		return;
	mtm_sequence_def(relid, &def);
	mtm_sequence_page(relid, &def, &page);
	if (granted.next < def.min || granted.next > def.max)
		return;
	if (def.cycle || granted.exhausted || (def.increment > 0 ? granted.next > page.next : granted.next < page.next))
		mtm_sequence_set_page(relid, granted.next, granted.exhausted);
}

void
mtm_sequence_leave(void)
{
	Relation	catalog = table_open(SequenceRelationId, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Oid			relid = ((Form_pg_sequence) GETSTRUCT(tuple))->seqrelid;
		Relation	rel = try_relation_open(relid, RowExclusiveLock);

		if (rel == NULL)
			continue;
		if (RelationIsPermanent(rel))
			advance(rel);
		relation_close(rel, RowExclusiveLock);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	mtm_position_delete_all();
}
