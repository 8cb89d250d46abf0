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

#include "slots_private.h"

/* How long another node may take to report a new copy, or that its consumer has left */
#define REPORT_MS	3000
#define POLL_MS		20

#define ACQUIRED_NAME	NameStr(MyReplicationSlot->data.name)

static uint32
online_nodes(void)
{
	uint32		nodes = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (mtm_shared->member[id].id != 0 && !mtm_shared->member[id].referee && mtm_member_is_online(&mtm_shared->member[id]))
			nodes |= 1U << id;
	}
	LWLockRelease(mtm_shared->status_lock);
	return nodes;
}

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
		missing = online_nodes() & ~mtm_slot_nodes(&slot, slot.first);
	} while (missing != 0 && mtm_lease_clock_ms() < until_ms && !QueryCancelPending && !ProcDiePending);
	QueryCancelPending = false;
	if (missing != 0)
		ereport(WARNING,
				(errmsg("failover slot \"%s\" is not available yet on these nodes: %s", ACQUIRED_NAME, node_list(missing)),
				 errhint("Check mtm.slots.  Every node needs multimaster.failover_slots = on and a free replication slot.")));
}

XLogRecPtr
mtm_slot_created(void)
{
	MtmSlot		slot;

	if (!mtm_slot_should_fail_over())
		return MyReplicationSlot->data.confirmed_flush;

	/* An error drops it again */
	MyReplicationSlot->data.persistency = RS_EPHEMERAL;
	mtm_require_writable();
	mtm_require_lasting_failover();
	if (MyReplicationSlot->data.two_phase)
		mtm_slot_refuse_option("two_phase");
	slot = describe_acquired();
	slot.first = mtm_marker_index_of_slot();
	mtm_copy_write_file(ACQUIRED_NAME, (MtmCopyFile) {slot.id, slot.first});
	mtm_slot_request(SLOT_CREATE, &slot);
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
		mtm_slot_request(SLOT_CREATE, &slot);
	else if (slot.confirmed != 0 || slot.owner != mtm_my_id() || slot.epoch[slot.owner] != 0)
		ereport(ERROR,
				(errcode(ERRCODE_DUPLICATE_OBJECT),
				 errmsg("local replication slot \"%s\" has the name of a failover slot", ACQUIRED_NAME),
				 errhint("Drop the local slot with pg_drop_replication_slot() on this node.")));
	mtm_copy_write_file(ACQUIRED_NAME, (MtmCopyFile) {.id = slot.id});
	ereport(LOG, (errmsg("replication slot \"%s\" is now a failover slot", ACQUIRED_NAME)));
}

/* ---- checking (S3) ---- */

MtmSlot
mtm_slot_of_copy(void)
{
	MtmSlot		slot = {.name = MyReplicationSlot->data.name};
	MtmCopyFile file;

	mtm_slot_request(SLOT_REFRESH, &slot);
	if (!mtm_copy_read_file(ACQUIRED_NAME, &file) || !mtm_slot_find(ACQUIRED_NAME, &slot) || slot.id != file.id)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("replication slot \"%s\" does not exist", ACQUIRED_NAME)));
	if (slot.cluster != mtm_cluster_id())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("failover slot \"%s\" was invalidated by a forced quorum or a restore", ACQUIRED_NAME),
				 errdetail("Its consumer may have received transactions that the cluster no longer has."),
				 errhint("Drop the slot, and initialize the consumer again.")));
	/* Neither may have been published yet */
	slot.begins[mtm_my_id()] = file.begins;
	slot.confirmed = Max(slot.confirmed, mtm_slot_get_use(MyReplicationSlot, slot.id).confirmed);
	return slot;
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
				 errhint("Connect to a node that mtm.slots lists for the slot, or initialize the consumer again.")));
}

uint64
mtm_slot_check_position(const MtmSlot *slot, XLogRecPtr requested)
{
	const uint64 index = IS_POSITION(requested) ? INDEX_BEFORE(requested) : slot->first;

	if (index < slot->first || index > mtm_turn_applied())
		ereport(ERROR,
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
mtm_slot_drop(const MtmSlot *slot, bool wait)
{
	uint64		until_ms;
	MtmSlot		now;

	mtm_slot_request(SLOT_REFRESH, slot);
	until_ms = mtm_lease_clock_ms() + REPORT_MS;
	while (mtm_slot_find(NameStr(slot->name), &now) && now.id == slot->id && now.active && now.owner != mtm_my_id() &&
		   (online_nodes() & (1U << now.owner)) != 0)
	{
		if (!wait && mtm_lease_clock_ms() >= until_ms)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_IN_USE),
					 errmsg("replication slot \"%s\" is active on node %d", NameStr(slot->name), now.owner),
					 errhint("Stop its consumer first.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
	}
	mtm_slot_request(SLOT_DROP, slot);

	/* The client may create it again at once, on another node.  A cancel is too late now. */
	until_ms = mtm_lease_clock_ms() + REPORT_MS;
	while ((mtm_slots_lingering() & online_nodes() & ~(1U << mtm_my_id())) != 0 && mtm_lease_clock_ms() < until_ms)
		mtm_wait(POLL_MS, MTM_WAIT_ALL_NODES,.hold_cancel = true);
}
