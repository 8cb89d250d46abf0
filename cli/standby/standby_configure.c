/*-------------------------------------------------------------------------
 *
 * standby_configure.c
 *		Configures a copy of a server: it gets the primary's settings, except for those that are
 *		specific to a machine.
 *
 * The port and listen addresses go into a marked block at the end of postgresql.conf.  The connection to
 * the primary goes into postgresql.auto.conf, as with pg_basebackup -R.  The locations of configuration
 * files are written to neither place, because Debian's pg_createcluster moves those files.
 *
 */
#include "standby.h"

#include <errno.h>
#include <fnmatch.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/text.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/standard.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "archive.h"
#include "standby_options.h"

/* Machine-specific settings, for which the copy has its own values */
static const char *const places[] = {
	"port", "listen_addresses", "unix_socket_directories", "cluster_name", "external_pid_file",
	"data_directory", "config_file", "hba_file", "ident_file", NULL
};

/* Settings that control how a standby follows its primary */
static const char *const following[] = {
	"hot_standby", "primary_conninfo", "primary_slot_name", "restore_command", "recovery_target_timeline",
	"recovery_target", "recovery_target_lsn", "recovery_target_name", "recovery_target_time", "recovery_target_xid",
	"synchronous_standby_names", NULL
};

/*
 * Settings that may remain from an earlier recovery of the primary, each with its neutral value.  They
 * could make the copy stop at an old target, lag behind, or remove archived WAL that it still needs.
 */
static const char *const recovering[][2] = {
	{"recovery_target", ""}, {"recovery_target_lsn", ""}, {"recovery_target_name", ""}, {"recovery_target_time", ""},
	{"recovery_target_xid", ""}, {"recovery_min_apply_delay", "0"}, {"archive_cleanup_command", ""},
	{"recovery_end_command", ""}
};

/* Settings that must be at least as high on a standby as on its primary, or it will not start */
static const char *const capacities[] = {
	"max_connections", "max_worker_processes", "max_wal_senders", "max_prepared_transactions",
	"max_locks_per_transaction", NULL
};

/* Settings that we change on the primary only for the duration of the copy */
static const char *const passing[] = {"max_slot_wal_keep_size", NULL};

/* ---- supplying configuration files that were not copied ---- */

/*
 * Can the primary's value be used on this machine?  A port must be free.  A file that exists here too is
 * assumed to be intended, but an absolute log_directory is never used.
 */
static bool
is_usable_here(const char *name, const char *value)
{
	int			port;

	if (strcmp(name, "multimaster.http_port") == 0)
		return !text_to_int(value, 1, 65535, &port) || port_error(port) == 0;
	if (strcmp(name, "log_directory") == 0)
		return value[0] != '/';
	return value[0] != '/' || access(value, R_OK) == 0;
}

/*
 * Does the setting name a file or a port?  Such a setting is copied only if is_usable_here() accepts its
 * value.
 */
static bool
names_a_resource(const char *name)
{
	return strncmp(name, "ssl_", 4) == 0 || strcmp(name, "krb_server_keyfile") == 0 ||
		strcmp(name, "log_directory") == 0 || strcmp(name, "multimaster.http_port") == 0;
}

/*
 * Returns the text of a postgresql.conf with the settings from all the primary's configuration files.
 * postgresql.auto.conf is excluded, because it is part of the copy.  If a change is pending a restart,
 * the running value is used.  Returns NULL after printing an error.
 */
static const char *
primary_settings(const struct standby *s, const struct primary *p)
{
	static const char *const sql =
		"WITH written AS (SELECT DISTINCT ON (lower(f.name)) lower(f.name) AS name,"
		" CASE WHEN f.applied OR s.name IS NULL THEN f.setting ELSE s.reset_val END AS value"
		" FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name)"
		" WHERE f.name IS NOT NULL AND f.sourcefile !~ '/postgresql[.]auto[.]conf$' ORDER BY lower(f.name), f.seqno DESC)"
		" SELECT name, value FROM written UNION ALL"

		/*
		 * Add settings that are still in effect but have been removed from their file.  Also add those
		 * that must match the primary, even if they have their default there or come from its command
		 * line.
		 */
		" SELECT lower(name), reset_val FROM pg_settings WHERE lower(name) NOT IN (SELECT name FROM written) AND"
		" (source = 'configuration file' AND sourcefile !~ '/postgresql[.]auto[.]conf$' OR lower(name) IN"
		" ('max_connections', 'max_worker_processes', 'max_wal_senders', 'max_prepared_transactions',"
		"  'max_locks_per_transaction', 'max_replication_slots', 'shared_preload_libraries', 'wal_level',"
		"  'archive_mode', 'archive_command', 'wal_log_hints', 'password_encryption', 'max_slot_wal_keep_size',"
		"  'lc_messages', 'lc_monetary', 'lc_numeric', 'lc_time', 'default_text_search_config', 'timezone', 'datestyle'))"
		" ORDER BY name";
	PGresult   *result = connection_query(p->conn, sql, 0, NULL, STANDBY_ANSWER_MS);
	struct text_buffer text = {0};
	const char *left_out = "";
	bool		ssl_here = true;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
	{
		fail(MTM_EXIT_CONFIG, "could not read the primary's settings: %s", result_error(result, p->conn));
		PQclear(result);
		return NULL;
	}
	for (int i = 0; i < PQntuples(result); i++)
	{
		const char *name = PQgetvalue(result, i, 0);
		const char *value = PQgetvalue(result, i, 1);
		const char *line;

		if (conf_is_one_of(name, places) || conf_is_one_of(name, following) ||
			(s->wal_limit && conf_is_one_of(name, passing)))
			continue;
		if (names_a_resource(name) && !is_usable_here(name, value))
		{
			left_out = text_format("%s%s%s = %s", left_out, left_out[0] ? ", " : "", name, conf_quoted(value));
			ssl_here = ssl_here && strcmp(name, "ssl_cert_file") != 0 && strcmp(name, "ssl_key_file") != 0;
			continue;
		}
		line = conf_setting(name, value);
		text_add(&text, line, strlen(line));
	}
	PQclear(result);
	if (!ssl_here)
	{
		/* The server would not start with ssl enabled but without its certificate or key. */
		left_out = text_format("%s, ssl", left_out);
		text_add(&text, "ssl = off\n", strlen("ssl = off\n"));
	}
	if (left_out[0] != '\0')
		progress("machine-specific settings of the primary that were not copied: %s", left_out);
	return text.len > 0 ? text.data : "";
}

/* Is the copied postgresql.conf valid here?  It may include files that exist only on the primary's machine. */
static bool
is_accepted(const struct standby *s)
{
	const char *output;

	if (conf_ask(s->pgbin, s->conf, "", "data_directory", &output) != NULL)
		return true;
	progress("the copied postgresql.conf is not valid on this machine: %s", output);
	return false;
}

/*
 * Creates the configuration files that the copy lacks.  That happens if the primary keeps them outside
 * its data directory, as on Debian.  The copy gets the primary's access rules, and its settings except
 * for the machine-specific ones.
 */
static enum mtm_exit
supply_configuration(const struct standby *s, const struct primary *p)
{
	const struct
	{
		const char *name;
		const char *file;		/* SQL for its path on the primary; NULL for postgresql.conf */
	}			files[] = {
		{"postgresql.conf", NULL},
		{"pg_hba.conf", "current_setting('hba_file')"},
		{"pg_ident.conf", "current_setting('ident_file')"},
	};

	for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++)
	{
		const char *path = text_format("%s/%s", s->conf, files[i].name);
		const char *text;

		if (access(path, F_OK) == 0 && (files[i].file != NULL || is_accepted(s)))
			continue;
		text = files[i].file ? primary_file(p, files[i].file) : primary_settings(s, p);
		if (text == NULL)
			return fail(MTM_EXIT_CONFIG, "could not read the contents for %s from the primary", files[i].name);
		if (!file_write(path, text_format("%s\n", text), 0600))
			return MTM_EXIT_CONFIG;
		if (strcmp(files[i].name, "pg_hba.conf") == 0 && includes_copy(s, p) != MTM_EXIT_OK)
			return MTM_EXIT_CONFIG;
		if (!s->interim_conf)
			progress("%s: created from the primary's configuration", path);
	}
	return MTM_EXIT_OK;
}

/* ---- settings that are in none of the primary's files ---- */

static bool
inherit_command_line(const struct standby *s, const struct primary *p)
{
	PGresult   *result = connection_query(p->conn, "SELECT name, reset_val FROM pg_settings"
										  " WHERE source = 'command line' AND name !~ '^archive_'", 0, NULL, STANDBY_ANSWER_MS);
	bool		ok = PQresultStatus(result) == PGRES_TUPLES_OK;

	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not read the primary's settings: %s", result_error(result, p->conn));
	for (int i = 0; ok && i < PQntuples(result); i++)
	{
		const char *name = PQgetvalue(result, i, 0);
		const char *value = PQgetvalue(result, i, 1);

		/* check_certificate() deals with a missing certificate or key */
		if (conf_is_one_of(name, places) || conf_is_one_of(name, following) ||
			(names_a_resource(name) && !is_usable_here(name, value) &&
			 strcmp(name, "ssl_cert_file") != 0 && strcmp(name, "ssl_key_file") != 0))
			continue;
		progress("%s: copied from the primary's command line", name);
		ok = copy_set_setting(s, name, value);
	}
	PQclear(result);
	return ok;
}

static bool
adapt_http_address(const struct standby *s, const struct primary *p)
{
	static const char name[] = "multimaster.http_listen_address";
	const char *there = primary_value(p, text_format("SELECT translate(current_setting('%s', true), '\" ', '')", name));
	const char *here = there ? standby_own_addresses(s, p, there) : NULL;

	if (there == NULL || strcmp(here, there) == 0)
		return true;
	progress("%s: %s instead of the primary's %s", name, here, there);
	return copy_set_setting(s, name, here);
}

/*
 * Checks whether the HTTP port is in use, as it is when the source runs on the same machine.  In a
 * standard cluster we then choose another port; otherwise we only warn.
 */
static bool
check_http_port(const struct standby *s, const struct primary *p)
{
	int			port;

	if (!text_to_int(copy_setting(s, "multimaster.http_port"), 1, 65535, &port) || port_error(port) != EADDRINUSE)
		return true;
	if (cluster_is_standard(p->conn) && port_error(standard_http_port(s->port)) == 0)
	{
		progress("multimaster.http_port: %d, because port %d is in use on this machine", standard_http_port(s->port), port);
		return copy_set_setting(s, "multimaster.http_port", text_format("%d", standard_http_port(s->port)));
	}
	warning("port %d, which the new %s needs for its HTTP endpoint, is in use on this machine", port, s->node_host ? "node" : "standby");
	hint("Set multimaster.http_port to a free port on that server with ALTER SYSTEM, and reload it.");
	return true;
}

/*
 * Under "mtm node run", appends this node's own settings to those copied from the source.  The source's
 * values, such as its certificate, may not work on this machine.
 */
static bool
use_own_settings(const struct standby *s)
{
	const char *own = file_read(text_format("%s.run/" NODE_RUN_SETTINGS, s->dir), true);
	const char *copied = text_format("%s/" NODE_RUN_SETTINGS, s->dir);

	return own == NULL || !path_exists(copied) || file_append(copied, own);
}

/*
 * Raises the settings in capacities[] to the primary's running values.  Its files may have been edited
 * since it was started.
 */
static bool
raise_capacities(const struct standby *s, const struct primary *p)
{
	for (const char *const *name = capacities; *name != NULL; name++)
	{
		const char *there = primary_value(p, text_format("SHOW %s", *name));
		const char *here = standby_setting(s, *name);

		if (here == NULL || there == NULL)
			return false;
		if (atoi(here) >= atoi(there))
			continue;
		progress("%s: raised to the primary's value, %s", *name, there);
		if (!copy_set_setting(s, *name, there))
			return false;
	}
	return true;
}

/* ---- replacing an existing Debian configuration of the directory ---- */

static const char *const conf_files[] = {"postgresql.conf", "pg_hba.conf", "pg_ident.conf", "conf.d", NULL};

/*
 * Can the existing configuration run a copy of the primary?  A standby does not start if a setting in
 * capacities[] is lower than on the primary, and a node needs the same preloaded libraries.
 */
static bool
is_enough(const struct standby *s, const struct primary *p)
{
	const char *there = primary_value(p, "SHOW shared_preload_libraries");
	const char *here = standby_setting(s, "shared_preload_libraries");

	if (there == NULL || here == NULL || strcmp(here, there) != 0)
		return false;
	for (const char *const *name = capacities; *name != NULL; name++)
	{
		there = primary_value(p, text_format("SHOW %s", *name));
		here = standby_setting(s, *name);
		if (here == NULL || there == NULL || atoi(here) < atoi(there))
			return false;
	}
	return true;
}

/*
 * Renames the configuration files by adding the suffix s->put_aside, or renames them back if "aside" is
 * false
 */
static bool
move_files(const struct standby *s, bool aside)
{
	const char *more = text_format("%s/conf.d", s->conf);

	if (!aside)
		(void) rmdir(more);
	for (const char *const *name = conf_files; *name != NULL; name++)
	{
		const char *path = text_format("%s/%s", s->conf, *name);
		const char *other = text_format("%s%s", path, s->put_aside);

		if (rename(aside ? path : other, aside ? other : path) != 0 && errno != ENOENT)
		{
			fail(MTM_EXIT_CONFIG, "could not rename %s: %s", aside ? path : other, strerror(errno));
			return false;
		}
	}
	return !aside || mkdir(more, 0755) == 0 || fail(MTM_EXIT_CONFIG, "could not create %s: %s",
													more, strerror(errno)) == MTM_EXIT_OK;
}

enum mtm_exit
standby_renew_configuration(struct standby *s, const struct primary *p)
{
	const char *path = text_format("%s/postgresql.conf", s->conf);
	const char *text;
	enum mtm_exit rc;

	if (strcmp(s->conf, s->dir) == 0 || is_enough(s, p))
		return MTM_EXIT_OK;
	s->put_aside = ".before-mtm";
	for (int i = 2; access(text_format("%s%s", path, s->put_aside), F_OK) == 0; i++)
		s->put_aside = text_format(".before-mtm%d", i);
	progress("%s: its settings are insufficient for a copy of this server; they are kept as *%s", s->conf, s->put_aside);
	if (!move_files(s, true))
		return MTM_EXIT_CONFIG;
	rc = supply_configuration(s, p);
	text = rc == MTM_EXIT_OK ? file_read(path, false) : NULL;
	if (text == NULL)
		return rc == MTM_EXIT_OK ? MTM_EXIT_CONFIG : rc;
	/* The file must be world-readable, because any user can run pg_lsclusters. */
	text = text_format("%sinclude_dir = 'conf.d'\n%s", text, debian_places(s->conf, s->dir));
	return file_write(path, text, 0644) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* ---- access rules ---- */

/*
 * Lets mtm log in to the standby through its Unix socket.  The standby inherits the primary's access
 * rules, which may admit our role only from other machines.  We add a peer rule that maps the server's
 * OS user and root to that role.
 */
static enum mtm_exit
add_local_hba_rule(const struct standby *s)
{
	const char *role = conninfo_option(s->primary, "user");
	const struct passwd *pw = getpwuid(geteuid());

	if (pw == NULL)
		return fail(MTM_EXIT_CONFIG, "user %d has no name on this machine", (int) geteuid());
	role = text_format("\"%s\"", text_double_quotes(role ? role : "postgres", '"'));
	if (!file_prepend(text_format("%s/pg_hba.conf", s->conf),
					  text_format("local  all  %s  peer  map=mtm_standby\n", role)) ||
		!file_prepend(text_format("%s/pg_ident.conf", s->conf),
					  text_format("mtm_standby  \"%s\"  %s\nmtm_standby  root  %s\n", pw->pw_name, role, role)))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

/* ---- the copy's own settings ---- */

/* Writes the settings for following the primary to postgresql.auto.conf, replacing any that were copied */
static bool
write_primary_conninfo(const struct standby *s, const struct primary *p)
{
	const char *path = text_format("%s/postgresql.auto.conf", s->dir);
	const char *text = file_read(path, true);

	text = conf_without(conf_without(text ? text : "", places), following);
	if (s->wal_limit)
		text = conf_without(text, passing);
	text = text_format("%s%s%s%s%s%s%s", text,
					   conf_setting("hot_standby", "on"),
					   conf_setting("primary_conninfo", standby_replication_conninfo(s, p)),
					   conf_setting("primary_slot_name", s->slot ? s->name : ""),
					   conf_setting("restore_command",
									s->archive ? text_format("cp %s/%%f \"%%p\"", text_shell_word(s->archive)) : ""),
					   conf_setting("recovery_target_timeline", "latest"),
					   conf_setting("synchronous_standby_names", ""));
	return file_write(path, text, 0600) && copy_use_certificate(s);
}

/*
 * Neutralizes the settings in recovering[].  Using postgresql.auto.conf also overrides a copied
 * postgresql.conf.
 */
static bool
reset_recovery(const struct standby *s)
{
	for (size_t i = 0; i < sizeof(recovering) / sizeof(recovering[0]); i++)
	{
		const char *value = standby_setting(s, recovering[i][0]);

		/* Keep a recovery_end_command without %r, since it cannot be one that cleans up the archive. */
		if (value != NULL && strcmp(recovering[i][0], "recovery_end_command") == 0 && strstr(value, "%r") == NULL)
			continue;
		if (value == NULL || (strcmp(value, recovering[i][1]) != 0 &&
							  !file_append(text_format("%s/postgresql.auto.conf", s->dir),
										   conf_setting(recovering[i][0], recovering[i][1]))))
			return false;
	}
	return true;
}

/* Turns ssl off if the certificate or key is missing on this machine, because the server would not start */
static bool
check_certificate(const struct standby *s)
{
	if (!copy_lacks_certificate(s))
		return true;
	warning("ssl is off on this server: it has no %s or %s; use \"mtm cert issue --install\" to install a certificate",
			copy_setting(s, "ssl_cert_file"), copy_setting(s, "ssl_key_file"));
	return file_append(text_format("%s/postgresql.auto.conf", s->dir), conf_setting("ssl", "off"));
}

/*
 * Can the server create a Unix socket in this directory?  It does not start unless it can create all its
 * sockets.
 */
static bool
can_have_socket(const char *directory, int port)
{
	struct sockaddr_un address;
	const char *path = text_format("%s/.s.PGSQL.%d", directory, port);
	const char *lock = text_format("%s.lock", path);
	const char *holder;

	if (strlen(path) >= sizeof(address.sun_path) || access(directory, W_OK | X_OK) != 0)
		return false;
	if (!path_exists(lock))
		return true;
	holder = access(lock, R_OK) == 0 ? file_read(lock, true) : NULL;
	return holder != NULL && kill(atoi(holder), 0) != 0;
}

/*
 * Returns the value for unix_socket_directories.  That is DIR.mtm, and for a node also the source's
 * directories, in which local clients will expect its socket.
 */
static const char *
socket_directories(const struct standby *s, const struct primary *p)
{
	/* Skip the directories that are inside the source's data directory or are its DIR.mtm or DIR.run. */
	static const char sql[] =
		"SELECT string_agg(DISTINCT d, ',') FROM string_to_table(current_setting('unix_socket_directories'), ',') entry,"
		" btrim(entry, ' \"') d WHERE d ~ '^/' AND d !~ '[.](mtm|run)$' AND NOT starts_with(d || '/', current_setting('data_directory') || '/')";
	const char *theirs = s->node_host != NULL && !s->interim_conf ? primary_value(p, sql) : NULL;
	char	   *rest = theirs ? text_copy(theirs) : NULL;
	const char *list = s->side;

	for (const char *directory; (directory = strsep(&rest, ",")) != NULL;)
	{
		if (can_have_socket(directory, s->port))
			list = text_format("%s,%s", list, directory);
		else
			warning("the new node cannot have a socket in %s, as its source does; it has one in %s", directory, s->side);
	}
	return list;
}

/*
 * Returns the server's permanent name.  A new node is only briefly a standby, so the prefix "standby_"
 * of its name is replaced with "mtm_".
 */
static const char *
lasting_name(const struct standby *s)
{
	static const char prefix[] = "standby_";

	return s->node_host != NULL && strncmp(s->name, prefix, strlen(prefix)) == 0 ?
		text_format("mtm_%s", s->name + strlen(prefix)) : s->name;
}

/*
 * Writes the port and listen addresses to postgresql.conf.  If that file was copied from the source,
 * also sets the socket directories, cluster_name and the PID file.  A Debian configuration keeps its own
 * values for those.
 */
static bool
write_places(const struct standby *s, const struct primary *p)
{
	const char *path = text_format("%s/postgresql.conf", s->conf);
	const char *port = text_format("%d", s->port);
	const char *text = file_read(path, false);
	const char *lines = text_format("%s%s", conf_setting("port", port), conf_setting("listen_addresses", s->listen));
	const char *had;

	if (text == NULL)
		return false;

	/*
	 * external_pid_file cannot be unset once the copied file has set it, because an empty value causes
	 * an error at every start.  So we point it to a file of our own.
	 */
	if (strcmp(s->conf, s->dir) == 0)
		lines = text_format("%s%s%s%s", lines, conf_setting("unix_socket_directories", socket_directories(s, p)),
							conf_setting("cluster_name", lasting_name(s)),
							conf_setting("external_pid_file", text_format("%s/server.pid", s->side)));
	else
	{
		had = standby_setting(s, "port");
		if (had != NULL && strcmp(had, port) == 0)
		{
			had = standby_setting(s, "listen_addresses");
			if (had != NULL && strcmp(had, s->listen) == 0)
				return true;
		}
	}
	return conf_rewrite(path, conf_with_block(text, lines));
}

/*
 * Makes sure that the server uses its own data directory and access rules, whatever the copied
 * configuration says
 */
static enum mtm_exit
check_files(const struct standby *s)
{
	static const struct
	{
		const char *name;
		const char *file;
	}			files[] = {{"hba_file", "pg_hba.conf"}, {"ident_file", "pg_ident.conf"}};
	const char *path = text_format("%s/postgresql.conf", s->conf);
	const char *used = standby_setting(s, "data_directory");

	if (used == NULL)
		return MTM_EXIT_CONFIG;
	if (strcmp(used, s->dir) != 0)
	{
		fail(MTM_EXIT_CONFIG, "the copied configuration sets data_directory to a different directory: %s", used);
		hint("Remove data_directory from the primary's postgresql.conf.");
		return MTM_EXIT_CONFIG;
	}
	for (size_t i = 0; strcmp(s->conf, s->dir) == 0 && i < sizeof(files) / sizeof(files[0]); i++)
	{
		const char *own = text_format("%s/%s", s->dir, files[i].file);

		used = standby_setting(s, files[i].name);
		if (used == NULL || (strcmp(used, own) != 0 && !file_append(path, conf_setting(files[i].name, own))))
			return MTM_EXIT_CONFIG;
	}
	return MTM_EXIT_OK;
}

/*
 * Makes the server refuse applications while it is a standby, by adding a line to the copied node file.
 * The server's first start renames that file to copied_from, unless one exists already.  copied_from is
 * removed when the node has joined.
 */
static bool
mark_as_future_node(const struct standby *s)
{
	const char *path = text_format("%s/pg_multimaster/copied_from", s->dir);

	return file_append(path_exists(path) ? path : text_format("%s/pg_multimaster/node", s->dir), "future_node = on\n");
}

enum mtm_exit
standby_configure(const struct standby *s, const struct primary *p)
{
	enum mtm_exit rc = supply_configuration(s, p);

	/* node_host alone does not identify a future node: a former node that rejoins as a standby has one too. */
	if (rc == MTM_EXIT_OK && s->node_host != NULL && (s->label != NULL || s->interim_conf) && !mark_as_future_node(s))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && s->label != NULL && (strcmp(s->conf, s->dir) == 0 || s->put_aside != NULL) &&
		(!inherit_command_line(s, p) || !adapt_http_address(s, p) || !use_own_settings(s)))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK)
		rc = add_local_hba_rule(s);
	if (rc == MTM_EXIT_OK && (!write_primary_conninfo(s, p) || !write_places(s, p) || !reset_recovery(s) || !archive_detach(s) ||
							  !raise_capacities(s, p) || !file_write(text_format("%s/standby.signal", s->dir), "", 0600)))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK)
		rc = check_files(s);
	if (rc == MTM_EXIT_OK && !s->interim_conf && !check_http_port(s, p))
		rc = MTM_EXIT_CONFIG;
	return rc == MTM_EXIT_OK && !check_certificate(s) ? MTM_EXIT_CONFIG : rc;
}

/*
 * Returns the text of a pg_hba.conf without the entry that add_local_hba_rule() adds.  Such entries for
 * other roles, inherited from the source, are removed too.
 */
const char *
hba_without_our_login(const char *text)
{
	struct text_buffer rest = {0};

	for (size_t len, next; *text != '\0'; text += next)
	{
		next = text_line(text, &len);
		if (fnmatch("local  all  \"*\"  peer  map=mtm_standby", text_format("%.*s", (int) len, text), 0) != 0)
			text_add(&rest, text, next);
	}
	return rest.len > 0 ? rest.data : "";
}

bool
standby_unconfigure(const struct standby *s)
{
	static const char *const upstream[] = {"primary_conninfo", "primary_slot_name", NULL};
	const char *settings_path = text_format("%s/postgresql.auto.conf", s->dir);
	const char *rules_path = text_format("%s/pg_hba.conf", s->conf);
	const char *settings = file_read(settings_path, false);
	const char *rules = file_read(rules_path, false);
	struct server_state state;

	if (settings == NULL || rules == NULL || !conf_rewrite(settings_path, conf_without(settings, upstream)) ||
		!conf_rewrite(rules_path, hba_without_our_login(hba_without(s, rules))))
		return false;
	server_inspect(s->dir, &state);
	if (state.postmaster != 0)
		kill(state.postmaster, SIGHUP);
	return true;
}

/* ---- starting the server at boot ---- */

/* Writes a systemd unit for a server that postgresql-common does not manage, and prints how to install it */
enum mtm_exit
standby_offer_unit(const struct standby *s)
{
	const struct passwd *pw = getpwuid(geteuid());
	const char *unit = text_format("%s.service", lasting_name(s));
	const char *path = text_format("%s/%s", s->side, unit);
	const char *text = text_format("[Unit]\n"
								   "Description=PostgreSQL server in %s\n"
								   "After=network-online.target\n"
								   "Wants=network-online.target\n"
								   "RequiresMountsFor=\"%s\"\n"
								   "\n"
								   "[Service]\n"
								   "Type=forking\n"
								   "User=%s\n"
								   "ExecStart=\"%s/pg_ctl\" start -s -w -t 86400 -D \"%s\" -l \"%s\"\n"
								   "ExecStop=\"%s/pg_ctl\" stop -s -w -t 86400 -m fast -D \"%s\"\n"
								   "ExecReload=\"%s/pg_ctl\" reload -s -D \"%s\"\n"
								   "PIDFile=%s/postmaster.pid\n"
								   "TimeoutSec=infinity\n"
								   "OOMScoreAdjust=-900\n"
								   "Environment=PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj\n"
								   "\n"
								   "[Install]\n"
								   "WantedBy=multi-user.target\n",
								   s->dir, s->dir, pw ? pw->pw_name : "postgres", s->pgbin, s->dir, standby_log(s),
								   s->pgbin, s->dir, s->pgbin, s->dir, s->dir);

	/*
	 * Skip this for a Debian server, if the unit exists, or under "mtm node run", which starts the
	 * server itself.
	 */
	if (strcmp(s->conf, s->dir) != 0 || access(path, F_OK) == 0 || path_exists(text_format("%s.run", s->dir)))
		return MTM_EXIT_OK;
	if (!file_write(path, text, 0644))
		return MTM_EXIT_CONFIG;
	progress("to start the server at boot, run as root: cp %s /etc/systemd/system/ && systemctl enable %s",
			 text_shell_word(path), unit);
	return MTM_EXIT_OK;
}

enum mtm_exit
standby_register(struct standby *s, const struct primary *p)
{
	const char *why = NULL;
	const char *name;
	struct debian_server d;
	enum mtm_exit rc;

	if (strcmp(s->conf, s->dir) != 0)
	{
		progress("%s uses the configuration in %s", s->dir, s->conf);
		return MTM_EXIT_OK;
	}
	name = strncmp(p->config_file, "/etc/postgresql/", 16) == 0 ?
		debian_free_name(s->dir, s->pgbin, p->version_num / 10000, s->port, &why) : NULL;
	if (why != NULL)
		progress("pg_lsclusters will not list this server: %s", why);
	if (name == NULL)
		return standby_offer_unit(s);
	rc = debian_adopt(s->dir, s->side, name, p->version_num / 10000, s->port, &d);
	if (rc != MTM_EXIT_OK)
		return rc;
	s->debian = text_format("%s/%s", d.version, d.name);
	s->conf = d.conf;
	s->log = d.log;
	/* pg_createcluster moves pg_hba.conf to /etc, but not the files that it includes. */
	if (includes_copy(s, p) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	progress("%s is registered with postgresql-common as %s %s: its configuration is in %s, and it starts at boot",
			 s->dir, d.version, d.name,
			 d.conf);
	return MTM_EXIT_OK;
}

bool
standby_unregister(const struct standby *s)
{
	const char *slash = s->debian ? strchr(s->debian, '/') : NULL;
	struct debian_server d = {.conf = s->conf,.log = s->log};

	if (s->put_aside != NULL)
		return move_files(s, false);
	/* There is nothing to do if we never registered the server, or if it has already been unregistered. */
	if (slash == NULL || strcmp(s->conf, s->dir) == 0)
		return true;
	d.version = text_format("%.*s", (int) (slash - s->debian), s->debian);
	d.name = slash + 1;
	return debian_forget(&d);
}
