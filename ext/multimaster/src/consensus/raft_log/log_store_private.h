/*-------------------------------------------------------------------------
 *
 * log_store_private.h
 *		State of the log store, shared by its files only.
 *
 *	 log_store.c		open state, append, sync, truncate, trim
 *	 log_tail.c			newest records in memory, in disk format
 *	 log_segment.c		segment files: spares, a new one, recycling
 *	 log_recover.c		log_open(), log_discard()
 *	 log_read.c			reading back, terms, configurations
 *	 log_vote.c			vote and mark files
 *	 log_syncer.c		the thread of log_sync_start(), and the lock
 *	 log_raft_ops.c		what the Raft core may ask
 *
 * Everything here runs with the store's lock held.  The thread lets it go while
 * it waits for the disk, and finds afterwards at most more entries appended,
 * and more of the older segments read.  What the owner calls takes the lock; what
 * the files of the store call of each other does not (log_*_locked() where both
 * exist).
 *
 * Where indexes stand:
 *
 *	 first .. flushed		on disk (the segments' own state ends at flushed)
 *	 flushed+1 .. attempted	may be on disk, from a sync that failed
 *	 .. last				in the tail only
 *
 * durable <= flushed is what log_sync() has reported.  Everything above flushed
 * is in the tail.  Bytes on disk above flushed are written again by the next
 * sync, with the same records; when one of those is truncated instead, the next
 * sync starts a new segment (F3 in log_format.h), as it does when a flushed
 * record is truncated.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_STORE_PRIVATE_H
#define LOG_STORE_PRIVATE_H

#include <pthread.h>

#include "log_format.h"

#define LOG_SPARES	2			/* trimmed segments kept for reuse */

struct log_segment
{
	uint64_t	first;
	uint64_t	gen;
	uint64_t	prev_gen;
	uint64_t	prev_term;
	uint64_t	config_index;
	uint32_t	prev_crc;
	uint32_t	prev_end;
	uint32_t	header_crc;
	uint32_t	data_off;
	uint32_t	bytes;			/* of the file */
	uint32_t	end;			/* of its last record; the last segment's: of flushed */

	/*
	 * What has been read, or written, so far: records first .. scan_next - 1
	 * have been checked, their configurations are known and sparse[] holds the
	 * offset of each LOG_SPARSE-th.  In the last segment scan_next is flushed +
	 * 1 always.
	 */
	uint64_t	scan_next;
	uint64_t	scan_term;
	uint32_t	scan_off;
	uint32_t	scan_crc;
	uint32_t   *sparse;
	unsigned	n_sparse;
	unsigned	max_sparse;
};

/* A segment that a truncation emptied, until the new segment is in place */
struct log_doomed
{
	uint64_t	first;
	uint32_t	bytes;
};

struct log_config
{
	uint64_t	index;
	uint32_t	len;
	void	   *data;
};

struct log_tail_block;

struct log_tail_entry
{
	struct log_record *rec;
	uint64_t	pos;			/* bytes of records appended before this one */
};

struct log_tail
{
	struct log_tail_block *oldest;
	struct log_tail_block *newest;
	struct log_tail_entry *entries; /* entry of index i is at i modulo max */
	uint64_t	first;			/* first .. last are here; last + 1 when empty */
	uint64_t	last;
	uint64_t	max;			/* power of two */
	uint64_t	pos;			/* bytes of records appended so far */
	size_t		block_bytes;	/* all blocks in use */
	struct log_tail_block *unused;
	unsigned	n_unused;
};

enum log_job
{
	LOG_JOB_SYNC,
	LOG_JOB_TRIM,
	LOG_JOB_VOTE
};

enum log_job_state
{
	LOG_JOB_IDLE,
	LOG_JOB_ASKED,
	LOG_JOB_WORKING,
	LOG_JOB_DONE
};

struct log_syncer
{
	pthread_t	thread;
	bool		started;
	bool		quit;
	bool		busy;			/* with a job, or what follows it */
	enum log_job_state state;
	pthread_cond_t asked;
	pthread_cond_t rested;
	int			event_fd;		/* readable: a job is done */
	enum log_job job;
	uint64_t	index;			/* sync up to it; trim below it */
	uint64_t	term;			/* vote */
	uint8_t		vote;
	enum log_status status;		/* of the job that is done */
};

struct log_store
{
	pthread_mutex_t lock;
	struct log_syncer syncer;

	char	   *dir;
	struct log_options opt;
	struct log_error error;
	bool		poisoned;		/* a write failed: what is on disk is unknown */

	int			dirfd;
	int			mark_fd;		/* also holds the lock against a second writer */
	int			fd;				/* last segment, for writing */
	uint64_t	fd_gen;
	int			read_fd;		/* an older one */
	uint64_t	read_gen;

	struct log_segment *segs;	/* by first; never empty after log_open() */
	unsigned	n_segs;
	unsigned	max_segs;
	struct log_doomed *doomed;
	unsigned	n_doomed;
	unsigned	max_doomed;

	uint64_t	last;
	uint64_t	attempted;
	uint64_t	flushed;
	uint64_t	durable;
	bool		cut_pending;	/* the next sync starts a new segment at flushed + 1 */
	bool		dir_dirty;		/* changed names may not be on disk yet */
	bool		mark_dirty;		/* it names an earlier index, segment or epoch */
	uint64_t	epoch;
	uint64_t	next_gen;

	struct log_tail tail;

	struct log_config *configs; /* by index; all in segments' headers and in what
								 * was scanned */
	unsigned	n_configs;
	unsigned	max_configs;

	char	   *window;			/* last chunk read from disk */
	uint32_t	window_size;
	uint64_t	window_gen;		/* 0: nothing */
	uint32_t	window_off;
	uint32_t	window_len;
	uint64_t	cursor_gen;		/* where the last read ended */
	uint64_t	cursor_index;
	uint32_t	cursor_off;
	void	   *entry_copy;		/* of log_read(); NULL or LOG_MAX_PAYLOAD bytes */

	uint64_t	spares[LOG_SPARES + 1];
	unsigned	n_spares;
	int			prepare_fd;		/* -1: none in the making */
	uint32_t	prepare_off;
	uint32_t	prepare_retry;	/* not before the last segment is as full as this */

	uint64_t	term;
	uint8_t		vote;
};

static inline struct log_segment *
log_last_segment(struct log_store *ls)
{
	return &ls->segs[ls->n_segs - 1];
}

static inline uint64_t
log_segment_next(struct log_store *ls, const struct log_segment *seg)
{
	return seg == log_last_segment(ls) ? ls->flushed + 1 : seg[1].first;
}

/* Only the owner appends, so it may read its end without the lock */
static inline uint64_t
log_first_locked(const struct log_store *ls)
{
	return ls->segs[0].first;
}

/* log_syncer.c */
extern bool log_syncer_init(struct log_store *ls);
/* Waits for the thread, if there is one */
extern void log_syncer_end(struct log_store *ls);
/* Owner, with the lock: until the thread has nothing to do */
extern void log_syncer_wait(struct log_store *ls);
extern void log_lock(struct log_store *ls);
extern void log_unlock(struct log_store *ls);
/* With the lock: let others have it while a system call waits for the disk */
extern void log_disk_begin(struct log_store *ls);
extern void log_disk_end(struct log_store *ls);

/* log_store.c */
/* *bytes: size of the records that were waiting */
extern enum log_status log_sync_locked(struct log_store *ls, uint64_t upto, uint64_t *bytes);
/* Drop the oldest n segments from memory; at least one must remain */
extern void log_forget_segments(struct log_store *ls, unsigned n);
extern enum log_status log_trim_locked(struct log_store *ls, uint64_t keep_from);
extern enum log_status log_fail(struct log_store *ls, enum log_status status, int os_errno,
								const char *fmt,...) __attribute__((format(printf, 4, 5)));

/* A failed write: no space, or the end of this store */
extern enum log_status log_fail_write(struct log_store *ls, int os_errno, const char *what,
									  const char *name);
extern enum log_status log_no_memory(struct log_store *ls);
/* The file is damaged, or of a later version */
extern enum log_status log_fail_file(struct log_store *ls, enum log_status status, uint32_t version,
									 const char *name);
/* Make room for one more element of size bytes; false: no memory */
extern bool log_grow(void *array, unsigned n, unsigned *max, size_t size);

/* log_tail.c: LOG_OK or LOG_NO_MEMORY */
extern enum log_status log_tail_add(struct log_tail *tail, const struct raft_entry *entry);
extern struct log_record *log_tail_get(const struct log_tail *tail, uint64_t index);
extern bool log_tail_has(const struct log_tail *tail, uint64_t index);
extern uint64_t log_tail_bytes_from(const struct log_tail *tail, uint64_t from);
extern void log_tail_cut(struct log_tail *tail, uint64_t from);
/* Forget the oldest up to upto while more than bytes are held */
extern void log_tail_shrink(struct log_tail *tail, uint64_t upto, size_t bytes);
extern void log_tail_free(struct log_tail *tail);

/* log_segment.c */
/* Start a new segment at flushed + 1, with room for a record of need bytes.  The
 * directory must be settled.  base_term counts only when there is no segment yet. */
extern enum log_status log_segment_roll(struct log_store *ls, uint32_t need, uint64_t base_term);
/* What is left to do after log_segment_roll(): make the name durable, then
 * remove the segments that the new one supersedes */
extern enum log_status log_segment_settle(struct log_store *ls);
/* Work on the next spare, in proportion to the bytes just synced */
extern void log_segment_prepare(struct log_store *ls, uint64_t synced_bytes);
/* Make a file a spare, or remove it; to be settled before anything is written */
extern enum log_status log_segment_recycle(struct log_store *ls, uint64_t first, uint32_t bytes);
extern void log_segment_from_header(struct log_segment *seg, const struct log_segment_header *h);
/* Room to count n more records; false: no memory */
extern bool log_segment_reserve(struct log_segment *seg, unsigned n);
/* The record at scan_off has been checked or written: count it */
extern void log_segment_advance(struct log_segment *seg, const struct log_record *rec);

/* log_read.c */
extern enum log_status log_read_many_locked(struct log_store *ls, uint64_t index, uint64_t upto,
											uint32_t max_bytes, struct raft_entry *entries,
											unsigned max_entries, unsigned *n);
extern uint64_t log_term_locked(struct log_store *ls, uint64_t index);
/* At least need bytes of the segment from off on; NULL: see *status */
extern const void *log_window(struct log_store *ls, struct log_segment *seg, uint32_t off,
							  uint32_t need, enum log_status *status);
/* The record at off if it is that entry and intact; LOG_NOT_THERE if it is not */
extern enum log_status log_check_record(struct log_store *ls, struct log_segment *seg,
										uint32_t off, uint64_t index,
										const struct log_record **rec);
/* The same where it must be there: LOG_CORRUPT */
extern enum log_status log_read_record(struct log_store *ls, struct log_segment *seg,
									   uint32_t off, uint64_t index,
									   const struct log_record **rec);
extern enum log_status log_fail_record(struct log_store *ls, const struct log_segment *seg,
									   uint64_t index, uint32_t off);
/* Check the record at scan_off and count it.  LOG_NOT_THERE: it is not a valid one. */
extern enum log_status log_scan_one(struct log_store *ls, struct log_segment *seg);
/* Offset of a record that is on disk; it has been checked up to its header */
extern enum log_status log_locate(struct log_store *ls, uint64_t index,
								  struct log_segment **seg, uint32_t *off);
extern enum log_status log_add_config(struct log_store *ls, uint64_t index, const void *data,
									  uint32_t len);
/* Newest known at or below index; NULL: none */
extern const struct log_config *log_find_config(const struct log_store *ls, uint64_t index);
extern void log_free_config(struct log_store *ls, unsigned from, unsigned n);

/* log_vote.c */
extern enum log_status log_write_vote(struct log_store *ls, uint64_t term, uint8_t vote);
extern enum log_status log_read_vote(struct log_store *ls, bool *exists);
extern enum log_status log_write_mark(struct log_store *ls);
extern enum log_status log_read_mark(struct log_store *ls, struct log_mark *mark);

#endif							/* LOG_STORE_PRIVATE_H */
