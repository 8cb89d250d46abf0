/*-------------------------------------------------------------------------
 *
 * collations.c
 *		Maintains mtm.collations, the record of how each collation in use behaves.
 *
 * Every node has its own rows.  "indexed" is the behavior with which this node's indexes
 * were built, and is empty while they are being rebuilt.  "expected" is the behavior that
 * the cluster requires of writers.  It is set on all nodes by a replicated statement: when
 * DDL first uses the collation, and by mtm.adopt_collations().
 *
 * When the extension is updated from 1.5, each node expects its own behavior.  A cluster
 * whose nodes already differ therefore keeps running.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "commands/ddl/ddl.h"
#include "consensus/commit_order/turn.h"
#include "base/util/util.h"
#include "match_private.h"

PG_FUNCTION_INFO_V1(mtm_record_collations);
PG_FUNCTION_INFO_V1(mtm_apply_collation);
PG_FUNCTION_INFO_V1(mtm_adopt_collations);

Oid
mtm_collations_table(void)
{
	return get_relname_relid("collations", get_namespace_oid(MTM_EXTENSION_SCHEMA, true));
}

static char *
probe_collation(Oid collation)
{
	char	   *probe = mtm_match_value("SELECT " MTM_COLLATION_PROBE_OF_C " FROM pg_collation c WHERE oid = $1::oid",
										psprintf("%u", collation));

	if (probe == NULL)
		elog(ERROR, "cache lookup failed for collation %u", collation);
	return mtm_match_value(probe, NULL);
}

typedef struct Probe
{
	Oid			collation;
	MemoryContext context;
	const char *behavior;
} Probe;

static void
run_probe(void *arg)
{
	Probe	   *probe = arg;

	probe->behavior = MemoryContextStrdup(probe->context, probe_collation(probe->collation));
}

/* A locale may be gone from the machine.  That is an obstacle only if an index needs it. */
const char *
mtm_collation_behavior(Oid collation)
{
	Probe		probe = {collation, CurrentMemoryContext, "unavailable"};

	(void) mtm_attempt(run_probe, &probe);
	return probe.behavior;
}

static void
set_expected(Oid collation, const char *behavior, const char *expected)
{
	const char *params[] = {psprintf("%u", collation), behavior, expected};

	(void) mtm_match_query("INSERT INTO mtm.collations VALUES ($1::oid, $2, $3)"
						   " ON CONFLICT (collid) DO UPDATE SET expected = $3", lengthof(params), params);
	CacheInvalidateRelcacheByRelid(mtm_collations_table());
	CommandCounterIncrement();
}

List *
mtm_collations_add_missing(void)
{
	List	   *missing = mtm_match_oids("SELECT oid FROM " MTM_USED_COLLATIONS " c EXCEPT SELECT collid FROM mtm.collations");
	ListCell   *lc;

	foreach(lc, missing)
	{
		const char *behavior = mtm_collation_behavior(lfirst_oid(lc));

		set_expected(lfirst_oid(lc), behavior, behavior);
	}
	return missing;
}

static char *
indexed_behavior(Oid collation)
{
	return mtm_match_value("SELECT indexed FROM mtm.collations WHERE collid = $1::oid", psprintf("%u", collation));
}

List *
mtm_collations_changed(void)
{
	List	   *changed = NIL;
	ListCell   *lc;

	foreach(lc, mtm_match_oids("SELECT collid FROM " MTM_LISTED_COLLATIONS " l"))
	{
		if (strcmp(mtm_collation_behavior(lfirst_oid(lc)), indexed_behavior(lfirst_oid(lc))) != 0)
			changed = lappend_oid(changed, lfirst_oid(lc));
	}
	return changed;
}

void
mtm_collations_announce(List *collations)
{
	MtmOwnRights rights;
	ListCell   *lc;

	/* the other nodes run a statement as the role that recorded it */
	mtm_own_rights_begin(&rights);
	foreach(lc, collations)
		mtm_concurrent_ddl_record(mtm_match_value("SELECT format('SELECT mtm.apply_collation(%L, %L)', collid::regcollation, indexed)"
												  " FROM mtm.collations WHERE collid = $1::oid", psprintf("%u", lfirst_oid(lc))));
	mtm_own_rights_end(&rights);
}

/* record_collations(), for the update script.  On a new node, the applier does this. */
Datum
mtm_record_collations(PG_FUNCTION_ARGS)
{
	if (mtm_shared != NULL && mtm_my_id() != 0 && mtm_db_is_home())
	{
		(void) mtm_collations_add_missing();
		mtm_match_request_check();
	}
	PG_RETURN_VOID();
}

/* Each write must be entirely before or after the change of the writing nodes */
static void
lock_out_writers(List *tables)
{
	ListCell   *lc;

	foreach(lc, tables)
		LockRelationOid(lfirst_oid(lc), ExclusiveLock);
}

/* apply_collation(name text, expected text) */
Datum
mtm_apply_collation(PG_FUNCTION_ARGS)
{
	const char *expected = text_to_cstring(PG_GETARG_TEXT_PP(1));
	const char *behavior;
	const char *found;
	Oid			collation;

	if (!mtm_am_applier)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("mtm.apply_collation() can only be called by replication"),
				 errhint("Use mtm.adopt_collations().")));

	/* initdb creates different collations on different machines, and a temporary table may be the only user */
	found = mtm_match_value("SELECT to_regcollation($1)::oid", text_to_cstring(PG_GETARG_TEXT_PP(0)));
	if (found == NULL)
		PG_RETURN_VOID();
	collation = atooid(found);
	behavior = indexed_behavior(collation);
	if (behavior != NULL)
		lock_out_writers(mtm_collation_tables(list_make1_oid(collation)));
	else
		behavior = mtm_collation_behavior(collation);
	set_expected(collation, behavior, expected);
	mtm_match_request_check();
	PG_RETURN_VOID();
}

/* A writer would not find such a row, and could insert its key again */
static void
check_partitions(List *tables)
{
	ListCell   *lc;

	foreach(lc, tables)
	{
		if (mtm_has_misplaced_row(lfirst_oid(lc)))
			ereport(ERROR,
					(errcode(ERRCODE_CHECK_VIOLATION),
					 errmsg("partition \"%s\" has rows that belong in another partition under the collations of node %d",
							get_rel_name(lfirst_oid(lc)), mtm_my_id()),
					 errhint("Run \"mtm cluster verify\" to list the rows.  Delete them, retry, and insert them again; "
							 "or pass force => true and move them afterwards.")));
	}
}

/* adopt_collations(force bool) */
Datum
mtm_adopt_collations(PG_FUNCTION_ARGS)
{
	List	   *collations;
	ListCell   *lc;

	mtm_match_check_caller();
	mtm_require_writable();
	if (mtm_collations_changed() != NIL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the indexes of node %d were not built with its current collations", mtm_my_id()),
				 errhint("Finish any prepared transactions, and restart this node.")));

	/* where nothing deviates, the purpose is to overrule other nodes that expect their own behavior */
	collations = mtm_collations_deviating();
	if (collations == NIL)
		collations = mtm_match_oids("SELECT collid FROM " MTM_LISTED_COLLATIONS " l");

	/* before locking, since the scan can take long and would hold up replication */
	if (!PG_GETARG_BOOL(0))
		check_partitions(mtm_collation_tables(collations));

	mtm_ddl_fence_tables(mtm_collation_tables(collations));
	lock_out_writers(mtm_collation_tables(collations));
	foreach(lc, collations)
	{
		const char *behavior = indexed_behavior(lfirst_oid(lc));

		set_expected(lfirst_oid(lc), behavior, behavior);
	}
	mtm_collations_announce(collations);
	/* it would miss a table that concurrent DDL creates */
	mtm_key_set_add_ddl(mtm_txn_seen_now());
	mtm_match_request_check();
	PG_RETURN_VOID();
}
