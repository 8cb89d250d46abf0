/*-------------------------------------------------------------------------
 *
 * archive.c
 *		Keeps a copy of a server from writing to another server's WAL archive.
 *
 *-------------------------------------------------------------------------
 */
#include "archive.h"

#include <string.h>
#include <sys/stat.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../server/cluster_view.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/server_sql.h"
#include "../status/unreplicated.h"
#include "data_directory.h"

#define POLL_MS 20
#define MEMBER_ANSWER_MS 3000

static const char *
auto_conf(const struct standby *s)
{
	return text_format("%s/postgresql.auto.conf", s->dir);
}

/* Anything that is chained to it might write to a fixed place.  mtm.add_node() has the same rule. */
static bool
is_automatic(const char *command, const char *library)
{
	return library[0] == '\0' && strstr(command, BACKUP_COMMAND) != NULL && strpbrk(command, ";&|`(#\n") == NULL;
}

const char *
archive_automatic_command(const struct standby *s)
{
	const char *mode = standby_setting(s, "archive_mode");
	const char *command = mode && strcmp(mode, "off") != 0 ? standby_setting(s, "archive_command") : NULL;
	const char *library = command ? standby_setting(s, "archive_library") : NULL;

	return library != NULL && is_automatic(command, library) ? command : NULL;
}

bool
archive_stores(const char *command, const char *library)
{
	static const char *const placeholders[] = {"", ":", "true", "/bin/true", "/usr/bin/true", NULL};

	return library[0] != '\0' || (!conf_is_one_of(command, placeholders) && !is_automatic(command, library));
}

/* A server that does not answer is assumed to archive */
static bool
is_archiving(PGconn *conn)
{
	const char *mode = connection_value(conn, "SHOW archive_mode", 0, STANDBY_ANSWER_MS);
	const char *command = connection_value(conn, "SHOW archive_command", 0, STANDBY_ANSWER_MS);
	const char *library = connection_value(conn, "SHOW archive_library", 0, STANDBY_ANSWER_MS);

	return mode == NULL || command == NULL || library == NULL || (strcmp(mode, "off") != 0 && archive_stores(command, library));
}

const char *
archive_override(const char *text, const char *command)
{
	static const char *const names[] = {"archive_mode", "archive_command", "archive_library", ARCHIVE_WANTED, NULL};

	return text_format("%s%s%s%s", conf_without(text ? text : "", names), conf_setting("archive_mode", command ? "on" : "off"),
					   conf_setting("archive_command", command ? command : ""), conf_setting("archive_library", ""));
}

bool
archive_replace(const char *dir, const char *target, const char *command)
{
	const char *path = text_format("%s/postgresql.auto.conf", dir);
	const char *text = path_exists(path) ? file_read(path, false) : "";
	struct stat st;

	return text != NULL &&
		file_write(target, text_format("%s%s", archive_override(text, command), command ? "" : conf_setting(ARCHIVE_WANTED, "on")),
				   stat(dir, &st) == 0 ? st.st_mode & 0640 : 0600);
}

/* The node that archives by this command, or 0.  mtm.add_node() checks those that do not answer here. */
static int
node_with_command(const struct primary *p, const char *command)
{
	int			found = strcmp(command, p->archive_command) == 0 ? p->node_id : 0;

	for (int id = 1; id <= MAX_NODE_ID && found == 0; id++)
	{
		PGconn	   *conn = id != p->node_id ? cluster_connect_member(p->conn, id, MEMBER_ANSWER_MS) : NULL;
		const char *theirs = conn ? connection_value(conn, "SHOW archive_command", 0, MEMBER_ANSWER_MS) : NULL;

		if (theirs != NULL && strcmp(theirs, command) == 0)
			found = id;
		PQfinish(conn);
	}
	return found;
}

enum mtm_exit
archive_check_command(const struct standby *s, const struct primary *p)
{
	int			node;

	if (s->archive_command == NULL)
		return MTM_EXIT_OK;
	if (s->archive_command[0] == '\0')
		return fail(MTM_EXIT_USAGE, "--archive-command must not be empty");
	/* a plain standby may be told to continue the archive of the primary that it replaces */
	if (p->node_id == 0 || !archive_stores(s->archive_command, "") || (node = node_with_command(p, s->archive_command)) == 0)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_REFUSED, "--archive-command is the same as on node %d: two servers must not share a WAL archive", node);
	hint("Specify another archive. If the same command writes to a different archive on this machine, append a "
		 "shell comment to it.");
	return MTM_EXIT_REFUSED;
}

bool
archive_detach(const struct standby *s)
{
	static const char *const marker[] = {ARCHIVE_WANTED, NULL};
	const char *command;
	const char *library;
	const char *text;

	if (s->own_archive && s->archive_command == NULL)
		return true;
	command = standby_setting(s, "archive_command");
	library = standby_setting(s, "archive_library");
	text = file_read(auto_conf(s), false);
	if (command == NULL || library == NULL || text == NULL || !path_remove(text_format("%s/" BACKUP_RECORD, s->dir)))
		return false;
	/* also if archive_mode is off now: somebody may turn it on */
	if (s->archive_command != NULL || archive_stores(command, library) ||
		(is_automatic(command, library) && (s->node_host == NULL || s->interim_conf)))
		text = archive_override(text, s->archive_command);
	return file_write(auto_conf(s), conf_without(text, marker), 0600);
}

void
archive_hint(void)
{
	hint("To back it up, give it a new archive (with pgBackRest, a new stanza): set archive_mode and archive_command "
		 "with ALTER SYSTEM, restart it, and take a base backup.");
}

void
archive_report(const struct standby *s, const struct primary *p, const char *who)
{
	const char *mode = standby_setting(s, "archive_mode");
	const char *text = file_read(auto_conf(s), true);

	if (s->archive_command != NULL)
		progress("%s archives its WAL using --archive-command whenever it is not in recovery", who);
	else if (s->history != NULL && is_automatic(p->archive_command, ""))
		progress("%s takes no backups until it is promoted with --new-cluster", who);
	else if (mode != NULL && strcmp(mode, "off") == 0 &&
			 ((text != NULL && strstr(text, archive_override("", NULL)) != NULL) || is_archiving(p->conn)))
	{
		warning("WAL archiving is off on %s: a copy must not write to another server's archive", who);
		archive_hint();
	}
	else if (mode != NULL && strcmp(mode, "off") == 0 && is_automatic(p->archive_command, ""))
		warning("%s will not be backed up: its configuration files do not turn archive_mode on", who);
}

/* Changing archive_mode would need a restart; with an empty command the WAL waits in pg_wal */
static enum mtm_exit
suspend(const struct standby *s, PGconn *conn)
{
	const struct server self = {conn, "the standby"};
	int64_t		deadline = clock_ms() + STANDBY_ANSWER_MS;

	if (!file_back_up(auto_conf(s), text_format("%s/postgresql.auto.conf", s->side)) ||
		server_execute(&self, "ALTER SYSTEM SET archive_command = ''") != MTM_EXIT_OK ||
		server_execute(&self, "ALTER SYSTEM SET archive_library = ''") != MTM_EXIT_OK ||
		server_execute(&self, "SELECT pg_reload_conf()") != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	while (is_archiving(conn))
	{
		if (clock_ms() >= deadline)
		{
			fail(MTM_EXIT_CONFIG, "the standby was not promoted: it might write to its source's WAL archive");
			hint("Restart it with archive_mode = off, and retry.");
			return MTM_EXIT_CONFIG;
		}
		sleep_ms(POLL_MS);
	}
	warning("WAL archiving is suspended: the standby's settings might point to its source's archive");
	hint("pg_wal grows until you set an archive_command of its own with ALTER SYSTEM, or turn archive_mode off.");
	return MTM_EXIT_OK;
}

enum mtm_exit
archive_before_promotion(const struct standby *s, PGconn *conn, bool source_goes_on)
{
	const char *text = file_read(auto_conf(s), true);

	if (!is_archiving(conn))
	{
		if (text != NULL && strstr(text, conf_setting("archive_mode", "off")) != NULL)
		{
			warning("WAL archiving is off on this server: it does not continue its source's archive");
			archive_hint();
		}
		return MTM_EXIT_OK;
	}
	/* Stored data: a standby that a release before 1.6 created has the source's settings. */
	if (!s->own_archive && source_goes_on)
		return suspend(s, conn);
	progress("after promotion it will archive its WAL using %s",
			 s->own_archive ? "its own settings" : "the settings of the primary that it replaces");
	return MTM_EXIT_OK;
}

bool
archive_save_pending(const char *dir, const char *target)
{
	const char **name = directory_names(text_format("%s/pg_wal/archive_status", dir));

	for (; name != NULL && *name != NULL; name++)
	{
		const char *suffix = strrchr(*name, '.');
		const char *path;

		if (suffix == NULL || strcmp(suffix, ".ready") != 0)
			continue;
		path = text_format("pg_wal/%.*s", (int) (suffix - *name), *name);
		if (path_exists(text_format("%s/%s", dir, path)) && !data_move(dir, path, target))
			return false;
	}
	return name != NULL;
}

const char *
archive_strip_options(const char *options)
{
	static const char *const prefixes[] = {"\"-c\" \"", "\"-c", "\"--"};
	static const char *const names[] = {
		"archive_mode", "archive_command", "archive_library", "archive-mode", "archive-command", "archive-library", NULL
	};
	const char *rest = "";

	for (const char *word = options; *word != '\0';)
	{
		const char *setting = NULL;
		const char *end;

		for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]) && setting == NULL; i++)
			if (strncmp(word, prefixes[i], strlen(prefixes[i])) == 0)
				setting = word + strlen(prefixes[i]);
		/* up to the next option: a command may contain quotes itself */
		end = strstr(word + 1, "\" \"-");
		end = end ? end + 2 : word + strlen(word);
		if (setting == NULL || !conf_is_one_of(text_format("%.*s", (int) strcspn(setting, "="), setting), names))
			rest = text_format("%s%.*s", rest, (int) (end - word), word);
		word = end;
	}
	return rest;
}

void
archive_warn_of_options(const char *options)
{
	if (options != NULL && strcmp(archive_strip_options(options), options) != 0)
		warning("the archive settings were left out of the server's command line; remove them from whatever starts it");
}
