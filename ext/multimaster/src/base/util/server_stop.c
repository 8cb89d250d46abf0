/*-------------------------------------------------------------------------
 *
 * server_stop.c
 *		Is this server being shut down?
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "utils/pidfile.h"

#include "server_stop.h"

#define PID_FILE	"postmaster.pid"

bool
mtm_server_is_stopping(void)
{
	char		text[2048];
	char	   *line = text;
	ssize_t		n;
	int			fd = open(PID_FILE, O_RDONLY | O_CLOEXEC, 0);

	if (fd < 0)
		return false;
	n = read(fd, text, sizeof(text) - 1);
	close(fd);
	if (n <= 0)
		return false;
	text[n] = '\0';
	for (int i = 1; i < LOCK_FILE_LINE_PM_STATUS; i++)
	{
		line = strchr(line, '\n');
		if (line == NULL)
			return false;
		line++;
	}
	return strncmp(line, PM_STATUS_STOPPING, strlen(PM_STATUS_STOPPING)) == 0;
}
