/*-------------------------------------------------------------------------
 *
 * slots_private.h
 *		What the files of this folder share.  README.md has the rules.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SLOTS_PRIVATE_H
#define MTM_SLOTS_PRIVATE_H

#include "access/xlog.h"
#include "nodes/replnodes.h"
#include "replication/logical.h"

#include "base/compat/replication_slot.h"
#include "consensus/commit_order/turn.h"
#include "slots.h"

/* Cluster positions (S1).  Consumers store them, so these formulas can never change. */
#define POSITION_BASE			(UINT64CONST(1) << 56)
#define POSITION_AFTER(index)	(POSITION_BASE + (((uint64) (index) + 1) << 20))
#define IS_POSITION(lsn)		((lsn) >= POSITION_AFTER(0))
#define INDEX_BEFORE(position)	((((position) - POSITION_BASE) >> 20) - 1)

#define LOCAL_SLOTS_HINT	"Set multimaster.local_slots for the consumer's role to use slots that exist on one node only."

/* ---- markers.c ---- */

/* Stored in the WAL, and recognized by its size.  A later version needs another size. */
typedef struct MtmMarker
{
	uint64		entry;			/* the entry that follows; before a commit, the transaction's first one */
	TimestampTz commit_time;	/* of that entry */
	uint64		before;			/* the applied index before the commit */
	uint64		after;			/* ... and after it; 0 in the marker of an entry */
	Oid			database;
	TransactionId xid;
} MtmMarker;

extern XLogReaderRoutine mtm_slot_wal_routine;

/* Reads a record that begins in the flushed WAL, and keeps the last commit marker.  Is the record that marker's commit? */
extern bool mtm_marker_read(XLogReaderState *reader, MtmMarker *commit);
/* NULL if the current record is not a marker */
extern const MtmMarker *mtm_marker_of(XLogReaderState *reader);
/* The index that corresponds to confirmed_flush of the acquired slot */
extern uint64 mtm_marker_index_of_slot(void);

/* ---- hints.c; these are stored in the log and the WAL ---- */

typedef enum MtmHint
{
	HINT_HIDE = 'H',
	HINT_SHOW = 'S',
	HINT_PARTITIONED = 'P',		/* followed by a table that the next TRUNCATE includes */
	HINT_RESTRICT = 'R'			/* the next TRUNCATE had no CASCADE */
} MtmHint;

/* ---- state.c ---- */

/* What this node's consumer has done with a copy */
typedef struct MtmSlotUse
{
	int64		id;
	int			sender_pid;
	XLogRecPtr	decoded;		/* by that sender */
	uint64		last_sent;		/* the last entry that produced output */
	uint64		confirmed;
} MtmSlotUse;

typedef enum MtmSlotAction
{
	SLOT_NONE,
	SLOT_REFRESH,				/* only brings the list up to date, as all actions do */
	SLOT_CREATE,
	SLOT_TAKE,
	SLOT_DROP
} MtmSlotAction;

extern bool mtm_local_slots;

/* Raises an error if the next start turns failover slots off, because a new one would prevent that start */
extern void mtm_require_lasting_failover(void);

extern bool mtm_slot_find(const char *name, MtmSlot *slot);
/* The nodes that can send the entries after index, as in MtmSlot.nodes */
extern uint32 mtm_slot_nodes(const MtmSlot *slot, uint64 index);
/* The nodes that may still have a copy of a dropped slot */
extern uint32 mtm_slots_lingering(void);
extern MtmSlotUse mtm_slot_get_use(ReplicationSlot *local, int64 id);
/* For the acquired slot */
extern void mtm_slot_set_use(const MtmSlotUse *use);
/* Has the worker commit the action, and raises its error */
extern void mtm_slot_request(MtmSlotAction action, const MtmSlot *slot);
/* Waits briefly until a node that has just come online has created the copies that it lacked */
extern void mtm_slots_await_copies(void);
/* For the worker */
extern void mtm_slots_set_complete(bool complete);
extern void mtm_slots_publish(List *slots, uint32 lingering);
extern void mtm_slots_serve(ErrorData *(*execute) (MtmSlotAction action, const MtmSlot *slot));

/* ---- copies.c ---- */

/* The file that distinguishes a copy, or the reserve, from a local slot */
typedef struct MtmCopyFile
{
	int64		id;				/* 0 in the reserve */
	uint64		begins;			/* S3; in the reserve, an LSN from which the WAL has markers */
} MtmCopyFile;

extern bool mtm_copy_read_file(const char *name, MtmCopyFile *file);
extern void mtm_copy_write_file(const char *name, MtmCopyFile file);
extern bool mtm_is_copy(const char *name);
/* The names of all slots that have the file */
extern List *mtm_copy_names(void);
/* Fills in a consistent image of the slot.  NULL if there is none. */
extern ReplicationSlot *mtm_copy_inspect(const char *name, ReplicationSlot *image);
/* For the worker */
extern void mtm_reserve_open(void);
extern bool mtm_reserve_follow_wal(void);
extern void mtm_copy_create(const MtmSlot *slot);
extern void mtm_copy_advance(const MtmSlot *slot, const MtmSlotUse *use);

/* ---- operations.c; all but the last two work on the acquired slot ---- */

/* Returns the position of a new slot if it has become a failover slot, and else its LSN */
extern XLogRecPtr mtm_slot_created(void);
extern bool mtm_slot_should_fail_over(void);
extern void mtm_slot_convert(void);
extern MtmSlot mtm_slot_of_copy(void);
/* These return the index after which a consumer continues that asks for this position */
extern uint64 mtm_slot_check_position(const MtmSlot *slot, XLogRecPtr requested);
extern uint64 mtm_slot_check_copy(const MtmSlot *slot, XLogRecPtr requested);
extern void mtm_slot_refuse_option(const char *option);
/* For the use of any slot that is not a copy */
extern void mtm_slot_check_local(const char *name, XLogRecPtr requested);
extern void mtm_slot_drop(const MtmSlot *slot, bool wait);

/* ---- worker.c, functions.c, sender.c, decoder.c ---- */

/* Reads a table of the extension that has no null values, even if the node is not online */
extern void mtm_slots_scan(char *table, void (*read_row) (const Datum *values));

extern void mtm_slot_functions_init(void);
/* Sends CopyBothResponse by calling begin_copy, and returns when the client ends the stream */
extern void mtm_slot_stream(const StartReplicationCmd *command, void (*begin_copy) (void));

extern void mtm_decoder_begin(LogicalDecodingContext *ctx, uint64 start, XLogRecPtr requested, XLogRecPtr converted_by);
extern void mtm_decoder_step(LogicalDecodingContext *ctx);
/* The consumer has been sent everything up to this entry */
extern uint64 mtm_decoder_done(void);

#endif							/* MTM_SLOTS_PRIVATE_H */
