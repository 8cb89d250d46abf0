/*-------------------------------------------------------------------------
 *
 * package_file.h
 *		Configuration files as Debian's packages bring them.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PACKAGE_FILE_H
#define PACKAGE_FILE_H

#include <stdbool.h>

/* Is it the package's configuration file, and has nobody changed it since it was installed? */
extern bool package_file_untouched(const char *package, const char *path);

#endif							/* PACKAGE_FILE_H */
