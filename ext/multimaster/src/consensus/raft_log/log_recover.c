/*-------------------------------------------------------------------------
 *
 * log_recover.c
 *		Opening the log.
 *
 * A crash of the operating system may have lost any part of what was written
 * since the last sync; a crash of the process lost nothing that was written,
 * but the rest of its batch.  A sync that failed may have left pages in memory
 * that look written and are not, hence records that are not known as synced
 * are written once more before they count.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "log_io.h"

#define DEFAULT_SEGMENT_BYTES	(16 * 1024 * 1024)
#define DEFAULT_TAIL_BYTES		(4 * 1024 * 1024)
#define MIN_SEGMENT_BYTES		(2 * LOG_HEADER_ALIGN)
#define MAX_SEGMENT_BYTES		(1024 * 1024 * 1024)

/* Numbers found in the names of files */
struct names
{
	uint64_t   *numbers;
	unsigned	n;
	unsigned	max;
};

static bool
add_name(struct names *names, uint64_t number)
{
	if (!log_grow(&names->numbers, names->n, &names->max, sizeof(*names->numbers)))
		return false;
	names->numbers[names->n++] = number;
	return true;
}

static int
compare_numbers(const void *a, const void *b)
{
	uint64_t	x = *(const uint64_t *) a;
	uint64_t	y = *(const uint64_t *) b;

	return x < y ? -1 : x > y;
}

/* Make a new directory's name durable */
static int
sync_parent(const char *dir)
{
	char	   *parent = strdup(dir);
	char	   *slash;
	size_t		len;
	int			fd;
	int			err;

	if (parent == NULL)
		return ENOMEM;
	len = strlen(parent);
	while (len > 1 && parent[len - 1] == '/')
		parent[--len] = '\0';
	slash = strrchr(parent, '/');
	if (slash == NULL)
		strcpy(parent, ".");
	else
		slash[slash == parent ? 1 : 0] = '\0';
	fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	err = fd < 0 ? errno : log_fsync(fd);
	if (fd >= 0)
		close(fd);
	free(parent);
	return err;
}

static enum log_status
open_directory(struct log_store *ls)
{
	int			err = 0;

	if (mkdir(ls->dir, 0700) == 0)
		err = sync_parent(ls->dir);
	else if (errno != EEXIST)
		err = errno;
	if (err != 0)
		return log_fail(ls, log_errno_is_space(err) ? LOG_NO_SPACE : LOG_IO, err,
						"could not create directory \"%s\": %s", ls->dir, strerror(err));
	ls->dirfd = open(ls->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (ls->dirfd < 0)
		return log_fail(ls, LOG_IO, errno, "could not open directory \"%s\": %s", ls->dir,
						strerror(errno));
	ls->mark_fd = openat(ls->dirfd, LOG_MARK_NAME, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (ls->mark_fd < 0)
		return log_fail_write(ls, errno, "open", LOG_MARK_NAME);
	if (flock(ls->mark_fd, LOCK_EX | LOCK_NB) != 0)
		return log_fail(ls, LOG_IO, errno, "the log \"%s\" is in use by another process: %s",
						ls->dir, strerror(errno));
	return LOG_OK;
}

static enum log_status
list_directory(struct log_store *ls, struct names *segments, struct names *spares)
{
	int			fd = openat(ls->dirfd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR		   *d = fd < 0 ? NULL : fdopendir(fd);
	const struct dirent *entry;
	uint64_t	number;
	bool		ok = true;
	int			err;

	if (d == NULL)
	{
		err = errno;
		if (fd >= 0)
			close(fd);
		return log_fail(ls, LOG_IO, err, "could not read directory \"%s\": %s", ls->dir,
						strerror(err));
	}
	errno = 0;
	while (ok && (entry = readdir(d)) != NULL)
	{
		if (log_parse_name(entry->d_name, LOG_SEGMENT_SUFFIX, &number))
			ok = add_name(segments, number);
		else if (log_parse_name(entry->d_name, LOG_SPARE_SUFFIX, &number))
			ok = add_name(spares, number);
		errno = 0;
	}
	err = ok ? errno : 0;
	closedir(d);
	if (!ok)
		return log_no_memory(ls);
	if (err != 0)
		return log_fail(ls, LOG_IO, err, "could not read directory \"%s\": %s", ls->dir,
						strerror(err));
	if (segments->n > 0)
		qsort(segments->numbers, segments->n, sizeof(uint64_t), compare_numbers);
	return LOG_OK;
}

static void
see_gen(struct log_store *ls, uint64_t gen)
{
	if (gen >= ls->next_gen)
		ls->next_gen = gen + 1;
}

/* A spare as we want it?  All of it was written once, else it had another name. */
static bool
usable_spare(struct log_store *ls, const char *name)
{
	struct stat st;

	return fstatat(ls->dirfd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
		st.st_size == (off_t) ls->opt.segment_bytes;
}

/* Before any segment is recycled: that may add a spare */
static enum log_status
load_spares(struct log_store *ls, const struct names *names)
{
	char		name[LOG_NAME_BYTES];

	for (unsigned i = 0; i < names->n; i++)
	{
		log_spare_name(name, names->numbers[i]);
		if (ls->n_spares < LOG_SPARES && usable_spare(ls, name))
		{
			/* above the generations of all records in it */
			see_gen(ls, names->numbers[i]);
			ls->spares[ls->n_spares++] = names->numbers[i];
		}
		else if (unlinkat(ls->dirfd, name, 0) != 0)
			return log_fail_write(ls, errno, "remove", name);
	}
	if (unlinkat(ls->dirfd, LOG_PREPARE_NAME, 0) != 0 && errno != ENOENT)
		return log_fail_write(ls, errno, "remove", LOG_PREPARE_NAME);
	if (unlinkat(ls->dirfd, LOG_VOTE_NEW_NAME, 0) != 0 && errno != ENOENT)
		return log_fail_write(ls, errno, "remove", LOG_VOTE_NEW_NAME);
	return LOG_OK;
}

/* Read one segment's header; *seg and *config (malloc'ed) are the result */
static enum log_status
load_header(struct log_store *ls, uint64_t first, struct log_segment *seg, void **config,
			uint32_t *config_len)
{
	struct log_segment_header header;
	char		name[LOG_NAME_BYTES];
	struct stat st;
	enum log_status status;
	int			err = 0;
	int			fd;

	log_segment_name(name, first);
	fd = openat(ls->dirfd, name, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return log_fail(ls, LOG_IO, errno, "could not open \"%s/%s\": %s", ls->dir, name,
						strerror(errno));
	status = log_header_read(fd, &header, config, &err);
	if (fstat(fd, &st) != 0)
		st.st_size = 0;
	close(fd);
	if (status == LOG_NO_MEMORY)
		return log_no_memory(ls);
	if (status == LOG_IO)
		return log_fail(ls, LOG_IO, err, "could not read \"%s/%s\": %s", ls->dir, name,
						strerror(err));
	if (status == LOG_NEWER)
		status = log_fail_file(ls, status, header.version, name);
	else if (status == LOG_CORRUPT || header.first != first)
		status = log_fail(ls, LOG_CORRUPT, 0,
						  "log file \"%s/%s\" is damaged: bad header (offset 0, before entry %llu)",
						  ls->dir, name, (unsigned long long) first);
	else if (header.cluster != ls->opt.cluster)
		status = log_fail(ls, LOG_OTHER_CLUSTER, 0,
						  "log file \"%s/%s\" belongs to cluster %016llx, not %016llx", ls->dir,
						  name, (unsigned long long) header.cluster,
						  (unsigned long long) ls->opt.cluster);
	else if (st.st_size != (off_t) header.segment_bytes)
		status = log_fail(ls, LOG_CORRUPT, 0,
						  "log file \"%s/%s\" is damaged: its size is %lld, not %u", ls->dir, name,
						  (long long) st.st_size, header.segment_bytes);
	if (status != LOG_OK)
	{
		free(*config);
		*config = NULL;
		return status;
	}
	see_gen(ls, header.gen);
	log_segment_from_header(seg, &header);
	*config_len = header.config_len;
	return LOG_OK;
}

/*
 * Forget the segments that precede a damaged or missing one, if that is allowed.
 * In the middle of a truncation it is not clear which ones are valid.
 */
static bool
skip_damage(struct log_store *ls)
{
	if (!ls->opt.skip_damage || ls->n_doomed > 0)
		return false;
	ls->n_segs = 0;
	log_free_config(ls, 0, ls->n_configs);
	return true;
}

/*
 * Read all headers.  A segment whose generation is below its predecessor's was
 * superseded by that one in a truncation which a crash cut short.
 */
static enum log_status
load_segments(struct log_store *ls, const struct names *names)
{
	enum log_status status = LOG_OK;

	for (unsigned i = 0; i < names->n && status == LOG_OK; i++)
	{
		const struct log_segment *prev = ls->n_segs > 0 ? log_last_segment(ls) : NULL;
		struct log_segment seg;
		void	   *config;
		uint32_t	config_len = 0;

		status = load_header(ls, names->numbers[i], &seg, &config, &config_len);
		if (status == LOG_CORRUPT && i + 1 < names->n && skip_damage(ls))
		{
			status = LOG_OK;
			continue;
		}
		if (status != LOG_OK)
			break;
		if (prev != NULL && seg.gen < prev->gen)
		{
			if (log_grow(&ls->doomed, ls->n_doomed, &ls->max_doomed, sizeof(*ls->doomed)))
				ls->doomed[ls->n_doomed++] = (struct log_doomed) {seg.first, seg.bytes};
			else
				status = log_no_memory(ls);
			free(config);
			continue;
		}
		if (prev != NULL && (seg.prev_gen != prev->gen || seg.prev_end > prev->bytes ||
							 seg.prev_end < prev->data_off))
			status = log_fail(ls, LOG_CORRUPT, 0,
							  "log file \"%s/%016llx" LOG_SEGMENT_SUFFIX
							  "\" does not follow \"%016llx" LOG_SEGMENT_SUFFIX
							  "\": a file is missing before entry %llu",
							  ls->dir, (unsigned long long) seg.first,
							  (unsigned long long) prev->first, (unsigned long long) seg.first);
		if (status == LOG_OK || skip_damage(ls))
			status = log_grow(&ls->segs, ls->n_segs, &ls->max_segs, sizeof(*ls->segs)) ?
				log_add_config(ls, seg.config_index, config, config_len) : log_no_memory(ls);
		free(config);
		if (status == LOG_OK)
		{
			if (ls->n_segs > 0)
				log_last_segment(ls)->end = seg.prev_end;
			ls->segs[ls->n_segs++] = seg;
		}
	}
	return status;
}

/*
 * Look behind the last good record: *synced becomes the highest index that a
 * valid record calls synced, *dirty_end the end of what is not zero.
 */
static enum log_status
look_behind(struct log_store *ls, struct log_segment *seg, uint64_t *synced, uint32_t *dirty_end)
{
	enum log_status status = LOG_OK;

	*dirty_end = seg->scan_off;
	for (uint32_t off = seg->scan_off; off < seg->bytes; off += 8)
	{
		const uint64_t *word = log_window(ls, seg, off, 8, &status);
		const struct log_record *rec;

		if (word == NULL)
			return status;
		if (*word == 0)
			continue;
		*dirty_end = off + 8;
		if (seg->bytes - off < sizeof(*rec))
			continue;
		rec = log_window(ls, seg, off, sizeof(*rec), &status);
		if (rec == NULL)
			return status;
		if (rec->synced <= *synced || rec->index <= rec->synced ||
			!log_record_plausible(rec, seg->gen, rec->index, seg->bytes - off))
			continue;
		rec = log_window(ls, seg, off, log_record_bytes(rec->len), &status);
		if (rec == NULL)
			return status;
		if (log_record_intact(rec))
			*synced = rec->synced;
	}
	return LOG_OK;
}

/* Write the bytes from .. to again, as they are, or as zeros */
static enum log_status
rewrite(struct log_store *ls, struct log_segment *seg, uint32_t from, uint32_t to, bool zero)
{
	static const char zeros[LOG_CHUNK_BYTES];
	enum log_status status = LOG_OK;
	char		name[LOG_NAME_BYTES];

	while (from < to)
	{
		uint32_t	n = to - from > LOG_CHUNK_BYTES ? LOG_CHUNK_BYTES : to - from;
		const void *bytes = zero ? zeros : log_window(ls, seg, from, n, &status);
		int			err;

		if (bytes == NULL)
			return status;
		err = log_pwrite(ls->fd, bytes, n, from);
		if (err != 0)
		{
			log_segment_name(name, seg->first);
			return log_fail_write(ls, err, "write", name);
		}
		from += n;
	}
	return LOG_OK;
}

/* Find the end of the log, in the last segment */
static enum log_status
recover_last(struct log_store *ls, const struct log_mark *mark)
{
	struct log_segment *seg = log_last_segment(ls);
	uint64_t	synced = seg->first - 1;
	uint64_t	marked;
	uint32_t	dirty_end;
	char		name[LOG_NAME_BYTES];
	enum log_status status;
	int			err;

	log_segment_name(name, seg->first);
	if (mark->gen > seg->gen)
		return log_fail(ls, LOG_CORRUPT, 0,
						"a log file is missing after \"%s/%s\": entry %llu had been synced",
						ls->dir, name, (unsigned long long) mark->index);
	if (mark->gen == seg->gen && mark->index > synced)
		synced = mark->index;
	marked = synced;

	ls->fd = openat(ls->dirfd, name, O_RDWR | O_CLOEXEC);
	if (ls->fd < 0)
		return log_fail(ls, LOG_IO, errno, "could not open \"%s/%s\": %s", ls->dir, name,
						strerror(errno));
	ls->fd_gen = seg->gen;

	seg->end = seg->bytes;
	do
		status = log_scan_one(ls, seg);
	while (status == LOG_OK);
	if (status != LOG_NOT_THERE)
		return status;
	status = look_behind(ls, seg, &synced, &dirty_end);
	if (status != LOG_OK)
		return status;
	if (synced >= seg->scan_next)
		return log_fail_record(ls, seg, seg->scan_next, seg->scan_off);

	status = rewrite(ls, seg, seg->scan_off, dirty_end, true);
	if (status == LOG_OK && marked + 1 < seg->scan_next)
		status = rewrite(ls, seg, seg->sparse[(marked + 1 - seg->first) / LOG_SPARSE],
						 seg->scan_off, false);
	if (status != LOG_OK)
		return status;
	err = log_fdatasync(ls->fd);
	if (err != 0)
		return log_fail_write(ls, err, "sync", name);
	seg->end = seg->scan_off;
	ls->window_gen = 0;
	ls->flushed = seg->scan_next - 1;
	ls->epoch = mark->epoch;
	return LOG_OK;
}

/* Nothing there yet, as far as segments go */
static enum log_status
create_log(struct log_store *ls, uint64_t base_index, uint64_t base_term,
		   const void *config, uint32_t config_len)
{
	struct log_mark mark;
	bool		vote_exists;
	size_t		got;
	enum log_status status = log_read_vote(ls, &vote_exists);
	int			err;

	if (status != LOG_OK)
		return status;
	err = log_pread(ls->mark_fd, &mark, sizeof(mark), 0, &got);
	if (err != 0)
		return log_fail(ls, LOG_IO, err, "could not read \"%s/%s\": %s", ls->dir,
						LOG_MARK_NAME, strerror(err));
	if (ls->opt.must_exist || ls->term != 0 || (got == sizeof(mark) && log_mark_check(&mark) == LOG_OK && mark.gen != 0))
		return log_fail(ls, LOG_CORRUPT, 0, "all log files are missing from \"%s\"", ls->dir);

	ls->flushed = base_index;
	status = log_add_config(ls, 0, config, config_len);
	if (status == LOG_OK)
		status = log_write_mark(ls);
	if (status != LOG_OK)
		return status;
	err = log_fsync(ls->mark_fd);
	if (err != 0)
		return log_fail_write(ls, err, "sync", LOG_MARK_NAME);
	status = log_write_vote(ls, 0, 0);
	if (status == LOG_OK)
		status = log_segment_roll(ls, 0, base_term);
	return status;
}

static enum log_status
open_existing(struct log_store *ls, const struct names *segments)
{
	struct log_mark mark;
	bool		vote_exists;
	enum log_status status = load_segments(ls, segments);

	if (status == LOG_OK)
		status = log_read_vote(ls, &vote_exists);
	if (status == LOG_OK && !vote_exists)
		status = log_fail(ls, LOG_CORRUPT, 0, "\"%s/%s\" is missing", ls->dir, LOG_VOTE_NAME);
	if (status == LOG_OK)
		status = log_read_mark(ls, &mark);
	if (status == LOG_OK)
		status = recover_last(ls, &mark);
	return status;
}

static enum log_status
open_log(struct log_store *ls, uint64_t base_index, uint64_t base_term,
		 const void *config, uint32_t config_len)
{
	struct names segments = {0};
	struct names spares = {0};
	enum log_status status = open_directory(ls);

	if (status == LOG_OK)
		status = list_directory(ls, &segments, &spares);

	/* names may have been there only in memory until now */
	ls->dir_dirty = true;
	if (status == LOG_OK)
		status = log_segment_settle(ls);
	if (status == LOG_OK)
		status = load_spares(ls, &spares);
	if (status == LOG_OK && segments.n == 0)
		status = create_log(ls, base_index, base_term, config, config_len);
	else if (status == LOG_OK)
		status = open_existing(ls, &segments);
	free(segments.numbers);
	free(spares.numbers);
	if (status == LOG_OK)
		status = log_segment_settle(ls);
	if (status != LOG_OK)
		return status;
	ls->last = ls->attempted = ls->durable = ls->flushed;
	ls->tail.last = ls->last;
	ls->tail.first = ls->last + 1;
	ls->epoch++;
	return log_write_mark(ls);
}

struct log_store *
log_open(const char *dir, const struct log_options *opt, uint64_t base_index,
		 uint64_t base_term, const void *config, uint32_t config_len, struct log_error *error)
{
	struct log_store *ls = calloc(1, sizeof(*ls));
	enum log_status status;

	if (ls != NULL && !log_syncer_init(ls))
	{
		error->status = LOG_IO;
		error->os_errno = errno;
		snprintf(error->message, sizeof(error->message),
				 "could not create an event file descriptor: %s", strerror(errno));
		free(ls);
		return NULL;
	}
	if (ls == NULL || (ls->dir = strdup(dir)) == NULL)
	{
		if (ls != NULL)
			log_syncer_end(ls);
		free(ls);
		error->status = LOG_NO_MEMORY;
		error->os_errno = 0;
		snprintf(error->message, sizeof(error->message), "out of memory");
		return NULL;
	}
	ls->opt = *opt;
	if (ls->opt.segment_bytes == 0)
		ls->opt.segment_bytes = DEFAULT_SEGMENT_BYTES;
	if (ls->opt.segment_bytes < MIN_SEGMENT_BYTES)
		ls->opt.segment_bytes = MIN_SEGMENT_BYTES;
	if (ls->opt.segment_bytes > MAX_SEGMENT_BYTES)
		ls->opt.segment_bytes = MAX_SEGMENT_BYTES;
	ls->opt.segment_bytes = (uint32_t) log_align(ls->opt.segment_bytes, LOG_HEADER_ALIGN);
	if (ls->opt.tail_bytes == 0)
		ls->opt.tail_bytes = DEFAULT_TAIL_BYTES;
	ls->dirfd = ls->mark_fd = ls->fd = ls->read_fd = ls->prepare_fd = -1;
	ls->next_gen = 1;

	log_lock(ls);
	status = open_log(ls, base_index, base_term, config, config_len);
	log_unlock(ls);
	*error = ls->error;
	if (status != LOG_OK)
	{
		log_close(ls);
		return NULL;
	}
	return ls;
}

/* Oldest first, so that after a crash the next start finds the damage again */
static enum log_status
remove_below(struct log_store *ls, uint64_t keep_from)
{
	struct names segments = {0};
	struct names spares = {0};
	char		name[LOG_NAME_BYTES];
	enum log_status status = list_directory(ls, &segments, &spares);

	for (unsigned i = 0; status == LOG_OK && i < segments.n && segments.numbers[i] < keep_from; i++)
	{
		log_segment_name(name, segments.numbers[i]);
		if (unlinkat(ls->dirfd, name, 0) != 0)
			status = log_fail_write(ls, errno, "remove", name);
	}
	free(segments.numbers);
	free(spares.numbers);
	ls->dir_dirty = true;
	return status == LOG_OK ? log_segment_settle(ls) : status;
}

enum log_status
log_discard(struct log_store *ls, uint64_t keep_from)
{
	enum log_status status = LOG_IO;
	unsigned	n = 0;

	log_lock(ls);
	log_syncer_wait(ls);
	while (n < ls->n_segs && ls->segs[n].first != keep_from)
		n++;
	if (n == ls->n_segs || keep_from > ls->durable + 1)
		status = log_fail(ls, LOG_NOT_THERE, 0, "no synced log file begins at entry %llu", (unsigned long long) keep_from);
	else if (!ls->poisoned)
	{
		log_forget_segments(ls, n);
		status = remove_below(ls, keep_from);
	}
	log_unlock(ls);
	return status;
}
