/*-------------------------------------------------------------------------
 *
 * copies.c
 *		Creates and advances this node's copies of the failover slots.
 *
 * What a slot must retain to continue at an LSN depends on neither its database nor its plugin.  So the worker
 * reads the WAL once, through the reserve, and remembers points to which any slot can be moved.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "access/xlogutils.h"
#include "replication/decode.h"
#include "replication/snapbuild.h"
#include "storage/fd.h"

#include "slots_private.h"

#define SLOT_DIRECTORY		"pg_replslot"
#define FILE_PATH			SLOT_DIRECTORY "/%s/multimaster"
#define FILE_FORMAT			"version = 1\nid = " INT64_FORMAT "\nbegins = " UINT64_FORMAT "\n"

#define RESERVE_AGE_MS		60000
#define MAX_POINTS			512
#define RECORDS_PER_ROUND	100000

typedef struct SlotPoint
{
	uint64		index;			/* no later entry has committed before lsn */
	XLogRecPtr	lsn;
	XLogRecPtr	restart_lsn;
	TransactionId catalog_xmin;
	uint64		time_ms;
} SlotPoint;

static SlotPoint points[MAX_POINTS];	/* oldest first */
static int	n_points = 0;
static LogicalDecodingContext *decoding;
static uint64 reserve_index;

/* ---- files ---- */

bool
mtm_copy_read_file(const char *name, MtmCopyFile *file)
{
	const char *text = ReplicationSlotValidateName(name, DEBUG5) ? mtm_read_text_file(psprintf(FILE_PATH, name)) : NULL;

	if (text != NULL && sscanf(text, FILE_FORMAT, &file->id, &file->begins) != 2)
		*file = (MtmCopyFile) {.id = -1};	/* no row matches, so the worker replaces it */
	return text != NULL;
}

void
mtm_copy_write_file(const char *name, MtmCopyFile file)
{
	mtm_write_text_file(psprintf(FILE_PATH, name), psprintf(FILE_FORMAT, file.id, file.begins));
}

bool
mtm_is_copy(const char *name)
{
	MtmCopyFile file;

	return mtm_copy_read_file(name, &file) && file.id != 0;
}

List *
mtm_copy_names(void)
{
	DIR		   *directory = AllocateDir(SLOT_DIRECTORY);
	const struct dirent *entry;
	List	   *names = NIL;

	while ((entry = ReadDir(directory, SLOT_DIRECTORY)) != NULL)
	{
		if (strchr(entry->d_name, '.') == NULL && access(psprintf(FILE_PATH, entry->d_name), F_OK) == 0)
			names = lappend(names, pstrdup(entry->d_name));
	}
	FreeDir(directory);
	return names;
}

const char *
mtm_slot_needing_failover(void)
{
	ListCell   *lc;

	foreach(lc, mtm_copy_names())
	{
		if (mtm_shared->is_node && strcmp(lfirst(lc), MTM_RESERVE_SLOT) != 0)
			return lfirst(lc);
	}
	return NULL;
}

/* S7 */
void
mtm_slots_startup(void)
{
	const char *slot;
	ListCell   *lc;

	if (mtm_failover_slots && mtm_shared->is_node)
		return;
	if ((slot = mtm_slot_needing_failover()) != NULL)
		ereport(FATAL,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("failover slot \"%s\" exists, but multimaster.failover_slots is off", slot),
				 errhint("Turn the setting on with \"mtm config set multimaster.failover_slots=on --dir DATADIR\".  Drop all failover slots before you turn it off.")));
	foreach(lc, mtm_copy_names())
	{
		const char *path = psprintf(SLOT_DIRECTORY "/%s", (char *) lfirst(lc));

		/* PostgreSQL removes such directories when it loads the slots */
		if (rename(path, psprintf("%s.tmp", path)) != 0)
			ereport(FATAL, (errcode_for_file_access(), errmsg("could not rename directory \"%s\": %m", path)));
	}
}

/* ---- moving a slot ---- */

ReplicationSlot *
mtm_copy_inspect(const char *name, ReplicationSlot *image)
{
	ReplicationSlot *slot;

	LWLockAcquire(ReplicationSlotControlLock, LW_SHARED);
	slot = SearchNamedReplicationSlot(name, false);
	if (slot != NULL)
	{
		SpinLockAcquire(&slot->mutex);
		*image = *slot;
		SpinLockRelease(&slot->mutex);
	}
	LWLockRelease(ReplicationSlotControlLock);
	return slot;
}

/* The caller holds the slot's mutex */
static void
clear_candidates(ReplicationSlot *slot)
{
	slot->candidate_catalog_xmin = InvalidTransactionId;
	slot->candidate_xmin_lsn = slot->candidate_restart_lsn = slot->candidate_restart_valid = InvalidXLogRecPtr;
}

/* Does not acquire the slot, because a consumer that connects at that moment would fail.  Only user_pid may be using it. */
static void
move_slot(const char *name, int64 id, const SlotPoint *to, int user_pid)
{
	const TimestampTz now = GetCurrentTimestamp();
	ReplicationSlot *slot;
	MtmCopyFile file;
	bool		releases = false;

	/* no slot is created or dropped meanwhile */
	LWLockAcquire(ReplicationSlotAllocationLock, LW_SHARED);
	slot = SearchNamedReplicationSlot(name, true);
	if (slot != NULL && slot->data.confirmed_flush < to->lsn && mtm_copy_read_file(name, &file) && file.id == id)
	{
		SpinLockAcquire(&slot->mutex);
		if ((slot->active_pid == 0 || slot->active_pid == user_pid) && !mtm_slot_is_invalidated(slot) && slot->data.confirmed_flush < to->lsn)
		{
			if (TransactionIdFollows(to->catalog_xmin, slot->data.catalog_xmin))
				slot->data.catalog_xmin = to->catalog_xmin;
			releases = to->restart_lsn > slot->data.restart_lsn || slot->data.catalog_xmin != slot->effective_catalog_xmin;
			slot->data.restart_lsn = Max(slot->data.restart_lsn, to->restart_lsn);
			slot->data.confirmed_flush = to->lsn;
			slot->dirty = slot->just_dirtied = true;
			clear_candidates(slot);
			if (slot->active_pid == 0)
				mtm_slot_restart_idle_timeout(slot, now);
		}
		SpinLockRelease(&slot->mutex);
	}
	if (releases)
	{
		/* VACUUM may only go by what is on disk */
		mtm_save_dirty_slots();
		SpinLockAcquire(&slot->mutex);
		if (!slot->dirty && slot->data.catalog_xmin == to->catalog_xmin)
			slot->effective_catalog_xmin = to->catalog_xmin;
		SpinLockRelease(&slot->mutex);
		ReplicationSlotsComputeRequiredXmin(false);
		ReplicationSlotsComputeRequiredLSN();
	}
	LWLockRelease(ReplicationSlotAllocationLock);
}

/* S4.  A slot of a former cluster is useless, and retains nothing. */
void
mtm_copy_advance(const MtmSlot *slot, const MtmSlotUse *use)
{
	const uint64 index = slot->cluster == mtm_cluster_id() ? slot->confirmed : PG_UINT64_MAX;
	int			i = n_points - 1;

	/* its consumer may poll with LSNs, and then moves it itself */
	if (slot->owner == mtm_my_id() && !use->has_positions && index != PG_UINT64_MAX)
		return;
	while (i >= 0 && (points[i].index > index || (use->sender_pid != 0 && points[i].lsn > use->decoded)))
		i--;
	if (i >= 0)
		move_slot(NameStr(slot->name), slot->id, &points[i], use->sender_pid);
}

/* As PostgreSQL does when a slot exceeds max_slot_wal_keep_size */
void
mtm_copy_invalidate(const MtmSlot *slot)
{
	MtmCopyFile file;

	mtm_slot_acquire(NameStr(slot->name));
	if (mtm_copy_read_file(NameStr(slot->name), &file) && file.id == slot->id && !mtm_slot_is_invalidated(MyReplicationSlot))
	{
		SpinLockAcquire(&MyReplicationSlot->mutex);
		mtm_slot_mark_invalidated(MyReplicationSlot);
		MyReplicationSlot->data.restart_lsn = InvalidXLogRecPtr;
		SpinLockRelease(&MyReplicationSlot->mutex);
		ReplicationSlotMarkDirty();
		ReplicationSlotSave();
		ReplicationSlotsComputeRequiredXmin(false);
		ReplicationSlotsComputeRequiredLSN();
		ereport(LOG, (errmsg("invalidating failover slot \"%s\" because no node can serve it", NameStr(slot->name))));
	}
	ReplicationSlotRelease();
}

/* ---- the reserve ---- */

/* When the array is full, the gaps between points grow in proportion to their age */
static void
add_point(SlotPoint point)
{
	point.time_ms = mtm_lease_clock_ms();
	if (n_points == MAX_POINTS)
	{
		int			victim = 1;
		double		smallest = 0;

		for (int i = 1; i < n_points - 1; i++)
		{
			const double gap = (double) (points[i + 1].time_ms - points[i - 1].time_ms) / (double) (point.time_ms - points[i].time_ms + 1);

			if (i == 1 || gap < smallest)
			{
				smallest = gap;
				victim = i;
			}
		}
		n_points--;
		memmove(&points[victim], &points[victim + 1], (n_points - victim) * sizeof(SlotPoint));
	}
	points[n_points++] = point;
}

/* The worker starts again after this error, and makes a new one */
static ReplicationSlotPersistentData
require_reserve(void)
{
	ReplicationSlot image = {0};

	if (mtm_copy_inspect(MTM_RESERVE_SLOT, &image) != decoding->slot || mtm_slot_is_invalidated(&image))
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("replication slot \"%s\" was dropped or invalidated", MTM_RESERVE_SLOT)));
	return image.data;
}

void
mtm_reserve_open(void)
{
	ReplicationSlot image;
	MtmCopyFile file;
	const ReplicationSlotPersistentData *data;

	if (mtm_copy_inspect(MTM_RESERVE_SLOT, &image) != NULL &&
		(mtm_slot_is_invalidated(&image) || !mtm_copy_read_file(MTM_RESERVE_SLOT, &file) || file.id != 0))
		ReplicationSlotDrop(MTM_RESERVE_SLOT, true);
	if (mtm_copy_inspect(MTM_RESERVE_SLOT, &image) != NULL)
		mtm_slot_acquire(MTM_RESERVE_SLOT);
	else
	{
		mtm_slot_create_ephemeral(MTM_RESERVE_SLOT);
		decoding = CreateInitDecodingContext("pgoutput", NIL, false, InvalidXLogRecPtr,
											 XL_ROUTINE(.page_read = read_local_xlog_page,.segment_open = wal_segment_open,
														.segment_close = wal_segment_close), NULL, NULL, NULL);
		DecodingContextFindStartpoint(decoding);
		FreeDecodingContext(decoding);
		mtm_copy_write_file(MTM_RESERVE_SLOT, (MtmCopyFile) {.begins = MyReplicationSlot->data.restart_lsn});
		ReplicationSlotPersist();
	}
	data = &MyReplicationSlot->data;
	reserve_index = mtm_marker_index_of_slot();
	add_point((SlotPoint) {reserve_index, data->confirmed_flush, data->restart_lsn, data->catalog_xmin});
	decoding = CreateDecodingContext(InvalidXLogRecPtr, NIL, true, &mtm_slot_wal_routine, NULL, NULL, NULL);
	XLogBeginRead(decoding->reader, data->restart_lsn);
	ReplicationSlotRelease();
}

/* Takes over what PostgreSQL would release if the current record were confirmed */
static void
take_candidates(SlotPoint *point)
{
	ReplicationSlot *slot = MyReplicationSlot;

	SpinLockAcquire(&slot->mutex);
	if (slot->candidate_xmin_lsn <= point->lsn && TransactionIdFollows(slot->candidate_catalog_xmin, point->catalog_xmin))
		point->catalog_xmin = slot->candidate_catalog_xmin;
	if (slot->candidate_restart_valid <= point->lsn)
		point->restart_lsn = Max(point->restart_lsn, slot->candidate_restart_lsn);
	clear_candidates(slot);
	SpinLockRelease(&slot->mutex);
}

/* Returns whether there is more to read */
bool
mtm_reserve_follow_wal(void)
{
	static MtmMarker commit;
	const XLogRecPtr flushed = GetFlushRecPtr(NULL);
	XLogReaderState *reader = decoding->reader;
	SlotPoint	point = points[n_points - 1];
	MemoryContext caller = MemoryContextSwitchTo(decoding->context);
	int			old = 0;

	mtm_slot_acquire(MTM_RESERVE_SLOT);
	(void) require_reserve();
	for (int n = 0; n < RECORDS_PER_ROUND && reader->EndRecPtr < flushed; n++)
	{
		if (mtm_marker_read(reader, &commit))
			point.index = Max(point.index, commit.after);
		point.lsn = reader->EndRecPtr;
		LogicalDecodingProcessRecord(decoding, reader);
		if (XLogRecGetRmid(reader) == RM_STANDBY_ID)
			take_candidates(&point);
		/* Older minor releases omit this when they fast-forward, and then release catalog rows too early */
		else if ((XLogRecGetRmid(reader) == RM_HEAP_ID || XLogRecGetRmid(reader) == RM_HEAP2_ID) && TransactionIdIsValid(XLogRecGetXid(reader)))
			(void) SnapBuildProcessChange(decoding->snapshot_builder, XLogRecGetXid(reader), reader->ReadRecPtr);
	}
	ReplicationSlotRelease();
	MemoryContextSwitchTo(caller);
	if (point.lsn > points[n_points - 1].lsn)
		add_point(point);

	while (old + 1 < n_points && points[old + 1].time_ms + RESERVE_AGE_MS <= mtm_lease_clock_ms())
		old++;
	reserve_index = Max(reserve_index, points[old].index);
	move_slot(MTM_RESERVE_SLOT, 0, &points[old], 0);
	return reader->EndRecPtr < flushed;
}

/* S5 */
void
mtm_copy_create(const MtmSlot *slot)
{
	const ReplicationSlotPersistentData reserve = require_reserve();
	const Oid	database = mtm_db_oid(slot->database);
	ReplicationSlot *copy;

	if (!OidIsValid(database))
		return;
	mtm_slot_create_ephemeral(NameStr(slot->name));
	copy = MyReplicationSlot;
	SpinLockAcquire(&copy->mutex);
	copy->data.database = database;
	copy->data.plugin = slot->plugin;
	copy->data.confirmed_flush = reserve.confirmed_flush;
	copy->data.restart_lsn = reserve.restart_lsn;
	copy->data.catalog_xmin = copy->effective_catalog_xmin = reserve.catalog_xmin;
	SpinLockRelease(&copy->mutex);
	/* it had to protect all that until now */
	(void) require_reserve();
	mtm_copy_write_file(NameStr(slot->name), (MtmCopyFile) {slot->id, reserve_index});
	ReplicationSlotPersist();
	ReplicationSlotRelease();
}
