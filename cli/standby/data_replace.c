/*-------------------------------------------------------------------------
 *
 * data_replace.c
 *		A base backup into a directory that holds files of the user.
 *
 * pg_basebackup insists on empty directories.  It gets a subdirectory of the data
 * directory and of each tablespace location, and its output is then renamed into
 * place.  The user's files never move, so their size, owner and file system do
 * not matter, and no interruption can lose them.
 *
 *-------------------------------------------------------------------------
 */
#include "data_directory.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/escape.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/conf_text.h"
#include "../server/connection.h"

struct tablespaces
{
	const char *version;
	struct text_list location;
};

static bool
read_tablespaces(const struct primary *p, struct tablespaces *t)
{
	PGresult   *result = connection_query(p->conn, "SELECT l FROM pg_tablespace, pg_tablespace_location(oid) l WHERE l LIKE '/%'",
										  0, NULL, STANDBY_ANSWER_MS);

	memset(t, 0, sizeof(*t));
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		t->version = data_version_directory(p);
	else
		fail(MTM_EXIT_INTERNAL, "could not read the source's tablespaces: %s", result_error(result, p->conn));
	for (int i = 0; i < PQntuples(result); i++)
		text_list_add(&t->location, text_copy(PQgetvalue(result, i, 0)));
	PQclear(result);
	return t->version != NULL;
}

static bool
uses_location(const char *dir, const char *location)
{
	const char **name = directory_names(text_format("%s/pg_tblspc", dir));
	struct stat a;
	struct stat b;

	for (; name != NULL && *name != NULL; name++)
		if (stat(location, &a) == 0 && stat(text_format("%s/pg_tblspc/%s", dir, *name), &b) == 0 &&
			a.st_dev == b.st_dev && a.st_ino == b.st_ino)
			return true;
	return false;
}

enum mtm_exit
data_check_tablespaces(const char *dir, const struct primary *p)
{
	struct tablespaces t;
	const char *unmounted;

	if (!read_tablespaces(p, &t))
		return MTM_EXIT_INTERNAL;
	/* PostgreSQL runs without such a tablespace, and its empty mount point would be copied without an error. */
	unmounted = primary_value(p, text_format("SELECT l FROM pg_tablespace, pg_tablespace_location(oid) l"
											 " WHERE l LIKE '/%%' AND (pg_stat_file('pg_tblspc/' || oid || '/%s', true)).isdir IS NULL", t.version));
	if (connection_query_failed())
		return MTM_EXIT_CONNECT;
	if (unmounted != NULL)
	{
		fail(MTM_EXIT_REFUSED, "the source lacks the files of its tablespace in %s", printable(unmounted));
		hint("Mount that disk on the source, or specify another server with --from.");
		return MTM_EXIT_REFUSED;
	}
	for (int i = 0; i < t.location.n; i++)
	{
		const char *location = t.location.item[i];
		char	   *existing = text_copy(location);

		if (path_exists(text_format("%s/%s", location, t.version)) && !uses_location(dir, location))
		{
			fail(MTM_EXIT_REFUSED, "the source has a tablespace in %s, where %s holds another server's files", location, t.version);
			hint("Copy a server without that tablespace, or move that directory away if no server uses it.");
			return MTM_EXIT_REFUSED;
		}
		while (!path_exists(existing))
			existing = dirname(existing);
		if (access(existing, W_OK) != 0)
		{
			fail(MTM_EXIT_CONFIG, "the source has a tablespace in %s, which cannot be written here: %s", location, strerror(errno));
			hint("Create that directory, owned by the server's user.");
			return MTM_EXIT_CONFIG;
		}
	}
	return MTM_EXIT_OK;
}

static const char *
staging(const char *dir)
{
	return text_format("%s/" DATA_STAGING, dir);
}

static const char *
mapping_option(const char *location)
{
	const char *escaped = "";

	for (const char *c = location; *c != '\0'; c++)
		escaped = text_format("%s%s%c", escaped, *c == '=' ? "\\" : "", *c);
	return text_format("--tablespace-mapping=%s=%s", escaped, staging(escaped));
}

/* The link comes first: through it a repeated command finds the files to remove.  The staged link goes last. */
static bool
install_tablespace(const char *dir, const char *oid)
{
	const char *link = text_format("%s/pg_tblspc/%s", dir, oid);
	const char *staged = text_format("%s/pg_tblspc/%s", staging(dir), oid);
	char		target[PATH_MAX] = {0};
	const char *location;
	const char **version;

	/* one that was not remapped is moved with the other files */
	if (readlink(staged, target, sizeof(target) - 1) < 0 || strstr(target, "/" DATA_STAGING) == NULL)
		return true;
	location = dirname(text_copy(target));
	if (!directory_make(text_format("%s/pg_tblspc", dir)) || (symlink(location, link) != 0 && errno != EEXIST))
	{
		fail(MTM_EXIT_CONFIG, "could not create the symbolic link %s: %s", link, strerror(errno));
		return false;
	}
	for (version = directory_names(target); version != NULL && *version != NULL; version++)
		if (!path_move(text_format("%s/%s", target, *version), text_format("%s/%s", location, *version)))
			return false;
	return version != NULL && path_remove(target) && path_remove(staged);
}

/* Moves a relative path up.  A directory of PostgreSQL that had to stay is filled; nothing is replaced. */
static bool
install(const char *dir, const char *path)
{
	const char *from = text_format("%s/%s", staging(dir), path);
	const char *to = text_format("%s/%s", dir, path);
	const char **name;

	if (!path_exists(to))
		return path_move(from, to);
	if (!data_is_own(path))
		return true;
	for (name = directory_names(from); name != NULL && *name != NULL; name++)
		if (!install(dir, text_format("%s/%s", path, *name)))
			return false;
	return name != NULL;
}

static bool
is_wanted(const struct standby *s, const char *name, bool with_user_files)
{
	/* the manifest would claim files of the user for the copy; see standby_files.c */
	if (strcmp(name, "backup_manifest") == 0 || strcmp(name, DATA_STAGING) == 0)
		return false;
	if (data_is_own(name) || strcmp(name, "postgresql.auto.conf") == 0)
		return true;
	return with_user_files && (strcmp(s->conf, s->dir) == 0 || !conf_is_one_of(name, data_config_files));
}

enum mtm_exit
data_stage(const struct standby *s, const struct primary *p)
{
	struct tablespaces t;
	struct text_list options = {0};
	enum mtm_exit rc = data_check_tablespaces(s->dir, p);

	if (rc != MTM_EXIT_OK)
		return rc;
	if (!read_tablespaces(p, &t))
		return MTM_EXIT_INTERNAL;
	for (int i = 0; i < t.location.n; i++)
	{
		if (!path_remove(staging(t.location.item[i])))
			return MTM_EXIT_CONFIG;
		text_list_add(&options, mapping_option(t.location.item[i]));
	}
	return standby_copy(s, p, staging(s->dir), &options);
}

enum mtm_exit
data_receive(const struct standby *s, const struct primary *p, bool with_user_files)
{
	const enum mtm_exit rc = data_stage(s, p);

	return rc == MTM_EXIT_OK ? data_install(s, with_user_files) : rc;
}

enum mtm_exit
data_install(const struct standby *s, bool with_user_files)
{
	const char **name = directory_names(text_format("%s/pg_tblspc", staging(s->dir)));

	for (; name != NULL && *name != NULL; name++)
		if (!install_tablespace(s->dir, *name))
			return MTM_EXIT_CONFIG;
	/* PG_VERSION comes last: no server starts without it.  Recovery syncs the renames. */
	for (name = directory_names(staging(s->dir)); name != NULL && *name != NULL; name++)
		if (strcmp(*name, "PG_VERSION") != 0 && is_wanted(s, *name, with_user_files) && !install(s->dir, *name))
			return MTM_EXIT_CONFIG;
	return name != NULL && install(s->dir, "PG_VERSION") && path_remove(staging(s->dir)) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}
