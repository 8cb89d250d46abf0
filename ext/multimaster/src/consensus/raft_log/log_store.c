/*-------------------------------------------------------------------------
 *
 * log_store.c
 *		The replicated log on disk: append, sync, truncate, trim.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "log_io.h"

#define MAX_PIECES	64			/* of records in one pwritev */
#define BLOCK_BYTES	LOG_HEADER_ALIGN	/* a segment has whole ones */

enum log_status
log_fail(struct log_store *ls, enum log_status status, int os_errno, const char *fmt,...)
{
	va_list		args;

	/* keep telling what stopped the store */
	if (ls->poisoned)
		return status;
	ls->error.status = status;
	ls->error.os_errno = os_errno;
	va_start(args, fmt);
	vsnprintf(ls->error.message, sizeof(ls->error.message), fmt, args);
	va_end(args);
	return status;
}

enum log_status
log_fail_write(struct log_store *ls, int os_errno, const char *what, const char *name)
{
	enum log_status status = log_errno_is_space(os_errno) ? LOG_NO_SPACE : LOG_IO;

	log_fail(ls, status, os_errno, "could not %s \"%s/%s\": %s", what, ls->dir, name,
			 strerror(os_errno));
	if (status == LOG_IO)
		ls->poisoned = true;
	return status;
}

enum log_status
log_no_memory(struct log_store *ls)
{
	return log_fail(ls, LOG_NO_MEMORY, 0, "out of memory in the log \"%s\"", ls->dir);
}

enum log_status
log_fail_file(struct log_store *ls, enum log_status status, uint32_t version, const char *name)
{
	if (status == LOG_NEWER)
		return log_fail(ls, status, 0,
						"\"%s/%s\" was written by version %u of the log, this build reads up to %u",
						ls->dir, name, version, LOG_FORMAT_VERSION);
	return log_fail(ls, status, 0, "\"%s/%s\" is damaged", ls->dir, name);
}

bool
log_grow(void *array, unsigned n, unsigned *max, size_t size)
{
	unsigned	more = *max == 0 ? 16 : *max * 2;
	void	   *p;

	if (n < *max)
		return true;
	p = realloc(*(void **) array, more * size);
	if (p == NULL)
		return false;
	*(void **) array = p;
	*max = more;
	return true;
}

uint64_t
log_first(struct log_store *ls)
{
	uint64_t	first;

	log_lock(ls);
	first = log_first_locked(ls);
	log_unlock(ls);
	return first;
}

uint64_t
log_last(struct log_store *ls)
{
	return ls->last;
}

uint64_t
log_durable(struct log_store *ls)
{
	uint64_t	durable;

	log_lock(ls);
	durable = ls->durable;
	log_unlock(ls);
	return durable;
}

bool
log_wants_sync(struct log_store *ls)
{
	bool		wants;

	log_lock(ls);
	wants = ls->durable < ls->last;
	log_unlock(ls);
	return wants;
}

uint64_t
log_bytes(struct log_store *ls)
{
	uint64_t	bytes = 0;

	log_lock(ls);
	for (unsigned i = 0; i < ls->n_segs; i++)
		bytes += ls->segs[i].bytes;
	log_unlock(ls);
	return bytes;
}

const struct log_error *
log_last_error(const struct log_store *ls)
{
	return &ls->error;
}

static void
drop_configs_from(struct log_store *ls, uint64_t from)
{
	unsigned	keep = ls->n_configs;

	while (keep > 0 && ls->configs[keep - 1].index >= from)
		keep--;
	log_free_config(ls, keep, ls->n_configs - keep);
}

static enum log_status
append(struct log_store *ls, uint64_t first, const struct raft_entry *entries, unsigned n)
{
	enum log_status status = LOG_OK;

	if (ls->poisoned)
		return LOG_IO;
	if (first != ls->last + 1)
		return log_fail(ls, LOG_NOT_THERE, 0,
						"cannot append log entry %llu: the log ends at %llu",
						(unsigned long long) first, (unsigned long long) ls->last);
	for (unsigned i = 0; i < n; i++)
	{
		if (entries[i].len > LOG_MAX_PAYLOAD)
			return log_fail(ls, LOG_TOO_BIG, 0,
							"cannot append log entry %llu: %u bytes are more than %u",
							(unsigned long long) (first + i), entries[i].len,
							(unsigned) LOG_MAX_PAYLOAD);
	}
	for (unsigned i = 0; i < n && status == LOG_OK; i++)
	{
		if (log_tail_add(&ls->tail, &entries[i]) != LOG_OK)
			status = log_no_memory(ls);
		else if (entries[i].type == RAFT_ENTRY_CONFIG)
			status = log_add_config(ls, first + i, entries[i].data, entries[i].len);
	}
	if (status != LOG_OK)
	{
		log_tail_cut(&ls->tail, first);
		drop_configs_from(ls, first);
		return status;
	}
	ls->last += n;
	return LOG_OK;
}

enum log_status
log_append(struct log_store *ls, uint64_t first, const struct raft_entry *entries, unsigned n)
{
	enum log_status status;

	log_lock(ls);
	status = append(ls, first, entries, n);
	log_unlock(ls);
	return status;
}

/*
 * Zeros for the rest of the block in which the bytes from .. to end, if they are the first
 * in it.  A block of a recycled file has often left the system's cache, and to write a part
 * of it the system would first read it, while the commit waits.
 */
static struct iovec
rest_of_block(uint32_t from, uint32_t to)
{
	static const char zeros[BLOCK_BYTES];
	const uint64_t end = log_align(to, BLOCK_BYTES);

	return (struct iovec) {.iov_base = (void *) zeros, .iov_len = end > log_align(from, BLOCK_BYTES) ? end - to : 0};
}

/*
 * Write and sync as many of the waiting records as the last segment takes.
 * *n is 0 when it takes none.
 */
static enum log_status
flush_some(struct log_store *ls, uint64_t upto, unsigned *n)
{
	struct log_segment *seg = log_last_segment(ls);
	uint64_t	waiting = upto - ls->flushed;
	struct iovec iov[MAX_PIECES + 1];
	int			pieces = 0;
	uint32_t	off = seg->scan_off;
	uint32_t	prev_crc = seg->scan_crc;
	char		name[LOG_NAME_BYTES];
	int			err;

	*n = 0;
	if (waiting > UINT32_MAX / 2)
		waiting = UINT32_MAX / 2;
	if (!log_segment_reserve(seg, (unsigned) waiting))
		return log_no_memory(ls);
	while (*n < waiting)
	{
		struct log_record *rec = log_tail_get(&ls->tail, ls->flushed + 1 + *n);
		uint32_t	bytes = log_record_bytes(rec->len);

		if (bytes > seg->bytes - off)
			break;
		if (pieces > 0 &&
			(char *) iov[pieces - 1].iov_base + iov[pieces - 1].iov_len == (char *) rec)
			iov[pieces - 1].iov_len += bytes;
		else if (pieces < MAX_PIECES)
			iov[pieces++] = (struct iovec) {.iov_base = rec, .iov_len = bytes};
		else
			break;
		rec->gen = seg->gen;
		rec->synced = ls->flushed;
		rec->prev_crc = prev_crc;
		log_record_seal(rec);
		prev_crc = rec->crc;
		off += bytes;
		(*n)++;
	}
	if (*n == 0)
		return LOG_OK;
	iov[pieces++] = rest_of_block(seg->scan_off, off);

	if (ls->attempted < ls->flushed + *n)
		ls->attempted = ls->flushed + *n;
	log_disk_begin(ls);
	err = log_pwritev(ls->fd, iov, pieces, seg->scan_off);
	if (err == 0)
		err = log_fdatasync(ls->fd);
	log_disk_end(ls);
	if (err != 0)
	{
		log_segment_name(name, seg->first);
		return log_fail_write(ls, err, "write", name);
	}
	for (unsigned i = 0; i < *n; i++)
		log_segment_advance(seg, log_tail_get(&ls->tail, ls->flushed + 1 + i));
	seg->end = seg->scan_off;
	ls->flushed += *n;
	ls->mark_dirty = true;
	return LOG_OK;
}

enum log_status
log_sync_locked(struct log_store *ls, uint64_t upto, uint64_t *bytes)
{
	enum log_status status;
	unsigned	n;

	*bytes = 0;
	if (ls->poisoned)
		return LOG_IO;
	*bytes = log_tail_bytes_from(&ls->tail, ls->flushed + 1);
	status = log_segment_settle(ls);
	if (status == LOG_OK && ls->cut_pending)
	{
		uint32_t	need = upto > ls->flushed ?
			log_record_bytes(log_tail_get(&ls->tail, ls->flushed + 1)->len) : 0;

		status = log_segment_roll(ls, need, 0);
		if (status == LOG_OK)
			status = log_segment_settle(ls);
	}
	while (status == LOG_OK && ls->flushed < upto)
	{
		status = flush_some(ls, upto, &n);
		if (status == LOG_OK && n == 0)
		{
			const struct log_record *rec = log_tail_get(&ls->tail, ls->flushed + 1);

			status = log_segment_roll(ls, log_record_bytes(rec->len), 0);
			if (status == LOG_OK)
				status = log_segment_settle(ls);
		}
	}
	if (status == LOG_OK && ls->mark_dirty)
		status = log_write_mark(ls);
	if (status == LOG_OK)
		ls->durable = ls->flushed;
	return status;
}

enum log_status
log_sync(struct log_store *ls)
{
	uint64_t	bytes;
	enum log_status status;

	log_lock(ls);
	status = log_sync_locked(ls, ls->last, &bytes);
	if (status == LOG_OK)
	{
		log_tail_shrink(&ls->tail, ls->flushed, ls->opt.tail_bytes);
		log_segment_prepare(ls, bytes);
	}
	log_unlock(ls);
	return status;
}

/*
 * Make the segment that holds index, or would hold index + 1, the last one,
 * ending with index.  Later ones are doomed.
 */
static enum log_status
rewind_segments(struct log_store *ls, uint64_t index)
{
	unsigned	keep = ls->n_segs;
	struct log_segment *seg;

	while (keep > 1 && ls->segs[keep - 1].first > index + 1)
		keep--;
	while (ls->max_doomed - ls->n_doomed < ls->n_segs - keep)
	{
		if (!log_grow(&ls->doomed, ls->max_doomed, &ls->max_doomed, sizeof(*ls->doomed)))
			return log_no_memory(ls);
	}

	/* a segment that is left empty stays: the new one takes its name */
	seg = &ls->segs[keep - 1];
	if (index >= seg->first)
	{
		const struct log_record *rec;
		uint32_t	off;
		enum log_status status = log_locate(ls, index, &seg, &off);

		if (status == LOG_OK)
			status = log_read_record(ls, seg, off, index, &rec);
		if (status != LOG_OK)
			return status;
		seg->scan_next = index + 1;
		seg->scan_term = rec->term;
		seg->scan_crc = rec->crc;
		seg->scan_off = off + log_record_bytes(rec->len);
		seg->n_sparse = (unsigned) ((index - seg->first) / LOG_SPARSE) + 1;
	}
	else
	{
		seg->scan_next = seg->first;
		seg->scan_term = seg->prev_term;
		seg->scan_crc = seg->header_crc;
		seg->scan_off = seg->data_off;
		seg->n_sparse = 0;
	}
	seg->end = seg->scan_off;
	while (ls->n_segs > keep)
	{
		const struct log_segment *gone = &ls->segs[--ls->n_segs];

		ls->doomed[ls->n_doomed++] = (struct log_doomed) {gone->first, gone->bytes};
		free(gone->sparse);
	}
	ls->cursor_gen = 0;
	return LOG_OK;
}

static enum log_status
truncate_from(struct log_store *ls, uint64_t from)
{
	if (ls->poisoned)
		return LOG_IO;
	if (from < log_first_locked(ls) || from > ls->last + 1)
		return log_fail(ls, LOG_NOT_THERE, 0,
						"cannot truncate the log at %llu: it holds %llu to %llu",
						(unsigned long long) from, (unsigned long long) log_first_locked(ls),
						(unsigned long long) ls->last);
	if (from > ls->last)
		return LOG_OK;
	if (from <= ls->flushed)
	{
		enum log_status status = rewind_segments(ls, from - 1);

		if (status != LOG_OK)
			return status;
		ls->flushed = from - 1;
	}
	if (from <= ls->attempted)
	{
		ls->cut_pending = true;
		ls->attempted = ls->flushed;
	}
	if (ls->durable >= from)
		ls->durable = from - 1;
	ls->last = from - 1;
	log_tail_cut(&ls->tail, from);
	drop_configs_from(ls, from);
	return LOG_OK;
}

/* A sync that has begun must not say of new entries what it wrote of these */
enum log_status
log_truncate(struct log_store *ls, uint64_t from)
{
	enum log_status status;

	log_lock(ls);
	log_syncer_wait(ls);
	status = truncate_from(ls, from);
	log_unlock(ls);
	return status;
}

void
log_forget_segments(struct log_store *ls, unsigned n)
{
	unsigned	old = 0;

	for (unsigned i = 0; i < n; i++)
		free(ls->segs[i].sparse);
	ls->n_segs -= n;
	memmove(&ls->segs[0], &ls->segs[n], ls->n_segs * sizeof(*ls->segs));

	/* keep the configuration in force before the first entry */
	while (old + 1 < ls->n_configs && ls->configs[old + 1].index < log_first_locked(ls))
		old++;
	log_free_config(ls, 0, old);
}

enum log_status
log_trim_locked(struct log_store *ls, uint64_t keep_from)
{
	if (ls->poisoned)
		return LOG_IO;
	for (int i = 0; i < LOG_TRIM_SEGMENTS; i++)
	{
		const struct log_segment gone = ls->segs[0];
		enum log_status status;

		if (ls->n_segs < 2 || ls->segs[1].first > keep_from ||
			ls->segs[1].first > ls->durable + 1)
			return LOG_OK;

		/* no longer to be read, before its file goes */
		log_forget_segments(ls, 1);

		/* one after the other: a crash must not leave a gap */
		status = log_segment_recycle(ls, gone.first, gone.bytes);
		if (status == LOG_OK)
			status = log_segment_settle(ls);
		if (status != LOG_OK)
			return status;
	}
	return LOG_OK;
}

enum log_status
log_trim(struct log_store *ls, uint64_t keep_from)
{
	enum log_status status;

	log_lock(ls);
	status = log_trim_locked(ls, keep_from);
	log_unlock(ls);
	return status;
}

enum log_status
log_save_vote(struct log_store *ls, uint64_t term, uint8_t vote)
{
	enum log_status status;

	log_lock(ls);
	status = ls->poisoned ? LOG_IO : log_write_vote(ls, term, vote);
	log_unlock(ls);
	return status;
}

void
log_load_vote(struct log_store *ls, uint64_t *term, uint8_t *vote)
{
	*term = ls->term;
	*vote = ls->vote;
}

void
log_close(struct log_store *ls)
{
	if (ls == NULL)
		return;
	log_syncer_end(ls);
	if (ls->fd >= 0)
		close(ls->fd);
	if (ls->read_fd >= 0)
		close(ls->read_fd);
	if (ls->prepare_fd >= 0)
		close(ls->prepare_fd);
	if (ls->mark_fd >= 0)
		close(ls->mark_fd);
	if (ls->dirfd >= 0)
		close(ls->dirfd);
	for (unsigned i = 0; i < ls->n_segs; i++)
		free(ls->segs[i].sparse);
	log_free_config(ls, 0, ls->n_configs);
	log_tail_free(&ls->tail);
	free(ls->segs);
	free(ls->doomed);
	free(ls->configs);
	free(ls->window);
	free(ls->entry_copy);
	free(ls->dir);
	free(ls);
}
