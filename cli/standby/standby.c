/*-------------------------------------------------------------------------
 *
 * standby.c
 *		What a standby is: its directories, its record, its connections.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <ctype.h>
#include <errno.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/debian.h"
#include "../server/node_status.h"
#include "../server/server_processes.h"

#define CONF_VERSION "1"
#define LONGEST_SOCKET_PATH 107

void
standby_find_configuration(struct standby *s)
{
	struct debian_server d;

	s->conf = s->dir;
	s->log = text_format("%s/server.log", s->side);
	if (access(text_format("%s/PG_VERSION", s->dir), F_OK) == 0 &&
		access(text_format("%s/postgresql.conf", s->dir), F_OK) != 0 && debian_find(s->dir, &d))
	{
		s->conf = d.conf;
		s->log = d.log;
	}
}

enum mtm_exit
standby_locate(const struct invocation *inv, struct standby *s)
{
	struct stat st;
	enum mtm_exit rc;

	if (!option_given(inv, OPT_DIR))
	{
		fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --dir: the data directory on this machine", inv->path);
		return MTM_EXIT_USAGE;
	}
	s->dir = path_for_directory(inv->option[OPT_DIR]);
	if (s->dir == NULL)
		return MTM_EXIT_CONFIG;
	for (const char *p = s->dir; *p != '\0'; p++)
		if (iscntrl((unsigned char) *p) || strchr("'\"\\%:", *p) != NULL)
			return fail(MTM_EXIT_USAGE, "--dir %s cannot be used: its name has a quote, a backslash, \"%%\", \":\" or a control character", s->dir);
	s->side = text_format("%s.mtm", s->dir);
	if (strlen(s->side) + strlen("/.s.PGSQL.65535") > LONGEST_SOCKET_PATH)
		return fail(MTM_EXIT_USAGE, "--dir %s cannot be used: the path of a socket beside it would be longer than %d characters",
					s->dir, LONGEST_SOCKET_PATH);
	/* before anything there is looked at */
	if (!s->read_only && (rc = directory_lock(s->dir)) != MTM_EXIT_OK)
		return rc;
	standby_find_configuration(s);
	if (stat(s->side, &st) == 0 || stat(s->dir, &st) == 0)
	{
		s->owner = st.st_uid;
		if (s->owner != 0)
			return MTM_EXIT_OK;
	}
	return process_server_user(&s->owner);
}

static const char *
conf_path(const struct standby *s)
{
	return text_format("%s/%s", s->side, STANDBY_CONF);
}

const char *
standby_passfile(const struct standby *s)
{
	return text_format("%s/passfile", s->side);
}

const char *
standby_log(const struct standby *s)
{
	return s->log;
}

const char *
standby_start_command(const struct standby *s)
{
	const char *name = strrchr(s->conf, '/');

	if (strcmp(s->conf, s->dir) == 0)
		return text_format("pg_ctl -D %s -l %s start", s->dir, s->log);
	/* .../VERSION/NAME */
	while (name > s->conf && name[-1] != '/')
		name--;
	return text_format("pg_ctlcluster %.*s %s start", (int) strcspn(name, "/"), name, strrchr(name, '/') + 1);
}

static const char *
conf_line(const char *text, const char *key, const char *value)
{
	return value == NULL ? text : text_format("%s%s = %s\n", text, key, value);
}

enum mtm_exit
standby_conf_write(const struct standby *s)
{
	const char *text = "# Made by \"mtm standby\", for its later commands. No secret is in here.\n";

	text = conf_line(text, "version", CONF_VERSION);
	text = conf_line(text, "name", s->name);
	text = conf_line(text, "port", text_format("%d", s->port));
	text = conf_line(text, "listen", s->listen);
	text = conf_line(text, "node_host", s->node_host);
	text = conf_line(text, "pgbin", s->pgbin);
	text = conf_line(text, "primary", s->primary);
	text = conf_line(text, "address", s->address);
	text = conf_line(text, "archive", s->archive);
	text = conf_line(text, "own_archive", s->own_archive ? "on" : "off");
	text = conf_line(text, "cert", s->cert);
	text = conf_line(text, "key", s->key);
	text = conf_line(text, "debian", s->debian);
	text = conf_line(text, "system_id", s->system_id);
	text = conf_line(text, "history", s->history);
	text = conf_line(text, "former", s->former);
	text = conf_line(text, "tls", s->tls ? "on" : "off");
	text = conf_line(text, "slot", s->slot ? "on" : "off");
	text = conf_line(text, "sync", s->sync ? "on" : "off");
	text = conf_line(text, "promoted", s->promoted ? "on" : "off");
	return file_write(conf_path(s), text, 0600) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static bool
conf_on(const char *text, const char *key)
{
	const char *value = text_line_value(text, key);

	return value != NULL && strcmp(value, "on") == 0;
}

enum mtm_exit
standby_conf_read(struct standby *s, bool *found)
{
	const char *text;
	const char *version;
	const char *port;

	*found = access(conf_path(s), F_OK) == 0;
	if (!*found)
		return MTM_EXIT_OK;
	text = file_read(conf_path(s), false);
	if (text == NULL)
		return MTM_EXIT_CONFIG;
	version = text_line_value(text, "version");
	port = text_line_value(text, "port");
	s->name = text_line_value(text, "name");
	s->listen = text_line_value(text, "listen");
	s->node_host = text_line_value(text, "node_host");
	s->pgbin = text_line_value(text, "pgbin");
	s->primary = text_line_value(text, "primary");
	s->address = text_line_value(text, "address");
	s->archive = text_line_value(text, "archive");
	s->own_archive = conf_on(text, "own_archive");
	s->cert = text_line_value(text, "cert");
	s->key = text_line_value(text, "key");
	s->debian = text_line_value(text, "debian");
	s->system_id = text_line_value(text, "system_id");
	s->history = text_line_value(text, "history");
	s->former = text_line_value(text, "former");
	s->tls = conf_on(text, "tls");
	s->slot = conf_on(text, "slot");
	s->sync = conf_on(text, "sync");
	s->promoted = conf_on(text, "promoted");
	if (version == NULL || strcmp(version, CONF_VERSION) != 0 || port == NULL ||
		!text_to_int(port, 1, 65535, &s->port) || s->name == NULL || s->listen == NULL ||
		s->pgbin == NULL || s->primary == NULL || s->system_id == NULL)
		return fail(MTM_EXIT_CONFIG, "%s is damaged, or was written by another version of mtm", conf_path(s));
	return MTM_EXIT_OK;
}

enum mtm_exit
standby_open(const struct invocation *inv, struct standby *s)
{
	const struct passwd *pw;
	enum mtm_exit rc = standby_locate(inv, s);
	bool		found;

	if (rc != MTM_EXIT_OK)
		return rc;
	if (geteuid() != 0 && geteuid() != s->owner)
	{
		pw = getpwuid(s->owner);
		fail(MTM_EXIT_CONFIG, "%s belongs to the user %s", s->dir, pw ? pw->pw_name : "unknown");
		hint("Run the command as that user or as root.");
		return MTM_EXIT_CONFIG;
	}
	rc = standby_conf_read(s, &found);
	if (rc == MTM_EXIT_OK && !found)
	{
		fail(MTM_EXIT_CONFIG, "%s is not a standby created by mtm: there is no %s", s->dir, conf_path(s));
		hint("Use \"mtm standby create\" to create one, or \"mtm standby rejoin\" to convert an existing data directory.");
		return MTM_EXIT_CONFIG;
	}
	return rc;
}

/* The data must not travel with less protection than the administrator's own connection */
static const char *
tls_options_of(const struct primary *p)
{
	const char *mode = conninfo_option(p->conninfo, "sslmode");
	const char *ca = conninfo_option(p->conninfo, "sslrootcert");

	if (!sslmode_requires_tls(mode))
		return "";
	if (ca != NULL && ca[0] != '/' && path_exists(ca))
		ca = path_absolute(ca);
	return text_format(" sslmode=%s%s%s", mode, ca ? " sslrootcert=" : "", ca ? conninfo_value(ca) : "");
}

const char *
standby_replication_conninfo(const struct standby *s, const struct primary *p)
{
	const char *text = text_format("host=%s port=%s user=%s passfile=%s application_name=%s connect_timeout=10",
								   conninfo_value(p->host), p->port, conninfo_value(s->name),
								   conninfo_value(standby_passfile(s)), conninfo_value(s->name));

	if (s->history != NULL)
		text = text_format("%s options=-cmtm.history=%s", text, s->history);
	if (!s->tls)
		return text_format("%s%s", text, tls_options_of(p));
	return text_format("%s gssencmode=disable sslmode=verify-full sslrootcert=%s", text,
					   conninfo_value(text_format("%s/root.crt", s->side)));
}

void
standby_find_socket(const struct standby *s, const char **directory, int *port)
{
	*directory = pid_file_line(s->dir, SOCKET_DIR_LINE);
	if ((*directory)[0] != '\0' && text_to_int(pid_file_line(s->dir, PORT_LINE), 1, 65535, port) && server_may_run(s->dir))
		return;
	*directory = s->side;
	*port = s->port;
}

PGconn *
standby_connect(const struct standby *s, const char *password, const char **error)
{
	const char *directory;
	int			port;
	const char *user = conninfo_option(s->primary, "user");
	const char *database = conninfo_option(s->primary, "dbname");

	standby_find_socket(s, &directory, &port);
	return connection_open(text_format("host=%s port=%d user=%s dbname=%s sslmode=disable gssencmode=disable%s%s",
									   conninfo_value(directory), port, conninfo_value(user ? user : "postgres"),
									   conninfo_value(database ? database : "postgres"),
									   password ? " password=" : "",
									   password ? conninfo_value(password) : ""),
						   STANDBY_ANSWER_MS, error);
}

/* The caller's password for that server, from the file that libpq would take; NULL: none */
static const char *
password_in_file(const char *conninfo)
{
	const char *keywords[] = {"dbname", NULL};
	const char *values[] = {conninfo, NULL};
	PGconn	   *conn = PQconnectStartParams(keywords, values, 1);
	const char *password = conn ? PQpass(conn) : NULL;

	/* known before anything is sent */
	password = password != NULL && password[0] != '\0' ? text_copy(password) : NULL;
	PQfinish(conn);
	return password;
}

const char *
standby_password(const struct standby *s)
{
	return password_in_file(s->primary);
}

/* Of whoever gave the command, when that is not the server's user */
static const char *callers_passfile = NULL;

const char *
standby_passfiles(void)
{
	const char *home = getenv("HOME");
	const char *own = getenv("PGPASSFILE");

	if (own == NULL)
		own = text_format("%s/.pgpass", home ? home : "~");
	return callers_passfile == NULL || strcmp(callers_passfile, own) == 0 ? own :
		text_format("%s or %s", callers_passfile, own);
}

static const char *callers_login = NULL;

const char *
standby_login(void)
{
	return callers_login;
}

int
standby_as_owner(const struct invocation *inv, const struct standby *s, int (*work) (void *arg), void *arg)
{
	const char *service = getenv("PGSERVICE");
	const char *password = NULL;
	int			rc;

	service = service ? text_copy(service) : NULL;
	callers_login = s->primary;
	if (option_given(inv, OPT_FROM) && (callers_login = primary_login(inv)) == NULL)
		return MTM_EXIT_USAGE;
	if (geteuid() != s->owner)
		callers_passfile = standby_passfiles();
	if ((geteuid() != s->owner || service != NULL) && getenv("PGPASSWORD") == NULL && callers_login != NULL)
		password = password_in_file(callers_login);
	if (password != NULL)
		setenv("PGPASSWORD", password, 1);
	unsetenv("PGSERVICE");
	rc = process_as_user(s->owner, work, arg);
	if (service != NULL)
		setenv("PGSERVICE", service, 1);
	if (password != NULL)
		unsetenv("PGPASSWORD");
	return rc;
}

const char *
standby_command_line(const struct standby *s, bool is_node)
{
	const char *opts = file_read(text_format("%s/postmaster.opts", s->dir), true);
	const char *directory = text_format("\"-D\" \"%s\"", s->dir);

	/* backup tools leave that file out */
	if (opts == NULL && is_node && strcmp(s->conf, s->dir) != 0)
		return text_format("\"-c\" \"config_file=%s/postgresql.conf\"", s->conf);
	if (opts == NULL)
		return is_node && path_exists(text_format("%s/postgresql.conf", s->dir)) ? "" : NULL;
	opts = strchr(opts, ' ');
	/* pg_ctl names the directory itself, and a relative -D means nothing from here */
	while (opts != NULL && strncmp(opts + 1, directory, strlen(directory)) == 0)
		opts += 1 + strlen(directory);
	if (opts != NULL && strncmp(opts, " \"-D\" \"", 7) == 0 && opts[7] != '/')
		opts = strstr(opts + 7, " \"");
	return opts && *opts == ' ' ? text_format("%.*s", (int) strcspn(opts + 1, "\n"), opts + 1) : "";
}
