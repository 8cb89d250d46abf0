/*-------------------------------------------------------------------------
 *
 * data_directory.c
 *		Which files of a data directory are PostgreSQL's, and which are the user's.
 *
 *-------------------------------------------------------------------------
 */
#include "data_directory.h"

#include <errno.h>
#include <regex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"

const char *const data_config_files[] = {"postgresql.auto.conf", "postgresql.conf", "pg_hba.conf", "pg_ident.conf", NULL};

bool
data_is_own(const char *path)
{
	static regex_t pattern;
	static bool compiled = false;

	if (!compiled && regcomp(&pattern, DATA_OWN_PATTERN, REG_EXTENDED | REG_NOSUB) != 0)
		exit(fail(MTM_EXIT_INTERNAL, "out of memory"));
	compiled = true;
	/* any directory may be a mount point */
	return regexec(&pattern, path, 0, NULL, 0) == 0 && strstr(path, "/lost+found") == NULL;
}

/* D2 */
bool
data_is_directory(const char *dir, const char *path)
{
	struct stat st;

	return (strcmp(path, "pg_wal") == 0 ? stat : lstat) (text_format("%s/%s", dir, path), &st) == 0 && S_ISDIR(st.st_mode);
}

/* below: "" or a relative path that ends with a slash */
static bool
find_user_files(const char *dir, const char *below, struct text_list *found)
{
	const char **name = directory_names(text_format("%s/%s", dir, below));

	for (; name != NULL && *name != NULL; name++)
	{
		const char *path = text_format("%s%s", below, *name);

		if (!data_is_own(path))
			text_list_add(found, path);
		else if (data_is_directory(dir, path) && !find_user_files(dir, text_format("%s/", path), found))
			return false;
	}
	return name != NULL;
}

const char **
data_user_files(const char *dir)
{
	struct text_list found = {0};

	if (!find_user_files(dir, "", &found))
		return NULL;
	text_list_add(&found, NULL);
	return found.item;
}

static bool
remove_below(const char *dir, const char *below)
{
	struct text_block *mark = text_mark();
	const char **name = directory_names(text_format("%s/%s", dir, below));
	bool		ok = name != NULL;

	for (; ok && *name != NULL; name++)
		ok = data_remove(dir, text_format("%s%s", below, *name));
	text_release(mark);
	return ok;
}

bool
data_remove(const char *dir, const char *path)
{
	const char *full = text_format("%s/%s", dir, path);

	if (!data_is_own(path))
		return true;
	if (!data_is_directory(dir, path))
		return path_remove(full);
	if (!remove_below(dir, text_format("%s/", path)))
		return false;
	/* it stays if it holds files of the user, is a mount point, or is the link pg_wal */
	if (rmdir(full) == 0 || errno == ENOTEMPTY || errno == EBUSY || errno == ENOTDIR)
		return true;
	fail(MTM_EXIT_CONFIG, "could not remove %s: %s", full, strerror(errno));
	return false;
}

bool
data_clear(const char *dir)
{
	return data_remove(dir, "pg_multimaster/node") && data_remove(dir, "PG_VERSION") && remove_below(dir, "");
}

const char *
data_version_directory(const struct primary *p)
{
	return primary_value(p, text_format("SELECT 'PG_%d_' || catalog_version_no FROM pg_control_system()", p->version_num / 10000));
}

const char **
data_tablespaces(const char *dir)
{
	const char **name = directory_names(text_format("%s/pg_tblspc", dir));
	struct text_list found = {0};

	for (; name != NULL && *name != NULL; name++)
		if (data_is_own(text_format("pg_tblspc/%s", *name)) && path_exists(text_format("%s/pg_tblspc/%s/", dir, *name)))
			text_list_add(&found, *name);
	text_list_add(&found, NULL);
	return name != NULL ? found.item : NULL;
}

/* D3 */
bool
data_clear_tablespaces(const char *dir, const struct primary *p)
{
	const char *version = data_version_directory(p);
	const char *major = file_read(text_format("%s/PG_VERSION", dir), true);
	const char **name = directory_names(text_format("%s/pg_tblspc", dir));
	bool		ok = version != NULL && name != NULL;

	/* if this server is of another major version, that subdirectory is not its own */
	bool		same_version = major == NULL || atoi(major) == p->version_num / 10000;

	for (; ok && *name != NULL; name++)
	{
		const char *link = text_format("pg_tblspc/%s", *name);

		if (same_version && data_is_own(link))
			ok = path_remove(text_format("%s/%s/%s", dir, link, version));
		ok = ok && data_remove(dir, link);
	}
	return ok;
}
