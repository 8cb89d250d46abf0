/*-------------------------------------------------------------------------
 *
 * functions.c
 *		PostgreSQL's SQL functions for slots and WAL locations.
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

#define SLOT_ARGUMENT	NameStr(*PG_GETARG_NAME(0))

typedef Datum (*Wrapper) (FunctionCallInfo fcinfo, PGFunction original);

/* Of the acquired slot */
static Datum
name_and_lsn(FunctionCallInfo fcinfo, XLogRecPtr lsn)
{
	Datum		values[] = {NameGetDatum(&MyReplicationSlot->data.name), LSNGetDatum(lsn)};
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
	return name_and_lsn(fcinfo, mtm_slot_created(0));
}

static Datum
drop_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	MtmCopyFile file;
	MtmSlot		slot = {.name = *PG_GETARG_NAME(0)};

	/* an error would stop a statement that drops all slots */
	if (strcmp(SLOT_ARGUMENT, MTM_RESERVE_SLOT) == 0)
		ereport(WARNING,
				(errmsg("replication slot \"%s\" is reserved for multimaster, skipping", MTM_RESERVE_SLOT),
				 errhint("It is removed when multimaster.failover_slots is turned off.")));
	else if (mtm_copy_read_file(SLOT_ARGUMENT, &file))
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

/* The result must not begin later than its source.  Unless it can have cluster positions, it is a local slot. */
static Datum
copy_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	MtmSlot		slot;
	MtmSlotUse	use;
	Datum		result;

	if (mtm_is_copy(SLOT_ARGUMENT))
		(void) mtm_slot_request(SLOT_REFRESH, &(MtmSlot) {.name = *PG_GETARG_NAME(0)});
	if (mtm_is_copy(SLOT_ARGUMENT) &&
		(!mtm_slot_describe(SLOT_ARGUMENT, &slot, &use) || slot.cluster != mtm_cluster_id() || slot.confirmed < slot.begins[mtm_my_id()]))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot copy failover slot \"%s\" on this node", SLOT_ARGUMENT),
				 errhint("Connect to a node that mtm.slots lists for the slot.")));
	result = original(fcinfo);
	mtm_slot_acquire(NameStr(*PG_GETARG_NAME(1)));
	mtm_slot_set_use(&(MtmSlotUse) {0});
	/* the source may have moved meanwhile */
	if (mtm_positions_are_enabled() && mtm_slot_describe(SLOT_ARGUMENT, &slot, &use) && slot.confirmed != 0)
		return name_and_lsn(fcinfo, mtm_slot_created(slot.confirmed));
	return result;
}

/* FFFFFFFF/FFFFFFFF is a common way to say "all", and is no position */
static XLogRecPtr
upto_argument(FunctionCallInfo fcinfo)
{
	return PG_ARGISNULL(1) || PG_GETARG_LSN(1) == PG_UINT64_MAX ? InvalidXLogRecPtr : PG_GETARG_LSN(1);
}

/* Returns false if the slot is left to PostgreSQL */
static bool
acquire_argument(FunctionCallInfo fcinfo, MtmSlot *slot)
{
	if (!mtm_slot_has_positions(SLOT_ARGUMENT))
	{
		mtm_slot_check_local(SLOT_ARGUMENT, upto_argument(fcinfo));
		return false;
	}
	mtm_slot_acquire(SLOT_ARGUMENT);
	*slot = mtm_slot_of_copy();
	if (mtm_slot_is_invalidated(MyReplicationSlot))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("can no longer get changes from replication slot \"%s\"", SLOT_ARGUMENT),
				 errdetail("This slot has been invalidated."),
				 errhint("Unless mtm.slots lists another node for it, drop the slot and initialize the consumer again.")));
	return true;
}

/* PostgreSQL's functions take and return LSNs of the local WAL, and one from another node would skip changes */
static Datum
call_with_lsns(FunctionCallInfo fcinfo, PGFunction original, MtmSlot slot)
{
	XLogRecPtr	before;
	Datum		result;

	if (IS_POSITION(upto_argument(fcinfo)))
		mtm_slot_refuse_option("a position of the stream as upto_lsn");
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

static Datum
read_slot(FunctionCallInfo fcinfo, PGFunction original, bool consumes)
{
	MtmSlot		slot;

	if (!acquire_argument(fcinfo, &slot))
		return original(fcinfo);
	if (!mtm_positions_are_enabled() || slot.confirmed == 0)
		return call_with_lsns(fcinfo, original, slot);
	return mtm_slot_poll(fcinfo, slot, consumes);
}

static Datum
get_changes(FunctionCallInfo fcinfo, PGFunction original)
{
	return read_slot(fcinfo, original, true);
}

static Datum
peek_changes(FunctionCallInfo fcinfo, PGFunction original)
{
	return read_slot(fcinfo, original, false);
}

/* PostgreSQL would take a cluster position for the end of the WAL */
static Datum
advance_slot(FunctionCallInfo fcinfo, PGFunction original)
{
	XLogRecPtr	position = upto_argument(fcinfo);
	MtmSlot		slot;

	if (!acquire_argument(fcinfo, &slot))
		return original(fcinfo);
	slot.active = false;
	if (mtm_positions_are_enabled() && PG_GETARG_LSN(1) == PG_UINT64_MAX)
		position = POSITION_AFTER(mtm_turn_applied());
	else if (mtm_positions_are_enabled() && !IS_POSITION(position) && !XLogRecPtrIsInvalid(position))
	{
		if (slot.owner != mtm_my_id() && mtm_lsn_was_shown(position))
		{
			mtm_slot_take(&slot);
			slot.owner = mtm_my_id();
		}
		/* the copy may have been moved over WAL that has nothing for the consumer */
		if (slot.owner == mtm_my_id() && position < MyReplicationSlot->data.confirmed_flush)
			return name_and_lsn(fcinfo, position);
	}
	if (!IS_POSITION(position))
		return call_with_lsns(fcinfo, original, slot);
	slot.confirmed = mtm_slot_check_position(&slot, position);
	mtm_slot_take(&slot);
	mtm_slot_set_use(&(MtmSlotUse) {.id = slot.id,.confirmed = slot.confirmed,.has_positions = true});
	return name_and_lsn(fcinfo, POSITION_AFTER(slot.confirmed));
}

/* For the functions whose first argument is a slot */
static Datum
call_wrapper(FunctionCallInfo fcinfo, Wrapper wrapper, PGFunction original)
{
	Datum		result;

	if (PG_ARGISNULL(0))
		return original(fcinfo);
	CheckSlotPermissions();
	if (wrapper != drop_slot)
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
	X(F_PG_LOGICAL_SLOT_GET_CHANGES, get_changes) \
	X(F_PG_LOGICAL_SLOT_PEEK_CHANGES, peek_changes) \
	X(F_PG_LOGICAL_SLOT_GET_BINARY_CHANGES, get_changes) \
	X(F_PG_LOGICAL_SLOT_PEEK_BINARY_CHANGES, peek_changes) \
	X(F_PG_REPLICATION_SLOT_ADVANCE, advance_slot)

#define SHOWING_FUNCTIONS(X) \
	X(F_PG_CURRENT_WAL_LSN, mtm_show_current_location) \
	X(F_PG_CURRENT_WAL_FLUSH_LSN, mtm_show_current_location) \
	X(F_PG_CURRENT_WAL_INSERT_LSN, mtm_show_current_location) \
	X(F_PG_WALFILE_NAME, mtm_show_wal_file) \
	X(F_PG_WALFILE_NAME_OFFSET, mtm_show_wal_file) \
	X(F_PG_LSN_MI, mtm_show_distance) \
	X(F_PG_WAL_LSN_DIFF, mtm_show_distance) \
	X(F_AGE_XID, mtm_tool_xid_age) \
	X(F_PG_GET_REPLICATION_SLOTS, mtm_slots_show_slots) \
	X(F_PG_STAT_GET_WAL_SENDERS, mtm_slots_show_senders) \
	X(F_PG_GET_PUBLICATION_TABLES, mtm_slots_show_published)

#define DEFINE_SHOWING(oid, wrapper) \
	static PGFunction original_##oid; \
	static Datum \
	wrapped_##oid(PG_FUNCTION_ARGS) \
	{ \
		return wrapper(fcinfo, original_##oid); \
	}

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
SHOWING_FUNCTIONS(DEFINE_SHOWING)

void
mtm_slot_functions_init(void)
{
	WRAPPED_FUNCTIONS(INSTALL_WRAPPED)
	SHOWING_FUNCTIONS(INSTALL_WRAPPED)
}
