/*-------------------------------------------------------------------------
 *
 * log_format.h
 *		What the log's files look like inside.
 *
 * Numbers are in the machine's own byte order: the files never leave it.
 *
 * A segment is a header, padded to LOG_HEADER_ALIGN so that appending never
 * rewrites the header's block, then records, each padded to 8 bytes and never
 * crossing the segment's end, then zeros or leftovers of an earlier use.
 *
 * F1. A generation number is used once.  Every record names the generation of
 *	   its segment, so that leftovers in a recycled file are never taken for
 *	   records.
 * F2. A record is self-contained (its CRC covers the generation, the index and
 *	   the previous record's CRC), so that a later valid record can be
 *	   recognised behind a damaged one.
 * F3. Within a generation no byte of a record that was synced is ever
 *	   overwritten with another value.  Truncation starts a new segment instead,
 *	   which supersedes everything from its first index on.
 * F4. A segment gets its final name only when all records below its first
 *	   index, and its own header, are on disk.  Hence only the last segment can
 *	   have a torn tail, and a bad header is damage.
 * F5. Magic number, version and CRC stand where they do in every version.  From
 *	   version 2 on the CRC covers the version, too, and so never fits the bytes
 *	   that version 1 covers: a later version is told from a damaged number.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_FORMAT_H
#define LOG_FORMAT_H

#include "log_store.h"

#define LOG_SEGMENT_MAGIC	UINT64_C(0x6d746d5365676d31)
#define LOG_MARK_MAGIC		UINT64_C(0x6d746d4d61726b31)
#define LOG_VOTE_MAGIC		UINT64_C(0x6d746d566f746531)
#define LOG_FORMAT_VERSION	1
#define LOG_HEADER_ALIGN	4096
#define LOG_NAME_BYTES		32
#define LOG_SPARSE			64	/* every so many records one offset is remembered */
#define LOG_CHUNK_BYTES		(256 * 1024)	/* one read */

#define LOG_SEGMENT_SUFFIX	".seg"
#define LOG_SPARE_SUFFIX	".spare"
#define LOG_MARK_NAME		"mark"
#define LOG_VOTE_NAME		"vote"
#define LOG_VOTE_NEW_NAME	"vote.new"
#define LOG_PREPARE_NAME	"prepare.new"

struct log_record
{
	uint32_t	crc;			/* CRC-32C of all that follows, with the payload */
	uint32_t	len;			/* payload */
	uint64_t	gen;			/* of the segment */
	uint64_t	index;
	uint64_t	term;
	uint64_t	synced;			/* last index known as synced when written */
	uint32_t	prev_crc;		/* previous record's, or the segment header's */
	uint8_t		type;
	uint8_t		zero[3];
};

struct log_segment_header
{
	uint64_t	magic;
	uint32_t	version;
	uint32_t	crc;			/* CRC-32C of all that follows, with the configuration */
	uint64_t	cluster;
	uint64_t	first;
	uint64_t	gen;			/* grows along the log */
	uint64_t	prev_gen;		/* of the segment before; 0: none */
	uint64_t	prev_term;		/* of entry first - 1 */
	uint64_t	config_index;	/* entry that set the configuration; 0: bootstrap */
	uint32_t	prev_crc;		/* of entry first - 1 */
	uint32_t	prev_end;		/* where that record ends in its segment */
	uint32_t	config_len;		/* configuration in force at first - 1, follows */
	uint32_t	data_off;		/* first record */
	uint32_t	segment_bytes;	/* the file's size */
	uint32_t	zero;
};

/* Written in place after each sync, without a sync of its own */
struct log_mark
{
	uint64_t	magic;
	uint32_t	version;
	uint32_t	crc;			/* CRC-32C of all that follows */
	uint64_t	gen;			/* segment that holds index */
	uint64_t	index;			/* last synced */

	/*
	 * Grows with each truncation and each opening.  A reader that sees it
	 * change forgets what it had read ahead.
	 */
	uint64_t	epoch;
};

struct log_vote
{
	uint64_t	magic;
	uint32_t	version;
	uint32_t	crc;			/* CRC-32C of all that follows */
	uint64_t	cluster;
	uint64_t	term;
	uint8_t		vote;
	uint8_t		zero[7];
};

_Static_assert(sizeof(struct log_record) == 48, "record header has holes");
_Static_assert(sizeof(struct log_segment_header) == 88, "segment header has holes");
_Static_assert(sizeof(struct log_mark) == 40, "mark has holes");
_Static_assert(sizeof(struct log_vote) == 40, "vote has holes");

static inline uint64_t
log_align(uint64_t n, uint64_t to)
{
	return (n + to - 1) / to * to;
}

static inline uint32_t
log_record_bytes(uint32_t len)
{
	return (uint32_t) log_align(sizeof(struct log_record) + len, 8);
}

static inline uint32_t
log_data_off(uint32_t config_len)
{
	return (uint32_t) log_align(sizeof(struct log_segment_header) + config_len,
								LOG_HEADER_ALIGN);
}

extern void log_record_seal(struct log_record *rec);

/* Does the header look like that of this record, with room for its payload? */
extern bool log_record_plausible(const struct log_record *rec, uint64_t gen, uint64_t index,
								 uint32_t room);

/* CRC of a plausible record that is wholly in memory */
extern bool log_record_intact(const struct log_record *rec);

extern uint32_t log_mark_crc(const struct log_mark *mark);
extern uint32_t log_vote_crc(const struct log_vote *vote);
/* LOG_OK, LOG_CORRUPT or LOG_NEWER */
extern enum log_status log_mark_check(const struct log_mark *mark);
extern enum log_status log_vote_check(const struct log_vote *vote);

/* Header and configuration, padded with zeros to data_off; *header gets its crc
 * and data_off.  malloc'ed; NULL when there is no memory. */
extern char *log_header_build(struct log_segment_header *header, const void *config);

/*
 * Read and check a segment's header.  LOG_OK; LOG_CORRUPT when it is not
 * valid; LOG_NEWER, and header->version says which; LOG_IO with *os_errno; LOG_NO_MEMORY.  *config is malloc'ed (NULL when
 * empty); pass NULL when not wanted.
 */
extern enum log_status log_header_read(int fd, struct log_segment_header *header, void **config,
									   int *os_errno);

extern void log_segment_name(char name[LOG_NAME_BYTES], uint64_t first);
extern void log_spare_name(char name[LOG_NAME_BYTES], uint64_t number);

/* Sixteen hexadecimal digits followed by suffix */
extern bool log_parse_name(const char *name, const char *suffix, uint64_t *number);

#endif							/* LOG_FORMAT_H */
