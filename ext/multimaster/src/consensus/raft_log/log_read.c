/*-------------------------------------------------------------------------
 *
 * log_read.c
 *		Reading the log back in the process that writes it.
 *
 * The newest entries are in the tail.  Older ones are read in chunks into a
 * window; the first access to a part of a segment checks it from the last
 * checked record on, later ones start from the sparse offsets.
 *
 * log_term() and log_config_at() can refill the window too.  Callers of
 * log_read() use them while they hold the entry, so it returns a copy.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "log_io.h"

static int
segment_fd(struct log_store *ls, const struct log_segment *seg)
{
	char		name[LOG_NAME_BYTES];

	if (ls->fd >= 0 && seg->gen == ls->fd_gen)
		return ls->fd;
	if (ls->read_fd >= 0 && seg->gen == ls->read_gen)
		return ls->read_fd;
	if (ls->read_fd >= 0)
		close(ls->read_fd);
	log_segment_name(name, seg->first);
	ls->read_fd = log_open_to_read(ls->dirfd, name);
	ls->read_gen = seg->gen;
	return ls->read_fd;
}

enum log_status
log_fail_record(struct log_store *ls, const struct log_segment *seg, uint64_t index, uint32_t off)
{
	return log_fail(ls, LOG_CORRUPT, 0,
					"log entry %llu is damaged: file \"%s/%016llx" LOG_SEGMENT_SUFFIX
					"\", offset %u", (unsigned long long) index, ls->dir,
					(unsigned long long) seg->first, off);
}

const void *
log_window(struct log_store *ls, struct log_segment *seg, uint32_t off, uint32_t need,
		   enum log_status *status)
{
	uint32_t	want = need > LOG_CHUNK_BYTES ? need : LOG_CHUNK_BYTES;
	size_t		got;
	int			fd;
	int			err;

	if (ls->window_gen == seg->gen && off >= ls->window_off &&
		off + need <= ls->window_off + ls->window_len)
		return ls->window + (off - ls->window_off);

	/* records end at end, which the callers have checked against */
	if (want > seg->end - off)
		want = seg->end - off;
	ls->window_gen = 0;
	if (want > ls->window_size)
	{
		uint32_t	size = want > LOG_CHUNK_BYTES ? want : LOG_CHUNK_BYTES;
		char	   *window = realloc(ls->window, size);

		if (window == NULL)
		{
			*status = log_no_memory(ls);
			return NULL;
		}
		ls->window = window;
		ls->window_size = size;
	}
	fd = segment_fd(ls, seg);
	if (fd < 0)
	{
		err = errno;
		*status = log_fail(ls, err == ENOENT ? LOG_CORRUPT : LOG_IO, err,
						   "could not open \"%s/%016llx" LOG_SEGMENT_SUFFIX "\": %s", ls->dir,
						   (unsigned long long) seg->first, strerror(err));
		return NULL;
	}
	err = log_pread(fd, ls->window, want, off, &got);
	if (err != 0)
	{
		*status = log_fail(ls, LOG_IO, err,
						   "could not read \"%s/%016llx" LOG_SEGMENT_SUFFIX "\": %s", ls->dir,
						   (unsigned long long) seg->first, strerror(err));
		return NULL;
	}
	if (got < need)
	{
		*status = log_fail(ls, LOG_CORRUPT, 0,
						   "\"%s/%016llx" LOG_SEGMENT_SUFFIX "\" ends at offset %llu",
						   ls->dir, (unsigned long long) seg->first,
						   (unsigned long long) (off + got));
		return NULL;
	}
	ls->window_gen = seg->gen;
	ls->window_off = off;
	ls->window_len = (uint32_t) got;
	return ls->window;
}

enum log_status
log_check_record(struct log_store *ls, struct log_segment *seg, uint32_t off, uint64_t index,
				 const struct log_record **rec)
{
	enum log_status status = LOG_NOT_THERE;
	uint32_t	room = seg->end - off;

	if (room < sizeof(**rec))
		return LOG_NOT_THERE;
	*rec = log_window(ls, seg, off, sizeof(**rec), &status);
	if (*rec == NULL)
		return status;
	if (!log_record_plausible(*rec, seg->gen, index, room))
		return LOG_NOT_THERE;
	*rec = log_window(ls, seg, off, log_record_bytes((*rec)->len), &status);
	if (*rec == NULL)
		return status;
	return log_record_intact(*rec) ? LOG_OK : LOG_NOT_THERE;
}

/* As log_check_record(), where the record must be there */
enum log_status
log_read_record(struct log_store *ls, struct log_segment *seg, uint32_t off, uint64_t index,
				const struct log_record **rec)
{
	enum log_status status = log_check_record(ls, seg, off, index, rec);

	return status == LOG_NOT_THERE ? log_fail_record(ls, seg, index, off) : status;
}

enum log_status
log_scan_one(struct log_store *ls, struct log_segment *seg)
{
	const struct log_record *rec;
	enum log_status status = log_check_record(ls, seg, seg->scan_off, seg->scan_next, &rec);

	if (status != LOG_OK)
		return status;
	if (rec->prev_crc != seg->scan_crc)
		return LOG_NOT_THERE;
	if (!log_segment_reserve(seg, 1))
		return log_no_memory(ls);
	if (rec->type == RAFT_ENTRY_CONFIG)
	{
		status = log_add_config(ls, rec->index, rec + 1, rec->len);
		if (status != LOG_OK)
			return status;
	}
	log_segment_advance(seg, rec);
	return LOG_OK;
}

/* Check all records up to index */
static enum log_status
scan_to(struct log_store *ls, struct log_segment *seg, uint64_t index)
{
	while (seg->scan_next <= index)
	{
		enum log_status status = log_scan_one(ls, seg);

		if (status == LOG_NOT_THERE)
			return log_fail_record(ls, seg, seg->scan_next, seg->scan_off);
		if (status != LOG_OK)
			return status;
	}

	/* the next segment says how this one ends */
	if (seg != log_last_segment(ls) && seg->scan_next == seg[1].first &&
		(seg->scan_crc != seg[1].prev_crc || seg->scan_off != seg->end))
		return log_fail_record(ls, seg, seg->scan_next - 1, seg->scan_off);
	return LOG_OK;
}

/* Segment of an index that is on disk */
static struct log_segment *
find_segment(struct log_store *ls, uint64_t index)
{
	unsigned	low = 0;
	unsigned	high = ls->n_segs;

	while (high - low > 1)
	{
		unsigned	mid = (low + high) / 2;

		if (ls->segs[mid].first <= index)
			low = mid;
		else
			high = mid;
	}
	return &ls->segs[low];
}

uint64_t
log_next_segment(struct log_store *ls, uint64_t index)
{
	const struct log_segment *seg;
	uint64_t	next;

	log_lock(ls);
	seg = find_segment(ls, index);
	next = seg == log_last_segment(ls) ? 0 : seg[1].first;
	log_unlock(ls);
	return next;
}

enum log_status
log_locate(struct log_store *ls, uint64_t index, struct log_segment **seg_out, uint32_t *off_out)
{
	struct log_segment *seg = find_segment(ls, index);
	enum log_status status;
	uint64_t	i;
	uint32_t	off;

	*seg_out = seg;
	if (index >= seg->scan_next)
	{
		status = scan_to(ls, seg, index);
		if (status != LOG_OK)
			return status;
	}
	i = index - (index - seg->first) % LOG_SPARSE;
	off = seg->sparse[(index - seg->first) / LOG_SPARSE];
	if (ls->cursor_gen == seg->gen && ls->cursor_index >= i && ls->cursor_index <= index)
	{
		i = ls->cursor_index;
		off = ls->cursor_off;
	}
	for (; i < index; i++)
	{
		const struct log_record *rec;

		if (seg->end - off < sizeof(*rec))
			return log_fail_record(ls, seg, i, off);
		rec = log_window(ls, seg, off, sizeof(*rec), &status);
		if (rec == NULL)
			return status;
		if (!log_record_plausible(rec, seg->gen, i, seg->end - off))
			return log_fail_record(ls, seg, i, off);
		off += log_record_bytes(rec->len);
	}
	*off_out = off;
	return LOG_OK;
}

static void
entry_from(struct raft_entry *entry, const struct log_record *rec)
{
	entry->term = rec->term;
	entry->type = rec->type;
	entry->len = rec->len;
	entry->data = rec + 1;
}

/* From disk, within one segment and one window: pointers stay valid */
static enum log_status
read_disk(struct log_store *ls, uint64_t index, uint64_t upto, uint32_t max_bytes,
		  struct raft_entry *entries, unsigned max_entries, unsigned *n)
{
	struct log_segment *seg;
	const struct log_record *rec;
	uint32_t	off;
	uint32_t	bytes;
	enum log_status status = log_locate(ls, index, &seg, &off);

	if (status != LOG_OK)
		return status;
	if (upto >= log_segment_next(ls, seg))
		upto = log_segment_next(ls, seg) - 1;
	status = log_read_record(ls, seg, off, index, &rec);
	if (status != LOG_OK)
		return status;
	bytes = rec->len;
	entry_from(&entries[0], rec);
	*n = 1;
	off += log_record_bytes(rec->len);
	while (*n < max_entries && index + *n <= upto)
	{
		uint32_t	left = ls->window_off + ls->window_len - off;

		rec = (const struct log_record *) (ls->window + (off - ls->window_off));
		if (!log_record_plausible(rec, seg->gen, index + *n, left) ||
			rec->len > max_bytes || bytes > max_bytes - rec->len)
			break;

		/* damaged: the call that asks for it as its first will say so */
		if (!log_record_intact(rec))
			break;
		bytes += rec->len;
		entry_from(&entries[(*n)++], rec);
		off += log_record_bytes(rec->len);
	}
	ls->cursor_gen = seg->gen;
	ls->cursor_index = index + *n;
	ls->cursor_off = off;
	return LOG_OK;
}

enum log_status
log_read_many_locked(struct log_store *ls, uint64_t index, uint64_t upto, uint32_t max_bytes,
					 struct raft_entry *entries, unsigned max_entries, unsigned *n)
{
	uint32_t	bytes = 0;

	*n = 0;
	if (upto > ls->last)
		upto = ls->last;
	if (index < log_first_locked(ls) || index > upto || max_entries == 0)
		return log_fail(ls, LOG_NOT_THERE, 0, "log entry %llu is not in the log (%llu to %llu)",
						(unsigned long long) index, (unsigned long long) log_first_locked(ls),
						(unsigned long long) ls->last);
	if (!log_tail_has(&ls->tail, index))
		return read_disk(ls, index, upto, max_bytes, entries, max_entries, n);
	while (*n < max_entries && index + *n <= upto)
	{
		const struct log_record *rec = log_tail_get(&ls->tail, index + *n);

		if (*n > 0 && (rec->len > max_bytes || bytes > max_bytes - rec->len))
			break;
		bytes += rec->len;
		entry_from(&entries[(*n)++], rec);
	}
	return LOG_OK;
}

enum log_status
log_read_many(struct log_store *ls, uint64_t index, uint64_t upto, uint32_t max_bytes,
			  struct raft_entry *entries, unsigned max_entries, unsigned *n)
{
	enum log_status status;

	log_lock(ls);
	status = log_read_many_locked(ls, index, upto, max_bytes, entries, max_entries, n);
	log_unlock(ls);
	return status;
}

static enum log_status
copy_from_window(struct log_store *ls, struct raft_entry *entry)
{
	if (ls->entry_copy == NULL && (ls->entry_copy = malloc(LOG_MAX_PAYLOAD)) == NULL)
		return log_no_memory(ls);
	entry->data = memcpy(ls->entry_copy, entry->data, entry->len);
	return LOG_OK;
}

enum log_status
log_read(struct log_store *ls, uint64_t index, struct raft_entry *entry)
{
	enum log_status status;
	unsigned	n;

	log_lock(ls);
	status = log_read_many_locked(ls, index, index, 0, entry, 1, &n);
	if (status == LOG_OK && !log_tail_has(&ls->tail, index))
		status = copy_from_window(ls, entry);
	log_unlock(ls);
	return status;
}

uint64_t
log_term_locked(struct log_store *ls, uint64_t index)
{
	unsigned	n;

	struct log_segment *seg;
	struct raft_entry entry;

	if (index + 1 < log_first_locked(ls) || index > ls->last)
		return 0;
	if (log_tail_has(&ls->tail, index))
		return log_tail_get(&ls->tail, index)->term;
	if (index + 1 == log_first_locked(ls))
		return ls->segs[0].prev_term;
	seg = find_segment(ls, index);
	if (index + 1 == seg->scan_next)
		return seg->scan_term;

	/* terms never decrease along the log: mostly no need to read */
	if (index < seg->scan_next && seg->scan_term == seg->prev_term)
		return seg->prev_term;
	if (seg != log_last_segment(ls) &&
		(index + 1 == seg[1].first || seg[1].prev_term == seg->prev_term))
		return seg[1].prev_term;
	return log_read_many_locked(ls, index, index, 0, &entry, 1, &n) == LOG_OK ? entry.term : 0;
}

uint64_t
log_term(struct log_store *ls, uint64_t index)
{
	uint64_t	term;

	log_lock(ls);
	term = log_term_locked(ls, index);
	log_unlock(ls);
	return term;
}

static uint64_t
bytes_from(struct log_store *ls, uint64_t from)
{
	struct log_segment *seg;
	uint64_t	bytes;

	if (from < log_first_locked(ls))
		from = log_first_locked(ls);
	if (from > ls->last)
		return 0;
	if (log_tail_has(&ls->tail, from))
		return log_tail_bytes_from(&ls->tail, from);
	bytes = log_tail_bytes_from(&ls->tail, ls->flushed + 1);
	for (seg = log_last_segment(ls); seg->first > from; seg--)
		bytes += seg->end - seg->data_off;
	if (from < seg->scan_next)
	{
		unsigned	k = (unsigned) ((from - seg->first) / LOG_SPARSE);

		return bytes + seg->end - seg->sparse[k];
	}
	return bytes + (uint64_t) (seg->end - seg->scan_off) * (log_segment_next(ls, seg) - from) /
		(log_segment_next(ls, seg) - seg->scan_next);
}

uint64_t
log_bytes_from(struct log_store *ls, uint64_t from)
{
	uint64_t	bytes;

	log_lock(ls);
	bytes = bytes_from(ls, from);
	log_unlock(ls);
	return bytes;
}

/*
 * Configurations
 */
static unsigned
config_after(const struct log_store *ls, uint64_t index)
{
	unsigned	i = ls->n_configs;

	while (i > 0 && ls->configs[i - 1].index > index)
		i--;
	return i;
}

const struct log_config *
log_find_config(const struct log_store *ls, uint64_t index)
{
	unsigned	i = config_after(ls, index);

	return i == 0 ? NULL : &ls->configs[i - 1];
}

enum log_status
log_add_config(struct log_store *ls, uint64_t index, const void *data, uint32_t len)
{
	unsigned	i = config_after(ls, index);
	void	   *copy;

	if (i > 0 && ls->configs[i - 1].index == index)
		return LOG_OK;
	copy = malloc(len > 0 ? len : 1);
	if (copy == NULL ||
		!log_grow(&ls->configs, ls->n_configs, &ls->max_configs, sizeof(*ls->configs)))
	{
		free(copy);
		return log_no_memory(ls);
	}
	if (len > 0)
		memcpy(copy, data, len);
	memmove(&ls->configs[i + 1], &ls->configs[i], (ls->n_configs - i) * sizeof(*ls->configs));
	ls->configs[i] = (struct log_config) {.index = index, .len = len, .data = copy};
	ls->n_configs++;
	return LOG_OK;
}

void
log_free_config(struct log_store *ls, unsigned from, unsigned n)
{
	if (n == 0)
		return;
	for (unsigned i = from; i < from + n; i++)
		free(ls->configs[i].data);
	memmove(&ls->configs[from], &ls->configs[from + n],
			(ls->n_configs - from - n) * sizeof(*ls->configs));
	ls->n_configs -= n;
}

static bool
config_at(struct log_store *ls, uint64_t index, const void **config, uint32_t *len,
		  uint64_t *config_index)
{
	struct log_segment *seg = find_segment(ls, index);
	const struct log_config *found;

	if (index + 1 < log_first_locked(ls) || index > ls->last)
		return false;

	/* an older segment may hold entries that its successor's header does not tell */
	if (seg != log_last_segment(ls) && index >= seg->scan_next &&
		seg[1].config_index != seg->config_index &&
		scan_to(ls, seg, index) != LOG_OK)
		return false;
	found = log_find_config(ls, index);
	if (found == NULL)
		return false;
	*config = found->data;
	*len = found->len;
	*config_index = found->index;
	return true;
}

bool
log_config_at(struct log_store *ls, uint64_t index, const void **config, uint32_t *len,
			  uint64_t *config_index)
{
	bool		found;

	log_lock(ls);
	found = config_at(ls, index, config, len, config_index);
	log_unlock(ls);
	return found;
}
