/*-------------------------------------------------------------------------
 *
 * related.c
 *		The relations that must be closed together.
 *
 * The merge passes the gate, and resolving a conflict in one table can change any table that is
 * connected to it by foreign keys, in either direction.  So a table is at rest only if all of those
 * are.  Inheritance and partitioning connect tables too, and a table includes its sequences.
 *
 * No relation is locked here.  The caller holds the gate, which excludes all other DDL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "agree_private.h"

/* A catalog whose rows lead from one relation to another */
typedef struct Link
{
	Oid			catalog;
	Oid			index;
	AttrNumber	from;
	AttrNumber	to;
} Link;

static const Link links[] = {
	/* a foreign key has triggers on both of its tables */
	{TriggerRelationId, TriggerRelidNameIndexId, Anum_pg_trigger_tgrelid, Anum_pg_trigger_tgconstrrelid},
	/* one that is NOT ENFORCED has none, but ALTER TABLE on the referencing table can enforce it */
	{ConstraintRelationId, ConstraintRelidTypidNameIndexId, Anum_pg_constraint_conrelid, Anum_pg_constraint_confrelid},
	{InheritsRelationId, InheritsRelidSeqnoIndexId, Anum_pg_inherits_inhrelid, Anum_pg_inherits_inhparent},
	{InheritsRelationId, InheritsParentIndexId, Anum_pg_inherits_inhparent, Anum_pg_inherits_inhrelid},
};

static List *
follow(const Link *link, Oid relid, List *found)
{
	Relation	catalog = table_open(link->catalog, AccessShareLock);
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		isnull;

	ScanKeyInit(&key, link->from, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	scan = systable_beginscan(catalog, link->index, true, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		found = lappend_oid(found, DatumGetObjectId(heap_getattr(tuple, link->to, RelationGetDescr(catalog), &isnull)));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

/* Stops early when there are more than can be closed one by one */
List *
mtm_related_relations(List *relids, List *known)
{
	List	   *pending = list_copy(relids);
	List	   *result = NIL;

	while (pending != NIL && list_length(result) <= MTM_MAX_CLOSED_RELATIONS)
	{
		Oid			relid = llast_oid(pending);

		pending = list_delete_last(pending);
		if (!OidIsValid(relid) || list_member_oid(known, relid) || list_member_oid(result, relid))
			continue;
		result = lappend_oid(result, relid);
		pending = list_concat(pending, getOwnedSequences(relid));
		for (size_t i = 0; i < lengthof(links); i++)
			pending = follow(&links[i], relid, pending);
	}
	return result;
}

char *
mtm_relation_names(List *relids)
{
	Datum	   *names = palloc(sizeof(Datum) * 2 * list_length(relids));
	int			n = 0;
	ListCell   *lc;

	foreach(lc, relids)
	{
		char	   *name = get_rel_name(lfirst_oid(lc));
		char	   *schema = get_namespace_name(get_rel_namespace(lfirst_oid(lc)));

		/* another session's temporary child table can vanish */
		if (name == NULL || schema == NULL)
			continue;
		names[n++] = CStringGetTextDatum(schema);
		names[n++] = CStringGetTextDatum(name);
	}
	return OidOutputFunctionCall(F_ARRAY_OUT, PointerGetDatum(construct_array(names, n, TEXTOID, -1, false, TYPALIGN_INT)));
}
