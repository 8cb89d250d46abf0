/*-------------------------------------------------------------------------
 *
 * log_io.c
 *		System calls of the log, with short transfers and EINTR dealt with.
 *
 *-------------------------------------------------------------------------
 */
#include "log_io.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

int
log_open_to_read(int dirfd, const char *name)
{
	int			fd = openat(dirfd, name, O_RDONLY | O_CLOEXEC | O_NOATIME);

	/* only the file's owner may ask for that */
	return fd < 0 && errno == EPERM ? openat(dirfd, name, O_RDONLY | O_CLOEXEC) : fd;
}

int
log_pread(int fd, void *buf, size_t len, uint64_t off, size_t *got)
{
	*got = 0;
	while (*got < len)
	{
		ssize_t		n = pread(fd, (char *) buf + *got, len - *got, (off_t) (off + *got));

		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return errno;
		if (n == 0)
			break;
		*got += (size_t) n;
	}
	return 0;
}

int
log_pwrite(int fd, const void *buf, size_t len, uint64_t off)
{
	struct iovec iov = {.iov_base = (void *) buf, .iov_len = len};

	return log_pwritev(fd, &iov, 1, off);
}

int
log_pwritev(int fd, struct iovec *iov, int n, uint64_t off)
{
	while (n > 0)
	{
		ssize_t		done = pwritev(fd, iov, n, (off_t) off);

		if (done < 0 && errno == EINTR)
			continue;
		if (done < 0)
			return errno;
		/* a regular file takes nothing only when there is no room */
		if (done == 0)
			return ENOSPC;
		off += (uint64_t) done;
		while (n > 0 && (size_t) done >= iov->iov_len)
		{
			done -= (ssize_t) iov->iov_len;
			iov++;
			n--;
		}
		if (n > 0)
		{
			iov->iov_base = (char *) iov->iov_base + done;
			iov->iov_len -= (size_t) done;
		}
	}
	return 0;
}

int
log_fdatasync(int fd)
{
	while (fdatasync(fd) < 0)
	{
		if (errno != EINTR)
			return errno;
	}
	return 0;
}

int
log_fsync(int fd)
{
	while (fsync(fd) < 0)
	{
		if (errno != EINTR)
			return errno;
	}
	return 0;
}

bool
log_errno_is_space(int err)
{
	return err == ENOSPC || err == EDQUOT;
}
