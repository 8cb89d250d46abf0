/*-------------------------------------------------------------------------
 *
 * functions.c
 *		PostgreSQL's SQL functions for slots, and the view mtm.slots.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/fmgrtab.h"
#include "utils/pg_lsn.h"

#include "base/compat/patch.h"
#include "slots_private.h"

PG_FUNCTION_INFO_V1(mtm_get_slots);

#define SLOT_ARGUMENT	NameStr(*PG_GETARG_NAME(0))

typedef Datum (*Wrapper) (FunctionCallInfo fcinfo, PGFunction original);

static Datum
name_and_lsn(FunctionCallInfo fcinfo, XLogRecPtr lsn)
{
	Datum		values[] = {PG_GETARG_DATUM(0), LSNGetDatum(lsn)};
	bool		nulls[] = {false, false};
	TupleDesc	desc;

	if (get_call_result_type(fcinfo, NULL, &desc) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	return HeapTupleGetDatum(heap_form_tuple(desc, values, nulls));
}

static Datum
create_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	(void) original(fcinfo);
	mtm_slot_acquire(SLOT_ARGUMENT);
	return name_and_lsn(fcinfo, mtm_slot_created());
}

static Datum
drop_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	MtmCopyFile file;
	MtmSlot		slot = {.name = *PG_GETARG_NAME(0)};

	if (mtm_copy_read_file(SLOT_ARGUMENT, &file))
	{
		slot.id = file.id;
		mtm_slot_acquire(SLOT_ARGUMENT);
		mtm_slot_drop(&slot, false);
		MyReplicationSlot->data.persistency = RS_EPHEMERAL;
	}
	else if (SearchNamedReplicationSlot(SLOT_ARGUMENT, true) == NULL && mtm_slot_find(SLOT_ARGUMENT, &slot))
		mtm_slot_drop(&slot, false);
	else
		return original(fcinfo);
	PG_RETURN_VOID();
}

/* The result is a local slot, which must not begin later than its source */
static Datum
copy_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	MtmCopyFile file;
	MtmSlot		slot;

	if (mtm_copy_read_file(SLOT_ARGUMENT, &file) &&
		(!mtm_slot_find(SLOT_ARGUMENT, &slot) || slot.id != file.id || slot.cluster != mtm_cluster_id() || slot.confirmed < file.begins))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot copy failover slot \"%s\" on this node", SLOT_ARGUMENT),
				 errhint("Connect to a node that mtm.slots lists for the slot.")));
	return original(fcinfo);
}

/* These functions take and return LSNs of the local WAL, and one from another node would skip changes */
static Datum
read_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	const XLogRecPtr upto = PG_ARGISNULL(1) ? InvalidXLogRecPtr : PG_GETARG_LSN(1);
	XLogRecPtr	before;
	MtmSlot		slot;
	Datum		result;

	if (!mtm_is_copy(SLOT_ARGUMENT))
	{
		/* FFFFFFFF/FFFFFFFF is a common way to say "all" */
		mtm_slot_check_local(SLOT_ARGUMENT, upto == PG_UINT64_MAX ? InvalidXLogRecPtr : upto);
		return original(fcinfo);
	}
	mtm_slot_acquire(SLOT_ARGUMENT);
	if (IS_POSITION(upto) && upto != PG_UINT64_MAX)
		mtm_slot_refuse_option("a position of the stream as upto_lsn");
	slot = mtm_slot_of_copy();
	(void) mtm_slot_check_copy(&slot, InvalidXLogRecPtr);
	if (slot.owner != mtm_my_id())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("failover slot \"%s\" was last used on node %d, whose WAL locations are not valid here", SLOT_ARGUMENT, slot.owner),
				 errhint("To continue on this node, discard any saved LSN and call pg_replication_slot_advance('%s', '%X/%X').",
						 SLOT_ARGUMENT, LSN_FORMAT_ARGS(POSITION_AFTER(slot.confirmed)))));
	before = MyReplicationSlot->data.confirmed_flush;
	ReplicationSlotRelease();

	result = original(fcinfo);

	/* The worker publishes the progress, because a failed commit here would lose the rows */
	mtm_slot_acquire(SLOT_ARGUMENT);
	if (MyReplicationSlot->data.confirmed_flush > before && slot.confirmed != 0)
	{
		const uint64 index = mtm_marker_index_of_slot();

		mtm_slot_set_use(&(MtmSlotUse) {.id = slot.id,.last_sent = index,.confirmed = Max(index, slot.confirmed)});
	}
	return result;
}

/* PostgreSQL would take a cluster position for the end of the WAL */
static Datum
advance_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	MtmSlot		slot;

	if (!IS_POSITION(PG_GETARG_LSN(1)) || PG_GETARG_LSN(1) == PG_UINT64_MAX || !mtm_is_copy(SLOT_ARGUMENT))
		return read_slot(fcinfo, original);
	mtm_slot_acquire(SLOT_ARGUMENT);
	slot = mtm_slot_of_copy();
	slot.confirmed = mtm_slot_check_position(&slot, PG_GETARG_LSN(1));
	slot.active = false;
	mtm_slot_request(SLOT_TAKE, &slot);
	return name_and_lsn(fcinfo, POSITION_AFTER(slot.confirmed));
}

static Datum
call_wrapper(FunctionCallInfo fcinfo, Wrapper wrapper, PGFunction original)
{
	Datum		result;

	if (PG_ARGISNULL(0))
		return original(fcinfo);
	CheckSlotPermissions();
	mtm_slot_check_local(SLOT_ARGUMENT, InvalidXLogRecPtr);
	/* An exception block would leave the slot acquired */
	PG_TRY();
	{
		result = wrapper(fcinfo, original);
	}
	PG_CATCH();
	{
		LWLockReleaseAll();
		if (MyReplicationSlot != NULL)
			ReplicationSlotRelease();
		PG_RE_THROW();
	}
	PG_END_TRY();
	if (MyReplicationSlot != NULL)
		ReplicationSlotRelease();
	return result;
}

#define WRAPPED_FUNCTIONS(X) \
	X(F_PG_CREATE_LOGICAL_REPLICATION_SLOT, create_slot) \
	X(F_PG_DROP_REPLICATION_SLOT, drop_slot) \
	X(F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME, copy_slot) \
	X(F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL, copy_slot) \
	X(F_PG_COPY_LOGICAL_REPLICATION_SLOT_NAME_NAME_BOOL_NAME, copy_slot) \
	X(F_PG_LOGICAL_SLOT_GET_CHANGES, read_slot) \
	X(F_PG_LOGICAL_SLOT_PEEK_CHANGES, read_slot) \
	X(F_PG_LOGICAL_SLOT_GET_BINARY_CHANGES, read_slot) \
	X(F_PG_LOGICAL_SLOT_PEEK_BINARY_CHANGES, read_slot) \
	X(F_PG_REPLICATION_SLOT_ADVANCE, advance_slot)

#define DEFINE_WRAPPED(oid, wrapper) \
	static PGFunction original_##oid; \
	static Datum \
	wrapped_##oid(PG_FUNCTION_ARGS) \
	{ \
		return call_wrapper(fcinfo, wrapper, original_##oid); \
	}

/* commands/wal/flush.c has replaced some of them already */
#define INSTALL_WRAPPED(oid, wrapper) \
	original_##oid = fmgr_builtins[fmgr_builtin_oid_index[oid]].func; \
	mtm_patch_builtin(oid, original_##oid, wrapped_##oid);

WRAPPED_FUNCTIONS(DEFINE_WRAPPED)

void
mtm_slot_functions_init(void)
{
	WRAPPED_FUNCTIONS(INSTALL_WRAPPED)
}

Datum
mtm_get_slots(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_slots_list())
	{
		const MtmSlot *slot = lfirst(lc);
		int			nodes[MTM_MAX_NODES];
		int			n = 0;

		for (int id = 1; id <= MTM_MAX_NODES; id++)
		{
			if (slot->nodes & (1U << id))
				nodes[n++] = id;
		}
		mtm_row_text(&row, "slot_name", NameStr(slot->name));
		mtm_row_text(&row, "database", NameStr(slot->database_name));
		mtm_row_text(&row, "plugin", NameStr(slot->plugin));
		mtm_row_int(&row, "owner_node", slot->owner);
		mtm_row_bool(&row, "active", slot->active);
		mtm_row_set(&row, "confirmed_position", LSNGetDatum(POSITION_AFTER(slot->confirmed)));
		if (slot->retained_bytes >= 0)
		{
			mtm_row_bigint(&row, "lag_bytes", slot->lag_bytes);
			mtm_row_bigint(&row, "retained_bytes", slot->retained_bytes);
		}
		mtm_row_ints(&row, "nodes", nodes, n);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
