/*-------------------------------------------------------------------------
 *
 * images.h
 *		What the journal keeps for the conflict resolution of core/merge/resolve.h.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_IMAGES_H
#define MTM_JOURNAL_IMAGES_H

#include "core/merge/resolve.h"
#include "capture/writeset/capture.h"

/* ---- seen.c ---- */

/* What the origin of any entry is known to have seen */
extern void mtm_seen_init(struct merge_seen *seen, merge_version version, merge_version horizon);
/* Adds what the record says.  Returns whether the entry is a repair rather than a client's transaction. */
extern bool mtm_seen_decode(struct merge_seen *seen, const MtmChange *change);

/* ---- images.c ---- */

/* The position of a change in its row's past */
typedef struct MtmImagePlace
{
	struct merge_row was;		/* before the change */
	merge_version version;
	merge_version born;			/* of the life that the change belongs to */
	bool		taken;
	bool		is_repair;
} MtmImagePlace;

/* What replication/async_merge/ keeps beside the records.  These values are stored on disk. */
typedef enum MtmImageAnnotation
{
	MTM_MEMO_NONE = 0,
	MTM_MEMO_MOVED = 'M',		/* this node has continued the life "born" as the life "version" of "other" */
	MTM_MEMO_RESTORED = 'R',	/* likewise */
	MTM_MEMO_STRANGER = 'S',	/* the life "born" lies between those two, but is that of another row */
	MTM_MEMO_SURVIVOR = 'D',	/* the row was discarded as a duplicate of the one with the tuple's key */
	MTM_MEMO_UPDATE = 'U'
} MtmImageAnnotation;

typedef struct MtmStoredImage
{
	struct merge_record record; /* without image and other */
	MtmRowKey	key;
	MtmRowKey	other;
	HeapTuple	tuple;			/* NULL if there is none */
	int64		sequence;
	MtmImageAnnotation memo;			/* replaces record.kind */
	const bool *changed;		/* for MTM_MEMO_UPDATE, by attnum - 1 */
} MtmStoredImage;

typedef void (*MtmImageVisitor) (const MtmStoredImage *image, void *arg);

/* For mtm_on_row_change() */
extern void mtm_images_capture(Relation rel, TupleTableSlot *old, TupleTableSlot *row, bool moved);
/* At commit, with the body of each record that this has added.  next: the number of its change. */
extern void mtm_images_commit(const StringInfo body, merge_version version, merge_version next);
/* A change of another node has met "old", which may be NULL.  row is NULL for a deletion. */
extern void mtm_images_merged(Relation rel, const MtmRowKey *key, TupleTableSlot *old, TupleTableSlot *row, bool moved,
							  const MtmImagePlace *place);
/* The images of rows that were born before this number no longer count */
extern void mtm_images_truncate(Oid relid, merge_version number);

/* Visits the images of one key, or of all if key is NULL.  What the visitor allocates is freed. */
extern void mtm_images_scan(Relation rel, const MtmRowKey *key, MtmImageVisitor visit, void *arg);
/* No less than merge_record.kept of the images so far, and less than that of later entries */
extern merge_version mtm_images_clock(void);
/* The number of the table's last TRUNCATE, or 0 if that is not above the horizon */
extern merge_version mtm_truncated_at(const MtmRelation *rel);
/* Once a minute, with an active snapshot */
extern void mtm_images_forget(merge_version horizon);

/* Memos that link lives.  Those of moves are made automatically. */
extern void mtm_images_keep_link(MtmImageAnnotation kind, const MtmRowKey *key, merge_version born, const MtmRowKey *other, merge_version next);
extern void mtm_images_scan_links(Relation rel, const MtmRowKey *key, MtmImageVisitor visit, void *arg);
/* Memos of survivors (core/merge/resolve.h, S8).  version is that of the repair. */
extern void mtm_images_keep_survivor(const MtmRowKey *key, merge_version version, TupleTableSlot *survivor);
extern void mtm_images_scan_survivors(Relation rel, const MtmRowKey *key, MtmImageVisitor visit, void *arg);
/* Memos of updates.  Each is deleted when it has been visited. */
extern void mtm_images_keep_missed(const MtmRowKey *key, merge_version version, merge_version born, TupleTableSlot *row,
								   const bool *changed);
extern void mtm_images_take_missed(Relation rel, const MtmRowKey *key, MtmImageVisitor visit, void *arg);

#endif							/* MTM_JOURNAL_IMAGES_H */
