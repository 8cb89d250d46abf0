/*-------------------------------------------------------------------------
 *
 * decay.c
 *		Makes a server look older than it is, for decay.t.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/multixact.h"
#include "access/transam.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "storage/lwlock.h"
#include "utils/guc_tables.h"

#if PG_VERSION_NUM < 170000
#define TransamVariables ShmemVariableCache
#endif

PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(skip_xids);
PG_FUNCTION_INFO_V1(use_up_xids);
PG_FUNCTION_INFO_V1(age_multixacts);

extern PGDLLEXPORT void _PG_init(void);

/* A server with this file in its data directory claims to be the minor release 99 */
void
_PG_init(void)
{
#if PG_VERSION_NUM >= 160000
	int			n;
	struct config_generic **all = get_guc_variables(&n);
#else
	int			n = GetNumConfigOptions();
	struct config_generic **all = get_guc_variables();
#endif

	for (int i = 0; i < n; i++)
	{
		struct config_int *setting = (struct config_int *) all[i];

		if (strcmp(all[i]->name, "server_version_num") == 0 && access("other_release", F_OK) == 0)
			*setting->variable = setting->reset_val = PG_VERSION_NUM / 100 * 100 + 99;
	}
}

/* Stops at the start of a segment, so that the server creates the pages that it needs */
Datum
skip_xids(PG_FUNCTION_ARGS)
{
	LWLockAcquire(XidGenLock, LW_EXCLUSIVE);
	TransamVariables->nextXid.value = ((TransamVariables->nextXid.value + (uint64) PG_GETARG_INT32(0)) | 0xFFFFF) + 1;
	LWLockRelease(XidGenLock);
	PG_RETURN_VOID();
}

/* Goes just beyond the point at which the server refuses new IDs */
Datum
use_up_xids(PG_FUNCTION_ARGS)
{
	LWLockAcquire(XidGenLock, LW_EXCLUSIVE);
	TransamVariables->nextXid.value += (uint32) (TransamVariables->xidStopLimit - XidFromFullTransactionId(TransamVariables->nextXid));
	TransamVariables->nextXid.value = (TransamVariables->nextXid.value | 0xFFFFF) + 1;
	LWLockRelease(XidGenLock);
	PG_RETURN_VOID();
}

/* Sets the age of the oldest multixact.  Any vacuum that updates pg_database corrects it. */
Datum
age_multixacts(PG_FUNCTION_ARGS)
{
	SetMultiXactIdLimit(ReadNextMultiXactId() - (uint32) PG_GETARG_INT32(0), MyDatabaseId, false);
	PG_RETURN_VOID();
}
