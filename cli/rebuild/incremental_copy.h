/*-------------------------------------------------------------------------
 *
 * incremental_copy.h
 *		An old data directory becomes a base backup, by what differs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef INCREMENTAL_COPY_H
#define INCREMENTAL_COPY_H

#include "../standby/standby.h"

/*
 * Can it be done?  The directory must be of the same initdb as the server: a copy of it, or
 * both of a third one.  Else nothing in it is alike.
 */
extern bool refresh_possible(const char *dir, const struct primary *p);

/* Does the server tell digests?  Its extension must be of release 1.4 or later. */
extern bool refresh_is_offered(const struct primary *p);

/*
 * The directory's server must be ended.  From the beginning to a successful end it has no
 * control file, and no server starts in it.  Can be repeated.
 */
extern enum mtm_exit refresh_directory(const char *dir, const struct primary *p, int max_rate_kb);

#endif							/* INCREMENTAL_COPY_H */
