/*-------------------------------------------------------------------------
 *
 * publisher.c
 *		Asks the publisher about a subscription's slot, for monitoring.
 *
 * Only the publisher knows the lag and the retained WAL.  The apply workers of all nodes ask it, including those that are
 * waiting.  Each node can therefore report the figures, and a node that could not take over is noticed before it has to.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "commands/dbcommands.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

#include "subscription_private.h"

PG_FUNCTION_INFO_V1(mtm_get_subscriptions);

/* Each check opens a connection.  It is repeated sooner while the slot is not in use. */
#define CHECK_MS		30000
#define RECHECK_MS		5000

/* A failover alone can cause fewer */
#define REPEATED_FAILURES	3

typedef struct Reports
{
	slock_t		mutex;
	MtmSubscriptionReport items[FLEXIBLE_ARRAY_MEMBER];
} Reports;

static Reports *reports = NULL;

static void
init_memory(void *memory)
{
	reports = memory;
	SpinLockInit(&reports->mutex);
}

void
mtm_subscription_init(void)
{
	mtm_shared_area_add("multimaster subscriptions",
						sizeof(Reports) + sizeof(MtmSubscriptionReport) * max_logical_replication_workers, 0, init_memory);
	mtm_origins_init();
}

List *
mtm_publisher_ask(WalReceiverConn *conn, const char *query, int n_columns)
{
	static const Oid types[] = {TEXTOID, TEXTOID, TEXTOID};
	WalRcvExecResult *result;
	List	   *row = NIL;

	Assert(n_columns <= lengthof(types));
	result = walrcv_exec(conn, query, n_columns, types);
	if (result->status == WALRCV_OK_TUPLES)
	{
		TupleTableSlot *slot = MakeSingleTupleTableSlot(result->tupledesc, &TTSOpsMinimalTuple);
		const bool	found = tuplestore_gettupleslot(result->tuplestore, true, false, slot);

		for (int i = 0; found && i < n_columns; i++)
		{
			bool		isnull;
			const Datum value = slot_getattr(slot, i + 1, &isnull);

			row = lappend(row, isnull ? pstrdup("") : TextDatumGetCString(value));
		}
		ExecDropSingleTupleTableSlot(slot);
	}
	else
		ereport(LOG, (errmsg("could not read the replication slots of the publisher: %s", result->err)));
	walrcv_clear_result(result);
	return row;
}

/* Replaces the subscription's last report, or else the oldest.  Reports outlive their workers, which exit at each error. */
static void
publish(MtmSubscriptionReport *report)
{
	MtmSubscriptionReport *place = reports->items;

	SpinLockAcquire(&reports->mutex);
	for (int i = 1; i < max_logical_replication_workers && place->subscription != report->subscription; i++)
	{
		if (reports->items[i].subscription == report->subscription || reports->items[i].checked_at < place->checked_at)
			place = &reports->items[i];
	}
	if (place->subscription == report->subscription)
	{
		report->failed_at = place->failed_at;
		report->failures = place->failures;
		memcpy(report->has_lost, place->has_lost, sizeof(report->has_lost));
	}
	*place = *report;
	SpinLockRelease(&reports->mutex);
}

void
mtm_publisher_check(const WalReceiverFunctionsType *library, bool must_use_password)
{
	static TimestampTz due = 0;
	MemoryContext context = CurrentMemoryContext;
	MtmSubscriptionReport report = {.subscription = MySubscription->oid};
	WalReceiverConn *conn;
	char	   *error;

	if (mtm_steady_time() < due || !mtm_serves())
		return;
	StartTransactionCommand();
	conn = (library->walrcv_connect) (MySubscription->conninfo, MTM_CONNECT_LOGICAL(must_use_password), "subscription check", &error);
	if (conn != NULL)
	{
		List	   *row;

		/* the publisher may be a cluster, whose positions are no measure of bytes */
		(void) mtm_publisher_ask(conn, "SELECT set_config(name, 'off', false) FROM pg_catalog.pg_settings WHERE name = 'multimaster.cluster_positions'", 1);
		row = mtm_publisher_ask(conn, psprintf("SELECT active::text, (e - confirmed_flush_lsn)::text, (e - restart_lsn)::text"
											   " FROM pg_catalog.pg_replication_slots, (SELECT CASE WHEN pg_is_in_recovery()"
											   "  THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END) wal (e)"
											   " WHERE slot_name = %s AND restart_lsn IS NOT NULL",
											   quote_literal_cstr(MySubscription->slotname)), 3);

		if (row != NIL)
		{
			report.slot_found = true;
			report.streaming = strcmp(linitial(row), "true") == 0;
			report.lag_bytes = strtoi64(lsecond(row), NULL, 10);
			report.retained_bytes = strtoi64(lthird(row), NULL, 10);
		}
		walrcv_disconnect(conn);
	}
	else
		ereport(LOG, (errmsg("could not connect to the publisher of subscription \"%s\": %s", MySubscription->name, error)));
	namestrcpy(&report.name, MySubscription->name);
	namestrcpy(&report.database, get_database_name(MyDatabaseId));
	report.node = mtm_progress_node(MySubscription->name);
	report.checked_at = GetCurrentTimestamp();
	publish(&report);
	CommitTransactionCommand();
	MemoryContextSwitchTo(context);
	due = TimestampTzPlusMilliseconds(mtm_steady_time(), report.streaming ? CHECK_MS : RECHECK_MS);
}

/* Should a worker that exited then have been restarted by now? */
static bool
is_long_ago(TimestampTz then, TimestampTz now)
{
	return now > TimestampTzPlusMilliseconds(then, 2 * (int64) wal_retrieve_retry_interval + RECHECK_MS);
}

void
mtm_publisher_note_exit(int code, Datum arg)
{
	const TimestampTz now = mtm_steady_time();

	SpinLockAcquire(&reports->mutex);
	for (MtmSubscriptionReport *report = reports->items; report < reports->items + max_logical_replication_workers; report++)
	{
		if (report->subscription != MyLogicalRepWorker->subid)
			continue;
		if (!am_tablesync_worker())
			report->exited_at = now;
		report->has_lost[am_tablesync_worker()] = mtm_subscription_locks_tables;
		if (code != 0)
		{
			report->failures = is_long_ago(report->failed_at, now) ? 1 : Min(report->failures + 1, REPEATED_FAILURES);
			report->failed_at = now;
		}
	}
	SpinLockRelease(&reports->mutex);
}

void
mtm_publisher_forget(Oid subscription)
{
	if (reports == NULL)
		return;
	SpinLockAcquire(&reports->mutex);
	for (int i = 0; i < max_logical_replication_workers; i++)
	{
		if (reports->items[i].subscription == subscription)
			reports->items[i] = (MtmSubscriptionReport) {0};
	}
	SpinLockRelease(&reports->mutex);
}

List *
mtm_subscription_reports(void)
{
	const TimestampTz now = mtm_steady_time();
	List	   *result = NIL;

	for (int i = 0; reports != NULL && i < max_logical_replication_workers; i++)
	{
		MtmSubscriptionReport *report = palloc(sizeof(*report));

		SpinLockAcquire(&reports->mutex);
		*report = reports->items[i];
		SpinLockRelease(&reports->mutex);
		report->has_stopped = report->exited_at != 0 && is_long_ago(report->exited_at, now);
		report->keeps_failing = report->failures == REPEATED_FAILURES && !is_long_ago(report->failed_at, now);
		if (OidIsValid(report->subscription))
			result = lappend(result, report);
	}
	return result;
}

/* For the view mtm.subscriptions */
Datum
mtm_get_subscriptions(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_subscription_reports())
	{
		const MtmSubscriptionReport *report = lfirst(lc);

		mtm_row_set(&row, "subid", ObjectIdGetDatum(report->subscription));
		mtm_row_set(&row, "checked_at", TimestampTzGetDatum(report->checked_at));
		if (report->node != 0)
			mtm_row_int(&row, "node", report->node);
		if (report->slot_found)
		{
			mtm_row_bool(&row, "streaming", report->streaming);
			mtm_row_bigint(&row, "lag_bytes", report->lag_bytes);
			mtm_row_bigint(&row, "retained_bytes", report->retained_bytes);
		}
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
