/*-------------------------------------------------------------------------
 *
 * catalogs.c
 *		Replicates the rows of pg_subscription and pg_subscription_rel (S1), and users' replication origins (S8).
 *
 * Each row is sent as a statement record, with the text of its columns as settings.  Tables and the owner are sent by name.
 * A record without columns removes the row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/catalog.h"
#include "catalog/dependency.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_replication_origin.h"
#include "funcapi.h"
#include "nodes/makefuncs.h"
#include "pgstat.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "subscription_private.h"

static bool
is_changed(HeapTuple tuple)
{
	return TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
}

List *
mtm_subscription_tables(Oid subscription, bool only_changed)
{
	Relation	catalog = table_open(SubscriptionRelRelationId, AccessShareLock);
	List	   *tables = NIL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_subscription_rel_srsubid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(subscription));
	scan = systable_beginscan(catalog, InvalidOid, false, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		if (!only_changed || is_changed(tuple))
			tables = lappend_oid(tables, ((Form_pg_subscription_rel) GETSTRUCT(tuple))->srrelid);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return tables;
}

static char *
origin_name(Oid subscription, Oid table)
{
	return OidIsValid(table) ? psprintf("pg_%u_%u", subscription, table) : psprintf("pg_%u", subscription);
}

RepOriginId
mtm_subscription_origin(Oid subscription, Oid table)
{
	const char *name = origin_name(subscription, table);
	const RepOriginId origin = replorigin_by_name(name, true);

	return origin != InvalidRepOriginId ? origin : replorigin_create(name);
}

/* ---- recording ---- */

/* tuple is NULL if the row was removed */
static void
record(List *fields, Oid catalog_id, HeapTuple tuple)
{
	Relation	catalog = table_open(catalog_id, AccessShareLock);
	TupleDesc	desc = RelationGetDescr(catalog);
	StringInfoData change;

	for (int i = 0; tuple != NULL && i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);
		bool		isnull;
		const Datum value = heap_getattr(tuple, i + 1, desc, &isnull);
		Oid			output;
		bool		is_varlena;

		if (isnull || column->atttypid == OIDOID)
			continue;
		getTypeOutputInfo(column->atttypid, &output, &is_varlena);
		fields = mtm_add_setting(fields, NameStr(column->attname), OidOutputFunctionCall(output, value));
	}
	mtm_writeset_note_ddl();
	mtm_writeset_note_more_than_rows();
	initStringInfo(&change);
	mtm_encode_with_settings(&change, "", MTM_SUBSCRIPTION_QUERY, fields);
	mtm_writeset_append(&change);
	table_close(catalog, AccessShareLock);
}

static void
record_table(Oid subscription, const char *name, Oid table)
{
	List	   *fields = mtm_add_setting(NIL, "subscription", name);
	const char *schema;
	const char *table_name;
	uint64		key;

	/* the lock and the key keep the name valid until the other nodes have looked it up */
	LockRelationOid(table, AccessShareLock);
	table_name = get_rel_name(table);
	if (table_name == NULL)
		return;
	schema = get_namespace_name(get_rel_namespace(table));
	key = mtm_relation_key(schema, table_name);
	(void) mtm_key_set_add(key, table, key, CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL, MTM_KEY_LOCK);
	record(mtm_add_setting(mtm_add_setting(fields, "schema", schema), "table", table_name), SubscriptionRelRelationId,
		   SearchSysCacheCopy2(SUBSCRIPTIONRELMAP, ObjectIdGetDatum(table), ObjectIdGetDatum(subscription)));
}

void
mtm_subscription_record(Oid subscription, const char *former_name, const List *former_tables)
{
	List	   *fields = mtm_add_setting(NIL, "subscription", former_name);
	Form_pg_subscription form;
	HeapTuple	tuple;
	ListCell   *lc;

	mtm_writeset_begin();
	CommandCounterIncrement();
	tuple = SearchSysCacheCopy1(SUBSCRIPTIONOID, ObjectIdGetDatum(subscription));
	if (tuple == NULL)
	{
		record(fields, SubscriptionRelationId, NULL);
		return;
	}
	form = (Form_pg_subscription) GETSTRUCT(tuple);
	if (is_changed(tuple))
	{
		/* REASSIGN OWNED changes this row too */
		mtm_key_set_add_no_ddl();
		record(mtm_add_setting(fields, "owner", GetUserNameFromId(form->subowner, false)), SubscriptionRelationId, tuple);
	}
	foreach(lc, mtm_subscription_tables(subscription, true))
		record_table(subscription, NameStr(form->subname), lfirst_oid(lc));
	foreach(lc, former_tables)
	{
		if (!SearchSysCacheExists2(SUBSCRIPTIONRELMAP, ObjectIdGetDatum(lfirst_oid(lc)), ObjectIdGetDatum(subscription)))
			record_table(subscription, NameStr(form->subname), lfirst_oid(lc));
	}
}

/* An applier must neither fail nor wait here.  So a local origin of that name stays, and the lock passes that of a local drop. */
void
mtm_origin_store(Oid id, const char *name, bool shared)
{
	Relation	catalog = table_open(ReplicationOriginRelationId, AccessShareLock);
	Datum		values[] = {ObjectIdGetDatum(id), name != NULL ? CStringGetTextDatum(name) : 0};
	HeapTuple	old = SearchSysCacheCopy1(REPLORIGIDENT, values[0]);

	if (old != NULL)
		CatalogTupleDelete(catalog, &old->t_self);
	CommandCounterIncrement();
	if (name != NULL && replorigin_by_name(name, true) == InvalidRepOriginId)
		CatalogTupleInsert(catalog, heap_form_tuple(RelationGetDescr(catalog), values, (bool[]) {false, false}));
	table_close(catalog, AccessShareLock);
	if (shared)
		record(mtm_add_setting(name != NULL ? mtm_add_setting(NIL, "name", name) : NIL, "origin", psprintf("%u", id)), ReplicationOriginRelationId, NULL);
}

/* ---- replay ---- */

static char *
field(const MtmChange *change, const char *name)
{
	for (int i = 0; i < change->n_settings; i++)
	{
		if (strcmp(change->setting_name[i], name) == 0)
			return pstrdup(change->setting_value[i]);
	}
	return NULL;
}

/* oids has the values of the columns of that type, in their order */
static void
store(Relation catalog, HeapTuple old, const MtmChange *change, const List *oids)
{
	TupleDesc	desc = RelationGetDescr(catalog);
	char	  **values = palloc(sizeof(char *) * desc->natts);
	int			n_oids = 0;
	HeapTuple	tuple;

	for (int i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute column = TupleDescAttr(desc, i);

		if (column->atttypid == OIDOID && n_oids < list_length(oids))
			values[i] = psprintf("%u", list_nth_oid(oids, n_oids++));
		else
			values[i] = field(change, NameStr(column->attname));
		if (values[i] == NULL && column->attnotnull)
			elog(ERROR, "the state of a subscription lacks column \"%s\"", NameStr(column->attname));
	}
	tuple = BuildTupleFromCStrings(TupleDescGetAttInMetadata(desc), values);
	if (old != NULL)
		CatalogTupleUpdate(catalog, &old->t_self, tuple);
	else
		CatalogTupleInsert(catalog, tuple);
}

static void
remove_worker(Oid subscription, Oid table)
{
	logicalrep_worker_stop(subscription, table);
	replorigin_drop_by_name(origin_name(subscription, table), true, false);
}

static void
replay_table(Oid subscription, const MtmChange *change)
{
	const Oid	table = RangeVarGetRelid(makeRangeVar(field(change, "schema"), field(change, "table"), -1), AccessShareLock, false);
	const char *state = field(change, "srsubstate");
	Relation	catalog;

	/* this node may have begun the copy */
	if (state == NULL || state[0] == SUBREL_STATE_READY)
		remove_worker(subscription, table);
	catalog = table_open(SubscriptionRelRelationId, RowExclusiveLock);
	if (state == NULL)
		RemoveSubscriptionRel(subscription, table);
	else
		store(catalog, SearchSysCacheCopy2(SUBSCRIPTIONRELMAP, ObjectIdGetDatum(table), ObjectIdGetDatum(subscription)),
			  change, list_make2_oid(subscription, table));
	table_close(catalog, NoLock);
}

static void
replay_definition(Oid subscription, const MtmChange *change)
{
	Relation	catalog = table_open(SubscriptionRelationId, RowExclusiveLock);
	HeapTuple	old = SearchSysCacheCopy1(SUBSCRIPTIONOID, ObjectIdGetDatum(subscription));
	const Oid	owner = get_role_oid(field(change, "owner"), false);

	if (old == NULL)
	{
		subscription = GetNewOidWithIndex(catalog, SubscriptionObjectIndexId, Anum_pg_subscription_oid);
		(void) mtm_subscription_origin(subscription, InvalidOid);
		pgstat_create_subscription(subscription);
	}
	store(catalog, old, change, list_make3_oid(subscription, MyDatabaseId, owner));
	changeDependencyOnOwner(SubscriptionRelationId, subscription, owner);
	table_close(catalog, NoLock);
	ApplyLauncherWakeupAtCommit();
	mtm_subscription_wake_at_commit(subscription);
}

static void
replay_drop(Oid subscription)
{
	Relation	catalog = table_open(SubscriptionRelationId, RowExclusiveLock);
	List	   *workers = lcons_oid(InvalidOid, mtm_subscription_tables(subscription, false));
	HeapTuple	tuple;
	ListCell   *lc;

	/* running workers may hold the lock, which then keeps new ones from starting */
	foreach(lc, workers)
		logicalrep_worker_stop(subscription, lfirst_oid(lc));
	LockSharedObject(SubscriptionRelationId, subscription, 0, AccessExclusiveLock);
	foreach(lc, workers)
		remove_worker(subscription, lfirst_oid(lc));
	tuple = SearchSysCacheCopy1(SUBSCRIPTIONOID, ObjectIdGetDatum(subscription));
	if (tuple == NULL)
		elog(ERROR, "cache lookup failed for subscription %u", subscription);
	CatalogTupleDelete(catalog, &tuple->t_self);
	RemoveSubscriptionRel(subscription, InvalidOid);
	deleteSharedDependencyRecordsFor(SubscriptionRelationId, subscription, 0);
	pgstat_drop_subscription(subscription);
	mtm_publisher_forget(subscription);
	table_close(catalog, NoLock);
}

void
mtm_subscription_replay(const MtmChange *change)
{
	const char *origin = field(change, "origin");
	const Oid	subscription = origin != NULL ? InvalidOid : get_subscription_oid(field(change, "subscription"), true);

	if (origin != NULL)
		mtm_origin_store(atooid(origin), field(change, "name"), false);
	/* Earlier releases let a single node keep a subscription in a database that was otherwise empty, so it may be missing */
	else if (field(change, "owner") != NULL)
		replay_definition(subscription, change);
	else if (OidIsValid(subscription) && field(change, "table") != NULL)
		replay_table(subscription, change);
	else if (OidIsValid(subscription))
		replay_drop(subscription);
	CommandCounterIncrement();
}
