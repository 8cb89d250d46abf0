/*-------------------------------------------------------------------------
 *
 * init.c
 *		Registers the settings and shared memory of this folder.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lock.h"

void
mtm_lock_init(void)
{
	mtm_advisory_init();
	mtm_claims_init();
	mtm_lockers_init();
	mtm_pg_locks_init();
	mtm_in_doubt_init();
	mtm_applier_lock_init();
	mtm_contention_init();
	mtm_doom_init();
	mtm_fence_init();
	mtm_row_claims_init();
	mtm_hot_rows_init();
}
