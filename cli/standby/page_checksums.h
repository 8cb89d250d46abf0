/*-------------------------------------------------------------------------
 *
 * page_checksums.h
 *		Verifies the page checksums of copies that pg_basebackup has not made.
 *
 * The functions return NULL, or a message that names a damaged page.  Paths are relative to the data
 * directory.  Call them only if the source has checksums, with a superuser's connection to it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PAGE_CHECKSUMS_H
#define PAGE_CHECKSUMS_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

/* Also true if the server does not answer */
extern bool pages_have_checksums(PGconn *source);

/* For bytes that were read from that file of the source, beginning at a page */
extern const char *pages_check(PGconn *source, const char *path, int64_t offset, const char *data, int64_t len);
extern const char *pages_check_file(PGconn *source, const char *dir, const char *path);
/* For the files that were modified at or after that time */
extern const char *pages_check_directory(PGconn *source, const char *dir, time_t since);

#endif							/* PAGE_CHECKSUMS_H */
