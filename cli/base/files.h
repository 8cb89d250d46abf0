/*-------------------------------------------------------------------------
 *
 * files.h
 *		Files and directories.
 *
 *-------------------------------------------------------------------------
 */
#ifndef FILES_H
#define FILES_H

#include <stdbool.h>
#include <sys/types.h>

#include "exit_codes.h"

/* Of a file while it is written.  People use ".new" and ".tmp" for files of their own. */
#define TEMP_SUFFIX ".mtm-new"

/* Absolute, without symbolic links in the part that exists.  NULL: an error was printed */
extern const char *path_absolute(const char *path);
/* Likewise for a directory whose parents may not exist yet either */
extern const char *path_for_directory(const char *path);
/* The name of an existing file, in a form that survives chdir(); any other text is returned as it is */
extern const char *path_resolved(const char *path);
/* false also when it cannot be read */
extern bool directory_is_empty(const char *path);
/*
 * Removes what is in a directory, never following a symbolic link; the
 * directory itself stays.  false: an error was printed.
 */
extern bool directory_clear(const char *path);
/* The same, and the file of that name last: by it an interrupted command knows the directory again */
extern bool directory_clear_last(const char *path, const char *last);
/*
 * Waits a while until no other mtm has the directory, and has it from then on, with the
 * children that run no other program.  One that is not there, or not ours to read, needs no lock.
 */
extern enum mtm_exit directory_lock(const char *path);
/* false: an error was printed */
extern bool file_append(const char *path, const char *text);
/*
 * Makes or replaces a file as a whole: a reader sees the old or the new text,
 * and never a file that others than mode says can read.  false: an error was
 * printed.
 */
extern bool file_write(const char *path, const char *text, mode_t mode);
/* Its text; NULL: an error was printed, except that a missing file is silent when may_miss */
extern const char *file_read(const char *path, bool may_miss);
/*
 * The first line of a file or pipe, or with "-" of the standard input, without its end and a byte-order mark.
 * It can be empty.  NULL: an error was printed, also if the file is not text.
 */
extern const char *file_read_password(const char *path);
/* As file_write(), with the text of another file */
extern bool file_copy(const char *from, const char *to, mode_t mode);

/* Also true for a dangling symbolic link */
extern bool path_exists(const char *path);
/* The sorted names in a directory, ending with NULL; none if it is missing.  NULL: an error was printed */
extern const char **directory_names(const char *path);
/* PATH.before-mtm, numbered if that exists */
extern const char *path_for_backup(const char *path);
/* Removes an empty directory; renames any other to path_for_backup(), with a warning, to free its name */
extern void directory_retire(const char *path);

/* These print an error when they return false. */
/* An existing directory is accepted */
extern bool directory_make(const char *path);
/* Creates the missing directories above a path.  For root, each gets the owner of the directory that contains it. */
extern bool directory_make_parents(const char *path);
/* A file, a link or a whole tree; a missing one is accepted */
extern bool path_remove(const char *path);
/* Also between file systems.  If the target exists, it is kept under a numbered name. */
extern bool path_move(const char *from, const char *to);
/* Copies a file, if it exists, to path_for_backup(name), and says so */
extern bool file_back_up(const char *path, const char *name);

#endif							/* FILES_H */
