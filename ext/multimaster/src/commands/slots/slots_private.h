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

/* MtmSlot.begins of an invalidated copy */
#define BEGINS_NEVER			((uint64) PG_INT64_MAX)
/* MtmSlot.id of a temporary slot that has cluster positions.  It has no row and no copies. */
#define TEMPORARY_ID(pid)		(-1 - (int64) (pid))
#define IS_TEMPORARY(id)		((id) < -1)

#define LOCAL_SLOTS_HINT	"Set multimaster.local_slots for the consumer's role to use slots that exist on one node only."

/* ---- markers.c ---- */

/* Stored in the WAL, and recognized by its size.  If a hint follows in the same record, it is a note. */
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
/* A note is a hint that the decoder reads before its transaction is replayed.  Its entry is 0 in the first one of a batch. */
extern void mtm_note_write(const char *hint);
extern const MtmMarker *mtm_note_of(XLogReaderState *reader);
#define NOTE_HINT(note)		((const char *) ((note) + 1))
/* The last entry that this process has begun to commit */
extern uint64 mtm_marker_last_commit(void);
/* Flushes the WAL, and returns an index up to which it has all entries */
extern uint64 mtm_marker_flush(void);
/* The index that corresponds to confirmed_flush of the acquired slot */
extern uint64 mtm_marker_index_of_slot(void);

/* ---- hints.c; these are stored in the log and the WAL ---- */

typedef enum MtmHint
{
	HINT_HIDE = 'H',
	HINT_SHOW = 'S',
	HINT_PARTITIONED = 'P',		/* followed by a table that the next TRUNCATE includes */
	HINT_RESTRICT = 'R',		/* the next TRUNCATE had no CASCADE */
	HINT_SIZE = 'N',			/* a note: the number of changes of a large transaction */
	HINT_MESSAGE = 'M'			/* a note: the database's ID, and the prefix and content of a non-transactional message in hex */
} MtmHint;

/* More changes than this need HINT_SIZE (S9) */
#define LARGE_TRANSACTION	60000

/* The worker's step for SLOT_MESSAGE */
extern void mtm_hint_record_message(const MtmSlot *request);

/* ---- state.c ---- */

/* What this node's consumer has done with a copy */
typedef struct MtmSlotUse
{
	int64		id;
	int			sender_pid;
	XLogRecPtr	decoded;		/* by that sender */
	uint64		last_sent;		/* the last entry that produced output */
	uint64		confirmed;
	uint64		progress[4];	/* sent; and written, flushed and applied by the consumer */
	bool		has_positions;	/* the consumer does not go by the copy's LSN (S4) */
} MtmSlotUse;

typedef enum MtmSlotAction
{
	SLOT_NONE,
	SLOT_REFRESH,				/* only brings the list up to date, as all actions do */
	SLOT_CREATE,
	SLOT_TAKE,
	SLOT_RELEASE,				/* see mtm_slot_release() */
	SLOT_DROP,
	SLOT_MESSAGE				/* the ID is the handle of a DSM segment with the argument of HINT_MESSAGE */
} MtmSlotAction;

extern bool mtm_local_slots;

/* Positions need a common commit order */
#define mtm_slots_have_order()	(!mtm_shared->eventual)

/* Raises an error if the next start turns failover slots off, because a new one would prevent that start */
extern void mtm_require_lasting_failover(void);

extern bool mtm_slot_find(const char *name, MtmSlot *slot);
/* The nodes that can send the entries after index, as in MtmSlot.nodes */
extern uint32 mtm_slot_nodes(const MtmSlot *slot, uint64 index);
/* Is a consumer using it on another node that is online? */
extern bool mtm_slot_is_active_elsewhere(const MtmSlot *slot);
/* Has every node reported that it cannot continue at the confirmed position? */
extern bool mtm_slot_is_lost(const MtmSlot *slot);
/* Does the session's database have a slot with cluster positions? */
extern bool mtm_slots_in_database(void);
extern uint32 mtm_slots_online_nodes(void);
extern int	mtm_slots_worker_pid(void);
/* The nodes that may still have a copy of a dropped slot */
extern uint32 mtm_slots_lingering(void);
extern MtmSlotUse mtm_slot_get_use(ReplicationSlot *local, int64 id);
/* Zeroes if that process streams no slot with cluster positions */
extern MtmSlotUse mtm_slot_use_of_sender(int pid);
/* For the acquired slot */
extern void mtm_slot_set_use(const MtmSlotUse *use);
/* Has the worker commit the action, and raises its error.  Returns the index of that commit. */
extern uint64 mtm_slot_request(MtmSlotAction action, const MtmSlot *slot);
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
extern void mtm_copy_invalidate(const MtmSlot *slot);
extern void mtm_copy_advance(const MtmSlot *slot, const MtmSlotUse *use);

/* ---- operations.c: for the acquired slot ---- */

/* Returns the cluster position of a new slot if it has one, and else its LSN.  first is 0 unless it was copied from such a slot. */
extern XLogRecPtr mtm_slot_created(uint64 first);
extern bool mtm_slot_should_fail_over(void);
extern void mtm_slot_convert(void);
/* Fails if it is in use on another node */
extern MtmSlot mtm_slot_of_copy(void);
/* Makes this node the owner, and publishes confirmed and active */
extern void mtm_slot_take(const MtmSlot *slot);
/* These return the index after which a consumer continues that asks for this position */
extern uint64 mtm_slot_check_position(const MtmSlot *slot, XLogRecPtr requested);
extern uint64 mtm_slot_check_copy(const MtmSlot *slot, XLogRecPtr requested);
extern void mtm_slot_check_options(LogicalDecodingContext *ctx, bool is_copy);
extern void mtm_slot_refuse_option(const char *option);
/* Lets PostgreSQL release the WAL before lsn */
extern void mtm_slot_confirm_lsn(XLogRecPtr lsn);

/* ---- operations.c: for any slot ---- */

/* Describes a copy or a temporary slot with cluster positions, as far as this node knows.  False for other slots. */
extern bool mtm_slot_describe(const char *name, MtmSlot *slot, MtmSlotUse *use);
extern bool mtm_slot_has_positions(const char *name);
extern void mtm_slot_refuse_active(const MtmSlot *slot);
/* Marks it to be dropped after some minutes, unless it is used again */
extern void mtm_slot_release(const MtmSlot *slot, bool wait);
/* For the use of any slot that is not a copy */
extern void mtm_slot_check_local(const char *name, XLogRecPtr requested);
extern void mtm_slot_drop(const MtmSlot *slot, bool wait);

/* ---- consumers.c ---- */

/* What one call of a function returns */
typedef enum MtmShown
{
	SHOWN_LSNS,
	SHOWN_AMBIGUOUS,			/* LSNs in the views, and an error for the current location */
	SHOWN_POSITIONS,			/* for the current location and for failover slots */
	SHOWN_TO_CONSUMER			/* also for the other slots */
} MtmShown;

extern void mtm_consumers_init(void);
/* Does a session get cluster positions from SQL once it is known to be a consumer? */
extern bool mtm_positions_are_enabled(void);
/* Does this one? */
extern bool mtm_is_consumer(void);
/* Makes the session a consumer, because it reads a slot with SQL or has a temporary one */
extern void mtm_consumer_polls(void);
/* In the planner hook: marks the calls that mtm_shown_to() decides about, by what else the statement does */
extern void mtm_consumers_mark_calls(Query *query);
extern MtmShown mtm_shown_to(FunctionCallInfo fcinfo);
/* In place of pg_current_wal_lsn() and its variants, and of the functions that name a WAL file */
extern Datum mtm_show_current_location(FunctionCallInfo fcinfo, PGFunction original);
extern Datum mtm_show_wal_file(FunctionCallInfo fcinfo, PGFunction original);
/* In place of the two functions that subtract locations */
extern Datum mtm_show_distance(FunctionCallInfo fcinfo, PGFunction original);
/* Has the session just been shown this as the end of the WAL?  Then it is not an LSN of another node. */
extern bool mtm_lsn_was_shown(XLogRecPtr lsn);

/* ---- tools.c ---- */

/* Does the application name belong to a change capture tool? */
extern bool mtm_tool_is_known(void);
/* Raises an error if the query is that of PostgreSQL's slot synchronization */
extern void mtm_tool_refuse_slot_sync(void);
extern Datum mtm_tool_xid_age(FunctionCallInfo fcinfo, PGFunction original);
/* Must the header of each message have the end of the previous transaction as its position? */
extern bool mtm_tool_needs_previous_end(const List *options);

/* ---- views.c, poller.c: wrappers of built-in functions ---- */

extern Datum mtm_slots_show_slots(FunctionCallInfo fcinfo, PGFunction original);
extern Datum mtm_slots_show_senders(FunctionCallInfo fcinfo, PGFunction original);
extern Datum mtm_slots_show_published(FunctionCallInfo fcinfo, PGFunction original);
/* pg_logical_slot_get_changes() and its variants, for the acquired slot */
extern Datum mtm_slot_poll(FunctionCallInfo fcinfo, MtmSlot slot, bool consumes);

/* ---- worker.c, functions.c, sender.c, decoder.c ---- */

/* Reads a table of the extension that has no null values, even if the node is not online */
extern void mtm_slots_scan(char *table, void (*read_row) (const Datum *values));

extern void mtm_slot_functions_init(void);
/* Sends CopyBothResponse by calling begin_copy, and returns when the client ends the stream */
extern void mtm_slot_stream(const StartReplicationCmd *command, void (*begin_copy) (void));

extern void mtm_decoder_begin(LogicalDecodingContext *ctx, uint64 start, XLogRecPtr requested, XLogRecPtr converted_by);
extern void mtm_decoder_step(LogicalDecodingContext *ctx);
/* Sends no entry after this one; with 0, none after the one that is being sent */
extern void mtm_decoder_stop_after(uint64 index);
extern bool mtm_decoder_has_stopped(void);
/* All WAL has been decoded that existed when this entry was applied.  Not every entry has a commit record. */
extern void mtm_decoder_reach(uint64 index);
/* The first entry that has been sent, or 0 */
extern uint64 mtm_decoder_first_sent(void);
/* The consumer has been sent everything up to this entry */
extern uint64 mtm_decoder_done(void);

#endif							/* MTM_SLOTS_PRIVATE_H */
