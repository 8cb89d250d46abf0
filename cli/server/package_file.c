/*-------------------------------------------------------------------------
 *
 * package_file.c
 *		Detects whether a Debian package's configuration file has been modified.
 *
 * dpkg stores the MD5 sum of each such file, so that it can detect local changes during an upgrade.
 *
 */
#include "package_file.h"

#include <string.h>

#include "../base/process.h"
#include "../base/text.h"

#define MD5_DIGITS	32

bool
package_file_untouched(const char *package, const char *path)
{
	const char *list[] = {"/usr/bin/dpkg-query", "-W", "-f=${Conffiles}\n", package, NULL};
	const char *sum[] = {"/usr/bin/md5sum", "--", path, NULL};
	const char *known;
	const char *now;
	const char *line;

	if (process_capture(list, &known) != 0)
		return false;
	line = strstr(known, text_format(" %s ", path));
	if (line == NULL || process_capture(sum, &now) != 0)
		return false;
	line += strlen(path) + 2;
	return strlen(line) >= MD5_DIGITS && strncmp(line, now, MD5_DIGITS) == 0;
}
