/*-------------------------------------------------------------------------
 *
 * package_file.h
 *		Detects whether a Debian package's configuration file has been modified.
 *
 */
#ifndef PACKAGE_FILE_H
#define PACKAGE_FILE_H

#include <stdbool.h>

/* Is the path a configuration file of the package, and unchanged since it was installed? */
extern bool package_file_untouched(const char *package, const char *path);

#endif							/* PACKAGE_FILE_H */
