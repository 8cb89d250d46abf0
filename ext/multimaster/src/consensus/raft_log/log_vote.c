/*-------------------------------------------------------------------------
 *
 * log_vote.c
 *		The vote and mark files.
 *
 * Both exist from before the first segment on, so that a missing one is damage.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store_private.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "log_io.h"

enum log_status
log_write_vote(struct log_store *ls, uint64_t term, uint8_t vote)
{
	struct log_vote v = {
		.magic = LOG_VOTE_MAGIC,
		.version = LOG_FORMAT_VERSION,
		.cluster = ls->opt.cluster,
		.term = term,
		.vote = vote
	};
	int			fd;
	int			err;

	v.crc = log_vote_crc(&v);
	log_disk_begin(ls);
	fd = openat(ls->dirfd, LOG_VOTE_NEW_NAME, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	err = fd < 0 ? errno : log_pwrite(fd, &v, sizeof(v), 0);
	if (err == 0)
		err = log_fsync(fd);
	if (fd >= 0)
		close(fd);
	if (err == 0 && renameat(ls->dirfd, LOG_VOTE_NEW_NAME, ls->dirfd, LOG_VOTE_NAME) != 0)
		err = errno;
	if (err == 0)
		err = log_fsync(ls->dirfd);
	log_disk_end(ls);
	if (err != 0)
		return log_fail_write(ls, err, "write", LOG_VOTE_NAME);
	ls->term = term;
	ls->vote = vote;
	return LOG_OK;
}

enum log_status
log_read_vote(struct log_store *ls, bool *exists)
{
	struct log_vote v;
	size_t		got = 0;
	int			fd = openat(ls->dirfd, LOG_VOTE_NAME, O_RDONLY | O_CLOEXEC);
	enum log_status status;
	int			err;

	*exists = fd >= 0;
	if (fd < 0 && errno == ENOENT)
		return LOG_OK;
	if (fd < 0)
		return log_fail(ls, LOG_IO, errno, "could not open \"%s/%s\": %s", ls->dir,
						LOG_VOTE_NAME, strerror(errno));
	err = log_pread(fd, &v, sizeof(v), 0, &got);
	close(fd);
	if (err != 0)
		return log_fail(ls, LOG_IO, err, "could not read \"%s/%s\": %s", ls->dir,
						LOG_VOTE_NAME, strerror(err));
	status = got < sizeof(v) ? LOG_CORRUPT : log_vote_check(&v);
	if (status != LOG_OK)
		return log_fail_file(ls, status, v.version, LOG_VOTE_NAME);
	if (v.cluster != ls->opt.cluster)
		return log_fail(ls, LOG_OTHER_CLUSTER, 0,
						"\"%s/%s\" belongs to cluster %016llx, not %016llx", ls->dir,
						LOG_VOTE_NAME, (unsigned long long) v.cluster,
						(unsigned long long) ls->opt.cluster);
	ls->term = v.term;
	ls->vote = v.vote;
	return LOG_OK;
}

enum log_status
log_write_mark(struct log_store *ls)
{
	struct log_mark mark = {
		.magic = LOG_MARK_MAGIC,
		.version = LOG_FORMAT_VERSION,
		.gen = ls->n_segs > 0 ? log_last_segment(ls)->gen : 0,
		.index = ls->flushed,
		.epoch = ls->epoch
	};
	int			err;

	mark.crc = log_mark_crc(&mark);
	log_disk_begin(ls);
	err = log_pwrite(ls->mark_fd, &mark, sizeof(mark), 0);
	log_disk_end(ls);
	if (err != 0)
		return log_fail_write(ls, err, "write", LOG_MARK_NAME);
	ls->mark_dirty = false;
	return LOG_OK;
}

enum log_status
log_read_mark(struct log_store *ls, struct log_mark *mark)
{
	size_t		got;
	int			err = log_pread(ls->mark_fd, mark, sizeof(*mark), 0, &got);
	enum log_status status;

	if (err != 0)
		return log_fail(ls, LOG_IO, err, "could not read \"%s/%s\": %s", ls->dir,
						LOG_MARK_NAME, strerror(err));
	status = got < sizeof(*mark) ? LOG_CORRUPT : log_mark_check(mark);
	return status == LOG_OK ? LOG_OK : log_fail_file(ls, status, mark->version, LOG_MARK_NAME);
}
