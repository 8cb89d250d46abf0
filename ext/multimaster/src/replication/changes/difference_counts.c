/*-------------------------------------------------------------------------
 *
 * difference_counts.c
 *		Adds up the unacknowledged differences of all databases for the node's status.
 *
 * Each database's applier counts its own mtm.differences once a second, but it runs only on demand.  The applier of
 * the home therefore wakes those with a count, one at a time, so that they notice an acknowledgment.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "base/launcher/launcher.h"
#include "differences.h"

#define AREA_NAME	"multimaster difference counts"

typedef struct Count
{
	MtmDatabaseId database;
	uint32		rows;			/* not 0 */
} Count;

typedef struct Counts
{
	LWLock	   *lock;			/* protects all fields */
	int			n;
	Count		item[MTM_MAX_DATABASES + 1];	/* the least recently counted first */
} Counts;

static Counts *counts = NULL;

static void
init_memory(void *memory)
{
	counts = memory;
	counts->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
}

void
mtm_difference_counts_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Counts), 0, init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
}

void
mtm_difference_counts_set(uint32 count)
{
	Oid			oldest = InvalidOid;
	uint32		sum = count;
	int			n = 0;

	LWLockAcquire(counts->lock, LW_EXCLUSIVE);
	for (const Count *old = counts->item; old < counts->item + counts->n; old++)
	{
		const Oid	database = mtm_db_oid(old->database);

		if (!OidIsValid(database) || database == MyDatabaseId)
			continue;
		if (n == 0)
			oldest = database;
		sum += old->rows;
		counts->item[n++] = *old;
	}
	if (count > 0 && n < lengthof(counts->item))
		counts->item[n++] = (Count) {mtm_db_id(), count};
	counts->n = n;
	mtm_divergence_set_unacknowledged(sum);
	LWLockRelease(counts->lock);

	if (mtm_db_is_home() && OidIsValid(oldest))
		mtm_launcher_wake(MTM_WORKER_APPLIER, oldest);
}
