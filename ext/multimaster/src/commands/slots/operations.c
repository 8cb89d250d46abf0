/*-------------------------------------------------------------------------
 *
 * operations.c
 *		Creating, checking and dropping a failover slot, by SQL or by the replication protocol.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "common/pg_prng.h"
#include "utils/builtins.h"

#include "capture/writeset/capture.h"
#include "slots_private.h"

/* How long another node may take to report a new copy, or that its consumer has left */
#define REPORT_MS	3000
#define POLL_MS		20

#define ACQUIRED_NAME	NameStr(MyReplicationSlot->data.name)

static char *
node_list(uint32 nodes)
{
	char	   *list = NULL;

	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (nodes & (1U << id))
			list = list == NULL ? psprintf("%d", id) : psprintf("%s, %d", list, id);
	}
	return list;
}

void
mtm_slot_refuse_option(const char *option)
{
	ereport(ERROR,
			(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			 errmsg("failover slot \"%s\" does not support %s", ACQUIRED_NAME, option),
			 errhint(LOCAL_SLOTS_HINT)));
}

void
mtm_slot_refuse_active(const MtmSlot *slot)
{
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_IN_USE),
			 errmsg("replication slot \"%s\" is active on node %d", NameStr(slot->name), slot->owner),
			 errhint("Stop its consumer first.")));
}

/* Also brings the list of slots up to date.  A node needs a moment to report that its consumer has left. */
static void
require_inactive(const MtmSlot *slot, bool wait)
{
	uint64		until_ms;
	MtmSlot		now;

	(void) mtm_slot_request(SLOT_REFRESH, slot);
	until_ms = mtm_lease_clock_ms() + REPORT_MS;
	while (mtm_slot_find(NameStr(slot->name), &now) && mtm_slot_is_active_elsewhere(&now))
	{
		if (!wait && mtm_lease_clock_ms() >= until_ms)
			mtm_slot_refuse_active(&now);
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
}

/* ---- creating ---- */

bool
mtm_slot_should_fail_over(void)
{
	if (mtm_local_slots || MyReplicationSlot->data.persistency == RS_TEMPORARY)
		return false;
	/* in doubt, the request is refused */
	return mtm_place_unknown() || (mtm_my_id() != 0 && mtm_db_is_replicated());
}

static MtmSlot
describe_acquired(void)
{
	return (MtmSlot) {
		.name = MyReplicationSlot->data.name,.id = (int64) pg_prng_uint64_range(&pg_global_prng_state, 1, PG_INT64_MAX),
		.cluster = mtm_cluster_id(),.database = mtm_db_id(),.plugin = MyReplicationSlot->data.plugin
	};
}

/* The consumer may go to another node at once.  The slot exists by now, so a cancel only ends the wait. */
static void
wait_for_copies(MtmSlot slot)
{
	const uint64 until_ms = mtm_lease_clock_ms() + REPORT_MS;
	uint32		missing;

	do
	{
		mtm_wait(POLL_MS, MTM_WAIT_ALL_NODES,.hold_cancel = true);
		(void) mtm_slot_find(ACQUIRED_NAME, &slot);
		missing = mtm_slots_online_nodes() & ~mtm_slot_nodes(&slot, slot.first);
	} while (missing != 0 && mtm_lease_clock_ms() < until_ms && !QueryCancelPending && !ProcDiePending);
	QueryCancelPending = false;
	if (missing != 0)
		ereport(WARNING,
				(errmsg("failover slot \"%s\" is not available yet on these nodes: %s", ACQUIRED_NAME, node_list(missing)),
				 errhint("Check mtm.slots.  Every node needs multimaster.failover_slots = on and a free replication slot.")));
}

XLogRecPtr
mtm_slot_created(uint64 first)
{
	MtmSlot		slot;

	if (MyReplicationSlot->data.persistency == RS_TEMPORARY && !MyReplicationSlot->data.two_phase && mtm_positions_are_enabled())
	{
		const MtmSlotUse use = {.id = TEMPORARY_ID(MyProcPid),.confirmed = first != 0 ? first : mtm_marker_index_of_slot()};

		mtm_slot_set_use(&use);
		mtm_consumer_polls();
		return POSITION_AFTER(use.confirmed);
	}
	mtm_slot_set_use(&(MtmSlotUse) {0});
	if (!mtm_slot_should_fail_over())
		return MyReplicationSlot->data.confirmed_flush;

	/* An error drops it again */
	MyReplicationSlot->data.persistency = RS_EPHEMERAL;
	mtm_require_writable();
	mtm_require_supported_objects();
	mtm_require_lasting_failover();
	if (MyReplicationSlot->data.two_phase)
		mtm_slot_refuse_option("two_phase");
	slot = describe_acquired();
	slot.first = first != 0 ? first : mtm_marker_index_of_slot();
	mtm_copy_write_file(ACQUIRED_NAME, (MtmCopyFile) {slot.id, slot.first});
	(void) mtm_slot_request(SLOT_CREATE, &slot);
	ReplicationSlotPersist();

	wait_for_copies(slot);
	if (max_slot_wal_keep_size_mb < 0)
		ereport(WARNING,
				(errmsg("failover slot \"%s\" can fill the disks of all nodes if its consumer stops", ACQUIRED_NAME),
				 errhint("Set max_slot_wal_keep_size on every node.")));
	return POSITION_AFTER(slot.first);
}

/* S6.  The file comes last, because the worker drops a slot that has a file and no row.  The next call completes the job. */
void
mtm_slot_convert(void)
{
	MtmSlot		slot = describe_acquired();

	mtm_require_lasting_failover();
	if (!mtm_slot_find(ACQUIRED_NAME, &slot))
		(void) mtm_slot_request(SLOT_CREATE, &slot);
	else if (slot.confirmed != 0 || slot.owner != mtm_my_id() || slot.epoch[slot.owner] != 0)
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("local replication slot \"%s\" has the name of a failover slot", ACQUIRED_NAME),
				 errhint("Drop the local slot with pg_drop_replication_slot() on this node.")));
	mtm_copy_write_file(ACQUIRED_NAME, (MtmCopyFile) {.id = slot.id});
	ereport(LOG, (errmsg("replication slot \"%s\" is now a failover slot", ACQUIRED_NAME)));
}

/* ---- checking (S3) ---- */

bool
mtm_slot_describe(const char *name, MtmSlot *slot, MtmSlotUse *use)
{
	ReplicationSlot image;
	ReplicationSlot *local = mtm_copy_inspect(name, &image);
	MtmCopyFile file;

	if (local == NULL || !SlotIsLogical(&image))
		return false;
	if (image.data.persistency == RS_TEMPORARY)
	{
		*use = mtm_slot_get_use(local, TEMPORARY_ID(image.active_pid));
		*slot = (MtmSlot) {.name = image.data.name,.id = use->id,.cluster = mtm_cluster_id(),.confirmed = use->confirmed,.owner = mtm_my_id()};
		return use->confirmed != 0;
	}
	if (!mtm_copy_read_file(name, &file) || !mtm_slot_find(name, slot) || slot->id != file.id)
		return false;
	*use = mtm_slot_get_use(local, slot->id);
	/* Neither may have been published yet */
	slot->begins[mtm_my_id()] = file.begins;
	slot->confirmed = Max(slot->confirmed, use->confirmed);
	return true;
}

bool
mtm_slot_has_positions(const char *name)
{
	MtmSlot		slot;
	MtmSlotUse	use;

	return mtm_is_copy(name) || mtm_slot_describe(name, &slot, &use);
}

MtmSlot
mtm_slot_of_copy(void)
{
	MtmSlot		slot = {.name = MyReplicationSlot->data.name};
	MtmSlotUse	use;

	require_inactive(&slot, false);
	if (!mtm_slot_describe(ACQUIRED_NAME, &slot, &use))
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("replication slot \"%s\" does not exist", ACQUIRED_NAME)));
	if (slot.cluster != mtm_cluster_id())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("failover slot \"%s\" was invalidated by a forced quorum or a restore", ACQUIRED_NAME),
				 errdetail("Its consumer may have received transactions that the cluster no longer has."),
				 errhint("Drop the slot, and initialize the consumer again.")));
	return slot;
}

void
mtm_slot_take(const MtmSlot *slot)
{
	if (!IS_TEMPORARY(slot->id))
		(void) mtm_slot_request(SLOT_TAKE, slot);
}

/* Older minor releases would move the slot back */
void
mtm_slot_confirm_lsn(XLogRecPtr lsn)
{
	if (lsn > MyReplicationSlot->data.confirmed_flush)
		LogicalConfirmReceivedLocation(lsn);
}

void
mtm_slot_check_options(LogicalDecodingContext *ctx, bool is_copy)
{
	/* PostgreSQL has already stored the option in the slot */
	if (ctx->twophase && is_copy)
	{
		MyReplicationSlot->data.two_phase = false;
		MyReplicationSlot->data.two_phase_at = InvalidXLogRecPtr;
		ReplicationSlotMarkDirty();
		ReplicationSlotSave();
	}
	if (ctx->twophase)
		mtm_slot_refuse_option("two_phase");
	if (ctx->callbacks.filter_by_origin_cb != NULL && filter_by_origin_cb_wrapper(ctx, mtm_shared->origin))
		mtm_slot_refuse_option("filtering by origin (origin = none, only-local, filter-origins)");
}

void
mtm_slot_check_local(const char *name, XLogRecPtr requested)
{
	if (strcmp(name, MTM_RESERVE_SLOT) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_RESERVED_NAME),
				 errmsg("replication slot \"%s\" is reserved for multimaster", name),
				 errhint("It is removed when multimaster.failover_slots is turned off.")));
	if (IS_POSITION(requested))
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("%X/%X is a position of a failover slot, but \"%s\" is not one on this server", LSN_FORMAT_ARGS(requested), name),
				 errhint("Connect to a node that mtm.slots lists for the slot, or initialize the consumer again.  " LOCAL_SLOTS_HINT)));
}

uint64
mtm_slot_check_position(const MtmSlot *slot, XLogRecPtr requested)
{
	const uint64 index = IS_POSITION(requested) ? INDEX_BEFORE(requested) : slot->first;
	/* a new consumer may have asked for the current position before it created the slot */
	const bool	may_be_new = index < slot->first && slot->confirmed == slot->first && mtm_positions_are_enabled();

	if (index < slot->first || index > mtm_turn_applied())
		ereport(may_be_new ? WARNING : ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("position %X/%X does not belong to failover slot \"%s\"", LSN_FORMAT_ARGS(requested), ACQUIRED_NAME),
				 errdetail("The slot was created at %X/%X, and the cluster is at %X/%X.",
						   LSN_FORMAT_ARGS(POSITION_AFTER(slot->first)), LSN_FORMAT_ARGS(POSITION_AFTER(mtm_turn_applied()))),
				 errhint("If the consumer has read another slot or cluster before, initialize it again.")));
	return Max(index, slot->confirmed);
}

uint64
mtm_slot_check_copy(const MtmSlot *slot, XLogRecPtr requested)
{
	const uint64 start = mtm_slot_check_position(slot, requested);
	const uint64 begins = slot->begins[mtm_my_id()];
	const uint32 nodes = mtm_slot_nodes(slot, start);

	if (start < begins)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("node %d cannot continue failover slot \"%s\" at %X/%X", mtm_my_id(), ACQUIRED_NAME, LSN_FORMAT_ARGS(POSITION_AFTER(start))),
				 errdetail("Its copy of the slot begins at %X/%X.", LSN_FORMAT_ARGS(POSITION_AFTER(begins))),
				 nodes != 0 ? errhint("Connect to one of these nodes: %s.", node_list(nodes)) :
				 errhint("No node is known to have these changes.  Unless one is restarting, drop the slot and initialize the consumer again.")));
	return start;
}

/* ---- dropping ---- */

void
mtm_slot_release(const MtmSlot *slot, bool wait)
{
	require_inactive(slot, wait);
	(void) mtm_slot_request(SLOT_RELEASE, slot);
}

void
mtm_slot_drop(const MtmSlot *slot, bool wait)
{
	uint64		until_ms;

	require_inactive(slot, wait);
	(void) mtm_slot_request(SLOT_DROP, slot);

	/* The client may create it again at once, on another node.  A cancel is too late now. */
	until_ms = mtm_lease_clock_ms() + REPORT_MS;
	while ((mtm_slots_lingering() & mtm_slots_online_nodes() & ~(1U << mtm_my_id())) != 0 && mtm_lease_clock_ms() < until_ms)
		mtm_wait(POLL_MS, MTM_WAIT_ALL_NODES,.hold_cancel = true);
}
