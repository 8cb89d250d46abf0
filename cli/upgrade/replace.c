/*-------------------------------------------------------------------------
 *
 * replace.c
 *		Replaces the old version's files in the data directory with pg_upgrade's result.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <assert.h>
#include <string.h>

#include "../base/files.h"
#include "../standby/archive.h"
#include "../standby/data_directory.h"
#include "../status/wal_consumers.h"

/* Ties the database to the Raft log that was applied to it */
#define ANCHOR "pg_logical/multimaster_anchor"

const char **
upgrade_new_tablespaces(const struct upgrade *u)
{
	const char *prefix = text_format("PG_%d_", u->version);
	const char **oid = data_tablespaces(u->s.dir);
	struct text_list found = {0};

	for (; oid != NULL && *oid != NULL; oid++)
	{
		const char *location = text_format("%s/pg_tblspc/%s", u->s.dir, *oid);
		const char **name = directory_names(location);

		if (name == NULL)
			return NULL;
		for (; *name != NULL; name++)
			if (strncmp(*name, prefix, strlen(prefix)) == 0)
				text_list_add(&found, text_format("%s/%s", location, *name));
	}
	text_list_add(&found, NULL);
	return oid != NULL ? found.item : NULL;
}

bool
upgrade_clear(const struct upgrade *u)
{
	const char **oid = data_tablespaces(u->s.dir);
	const char **name = directory_names(u->s.dir);
	const char *saved = in_work(u, "saved");
	bool		ok = oid != NULL && name != NULL && data_move_strays(u->s.dir, saved);

	assert(node_is_marked(u) && u->fact[FACT_TABLESPACE_DIR][0] != '\0');	/* N2 */
	if (ok && (u->fact[FACT_ARCHIVED][0] != '\0' || path_exists(in_data(u, BACKUP_RECORD))))
		ok = archive_save_pending(u->s.dir, saved);
	if (ok && path_exists(in_data(u, ANCHOR)))
		ok = path_move(in_data(u, ANCHOR), in_work(u, "new/" ANCHOR));
	for (; ok && *oid != NULL; oid++)
		ok = path_remove(text_format("%s/pg_tblspc/%s/%s", u->s.dir, *oid, u->fact[FACT_TABLESPACE_DIR]));
	ok = ok && path_remove(in_data(u, "global/pg_control.old"));
	for (; ok && *name != NULL; name++)
		ok = strcmp(*name, "pg_multimaster") == 0 || data_remove(u->s.dir, *name);
	return ok;
}

/*
 * A directory still exists in DIR if it holds the user's files, or is a link or mount point like
 * pg_wal.  A file exists in both places if a move between file systems was interrupted.
 */
static bool
move_below(const struct upgrade *u, const char *below)
{
	struct text_block *mark = text_mark();
	const char *source = in_work(u, "new");
	const char **name = directory_names(text_format("%s/%s", source, below));
	bool		ok = name != NULL;

	for (; ok && *name != NULL; name++)
	{
		const char *path = text_format("%s%s", below, *name);

		if (below[0] == '\0' && !data_is_own(path))
			continue;
		if (data_is_directory(u->s.dir, path))
			ok = move_below(u, text_format("%s/", path));
		else
			ok = data_remove(u->s.dir, path) && path_move(text_format("%s/%s", source, path), in_data(u, path));
	}
	text_release(mark);
	return ok;
}

bool
upgrade_install(const struct upgrade *u)
{
	assert(node_is_marked(u));	/* N2 */
	return move_below(u, "");
}
