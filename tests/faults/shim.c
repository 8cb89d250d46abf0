/*-------------------------------------------------------------------------
 *
 * shim.c
 *		A disk that fails, fills up or is slow, and a clock that jumps: loaded
 *		into a server with LD_PRELOAD by the fault tests.
 *
 * What goes wrong stands in a file that the test writes and every process of
 * the server maps (MTM_FAULT_FILE); zeros mean that nothing does.  The disk's
 * faults hit files below pg_multimaster only, unless all_files is set.
 *
 *-------------------------------------------------------------------------
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/types.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* Little-endian, as FaultCluster.pm packs it */
struct faults
{
	volatile int32_t sync_errno;	/* fsync, fdatasync fail with it */
	volatile int32_t write_errno;	/* so do write, pwrite, pwritev, opening to create */
	volatile int32_t sync_ms;		/* fsync, fdatasync take so much longer; -1: until this changes */
	volatile int32_t all_files;		/* not only those of the log */
	volatile int64_t clock_us;		/* added to the wall clock */
	volatile int32_t lookup_ms;		/* looking up a host name takes so much longer */
	volatile int32_t mark_ms;		/* and so does writing the log's mark */
};

static const struct faults none;
static const struct faults *faults = &none;

__attribute__((constructor))
static void
map_faults(void)
{
	const char *name = getenv("MTM_FAULT_FILE");
	int			fd = name == NULL ? -1 : open(name, O_RDONLY | O_CLOEXEC);
	void	   *map;

	if (fd < 0)
		return;
	map = mmap(NULL, sizeof(struct faults), PROT_READ, MAP_SHARED, fd, 0);
	if (map != MAP_FAILED)
		faults = map;
	close(fd);
}

static int
path_has(int fd, const char *part)
{
	char		link[64];
	char		path[4096];
	ssize_t		len;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	len = readlink(link, path, sizeof(path) - 1);
	if (len <= 0)
		return 0;
	path[len] = '\0';
	return strstr(path, part) != NULL;
}

static int
is_hit(int fd)
{
	return faults->all_files || path_has(fd, "/pg_multimaster/");
}

#define REAL(name) \
	static __typeof__(&name) real; \
	if (real == NULL) \
		real = (__typeof__(&name)) dlsym(RTLD_NEXT, #name)

static void
sleep_ms(int32_t ms)
{
	struct timespec ts = {.tv_sec = ms / 1000,.tv_nsec = ms % 1000 * 1000000L};

	while (nanosleep(&ts, &ts) != 0 && errno == EINTR)
		;
}

static int
sync_fault(int fd)
{
	const int32_t ms = faults->sync_ms;
	const int32_t error = faults->sync_errno;

	if ((ms == 0 && error == 0) || !is_hit(fd))
		return 0;
	if (ms > 0)
		sleep_ms(ms);
	while (faults->sync_ms < 0)
		sleep_ms(10);
	errno = error;
	return error;
}

static int
write_fault(int fd)
{
	const int32_t error = faults->write_errno;
	const int32_t ms = faults->mark_ms;

	if (ms > 0 && path_has(fd, "/pg_multimaster/log/mark"))
		sleep_ms(ms);
	if (error == 0 || !is_hit(fd))
		return 0;
	errno = error;
	return error;
}

int
fsync(int fd)
{
	REAL(fsync);
	return sync_fault(fd) ? -1 : real(fd);
}

int
fdatasync(int fd)
{
	REAL(fdatasync);
	return sync_fault(fd) ? -1 : real(fd);
}

ssize_t
write(int fd, const void *buf, size_t len)
{
	REAL(write);
	return write_fault(fd) ? -1 : real(fd, buf, len);
}

ssize_t
pwrite(int fd, const void *buf, size_t len, off_t off)
{
	REAL(pwrite);
	return write_fault(fd) ? -1 : real(fd, buf, len, off);
}

ssize_t
pwritev(int fd, const struct iovec *iov, int n, off_t off)
{
	REAL(pwritev);
	return write_fault(fd) ? -1 : real(fd, iov, n, off);
}

int
gettimeofday(struct timeval *restrict tv, void *restrict zone)
{
	REAL(gettimeofday);
	const int	rc = real(tv, zone);
	const int64_t us = faults->clock_us;

	if (rc == 0 && us != 0)
	{
		const int64_t now = (int64_t) tv->tv_sec * 1000000 + tv->tv_usec + us;

		tv->tv_sec = now / 1000000;
		tv->tv_usec = now % 1000000;
	}
	return rc;
}

int
clock_gettime(clockid_t id, struct timespec *ts)
{
	REAL(clock_gettime);
	const int	rc = real(id, ts);
	const int64_t us = faults->clock_us;

	if (rc == 0 && us != 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
	{
		const int64_t now = (int64_t) ts->tv_sec * 1000000 + ts->tv_nsec / 1000 + us;

		ts->tv_nsec = now % 1000000 * 1000 + ts->tv_nsec % 1000;
		ts->tv_sec = now / 1000000;
	}
	return rc;
}

time_t
time(time_t *out)
{
	struct timespec ts;

	clock_gettime(CLOCK_REALTIME, &ts);
	if (out != NULL)
		*out = ts.tv_sec;
	return ts.tv_sec;
}

int
getaddrinfo(const char *restrict name, const char *restrict service,
			const struct addrinfo *restrict hints, struct addrinfo **restrict list)
{
	REAL(getaddrinfo);
	const int32_t ms = faults->lookup_ms;
	const struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST};

	if (ms > 0 && name != NULL && (hints == NULL || (hints->ai_flags & AI_NUMERICHOST) == 0))
	{
		if (real(name, NULL, &numeric, list) == 0)
			freeaddrinfo(*list);
		else
			sleep_ms(ms);
	}
	return real(name, service, hints, list);
}
