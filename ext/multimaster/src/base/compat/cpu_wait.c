/*-------------------------------------------------------------------------
 *
 * cpu_wait.c
 *		What the kernel reports about busy and idle CPUs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

#include "storage/fd.h"

#include "cpu_wait.h"

/* Reads a counter from the file's second field.  The file stays open, because opening it takes ten times as long as reading it. */
static uint64
read_increase(const char *path, int *fd, double scale, uint64 *total)
{
	const uint64 before = *total;
	char		text[80];
	ssize_t		len;
	const char *second;

	if (*fd < 0 && AcquireExternalFD())
	{
		*fd = open(path, O_RDONLY | O_CLOEXEC);
		if (*fd < 0)
			ReleaseExternalFD();
	}
	if (*fd < 0)
		return 0;
	len = pread(*fd, text, sizeof(text) - 1, 0);
	text[Max(len, 0)] = '\0';
	second = strchr(text, ' ');
	if (second != NULL)
		*total = (uint64) (strtod(second, NULL) * scale);
	return *total > before ? *total - before : 0;
}

uint64
mtm_cpu_wait_ns(uint64 *total)
{
	static int	fd = -1;

	return read_increase("/proc/self/schedstat", &fd, 1, total);
}

uint64
mtm_cpu_idle_ms(uint64 *total)
{
	static int	fd = -1;

	return read_increase("/proc/uptime", &fd, 1000, total);
}

int
mtm_cpus_allowed(void)
{
	cpu_set_t	set;

	/* it fails only if there are more CPUs than fit into the set */
	return sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set) : CPU_SETSIZE;
}
