/*-------------------------------------------------------------------------
 *
 * config_file.h
 *		Generated files: print, write or compare them, and recognize edits.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONFIG_FILE_H
#define CONFIG_FILE_H

#include <sys/types.h>

#include "../base/command.h"

struct config_file
{
	const char *path;			/* NULL: standard output */
	const char *text;
	mode_t		mode;			/* of a new file */
	const char *program;		/* "haproxy" or "pgbouncer" */
	bool		is_script;		/* loaded by the program's configuration file */
};

/* The text with a checksum as its second line, in a comment like its first */
extern const char *config_with_checksum(const char *text);

/* The argument of --write or --diff, or NULL */
extern const char *config_path(const struct invocation *inv);

/* The text of that file, if mtm generated it; else NULL.  Prints nothing. */
extern const char *config_previous(const struct invocation *inv);

/* Writes or compares the files in order, as the options say, or else prints those without a path. */
extern enum mtm_exit config_output(const struct invocation *inv, const struct config_file *files, int n);

#endif							/* CONFIG_FILE_H */
