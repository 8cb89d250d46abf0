/*-------------------------------------------------------------------------
 *
 * progress.c
 *		The replicated rows that say who runs a subscription, and how far it has come (S3, S5).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "executor/spi.h"
#include "replication/slot.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/pg_lsn.h"
#include "utils/snapmgr.h"
#include "utils/varlena.h"

#include "base/compat/locks.h"
#include "subscription_private.h"

#define PROGRESS	"mtm.subscription_progress"
#define COPIES		"mtm.subscription_copies"
#define SLOT_PREFIX	"mtm_" INT64_FORMAT "_sync_"

/* Every query has these parameters, as $1 to $5, and uses those that it needs */
typedef struct Parameters
{
	int64		id;
	int64		number;
	XLogRecPtr	lsn;
	const char *name;
	const char *other_name;
} Parameters;

/*
 * Runs a query, which is prepared on first use.  Returns false if it has found no row.  Otherwise, result receives the
 * columns of the first, which must be of type bigint or pg_lsn and not null.
 */
static bool
run(SPIPlanPtr *plan, const char *query, Parameters p, int64 *result)
{
	Oid			types[] = {INT8OID, INT8OID, PG_LSNOID, TEXTOID, TEXTOID};
	Datum		values[] = {
		Int64GetDatum(p.id), Int64GetDatum(p.number), LSNGetDatum(p.lsn),
		CStringGetTextDatum(p.name != NULL ? p.name : ""), CStringGetTextDatum(p.other_name != NULL ? p.other_name : "")
	};
	MtmOwnRights rights;
	bool		found;
	bool		isnull;

	mtm_own_rights_begin(&rights);
	PushActiveSnapshot(GetLatestSnapshot());
	SPI_connect();
	if (*plan == NULL)
	{
		*plan = SPI_prepare(query, lengthof(types), types);
		SPI_keepplan(*plan);
	}
	if (SPI_execute_plan(*plan, values, NULL, false, 0) < 0)
		elog(ERROR, "could not execute \"%s\"", query);
	found = SPI_processed > 0;
	for (int i = 0; found && result != NULL && i < SPI_tuptable->tupdesc->natts; i++)
		result[i] = DatumGetInt64(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, i + 1, &isnull));
	SPI_finish();
	PopActiveSnapshot();
	mtm_own_rights_end(&rights);
	return found;
}

static char *
table_name(Oid table)
{
	const char *name = get_rel_name(table);

	return name != NULL ? psprintf("%s.%s", quote_literal_cstr(get_namespace_name(get_rel_namespace(table))), quote_literal_cstr(name)) : NULL;
}

Oid
mtm_progress_table(void)
{
	return get_relname_relid("subscription_progress", get_namespace_oid(MTM_EXTENSION_SCHEMA, true));
}

/* Statements write the table too, but lock it exclusively (S4) */
bool
mtm_subscription_is_applying(void)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, mtm_progress_table());
	return mtm_lock_held_by_me(&tag, RowExclusiveLock) && !mtm_lock_held_by_me(&tag, ExclusiveLock);
}

int64
mtm_progress_id(const char *name)
{
	static SPIPlanPtr plan;
	int64		id = 0;

	(void) run(&plan, "SELECT id FROM " PROGRESS " WHERE name = $4", (Parameters) {.name = name}, &id);
	return id;
}

int
mtm_progress_node(const char *name)
{
	static SPIPlanPtr plan;
	int64		node = 0;

	(void) run(&plan, "SELECT node::int8 FROM " PROGRESS " WHERE name = $4", (Parameters) {.name = name}, &node);
	return (int) node;
}

/* ---- for statements ---- */

void
mtm_progress_adopt(Oid subscription, const char *name)
{
	static SPIPlanPtr plan;
	Parameters	p = {.name = name,.lsn = replorigin_get_progress(mtm_subscription_origin(subscription, InvalidOid), true)};

	/* the ID is part of slot names, and a publisher may serve several clusters */
	if (!pg_strong_random(&p.id, sizeof(p.id)))
		elog(ERROR, "could not generate the ID of a subscription");
	p.id = (p.id & PG_INT64_MAX) | 1;
	(void) run(&plan, "INSERT INTO " PROGRESS " AS p (id, name, lsn) VALUES ($1, $4, $3)"
			   " ON CONFLICT (name) DO UPDATE SET lsn = greatest(p.lsn, $3)", p, NULL);
}

void
mtm_progress_rename(const char *from, const char *to)
{
	static SPIPlanPtr plan;

	(void) run(&plan, "UPDATE " PROGRESS " SET name = $5 WHERE name = $4", (Parameters) {.name = from,.other_name = to}, NULL);
}

void
mtm_progress_remove(const char *name)
{
	static SPIPlanPtr plan;

	(void) run(&plan, "WITH p AS (DELETE FROM " PROGRESS " WHERE name = $4 RETURNING id) DELETE FROM " COPIES " WHERE id IN (TABLE p)",
			   (Parameters) {.name = name}, NULL);
}

void
mtm_progress_remove_copy(int64 id, Oid table)
{
	static SPIPlanPtr plan;

	(void) run(&plan, "DELETE FROM " COPIES " WHERE id = $1 AND relation = $4", (Parameters) {.id = id,.name = table_name(table)}, NULL);
}

void
mtm_subscriptions_leave(void)
{
	static SPIPlanPtr plan;
	int64		row[2] = {0};

	while (OidIsValid(mtm_progress_table()) &&
		   run(&plan, "SELECT s.oid::int8, lsn FROM " PROGRESS " JOIN pg_subscription s ON subname = name AND subdbid::int8 = $1",
			   (Parameters) {.id = MyDatabaseId}, row))
	{
		const Oid	subscription = (Oid) row[0];
		const char *name = get_subscription_name(subscription, false);

		LockSharedObject(SubscriptionRelationId, subscription, 0, AccessExclusiveLock);
		logicalrep_worker_stop(subscription, InvalidOid);
		DisableSubscription(subscription);
		replorigin_advance(mtm_subscription_origin(subscription, InvalidOid), (XLogRecPtr) row[1], InvalidXLogRecPtr, false, true);
		mtm_progress_remove(name);
		mtm_publisher_forget(subscription);
		ereport(WARNING,
				(errmsg("subscription \"%s\" has been disabled, because the cluster may still be using its slot", name),
				 errhint("Enable it only if this server replaces the cluster.")));
	}
}

/* ---- for workers ---- */

static void
claim_copy(MtmSubscriptionClaim *claim, Oid table, bool resumes)
{
	static SPIPlanPtr begin;
	static SPIPlanPtr resume;
	const Parameters p = {.id = claim->id,.number = claim->copy,.name = table_name(table)};
	int64		row[2] = {claim->copy, InvalidXLogRecPtr};

	if (!resumes)
	{
		mtm_progress_remove_copy(claim->id, table);
		(void) run(&begin, "INSERT INTO " COPIES " VALUES ($1, $2, $4, $3)", p, NULL);
	}
	else if (!run(&resume, "SELECT number, lsn FROM " COPIES " WHERE id = $1 AND relation = $4", p, row))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot resume the initial synchronization of table \"%s\"", get_rel_name(table)),
				 errdetail("It began under another name of the table, or before this database was replicated."),
				 errhint("Remove the table from the subscription, truncate it, and add it again.")));
	claim->copy = row[0];
	claim->position = (XLogRecPtr) row[1];
}

bool
mtm_progress_claim(MtmSubscriptionClaim *claim, const char *name, Oid table, bool resumes_copy)
{
	static SPIPlanPtr take;
	static SPIPlanPtr join;
	const Parameters p = {.number = mtm_my_id(),.name = name};
	int64		row[4] = {0};
	bool		found;

	/* the term stays on the same node, so that running copies survive a restart of the apply worker */
	if (!OidIsValid(table))
		found = run(&take, "UPDATE " PROGRESS " SET term = term + (node <> $2)::int, node = $2 WHERE name = $4"
					" RETURNING id, term, 0::int8, lsn", p, row);
	else
		found = run(&join, "UPDATE " PROGRESS " SET copies = copies + 1 WHERE name = $4 AND node = $2"
					" RETURNING id, term, copies, lsn", p, row);
	*claim = (MtmSubscriptionClaim) {row[0], row[1], row[2], (XLogRecPtr) row[3]};
	if (found && OidIsValid(table))
		claim_copy(claim, table, resumes_copy);
	return found;
}

bool
mtm_progress_advance(const MtmSubscriptionClaim *claim, XLogRecPtr position)
{
	static SPIPlanPtr progress;
	static SPIPlanPtr copy;

	Assert(claim->id != 0);
	return run(&progress, "UPDATE " PROGRESS " SET lsn = greatest(lsn, $3) WHERE id = $1 AND term = $2",
			   (Parameters) {claim->id, claim->term, claim->copy == 0 ? position : InvalidXLogRecPtr}, NULL) &&
		(claim->copy == 0 ||
		 run(&copy, "UPDATE " COPIES " SET lsn = greatest(lsn, $3) WHERE id = $1 AND number = $2",
			 (Parameters) {claim->id, claim->copy, position}, NULL));
}

char *
mtm_copy_slot_name(const MtmSubscriptionClaim *claim)
{
	Assert(claim->copy != 0);
	return psprintf(SLOT_PREFIX INT64_FORMAT, claim->id, claim->copy);
}

void
mtm_drop_unused_copy_slots(WalReceiverConn *conn, int64 id)
{
	static SPIPlanPtr plan;
	const char *prefix = psprintf(SLOT_PREFIX, id);
	List	   *row = mtm_publisher_ask(conn, psprintf("SELECT coalesce(string_agg(slot_name::text, ','), '')"
													   " FROM pg_catalog.pg_replication_slots WHERE slot_name ~ '^%s[0-9]+$'", prefix), 1);
	List	   *slots;
	ListCell   *lc;

	if (row == NIL || !SplitIdentifierString(linitial(row), ',', &slots))
		return;
	foreach(lc, slots)
	{
		char	   *slot = lfirst(lc);

		if (strncmp(slot, prefix, strlen(prefix)) == 0 &&
			!run(&plan, "SELECT FROM " PROGRESS " WHERE id = $1 AND copies < $2 UNION ALL SELECT FROM " COPIES " WHERE id = $1 AND number = $2",
				 (Parameters) {id, strtoi64(slot + strlen(prefix), NULL, 10)}, NULL))
			ReplicationSlotDropAtPubNode(conn, slot, true);
	}
}
