/*-------------------------------------------------------------------------
 *
 * log_io.h
 *		System calls of the log, with short transfers and EINTR dealt with.
 *
 * All return 0 or an errno value.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOG_IO_H
#define LOG_IO_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

/*
 * As openat().  Reading leaves the time of access alone: a segment's next sync might have
 * to write the inode for it.
 */
extern int	log_open_to_read(int dirfd, const char *name);

/* *got < len only at the end of the file */
extern int	log_pread(int fd, void *buf, size_t len, uint64_t off, size_t *got);
extern int	log_pwrite(int fd, const void *buf, size_t len, uint64_t off);

/* Changes iov when the system writes less than asked for */
extern int	log_pwritev(int fd, struct iovec *iov, int n, uint64_t off);
extern int	log_fdatasync(int fd);
extern int	log_fsync(int fd);
extern bool log_errno_is_space(int err);

#endif							/* LOG_IO_H */
