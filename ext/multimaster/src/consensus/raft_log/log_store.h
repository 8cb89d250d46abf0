/*-------------------------------------------------------------------------
 *
 * log_store.h
 *		The replicated log on disk: the consensus worker's side.
 *
 * Plain POSIX, no PostgreSQL: the referee, the unit tests and crash tests link
 * it as well.  One writer process; any number of readers through log_reader.h.
 * In it, one thread calls what is declared here, the owner; log_*_start() give
 * their work to a thread of the store.
 *
 * Files in the directory:
 *	 vote						term and vote (written new, fsynced, renamed)
 *	 mark						last synced index, written after each sync without
 *								sync of its own: survives a crash of the process
 *	 %016lx.seg					segments, named by their first index; prewritten to
 *								full size, recycled when no longer needed
 *	 %016lx.spare				segments ready for use
 *	 prepare.new				a spare in the making
 *
 * A record holds its length, index, term, type, the last index that was
 * synced when it was written, and CRC-32C chained with the previous record's
 * CRC; the first record of a segment is chained with the segment header's.  A
 * segment header holds the first index, the term before it, and the
 * configuration in force, so that opening the log reads the headers and the
 * last segment only.  log_format.h has the details.
 *
 * On open, a bad record in the last segment is
 *	 - a torn tail, and cut, when it is above everything known as synced (mark,
 *	   and the synced index in any later valid record);
 *	 - corruption otherwise: LOG_CORRUPT; the node must be rebuilt.
 * Records of earlier segments are checked when they are read: LOG_CORRUPT from
 * log_read() and log_read_many() then.  Only the caller can know whether such a
 * segment is still needed; if not, log_discard() removes it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_STORE_H
#define LOG_STORE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/raft/raft.h"

enum log_status
{
	LOG_OK = 0,
	LOG_IO,						/* errno in error->os_errno; never use the store again */
	LOG_NO_SPACE,				/* disk full; nothing of the batch counts as written */
	LOG_CORRUPT,				/* a record that was synced is damaged */
	LOG_NOT_THERE,				/* index below first or above last */
	LOG_NO_MEMORY,
	LOG_TOO_BIG,				/* payload over LOG_MAX_PAYLOAD; nothing was appended */
	LOG_OTHER_CLUSTER,			/* the files are another cluster's */
	LOG_NEWER					/* the files are of a later version than this build reads */
};

#define LOG_MAX_PAYLOAD	(1024 * 1024)

struct log_error
{
	enum log_status status;
	int			os_errno;
	char		message[512];	/* names file, offset, index */
};

struct log_options
{
	uint32_t	segment_bytes;	/* 0: 16 MB; may differ from that of older files */
	uint32_t	tail_bytes;		/* newest records kept in memory, for sending; 0: 4 MB */
	uint64_t	cluster;		/* must match the files' */
	bool		must_exist;		/* an empty directory is an error, not a new log */
	bool		skip_damage;	/* see log_open() */
};

struct log_store;

/* base_index/base_term: used when the directory is empty: the log starts after
 * that index (0, 0 for a new cluster) with that configuration payload.
 *
 * With skip_damage, the log begins after an older segment that is missing or has
 * a bad header or size.  The store is returned, but error->status is LOG_CORRUPT
 * instead of LOG_OK: call log_discard() before any write, or give the store up. */
extern struct log_store *log_open(const char *dir, const struct log_options *opt,
								  uint64_t base_index, uint64_t base_term,
								  const void *config, uint32_t config_len,
								  struct log_error *error);
/* What was not synced is lost.  NULL is fine. */
extern void log_close(struct log_store *ls);

/* Entries become readable at once; durable after log_sync().  entries[i].term
 * and type are stored, the payload is copied; first must be log_last() + 1.  All
 * or nothing. */
extern enum log_status log_append(struct log_store *ls, uint64_t first,
								  const struct raft_entry *entries, unsigned n);
/* One write and one fdatasync for all appended since the last call (some more
 * when a segment is full).  After success log_durable() == log_last(). */
extern enum log_status log_sync(struct log_store *ls);

/*
 * log_sync(), log_trim() and log_save_vote() by a thread of the store, so that
 * the owner need not wait for the disk; a sync is of what was appended before the
 * call.  The owner goes on to append and read; log_truncate() waits for the
 * thread.  When it is over log_job_finished() tells the outcome, once, and until
 * then no other job can be started.  log_job_fd() becomes readable then, possibly
 * an instant later, until log_job_clear().  LOG_OK: it has begun.
 */
extern enum log_status log_sync_start(struct log_store *ls);
/* Are there entries that are not durable yet? */
extern bool log_wants_sync(struct log_store *ls);
extern enum log_status log_trim_start(struct log_store *ls, uint64_t keep_from);
extern enum log_status log_vote_start(struct log_store *ls, uint64_t term, uint8_t vote);
extern bool log_job_finished(struct log_store *ls, enum log_status *status);
extern int	log_job_fd(const struct log_store *ls);
extern void log_job_clear(struct log_store *ls);
/* Changes when entries were truncated and others took their place.  After a sync, for
 * readers in other processes */
extern uint64_t log_epoch(struct log_store *ls);
/* Entries at and above from are gone at once; durably so after log_sync(), and
 * until then a crash may bring them back. */
extern enum log_status log_truncate(struct log_store *ls, uint64_t from);
/* entry->data is valid until the next log_read(), or a call that changes the log or
 * ends a sync.  Queries such as log_term() and log_config_at() leave it intact. */
extern enum log_status log_read(struct log_store *ls, uint64_t index, struct raft_entry *entry);
/* Read consecutive entries into the caller's array until the payload budget is
 * used up (at least one; may be fewer than would fit); all data pointers stay
 * valid until the next call. */
extern enum log_status log_read_many(struct log_store *ls, uint64_t index, uint64_t upto,
									 uint32_t max_bytes, struct raft_entry *entries,
									 unsigned max_entries, unsigned *n);
extern uint64_t log_first(struct log_store *ls);
extern uint64_t log_last(struct log_store *ls);
extern uint64_t log_durable(struct log_store *ls);
extern uint64_t log_term(struct log_store *ls, uint64_t index);	/* also of first - 1; else 0 */
/* Configuration payload in force at index; pointer valid until the next call */
extern bool log_config_at(struct log_store *ls, uint64_t index, const void **config, uint32_t *len,
						  uint64_t *config_index);
/* Bytes of records in indexes from .. last; an estimate (no I/O) where from is
 * not in memory */
extern uint64_t log_bytes_from(struct log_store *ls, uint64_t from);
extern uint64_t log_bytes(struct log_store *ls);	/* all segments on disk, without spares */
/* Entries below keep_from may be forgotten: recycles or removes whole segments,
 * at most LOG_TRIM_SEGMENTS in a call so that it does not take long. */
#define LOG_TRIM_SEGMENTS	4
extern enum log_status log_trim(struct log_store *ls, uint64_t keep_from);
/* First index of the segment after the one that holds index; 0 if there is none */
extern uint64_t log_next_segment(struct log_store *ls, uint64_t index);
/* Like log_trim() up to the first index of a segment, but removes all earlier files
 * at once, including those that log_open() has skipped, and reuses none of them. */
extern enum log_status log_discard(struct log_store *ls, uint64_t keep_from);
extern enum log_status log_save_vote(struct log_store *ls, uint64_t term, uint8_t vote);
extern void log_load_vote(struct log_store *ls, uint64_t *term, uint8_t *vote);
extern const struct log_error *log_last_error(const struct log_store *ls);
extern const struct raft_log_ops log_store_raft_ops;	/* log = struct log_store * */

#endif							/* LOG_STORE_H */
