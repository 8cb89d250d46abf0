/*-------------------------------------------------------------------------
 *
 * proxy_haproxy.c
 *		Text of a haproxy.cfg for a cluster.
 *
 * Why it is as it is
 *	 - 404 of the endpoint means "draining": with disable-on-404 a server gets
 *	   nothing new and keeps what it has, and on-marked-down does not strike.
 *	 - 503 or no answer means "down", and on-marked-down ends the sessions: a
 *	   client of a node that was cut off would wait for its TCP timeout.
 *	 - A single writer needs no stick table where /writer says which node it
 *	   is, and must not have one: a pinned server gets new connections also
 *	   while it is draining.  Without the endpoint the pin is a stick table of
 *	   one row, which "peers" carries over a reload.
 *	 - After a start or a reload every server counts as up until it was checked:
 *	   one that is out of service would get clients, and lose them a moment later.
 *	   So clients wait until the checks have begun a second time on each server.
 *	   Of several that may be the writer, none is taken until the checks had their
 *	   time.  HAProxy's state file would not do: nobody writes it before a reload.
 *	 - While the writer changes there is none for a moment.  Connections wait for the
 *	   next one: a login that failed makes PgBouncer refuse clients later, too.  HAProxy
 *	   looks when the delay is over, not when a server comes; so it has two shorter ones.
 *	 - Process IDs and exported snapshots are local to a node, so a client address stays
 *	   on one.  A hash chooses it, on which simultaneous connections and separate HAProxy
 *	   instances agree.  A stick table remembers it, because the hash alone would split a
 *	   pool when a node returns or is added.  Entries do not expire: a pool can go without
 *	   a new connection for any length of time.
 *	 - A stick table ignores draining, and no ACL can test for it.  The back end
 *	   active_nodes has no clients; it exists because a draining node is down there.
 *
 *-------------------------------------------------------------------------
 */
#include "proxy_config.h"

#include <string.h>

#include "../base/text.h"
#include "config_file.h"
#include "proxies.h"

#define LOAD_SCRIPT ".if feature(LUA)\n    lua-load "

static const char *const front_names[FRONT_COUNT] = {"any", "writer", "readers"};

const char *
front_name(enum front front)
{
	return front_names[front];
}

const char *
front_database(const char *database, enum front front)
{
	return front == FRONT_ANY ? database : text_format("%s_%s", database, front_names[front]);
}

/* A word of haproxy.cfg in quotes, which keep all but these from meaning anything */
static const char *
quoted(const char *s)
{
	char	   *out = text_alloc(strlen(s) * 2 + 3);
	char	   *p = out;

	*p++ = '"';
	for (; *s != '\0'; s++)
	{
		if (strchr("\"\\$\n\r", *s) != NULL)
			*p++ = '\\';
		*p++ = *s == '\n' ? 'n' : *s == '\r' ? 'r' : *s;
	}
	*p = '"';
	return out;
}

const char *
haproxy_script_in(const char *config)
{
	const char *p = strstr(config, LOAD_SCRIPT "\"");
	char	   *path;
	char	   *out;

	if (p == NULL)
		return NULL;
	out = path = text_alloc(strlen(p));
	for (p += strlen(LOAD_SCRIPT) + 1; *p != '"' && *p != '\0'; p++)
	{
		bool		escaped = *p == '\\' && p[1] != '\0';

		p += escaped;
		*out++ = escaped && *p == 'n' ? '\n' : escaped && *p == 'r' ? '\r' : *p;
	}
	return path;
}

/* NULL: an error was printed */
static const char *
server_address(const struct cluster_node *node)
{
	if (node->host[0] == '/')
		return quoted(text_format("unix@%s/.s.PGSQL.%d", node->host, node->port));
	if (node->host[0] == '\0' ||
		strspn(node->host, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.:_-") != strlen(node->host))
	{
		fail(MTM_EXIT_CONFIG, "node %d has the host \"%s\" in its connection string, which no proxy can use",
			 node->id, node->host);
		hint("The nodes' connection strings must use host names or addresses that the proxies can also reach.");
		return NULL;
	}
	if (strchr(node->host, ':') != NULL)
		return text_format("[%s]:%d", node->host, node->port);
	return text_format("%s:%d", node->host, node->port);
}

/*
 * The server lines of a backend; NULL: an error was printed.  The hash and the stick
 * tables use the IDs, which must not shift when a node is dropped.
 */
static const char *
servers(const struct cluster_view *view, const struct haproxy_options *opt, bool backup)
{
	const char *s = "";

	for (int i = 0; i < view->n; i++)
	{
		const struct cluster_node *node = &view->node[i];
		const char *address = server_address(node);

		if (address == NULL)
			return NULL;
		s = text_format("%s    server %s %s %scheck%s%s\n", s, haproxy_server_name(node->id), address,
						opt->per_connection ? "" : text_format("id %d ", node->id),
						opt->endpoint ? text_format(" port %d", node->http_port) : "",
						backup && i > 0 ? " backup" : "");
		/* the endpoint is on TCP, also for a node that is reached over a Unix socket */
		if (opt->endpoint && node->host[0] == '/')
			s = text_format("%.*s addr 127.0.0.1\n", (int) strlen(s) - 1, s);
	}
	return s;
}

/* How the back end of FRONT_ANY or FRONT_READERS chooses a node */
static const char *
balance_rules(enum front front, const struct cluster_view *view, const struct haproxy_options *opt)
{
	const char *s = "    balance source\n    hash-type consistent\n    stick-table type ipv6 size 100k peers mtm_peers\n";

	if (opt->per_connection)
		return BALANCE_PER_CONNECTION "\n";
	if (!opt->endpoint)
		return text_format("%s    stick on src\n", s);
	for (int i = 0; i < view->n; i++)
		s = text_format("%s    stick match src if { src,table_server_id(%s_nodes) -m int %d } { srv_is_up(active_nodes/%s) }\n",
						s, front_names[front], view->node[i].id, haproxy_server_name(view->node[i].id));
	return text_format("%s    stick store-request src\n", s);
}

/* A front end's rules: pass cancel requests to the script, and hold clients until "ready" is true */
static const char *
front_rules(const struct haproxy_options *opt, const char *ready)
{
	const char *s = "";

	/* An incomplete request is left to a node, which has a timeout for it; the script has none. */
	if (opt->cancel_script != NULL)
		s = ".if feature(LUA)\n"
			"    tcp-request content use-service lua.mtm_cancel if { req.payload(4,4) -m bin 04d2162e } { req.payload_lv(0,4,0) -m found }\n"
			".endif\n";
	if (ready != NULL)
		s = text_format("%s    tcp-request content accept if { %s } or WAIT_END\n", s, ready);
	return s[0] == '\0' ? s : text_format("    tcp-request inspect-delay 1s\n%s", s);
}

static const char *
front_and_back(enum front front, const struct haproxy_options *opt, int nservers, const char *comment, const char *body,
			   const char *server_lines)
{
	const char *check;
	const char *ready = NULL;
	const char *wait_again = "";
	static const char *const paths[FRONT_COUNT] = {"/read-write", "/writer", "/read-only"};

	if (opt->endpoint)
		check = text_format("    option httpchk GET %s\n    http-check disable-on-404\n", paths[front]);
	else
		check = text_format("    option pgsql-check user %s\n", opt->check_user);
	if (opt->endpoint && front != FRONT_WRITER)
	{
		check = text_format("%s    http-check set-var(proc.%s_checks) var(proc.%s_checks),add(1)\n", check,
							front_names[front], front_names[front]);
		ready = text_format("var(proc.%s_checks) -m int ge %d", front_names[front], 2 * nservers);
	}
	else if (opt->endpoint)
	{
		ready = "nbsrv(writer_nodes) eq 1";
		wait_again = text_format("    tcp-request inspect-delay 1s\n    tcp-request content accept if { %s } or WAIT_END\n", ready);
	}
	return text_format("\n# %s\nfrontend %s\n    bind %s:%d\n%s    default_backend %s_nodes\n\n"
					   "backend %s_nodes\n%s%s%s%s",
					   comment, front_names[front], opt->listen, opt->port + (int) front, front_rules(opt, ready),
					   front_names[front], front_names[front], body, wait_again, check, server_lines);
}

static bool
has_stick_tables(const struct haproxy_options *opt)
{
	return !opt->endpoint || !opt->per_connection;
}

/* The peers section; NULL: an error was printed */
static const char *
peers_section(const struct haproxy_options *opt)
{
	const char *s = text_format("\n# Keeps the %s over a reload, and the same on all of them\npeers mtm_peers\n",
								opt->per_connection ? "pin of the single writer" : "stick tables");

	/* The process before a reload is a peer, too.  An abstract socket needs no port, and works in a chroot. */
	if (opt->npeers == 0 && opt->endpoint)
		return text_format("%s    peer local abns@mtm-peers-%.*s-%d\n", s, (int) strcspn(opt->listen, ","), opt->listen, opt->port);
	if (opt->npeers == 0)
		return text_format("%s    peer local 127.0.0.1:%d\n", s, opt->port + FRONT_COUNT);
	for (int i = 0; i < opt->npeers; i++)
	{
		const char *equals = strchr(opt->peers[i], '=');

		if (equals == NULL || equals == opt->peers[i] || strrchr(equals, ':') == NULL ||
			strpbrk(opt->peers[i], " \t\r\n\"'\\#$") != NULL)
		{
			fail(MTM_EXIT_USAGE, "--peer \"%s\" is not NAME=ADDRESS:PORT", opt->peers[i]);
			hint("For example --peer lb1=10.0.0.11:10000; the name is the machine's host name.");
			return NULL;
		}
		s = text_format("%s    peer %.*s %s\n", s, (int) (equals - opt->peers[i]), opt->peers[i], equals + 1);
	}
	return s;
}

static const char *
global_section(const struct haproxy_options *opt)
{
	const char *s = "global\n";

	if (opt->system)
		s = text_format("%s    log /dev/log local0\n    log /dev/log local1 notice\n    chroot /var/lib/haproxy\n"
						"    user haproxy\n    group haproxy\n", s);
	s = text_format("%s    stats socket %s mode 600 level admin expose-fd listeners\n", s, quoted(opt->admin_socket));
	if (opt->endpoint)
		s = text_format("%s    set-var proc.any_checks int(0)\n    set-var proc.readers_checks int(0)\n", s);
	if (has_stick_tables(opt) && opt->npeers == 0)
		s = text_format("%s    localpeer local\n", s);
	if (opt->cancel_script != NULL)
		s = text_format("%s" LOAD_SCRIPT "%s\n.else\n"
						"    .warning \"HAProxy was built without Lua, so a cancel request reaches only one node\"\n.endif\n",
						s, quoted(opt->cancel_script));
	return s;
}

const char *
haproxy_config_text(const struct cluster_view *view, const struct haproxy_options *opt)
{
	const char *lines = servers(view, opt, false);
	const char *writer_lines = servers(view, opt, !opt->endpoint);
	const char *peers = has_stick_tables(opt) ? peers_section(opt) : "";
	const char *active = "";
	const char *text;
	const char *writer_body = opt->endpoint ? "    balance first\n" :
		"    stick-table type integer size 1 peers mtm_peers\n    stick on int(1)\n";

	if (lines == NULL || writer_lines == NULL || peers == NULL)
		return NULL;
	if (opt->endpoint && !opt->per_connection)
		active = text_format("\n# A client stays on its node while that is up here, which a draining node is not\n"
							 "backend active_nodes\n    option httpchk GET /read-only\n%s", lines);
	text = text_format("# Made by \"mtm proxy config haproxy\" from the cluster's own list of nodes.\n"
					   "# \"mtm proxy config haproxy --diff FILE\" tells what has changed since.\n\n"
					   "%s\n"
					   "defaults\n"
					   "    mode tcp\n"
					   "%s"
					   "    timeout connect 2s\n"
					   "    timeout check 1s\n"
					   "    timeout client 24h\n"
					   "    timeout server 24h\n"
					   "    option clitcpka\n"
					   "    option srvtcpka\n"
					   "    clitcpka-idle 30s\n"
					   "    clitcpka-intvl 10s\n"
					   "    clitcpka-cnt 3\n"
					   "    srvtcpka-idle 30s\n"
					   "    srvtcpka-intvl 10s\n"
					   "    srvtcpka-cnt 3\n"
					   "    option redispatch 1\n"
					   "    retries 3\n"
					   "    default-server inter 500ms fastinter 250ms downinter 500ms fall 2 rise 2 on-marked-down shutdown-sessions\n"
					   "%s%s%s%s%s",
					   global_section(opt), opt->system ? "    log global\n    option tcplog\n" : "", peers,
					   front_and_back(FRONT_ANY, opt, view->n, "Any node that takes reads and writes",
									  balance_rules(FRONT_ANY, view, opt), lines),
					   front_and_back(FRONT_WRITER, opt, view->n, "One node at a time, for what should not meet conflicts",
									  writer_body, writer_lines),
					   front_and_back(FRONT_READERS, opt, view->n, "Any node that may be read",
									  balance_rules(FRONT_READERS, view, opt), lines),
					   active);
	return config_with_checksum(text);
}
