/*-------------------------------------------------------------------------
 *
 * proxy.c
 *		mtm proxy config haproxy|pgbouncer: print, write or compare.
 *
 * A file is replaced only when the program it is for accepts the new text, and
 * the old one was made by mtm, or is the Debian package's own and unchanged, or
 * --overwrite says so.  One that mtm did not make stays beside it.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/package_file.h"
#include "../status/unreplicated.h"
#include "proxy_config.h"
#include "run.h"

#define HAPROXY_PORT 5433
#define PGBOUNCER_PORT 6432
#define MADE_BY "Made by \"mtm proxy config"

/* Absolute; NULL: it is in none of the places where programs are */
static const char *
find_program(const char *name)
{
	static const char *const places[] = {"/usr/sbin", "/usr/bin", "/usr/local/sbin", "/usr/local/bin", "/bin"};

	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
	{
		const char *path = text_format("%s/%s", places[i], name);

		if (access(path, X_OK) == 0)
			return path;
	}
	return NULL;
}

/* A new file of our own next to path, with that text; NULL: an error was printed */
static const char *
write_beside(const char *path, const char *text, mode_t mode)
{
	const char *temp = text_format("%s" TEMP_SUFFIX, path);
	int			fd = open(temp, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	bool		ok = fd >= 0 && fchmod(fd, mode) == 0;
	size_t		left = strlen(text);

	for (const char *p = text; ok && left > 0;)
	{
		ssize_t		n = write(fd, p, left);

		ok = n > 0 || (n < 0 && errno == EINTR);
		if (n > 0)
		{
			p += n;
			left -= (size_t) n;
		}
	}
	ok = ok && fsync(fd) == 0;
	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not write %s: %s", temp, strerror(errno));
	if (fd >= 0)
		close(fd);
	if (!ok && fd >= 0)
		unlink(temp);
	return ok ? temp : NULL;
}

/* NULL: there is none, or it cannot be read */
static const char *
file_text(const char *path)
{
	FILE	   *file = fopen(path, "r");
	struct text_buffer text = {0};
	char		chunk[4096];
	size_t		n;

	if (file == NULL)
		return NULL;
	text_add(&text, "", 0);
	while ((n = fread(chunk, 1, sizeof(chunk), file)) > 0)
		text_add(&text, chunk, n);
	if (ferror(file))
		text.data = NULL;
	fclose(file);
	return text.data;
}

/*
 * Does the file say what it should?  Both programs read lines that end in CR LF.  Only
 * PgBouncer takes a last line without an end.
 */
static bool
says(const char *file, const char *text, bool haproxy)
{
	bool		ended = true;

	while (*file != '\0' && *text != '\0')
	{
		size_t		file_len;
		size_t		text_len;
		size_t		file_next = text_line(file, &file_len);
		size_t		text_next = text_line(text, &text_len);

		if (file_len != text_len || memcmp(file, text, text_len) != 0)
			return false;
		ended = file[file_next - 1] == '\n';
		file += file_next;
		text += text_next;
	}
	return *file == *text && (ended || !haproxy);
}

/* haproxy -c of a file */
static enum mtm_exit
haproxy_accepts(const char *path)
{
	const char *program = find_program("haproxy");
	const char *log = text_format("%s.check", path);
	const char *argv[] = {program, "-c", "-q", "-f", path, NULL};
	pid_t		pid;
	int			code;

	if (program == NULL)
	{
		warning("haproxy is not installed here, so the file was not checked");
		return MTM_EXIT_OK;
	}
	pid = process_start(argv, log);
	code = pid > 0 ? process_wait(pid) : 127;
	if (code != 0)
		fail(MTM_EXIT_CONFIG, "HAProxy does not accept the file, which was not written: %s", file_tail(log, 4));
	unlink(log);
	return code == 0 ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* A second name for a file that is about to be replaced; NULL: an error was printed */
static const char *
keep_file(const char *path)
{
	const char *kept = text_format("%s.before-mtm", path);

	for (int n = 2; link(path, kept) != 0; n++)
	{
		if (errno != EEXIST || n > 99)
		{
			fail(MTM_EXIT_CONFIG, "could not keep %s as %s, so it is not replaced: %s", path, kept, strerror(errno));
			return NULL;
		}
		kept = text_format("%s.before-mtm.%d", path, n);
	}
	return kept;
}

/* "program" reads the file; "haproxy" means that it has the syntax of haproxy.cfg */
static enum mtm_exit
write_config(const struct invocation *inv, const char *path, const char *text, mode_t mode, const char *program, bool haproxy)
{
	char	   *real = realpath(path, NULL);
	const char *old;
	const char *temp;
	const char *kept = NULL;
	bool		strange = false;
	struct stat st;
	enum mtm_exit rc = MTM_EXIT_OK;

	/* a symbolic link stays one */
	if (real != NULL)
		path = text_copy(real);
	free(real);
	old = file_text(path);
	if (old != NULL && says(old, text, haproxy))
	{
		progress("%s is up to date", path);
		return MTM_EXIT_OK;
	}
	if (stat(path, &st) == 0)
	{
		strange = old == NULL || (old[0] != '\0' && strstr(old, MADE_BY) == NULL);
		if (strange && !option_overrides(inv, OPT_OVERWRITE) && !package_file_untouched(program, path))
		{
			fail(MTM_EXIT_REFUSED, "%s was not made by mtm, and is not overwritten", path);
			hint("\"--diff %s\" shows what would change; --overwrite replaces the file, and keeps it beside the new one.", path);
			return MTM_EXIT_REFUSED;
		}
		mode = st.st_mode & 07777;
	}
	else if (errno != ENOENT)
		return fail(MTM_EXIT_CONFIG, "%s cannot be used: %s", path, strerror(errno));
	temp = write_beside(path, text, mode);
	if (temp == NULL)
		return MTM_EXIT_CONFIG;
	/* the file keeps its owner, such as the user that PgBouncer runs as */
	if (old != NULL && chown(temp, st.st_uid, st.st_gid) != 0 && geteuid() == 0)
		rc = fail(MTM_EXIT_CONFIG, "could not change the owner of %s: %s", temp, strerror(errno));
	if (rc == MTM_EXIT_OK && haproxy)
		rc = haproxy_accepts(temp);
	if (rc == MTM_EXIT_OK && strange && (kept = keep_file(path)) == NULL)
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && rename(temp, path) != 0)
	{
		rc = fail(MTM_EXIT_CONFIG, "could not replace %s: %s", path, strerror(errno));
		if (kept != NULL)
			unlink(kept);
	}
	if (rc != MTM_EXIT_OK)
	{
		unlink(temp);
		return rc;
	}
	if (kept != NULL)
		progress("%s: the previous file is kept as %s", path, kept);
	progress("%s written; run \"systemctl reload %s\" to apply it", path, program);
	return MTM_EXIT_OK;
}

/* diff -u of the file and the text, on stdout */
static enum mtm_exit
diff_config(const char *path, const char *text, bool haproxy)
{
	const char *old = file_text(path);
	FILE	   *diff;
	int			status;

	if (old == NULL)
		return fail(MTM_EXIT_CONFIG, "could not read %s: %s", path, strerror(errno));
	if (says(old, text, haproxy))
		return MTM_EXIT_OK;
	if (strncmp(old, "\xEF\xBB\xBF", 3) == 0)
		warning("%s begins with a byte-order mark, which %s refuses", path, haproxy ? "HAProxy" : "PgBouncer");
	if (haproxy && old[0] != '\0' && old[strlen(old) - 1] != '\n')
		warning("the last line of %s has no trailing newline, which HAProxy requires", path);
	fflush(stdout);
	/* the name goes through the environment, so that no character of it means anything to the shell */
	setenv("MTM_DIFF_FILE", path, 1);
	diff = popen("exec diff -u --strip-trailing-cr --label \"$MTM_DIFF_FILE\" --label \"the cluster, now\" -- \"$MTM_DIFF_FILE\" -", "w");
	if (diff == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not run diff: %s", strerror(errno));
	fputs(text, diff);
	status = pclose(diff);
	if (!WIFEXITED(status) || WEXITSTATUS(status) > 1)
		return fail(MTM_EXIT_INTERNAL, "diff failed");
	return MTM_EXIT_DIFFERENT;
}

static enum mtm_exit
print_config(const struct invocation *inv, const char *text, mode_t mode, bool haproxy)
{
	if (option_given(inv, OPT_WRITE) && option_given(inv, OPT_DIFF))
		return fail(MTM_EXIT_USAGE, "--write and --diff cannot be used together");
	if (option_given(inv, OPT_WRITE))
		return write_config(inv, option_text(inv, OPT_WRITE, NULL), text, mode, haproxy ? "haproxy" : "pgbouncer", haproxy);
	if (option_given(inv, OPT_DIFF))
		return diff_config(option_text(inv, OPT_DIFF, NULL), text, haproxy);
	fputs(text, stdout);
	return MTM_EXIT_OK;
}

/* Every node's endpoint, or the reason why the file cannot be made */
static enum mtm_exit
require_endpoints(struct cluster_view *view)
{
	int			known = 0;

	cluster_read_endpoints(view);
	for (int i = 0; i < view->n; i++)
	{
		struct cluster_node *node = &view->node[i];

		if (node->http_port == 0)
		{
			fail(MTM_EXIT_CONFIG, "node %d has no health endpoint: multimaster.http_port is not set there", node->id);
			hint("Set it in postgresql.conf of every node, or use --no-endpoint: HAProxy then asks PostgreSQL only "
				 "whether it accepts connections.");
			return MTM_EXIT_CONFIG;
		}
		if (node->http_port > 0)
			known = node->http_port;
	}
	for (int i = 0; i < view->n; i++)
	{
		if (view->node[i].http_port > 0)
			continue;
		if (known == 0)
			return fail(MTM_EXIT_CONNECT, "could not read multimaster.http_port from any node");
		warning("node %d does not answer; assuming that its health endpoint uses port %d, like another node's",
				view->node[i].id, known);
		view->node[i].http_port = known;
	}
	return MTM_EXIT_OK;
}

/* Regenerating a file, as after an upgrade, must not move the whole load of a PgBouncer to one node. */
static bool
balances_per_connection(const struct invocation *inv)
{
	const char *path = option_text(inv, OPT_WRITE, option_text(inv, OPT_DIFF, NULL));
	const char *old;
	struct stat st;

	if (option_given(inv, OPT_BALANCE))
		return strcmp(option_text(inv, OPT_BALANCE, NULL), "connection") == 0;
	/* a pipe can be read only once */
	old = path != NULL && stat(path, &st) == 0 && S_ISREG(st.st_mode) ? file_text(path) : NULL;
	if (old == NULL || strstr(old, MADE_BY) == NULL || strstr(old, "\n" BALANCE_PER_CONNECTION) == NULL)
		return false;
	warning("%s spreads each client's connections over the nodes, so a cancellation can reach the wrong node", path);
	hint("Use \"--balance client\" to keep each client on one node, or \"--balance connection\" to silence this warning.");
	return true;
}

/* The script is written first, because HAProxy reads it when it checks the configuration. */
static enum mtm_exit
print_haproxy_config(const struct invocation *inv, const char *text, const char *script)
{
	const bool	diff = option_given(inv, OPT_DIFF);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (script != NULL && !diff)
		rc = write_config(inv, script, haproxy_cancel_script, 0644, "haproxy", false);
	if (rc == MTM_EXIT_OK)
		rc = print_config(inv, text, 0644, true);
	if (rc == MTM_EXIT_OK && script != NULL && diff)
		rc = diff_config(script, haproxy_cancel_script, true);
	return rc;
}

/* Absolute; NULL: an error was printed */
static const char *
cancel_script_path(const struct invocation *inv)
{
	const char *path = path_absolute(option_text(inv, OPT_CANCEL_SCRIPT, NULL));
	const char *suffix = path == NULL ? NULL : strrchr(path, '.');

	/* The configuration files are mtm's own as well, so write_config() would replace one that was named by mistake. */
	if (path != NULL && (suffix == NULL || strcmp(suffix, ".lua") != 0))
	{
		fail(MTM_EXIT_USAGE, "--cancel-script \"%s\" does not end in \".lua\"", path);
		hint("The script needs a file of its own, such as /etc/haproxy/mtm-cancel.lua.");
		return NULL;
	}
	return path;
}

enum mtm_exit
run_proxy_config_haproxy(const struct invocation *inv)
{
	struct haproxy_options opt = {
		.listen = option_text(inv, OPT_PROXY_LISTEN, "*"),
		.admin_socket = option_text(inv, OPT_ADMIN_SOCKET, "/run/haproxy/admin.sock"),
		.system = true,
		.endpoint = !option_given(inv, OPT_NO_ENDPOINT),
		.check_user = option_text(inv, OPT_CHECK_USER, "mtm_check"),
	};
	struct cluster_view view;
	const char *text;
	enum mtm_exit rc;

	opt.npeers = option_values(inv, OPT_PEER, &opt.peers);
	if (!option_int(inv, OPT_FRONT_PORT, HAPROXY_PORT, 1, 65535 - FRONT_COUNT, &opt.port))
		return MTM_EXIT_USAGE;
	if (strpbrk(opt.listen, " \t\r\n\"'\\#$") != NULL || opt.listen[0] == '\0')
		return fail(MTM_EXIT_USAGE, "--listen \"%s\" is not an address", opt.listen);
	if (strspn(opt.check_user, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") !=
		strlen(opt.check_user) || opt.check_user[0] == '\0')
		return fail(MTM_EXIT_USAGE, "--check-user \"%s\" is not a plain role name", opt.check_user);
	if (option_given(inv, OPT_CANCEL_SCRIPT) && (opt.cancel_script = cancel_script_path(inv)) == NULL)
		return MTM_EXIT_USAGE;
	opt.per_connection = balances_per_connection(inv);
	rc = cluster_open(inv, &view);
	if (rc != MTM_EXIT_OK)
		return rc;
	unreplicated_warn(view.conn, text_format("node %d", view.my_id), NULL,
					  "Do not access them through HAProxy: each node would return different data.");
	if (opt.endpoint)
		rc = require_endpoints(&view);
	text = rc == MTM_EXIT_OK ? haproxy_config_text(&view, &opt) : NULL;
	cluster_close(&view);
	if (rc != MTM_EXIT_OK)
		return rc;
	return text == NULL ? MTM_EXIT_CONFIG : print_haproxy_config(inv, text, opt.cancel_script);
}

enum mtm_exit
run_proxy_config_pgbouncer(const struct invocation *inv)
{
	struct pgbouncer_options opt = {
		.listen = option_text(inv, OPT_PROXY_LISTEN, "*"),
		.haproxy_host = option_text(inv, OPT_HAPROXY_HOST, "127.0.0.1"),
		.auth_type = "scram-sha-256",
		.auth_file = option_text(inv, OPT_AUTH_FILE, "/etc/pgbouncer/userlist.txt"),
		.admin_users = option_text(inv, OPT_ADMIN_USERS, "pgbouncer"),
		.pool_mode = option_text(inv, OPT_POOL_MODE, "transaction"),
		.socket_dir = "/var/run/postgresql",
		.log_file = "/var/log/postgresql/pgbouncer.log",
		.pid_file = "/var/run/postgresql/pgbouncer.pid",
	};
	const char *const values[] = {opt.listen, opt.haproxy_host, opt.auth_file, opt.admin_users};
	struct cluster_view view;
	const char *text;
	enum mtm_exit rc;

	if (!option_int(inv, OPT_PORT_PGBOUNCER, PGBOUNCER_PORT, 1, 65535, &opt.port) ||
		!option_int(inv, OPT_FRONT_PORT, HAPROXY_PORT, 1, 65535 - FRONT_COUNT, &opt.haproxy_port))
		return MTM_EXIT_USAGE;
	for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++)
		if (strpbrk(values[i], "\r\n;'\"") != NULL || values[i][0] == '\0')
			return fail(MTM_EXIT_USAGE, "\"%s\" cannot be a value in pgbouncer.ini", values[i]);
	rc = cluster_open_for_clients(inv, &view);
	if (rc != MTM_EXIT_OK)
		return rc;
	opt.all_databases = databases_are_several(&view.databases);
	text = pgbouncer_config_text(view.database, &opt);
	cluster_close(&view);
	return text == NULL ? MTM_EXIT_CONFIG : print_config(inv, text, 0640, false);
}
