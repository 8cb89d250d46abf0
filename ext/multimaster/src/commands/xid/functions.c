/*-------------------------------------------------------------------------
 *
 * functions.c
 *		Replaces PostgreSQL's functions for 64-bit transaction IDs and snapshots.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "tcop/utility.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/xid8.h"

#include "base/compat/patch.h"
#include "xid.h"

/* How types pg_snapshot and txid_snapshot are stored; PostgreSQL declares this in no header */
typedef struct StoredSnapshot
{
	int32		vl_len_;
	uint32		nxip;
	FullTransactionId xmin;
	FullTransactionId xmax;
	FullTransactionId xip[FLEXIBLE_ARRAY_MEMBER];
} StoredSnapshot;

static Datum
current_xact_id(PG_FUNCTION_ARGS)
{
	PreventCommandDuringRecovery("pg_current_xact_id()");
	PG_RETURN_FULLTRANSACTIONID(mtm_xid_report_mine());
}

static Datum
current_xact_id_if_assigned(PG_FUNCTION_ARGS)
{
	if (!TransactionIdIsValid(GetTopTransactionIdIfAny()))
		PG_RETURN_NULL();
	PG_RETURN_FULLTRANSACTIONID(mtm_xid_report_mine());
}

/* The mapping is monotonic, so the array stays sorted */
static Datum
current_snapshot(PG_FUNCTION_ARGS)
{
	const MtmXidEpochs epochs = mtm_xid_epochs(true);
	StoredSnapshot *snapshot = (StoredSnapshot *) DatumGetPointer(pg_current_snapshot(fcinfo));

	snapshot->xmin = mtm_xid_reported(&epochs, snapshot->xmin);
	snapshot->xmax = mtm_xid_reported(&epochs, snapshot->xmax);
	for (uint32 i = 0; i < snapshot->nxip; i++)
		snapshot->xip[i] = mtm_xid_reported(&epochs, snapshot->xip[i]);
	PG_RETURN_POINTER(snapshot);
}

/* An ID from before the last change of the offset may be another node's, so its status is unknown */
static Datum
xact_status(PG_FUNCTION_ARGS)
{
	const MtmXidEpochs epochs = mtm_xid_epochs(true);
	const uint64 reported = U64FromFullTransactionId(PG_GETARG_FULLTRANSACTIONID(0));
	const uint64 offset = (uint64) epochs.offset << 32;
	const uint64 first = offset + (epochs.offset != epochs.previous ? epochs.boundary : 0);
	const Datum argument = PG_GETARG_DATUM(0);
	Datum		result;

	if (!TransactionIdIsNormal((TransactionId) reported))
		return pg_xact_status(fcinfo);
	if (reported <= first)
		PG_RETURN_NULL();
	if (reported - offset >= U64FromFullTransactionId(ReadNextFullTransactionId()))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("transaction ID %llu is in the future", (unsigned long long) reported)));
	/* a constant argument is set only once for all calls */
	fcinfo->args[0].value = FullTransactionIdGetDatum(FullTransactionIdFromU64(reported - offset));
	result = pg_xact_status(fcinfo);
	fcinfo->args[0].value = argument;
	return result;
}

void
mtm_xid_functions_init(void)
{
	mtm_patch_builtin_pair(F_PG_CURRENT_XACT_ID, F_TXID_CURRENT, pg_current_xact_id, current_xact_id);
	mtm_patch_builtin_pair(F_PG_CURRENT_XACT_ID_IF_ASSIGNED, F_TXID_CURRENT_IF_ASSIGNED, pg_current_xact_id_if_assigned, current_xact_id_if_assigned);
	mtm_patch_builtin_pair(F_PG_CURRENT_SNAPSHOT, F_TXID_CURRENT_SNAPSHOT, pg_current_snapshot, current_snapshot);
	mtm_patch_builtin_pair(F_PG_XACT_STATUS, F_TXID_STATUS, pg_xact_status, xact_status);
}
