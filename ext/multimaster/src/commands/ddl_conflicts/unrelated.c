/*-------------------------------------------------------------------------
 *
 * unrelated.c
 *		Recognizes DDL that cannot change the result of this transaction's statements.
 *
 * Normally another node shows that, by executing the statements after that DDL.  But an index build takes too long
 * to repeat for every quick statement that commits while the other nodes are working on it.  A node that is down
 * will execute the two in log order, and stops if the result differs, so everything is related unless shown otherwise:
 *
 * U1. The statements look only at the objects that they name or lock.
 * U2. The other DDL has not even altered an object that they name, or that their result refers to.
 * U3. It has changed nothing that the code in their tables' indexes and constraints can use.
 * U4. PostgreSQL has chosen no name for them that depends on which other names exist.
 * U5. No other table stores the rows of a table whose columns they may have changed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_statistic_ext.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "locks/tables/table_lock.h"
#include "overlap_private.h"

/* The ObjectAddress of each new object of a kind for which PostgreSQL generates names */
static List *created = NIL;

void
mtm_unrelated_reset(void)
{
	created = NIL;
}

void
mtm_unrelated_note_creation(Oid class, Oid object)
{
	const ObjectAddress address = {class, object, 0};
	MemoryContext old;

	if (class != RelationRelationId && class != ConstraintRelationId && class != StatisticExtRelationId)
		return;
	old = MemoryContextSwitchTo(TopTransactionContext);
	created = lappend(created, memcpy(palloc(sizeof(address)), &address, sizeof(address)));
	MemoryContextSwitchTo(old);
}

/* The names of constraints need not be unique, so another transaction may have taken the same one */
static bool
has_foreign_constraint_named(const char *name, Oid schema)
{
	Relation	catalog = table_open(ConstraintRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;
	bool		found = false;

	ScanKeyInit(&keys[0], Anum_pg_constraint_conname, BTEqualStrategyNumber, F_NAMEEQ, CStringGetDatum(name));
	ScanKeyInit(&keys[1], Anum_pg_constraint_connamespace, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(catalog, ConstraintNameNspIndexId, true, NULL, 2, keys);
	while (!found && HeapTupleIsValid(tuple = systable_getnext(scan)))
		found = !TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return found;
}

/* U4.  If its first choice is taken, PostgreSQL appends a number. */
static bool
has_ambiguous_name(const ObjectAddress *object)
{
	const RangeVar *name = mtm_name_of_object(object);
	const Oid	schema = name != NULL && name->schemaname != NULL ? get_namespace_oid(name->schemaname, true) : InvalidOid;

	if (name == NULL || schema == PG_TOAST_NAMESPACE || mtm_overlap_used_word(mtm_used_name(name->relname), PG_UINT64_MAX) ||
		mtm_overlap_used_word(MTM_QUALIFIED(mtm_used_name(name->relname), mtm_used_name(name->schemaname)), PG_UINT64_MAX))
		return false;
	return isdigit((unsigned char) name->relname[strlen(name->relname) - 1]) || has_foreign_constraint_named(name->relname, schema);
}

static bool
is_embedded(Oid type)
{
	ListCell   *lc;

	foreach(lc, mtm_dependencies(TypeRelationId, type, true, NULL))
	{
		Form_pg_depend user = lfirst(lc);

		if (user->classid == TypeRelationId && user->deptype == DEPENDENCY_INTERNAL ? is_embedded(user->objid) : user->classid != ProcedureRelationId)
			return true;
	}
	return false;
}

bool
mtm_row_type_is_embedded(Oid relid)
{
	const Oid	type = get_rel_type_id(relid);

	return OidIsValid(type) && is_embedded(type);
}

bool
mtm_statements_are_self_contained(void)
{
	ListCell   *lc;

	if (mtm_overlap_used_word(MTM_WORD_UNNAMED, PG_UINT64_MAX))
		return false;			/* U1 */
	foreach(lc, created)
	{
		if (has_ambiguous_name(lfirst(lc)))
			return false;
	}
	foreach(lc, mtm_table_locks_relations())
	{
		LOCKTAG		tag;

		SET_LOCKTAG_RELATION(tag, MyDatabaseId, lfirst_oid(lc));
		if (mtm_lock_held_by_me(&tag, AccessExclusiveLock) && mtm_row_type_is_embedded(lfirst_oid(lc)))
			return false;		/* U5 */
	}
	return true;
}

/* U3 */
static MtmCodeReach *
reach_of_tables(void)
{
	List	   *relids = mtm_table_locks_relations();
	MtmCodeReach *reach;
	ListCell   *lc;

	foreach(lc, created)
	{
		if (((ObjectAddress *) lfirst(lc))->classId == RelationRelationId)
			relids = lappend_oid(relids, ((ObjectAddress *) lfirst(lc))->objectId);
	}
	/* function bodies may be stored out of line */
	PushActiveSnapshot(GetLatestSnapshot());
	reach = mtm_code_reach(relids);
	PopActiveSnapshot();
	return reach;
}

bool
mtm_entry_is_unrelated(uint64 index, const struct cert_key *keys, unsigned n_keys, MtmCodeReach **reach)
{
	bool		changes_code = false;

	for (const struct cert_key *key = keys; key < keys + n_keys; key++)
	{
		changes_code |= cert_is_definitions(key->hash) && key->mode == CERT_UPDATE;
		if (key->mode == CERT_KEY_SHARE &&
			(key->hash == MTM_KEY_ANY_CODE || mtm_overtaken_names(key->hash, MTM_NAME_ALTERED, index) ||
			 mtm_overtaken_names(key->hash, MTM_NAME_DEFINED, index) || mtm_overtaken_names(key->hash, MTM_NAME_REDEFINED, index)))
			return false;		/* U2 */
	}
	if (changes_code && *reach == NULL)
		*reach = reach_of_tables();
	return !changes_code || !mtm_entry_affects_code(*reach, keys, n_keys);
}
