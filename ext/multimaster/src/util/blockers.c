/*-------------------------------------------------------------------------
 *
 * blockers.c
 *		Deadlocks that PostgreSQL does not see, since one of those who wait is in no queue
 *		for a lock: it waits for something of ours.  That one has to look by itself.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/fmgrprotos.h"

#include "blockers.h"

/* Enough to find a circle; who is in a longer one finds it when others have given up */
#define MAX_BLOCKERS	64

bool
mtm_waits_for(int pid, int holder)
{
	int			seen[MAX_BLOCKERS] = {pid};
	int			n = 1;

	for (int i = 0; i < n; i++)
	{
		ArrayType  *blockers = DatumGetArrayTypeP(DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(seen[i])));
		int		   *pids = (int *) ARR_DATA_PTR(blockers);
		int			n_pids = ArrayGetNItems(ARR_NDIM(blockers), ARR_DIMS(blockers));

		for (int j = 0; j < n_pids; j++)
		{
			bool		known = false;

			if (pids[j] == holder)
				return true;
			for (int k = 0; k < n; k++)
				known |= (seen[k] == pids[j]);
			if (!known && n < MAX_BLOCKERS)
				seen[n++] = pids[j];
		}
		pfree(blockers);
	}
	return false;
}

bool
mtm_waits_for_me(int pid)
{
	return mtm_waits_for(pid, MyProcPid);
}
