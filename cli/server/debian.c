/*-------------------------------------------------------------------------
 *
 * debian.c
 *		Support for servers that are managed by Debian's postgresql-common.
 *
 */
#include "debian.h"

#include <ctype.h>
#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "conf_text.h"

#define CONF_ROOT "/etc/postgresql"
#define LOG_ROOT "/var/log/postgresql"
#define PROGRAMS "/usr/lib/postgresql/%d/bin"

static void
fill(struct debian_server *d, const char *version, const char *name)
{
	*d = (struct debian_server) {version, name, text_format(CONF_ROOT "/%s/%s", version, name), text_format(LOG_ROOT "/postgresql-%s-%s.log", version, name)};
}

bool
debian_find(const char *data_dir, struct debian_server *d)
{
	const char *argv[] = {"pg_lsclusters", "--no-header", NULL};
	const char *output;

	if (access(CONF_ROOT, F_OK) != 0 || process_capture(argv, &output) != 0)
		return false;
	for (char *rest = text_copy(output), *line; (line = strsep(&rest, "\n")) != NULL;)
	{
		char		column[4][4096];

		/* The columns are version, name, port, status, owner and data directory. */
		if (sscanf(line, "%4095s %4095s %*s %*s %*s %4095s", column[0], column[1], column[2]) == 3 && realpath(column[2], column[3]) && strcmp(column[3], data_dir) == 0)
		{
			fill(d, text_copy(column[0]), text_copy(column[1]));
			return true;
		}
	}
	return false;
}

const char *
debian_free_name(const char *data_dir, const char *pgbin, int major, int port, const char **why)
{
	const char *root = text_format(CONF_ROOT "/%d", major);
	const char *programs = realpath(text_format(PROGRAMS, major), NULL);
	char	   *name = text_copy(basename(text_copy(data_dir)));
	const char *found = name;

	*why = NULL;
	if (programs == NULL || strcmp(programs, pgbin) != 0 ||
		access("/usr/bin/pg_createcluster", X_OK) != 0)
		return NULL;
	if (strchr(data_dir, ' ') != NULL)
		*why = "the name of its directory has a space";
	else if (port < 1024)
		*why = "postgresql-common requires a port of 1024 or higher";
	else if (access(access(root, F_OK) == 0 ? root : CONF_ROOT, W_OK) != 0)
		*why = text_format("the server's user may not write to %s", access(root, F_OK) == 0 ? root : CONF_ROOT);
	else if (access(LOG_ROOT, W_OK) != 0)
		*why = "the server's user may not write to " LOG_ROOT;
	if (*why != NULL)
		return NULL;
	/* Keep only letters and digits.  A dash, in particular, has a special meaning in systemd unit names. */
	for (char *p = name; *p != '\0'; p++)
		*p = isalnum((unsigned char) *p) ? *p : '_';
	for (int i = 2; access(text_format("%s/%s", root, found), F_OK) == 0; i++)
		found = text_format("%s_%d", name, i);
	return found;
}

enum mtm_exit
debian_adopt(const char *data_dir, const char *side, const char *name, int major, int port, struct debian_server *d)
{
	const char *defaults = text_format("%s/createcluster.conf", side);
	const char *version = text_format("%d", major);
	const char *argv[] = {"pg_createcluster", "--quiet", "--datadir", data_dir, "--port", text_format("%d", port),
		"--createclusterconf", defaults, "--start-conf", "auto", version, name, NULL};
	const char *output;

	/*
	 * Bypass the site's createcluster.conf.  Its defaults are for new servers, and this one has its
	 * source's settings.
	 */
	if (!file_write(defaults, "cluster_name = '%v/%c'\nadd_include_dir = 'conf.d'\n", 0600))
		return MTM_EXIT_CONFIG;
	if (process_capture(argv, &output) != 0)
		return fail(MTM_EXIT_CONFIG, "pg_createcluster failed: %s", output);
	unlink(defaults);
	fill(d, version, name);
	return MTM_EXIT_OK;
}

const char *
debian_places(const char *conf, const char *data_dir)
{
	const char *name = basename(text_copy(conf));
	const char *version = basename(dirname(text_copy(conf)));

	return text_format("%s%s%s%s%s%s", conf_setting("data_directory", data_dir),
					   conf_setting("hba_file", text_format("%s/pg_hba.conf", conf)),
					   conf_setting("ident_file", text_format("%s/pg_ident.conf", conf)),
					   conf_setting("external_pid_file", text_format("/var/run/postgresql/%s-%s.pid", version, name)),
					   conf_setting("unix_socket_directories", "/var/run/postgresql"),
					   conf_setting("cluster_name", text_format("%s/%s", version, name)));
}

bool
debian_forget(const struct debian_server *d)
{
	/*
	 * The files that pg_createcluster creates.  postgresql.conf is removed last, because Debian's tools
	 * ignore a directory without it.
	 */
	static const char *const made[] = {"environment", "pg_ctl.conf", "start.conf", "pg_hba.conf", "pg_ident.conf", "postgresql.conf", NULL};

	for (const char *const *name = made; *name != NULL; name++)
		if (!path_remove(text_format("%s/%s", d->conf, *name)))
			return false;
	(void) rmdir(text_format("%s/conf.d", d->conf));	/* succeeds only if it is empty */
	directory_retire(d->conf);
	if (unlink(d->log) != 0 && errno != ENOENT)
		warning("%s could not be removed: %s", d->log, strerror(errno));
	unlink(text_format("/var/run/postgresql/%s-%s.pid", d->version, d->name));
	return true;
}

void
debian_tell_system(void)
{
	const char *argv[] = {"systemctl", "daemon-reload", NULL};
	const char *output;

	if (geteuid() == 0 && access("/run/systemd/system", F_OK) == 0 && process_capture(argv, &output) != 0)
		warning("systemctl daemon-reload failed: %s", output);
}

int
debian_start(const struct debian_server *d)
{
	char		output[] = "/tmp/mtm-start.XXXXXX";
	const char *argv[] = {
		"/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "pg_ctlcluster", d->version, d->name, "start", NULL
	};
	int			fd = mkstemp(output);
	int			code;

	if (fd < 0)
		return fail(MTM_EXIT_INTERNAL, "could not create a file in /tmp: %s", strerror(errno));
	close(fd);
	code = process_wait(process_start_daemon(argv, "/", output));
	if (code != 0)
		progress("pg_ctlcluster %s %s start: %s", d->version, d->name, file_tail(output, 10));
	unlink(output);
	return code;
}

const char *
server_setting(const char *data_dir, const char *name)
{
	const char *line = file_read(text_format("%s/postmaster.opts", data_dir), true);
	const char *dir = path_absolute(data_dir);
	const char *argv[64] = {NULL, "-C", name, "-D", data_dir};
	const char *output;
	struct debian_server d;
	int			n = 5;

	if (line != NULL)
	{
		argv[0] = text_format("%.*s", (int) strcspn(line, " \n"), line);
		for (const char *p = strchr(line, '"'); p != NULL && n < 63; p = strchr(p, '"'))
		{
			size_t		len = strcspn(++p, "\"");

			argv[n++] = text_format("%.*s", (int) len, p);
			/* Drop a relative -D, because we do not know from which directory the server was started. */
			if (strcmp(argv[n - 2], "-D") == 0 && *p != '/')
				n -= 2;
			p += len + (p[len] == '"');
		}
	}
	else if (dir != NULL && debian_find(dir, &d))
	{
		argv[0] = text_format("/usr/lib/postgresql/%s/bin/postgres", d.version);
		argv[n++] = "-D";
		argv[n++] = d.conf;
	}
	else
		return NULL;
	return process_capture(argv, &output) == 0 ? conf_answer(output) : NULL;
}
