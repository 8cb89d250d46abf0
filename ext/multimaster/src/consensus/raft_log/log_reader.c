/*-------------------------------------------------------------------------
 *
 * log_reader.c
 *		Read the log from another process than the one that writes it.
 *
 * The writer truncates and recycles under our feet.  What keeps us right:
 *
 * L1. An entry that the caller asks for is decided, hence in the log for good
 *	   and durable here, before the call.
 * L2. What was read ahead, and which segment follows which, holds as long as
 *	   the epoch is the same as before it was read: the writer raises it, in the
 *	   mark file and where log_reader_watch() says, when a truncation is in place,
 *	   before it reports anything newer as durable.
 *	   Between two epochs a segment only grows, up to its successor's first entry.
 * L3. A record names its segment's generation, so that a file which was
 *	   recycled under us shows no entries of ours.
 *
 *-------------------------------------------------------------------------
 */
#include "log_reader.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "log_format.h"
#include "log_io.h"

#define MAX_TRIES	10			/* the directory changed while it was read */
#define SMALL_CHUNK	(4 * 1024)

struct log_reader
{
	char	   *dir;
	uint64_t	cluster;
	int			dirfd;
	int			mark_fd;		/* -1: not there yet */
	uint64_t	(*ask_epoch) (void);	/* NULL: read the mark file */
	uint64_t	epoch;

	/* the segment last read from */
	int			fd;				/* -1: none */
	uint64_t	first;
	uint64_t	limit;			/* first index of the segment after it, if any: a
								 * truncated segment still holds what it held */
	uint64_t	gen;
	uint32_t	bytes;
	uint32_t	data_off;
	uint32_t	header_crc;

	/* where entry next begins, if the segment has it */
	uint64_t	next;
	uint32_t	next_off;
	uint32_t	next_crc;		/* of the record before it */

	struct log_bookmark bookmark;

	/* read ahead: only within the segment, only in this epoch */
	char	   *window;
	uint32_t	window_size;
	uint32_t	window_off;
	uint32_t	window_len;
	uint32_t	chunk;			/* how much to read; little at the log's end */
};

static enum log_status fail(struct log_error *error, enum log_status status, int os_errno,
							const char *fmt,...) __attribute__((format(printf, 4, 5)));

static enum log_status
fail(struct log_error *error, enum log_status status, int os_errno, const char *fmt,...)
{
	va_list		args;

	error->status = status;
	error->os_errno = os_errno;
	va_start(args, fmt);
	vsnprintf(error->message, sizeof(error->message), fmt, args);
	va_end(args);
	return status;
}

static enum log_status
fail_not_there(const struct log_reader *lr, uint64_t index, struct log_error *error)
{
	return fail(error, LOG_NOT_THERE, 0, "log entry %llu is not in \"%s\"",
				(unsigned long long) index, lr->dir);
}

static void
forget_segment(struct log_reader *lr)
{
	if (lr->fd >= 0)
		close(lr->fd);
	lr->fd = -1;
	lr->window_len = 0;
}

struct log_reader *
log_reader_open(const char *dir, uint64_t cluster, struct log_error *error)
{
	struct log_reader *lr = calloc(1, sizeof(*lr));

	if (lr == NULL || (lr->dir = strdup(dir)) == NULL ||
		(lr->window = malloc(LOG_CHUNK_BYTES)) == NULL)
	{
		fail(error, LOG_NO_MEMORY, 0, "out of memory");
		if (lr != NULL)
			free(lr->dir);
		free(lr);
		return NULL;
	}
	lr->window_size = LOG_CHUNK_BYTES;
	lr->cluster = cluster;
	lr->fd = lr->mark_fd = -1;
	lr->dirfd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (lr->dirfd < 0)
	{
		fail(error, errno == ENOENT ? LOG_NOT_THERE : LOG_IO, errno,
			 "could not open directory \"%s\": %s", dir, strerror(errno));
		log_reader_close(lr);
		return NULL;
	}
	return lr;
}

void
log_reader_watch(struct log_reader *lr, uint64_t (*epoch) (void))
{
	lr->ask_epoch = epoch;
}

void
log_reader_close(struct log_reader *lr)
{
	if (lr == NULL)
		return;
	forget_segment(lr);
	if (lr->mark_fd >= 0)
		close(lr->mark_fd);
	if (lr->dirfd >= 0)
		close(lr->dirfd);
	free(lr->window);
	free(lr->dir);
	free(lr);
}

static enum log_status
read_epoch(struct log_reader *lr, uint64_t *epoch, struct log_error *error)
{
	size_t		got;
	int			err;

	if (lr->mark_fd < 0)
	{
		lr->mark_fd = openat(lr->dirfd, LOG_MARK_NAME, O_RDONLY | O_CLOEXEC);
		if (lr->mark_fd < 0)
			return fail(error, errno == ENOENT ? LOG_NOT_THERE : LOG_IO, errno,
						"could not open \"%s/%s\": %s", lr->dir, LOG_MARK_NAME, strerror(errno));
	}
	if (lr->ask_epoch != NULL)
	{
		*epoch = lr->ask_epoch();
		return LOG_OK;
	}
	err = log_pread(lr->mark_fd, epoch, sizeof(*epoch), offsetof(struct log_mark, epoch), &got);
	if (err != 0)
		return fail(error, LOG_IO, err, "could not read \"%s/%s\": %s", lr->dir, LOG_MARK_NAME,
					strerror(err));
	if (got < sizeof(*epoch))
		return fail(error, LOG_NOT_THERE, 0, "\"%s/%s\" is not written yet", lr->dir,
					LOG_MARK_NAME);
	return LOG_OK;
}

static enum log_status
check_epoch(struct log_reader *lr, struct log_error *error)
{
	uint64_t	epoch;
	enum log_status status = read_epoch(lr, &epoch, error);

	if (status != LOG_OK)
		return status;
	if (epoch != lr->epoch)
		forget_segment(lr);
	lr->epoch = epoch;
	return LOG_OK;
}

/* Was this entry reported as synced, according to the mark? */
static bool
marked_synced(struct log_reader *lr, uint64_t index)
{
	struct log_mark mark;
	size_t		got;

	/* a read that overlaps a write may be torn */
	for (int i = 0; i < MAX_TRIES; i++)
	{
		if (log_pread(lr->mark_fd, &mark, sizeof(mark), 0, &got) == 0 &&
			got == sizeof(mark) && log_mark_check(&mark) == LOG_OK)
			return mark.index >= index;
	}
	return false;
}

/* Newest segment that begins at or below index, and the oldest above it;
 * UINT64_MAX: none */
static enum log_status
find_segment(struct log_reader *lr, uint64_t index, bool *found, uint64_t *first,
			 uint64_t *above, struct log_error *error)
{
	int			fd = openat(lr->dirfd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR		   *d = fd < 0 ? NULL : fdopendir(fd);
	const struct dirent *entry;
	uint64_t	number;
	int			err;

	if (d == NULL)
	{
		err = errno;
		if (fd >= 0)
			close(fd);
		return fail(error, LOG_IO, err, "could not read directory \"%s\": %s", lr->dir,
					strerror(err));
	}
	*found = false;
	*above = UINT64_MAX;
	errno = 0;
	while ((entry = readdir(d)) != NULL)
	{
		if (log_parse_name(entry->d_name, LOG_SEGMENT_SUFFIX, &number))
		{
			if (number <= index && (!*found || number > *first))
			{
				*first = number;
				*found = true;
			}
			if (number > index && number < *above)
				*above = number;
		}
		errno = 0;
	}
	err = errno;
	closedir(d);
	if (err != 0)
		return fail(error, LOG_IO, err, "could not read directory \"%s\": %s", lr->dir,
					strerror(err));
	return LOG_OK;
}

/* Back to the segment's first record */
static void
rewind_segment(struct log_reader *lr)
{
	lr->next = lr->first;
	lr->next_off = lr->data_off;
	lr->next_crc = lr->header_crc;
}

/* Open the segment that index is in.  *again: it changed under us, or is
 * damaged; another try will tell. */
static enum log_status
open_segment(struct log_reader *lr, uint64_t index, bool *again, struct log_error *error)
{
	struct log_segment_header header;
	char		name[LOG_NAME_BYTES];
	bool		found;
	uint64_t	first;
	uint64_t	above;
	enum log_status status;
	int			err = 0;
	int			fd;

	forget_segment(lr);
	*again = false;
	status = find_segment(lr, index, &found, &first, &above, error);
	if (status != LOG_OK)
		return status;
	if (!found)
		return fail_not_there(lr, index, error);
	log_segment_name(name, first);
	fd = log_open_to_read(lr->dirfd, name);
	if (fd < 0)
	{
		*again = errno == ENOENT;
		return fail(error, *again ? LOG_NOT_THERE : LOG_IO, errno,
					"could not open \"%s/%s\": %s", lr->dir, name, strerror(errno));
	}
	status = log_header_read(fd, &header, NULL, &err);
	if (status == LOG_OK && header.first == first && header.cluster == lr->cluster)
	{
		lr->fd = fd;
		lr->first = first;
		lr->limit = above;
		lr->gen = header.gen;
		lr->bytes = header.segment_bytes;
		lr->data_off = header.data_off;
		lr->header_crc = header.crc;
		lr->chunk = LOG_CHUNK_BYTES;
		rewind_segment(lr);
		return LOG_OK;
	}
	close(fd);
	if (status == LOG_IO)
		return fail(error, LOG_IO, err, "could not read \"%s/%s\": %s", lr->dir, name,
					strerror(err));
	if (status == LOG_NO_MEMORY)
		return fail(error, LOG_NO_MEMORY, 0, "out of memory");
	if (status == LOG_NEWER)
		return fail(error, LOG_NEWER, 0, "\"%s/%s\" was written by version %u of the log, this "
					"build reads up to %u", lr->dir, name, header.version, LOG_FORMAT_VERSION);
	if (status == LOG_OK && header.first == first)
		return fail(error, LOG_OTHER_CLUSTER, 0,
					"log file \"%s/%s\" belongs to cluster %016llx, not %016llx", lr->dir, name,
					(unsigned long long) header.cluster, (unsigned long long) lr->cluster);

	/* recycled between open and read, or damaged */
	*again = true;
	return fail(error, LOG_CORRUPT, 0, "log file \"%s/%s\" is damaged: bad header (offset 0, "
				"before entry %llu)", lr->dir, name, (unsigned long long) first);
}

/* Bytes of the segment from off on, at least need; NULL: see *status */
static const void *
get_bytes(struct log_reader *lr, uint32_t off, uint32_t need, bool fresh,
		  enum log_status *status, struct log_error *error)
{
	uint32_t	want;
	size_t		got;
	int			err;

	if (!fresh && lr->window_len > 0 && off >= lr->window_off &&
		off + need <= lr->window_off + lr->window_len)
		return lr->window + (off - lr->window_off);

	/* whoever follows the log's end re-reads it often: a little at a time */
	if (fresh)
		lr->chunk = SMALL_CHUNK;
	else if (lr->chunk < LOG_CHUNK_BYTES)
		lr->chunk *= 2;
	want = need > lr->chunk ? need : lr->chunk;
	if (want > lr->bytes - off)
		want = lr->bytes - off;
	lr->window_len = 0;
	if (want > lr->window_size)
	{
		char	   *window = realloc(lr->window, want);

		if (window == NULL)
		{
			*status = fail(error, LOG_NO_MEMORY, 0, "out of memory");
			return NULL;
		}
		lr->window = window;
		lr->window_size = want;
	}
	err = log_pread(lr->fd, lr->window, want, off, &got);
	if (err != 0)
	{
		*status = fail(error, LOG_IO, err, "could not read \"%s/%016llx" LOG_SEGMENT_SUFFIX
					   "\": %s", lr->dir, (unsigned long long) lr->first, strerror(err));
		return NULL;
	}
	if (got < need)
	{
		*status = LOG_NOT_THERE;
		return NULL;
	}
	lr->window_off = off;
	lr->window_len = (uint32_t) got;
	return lr->window;
}

/* The record at next_off if it is entry next; LOG_NOT_THERE (no message) if not */
static enum log_status
get_record(struct log_reader *lr, bool fresh, const struct log_record **rec,
		   struct log_error *error)
{
	uint32_t	room = lr->bytes - lr->next_off;
	enum log_status status = LOG_OK;

	if (room < sizeof(**rec))
		return LOG_NOT_THERE;
	*rec = get_bytes(lr, lr->next_off, sizeof(**rec), fresh, &status, error);
	if (*rec == NULL)
		return status;
	if (!log_record_plausible(*rec, lr->gen, lr->next, room))
		return LOG_NOT_THERE;
	*rec = get_bytes(lr, lr->next_off, log_record_bytes((*rec)->len), false, &status, error);
	if (*rec == NULL)
		return status;
	if ((*rec)->prev_crc != lr->next_crc || !log_record_intact(*rec))
		return LOG_NOT_THERE;
	return LOG_OK;
}

/*
 * Read on in the open segment until entry index; LOG_NOT_THERE (no message)
 * when the segment does not have it.  What was read ahead may have been written
 * further since: look again before giving up.
 */
static enum log_status
read_forward(struct log_reader *lr, uint64_t index, const struct log_record **rec,
			 struct log_error *error)
{
	for (;;)
	{
		enum log_status status = get_record(lr, false, rec, error);

		if (status == LOG_NOT_THERE)
			status = get_record(lr, true, rec, error);
		if (status != LOG_OK)
			return status;
		if (lr->next == index)
			lr->bookmark = (struct log_bookmark) {index, lr->epoch, lr->gen, lr->next_off, lr->next_crc};
		lr->next++;
		lr->next_off += log_record_bytes((*rec)->len);
		lr->next_crc = (*rec)->crc;
		if (lr->next > index)
			return LOG_OK;
	}
}

enum log_status
log_reader_read(struct log_reader *lr, uint64_t index, struct raft_entry *entry,
				struct log_error *error)
{
	const struct log_record *rec;
	enum log_status status = check_epoch(lr, error);

	if (status != LOG_OK)
		return status;
	for (int i = 0; i < MAX_TRIES; i++)
	{
		bool		again;

		if (i > 0 || lr->fd < 0 || index < lr->first || index >= lr->limit)
		{
			status = open_segment(lr, index, &again, error);
			if (status != LOG_OK && again)
				continue;
			if (status != LOG_OK)
				return status;
		}
		if (i == 0 && lr->bookmark.index == index && lr->bookmark.epoch == lr->epoch && lr->bookmark.gen == lr->gen)
		{
			lr->next = index;
			lr->next_off = lr->bookmark.off;
			lr->next_crc = lr->bookmark.prev_crc;
			lr->chunk = SMALL_CHUNK;
		}
		else if (index < lr->next)
			rewind_segment(lr);
		status = read_forward(lr, index, &rec, error);
		if (status == LOG_OK)
		{
			entry->term = rec->term;
			entry->type = rec->type;
			entry->len = rec->len;
			entry->data = rec + 1;
			return LOG_OK;
		}
		if (status != LOG_NOT_THERE)
			return status;

		/*
		 * It is in a later segment, or the file was recycled while we read, or
		 * the caller asks too early: then the mark does not cover it.  It is
		 * damaged when looking again does not help.
		 */
		status = fail(error, LOG_CORRUPT, 0, "log entry %llu is damaged: file \"%s/%016llx"
					  LOG_SEGMENT_SUFFIX "\", offset %u", (unsigned long long) lr->next,
					  lr->dir, (unsigned long long) lr->first, lr->next_off);
		if (i > 0 && !marked_synced(lr, index))
			return fail_not_there(lr, index, error);
	}
	return status;
}

struct log_bookmark
log_reader_bookmark(const struct log_reader *lr)
{
	return lr->bookmark;
}

void
log_reader_seek(struct log_reader *lr, const struct log_bookmark *bookmark)
{
	lr->bookmark = *bookmark;
}

uint64_t
log_reader_first(struct log_reader *lr)
{
	struct log_error error;
	bool		found;
	uint64_t	first;
	uint64_t	oldest;

	/* no segment begins at 0 */
	if (find_segment(lr, 0, &found, &first, &oldest, &error) != LOG_OK || oldest == UINT64_MAX)
		return 0;
	return oldest;
}
