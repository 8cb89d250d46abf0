/*-------------------------------------------------------------------------
 *
 * sandbox.c
 *		What a sandbox is: its marker file, names and connection strings.
 *
 *-------------------------------------------------------------------------
 */
#include "sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"
#include "connection.h"

#define MARKER_VERSION 1

/* PGBIN is ours.  A server that lost pgBackRest's variables would archive to the default repository. */
bool
is_postgres_variable(const char *entry)
{
	return strncmp(entry, "PG", 2) == 0 && strncmp(entry, "PGBIN=", 6) != 0 && strncmp(entry, "PGBACKREST_", 11) != 0;
}

void
sandbox_clear_environment(void)
{
	bool		found = true;

	while (found)
	{
		found = false;
		for (char **e = environ; *e != NULL && !found; e++)
		{
			if (is_postgres_variable(*e))
			{
				unsetenv(text_format("%.*s", (int) strcspn(*e, "="), *e));
				found = true;
			}
		}
	}
	setenv("LC_ALL", "C.UTF-8", 1);
}

enum mtm_exit
sandbox_write_marker(const struct sandbox *sb)
{
	const char *path = text_format("%s/%s", sb->dir, SANDBOX_MARKER);
	int			fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW, 0644);

	if (fd < 0)
		return fail(MTM_EXIT_CONFIG, "could not create %s: %s", path, strerror(errno));
	fchmod(fd, 0644);			/* the directory's mode decides who reads it, whatever the umask */
	close(fd);
	if (!file_append(path, text_format("# Made by \"mtm sandbox create\". \"mtm sandbox destroy\" "
									   "removes this directory.\n"
									   "version = %d\nnodes = %d\nreferee = %d\nport = %d\n"
									   "database = %s\npgbin = %s\nproxy = %s\nprivate = %s\n",
									   MARKER_VERSION, sb->nodes, sb->servers - sb->nodes, sb->port,
									   sb->database, sb->pgbin, sb->proxy ? "yes" : "no",
									   sb->private ? "yes" : "no")))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

/* One "name = value" line of the marker file */
static void
take_line(struct sandbox *sb, char *line, int *version)
{
	char	   *value = strstr(line, " = ");

	line[strcspn(line, "\n")] = '\0';
	if (line[0] == '#' || value == NULL)
		return;
	*value = '\0';
	value += 3;
	if (strcmp(line, "version") == 0)
		text_to_int(value, 1, 1000, version);
	else if (strcmp(line, "nodes") == 0)
		text_to_int(value, 1, SANDBOX_MAX_NODES, &sb->nodes);
	else if (strcmp(line, "referee") == 0)
		text_to_int(value, 0, 1, &sb->servers);
	else if (strcmp(line, "port") == 0)
		text_to_int(value, 1, 65535, &sb->port);
	else if (strcmp(line, "database") == 0)
		sb->database = text_copy(value);
	else if (strcmp(line, "pgbin") == 0)
		sb->pgbin = text_copy(value);
	else if (strcmp(line, "proxy") == 0)
		sb->proxy = strcmp(value, "yes") == 0;
	else if (strcmp(line, "private") == 0)
		sb->private = strcmp(value, "yes") == 0;
}

enum mtm_exit
sandbox_open(const char *dir, struct sandbox *sb)
{
	const char *path;
	struct stat st;
	FILE	   *file;
	char		line[4096];
	int			version = 0;

	memset(sb, 0, sizeof(*sb));
	if (stat(dir, &st) != 0)
	{
		fail(MTM_EXIT_CONFIG, "%s: %s", dir, strerror(errno));
		hint("Use \"mtm sandbox create %s\" to create a sandbox there.", dir);
		return MTM_EXIT_CONFIG;
	}
	if (!S_ISDIR(st.st_mode))
		return fail(MTM_EXIT_CONFIG, "%s is not a directory, so not a sandbox", dir);
	sb->owner = st.st_uid;
	sb->dir = path_absolute(dir);
	if (sb->dir == NULL)
		return MTM_EXIT_CONFIG;

	path = text_format("%s/%s", sb->dir, SANDBOX_MARKER);
	file = fopen(path, "r");
	if (file == NULL)
	{
		const int	error = errno;

		if (error == EACCES && sb->owner != 0 && sandbox_check_owner(sb) != MTM_EXIT_OK)
			return MTM_EXIT_CONFIG;
		if (error != ENOENT)
			return fail(MTM_EXIT_CONFIG, "could not read %s: %s", path, strerror(error));
		fail(MTM_EXIT_REFUSED, "%s is not a sandbox: it has no file %s", dir, SANDBOX_MARKER);
		hint("Only directories made by \"mtm sandbox create\" can be used.");
		return MTM_EXIT_REFUSED;
	}
	while (fgets(line, sizeof(line), file) != NULL)
		take_line(sb, line, &version);
	fclose(file);
	sb->servers += sb->nodes;
	if (version != MARKER_VERSION || sb->nodes == 0 || sb->port == 0 ||
		sb->database == NULL || sb->pgbin == NULL)
		return fail(MTM_EXIT_CONFIG, "%s is damaged, or was written by another version of mtm", path);
	return MTM_EXIT_OK;
}

enum mtm_exit
sandbox_node_argument(const struct sandbox *sb, const char *word, int *node)
{
	*node = 0;
	if (word == NULL || text_to_int(word, 1, sb->nodes, node))
		return MTM_EXIT_OK;
	if (strcmp(word, "referee") == 0 && sb->servers > sb->nodes)
	{
		*node = sb->servers;
		return MTM_EXIT_OK;
	}
	fail(MTM_EXIT_USAGE, "there is no node \"%s\" in %s", word, sb->dir);
	hint(sb->servers > sb->nodes ? "Its nodes are 1 to %d and \"referee\"." : "Its nodes are 1 to %d.", sb->nodes);
	return MTM_EXIT_USAGE;
}

enum mtm_exit
sandbox_check_owner(const struct sandbox *sb)
{
	const struct passwd *pw = getpwuid(sb->owner);
	const char *name = pw ? text_copy(pw->pw_name) : text_format("%d", (int) sb->owner);

	if (sb->owner == 0)
		return fail(MTM_EXIT_REFUSED, "%s belongs to root, and PostgreSQL does not run as root", sb->dir);
	if (geteuid() == 0 || geteuid() == sb->owner)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "%s belongs to the user %s", sb->dir, name);
	hint("Run the command as %s or as root.", name);
	return MTM_EXIT_CONFIG;
}

bool
sandbox_is_referee(const struct sandbox *sb, int server)
{
	return server > sb->nodes;
}

const char *
sandbox_server_name(const struct sandbox *sb, int server)
{
	return sandbox_is_referee(sb, server) ? "the referee" : text_format("node %d", server);
}

const char *
sandbox_server_word(const struct sandbox *sb, int server)
{
	return sandbox_is_referee(sb, server) ? "referee" : text_format("%d", server);
}

const char *
sandbox_data_dir(const struct sandbox *sb, int node)
{
	if (sandbox_is_referee(sb, node))
		return text_format("%s/referee", sb->dir);
	return text_format("%s/node%d", sb->dir, node);
}

const char *
sandbox_log(const struct sandbox *sb, int node)
{
	if (sandbox_is_referee(sb, node))
		return text_format("%s/referee.log", sb->dir);
	return text_format("%s/node%d.log", sb->dir, node);
}

const char *
sandbox_password_file(const struct sandbox *sb)
{
	return text_format("%s/pgpass", sb->dir);
}

/* A string for a socket has the password file too, because mtm reuses its options for the other nodes. */
const char *
sandbox_port_conninfo(const struct sandbox *sb, const char *host, int port, const char *database)
{
	const char *conninfo = text_format("host=%s port=%d dbname=%s user=%s", conninfo_value(host), port,
									   conninfo_value(database), SANDBOX_SUPERUSER);

	return sb->private ? text_format("%s passfile=%s", conninfo, conninfo_value(sandbox_password_file(sb))) : conninfo;
}

static const char *
server_conninfo(const struct sandbox *sb, const char *host, int node, const char *database)
{
	/* The referee has no database of its own. */
	return sandbox_port_conninfo(sb, host, sb->port + node - 1, sandbox_is_referee(sb, node) ? "postgres" : database);
}

const char *
sandbox_conninfo(const struct sandbox *sb, int node, const char *database)
{
	return server_conninfo(sb, sb->private ? sb->dir : SANDBOX_HOST, node, database);
}

const char *
sandbox_link_conninfo(const struct sandbox *sb, int node, const char *database)
{
	return server_conninfo(sb, SANDBOX_HOST, node, database);
}

node_set
sandbox_all(const struct sandbox *sb)
{
	return (NODE_BIT(sb->servers + 1) - 1) & ~NODE_BIT(0);
}
