/*-------------------------------------------------------------------------
 *
 * state.c
 *		Begins and ends a major upgrade, and tells whether one is in progress.
 *
 * The table mtm.major_upgrade has a row during an upgrade.  A replicated statement changes it on
 * all nodes, so it is ordered with DDL and copied with the database.  Shared memory mirrors it
 * for the consensus worker and for sessions in other databases.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/peer/peer.h"
#include "base/util/util.h"
#include "commands/database/database.h"
#include "commands/ddl/ddl.h"
#include "major.h"

#define MAX_MAJOR	99

PG_FUNCTION_INFO_V1(mtm_begin_major_upgrade);
PG_FUNCTION_INFO_V1(mtm_finish_major_upgrade);
PG_FUNCTION_INFO_V1(mtm_cancel_major_upgrade);
PG_FUNCTION_INFO_V1(mtm_apply_major_upgrade);

typedef struct Mirror
{
	pg_atomic_uint32 versions;	/* the old one is in the upper half */
	uint64		cluster;		/* for which the applier has loaded them */
} Mirror;

static Mirror *mirror;

/* Has this transaction, or an aborted subtransaction, written the table? */
static bool changed = false;

static void
init_area(void *memory)
{
	mirror = memory;
	pg_atomic_init_u32(&mirror->versions, 0);
}

void
mtm_major_init(void)
{
	mtm_shared_area_add("multimaster major upgrade", sizeof(Mirror), 0, init_area);
	mtm_major_rules_init();
}

MtmMajorUpgrade
mtm_major_upgrade(void)
{
	uint32		versions = mtm_my_id() != 0 ? pg_atomic_read_u32(&mirror->versions) : 0;

	return (MtmMajorUpgrade) {versions >> 16, versions & 0xffff};
}

static void
publish(MtmMajorUpgrade upgrade)
{
	pg_atomic_write_u32(&mirror->versions, (uint32) upgrade.old_version << 16 | upgrade.new_version);
}

/* ---- the table ---- */

static Oid
table_oid(void)
{
	return get_relname_relid("major_upgrade", get_namespace_oid(MTM_EXTENSION_SCHEMA, true));
}

static HeapTuple
find_row(Relation table)
{
	SysScanDesc scan = systable_beginscan(table, InvalidOid, false, SnapshotSelf, 0, NULL);
	HeapTuple	row = heap_copytuple(systable_getnext(scan));

	systable_endscan(scan);
	return row;
}

MtmMajorUpgrade
mtm_major_read(void)
{
	MtmMajorUpgrade upgrade = {0};
	Relation	table;
	HeapTuple	row;
	bool		isnull;

	if (!OidIsValid(table_oid()))
		return upgrade;
	table = table_open(table_oid(), AccessShareLock);
	row = find_row(table);
	if (row != NULL)
	{
		upgrade.old_version = DatumGetInt32(heap_getattr(row, 1, RelationGetDescr(table), &isnull));
		upgrade.new_version = DatumGetInt32(heap_getattr(row, 2, RelationGetDescr(table), &isnull));
	}
	table_close(table, AccessShareLock);
	return upgrade;
}

/* Equal versions end the upgrade */
static void
store(int old_version, int new_version)
{
	Relation	table = table_open(table_oid(), ExclusiveLock);
	HeapTuple	row = find_row(table);
	Datum		values[] = {Int32GetDatum(old_version), Int32GetDatum(new_version)};
	bool		nulls[lengthof(values)] = {false};

	changed = true;
	if (row != NULL)
		CatalogTupleDelete(table, &row->t_self);
	if (old_version != new_version)
		CatalogTupleInsert(table, heap_form_tuple(RelationGetDescr(table), values, nulls));
	table_close(table, NoLock);
	CommandCounterIncrement();
}

void
mtm_major_start(void)
{
	MemoryContext context = CurrentMemoryContext;

	/* if only the applier has restarted, we could overwrite what a session has just published */
	if (mirror->cluster == mtm_cluster_id())
		return;
	StartTransactionCommand();
	publish(mtm_major_read());
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	mirror->cluster = mtm_cluster_id();
}

void
mtm_major_state_transaction(XactEvent event)
{
	static MtmMajorUpgrade committing;

	if (!changed)
		return;
	if (event == XACT_EVENT_PRE_PREPARE)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that begins or ends a major upgrade")));
	if (event == XACT_EVENT_PRE_COMMIT)
		committing = mtm_major_read();
	else
		changed = false;
	if (event == XACT_EVENT_COMMIT)
		publish(committing);
}

/* ---- SQL functions ---- */

/* U4 */
static void
require_version(int node, int version, int old_version, int new_version)
{
	if (version != old_version && version != new_version)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d runs PostgreSQL %d, not %d", node, version, old_version),
				 version < old_version ? errhint("Upgrade it with \"mtm node upgrade\", or replace it.") :
				 errhint("Replace it with a copy of a node that runs PostgreSQL %d.", old_version)));
}

/* What a member last reported will not do, because it might be being upgraded right now */
static int
ask_version(const MtmMemberStatus *member)
{
	char	   *error;
	MtmRemote  *conn = mtm_remote_connect(member->conninfo, &error);
	int			version;

	if (conn == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("could not determine the PostgreSQL version of node %d", member->id),
				 errdetail_internal("%s", error),
				 errhint("Start that node, or remove it from the cluster.")));
	version = PQserverVersion(mtm_remote_conn(conn)) / 10000;
	mtm_remote_close(conn);
	return version;
}

static MtmMajorUpgrade
begin_change(void)
{
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to begin or end a major upgrade")));
	mtm_require_node();
	if (!mtm_capture_active())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the current database is not replicated"),
				 errhint("Connect to database \"%s\".", mtm_shared->database)));
	mtm_require_home();
	PreventCommandIfReadOnly("a major upgrade");
	mtm_require_writable();
	return mtm_major_read();
}

static void
change_everywhere(int old_version, int new_version)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];

	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		/* a referee does not interpret the log, so its version does not matter */
		if (members[id].id != 0 && !members[id].referee)
			require_version(id, id == mtm_my_id() ? PG_MAJORVERSION_NUM : ask_version(&members[id]), old_version, new_version);
	}
	mtm_agree_begin();
	mtm_ddl_record(psprintf("SELECT mtm.apply_major_upgrade(%d, %d)", old_version, new_version));
	/* U2: DDL that has already passed its check must not commit after this */
	mtm_db_keys_exclude_ddl();
	store(old_version, new_version);
	/* the next command may run on any node */
	(void) set_config_option("multimaster.commit_wait", "all", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

/* These three return false if there was nothing to do */
Datum
mtm_begin_major_upgrade(PG_FUNCTION_ARGS)
{
	int			version = PG_GETARG_INT32(0);
	MtmMajorUpgrade upgrade = begin_change();

	if (upgrade.new_version == 0)
	{
		if (version <= PG_MAJORVERSION_NUM || version > MAX_MAJOR)
			ereport(ERROR,
					(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
					 errmsg("cannot upgrade from PostgreSQL %d to %d", PG_MAJORVERSION_NUM, version),
					 errhint("Specify a later major version.")));
		/* wait for open DDL, which could not commit afterwards */
		mtm_ddl_fence_tables(NIL);
		upgrade = mtm_major_read();
	}
	if (upgrade.new_version != 0 && upgrade.new_version != version)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("an upgrade to PostgreSQL %d is already in progress", upgrade.new_version),
				 errhint("Finish or cancel it first.")));
	if (upgrade.new_version != 0)
		PG_RETURN_BOOL(false);
	change_everywhere(PG_MAJORVERSION_NUM, version);
	PG_RETURN_BOOL(true);
}

static bool
end_at(int version)
{
	if (version != 0)
		change_everywhere(version, version);
	return version != 0;
}

Datum
mtm_finish_major_upgrade(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(end_at(begin_change().new_version));
}

Datum
mtm_cancel_major_upgrade(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(end_at(begin_change().old_version));
}

/* A node of the wrong version, such as one restored from an old snapshot, stops here */
Datum
mtm_apply_major_upgrade(PG_FUNCTION_ARGS)
{
	if (!mtm_am_applier)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("mtm.apply_major_upgrade() can only be called by replication"),
				 errhint("Use \"mtm cluster upgrade\".")));
	require_version(mtm_my_id(), PG_MAJORVERSION_NUM, PG_GETARG_INT32(0), PG_GETARG_INT32(1));
	store(PG_GETARG_INT32(0), PG_GETARG_INT32(1));
	PG_RETURN_VOID();
}
