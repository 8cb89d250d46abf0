/*-------------------------------------------------------------------------
 *
 * restore.c
 *		mtm backup restore: from a repository to a cluster of one node, or to a scratch server.
 *
 * The server recovers in isolation: it has only a private socket, and neither archives nor runs
 * jobs or subscriptions.  A scratch server stays that way.  Any other is then adapted to this machine.
 * The plan and each finished step are recorded in DIR.mtm/restore, so the command can be repeated.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <libgen.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/confirm.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../cluster/cluster_create.h"
#include "../rebuild/node_rebuild.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/debian.h"
#include "../server/node_status.h"
#include "../server/server_processes.h"
#include "../server/standard.h"
#include "../standby/standby_options.h"
#include "../status/wal_consumers.h"
#include "find.h"

#define POLL_MS		100
#define REPORT_MS	5000
#define LONG_S		3600		/* for a checkpoint, or a scan of all tables */
#define AUTO_CONF	"postgresql.auto.conf"
#define IN_DATA(r, name)	text_format("%s/%s", (r)->s.dir, name)
#define IN_WORK(r, name)	text_format("%s/restore/%s", (r)->s.side, name)
#define NOTED(r, key)		text_line_value((r)->record, key)

struct restore
{
	const struct invocation *inv;
	struct standby s;
	bool		scratch;
	const char *record;			/* lines of "key = value" */
};

/* ---- the plan, which changes nothing ---- */

/* Refuses if one of these tab-separated connection strings may lead to a writable node of that cluster */
static enum mtm_exit
check_gone(const struct restore *r, const char *cluster, const char *members)
{
	static struct text_list silent; /* many stanzas list the same members */
	char	   *rest = r->scratch || option_overrides(r->inv, OPT_BESIDE_CLUSTER) ? NULL : text_copy(members);

	for (const char *member; (member = strsep(&rest, "\t")) != NULL && *member != '\0';)
	{
		const char *error;
		PGconn	   *conn;
		bool		alive;

		if (text_list_has(&silent, conninfo_without_secrets(member)))
			continue;
		alive = member_may_accept_writes(member, cluster, &conn, &error);
		if (conn == NULL)
			text_list_add(&silent, conninfo_without_secrets(member));
		error = conn ? "the node is running" : error;
		PQfinish(conn);
		if (!alive)
			continue;
		fail(MTM_EXIT_REFUSED, "cluster %s may still accept writes at \"%s\": %s", cluster, conninfo_to_show(member), error);
		hint("Stop all its nodes. To recover only some data, use --scratch; to rehearse a restore, use --allow-online.");
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
}

/* Had a cluster of the same descent replaced this one at the target?  Beside a test restore, the original goes on. */
static bool
is_replaced(const struct candidate *c, const struct candidate *other)
{
	for (; other != NULL && !c->reaches; other = other->next)
	{
		const char *ancestors = other->stanza->ancestors;
		const char *began = strrchr(ancestors, '@');

		if (other != c && began != NULL && c->active <= strtoll(began + 1, NULL, 10) &&
			(succeeded_at(ancestors, c->stanza->cluster) != 0 || strncmp(ancestors, c->stanza->ancestors, strlen(c->stanza->cluster)) == 0))
			return true;
	}
	return false;
}

static const struct candidate *
choose_cluster(const struct search *s)
{
	const struct candidate *chosen = NULL;
	int			n = 0;

	for (const struct candidate *c = s->found; c != NULL; c = c->next)
		if (!is_replaced(c, s->found) && n++ == 0)
			chosen = c;
	if (n == 1)
		return chosen;
	fail(MTM_EXIT_REFUSED, "the repository has several clusters for that time");
	for (const struct candidate *c = s->found; c != NULL; c = c->next)
		hint("Use --cluster %s for backup %s, last commit %s. %s", c->stanza->cluster, c->label, c->last_commit[0] ? c->last_commit : "before it", c->stanza->members);
	return NULL;
}

/* A tablespace keeps its location if that is free.  Returns options for pgBackRest. */
static const char *
place_tablespaces(const struct restore *r, const json_t *tablespaces)
{
	const char *options = "";
	const json_t *t;

	for (size_t i = 0; (t = json_array_get(tablespaces, i)) != NULL; i++)
	{
		const char *path = text_at(t, "destination", NULL);

		if (r->scratch || (path_exists(path) ? !directory_is_empty(path) || access(path, W_OK) != 0 : access(dirname(text_copy(path)), W_OK) != 0))
			path = text_format("%s/tablespace_%lld", r->s.side, number_at(t, "oid", NULL));
		progress("tablespace \"%s\" will be in %s", text_at(t, "name", NULL), path);
		options = text_format("%s --tablespace-map=%lld=%s", options, number_at(t, "oid", NULL), text_shell_word(path));
	}
	return options;
}

/* Does a stanza without a backup before the target go on after the candidate's archive has ended? */
static bool
went_on(struct search *s, const struct candidate *c, const struct stanza *other)
{
	if (c->reaches || c->stanza->newest >= s->seconds || succeeded_at(other->ancestors, c->stanza->cluster) >= s->seconds)
		return false;
	if (other->newest != 0)
		return number_at(json_array_get(other->backups, 0), "timestamp", "stop") >= s->seconds;
	return strcmp(other->name, c->stanza->name) != 0 && last_archived(other, &s->incomplete) > last_archived(c->stanza, &s->incomplete);
}

static enum mtm_exit
make_plan(struct restore *r)
{
	struct search s = {0};
	enum mtm_exit rc = backup_search(r->inv, &s);
	const struct candidate *c = rc == MTM_EXIT_OK ? choose_cluster(&s) : NULL;
	const char *source;
	const json_t *backup;

	if (c == NULL)
		return rc == MTM_EXIT_OK ? MTM_EXIT_REFUSED : rc;
	for (const struct stanza *other = s.stanzas; other != NULL; other = other->next)
	{
		if (succeeded_at(other->ancestors, c->stanza->cluster) == 0 && strcmp(other->cluster, c->stanza->cluster) != 0)
			continue;
		if ((rc = check_gone(r, other->cluster, other->members)) != MTM_EXIT_OK)
			return rc;
		if (went_on(&s, c, other))
		{
			warning("the cluster went on in stanza %s, which has no backup from before that time", other->name);
			s.incomplete = true;
		}
	}
	source = text_format("--stanza=%s --repo=%d", c->stanza->name, c->stanza->repo);
	backup = repository_ask(text_format("%s --set=%s info", source, text_shell_word(c->label)), &(bool) {false});
	backup = json_array_get(json_object_get(json_array_get(backup, 0), "backup"), 0);
	progress("backup %s of stanza %s in repository %d (%lld MB) will be restored into %s", c->label, c->stanza->name, c->stanza->repo,
			 number_at(backup, "info", "size") >> 20, r->s.dir);
	progress("the last commit will be %s%s", c->last_commit[0] ? text_format("that of %s+00", c->last_commit) : "the backup's", c->reaches ? "" : ", where the archive ends");
	r->record = text_format("time = %s\nscratch = %d\ncluster = %s\nmajor = %d\nsource = %s\nset = %s%s\n%s", r->inv->argument[0], r->scratch,
							c->stanza->cluster, c->stanza->version, source, text_shell_word(c->label),
							place_tablespaces(r, json_object_get(backup, "tablespace")), c->reaches ? text_format("target = %s+00\n", s.stamp) : "");
	if ((s.incomplete || c->older || c->uncertain) && !option_overrides(r->inv, OPT_ALLOW_INCOMPLETE))
		return fail(MTM_EXIT_REFUSED, "this may be an older state than you asked for; remove the causes above, or accept it with --allow-incomplete");
	return backup == NULL ? MTM_EXIT_CONFIG : MTM_EXIT_OK;
}

/* ---- the configuration: the backup's, except for what belongs to the machine ---- */

/* With their contents for a backup that lacks them */
static const char *const files[][2] = {
	{"postgresql.conf", "shared_preload_libraries = 'multimaster'\nmax_worker_processes = 32\nmax_prepared_transactions = 100\n"
	"archive_mode = on\narchive_command = '" BACKUP_COMMAND "%p'\n"},
	{"pg_hba.conf", "local all all peer\nhost all all samehost scram-sha-256\n"}, {"pg_ident.conf", ""}, {NULL, NULL}
};

static const char *const obsolete[] = {
	"data_directory", "config_file", "hba_file", "ident_file", "external_pid_file", "cluster_name", "synchronous_standby_names", "restore_command",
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
"dump -r Transaction | awk -v t=\"${target:-9999-}\" '$1 == \"COMMIT\" && ($2 \" \" $3) > t { exit } $1 == \"CREATE\"' | while read -r _ oid path; do\n"
"  path=${path#?}; path=${path%?}\n"
"  [ \"$(readlink pg_tblspc/$oid)\" = \"$path\" ] || { mkdir -p \"$path\" && [ -z \"$(ls \"$path\" | grep ^PG_)\" ]; } ||\n"
"    { echo \"a tablespace was created after the backup, and needs the unused directory $path; provide it, or use another machine\"; exit 126; }\n"
"done\n";

/* Removes settings from a file, and adds text around the rest */
static bool
edit(const char *path, const char *const *names, const char *before, const char *after)
{
	const char *text = file_read(path, false);

	return text != NULL && conf_rewrite(path, text_format("%s%s%s", strstr(text, before) ? "" : before, conf_without(text, names), after));
}

static bool
set(const struct restore *r, const char *name, const char *value)
{
	const char *names[] = {name, NULL};

	return edit(IN_DATA(r, AUTO_CONF), names, "", "") && edit(text_format("%s/postgresql.conf", r->s.conf), names, "", conf_setting(name, value));
}

/* "" if the configuration is invalid, which the server will explain when it is started */
static const char *
get(const struct restore *r, const char *name)
{
	const char *output;

	return process_capture((const char *[]) {text_format("%s/postgres", r->s.pgbin), "-D", r->s.conf, "-C", name, NULL}, &output) == 0 ? conf_answer(output) : "";
}

/* Does the setting name a file that this machine lacks? */
static bool
is_missing(const struct restore *r, const char *name)
{
	const char *path = get(r, name);

	return access(path[0] == '/' ? path : IN_DATA(r, path), R_OK) != 0;
}

/* Copies the files that "to" lacks.  The exit code of "cp -n" depends on its version. */
static void
supply(const char *from, const char *to)
{
	(void) process_capture((const char *[]) {"cp", "-RLn", text_format("%s/.", from), to, NULL}, &(const char *) {NULL});
}

static bool
isolate(struct restore *r)
{
	const char *conf = IN_DATA(r, "postgresql.conf");
	const char *saved = IN_DATA(r, SAVED_CONFIGURATION);
	const char *target = NOTED(r, "target") ? NOTED(r, "target") : "";
	struct debian_server d;
	bool		ok = edit(IN_DATA(r, AUTO_CONF), obsolete, "", "") && path_remove(IN_DATA(r, BACKUP_RECORD));

	/* The original may depend on included files or a command line that are gone. */
	if (path_exists(conf) && path_exists(saved) && *get(r, "shared_preload_libraries") == '\0')
		ok = ok && path_move(conf, path_for_backup(conf));
	supply(!path_exists(saved) && debian_find(r->s.dir, &d) ? d.conf : saved, r->s.dir);
	for (int i = 0; ok && files[i][0] != NULL; i++)
		if (!path_exists(IN_DATA(r, files[i][0])) && (ok = file_write(IN_DATA(r, files[i][0]), files[i][1], 0600)))
			warning("the backup has no %s; review the minimal one that replaces it", files[i][0]);
	if (!ok || !edit(conf, obsolete, "", "\n"))
		return false;
	if (*get(r, "data_directory") != '\0' && strcmp(get(r, "data_directory"), r->s.dir) != 0)
		return !complain(text_format("%s includes a file that sets data_directory", conf), "Remove that include.");
	return (path_exists(IN_WORK(r, AUTO_CONF)) || file_copy(IN_DATA(r, AUTO_CONF), IN_WORK(r, AUTO_CONF), 0600)) &&
		file_write(IN_WORK(r, "hba"), "local all all trust\n", 0600) &&
		file_write(IN_WORK(r, "fetch"), text_format("source='%s' target='%s' pgbin=%s\n%s", NOTED(r, "source"), target, text_shell_word(r->s.pgbin), fetch_script), 0600) &&
		edit(IN_DATA(r, AUTO_CONF), obsolete, "",
			 text_format("%1$s%2$srecovery_target_time = '%3$s'\nunix_socket_directories = '\"%4$s\"'\nhba_file = '%4$s/restore/hba'\n"
						 "restore_command = 'sh ''%4$s/restore/fetch'' %%f %%p'\n", isolation, r->scratch ? "shared_buffers = 128MB\nhuge_pages = off\n" : "", target, r->s.side));
}

static bool
adapt_tls(const struct restore *r)
{
	if (r->s.ca != NULL && is_missing(r, "ssl_ca_file") && !set(r, "ssl_ca_file", r->s.ca))
		return false;
	if (r->s.cert != NULL)
		return set(r, "ssl", "on") && set(r, "ssl_cert_file", r->s.cert) && set(r, "ssl_key_file", r->s.key);
	return strcmp(get(r, "ssl"), "on") != 0 || (!is_missing(r, "ssl_cert_file") && !is_missing(r, "ssl_key_file")) ||
		!complain("the node used TLS, but its certificate or key is not on this machine", "Specify --cert and --key; \"mtm cert issue\" creates them.");
}

/* Hands the server to Debian's tools if the node was theirs or the directory is.  Their former files are kept. */
static bool
register_server(struct restore *r)
{
	struct debian_server d;
	bool		known = debian_find(r->s.dir, &d);
	const char *why = NULL;
	const char *name = !known && (NOTED(r, "debian") != NULL || strncmp(r->s.dir, "/var/lib/postgresql/", 20) == 0) ?
		debian_free_name(r->s.dir, r->s.pgbin, atoi(NOTED(r, "major")), r->s.port, &why) : NULL;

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

		if (path_exists(from) && !(file_back_up(to, to) && file_copy(from, to, i == 0 ? 0644 : 0640) &&
								   file_append(to, i == 0 ? debian_places(d.conf, r->s.dir) : "") && path_remove(from)))
			return false;
	}
	supply(IN_DATA(r, SAVED_CONFIGURATION), d.conf);
	standby_find_configuration(&r->s);
	progress("the server is registered with postgresql-common as %s %s", d.version, d.name);
	return true;
}

/* The marks keep these rules ahead of those of "mtm config hba", which do not know this machine */
static bool
admit_nodes(const struct restore *r)
{
	const char *login = NOTED(r, "login");
	const char *rule = text_format("%s all \"%s\"", sslmode_requires_tls(conninfo_option(login, "sslmode")) ? "hostssl" : "host",
								   conninfo_option(login, "user"));
	const char *network = option_text(r->inv, OPT_NODES_FROM, NULL);
	const char *block = text_format("# BEGIN mtm restore\n%s samehost scram-sha-256\n%s# END mtm restore\n", rule,
									network ? text_format("%s %s scram-sha-256\n", rule, network) : "");

	return edit(text_format("%s/pg_hba.conf", r->s.conf), obsolete, block, "");
}

static bool
adapt(struct restore *r)
{
	static const char *const portable[] = {"", "*", "0.0.0.0", "localhost", "127.0.0.1", NULL};
	const char *listen = conf_is_one_of(r->s.node_host, portable) ? r->s.node_host : text_format("localhost,%s", r->s.node_host);

	if (path_exists(IN_WORK(r, AUTO_CONF)) && !(file_copy(IN_WORK(r, AUTO_CONF), IN_DATA(r, AUTO_CONF), 0600) && path_remove(IN_WORK(r, AUTO_CONF))))
		return false;
	r->s.port = r->s.port ? r->s.port : atoi(get(r, "port"));
	if (port_error(r->s.port) != 0)
		return !complain(text_format("port %d is in use on this machine", r->s.port), "Stop the server that uses it, or specify --port.");
	listen = option_text(r->inv, OPT_LISTEN, strcmp(get(r, "listen_addresses"), "*") == 0 ? "*" : listen);
	return set(r, "port", text_format("%d", r->s.port)) && set(r, "listen_addresses", listen) &&
		set(r, "unix_socket_directories", strstr(get(r, "unix_socket_directories"), "/run/postgresql") && access("/var/run/postgresql", W_OK) == 0 ?
			"/var/run/postgresql" : text_format("\"%s\"", r->s.side)) &&
		(conf_is_one_of(get(r, "multimaster.http_listen_address"), portable) || set(r, "multimaster.http_listen_address", listen)) &&
		(port_error(atoi(get(r, "multimaster.http_port"))) == 0 || set(r, "multimaster.http_port", text_format("%d", standard_http_port(r->s.port)))) &&
		(*get(r, "log_directory") != '/' || !is_missing(r, "log_directory") || set(r, "log_directory", "log")) &&
		admit_nodes(r) && adapt_tls(r) && register_server(r);
}

/* ---- the steps; those that return false have printed an error ---- */

static bool
note(struct restore *r, const char *key, const char *value)
{
	r->record = text_format("%s = %s\n%s", key, value, r->record);
	return file_write(IN_WORK(r, "record"), r->record, 0600);
}

/* Sleeps briefly, and now and then shows the last line of a log from the marker on */
static void
pause_and_report(const char *log, const char *marker)
{
	static int64_t next;
	const char *line = clock_ms() >= next ? strstr(file_tail(log, 1), marker) : NULL;

	if (line != NULL)
	{
		progress("  %.*s", (int) strcspn(line, ")") + 1, line);
		next = clock_ms() + REPORT_MS;
	}
	sleep_ms(POLL_MS);
}

/* Whatever pgbackrest.conf says, the links and the spool of a node on this machine must stay untouched. */
static bool
copy_files(struct restore *r)
{
	const char *log = IN_WORK(r, "copy.log");
	const char *command = text_format("exec pgbackrest %s --set=%s --pg1-path='%s' --spool-path='%s' --%sdelta --no-link-all --reset-link-map"
									  " --log-level-console=detail restore", NOTED(r, "source"), NOTED(r, "set"), r->s.dir, IN_WORK(r, "spool"),
									  directory_is_empty(r->s.dir) ? "no-" : "");
	int			code = 1;

	progress("copying the backup");
	for (pid_t pid = process_start((const char *[]) {"/bin/sh", "-c", command, NULL}, log); pid > 0 && !process_ended(pid, &code);)
		pause_and_report(log, "restore file");
	if (code != 0)
		return !fail(MTM_EXIT_CONFIG, "could not copy the backup:\n%s", file_tail(log, 5));
	return (path_exists(IN_DATA(r, "postgresql.conf")) || note(r, "debian", "yes")) && note(r, "copied", "yes");
}

static bool
replay_wal(const struct restore *r)
{
	progress("replaying the WAL; the server's log is %s", r->s.log);
	if (standby_start(&r->s, NULL, LONG_S) != MTM_EXIT_OK)
		return false;
	while (strncmp(pid_file_line(r->s.dir, STATUS_LINE), "ready", 5) != 0)
	{
		struct text_block *mark = text_mark();

		if (!server_may_run(r->s.dir))
			return !fail(MTM_EXIT_CONFIG, "recovery failed:\n%s", file_tail(r->s.log, 12));
		pause_and_report(r->s.log, "restored log file");
		text_release(mark);
	}
	return true;
}

/*
 * Notes how the new node will be reached.  It keeps the old nodes' TLS options, and also their role and
 * password if that is still valid.  Otherwise it gets the default role, so that no person's password changes.
 */
static enum mtm_exit
prepare_login(struct restore *r, const struct server *home, const char *members)
{
	static const char *const replaced[] = {"host", "hostaddr", "port", "user", "password", "passfile", "service", "sslcert", "sslkey", "sslpassword", NULL};
	const char *old = text_format("%.*s", (int) strcspn(members, "\t"), members);
	const char *role = conninfo_option(old, "user");
	const char *password = conninfo_option(old, "password");
	enum mtm_exit rc = MTM_EXIT_OK;

	if (role == NULL || !is_scram_of(server_value(home, text_format("SELECT rolpassword FROM pg_authid WHERE rolname = %s", server_literal(home, role))), password))
	{
		role = "mtmuser";
		rc = (password = make_password()) == NULL ? fail(MTM_EXIT_INTERNAL, "could not get random bytes") :
			run_statements(home, text_format("SET password_encryption = 'scram-sha-256'; %s ROLE mtmuser SUPERUSER LOGIN VALID UNTIL 'infinity' PASSWORD '%s'",
											 server_value(home, "SELECT to_regrole('mtmuser')") ? "ALTER" : "CREATE", password));
	}
	if (rc != MTM_EXIT_OK)
		return rc;
	return file_write(IN_WORK(r, "password"), password, 0600) &&
		note(r, "login", text_format("%s dbname=%s user=%s", conninfo_omit(old, replaced), conninfo_value(PQdb(home->conn)), conninfo_value(role))) ?
		MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* The node file has the members of the time when the node joined, and mtm.standby_state those of the target, without passwords */
static enum mtm_exit
examine_members(struct restore *r, const struct server *home, const char *identity)
{
	const char *members = recorded_conninfos(identity, 0);
	const char *latest = standby_state(home->conn, "members");
	enum mtm_exit rc;

	if (text_line_value(identity, "mode") != NULL)
	{
		if (!note(r, "eventual", "yes"))
			return MTM_EXIT_CONFIG;
		members = server_value(home, "SELECT string_agg(conninfo, E'\\t') FROM mtm.members WHERE state = 'active'");
	}
	if (members == NULL)
		return fail(MTM_EXIT_CONFIG, "the restored server has no record of its cluster's members");
	rc = check_gone(r, NOTED(r, "cluster"), members);
	for (int id = 1; id <= MAX_NODE_ID && rc == MTM_EXIT_OK; id++)
	{
		const char *member = text_line_value(latest, text_format("%d", id));

		if (member != NULL)
			rc = check_gone(r, NOTED(r, "cluster"), conninfo_without_secrets(member));
	}
	return rc == MTM_EXIT_OK ? prepare_login(r, home, members) : rc;
}

/* Continues on the recovered server, while it is still isolated */
static enum mtm_exit
examine(struct restore *r)
{
	const char *identity = file_read(IN_DATA(r, "pg_multimaster/copied_from"), false);
	const char *database = text_line_value(identity, "database");
	const char *error = "it is not the copy of a node";
	struct server home = {NULL, "the restored server"};
	enum mtm_exit rc = MTM_EXIT_OK;

	if (database != NULL)
		home.conn = connection_open(text_format("host='%s' port=%s dbname=%s", r->s.side, pid_file_line(r->s.dir, PORT_LINE), conninfo_value(database)), STANDBY_ANSWER_MS, &error);
	if (home.conn == NULL)
		return fail(MTM_EXIT_CONNECT, "could not connect to the restored server (PGUSER names the superuser): %s", error);
	if (r->scratch)
		printf("The scratch server is ready. Run these commands as its owner, with a connection string of the live cluster as NODE.\n"
			   "To copy the rows of a table into an empty one:\n  psql -X %1$s -d DATABASE -c 'COPY (TABLE NAME) TO STDOUT' | psql -X -d NODE -c 'COPY NAME FROM STDIN'\n"
			   "To bring back a dropped table:\n  pg_dump %1$s -d DATABASE -t NAME | psql -X -1 -v ON_ERROR_STOP=1 -d NODE\n"
			   "To bring back a dropped database:\n  pg_dump %1$s -d DATABASE --create | psql -X -v ON_ERROR_STOP=1 -d NODE\n"
			   "To remove the scratch server:\n  %2$s/pg_ctl -D %3$s stop && rm -r %3$s %3$s.mtm\n",
			   text_format("-h %s -p %s -U %s", text_command_word(r->s.side), PQport(home.conn), text_command_word(PQuser(home.conn))),
			   text_command_word(r->s.pgbin), text_command_word(r->s.dir));
	else
		rc = examine_members(r, &home, identity);
	PQfinish(home.conn);
	return rc;
}

/* Replaces home->conn with a new session at the node's address */
static enum mtm_exit
reconnect(const struct restore *r, const char *login, struct server *home)
{
	const char *error;

	PQfinish(home->conn);
	home->conn = connection_open(login, STANDBY_ANSWER_MS, &error);
	if (home->conn != NULL && server_is_local(home->conn, r->s.dir))
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_CONNECT, "could not reach the restored server at %s; check --host, --cert and --ca: %s",
				r->s.node_host, home->conn ? "that is another server" : error);
}

/* The configuration files are as old as the backup; later changes by "mtm config" came through the WAL */
static enum mtm_exit
update_settings(const struct restore *r, const char *login, struct server *home)
{
	if (path_exists(IN_DATA(r, "pg_multimaster/node")))
		return MTM_EXIT_OK;
	if (successor_prepare(home) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	standby_apply_settings(home->conn);
	if (!settings_need_restart(home))
		return MTM_EXIT_OK;
	progress("restarting the server with the settings of that time");
	if (standby_stop(&r->s, LONG_S) != MTM_EXIT_OK || standby_start(&r->s, NULL, LONG_S) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	return reconnect(r, login, home);
}

static enum mtm_exit
create_synchronous(const struct restore *r, const char *login, struct server *home)
{
	const char *argv[] = {
		"mtm", "cluster", "create", text_format("node1=%s", login), "--yes", "--role", conninfo_option(login, "user"),
		"--password-file", IN_WORK(r, "password"), NULL
	};

	/* that command terminates other sessions */
	PQfinish(home->conn);
	home->conn = NULL;
	return command_main(command_root, option_defs, sizeof(argv) / sizeof(argv[0]) - 1, (char **) argv);
}

static enum mtm_exit
create_cluster(struct restore *r)
{
	const char *password = file_read(IN_WORK(r, "password"), false);
	const char *login = text_format("%s host=%s port=%s", NOTED(r, "login"), conninfo_value(r->s.node_host),
									pid_file_line(r->s.dir, PORT_LINE));
	const char *link;
	struct server home = {NULL, "the restored server"};
	enum mtm_exit rc;

	if (password == NULL)
		return MTM_EXIT_CONFIG;
	if (r->s.ca != NULL)
		login = text_format("%s sslrootcert=%s", login, conninfo_value(r->s.ca));
	link = text_format("%s password=%s", login, conninfo_value(password));
	rc = reconnect(r, link, &home);
	if (rc == MTM_EXIT_OK)
		rc = update_settings(r, link, &home);

	/* only now, so that the restarted server does not inherit it */
	setenv("PGPASSWORD", password, 1);
	if (rc == MTM_EXIT_OK)
		rc = NOTED(r, "eventual") ? successor_create_asynchronous(&home, link) : create_synchronous(r, login, &home);
	if (rc == MTM_EXIT_OK)
		rc = reconnect(r, link, &home);
	if (rc == MTM_EXIT_OK)
		rc = successor_finish(&home);
	PQfinish(home.conn);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress("the cluster is restored and accepts writes; its first backup starts in the background");
	return note(r, "done", "yes") && path_remove(IN_WORK(r, "password")) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

static enum mtm_exit
run_steps(struct restore *r)
{
	enum mtm_exit rc;

	if (!directory_make(IN_WORK(r, "")) || !file_write(IN_WORK(r, "record"), r->record, 0600) || (NOTED(r, "copied") == NULL && !copy_files(r)))
		return MTM_EXIT_CONFIG;
	r->s.conf = NOTED(r, "login") ? r->s.conf : r->s.dir;
	if (NOTED(r, "isolated") == NULL && !(isolate(r) && note(r, "isolated", "yes")))
		return MTM_EXIT_CONFIG;
	if (NOTED(r, "login") == NULL && ((rc = replay_wal(r) ? examine(r) : MTM_EXIT_CONFIG) != MTM_EXIT_OK || r->scratch))
		return rc;
	if (!path_exists(IN_DATA(r, "pg_multimaster/node")) && (standby_stop(&r->s, LONG_S) != MTM_EXIT_OK || !adapt(r)))
		return MTM_EXIT_CONFIG;
	return (rc = standby_start(&r->s, NULL, LONG_S)) == MTM_EXIT_OK ? create_cluster(r) : rc;
}

static int
restore_as_owner(void *arg)
{
	struct restore *r = arg;
	const char *request = text_format("time = %s\nscratch = %d\ncluster = %s", r->inv->argument[0], r->scratch, option_text(r->inv, OPT_BACKUP_CLUSTER, ""));
	enum mtm_exit rc = MTM_EXIT_OK;

	/* There is nothing to undo. */
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	if (!path_exists(r->s.dir) || directory_is_empty(r->s.dir))
		rc = make_plan(r);
	/* pgBackRest writes pg_control last, so with it and without backup_label, this is not our unfinished copy */
	else if ((r->record = file_read(IN_WORK(r, "record"), true)) == NULL || strstr(r->record, request) == NULL || NOTED(r, "done") != NULL ||
			 (NOTED(r, "isolated") == NULL && path_exists(IN_DATA(r, "global/pg_control")) && !path_exists(IN_DATA(r, "backup_label"))))
		rc = fail(MTM_EXIT_REFUSED, "%s is not empty, and holds no unfinished restore to that time; specify another directory", r->s.dir);
	else
		progress("the earlier restore into %s will be continued", r->s.dir);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress("it will become %s", r->scratch ? "a scratch server" : text_format("the first node of a new cluster, at %s", r->s.node_host));
	if (option_given(r->inv, OPT_DRY_RUN) || (rc = confirm(r->inv, "Restore this backup?")) != MTM_EXIT_OK)
		return rc;
	if ((r->s.pgbin = backup_pgbin(option_text(r->inv, OPT_PGBIN, NULL), atoi(NOTED(r, "major")))) == NULL ||
		(directory_is_empty(r->s.dir) && !path_remove(IN_WORK(r, ""))))
		return MTM_EXIT_CONFIG;
	if ((rc = run_steps(r)) != MTM_EXIT_OK)
		hint("Remove the cause, and run \"mtm backup restore\" again to continue.");
	return rc;
}

enum mtm_exit
run_backup_restore(const struct invocation *inv)
{
	struct restore r = {inv,.s = {.name = "mtm_restored",.node_host = option_text(inv, OPT_NODE_HOST, NULL)},.scratch = option_given(inv, OPT_SCRATCH)};
	const char *error;
	bool		is_new;
	enum mtm_exit rc = standby_check_options(inv, &r.s, &(int) {0});

	if (rc != MTM_EXIT_OK || (rc = standby_locate(inv, &r.s)) != MTM_EXIT_OK)
		return rc;
	if (r.scratch == (r.s.node_host != NULL))
		return fail(MTM_EXIT_USAGE, "specify either --host, the address of the new node, or --scratch");
	if (check_nodes_from(inv) != MTM_EXIT_OK)
		return MTM_EXIT_USAGE;
	r.s.port = atoi(option_text(inv, OPT_STANDBY_PORT, "0"));
	r.s.cert = option_given(inv, OPT_CERT) ? path_resolved(inv->option[OPT_CERT]) : NULL;
	r.s.key = option_given(inv, OPT_KEY) ? path_resolved(inv->option[OPT_KEY]) : NULL;
	/* Only root may be able to create them.  New ones are removed again if they stay empty. */
	is_new = !path_exists(r.s.dir);
	if (!option_given(inv, OPT_DRY_RUN) && (is_new || directory_is_empty(r.s.dir)) &&
		process_capture((const char *[]) {"install", "-dm700", "-o", text_format("%u", r.s.owner), r.s.dir, r.s.side, NULL}, &error) != 0)
		return fail(MTM_EXIT_CONFIG, "could not create the data directory: %s", error);
	if ((rc = directory_lock(r.s.dir)) == MTM_EXIT_OK && (rc = process_as_user(r.s.owner, restore_as_owner, &r)) == MTM_EXIT_OK)
		debian_tell_system();
	else if (rmdir(r.s.side) == 0 && is_new)
		(void) rmdir(r.s.dir);
	return rc;
}
