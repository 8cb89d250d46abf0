/*-------------------------------------------------------------------------
 *
 * standby_files.c
 *		The user's files in and beside a standby's data directory.
 *
 * "mtm standby remove" deletes what "create" made.  Apart from PostgreSQL's own
 * files, that is what pg_basebackup listed in backup_manifest.  A directory
 * without a manifest keeps all files of the user.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "data_directory.h"

bool
standby_side_is_ours(const char *name)
{
	static const char *const patterns[] = {
		STANDBY_CONF, STANDBY_UNFINISHED, "replacing", "moving", "passfile", "root.crt", "primary.crt", "server.log", "server.pid",
		"basebackup.log", "rewind.log", "createcluster.conf", "*.service", ".s.PGSQL.*", "*.conf.before-mtm*", ("*" TEMP_SUFFIX)
	};

	for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++)
		if (fnmatch(patterns[i], name, 0) == 0)
			return true;
	return false;
}

bool
standby_clear_side(const struct standby *s, const char *last)
{
	const char **name = directory_names(s->side);

	for (; name != NULL && *name != NULL; name++)
		if (standby_side_is_ours(*name) && strcmp(*name, last) != 0 && !path_remove(text_format("%s/%s", s->side, *name)))
			return false;
	return name != NULL && path_remove(text_format("%s/%s", s->side, last));
}

static bool
remove_if_copied(const char *dir, const char *path, const char *manifest)
{
	const char *full = text_format("%s/%s", dir, path);
	const char **name;
	struct stat st;

	if (lstat(full, &st) != 0 || !S_ISDIR(st.st_mode))
	{
		bool		made_here = conf_is_one_of(path, data_config_files) || fnmatch("log/postgresql-*", path, FNM_PATHNAME) == 0;

		return (!made_here && strstr(manifest, text_format("\"Path\": \"%s\"", path)) == NULL) || path_remove(full);
	}
	if (st.st_uid != geteuid())
		return true;
	for (name = directory_names(full); name != NULL && *name != NULL; name++)
		if (!remove_if_copied(dir, text_format("%s/%s", path, *name), manifest))
			return false;
	(void) rmdir(full);			/* if nothing is left in it */
	return name != NULL;
}

bool
standby_move_strays(const struct standby *s)
{
	const char *target = text_format("%s/kept", s->side);
	const char **path = data_strays(s->dir);

	for (; path != NULL && *path != NULL; path++)
		progress("moving %s to %s", *path, target);
	return path != NULL && data_move_strays(s->dir, target);
}

bool
standby_remove_files(const struct standby *s)
{
	const char *manifest = file_read(text_format("%s/backup_manifest", s->dir), true);
	const char **path = standby_move_strays(s) ? data_user_files(s->dir) : NULL;
	bool		ok = path != NULL && data_remove(s->dir, "pg_multimaster/node") && data_remove(s->dir, "PG_VERSION");

	for (; ok && *path != NULL; path++)
		ok = remove_if_copied(s->dir, *path, manifest ? manifest : "");
	return ok && data_clear(s->dir);
}

/* ---- around pg_rewind ---- */

/* Exists only while it is complete */
static const char *
saved_path(const struct standby *s)
{
	return text_format("%s/user-files", s->side);
}

/* Copies the user's files durably, keeping their relative paths */
static bool
copy_user_files(const char *from, const char *to)
{
	static const char script[] =
		"target=$2/$3 && mkdir -p -- \"${target%/*}\" && cp -aT --remove-destination -- \"$1/$3\" \"$target\" && "
		"find \"$target\" \\( -type f -o -type d \\) -exec sync -- \"${target%/*}\" {} +";
	const char **path = data_user_files(from);

	for (; path != NULL && *path != NULL; path++)
	{
		const char *argv[] = {"sh", "-c", script, "sh", from, to, *path, NULL};
		const char *output;

		if (!conf_is_one_of(*path, data_config_files) && process_capture(argv, &output) != 0)
		{
			fail(MTM_EXIT_CONFIG, "could not copy %s/%s to %s: %s", from, *path, to, output);
			return false;
		}
	}
	return path != NULL;
}

/* They are copied, not moved: pg_rewind may start the server, which needs its included files */
bool
standby_save_user_files(const struct standby *s)
{
	const char *temp = text_format("%s" TEMP_SUFFIX, saved_path(s));

	if (standby_move_strays(s) && path_remove(temp) && directory_make(temp) &&
		copy_user_files(s->dir, temp) && path_move(temp, saved_path(s)))
		return true;
	(void) path_remove(temp);
	return false;
}

bool
standby_restore_user_files(const struct standby *s)
{
	return copy_user_files(saved_path(s), s->dir) && path_remove(saved_path(s));
}
