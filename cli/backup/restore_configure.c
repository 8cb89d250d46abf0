/*-------------------------------------------------------------------------
 *
 * restore_configure.c
 *		The configuration of a restored server: the backup's, except for what belongs to the machine.
 *
 *-------------------------------------------------------------------------
 */
#include "restore.h"

#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "../server/server_sql.h"
#include "../server/standard.h"
#include "../standby/archive.h"
#include "../status/wal_consumers.h"

#define AUTO_CONF	"postgresql.auto.conf"
#define ISOLATION_BEGIN "# BEGIN mtm restore\n"
#define ISOLATION_END	"# END mtm restore\n"

/* With their contents for a backup that lacks them */
static const char *const files[][2] = {
	{"postgresql.conf", "shared_preload_libraries = 'multimaster'\nmax_worker_processes = 32\nmax_prepared_transactions = 100\n"
	"archive_mode = on\narchive_command = '" BACKUP_COMMAND "%p'\n"},
	{"pg_hba.conf", "local all all peer\nhost all all samehost scram-sha-256\n"}, {"pg_ident.conf", ""}, {NULL, NULL}
};

static const char *const obsolete[] = {
	"data_directory", "config_file", "hba_file", "ident_file", "external_pid_file", "cluster_name", "synchronous_standby_names",
	"restore_command",
	"recovery_target", "recovery_target_lsn", "recovery_target_name", "recovery_target_time", "recovery_target_xid", NULL
};

/* Without hot_standby, recovery does not stop where the node raised a setting such as max_connections. */
static const char isolation[] =
"listen_addresses = ''\nunix_socket_permissions = 0700\nmultimaster.http_port = 0\nssl = off\narchive_mode = off\nhot_standby = off\n"
"max_logical_replication_workers = 0\ncron.database_name = 'template1'\ntimescaledb.max_background_workers = 0\n"
"logging_collector = off\nlog_destination = stderr\nlc_messages = 'C'\nsynchronous_standby_names = ''\narchive_cleanup_command = ''\n"
"recovery_end_command = ''\nrecovery_min_apply_delay = 0\nrecovery_target_action = promote\nrecovery_target_timeline = current\n";

/*
 * The restore_command.  PostgreSQL takes any exit code up to 125 for the end of the archive.  It also replays
 * CREATE TABLESPACE at the original location, where it would overwrite the files of a node on this machine.
 */
static const char fetch_script[] =
"pgbackrest $source --pg1-path=\"$PWD\" --no-archive-async archive-get \"$1\" \"$2\" || exit $(($? == 1 ? 1 : 126))\n"
"wal=${0%/*}/$1; ln -sf \"$PWD/$2\" \"$wal\" || exit 126; trap 'rm \"$wal\"' EXIT\n"
"dump() { LC_ALL=C TZ=UTC \"$pgbin/pg_waldump\" -r Tablespace \"$@\" \"$wal\" 2> /dev/null | sed 's/.*desc: //'; }\n"
"[ -n \"$(dump)\" ] || exit 0\n"
"dump -r Transaction | awk -v t=\"${target:-9999-}\" '$1 == \"COMMIT\" && ($2 \" \" $3) > t { exit } $1 == \"CREATE\"' |"
" while read -r _ oid path; do\n"
"  path=${path#?}; path=${path%?}\n"
"  [ \"$(readlink pg_tblspc/$oid)\" = \"$path\" ] || { mkdir -p \"$path\" && [ -z \"$(ls \"$path\" | grep ^PG_)\" ]; } ||\n"
"    { echo \"a tablespace was created after the backup, and needs the unused directory $path;"
" provide it, or use another machine\"; exit 126; }\n"
"done\n";

static const char *
without_isolation(const char *text)
{
	const char *begin = strstr(text, ISOLATION_BEGIN);
	const char *end = begin ? strstr(begin, ISOLATION_END) : NULL;

	return begin ? text_format("%.*s%s", (int) (begin - text), text, end ? end + strlen(ISOLATION_END) : "") : text;
}

/* Copies the files that "to" lacks.  The exit code of "cp -n" depends on its version. */
static void
supply_files(const char *from, const char *to)
{
	const char *argv[] = {"cp", "-RLn", text_format("%s/.", from), to, NULL};
	const char *output;

	(void) process_capture(argv, &output);
}

/* Gives the data directory a complete configuration that does not refer to the former one */
static bool
gather_files(const struct restore *r)
{
	const char *conf = IN_DATA(r, "postgresql.conf");
	const char *saved = IN_DATA(r, SAVED_CONFIGURATION);
	const char *directory;
	struct debian_server d;

	/* The original may depend on included files or a command line that are gone. */
	if (path_exists(conf) && path_exists(saved) && *copy_setting(&r->s, "shared_preload_libraries") == '\0' &&
		!path_move(conf, path_for_backup(conf)))
		return false;
	supply_files((!path_exists(saved) || NOTED(r, "snapshot")) && debian_find(r->s.dir, &d) ? d.conf : saved, r->s.dir);
	for (int i = 0; files[i][0] != NULL; i++)
	{
		if (path_exists(IN_DATA(r, files[i][0])))
			continue;
		if (!file_write(IN_DATA(r, files[i][0]), files[i][1], 0600))
			return false;
		warning("the backup has no %s; review the minimal one that replaces it", files[i][0]);
	}
	if (!copy_edit_file(conf, obsolete, ""))
		return false;
	directory = copy_setting(&r->s, "data_directory");
	if (*directory == '\0' || strcmp(directory, r->s.dir) == 0)
		return true;
	complain(text_format("%s includes a file that sets data_directory", conf), "Remove that include.");
	return false;
}

/* How recovery gets its WAL, and where it stops.  NULL: an error was printed. */
static const char *
recovery_settings(const struct restore *r)
{
	const char *target = NOTED(r, "target") ? NOTED(r, "target") : "";

	/* A snapshot has all its WAL.  The signal file makes the extension give up the node's identity. */
	if (NOTED(r, "snapshot"))
		return file_write(IN_DATA(r, "recovery.signal"), "", 0600) ? conf_setting("restore_command", "exit 1") : NULL;
	if (!file_write(IN_WORK(r, "fetch"),
					text_format("source='%s' target='%s' pgbin=%s\n%s", NOTED(r, "source"), target, text_shell_word(r->s.pgbin), fetch_script), 0600))
		return NULL;
	/* Stored data: the plan of an earlier release may have a time but no LSN. */
	return text_format("restore_command = 'sh ''%s'' %%f %%p'\n%s", IN_WORK(r, "fetch"),
					   NOTED(r, "lsn") ? text_format("recovery_target_lsn = '%s'\nrecovery_target_inclusive = off\n", NOTED(r, "lsn")) :
					   conf_setting("recovery_target_time", target));
}

bool
restore_isolate(struct restore *r)
{
	const char *auto_conf = IN_DATA(r, AUTO_CONF);
	const char *settings;
	const char *text;

	if (!copy_edit_file(auto_conf, obsolete, "") || !path_remove(IN_DATA(r, BACKUP_RECORD)) || !gather_files(r))
		return false;
	/* The isolation is a block at the end, so that restore_adapt() keeps what "mtm config set --dir" has changed meanwhile. */
	if ((text = file_read(auto_conf, false)) == NULL || !conf_rewrite(auto_conf, NOTED(r, "snapshot") ? archive_override(without_isolation(text), NULL) : without_isolation(text)))
		return false;
	if (!file_write(IN_WORK(r, "hba"), "local all all trust\n", 0600) || (settings = recovery_settings(r)) == NULL)
		return false;
	return file_append(auto_conf,
					   text_format(ISOLATION_BEGIN "%s%s%s%sunix_socket_directories = '\"%s\"'\nhba_file = '%s'\n" ISOLATION_END, isolation, settings,
								   r->scratch ? "shared_buffers = 128MB\nhuge_pages = off\n" : "",
								   r->s.port != 0 ? text_format("port = %d\n", r->s.port) : "", r->s.side, IN_WORK(r, "hba")));
}

static bool
adapt_tls(const struct restore *r)
{
	if (r->s.ca != NULL && copy_lacks_file(&r->s, "ssl_ca_file") && !copy_set_setting(&r->s, "ssl_ca_file", r->s.ca))
		return false;
	if (r->s.cert != NULL || !copy_lacks_certificate(&r->s))
		return copy_use_certificate(&r->s);
	complain("the node used TLS, but its certificate or key is not on this machine",
			 "Specify --cert and --key; \"mtm cert issue\" creates them.");
	return false;
}

/* Hands the server to Debian's tools if the node was theirs or the directory is.  Their former files are kept. */
static bool
register_server(struct restore *r)
{
	struct debian_server d;
	bool		known = debian_find(r->s.dir, &d);
	const char *why = NULL;
	const char *name = NULL;

	if (!known && (NOTED(r, "debian") != NULL || strncmp(r->s.dir, "/var/lib/postgresql/", 20) == 0))
		name = debian_free_name(r->s.dir, r->s.pgbin, atoi(NOTED(r, "major")), r->s.port, &why);
	if (why != NULL)
		warning("pg_lsclusters will not list this server: %s", why);
	if (!known && name == NULL)
		return standby_offer_unit(&r->s) == MTM_EXIT_OK;
	if (!known && debian_adopt(r->s.dir, r->s.side, name, atoi(NOTED(r, "major")), r->s.port, &d) != MTM_EXIT_OK)
		return false;
	for (int i = 2; i >= 0; i--)
	{
		const char *from = IN_DATA(r, files[i][0]);
		const char *to = text_format("%s/%s", d.conf, files[i][0]);
		const bool	is_main = i == 0;

		if (!path_exists(from))
			continue;
		if (!file_back_up(to, to) || !file_copy(from, to, is_main ? 0644 : 0640))
			return false;
		if ((is_main && !file_append(to, debian_places(d.conf, r->s.dir))) || !path_remove(from))
			return false;
	}
	supply_files(IN_DATA(r, SAVED_CONFIGURATION), d.conf);
	standby_find_configuration(&r->s);
	progress("the server is registered with postgresql-common as %s %s", d.version, d.name);
	return true;
}

static bool
adapt_addresses(const struct restore *r)
{
	static const char *const portable[] = {"", "*", "0.0.0.0", "localhost", "127.0.0.1", NULL};
	const char *listen = conf_is_one_of(r->s.node_host, portable) ? r->s.node_host : text_format("localhost,%s", r->s.node_host);
	const char *sockets = text_format("\"%s\"", r->s.side);

	listen = option_text(r->inv, OPT_LISTEN, strcmp(copy_setting(&r->s, "listen_addresses"), "*") == 0 ? "*" : listen);
	if (strstr(copy_setting(&r->s, "unix_socket_directories"), "/run/postgresql") != NULL && access("/var/run/postgresql", W_OK) == 0)
		sockets = "/var/run/postgresql";
	if (!copy_set_setting(&r->s, "port", text_format("%d", r->s.port)) || !copy_set_setting(&r->s, "listen_addresses", listen) ||
		!copy_set_setting(&r->s, "unix_socket_directories", sockets))
		return false;
	if (!conf_is_one_of(copy_setting(&r->s, "multimaster.http_listen_address"), portable) &&
		!copy_set_setting(&r->s, "multimaster.http_listen_address", listen))
		return false;
	if (port_error(atoi(copy_setting(&r->s, "multimaster.http_port"))) != 0)
		return copy_set_setting(&r->s, "multimaster.http_port", text_format("%d", standard_http_port(r->s.port)));
	return true;
}

/* The nodes' block stays ahead of the rules of "mtm config hba", which do not know this machine */
static bool
admit_nodes(const struct restore *r)
{
	const char *login = NOTED(r, "login");
	const char *rule = text_format("%s  all  \"%s\"", sslmode_requires_tls(conninfo_option(login, "sslmode")) ? "hostssl" : "host   ",
								   conninfo_option(login, "user"));
	const char *network = option_text(r->inv, OPT_NODES_FROM, NULL);
	const char *lines = text_format("%s  samehost  scram-sha-256\n%s", rule, network ? text_format("%s  %s  scram-sha-256\n", rule, network) : "");
	const char *path = text_format("%s/pg_hba.conf", r->s.conf);
	const char *text = file_read(path, false);

	return text != NULL && conf_rewrite(path, hba_text_admit(text, lines));
}

bool
restore_end_isolation(const struct standby *s)
{
	const char *path = text_format("%s/" AUTO_CONF, s->dir);
	const char *text = file_read(path, false);

	return text != NULL && conf_rewrite(path, without_isolation(text)) && path_remove(text_format("%s/restore", s->side));
}

bool
restore_adapt(struct restore *r)
{
	/* Stored data: a restore that release 1.8 began has saved the file before the isolation. */
	const char *saved = IN_WORK(r, AUTO_CONF);
	const char *text = file_read(path_exists(saved) ? saved : IN_DATA(r, AUTO_CONF), false);

	if (text == NULL || !conf_rewrite(IN_DATA(r, AUTO_CONF), without_isolation(text)) || !path_remove(saved))
		return false;
	if (r->s.port == 0)
		r->s.port = atoi(copy_setting(&r->s, "port"));
	if (port_error(r->s.port) != 0)
	{
		complain(text_format("port %d is in use on this machine", r->s.port), "Stop the server that uses it, or specify --port.");
		return false;
	}
	if (*copy_setting(&r->s, "log_directory") == '/' && copy_lacks_file(&r->s, "log_directory") && !copy_set_setting(&r->s, "log_directory", "log"))
		return false;
	return adapt_addresses(r) && admit_nodes(r) && adapt_tls(r) && copy_fit_memory(&r->s) && register_server(r);
}
