/*-------------------------------------------------------------------------
 *
 * log_reader.h
 *		Read the log from another process than the one that writes it.
 *
 * The caller knows from shared memory up to which index the log is decided and
 * never asks beyond it.  Sequential reads cost about one pread per 256 kB.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_READER_H
#define LOG_READER_H

#include "log_store.h"

struct log_reader;

extern struct log_reader *log_reader_open(const char *dir, uint64_t cluster, struct log_error *error);
/* Learn of a truncation from here, as log_epoch() tells it, rather than from a file */
extern void log_reader_watch(struct log_reader *lr, uint64_t (*epoch) (void));
extern void log_reader_close(struct log_reader *lr);
/* LOG_NOT_THERE: trimmed, or not yet written.  data is valid until the next call. */
extern enum log_status log_reader_read(struct log_reader *lr, uint64_t index,
									   struct raft_entry *entry, struct log_error *error);

/* Where an entry is stored.  It saves another reader the walk over the segment. */
struct log_bookmark
{
	uint64_t	index;
	uint64_t	epoch;
	uint64_t	gen;			/* of the segment */
	uint32_t	off;
	uint32_t	prev_crc;
};

/* Of the entry that was read last */
extern struct log_bookmark log_reader_bookmark(const struct log_reader *lr);
/* A hint for reading that entry; one that is out of date is ignored */
extern void log_reader_seek(struct log_reader *lr, const struct log_bookmark *bookmark);
/* Oldest index on disk */
extern uint64_t log_reader_first(struct log_reader *lr);

#endif							/* LOG_READER_H */
