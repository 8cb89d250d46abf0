/*-------------------------------------------------------------------------
 *
 * stats.c
 *		Counters of this node, for the views mtm.stat_node and
 *		mtm.stat_conflicts.  They start at zero with the server.
 *
 * Plain counters are atomics.  Conflicts by table stand in a shared hash of
 * fixed size under conflict_lock; tables that come when it is full are counted
 * under relation 0.  Each database sees only its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/twophase.h"
#include "fmgr.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "utils/hsearch.h"

#include "base/util/util.h"
#include "databases.h"
#include "identity.h"
#include "stats.h"

#define MAX_CONFLICT_TABLES 1024

typedef struct ConflictKey
{
	MtmDatabaseId database;
	Oid			relid;			/* InvalidOid: not known */
} ConflictKey;

typedef struct ConflictEntry
{
	ConflictKey key;
	uint64		count[MTM_ABORT_REASONS];	/* conflict_lock */
} ConflictEntry;

typedef struct MtmStats
{
	pg_atomic_uint64 commits;
	pg_atomic_uint64 aborts[MTM_ABORT_REASONS];
	pg_atomic_uint64 applied_transactions;
	pg_atomic_uint64 applied_rows;
	pg_atomic_uint64 replayed;
	pg_atomic_uint64 lost;
	LWLock	   *conflict_lock;
	uint32		overflows;		/* conflict_lock */
} MtmStats;

static MtmStats *stats = NULL;
static HTAB *conflicts = NULL;

PG_FUNCTION_INFO_V1(mtm_stat_node);
PG_FUNCTION_INFO_V1(mtm_stat_conflicts);

void
mtm_stats_request(void)
{
	RequestAddinShmemSpace(MAXALIGN(sizeof(MtmStats)));
	RequestAddinShmemSpace(hash_estimate_size(MAX_CONFLICT_TABLES, sizeof(ConflictEntry)));
	RequestNamedLWLockTranche("multimaster conflicts", 1);
}

/* Called with AddinShmemInitLock held */
void
mtm_stats_startup(void)
{
	HASHCTL		ctl = {0};
	bool		found;
	int			i;

	stats = ShmemInitStruct("multimaster stats", MAXALIGN(sizeof(MtmStats)), &found);
	if (!found)
	{
		pg_atomic_init_u64(&stats->commits, 0);
		for (i = 0; i < MTM_ABORT_REASONS; i++)
			pg_atomic_init_u64(&stats->aborts[i], 0);
		pg_atomic_init_u64(&stats->applied_transactions, 0);
		pg_atomic_init_u64(&stats->applied_rows, 0);
		pg_atomic_init_u64(&stats->replayed, 0);
		pg_atomic_init_u64(&stats->lost, 0);
		stats->overflows = 0;
		stats->conflict_lock = &(GetNamedLWLockTranche("multimaster conflicts"))->lock;
	}
	ctl.keysize = sizeof(ConflictKey);
	ctl.entrysize = sizeof(ConflictEntry);
	conflicts = ShmemInitHash("multimaster conflicts", MAX_CONFLICT_TABLES, MAX_CONFLICT_TABLES,
							  &ctl, HASH_ELEM | HASH_BLOBS | HASH_FIXED_SIZE);
}

void
mtm_count_commit(void)
{
	pg_atomic_fetch_add_u64(&stats->commits, 1);
}

void
mtm_count_abort(MtmAbortReason reason)
{
	pg_atomic_fetch_add_u64(&stats->aborts[reason], 1);
}

void
mtm_count_applied(uint64 transactions, uint64 rows)
{
	pg_atomic_fetch_add_u64(&stats->applied_transactions, transactions);
	pg_atomic_fetch_add_u64(&stats->applied_rows, rows);
}

void
mtm_count_replayed(void)
{
	pg_atomic_fetch_add_u64(&stats->replayed, 1);
}

/* With conflict_lock.  The hash may stay full, so this is not done for every conflict. */
static void
purge_dropped_databases(void)
{
	HASH_SEQ_STATUS seq;
	ConflictEntry *e;

	if (stats->overflows++ % MAX_CONFLICT_TABLES != 0)
		return;
	hash_seq_init(&seq, conflicts);
	while ((e = hash_seq_search(&seq)) != NULL)
	{
		if (OidIsValid(mtm_db_oid(e->key.database)))
			continue;
		(void) hash_search(conflicts, &e->key, HASH_REMOVE, NULL);
		stats->overflows = 0;
	}
}

void
mtm_count_conflict(Oid relid, MtmAbortReason reason)
{
	ConflictKey key = {mtm_db_id(), relid};
	ConflictEntry *e;
	bool		found;

	LWLockAcquire(stats->conflict_lock, LW_EXCLUSIVE);
	if (hash_get_num_entries(conflicts) >= MAX_CONFLICT_TABLES)
		purge_dropped_databases();
	e = hash_search(conflicts, &key, HASH_ENTER_NULL, &found);
	if (e == NULL)
	{
		key.relid = InvalidOid;
		e = hash_search(conflicts, &key, HASH_FIND, &found);
	}
	else if (!found)
		memset(e->count, 0, sizeof(e->count));
	if (e != NULL)
		e->count[reason]++;
	LWLockRelease(stats->conflict_lock);
}

void
mtm_count_lost(Oid relid)
{
	pg_atomic_fetch_add_u64(&stats->lost, 1);
	mtm_count_conflict(relid, MTM_ABORT_APPLIER);
}

void
mtm_counters_read(MtmCounters *to)
{
	int			i;

	to->commits = pg_atomic_read_u64(&stats->commits);
	for (i = 0; i < MTM_ABORT_REASONS; i++)
		to->aborts[i] = pg_atomic_read_u64(&stats->aborts[i]);
	to->applied_transactions = pg_atomic_read_u64(&stats->applied_transactions);
	to->applied_rows = pg_atomic_read_u64(&stats->applied_rows);
	to->replayed = pg_atomic_read_u64(&stats->replayed);
	to->lost = pg_atomic_read_u64(&stats->lost);
}

/* What this node tells the others */
void
mtm_figures_read(struct wire_figures *to)
{
	MtmCounters c;

	mtm_counters_read(&c);
	to->commits = c.commits;
	to->conflicts = c.aborts[MTM_ABORT_CERTIFICATION] + c.aborts[MTM_ABORT_TOO_OLD] +
		c.aborts[MTM_ABORT_APPLIER] + c.lost;
	to->commit_us = mtm_latency_sum_us(MTM_PHASE_TOTAL);
	to->max_prepared = max_prepared_xacts;
}

Datum
mtm_stat_node(PG_FUNCTION_ARGS)
{
	static const char *const columns[MTM_ABORT_REASONS] = {
		[MTM_ABORT_CERTIFICATION] = "aborts_certification",
		[MTM_ABORT_TOO_OLD] = "aborts_too_old",
		[MTM_ABORT_APPLIER] = "aborts_applier",
		[MTM_ABORT_REFUSED] = "aborts_refused",
		[MTM_ABORT_UNKNOWN] = "outcome_unknown"
	};
	MtmRow		row;
	MtmCounters c;

	mtm_require_loaded();
	mtm_row_begin(&row, fcinfo);
	mtm_counters_read(&c);
	mtm_row_bigint(&row, "commits", c.commits);
	for (int i = 0; i < MTM_ABORT_REASONS; i++)
		mtm_row_bigint(&row, columns[i], c.aborts[i]);
	mtm_row_bigint(&row, "applied_transactions", c.applied_transactions);
	mtm_row_bigint(&row, "applied_rows", c.applied_rows);
	mtm_row_bigint(&row, "replayed", c.replayed);
	return mtm_row_result(&row);
}

Datum
mtm_stat_conflicts(PG_FUNCTION_ARGS)
{
	HASH_SEQ_STATUS seq;
	ConflictEntry *e;
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	LWLockAcquire(stats->conflict_lock, LW_SHARED);
	hash_seq_init(&seq, conflicts);
	while ((e = hash_seq_search(&seq)) != NULL)
	{
		if (e->key.database != mtm_db_id())
			continue;
		if (OidIsValid(e->key.relid))
			mtm_row_set(&row, "relid", ObjectIdGetDatum(e->key.relid));
		mtm_row_bigint(&row, "certification", e->count[MTM_ABORT_CERTIFICATION]);
		mtm_row_bigint(&row, "applier", e->count[MTM_ABORT_APPLIER]);
		mtm_rows_add(&row);
	}
	LWLockRelease(stats->conflict_lock);
	return (Datum) 0;
}
