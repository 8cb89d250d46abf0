/*-------------------------------------------------------------------------
 *
 * incremental_copy.h
 *		Turns an old data directory into a base backup by copying only the pages that differ.
 *
 */
#ifndef INCREMENTAL_COPY_H
#define INCREMENTAL_COPY_H

#include "../standby/standby.h"

/*
 * Can the directory be copied incrementally?  It must have the source's system identifier, since
 * otherwise hardly any page would match.  The source must also have no user-defined tablespaces.
 */
extern bool refresh_possible(const char *dir, const struct primary *p);

/*
 * Makes the directory a base backup of the source.  Its server must be stopped.  pg_control is removed
 * first and written again only on success, so no server can start from an incomplete copy.  It is safe
 * to retry after a failure.  max_rate_kb limits the transfer in kB/s, unless it is 0.
 */
extern enum mtm_exit refresh_directory(const char *dir, const struct primary *p, int max_rate_kb);

#endif							/* INCREMENTAL_COPY_H */
