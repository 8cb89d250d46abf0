/*-------------------------------------------------------------------------
 *
 * cluster_uri.c
 *		mtm cluster uri: one connection string of all nodes, for clients that
 *		choose a node by themselves.
 *
 * A node that does not take traffic refuses the login with SQLSTATE 57P03,
 * at which libpq goes on to the next host of the list.
 *
 *-------------------------------------------------------------------------
 */
#include "../base/command.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "../base/files.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/tls_requirement.h"
#include "run.h"

#define CONNECT_TIMEOUT_S 3

/* For a part of a URI */
static const char *
percent_encoded(const char *s)
{
	char	   *out = text_alloc(strlen(s) * 3 + 1);
	char	   *p = out;

	for (; *s != '\0'; s++)
	{
		if (isalnum((unsigned char) *s) || strchr("-._~", *s) != NULL)
			*p++ = *s;
		else
			p += sprintf(p, "%%%02X", (unsigned char) *s);
	}
	return out;
}

static const char *
uri_host(const char *host)
{
	if (host[0] == '\0')
		return "localhost";
	if (host[0] == '/')
		return percent_encoded(host);
	return strchr(host, ':') != NULL ? text_format("[%s]", host) : host;
}

/* The parameters that make a client demand the same protection as our own connection and the nodes do */
static const char *
tls_parameters(const struct cluster_view *view, const char *format, bool same_role)
{
	static const struct
	{
		const char *keyword;
		const char *formats;	/* those that understand it with libpq's meaning */
		const char *dflt;
		bool		is_file;
		bool		of_role;
	}			options[] = {
		{"sslrootcert", "libpq go jdbc", "", true, false},
		{"sslcrl", "libpq", "", true, false},
		{"sslcrldir", "libpq", "", true, false},
		{"sslcert", "libpq go", "", true, true},
		{"sslkey", "libpq go", "", true, true},
		{"channel_binding", "libpq", "prefer", false, false},
		{"ssl_min_protocol_version", "libpq", "TLSv1.2", false, false},
	};
	const char *mode = tls_required_mode(view);
	const char *s = mode == NULL ? "" : text_format("&sslmode=%s", mode);

	for (size_t i = 0; i < sizeof(options) / sizeof(options[0]); i++)
	{
		const char *value = connection_option(view->conn, options[i].keyword);

		if (value == NULL || strcmp(value, options[i].dflt) == 0 || (options[i].of_role && !same_role) ||
			(mode == NULL && !PQsslInUse(view->conn)))
			continue;
		if (strstr(options[i].formats, format) == NULL)
			warning("%s is left out of the %s connection string; set the driver's equivalent yourself", options[i].keyword, format);
		else
			s = text_format("%s&%s=%s", s, options[i].keyword,
							percent_encoded(options[i].is_file && value[0] != '/' ? path_resolved(value) : value));
	}
	return s;
}

enum mtm_exit
run_cluster_uri(const struct invocation *inv)
{
	const char *format = option_text(inv, OPT_URI_FORMAT, "libpq");
	const char *hosts = "";
	struct cluster_view view;
	const char *user;
	const char *tls;
	enum mtm_exit rc = cluster_open_for_clients(inv, &view);

	if (rc != MTM_EXIT_OK)
		return rc;
	user = option_text(inv, OPT_USER, PQuser(view.conn));
	tls = tls_parameters(&view, format, strcmp(user, PQuser(view.conn)) == 0);
	user = percent_encoded(user);
	for (int i = 0; i < view.n && rc == MTM_EXIT_OK; i++)
	{
		const struct cluster_node *node = &view.node[i];

		if (node->host[0] == '/' && strcmp(format, "libpq") != 0)
			rc = fail(MTM_EXIT_CONFIG, "the address of node %d is the Unix socket %s, which only libpq can use",
					  node->id, node->host);
		hosts = text_format("%s%s%s:%d", hosts, i > 0 ? "," : "", uri_host(node->host), node->port);
	}
	if (rc == MTM_EXIT_OK && strcmp(format, "jdbc") == 0)
		printf("jdbc:postgresql://%s/%s?user=%s&targetServerType=primary&connectTimeout=%d&loadBalanceHosts=true%s\n",
			   hosts, percent_encoded(view.database), user, CONNECT_TIMEOUT_S, tls);
	else if (rc == MTM_EXIT_OK)
		/* libpq, and pgx of Go, which reads the same form */
		printf("postgresql://%s@%s/%s?target_session_attrs=read-write&connect_timeout=%d%s\n",
			   user, hosts, percent_encoded(view.database), CONNECT_TIMEOUT_S, tls);
	cluster_close(&view);
	return rc;
}
