/*-------------------------------------------------------------------------
 *
 * sequences.c
 *		Facts about the state of sequences.
 *
 * Each node counts in a block of its own, so last_value cannot be compared.
 * What the cluster has granted is compared as the table mtm.sequence_positions.
 * It remains to check that no node has gone beyond that.  In an asynchronous
 * cluster, the nodes share no state of a sequence at all.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "miscadmin.h"

#include "commands/sequence/sequence.h"
#include "objects.h"
#include "scan.h"

void
mtm_sequence_facts(const MtmFactSink *sink)
{
	Relation	rel;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (mtm_shared->eventual)
		return;
	rel = table_open(RelationRelationId, AccessShareLock);
	scan = systable_beginscan(rel, InvalidOid, false, mtm_verify_snapshot(), 0, NULL);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);
		int64		last_value;

		CHECK_FOR_INTERRUPTS();
		if (form->relkind != RELKIND_SEQUENCE || form->relpersistence != RELPERSISTENCE_PERMANENT)
			continue;
		mtm_lock_scope_begin();
		if (mtm_sequence_overrun(form->oid, &last_value))
		{
			MtmFact		fact = {
				.object = mtm_object_text(RelationRelationId, form->oid),
				.part = psprintf("last value " INT64_FORMAT " beyond what the cluster has allocated", last_value),
				.property = "",
				.value = ""
			};

			sink->put(&fact, sink->arg);
		}
		mtm_lock_scope_end();
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}
