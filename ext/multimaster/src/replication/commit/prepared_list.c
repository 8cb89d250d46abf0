/*-------------------------------------------------------------------------
 *
 * prepared_list.c
 *		What pg_prepared_xacts shows, without a query.
 *
 * Also called in the turn, where nothing may fail: no catalog is read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "executor/executor.h"
#include "fmgr.h"
#include "nodes/execnodes.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"

#include "base/compat/row.h"
#include "commit.h"

/* Columns of pg_prepared_xact() */
#define COLUMN_XID			1
#define COLUMN_GID			2
#define COLUMN_OWNER		4
#define COLUMN_DATABASE		5

List *
mtm_prepared_list(void)
{
	LOCAL_FCINFO(fcinfo, 0);
	FmgrInfo	function;
	ExprContext *context = CreateStandaloneExprContext();
	ReturnSetInfo set = {.type = T_ReturnSetInfo};
	List	   *result = NIL;

	fmgr_info(F_PG_PREPARED_XACT, &function);
	set.econtext = context;
	set.allowedModes = SFRM_ValuePerCall;
	set.returnMode = SFRM_ValuePerCall;
	InitFunctionCallInfoData(*fcinfo, &function, 0, InvalidOid, NULL, (Node *) &set);

	for (;;)
	{
		Datum		datum;
		HeapTupleHeader row;
		MtmPrepared *prepared;
		bool		isnull;

		set.isDone = ExprSingleResult;
		fcinfo->isnull = false;
		datum = FunctionCallInvoke(fcinfo);
		if (set.isDone != ExprMultipleResult)
			break;
		row = mtm_datum_row(datum);
		prepared = palloc(sizeof(*prepared));
		prepared->xid = DatumGetTransactionId(GetAttributeByNum(row, COLUMN_XID, &isnull));
		prepared->gid = TextDatumGetCString(GetAttributeByNum(row, COLUMN_GID, &isnull));
		prepared->owner = DatumGetObjectId(GetAttributeByNum(row, COLUMN_OWNER, &isnull));
		prepared->database = DatumGetObjectId(GetAttributeByNum(row, COLUMN_DATABASE, &isnull));
		result = lappend(result, prepared);
	}
	FreeExprContext(context, true);
	return result;
}
