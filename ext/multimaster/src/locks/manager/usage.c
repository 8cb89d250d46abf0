/*-------------------------------------------------------------------------
 *
 * usage.c
 *		When sessions last used advisory locks or SERIALIZABLE.
 *
 * Unless they are cluster-wide, both fail without any error when an application uses them on
 * several nodes.  "mtm status" collects these times from all nodes in order to warn about that.
 * They cover all replicated databases, because the status is read in the home.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_db_role_setting.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "utils/timestamp.h"

#include "lock.h"
#include "usage.h"

PG_FUNCTION_INFO_V1(mtm_consistency_usage);

static const char *const feature_names[] = {
	[MTM_USES_ADVISORY_LOCKS] = "advisory_locks",
	[MTM_USES_SERIALIZABLE] = "serializable"
};

/* A TimestampTz or 0, at 2 * feature + cluster_wide */
#define N_TIMES		(2 * (int) lengthof(feature_names))
static pg_atomic_uint64 *last_used;

void
mtm_note_usage(MtmFeature feature, bool cluster_wide)
{
	uint64		now = GetCurrentStatementStartTimestamp();
	pg_atomic_uint64 *last = &last_used[2 * feature + cluster_wide];

	/* at most one write a second, so that the cache line stays shared */
	if (now > pg_atomic_read_u64(last) + USECS_PER_SEC && mtm_claims_apply())
		pg_atomic_write_u64(last, now);
}

/* New defaults may have removed the cause of a warning.  If not, the next use brings it back. */
void
mtm_usage_object_changed(Oid class, Oid object)
{
	if (class != DbRoleSettingRelationId || (OidIsValid(object) && mtm_db_by_oid(object).id == MTM_DB_LOCAL))
		return;
	for (int i = 0; i < N_TIMES; i++)
		pg_atomic_write_u64(&last_used[i], 0);
}

Datum
mtm_consistency_usage(PG_FUNCTION_ARGS)
{
	MtmRow		row;

	mtm_rows_begin(&row, fcinfo);
	for (int i = 0; last_used != NULL && i < N_TIMES; i++)
	{
		TimestampTz last = (TimestampTz) pg_atomic_read_u64(&last_used[i]);

		if (last == 0)
			continue;
		mtm_row_text(&row, "feature", feature_names[i / 2]);
		mtm_row_text(&row, "scope", i % 2 != 0 ? "cluster" : "node");
		mtm_row_set(&row, "last_used", TimestampTzGetDatum(last));
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}

static void
init_memory(void *memory)
{
	last_used = memory;
	for (int i = 0; i < N_TIMES; i++)
		pg_atomic_init_u64(&last_used[i], 0);
}

void
mtm_usage_init(void)
{
	mtm_shared_area_add("multimaster usage", (Size) N_TIMES * sizeof(pg_atomic_uint64), 0, init_memory);
}
