/*-------------------------------------------------------------------------
 *
 * hot_rows_clock.c
 *		For LD_PRELOAD by hot_rows.pl: slows down a server's monotonic clock.
 *
 * The file named by SLOW_CLOCK holds two 64-bit numbers: the time in nanoseconds from which the
 * clock is slow, or 0, and the factor.
 *
 *-------------------------------------------------------------------------
 */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_SECOND	INT64_C(1000000000)

static const volatile struct
{
	int64_t		since;
	int64_t		factor;
}		   *control;

__attribute__((constructor)) static void
map_control(void)
{
	const char *path = getenv("SLOW_CLOCK");
	const int	fd = path != NULL ? open(path, O_RDONLY) : -1;

	if (fd < 0 || (control = mmap(NULL, sizeof(*control), PROT_READ, MAP_SHARED, fd, 0)) == MAP_FAILED)
		abort();
	close(fd);
}

int
clock_gettime(clockid_t clock, struct timespec *now)
{
	const int64_t since = control != NULL && clock == CLOCK_MONOTONIC ? control->since : 0;
	const int	result = (int) syscall(SYS_clock_gettime, clock, now);

	if (result == 0 && since != 0)
	{
		const int64_t ns = since + (now->tv_sec * NS_PER_SECOND + now->tv_nsec - since) / control->factor;

		*now = (struct timespec) {ns / NS_PER_SECOND, ns % NS_PER_SECOND};
	}
	return result;
}
