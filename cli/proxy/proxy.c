/*-------------------------------------------------------------------------
 *
 * proxy.c
 *		mtm proxy config haproxy|pgbouncer: what goes into the files.
 *
 * An option decides first, then the file that is being replaced, and then the
 * default, which is different for a standard cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "../base/escape.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/standard.h"
#include "../server/tls_requirement.h"
#include "../status/unreplicated.h"
#include "config_file.h"
#include "proxy_config.h"
#include "run.h"

#define HAPROXY_PORT 5433
#define PGBOUNCER_PORT 6432
#define CANCEL_SCRIPT_NAME "mtm-cancel.lua"

/*
 * Asks every node that answers.  Warns about local databases, with "advice" as the hint, unless that
 * is NULL.  Returns the smallest session_pool_size(), or 0 if no node answered.
 */
static int
survey_nodes(const struct cluster_view *view, const char *advice)
{
	struct text_list named = {0};
	int			pool_size = 0;

	for (int i = 0; i < view->n; i++)
	{
		const struct cluster_node *node = &view->node[i];
		const char *error;
		PGconn	   *conn = node->id == view->my_id ? view->conn :
			strcmp(node->state, "unknown") == 0 ? NULL : cluster_reach(view, node, &error);
		int			size = conn == NULL ? 0 : session_pool_size(conn, view->n, view->timeout_ms);
		int			before = named.n;
		struct databases d;

		if (size > 0 && (pool_size == 0 || size < pool_size))
			pool_size = size;
		if (advice != NULL && conn != NULL && databases_read(conn, &d, view->timeout_ms))
			for (int k = 0; k < d.local.n; k++)
				if (!text_list_has(&named, d.local.item[k]))
					text_list_add(&named, d.local.item[k]);
		if (named.n > before)
			unreplicated_warn(conn, text_format("node %d", node->id), NULL, advice);
		if (conn != view->conn)
			PQfinish(conn);
	}
	return pool_size;
}

/* ---- HAProxy ---- */

/* Every node's endpoint, or the reason why the file cannot be made */
static enum mtm_exit
require_endpoints(struct cluster_view *view)
{
	const struct cluster_node *known = NULL;
	bool		same_port = true;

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
		if (node->http_port < 0)
			continue;
		same_port &= known == NULL || known->http_port == node->http_port;
		known = node;
	}
	for (int i = 0; i < view->n; i++)
	{
		struct cluster_node *node = &view->node[i];

		if (node->http_port > 0)
			continue;
		if (known == NULL)
			return fail(MTM_EXIT_CONNECT, "could not read multimaster.http_port from any node");

		/* On one machine the ports must differ, and HAProxy would take another node's health for this one's. */
		node->http_port = known->http_port;
		if (!same_port || strcmp(node->host, known->host) == 0 ||
			(cluster_is_standard(view->conn) && known->http_port == standard_http_port(known->port)))
			node->http_port += node->port - known->port;
		warning("node %d does not answer; assuming that its health endpoint uses port %d, by analogy with node %d",
				node->id, node->http_port, known->id);
	}
	return MTM_EXIT_OK;
}

/* Regenerating a file, as after an upgrade, must not move the whole load of a PgBouncer to one node. */
static bool
balances_per_connection(const struct invocation *inv, const char *old)
{
	if (option_given(inv, OPT_BALANCE))
		return strcmp(option_text(inv, OPT_BALANCE, NULL), "connection") == 0;
	if (old == NULL || strstr(old, "\n" BALANCE_PER_CONNECTION) == NULL)
		return false;
	warning("%s spreads each client's connections over the nodes, so a cancellation can reach the wrong node", config_path(inv));
	hint("Use \"--balance client\" to keep each client on one node, or \"--balance connection\" to silence this warning.");
	return true;
}

/* Where the existing file has the script, or else next to that file.  NULL: the configuration does not go to a file. */
static const char *
default_cancel_script(const char *path, const char *old)
{
	const char *script = old == NULL ? NULL : haproxy_script_in(old);
	struct stat st;

	if (script != NULL)
		return script;
	if (path == NULL || (stat(path, &st) == 0 && !S_ISREG(st.st_mode)) || (path = path_absolute(path)) == NULL)
		return NULL;
	return text_format("%.*s/" CANCEL_SCRIPT_NAME, (int) (strrchr(path, '/') - path), path);
}

/* The script is written first, because HAProxy reads it when it checks the configuration. */
static enum mtm_exit
output_haproxy_config(const struct invocation *inv, const char *text, const char *script)
{
	const struct config_file files[] = {
		{.path = script,.text = config_with_checksum(haproxy_cancel_script),.mode = 0644,.program = "haproxy",.is_script = true},
		{.path = config_path(inv),.text = text,.mode = 0644,.program = "haproxy"},
	};

	return script != NULL ? config_output(inv, files, 2) : config_output(inv, &files[1], 1);
}

/* Absolute; NULL: an error was printed */
static const char *
cancel_script_path(const struct invocation *inv)
{
	const char *path = path_absolute(option_text(inv, OPT_CANCEL_SCRIPT, NULL));
	const char *suffix = path == NULL ? NULL : strrchr(path, '.');

	/* The configuration files are mtm's own as well, so config_output() would replace one that was named by mistake. */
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
	const char *old = config_previous(inv);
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
	opt.per_connection = balances_per_connection(inv, old);
	rc = cluster_open(inv, &view);
	if (rc != MTM_EXIT_OK)
		return rc;
	(void) survey_nodes(&view, "Do not access them through HAProxy: each node would return different data.");
	if (opt.cancel_script == NULL && cluster_is_standard(view.conn))
		opt.cancel_script = default_cancel_script(config_path(inv), old);
	if (opt.endpoint)
		rc = require_endpoints(&view);
	text = rc == MTM_EXIT_OK ? haproxy_config_text(&view, &opt) : NULL;
	cluster_close(&view);
	if (rc != MTM_EXIT_OK)
		return rc;
	return text == NULL ? MTM_EXIT_CONFIG : output_haproxy_config(inv, text, opt.cancel_script);
}

/* ---- PgBouncer ---- */

static enum mtm_exit
choose_pooling(const struct invocation *inv, const char *old, const struct cluster_view *view, struct pgbouncer_options *opt)
{
	const bool	standard = cluster_is_standard(view->conn);
	const char *old_mode = text_line_value(old, "pool_mode");
	int			room = survey_nodes(view, !opt->all_databases ? NULL :
									"PgBouncer's entry \"*\" sends their clients to the writer, where they find other data after a "
									"switchover. Connect such clients directly to a node, or replicate the databases.");

	if (opt->all_databases && !view->databases.replicates_new)
		warning("new databases are local to a node, but PgBouncer's entry \"*\" will send their clients to whichever node is the writer");
	opt->pool_mode = option_text(inv, OPT_POOL_MODE, old_mode != NULL ? old_mode : standard ? "session" : "transaction");
	pgbouncer_default_sizes(opt, standard ? room : 0);

	/* Sizes that suited another mode are not kept. */
	if (old_mode != NULL && strcmp(old_mode, opt->pool_mode) == 0)
	{
		const char *pool_size = text_line_value(old, "default_pool_size");
		const char *max_clients = text_line_value(old, "max_client_conn");

		opt->pool_size = pool_size != NULL ? atoi(pool_size) : opt->pool_size;
		opt->max_clients = max_clients != NULL ? atoi(max_clients) : opt->max_clients;
	}
	if (!option_int(inv, OPT_POOL_SIZE, opt->pool_size, 1, 1000000, &opt->pool_size) ||
		!option_int(inv, OPT_MAX_CLIENTS, opt->max_clients, 1, 1000000, &opt->max_clients))
		return MTM_EXIT_USAGE;
	if (room > 0 && opt->pool_size > room)
	{
		warning("a pool of %d connections can use up max_connections on a node, which has room for %d clients", opt->pool_size, room);
		hint("Lower --pool-size, or raise max_connections.");
	}
	if (strcmp(opt->pool_mode, "session") != 0 && !option_given(inv, OPT_POOL_MODE) &&
		connection_value(view->conn, "SELECT 1 FROM mtm.consistency() level WHERE level LIKE 'strict%'", 0, view->timeout_ms) != NULL)
	{
		warning("with %s pooling, clients share sessions: two of them can hold the same advisory lock, and prepared "
				"statements, temporary tables and SET get lost", opt->pool_mode);
		hint("Use \"--pool-mode session%s\" for applications that expect a single server, or \"--pool-mode transaction\" to "
			 "silence this warning.", standard || room == 0 ? "" : text_format(" --pool-size %d", room));
	}
	return MTM_EXIT_OK;
}

/* A file name from an option, else the existing file's setting.  PgBouncer runs in another directory. */
static const char *
path_choice(const struct invocation *inv, enum option_id id, const char *old, const char *setting)
{
	const char *path = option_text(inv, id, NULL);

	return path == NULL ? text_line_value(old, setting) : path[0] == '/' || path[0] == '\0' ? path : path_absolute(path);
}

static enum mtm_exit
choose_client_tls(const struct invocation *inv, const char *old, struct pgbouncer_options *opt)
{
	const char *old_mode = text_line_value(old, "client_tls_sslmode");

	opt->client_cert = path_choice(inv, OPT_CLIENT_TLS_CERT, old, "client_tls_cert_file");
	opt->client_key = path_choice(inv, OPT_CLIENT_TLS_KEY, old, "client_tls_key_file");
	opt->client_ca = text_line_value(old, "client_tls_ca_file");
	if (option_given(inv, OPT_CLIENT_TLS_CERT) && (old_mode == NULL || strcmp(old_mode, "disable") == 0))
		old_mode = "require";
	opt->client_tls = option_text(inv, OPT_CLIENT_TLS, old_mode);
	if ((option_given(inv, OPT_CLIENT_TLS_KEY) || (opt->client_tls != NULL && strcmp(opt->client_tls, "disable") != 0)) &&
		(opt->client_cert == NULL || opt->client_key == NULL))
		return fail(MTM_EXIT_USAGE, "TLS for PgBouncer's clients needs both --client-tls-cert and --client-tls-key");
	return MTM_EXIT_OK;
}

static void
choose_server_tls(const struct invocation *inv, const char *old, const struct cluster_view *view, struct pgbouncer_options *opt)
{
	opt->server_tls = option_text(inv, OPT_SERVER_TLS, text_line_value(old, "server_tls_sslmode"));
	opt->server_ca = path_choice(inv, OPT_SERVER_TLS_CA, old, "server_tls_ca_file");
	if (option_given(inv, OPT_SERVER_TLS_CA) && !option_given(inv, OPT_SERVER_TLS) &&
		(opt->server_tls == NULL || strncmp(opt->server_tls, "verify", 6) != 0))
		opt->server_tls = "verify-ca";

	/* "prefer" in the existing file is the default, not a choice. */
	if (!option_given(inv, OPT_SERVER_TLS) && (opt->server_tls == NULL || strcmp(opt->server_tls, "prefer") == 0))
	{
		const char *required = tls_required_mode(view);

		opt->server_tls = required != NULL ? required : "prefer";

		/* Anyone can get a certificate from the system's authorities, so with those the name has to be checked. */
		if (strcmp(opt->server_tls, "verify-full") == 0 && tls_root_certificate(view->conn) != NULL)
		{
			opt->server_tls = "verify-ca";
			warning("PgBouncer will verify the authority of the nodes' certificates, but not their host names, because it connects to HAProxy");
			hint("Use \"--server-tls verify-full\" if every node's certificate includes the name \"%s\".", opt->haproxy_host);
		}
	}
	if (opt->server_ca == NULL && strncmp(opt->server_tls, "verify", 6) == 0)
		opt->server_ca = tls_root_certificate(view->conn);
}

/* false: an error was printed */
static bool
values_fit_ini(const struct pgbouncer_options *opt)
{
	const char *const values[] = {opt->listen, opt->haproxy_host, opt->auth_file, opt->admin_users, opt->client_cert,
	opt->client_key, opt->server_ca};

	for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++)
	{
		if (values[i] != NULL && (strpbrk(values[i], "\r\n;'\"") != NULL || values[i][0] == '\0'))
		{
			fail(MTM_EXIT_USAGE, "\"%s\" cannot be a value in pgbouncer.ini", printable(values[i]));
			return false;
		}
	}
	return true;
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
		.socket_dir = "/var/run/postgresql",
		.log_file = "/var/log/postgresql/pgbouncer.log",
		.pid_file = "/var/run/postgresql/pgbouncer.pid",
	};
	struct config_file file = {.path = config_path(inv),.mode = 0640,.program = "pgbouncer"};
	const char *old = config_previous(inv);
	struct cluster_view view;
	enum mtm_exit rc;

	if (!option_int(inv, OPT_PORT_PGBOUNCER, PGBOUNCER_PORT, 1, 65535, &opt.port) ||
		!option_int(inv, OPT_FRONT_PORT, HAPROXY_PORT, 1, 65535 - FRONT_COUNT, &opt.haproxy_port) ||
		choose_client_tls(inv, old, &opt) != MTM_EXIT_OK || !values_fit_ini(&opt))
		return MTM_EXIT_USAGE;
	rc = cluster_open_for_clients(inv, &view);
	if (rc != MTM_EXIT_OK)
		return rc;
	opt.all_databases = databases_are_several(&view.databases);
	opt.databases = &view.databases;
	opt.alias_all = cluster_is_standard(view.conn);
	rc = choose_pooling(inv, old, &view, &opt);
	if (rc == MTM_EXIT_OK)
		choose_server_tls(inv, old, &view, &opt);
	cluster_close(&view);
	if (rc != MTM_EXIT_OK || !values_fit_ini(&opt))
		return MTM_EXIT_USAGE;
	file.text = pgbouncer_config_text(view.database, &opt);
	return file.text == NULL ? MTM_EXIT_CONFIG : config_output(inv, &file, 1);
}
