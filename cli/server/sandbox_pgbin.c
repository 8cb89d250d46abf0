/*-------------------------------------------------------------------------
 *
 * sandbox_pgbin.c
 *		Finds PostgreSQL's programs.
 *
 *-------------------------------------------------------------------------
 */
#include "sandbox.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"

#define OLDEST_MAJOR 15

/* First line that a command prints; NULL: it failed */
static const char *
first_line(const char *command)
{
	FILE	   *pipe = popen(command, "re");
	char		line[4096];
	bool		got;

	if (pipe == NULL)
		return NULL;
	got = fgets(line, sizeof(line), pipe) != NULL;
	if (pclose(pipe) != 0 || !got)
		return NULL;
	line[strcspn(line, "\n")] = '\0';
	return text_copy(line);
}

static const char *
version_line(const char *pgbin)
{
	return first_line(text_format("%s/postgres --version", text_shell_word(pgbin)));
}

int
pgbin_major(const char *pgbin)
{
	const char *version = version_line(pgbin);
	const char *digits = version ? strpbrk(version, "0123456789") : NULL;

	return digits ? atoi(digits) : 0;
}

const char *
sandbox_server_pgbin(const struct sandbox *sb, int server)
{
	const char *version = file_read(text_format("%s/PG_VERSION", sandbox_data_dir(sb, server)), true);
	const char *pgbin = version ? file_read(text_format(SANDBOX_PGBIN_FILE, sb->dir, atoi(version)), true) : NULL;

	return pgbin ? pgbin : sb->pgbin;
}

static enum mtm_exit
check_extension(const char *pgbin)
{
	const char *sharedir = first_line(text_format("%s/pg_config --sharedir 2>/dev/null",
												  text_shell_word(pgbin)));
	const char *control;

	/* without pg_config there, CREATE EXTENSION will tell */
	if (sharedir == NULL)
		return MTM_EXIT_OK;
	control = text_format("%s/extension/multimaster.control", sharedir);
	if (access(control, R_OK) == 0)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "the extension multimaster is not installed for the PostgreSQL in %s: "
		 "there is no %s", pgbin, control);
	hint("Install the package postgresql-VERSION-multimaster, or run \"make install\" in the source directory; "
		 "or choose another PostgreSQL with --pgbin.");
	return MTM_EXIT_CONFIG;
}

enum mtm_exit
sandbox_find_pgbin(const char *option, const char **pgbin)
{
	enum mtm_exit rc = pgbin_find(option, pgbin);

	return rc == MTM_EXIT_OK ? check_extension(*pgbin) : rc;
}

enum mtm_exit
pgbin_find(const char *option, const char **pgbin)
{
	static const char *const needed[] = {"initdb", "pg_ctl", "postgres"};
	const char *dir = option;
	const char *from = "--pgbin";
	const char *version;

	if (dir == NULL)
		dir = getenv("PGBIN"), from = "$PGBIN";
	if (dir == NULL || dir[0] == '\0')
		dir = first_line("pg_config --bindir 2>/dev/null"), from = "pg_config --bindir";
	if (dir == NULL)
	{
		fail(MTM_EXIT_CONFIG, "PostgreSQL's programs were not found: there is no pg_config in the path");
		hint("Specify their directory with --pgbin or $PGBIN, for example --pgbin /usr/lib/postgresql/15/bin.");
		return MTM_EXIT_CONFIG;
	}
	for (size_t i = 0; i < sizeof(needed) / sizeof(needed[0]); i++)
	{
		if (access(text_format("%s/%s", dir, needed[i]), X_OK) == 0)
			continue;
		fail(MTM_EXIT_CONFIG, "there is no program %s in %s (from %s)", needed[i], dir, from);
		hint("Install the PostgreSQL server (Debian: postgresql-15), or name its directory with --pgbin.");
		return MTM_EXIT_CONFIG;
	}

	if (pgbin_major(dir) < OLDEST_MAJOR)
	{
		version = version_line(dir);
		fail(MTM_EXIT_CONFIG, "%s/postgres is \"%s\"; multimaster needs PostgreSQL %d or later",
			 dir, version ? version : "unknown", OLDEST_MAJOR);
		hint("Choose another PostgreSQL with --pgbin.");
		return MTM_EXIT_CONFIG;
	}
	*pgbin = path_absolute(dir);
	return *pgbin ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}
