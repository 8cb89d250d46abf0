/*-------------------------------------------------------------------------
 *
 * slow_waits.c
 *		For LD_PRELOAD by slow.pl: simulates slow wake-ups, flushes and reads.
 *
 * All processes map the file named by MTM_SLOW_WAITS, in which slow.pl sets the delays and finds
 * the counters.  fdatasync() never reaches the disk, so this is only for disposable servers.
 *
 *-------------------------------------------------------------------------
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_SECOND	INT64_C(1000000000)
#define PAGE_BYTES		8192
#define SECTOR_BYTES	512
#define FIRST_USER_OID	16384
#define HASH_BITS		18
/* The simulated kernel cache keeps a page for this many further reads */
#define CACHED_PAGES	3000

/* An entry of a hash table without locks.  A collision or a race only costs another read. */
typedef struct Page
{
	int64_t		key;
	int64_t		state;			/* if positive, when its prefetch ends; otherwise minus the number of its last read */
} Page;

/* slow.pl has the same layout.  Zero disables a factor or a delay. */
typedef struct Control
{
	int64_t		since_ns;		/* when the clocks became slow */
	int64_t		clock_factor;	/* for timeouts, CLOCK_MONOTONIC and CLOCK_BOOTTIME */
	int64_t		raw_clock_factor;	/* for CLOCK_MONOTONIC_RAW */
	int64_t		wake_ns;
	int64_t		yield_ns;
	int64_t		flush_ns;
	int64_t		read_ns;
	_Atomic int64_t waited;
	_Atomic int64_t prefetched;
	int64_t		last_read_ns;
	Page		pages[1 << HASH_BITS];
} Control;

/* The constructors of other libraries can call us before the file is mapped */
static Control disabled;
static volatile Control *control = &disabled;
static long sectors_read;

__attribute__((constructor)) static void
map_control(void)
{
	const char *path = getenv("MTM_SLOW_WAITS");
	const int	fd = path != NULL ? open(path, O_RDWR) : -1;

	if (fd < 0 || (control = mmap(NULL, sizeof(Control), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)) == MAP_FAILED)
	{
		perror("could not map the file named by MTM_SLOW_WAITS");
		_exit(1);
	}
	close(fd);
}

/* ---- time ---- */

static int64_t
to_ns(const struct timespec *value)
{
	return value->tv_sec * NS_PER_SECOND + value->tv_nsec;
}

static struct timespec
from_ns(int64_t ns)
{
	return (struct timespec) {ns / NS_PER_SECOND, ns % NS_PER_SECOND};
}

static int64_t
real_ns(void)
{
	struct timespec now = {0};

	(void) syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
	return to_ns(&now);
}

static void
delay(int64_t ns)
{
	struct timespec left = from_ns(ns);

	while (ns > 0 && syscall(SYS_clock_nanosleep, CLOCK_MONOTONIC, 0, &left, &left) != 0 && errno == EINTR)
		continue;
}

/* The three monotonic clocks get the same origin, so that since_ns applies to each */
int
clock_gettime(clockid_t id, struct timespec *now)
{
	const int64_t factor = id == CLOCK_MONOTONIC_RAW ? control->raw_clock_factor : control->clock_factor;
	const int64_t since = control->since_ns;

	if (id != CLOCK_MONOTONIC && id != CLOCK_BOOTTIME && id != CLOCK_MONOTONIC_RAW)
		return (int) syscall(SYS_clock_gettime, id, now);
	*now = from_ns(factor > 0 ? since + (real_ns() - since) / factor : real_ns());
	return 0;
}

int
clock_nanosleep(clockid_t id, int flags, const struct timespec *duration, struct timespec *left)
{
	const int64_t factor = control->clock_factor;

	if (factor == 0 || flags != 0)
		return syscall(SYS_clock_nanosleep, id, flags, duration, left) == 0 ? 0 : errno;
	delay(to_ns(duration) * factor);
	return 0;
}

/* ---- wake-ups and flushes ---- */

/* Only a process that had to sleep pays for a wake-up */
int
epoll_wait(int fd, struct epoll_event *events, int max, int timeout_ms)
{
	const int64_t slow_ms = timeout_ms * control->clock_factor;
	int			ready = control->wake_ns > 0 ? epoll_pwait(fd, events, max, 0, NULL) : 0;

	if (ready != 0)
		return ready;
	ready = epoll_pwait(fd, events, max, slow_ms > 0 && slow_ms <= INT_MAX ? (int) slow_ms : timeout_ms, NULL);
	if (ready > 0)
		delay(control->wake_ns);
	return ready;
}

/* A process that polls on a core of its own takes no CPU time from the others */
int
sched_yield(void)
{
	if (control->yield_ns == 0)
		return (int) syscall(SYS_sched_yield);
	delay(control->yield_ns);
	return 0;
}

int
fdatasync(int fd)
{
	delay(control->flush_ns);
	return 0;
}

/* ---- reads ---- */

static volatile Page *
entry_of(int64_t key)
{
	return &control->pages[(uint64_t) key * UINT64_C(0x9E3779B97F4A7C15) >> (64 - HASH_BITS)];
}

static bool
is_prefetched(int64_t key)
{
	return entry_of(key)->key == key && entry_of(key)->state > 0;
}

static bool
is_cached(int64_t key)
{
	const Page	page = *entry_of(key);

	return page.key == key && page.state <= 0 && control->waited + control->prefetched + page.state < CACHED_PAGES;
}

/* Returns 0 unless reads are slow and the page is in the main fork of a user's table or index */
static int64_t
key_of(int fd, off_t offset)
{
	char		name[32];
	char		path[PATH_MAX];
	char	   *suffix;
	ssize_t		length;
	int64_t		file;

	if (control->read_ns == 0)
		return 0;
	snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
	length = readlink(name, path, sizeof(path) - 1);
	if (length < 0)
		return 0;
	path[length] = '\0';
	if (strstr(path, "/base/") == NULL)
		return 0;
	file = strtol(strrchr(path, '/') + 1, &suffix, 10);
	return file >= FIRST_USER_OID && *suffix == '\0' ? file << 32 | offset / PAGE_BYTES : 0;
}

int
posix_fadvise(int fd, off_t offset, off_t length, int advice)
{
	const int64_t key = key_of(fd, offset);

	if (key != 0 && advice == POSIX_FADV_WILLNEED && !is_cached(key) && !is_prefetched(key))
	{
		*entry_of(key) = (Page) {key, real_ns() + control->read_ns};
		sectors_read += PAGE_BYTES / SECTOR_BYTES;
	}
	return 0;
}

ssize_t
pread(int fd, void *buffer, size_t size, off_t offset)
{
	const int64_t key = key_of(fd, offset);

	if (key != 0 && !is_cached(key))
	{
		if (is_prefetched(key))
		{
			control->prefetched++;
			delay(entry_of(key)->state - real_ns());
		}
		else
		{
			control->waited++;
			delay(control->read_ns);
		}
		*entry_of(key) = (Page) {key, -(control->waited + control->prefetched)};
		control->last_read_ns = real_ns();
		sectors_read += PAGE_BYTES / SECTOR_BYTES;
	}
	return syscall(SYS_pread64, fd, buffer, size, offset);
}

/* The applier prefetches only while this counter shows reads from the disk */
int
getrusage(__rusage_who_t who, struct rusage *usage)
{
	const int	result = (int) syscall(SYS_getrusage, who, usage);

	if (result == 0)
		usage->ru_inblock += sectors_read;
	return result;
}
