/*-------------------------------------------------------------------------
 *
 * state.c
 *		Settings, and the memory that sessions share with the slot worker.
 *
 * Sessions cannot use the tables themselves: they may be in another database or in a read-only
 * transaction, and a rollback must not undo what they did to a slot.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/guc.h"

#include "base/compat/guc.h"
#include "base/compat/proc.h"
#include "slots_private.h"

#define AREA_NAME	"multimaster slots"

/* Other nodes may have a higher limit */
#define MAX_LISTED	(max_replication_slots + 100)

/* Must be well below the age of the reserve (S5) */
#define REQUEST_TIMEOUT_MS	30000
#define COMPLETE_TIMEOUT_MS	3000

typedef struct Request
{
	MtmSlotAction action;		/* SLOT_NONE once it is answered */
	uint64		number;
	uint64		until_ms;
	MtmSlot		slot;
	uint64		index;
	int			sqlerrcode;
	char		message[256];
} Request;

static struct
{
	LWLock	   *lock;			/* also protects the three arrays */
	int			worker_procno;
	bool		has_requests;
	int			n_listed;
	uint32		lingering;
	bool		is_complete;	/* the last round of the worker began while the node was online */
}		   *shared;

static MtmSlot *listed;
static MtmSlotUse *uses;		/* parallel to PostgreSQL's array of slots */
static Request *requests;		/* by process */

bool		mtm_failover_slots = false;
bool		mtm_local_slots = false;

static void
init_memory(void *memory)
{
	shared = memory;
	shared->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	shared->worker_procno = MTM_NO_PROC;
	listed = (MtmSlot *) ((char *) memory + MAXALIGN(sizeof(*shared)));
	uses = (MtmSlotUse *) (listed + MAX_LISTED);
	requests = (Request *) (uses + max_replication_slots);
}

void
mtm_slots_init(void)
{
	DefineCustomBoolVariable("multimaster.failover_slots", "Keeps logical replication slots on all nodes.",
							 "Their consumers receive positions that are valid on every node.",
							 &mtm_failover_slots, mtm_standard && XLogLogicalInfoActive(), PGC_POSTMASTER, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("multimaster.local_slots", "Exempts the slots of this session from multimaster.failover_slots.", NULL,
							 &mtm_local_slots, false, PGC_USERSET, 0, NULL, NULL, NULL);
	mtm_consumers_init();
	if (!mtm_failover_slots)
		return;
	if (!XLogLogicalInfoActive())
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("multimaster.failover_slots needs wal_level \"logical\""),
				 errhint("Set wal_level = logical.")));
	mtm_shared_area_add(AREA_NAME, MAXALIGN(sizeof(*shared)) + MAX_LISTED * sizeof(MtmSlot) + max_replication_slots * sizeof(MtmSlotUse),
						sizeof(Request), init_memory);
	mtm_shared_locks_add(AREA_NAME, 1);
	mtm_slot_functions_init();
}

void
mtm_require_lasting_failover(void)
{
	static struct config_generic *slots = NULL;
	static struct config_generic *level = NULL;
	bool		stays_on;

	(void) mtm_guc_value("multimaster.failover_slots", &slots);
	(void) mtm_guc_value("wal_level", &level);
	if (slots->status & GUC_PENDING_RESTART)
		stays_on = slots->source > PGC_S_FILE || (!(slots->status & GUC_IS_IN_FILE) && mtm_standard);
	else
		stays_on = slots->source != PGC_S_DEFAULT || (slots->status & GUC_IS_IN_FILE) || mtm_standard;
	if (!stays_on || (level->source <= PGC_S_FILE && (level->status & GUC_PENDING_RESTART)))
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot create a failover slot, because the next restart turns failover slots off"),
				 errdetail("The nodes would not start with this slot."),
				 errhint("Use \"mtm config set\" to keep wal_level = logical and multimaster.failover_slots = on, or restart the nodes first.")));
}

bool
mtm_failover_slots_pending(void)
{
	static struct config_generic *setting = NULL;

	return mtm_standard && XLogLogicalInfoActive() &&
		strcmp(mtm_guc_value("multimaster.failover_slots", &setting), "off") == 0 && setting->source == PGC_S_DEFAULT;
}

/* ---- the list of slots ---- */

void
mtm_slots_publish(List *slots, uint32 lingering)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->worker_procno = mtm_my_procno;
	shared->lingering = lingering;
	shared->n_listed = Min(list_length(slots), MAX_LISTED);
	for (int i = 0; i < shared->n_listed; i++)
		listed[i] = *(MtmSlot *) list_nth(slots, i);
	LWLockRelease(shared->lock);
}

void
mtm_slots_set_complete(bool complete)
{
	shared->is_complete = complete;
}

void
mtm_slots_await_copies(void)
{
	const uint64 until_ms = mtm_lease_clock_ms() + COMPLETE_TIMEOUT_MS;

	while (mtm_serves() && !shared->is_complete && mtm_lease_clock_ms() < until_ms)
		mtm_wait(10, MTM_WAIT_STARTUP);
}

uint32
mtm_slots_lingering(void)
{
	return shared->lingering;
}

bool
mtm_slot_find(const char *name, MtmSlot *slot)
{
	bool		found = false;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < shared->n_listed && !found; i++)
	{
		found = strcmp(NameStr(listed[i].name), name) == 0;
		if (found)
			*slot = listed[i];
	}
	LWLockRelease(shared->lock);
	return found;
}

uint32
mtm_slot_nodes(const MtmSlot *slot, uint64 index)
{
	uint32		nodes = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES && slot->cluster == mtm_shared->cluster; id++)
	{
		const MtmMemberStatus *member = &mtm_shared->member[id];

		/* A node that has restarted since its report may have been rebuilt */
		if (member->id != 0 && slot->epoch[id] != 0 && slot->epoch[id] >= member->epoch && slot->begins[id] <= index)
			nodes |= 1U << id;
	}
	LWLockRelease(mtm_shared->status_lock);
	return nodes;
}

uint32
mtm_slots_online_nodes(void)
{
	uint32		nodes = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		if (!mtm_shared->member[id].referee && mtm_member_is_online(&mtm_shared->member[id]))
			nodes |= 1U << id;
	}
	LWLockRelease(mtm_shared->status_lock);
	return nodes;
}

bool
mtm_slot_is_active_elsewhere(const MtmSlot *slot)
{
	return slot->active && slot->owner != mtm_my_id() && (mtm_slots_online_nodes() & (1U << slot->owner)) != 0;
}

/* begins is 0 for a node that has not reported.  An active consumer may be further than it has confirmed. */
bool
mtm_slot_is_lost(const MtmSlot *slot)
{
	bool		is_lost = !slot->active || (mtm_slots_online_nodes() & (1U << slot->owner)) == 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		is_lost &= mtm_shared->member[id].id == 0 || mtm_shared->member[id].referee || slot->begins[id] > slot->confirmed;
	LWLockRelease(mtm_shared->status_lock);
	return is_lost;
}

bool
mtm_slots_in_database(void)
{
	const MtmDatabaseId database = mtm_db_id();
	bool		found = false;

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < shared->n_listed; i++)
		found |= listed[i].database == database;
	for (int i = 0; i < max_replication_slots; i++)
	{
		const ReplicationSlot *local = &ReplicationSlotCtl->replication_slots[i];

		found |= local->in_use && local->data.database == MyDatabaseId && uses[i].id == TEMPORARY_ID(local->active_pid);
	}
	LWLockRelease(shared->lock);
	return found;
}

int
mtm_slots_worker_pid(void)
{
	return mtm_pid_of(shared->worker_procno);
}

List *
mtm_slots_list(void)
{
	List	   *slots = NIL;
	MtmSlot    *all;
	int			n;

	if (!mtm_failover_slots)
		return NIL;
	all = palloc(MAX_LISTED * sizeof(MtmSlot));
	LWLockAcquire(shared->lock, LW_SHARED);
	n = shared->n_listed;
	memcpy(all, listed, n * sizeof(MtmSlot));
	LWLockRelease(shared->lock);
	for (MtmSlot *slot = all; slot < all + n; slot++)
	{
		ReplicationSlot image;
		const bool	has_copy = !slot->is_shadowed && mtm_copy_inspect(NameStr(slot->name), &image) != NULL &&
			!XLogRecPtrIsInvalid(image.data.confirmed_flush) && !mtm_slot_is_invalidated(&image);

		slot->nodes = mtm_slot_nodes(slot, slot->confirmed);
		slot->lag_bytes = has_copy ? (int64) (GetXLogWriteRecPtr() - image.data.confirmed_flush) : -1;
		slot->retained_bytes = has_copy ? (int64) (GetXLogWriteRecPtr() - image.data.restart_lsn) : -1;
		slots = lappend(slots, slot);
	}
	return slots;
}

/* ---- the progress of this node's consumers ---- */

MtmSlotUse
mtm_slot_get_use(ReplicationSlot *local, int64 id)
{
	MtmSlotUse	use;

	LWLockAcquire(shared->lock, LW_SHARED);
	use = uses[ReplicationSlotIndex(local)];
	LWLockRelease(shared->lock);
	if (use.sender_pid != local->active_pid)
		use.sender_pid = 0;
	return use.id == id ? use : (MtmSlotUse) {.id = id};
}

MtmSlotUse
mtm_slot_use_of_sender(int pid)
{
	MtmSlotUse	use = {0};

	LWLockAcquire(shared->lock, LW_SHARED);
	for (int i = 0; i < max_replication_slots; i++)
	{
		if (uses[i].sender_pid == pid && ReplicationSlotCtl->replication_slots[i].active_pid == pid)
			use = uses[i];
	}
	LWLockRelease(shared->lock);
	return use;
}

void
mtm_slot_set_use(const MtmSlotUse *use)
{
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	uses[ReplicationSlotIndex(MyReplicationSlot)] = *use;
	LWLockRelease(shared->lock);
}

/* ---- requests ---- */

static Request
read_request(int procno)
{
	Request		request;

	LWLockAcquire(shared->lock, LW_SHARED);
	request = requests[procno];
	LWLockRelease(shared->lock);
	return request;
}

uint64
mtm_slot_request(MtmSlotAction action, const MtmSlot *slot)
{
	Request		request = {action, requests[mtm_my_procno].number + 1, mtm_lease_clock_ms() + REQUEST_TIMEOUT_MS, *slot};

	if (!mtm_serves())
		mtm_refuse(ERROR, MTM_REFUSED_STATEMENT);
	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	requests[mtm_my_procno] = request;
	shared->has_requests = true;
	LWLockRelease(shared->lock);
	mtm_wake_procno(shared->worker_procno);

	while (request.action != SLOT_NONE)
	{
		if (mtm_lease_clock_ms() >= request.until_ms)
			ereport(ERROR,
					(errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN),
					 action == SLOT_MESSAGE ? errmsg("timed out waiting for the slot worker to send a non-transactional message") :
					 errmsg("timed out waiting for the slot worker to process failover slot \"%s\"", NameStr(slot->name)),
					 errdetail("At its first start, the worker needs a free replication slot and waits for running and prepared transactions."),
					 errhint("See the server log, and check mtm.slots before you retry.")));
		/* the worker goes on, so 57014 would be a false promise */
		if (QueryCancelPending && (action == SLOT_CREATE || action == SLOT_DROP))
		{
			QueryCancelPending = false;
			ereport(ERROR,
					(errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN),
					 errmsg("the statement was canceled while the slot worker was processing failover slot \"%s\"", NameStr(slot->name)),
					 errhint("Check mtm.slots before you retry.")));
		}
		CHECK_FOR_INTERRUPTS();
		mtm_wait(100, MTM_WAIT_ADMIN,.pid = mtm_pid_of(shared->worker_procno),.hold_cancel = true);
		request = read_request(mtm_my_procno);
	}
	if (request.sqlerrcode != 0)
		ereport(ERROR, (errcode(request.sqlerrcode), errmsg_internal("%s", request.message)));
	return request.index;
}

void
mtm_slots_serve(ErrorData *(*execute) (MtmSlotAction action, const MtmSlot *slot))
{
	static bool must_look = true;	/* a previous worker may have left some */

	if (!must_look && !shared->has_requests)
		return;
	must_look = shared->has_requests = false;
	for (int procno = 0; procno < mtm_process_count(); procno++)
	{
		const Request request = read_request(procno);
		const ErrorData *error;

		if (request.action == SLOT_NONE || mtm_lease_clock_ms() >= request.until_ms)
			continue;
		MTM_POINT("slot-taken");
		error = execute(request.action, &request.slot);
		MTM_POINT("slot-done");
		if (error != NULL && ERRCODE_TO_CATEGORY(error->sqlerrcode) == ERRCODE_TRANSACTION_ROLLBACK)
		{
			must_look = true;
			continue;
		}
		LWLockAcquire(shared->lock, LW_EXCLUSIVE);
		if (requests[procno].number == request.number)
		{
			requests[procno].action = SLOT_NONE;
			requests[procno].index = mtm_marker_last_commit();
			requests[procno].sqlerrcode = error ? error->sqlerrcode : 0;
			strlcpy(requests[procno].message, error ? error->message : "", sizeof(request.message));
		}
		LWLockRelease(shared->lock);
		mtm_wake_procno(procno);
	}
}
