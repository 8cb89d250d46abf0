/*-------------------------------------------------------------------------
 *
 * cpu_wait.c
 *		How long this process has been ready to run without getting a processor.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "storage/fd.h"

#include "cpu_wait.h"

uint64
mtm_cpu_wait_ns(uint64 *total_ns)
{
	/* kept open, because opening it takes ten times as long as reading it */
	static int	fd = -1;
	const uint64 before = *total_ns;
	char		text[80];
	ssize_t		len;
	const char *second;

	if (fd < 0 && AcquireExternalFD())
	{
		fd = open("/proc/self/schedstat", O_RDONLY | O_CLOEXEC);
		if (fd < 0)
			ReleaseExternalFD();
	}
	if (fd < 0)
		return 0;
	len = pread(fd, text, sizeof(text) - 1, 0);
	text[Max(len, 0)] = '\0';
	second = strchr(text, ' ');
	if (second != NULL)
		*total_ns = strtou64(second, NULL, 10);
	return *total_ns - before;
}
