/*-------------------------------------------------------------------------
 *
 * log_segment.c
 *		Segment files: a new one, spares, recycling.
 *
 * A file is written with zeros once in its life, as prepare.new, and synced;
 * from then on writing records changes no metadata, which makes fdatasync
 * cheap.  It then is a spare, a segment, a spare again, and so on.
 *
 * Generation numbers: the last segment has the highest one of all segments, and
 * a spare's name is a number above that of every record in it, because it got
 * the name when it was recycled.  The next number is above all of these.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "log_io.h"

#define ZERO_BYTES			(64 * 1024)
#define MIN_PREPARE_BYTES	(256 * 1024)

static const char zeros[ZERO_BYTES];

void
log_segment_from_header(struct log_segment *seg, const struct log_segment_header *h)
{
	memset(seg, 0, sizeof(*seg));
	seg->first = h->first;
	seg->gen = h->gen;
	seg->prev_gen = h->prev_gen;
	seg->prev_term = h->prev_term;
	seg->config_index = h->config_index;
	seg->prev_crc = h->prev_crc;
	seg->prev_end = h->prev_end;
	seg->header_crc = h->crc;
	seg->data_off = h->data_off;
	seg->bytes = h->segment_bytes;
	seg->end = h->data_off;
	seg->scan_next = h->first;
	seg->scan_term = h->prev_term;
	seg->scan_off = h->data_off;
	seg->scan_crc = h->crc;
}

bool
log_segment_reserve(struct log_segment *seg, unsigned n)
{
	while (seg->max_sparse - seg->n_sparse < n / LOG_SPARSE + 1)
	{
		if (!log_grow(&seg->sparse, seg->max_sparse, &seg->max_sparse, sizeof(*seg->sparse)))
			return false;
	}
	return true;
}

void
log_segment_advance(struct log_segment *seg, const struct log_record *rec)
{
	if ((seg->scan_next - seg->first) % LOG_SPARSE == 0)
		seg->sparse[seg->n_sparse++] = seg->scan_off;
	seg->scan_next++;
	seg->scan_term = rec->term;
	seg->scan_crc = rec->crc;
	seg->scan_off += log_record_bytes(rec->len);
}

static void
drop_prepare(struct log_store *ls)
{
	if (ls->prepare_fd >= 0)
		close(ls->prepare_fd);
	ls->prepare_fd = -1;
	ls->prepare_off = 0;
	unlinkat(ls->dirfd, LOG_PREPARE_NAME, 0);
}

/*
 * Write up to todo more zeros into prepare.new; when it has reached its full
 * size, sync it.  Returns an errno value; the file is gone then.
 */
static int
prepare_step(struct log_store *ls, uint32_t todo, uint32_t bytes)
{
	int			err = 0;

	if (ls->prepare_fd < 0)
	{
		ls->prepare_off = 0;
		ls->prepare_fd = openat(ls->dirfd, LOG_PREPARE_NAME,
								O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
		if (ls->prepare_fd < 0)
			return errno;
	}
	log_disk_begin(ls);
	while (err == 0 && todo > 0 && ls->prepare_off < bytes)
	{
		uint32_t	n = bytes - ls->prepare_off;

		if (n > ZERO_BYTES)
			n = ZERO_BYTES;
		if (n > todo)
			n = todo;
		err = log_pwrite(ls->prepare_fd, zeros, n, ls->prepare_off);

		/* let the disk begin, so that the sync at the end is short */
		if (err == 0)
			(void) sync_file_range(ls->prepare_fd, ls->prepare_off, n, SYNC_FILE_RANGE_WRITE);
		ls->prepare_off += n;
		todo -= n;
	}
	if (err == 0 && ls->prepare_off == bytes)
		err = log_fdatasync(ls->prepare_fd);
	log_disk_end(ls);
	if (err != 0)
		drop_prepare(ls);
	return err;
}

static bool
wants_spare(const struct log_store *ls)
{
	const struct log_segment *seg = &ls->segs[ls->n_segs - 1];

	return ls->n_spares == 0 && seg->end >= seg->bytes / 2 && seg->end >= ls->prepare_retry;
}

void
log_segment_prepare(struct log_store *ls, uint64_t synced_bytes)
{
	const struct log_segment *seg = log_last_segment(ls);
	uint64_t	todo = synced_bytes * 3;
	char		name[LOG_NAME_BYTES];

	if (synced_bytes == 0 || !wants_spare(ls))
		return;

	/*
	 * Three times what was appended: done well before the segment is full.  A
	 * failure here is no failure of the sync; try again a little later.
	 */
	if (todo < MIN_PREPARE_BYTES)
		todo = MIN_PREPARE_BYTES;
	if (todo > ls->opt.segment_bytes)
		todo = ls->opt.segment_bytes;
	if (prepare_step(ls, (uint32_t) todo, ls->opt.segment_bytes) != 0)
	{
		ls->prepare_retry = seg->end + seg->bytes / 16;
		return;
	}
	if (ls->prepare_off < ls->opt.segment_bytes)
		return;
	log_spare_name(name, ls->next_gen);
	if (renameat(ls->dirfd, LOG_PREPARE_NAME, ls->dirfd, name) != 0)
	{
		drop_prepare(ls);
		ls->prepare_retry = seg->end + seg->bytes / 16;
		return;
	}
	close(ls->prepare_fd);
	ls->prepare_fd = -1;
	ls->spares[ls->n_spares++] = ls->next_gen++;
}

enum log_status
log_segment_recycle(struct log_store *ls, uint64_t first, uint32_t bytes)
{
	char		name[LOG_NAME_BYTES];
	char		spare[LOG_NAME_BYTES];

	log_segment_name(name, first);
	if (ls->read_fd >= 0)
		close(ls->read_fd);
	ls->read_fd = -1;
	ls->read_gen = 0;
	if (bytes == ls->opt.segment_bytes && ls->n_spares < LOG_SPARES)
	{
		log_spare_name(spare, ls->next_gen);
		if (renameat(ls->dirfd, name, ls->dirfd, spare) != 0)
			return log_fail_write(ls, errno, "rename", name);
		ls->spares[ls->n_spares++] = ls->next_gen++;
	}
	else if (unlinkat(ls->dirfd, name, 0) != 0 && errno != ENOENT)
		return log_fail_write(ls, errno, "remove", name);
	ls->dir_dirty = true;
	return LOG_OK;
}

/* An open, fully written file of the right size; its name goes to *name */
static enum log_status
take_file(struct log_store *ls, uint32_t bytes, int *fd, char name[LOG_NAME_BYTES])
{
	int			err;

	if (bytes == ls->opt.segment_bytes && ls->n_spares > 0)
	{
		log_spare_name(name, ls->spares[ls->n_spares - 1]);
		*fd = openat(ls->dirfd, name, O_RDWR | O_CLOEXEC);
		if (*fd < 0)
			return log_fail_write(ls, errno, "open", name);
		return LOG_OK;
	}
	if (bytes != ls->opt.segment_bytes || ls->prepare_off > bytes)
		drop_prepare(ls);
	snprintf(name, LOG_NAME_BYTES, "%s", LOG_PREPARE_NAME);
	err = prepare_step(ls, bytes, bytes);
	if (err != 0)
		return log_fail_write(ls, err, "prepare", name);
	*fd = ls->prepare_fd;
	return LOG_OK;
}

/* The file is a segment now, or (ok false) could not be made one */
static void
release_file(struct log_store *ls, int fd, bool ok)
{
	bool		prepared = fd == ls->prepare_fd;

	if (ok && prepared)
	{
		ls->prepare_fd = -1;
		ls->prepare_off = 0;
	}
	else if (ok)
		ls->n_spares--;
	else if (prepared)
		drop_prepare(ls);
	else
		close(fd);
}

/* Write a header into a file and give it the segment's name */
static enum log_status
install(struct log_store *ls, struct log_segment_header *header, const void *config)
{
	char		source[LOG_NAME_BYTES];
	char		name[LOG_NAME_BYTES];
	char	   *buf = log_header_build(header, config);
	enum log_status status;
	int			fd = -1;
	int			err;

	if (buf == NULL)
		return log_no_memory(ls);
	status = take_file(ls, header->segment_bytes, &fd, source);
	if (status != LOG_OK)
	{
		free(buf);
		return status;
	}
	log_disk_begin(ls);
	err = log_pwrite(fd, buf, header->data_off, 0);
	if (err == 0)
		err = log_fdatasync(fd);
	log_disk_end(ls);
	free(buf);
	if (err != 0)
	{
		release_file(ls, fd, false);
		return log_fail_write(ls, err, "write", source);
	}
	log_segment_name(name, header->first);
	if (renameat(ls->dirfd, source, ls->dirfd, name) != 0)
	{
		err = errno;
		release_file(ls, fd, false);
		return log_fail_write(ls, err, "rename", source);
	}
	release_file(ls, fd, true);
	ls->dir_dirty = true;
	if (ls->fd >= 0)
		close(ls->fd);
	ls->fd = fd;
	ls->fd_gen = header->gen;
	return LOG_OK;
}

enum log_status
log_segment_roll(struct log_store *ls, uint32_t need, uint64_t base_term)
{
	struct log_segment_header header = {.cluster = ls->opt.cluster};
	const struct log_config *config = log_find_config(ls, ls->flushed);
	struct log_segment *prev = ls->n_segs > 0 ? log_last_segment(ls) : NULL;
	bool		replace = prev != NULL && prev->first == ls->flushed + 1;
	uint64_t	bytes;
	enum log_status status;

	if (!replace && !log_grow(&ls->segs, ls->n_segs, &ls->max_segs, sizeof(*ls->segs)))
		return log_no_memory(ls);
	prev = ls->n_segs > 0 ? log_last_segment(ls) : NULL;

	header.first = ls->flushed + 1;
	header.gen = ls->next_gen++;
	if (prev == NULL)
		header.prev_term = base_term;
	else if (replace)
	{
		header.prev_gen = prev->prev_gen;
		header.prev_term = prev->prev_term;
		header.prev_crc = prev->prev_crc;
		header.prev_end = prev->prev_end;
	}
	else
	{
		header.prev_gen = prev->gen;
		header.prev_term = prev->scan_term;
		header.prev_crc = prev->scan_crc;
		header.prev_end = prev->scan_off;
	}
	header.config_index = config->index;
	header.config_len = config->len;
	bytes = log_align((uint64_t) log_data_off(config->len) + need, LOG_HEADER_ALIGN);
	if (bytes < ls->opt.segment_bytes)
		bytes = ls->opt.segment_bytes;
	header.segment_bytes = (uint32_t) bytes;

	status = install(ls, &header, config->data);
	if (status != LOG_OK)
		return status;
	if (replace)
		free(prev->sparse);
	else
		ls->n_segs++;
	log_segment_from_header(log_last_segment(ls), &header);
	ls->prepare_retry = 0;
	ls->mark_dirty = true;
	if (ls->cut_pending)
		ls->epoch++;
	ls->cut_pending = false;
	return LOG_OK;
}

static enum log_status
sync_dir(struct log_store *ls)
{
	int			err;

	if (!ls->dir_dirty)
		return LOG_OK;
	log_disk_begin(ls);
	err = log_fsync(ls->dirfd);
	log_disk_end(ls);
	if (err != 0)
		return log_fail_write(ls, err, "sync", ".");
	ls->dir_dirty = false;
	return LOG_OK;
}

/*
 * The new name first, then the old ones: a crash must not leave a log without
 * its end.  After the second sync recycled files may be written to, for they
 * are no longer found under their old names.
 */
enum log_status
log_segment_settle(struct log_store *ls)
{
	enum log_status status = sync_dir(ls);

	while (status == LOG_OK && !ls->cut_pending && ls->n_doomed > 0)
	{
		const struct log_doomed *doomed = &ls->doomed[ls->n_doomed - 1];

		status = log_segment_recycle(ls, doomed->first, doomed->bytes);
		if (status == LOG_OK)
			ls->n_doomed--;
	}
	return status == LOG_OK ? sync_dir(ls) : status;
}
