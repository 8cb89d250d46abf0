/*-------------------------------------------------------------------------
 *
 * archive.h
 *		Keeps a copy of a server from writing to another server's WAL archive.
 *
 * A copy has its source's system identifier and settings, and starts a new timeline
 * when its recovery ends.  If it archived the history file of that timeline, a
 * restore of the source's backup would follow it, and end early without an error.
 * A rebuilt node is such a copy with regard to its own former archive.
 *
 * So a copy does not archive until it is given a command of its own.  The settings
 * in effect are asked of "postgres -C", whichever file they come from, and are
 * overridden in postgresql.auto.conf, which is read last.  archive_mode is turned
 * off: an empty command would fill pg_wal, and "true" would feign success.
 *
 * The exception is "mtm backup pgbackrest-push", which chooses a new archive by itself.  Nodes
 * keep it.  A mere standby does not, because it works only on a node.
 *
 *-------------------------------------------------------------------------
 */
#ifndef ARCHIVE_H
#define ARCHIVE_H

#include "standby.h"

/* Would a server with these values of archive_command and archive_library store WAL in a fixed place? */
extern bool archive_stores(const char *command, const char *library);

/* The server's archive_command if it archives with "mtm backup pgbackrest-push", else NULL */
extern const char *archive_automatic_command(const struct standby *s);

/* The text of a postgresql.auto.conf, changed to archive by that command, or not at all if it is NULL */
extern const char *archive_override(const char *text, const char *command);

/* Writes a node's postgresql.auto.conf to target, changed like that.  Without a command, the status then asks for a new archive. */
extern bool archive_replace(const char *dir, const char *target, const char *command);

/* Refuses an --archive-command that is a node's */
extern enum mtm_exit archive_check_command(const struct standby *s, const struct primary *p);

/* Before a copy first starts.  false: an error was printed */
extern bool archive_detach(const struct standby *s);

/* Says what became of archiving; "who" is the copy */
extern void archive_report(const struct standby *s, const struct primary *p, const char *who);
extern void archive_hint(void);

/*
 * Before a promotion, on a connection to the standby.  source_goes_on: the server that it
 * was copied from may still write to its archive.
 */
extern enum mtm_exit archive_before_promotion(const struct standby *s, PGconn *conn, bool source_goes_on);

/* Moves away the WAL that is waiting to be archived, which earlier backups need.  false: an error was printed */
extern bool archive_save_pending(const char *dir, const char *target);

/* A standby_command_line() without archive settings, which would override postgresql.auto.conf */
extern const char *archive_strip_options(const char *options);
/* Says so if it had any; options can be NULL */
extern void archive_warn_of_options(const char *options);

#endif							/* ARCHIVE_H */
