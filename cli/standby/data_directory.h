/*-------------------------------------------------------------------------
 *
 * data_directory.h
 *		Which files of a data directory are PostgreSQL's, and which are the user's.
 *
 * D1. Only paths that match DATA_OWN_PATTERN are PostgreSQL's.  Everything else is
 * 	   the user's, and stays where it is when the data is replaced.
 * D2. Symbolic links are not followed, except pg_wal and those in pg_tblspc.
 * D3. In a tablespace location, only the subdirectory of this server's version
 * 	   belongs to it.
 * D4. As an exception to D1, an unknown file in one of DATA_STATE_DIRECTORIES, or a
 * 	   plain file where the server expects a directory, is a "stray".  Strays must
 * 	   be moved out before a server's data is removed.
 *
 * Functions that return false or NULL have printed an error.
 *
 *-------------------------------------------------------------------------
 */
#ifndef DATA_DIRECTORY_H
#define DATA_DIRECTORY_H

#include "standby.h"

/* A base backup is received under this name, and then moved up */
#define DATA_STAGING "mtm_incoming"

#define DATA_RELATION_FILE \
	"(t[0-9]+_)?[0-9]+(_fsm|_vm|_init)?([.][0-9]+)?|pg_filenode[.]map([.]tmp)?|pg_internal[.]init([.][0-9]+)?"

#define DATA_STATE_DIRECTORIES \
	"pg_(commit_ts|dynshmem|logical|multimaster|multixact|notify|replslot|serial|snapshots|stat|stat_tmp" \
	"|subtrans|twophase|xact)|base/pgsql_tmp|pg_wal/(archive_status|summaries)"

/* For paths relative to the data directory; valid both for regcomp() and in SQL */
#define DATA_OWN_PATTERN \
	"^(PG_VERSION|postmaster[.](pid|opts)|(backup_label|tablespace_map)([.]old)?|backup_manifest" \
	"|current_logfiles([.]tmp)?|(standby|recovery)[.]signal|promote" \
	"|(" DATA_STATE_DIRECTORIES "|pg_tblspc/[0-9]+|" DATA_STAGING ")(/.*)?" \
	"|pg_tblspc|global(/(pg_control|" DATA_RELATION_FILE "))?" \
	"|base(/[0-9]+(/(PG_VERSION|" DATA_RELATION_FILE "))?)?" \
	"|pg_wal(/([0-9A-F]{24}([.]partial|[.][0-9A-F]{8}[.]backup)?|[0-9A-F]{8}[.]history|xlogtemp[.][0-9]+" \
	"|RECOVERYXLOG|RECOVERYHISTORY))?)$"

/* The user's files that mtm rewrites to run a copy; ends with NULL */
extern const char *const data_config_files[];

extern bool data_is_own(const char *path);
extern bool data_is_directory(const char *dir, const char *path);

/* The names in pg_tblspc that lead to a tablespace; ends with NULL */
extern const char **data_tablespaces(const char *dir);

/* The user's files and directories, as relative paths; ends with NULL */
extern const char **data_user_files(const char *dir);

/* Removes what is PostgreSQL's at and below a relative path */
extern bool data_remove(const char *dir, const char *path);

/* The same for the whole directory.  What an interruption leaves is no data directory and no node. */
extern bool data_clear(const char *dir);

/* "PG_15_202209061", for servers of the source's version */
extern const char *data_version_directory(const struct primary *p);
extern bool data_clear_tablespaces(const char *dir, const struct primary *p);

/* ---- data_unknown_files.c ---- */

/* As relative paths; ends with NULL */
extern const char **data_strays(const char *dir);

/* Moves dir/path to target/path, creating target and the directories below it */
extern bool data_move(const char *dir, const char *path, const char *target);
extern bool data_move_strays(const char *dir, const char *target);

/* ---- data_replace.c ---- */

/* Refuses if the source's tablespaces would overwrite another server's files, or cannot be written */
extern enum mtm_exit data_check_tablespaces(const char *dir, const struct primary *p);

/*
 * Takes a base backup into a cleared directory that still holds the user's files.
 * with_user_files: also take those of the source, where none of that name is here.
 */
extern enum mtm_exit data_receive(const struct standby *s, const struct primary *p, bool with_user_files);
/* Its two halves.  Only the second needs a cleared directory; it can be repeated until PG_VERSION is in place. */
extern enum mtm_exit data_stage(const struct standby *s, const struct primary *p);
extern enum mtm_exit data_install(const struct standby *s, bool with_user_files);

#endif							/* DATA_DIRECTORY_H */
