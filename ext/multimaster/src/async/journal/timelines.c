/*-------------------------------------------------------------------------
 *
 * timelines.c
 *		The other nodes' timelines, in mtm.timelines and in answers of mtm.read_journal().
 *
 * Both use one encoding, in network byte order: a version and the node's id (1 byte each), the
 * numbers of skipped and of listed runs (4 bytes each), and the four fields of each run.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/indexing.h"
#include "libpq/pqformat.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"

#include "base/compat/relation.h"
#include "journal.h"

#define TIMELINES_NODE		1
#define TIMELINES_RUNS		2
#define TIMELINES_COLUMNS	2

#define TIMELINE_VERSION	1
#define RUN_BYTES			32

void
mtm_timeline_encode(StringInfo out, int node, const struct timeline *timeline)
{
	struct timeline recent = timeline_since(timeline, mtm_horizon());

	Assert(recent.n > 0);
	pq_sendint8(out, TIMELINE_VERSION);
	pq_sendint8(out, node);
	pq_sendint32(out, recent.skipped);
	pq_sendint32(out, recent.n);
	for (int i = 0; i < recent.n; i++)
	{
		pq_sendint64(out, recent.run[i].started);
		pq_sendint64(out, recent.run[i].first);
		pq_sendint64(out, recent.run[i].lsn);
		pq_sendint64(out, recent.run[i].promised);
	}
}

void
mtm_timelines_decode(const char *data, int len, struct timeline *timelines)
{
	StringInfoData in = {.data = unconstify(char *, data),.len = len};

	while (in.cursor < in.len)
	{
		int			version = pq_getmsgbyte(&in);
		int			node = pq_getmsgbyte(&in);
		int			skipped = (int) pq_getmsgint(&in, 4);
		int			n = (int) pq_getmsgint(&in, 4);
		struct timeline_run *run;

		if (version != TIMELINE_VERSION || node < 1 || node > MTM_MAX_NODES ||
			n < 1 || n > (in.len - in.cursor) / RUN_BYTES || skipped < 0 || skipped > PG_INT32_MAX - n)
			ereport(ERROR,
					(errcode(ERRCODE_DATA_CORRUPTED),
					 errmsg("invalid timeline of version %d for node %d", version, node),
					 errhint("Install the same release of multimaster as on the other nodes.")));
		run = palloc(sizeof(struct timeline_run) * n);
		for (int i = 0; i < n; i++)
		{
			run[i].started = pq_getmsgint64(&in);
			run[i].first = pq_getmsgint64(&in);
			run[i].lsn = pq_getmsgint64(&in);
			run[i].promised = pq_getmsgint64(&in);
		}
		timelines[node] = (struct timeline) {skipped, n, run};
	}
}

void
mtm_timelines_read(StringInfo out, Snapshot snapshot)
{
	Oid			relid = mtm_own_table_oid("timelines", true);
	Relation	rel;
	SysScanDesc scan;
	HeapTuple	tuple;

	if (!OidIsValid(relid))
		return;
	rel = table_open(relid, AccessShareLock);
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, snapshot, 0, NULL);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		bool		isnull;
		bytea	   *runs = DatumGetByteaPP(heap_getattr(tuple, TIMELINES_RUNS, RelationGetDescr(rel), &isnull));

		appendBinaryStringInfo(out, VARDATA_ANY(runs), VARSIZE_ANY_EXHDR(runs));
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

void
mtm_timeline_store(int node, const struct timeline *timeline)
{
	Oid			relid = mtm_own_table_oid("timelines", true);
	Datum		values[TIMELINES_COLUMNS];
	bool		nulls[TIMELINES_COLUMNS] = {false};
	StringInfoData runs;
	Relation	rel;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	old;
	HeapTuple	tuple;

	Assert(node != mtm_shared->my_id);
	if (!OidIsValid(relid))
		return;
	pq_begintypsend(&runs);
	mtm_timeline_encode(&runs, node, timeline);
	values[TIMELINES_NODE - 1] = Int16GetDatum(node);
	values[TIMELINES_RUNS - 1] = PointerGetDatum(pq_endtypsend(&runs));

	rel = table_open(relid, RowExclusiveLock);
	PushActiveSnapshot(GetLatestSnapshot());
	tuple = heap_form_tuple(RelationGetDescr(rel), values, nulls);
	ScanKeyInit(&key, TIMELINES_NODE, BTEqualStrategyNumber, F_INT2EQ, Int16GetDatum(node));
	scan = systable_beginscan(rel, mtm_primary_key_index(rel), true, GetActiveSnapshot(), 1, &key);
	old = systable_getnext(scan);
	if (HeapTupleIsValid(old))
		CatalogTupleUpdate(rel, &old->t_self, tuple);
	else
		CatalogTupleInsert(rel, tuple);
	systable_endscan(scan);
	PopActiveSnapshot();
	table_close(rel, NoLock);
	CommandCounterIncrement();
}
