/*-------------------------------------------------------------------------
 *
 * configure.c
 *		Adapts the configuration of an upgraded node, and whatever starts it.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <libgen.h>
#include <string.h>

#include "../base/files.h"
#include "../server/conf_text.h"
#include "../server/sandbox.h"
#include "../standby/archive.h"
#include "../status/wal_consumers.h"

static bool
is_debians(const struct upgrade *u)
{
	return u->fact[FACT_DEBIAN_NAME][0] != '\0';
}

/* NULL if the node is not in a sandbox */
static const char *
find_sandbox(const struct upgrade *u)
{
	const char *parent = dirname(text_copy(u->s.dir));

	return path_exists(text_format("%s/" SANDBOX_MARKER, parent)) ? parent : NULL;
}

const char *
upgrade_debian_conf(const struct upgrade *u, enum upgrade_fact version)
{
	return text_format("/etc/postgresql/%s/%s", u->fact[version], u->fact[FACT_DEBIAN_NAME]);
}

const char *
upgrade_config_file(const struct upgrade *u)
{
	if (is_debians(u) && u->step == STEP_POSITION)
		return text_format("%s/postgresql.conf", upgrade_debian_conf(u, FACT_NEW_VERSION));
	return u->fact[FACT_CONFIG_FILE];
}

/* Changes the version wherever it stands between "before" and "after" */
static const char *
with_new_version(const struct upgrade *u, const char *text, const char *before, const char *after)
{
	const char *old = text_format("%s%s%s", before, u->fact[FACT_OLD_VERSION], after);
	const char *found;

	while ((found = strstr(text, old)) != NULL)
		text = text_format("%.*s%s%d%s%s", (int) (found - text), text, before, u->version, after, found + strlen(old));
	return text;
}

static bool
rewrite_debian_paths(const struct upgrade *u, const char *file)
{
	const char *name = u->fact[FACT_DEBIAN_NAME];
	const char *text = file_read(file, true);

	if (text == NULL)
		return !path_exists(file);
	text = with_new_version(u, text, "/etc/postgresql/", text_format("/%s/", name));
	text = with_new_version(u, text, "/run/postgresql/", text_format("-%s.pid", name));
	return conf_rewrite(file, with_new_version(u, text, "'", text_format("/%s'", name)));
}

/*
 * The other files stay in the old directory too, because connection strings may name
 * certificates there.  Without postgresql.conf it is no server to postgresql-common, so purging
 * the old package does not remove the data.
 */
static bool
move_debian_conf(const struct upgrade *u)
{
	const char *old_conf = upgrade_debian_conf(u, FACT_OLD_VERSION);
	const char *new_conf = upgrade_debian_conf(u, FACT_NEW_VERSION);
	const char *old_file = text_format("%s/postgresql.conf", old_conf);
	const char *make[] = {"mkdir", "-p", "-m", "755", dirname(text_copy(new_conf)), NULL};
	const char *copy[] = {"cp", "-aT", "--remove-destination", old_conf, new_conf, NULL};
	const char *flush[] = {"sync", "-f", new_conf, NULL};

	return !path_exists(old_file) ||
		(program_run(u, "/bin", make) && program_run(u, "/bin", copy) &&
		 rewrite_debian_paths(u, text_format("%s/postgresql.conf", new_conf)) &&
		 rewrite_debian_paths(u, in_data(u, "postgresql.auto.conf")) &&
		 program_run(u, "/bin", flush) && path_move(old_file, path_for_backup(old_file)));
}

/* The server has a new system identifier, and is on timeline 1 again */
static bool
detach_archive(const struct upgrade *u)
{
	const char *command = option_text(u->inv, OPT_ARCHIVE_COMMAND, NULL);

	return (command == NULL && u->fact[FACT_ARCHIVED][0] == '\0') || archive_replace(u->s.dir, in_data(u, "postgresql.auto.conf"), command);
}

bool
upgrade_configure(const struct upgrade *u)
{
	const char *sandbox = find_sandbox(u);

	return detach_archive(u) && path_remove(in_data(u, BACKUP_RECORD)) && (!is_debians(u) || move_debian_conf(u)) &&
		(sandbox == NULL || file_write(text_format(SANDBOX_PGBIN_FILE, sandbox, u->version), u->s.pgbin, 0644));
}

void
upgrade_advise(const struct upgrade *u)
{
	if (is_debians(u))
		warning("the configuration is now in %s, but the data remains in %s; do not remove it with the old version",
				upgrade_debian_conf(u, FACT_NEW_VERSION), u->s.dir);
	else if (find_sandbox(u) == NULL)
		warning("the server was started with pg_ctl; change whatever starts it at boot to use %s", u->s.pgbin);
	if (option_given(u->inv, OPT_ARCHIVE_COMMAND))
		warning("earlier backups cannot be recovered past the upgrade; take a base backup of node %d now", u->node);
	else if (u->fact[FACT_ARCHIVED][0] != '\0')
	{
		warning("WAL archiving is now off on node %d", u->node);
		archive_hint();
	}
}
