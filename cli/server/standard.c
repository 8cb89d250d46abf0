/*-------------------------------------------------------------------------
 *
 * standard.c
 *		The choices made for a new cluster, and what "standard" means.
 *
 * A standard cluster has strict consistency with read leases, replicates all databases, and runs
 * the HTTP endpoint.  These are ordinary settings, which the commands store when they create or
 * convert the cluster.  They also set multimaster.standard, from which the server and the other
 * commands take better defaults than earlier releases had.
 *
 *-------------------------------------------------------------------------
 */
#include "standard.h"

#include <string.h>

#include "../base/message.h"
#include "../base/text.h"
#include "connection.h"

#define ANSWER_MS		10000
#define HTTP_DISTANCE	(8008 - 5432)
#define HIGHEST_PORT	65535
#define HTTP_PORT		"multimaster.http_port"
#define HTTP_ADDRESS	"multimaster.http_listen_address"

const struct cluster_choices standard_choices = {.standard = true,.consistency = STANDARD_LEVEL,.all_databases = true};

enum mtm_exit
choices_from_options(const struct invocation *inv, struct cluster_choices *choices)
{
	const char *level = option_text(inv, OPT_CONSISTENCY, NULL);

	*choices = (struct cluster_choices) {.consistency = level,.all_databases = option_given(inv, OPT_ALL_DATABASES)};
	if (!option_given(inv, OPT_STANDARD))
		return MTM_EXIT_OK;
	if (level != NULL && strcmp(level, STANDARD_LEVEL) != 0)
	{
		fail(MTM_EXIT_USAGE, "--standard cannot be used with --consistency %s: the level of a standard cluster is " STANDARD_LEVEL, level);
		hint("For another level, use --consistency and --all-databases without --standard.");
		return MTM_EXIT_USAGE;
	}
	*choices = standard_choices;
	return MTM_EXIT_OK;
}

bool
cluster_is_standard(PGconn *conn)
{
	return connection_value(conn, "SELECT 1 WHERE pg_catalog.current_setting('" STANDARD_SETTING "', true) = 'on'", 0, ANSWER_MS) != NULL;
}

int
standard_http_port(int server_port)
{
	return server_port + HTTP_DISTANCE <= HIGHEST_PORT ? server_port + HTTP_DISTANCE : server_port - HTTP_DISTANCE;
}

/* The value in the configuration files, which may not be in effect yet; NULL if there is none */
static const char *
configured(const struct server *s, const char *name)
{
	return connection_value(s->conn, text_format("SELECT setting FROM pg_file_settings WHERE lower(name) = '%s' ORDER BY seqno DESC LIMIT 1", name),
							0, ANSWER_MS);
}

static const char *
running(const struct server *s, const char *name)
{
	return connection_value(s->conn, text_format("SELECT current_setting('%s', true)", name), 0, ANSWER_MS);
}

int
standard_endpoint(const struct server *s, struct setting_change *changes)
{
	const char *http_port = running(s, HTTP_PORT);
	const char *addresses = running(s, "listen_addresses");
	const char *server_port = running(s, "port");
	int			port;
	int			n = 0;

	if ((http_port != NULL && strcmp(http_port, "0") != 0) || server_port == NULL || !text_to_int(server_port, 1, HIGHEST_PORT, &port))
		return 0;

	/* The port comes last, because it tells a repeated command that the work is done. */
	if (addresses != NULL && addresses[0] != '\0' && configured(s, HTTP_ADDRESS) == NULL)
		changes[n++] = (struct setting_change) {HTTP_ADDRESS, server_literal(s, addresses)};
	changes[n++] = (struct setting_change) {HTTP_PORT, text_format("%d", standard_http_port(port))};
	return n;
}

bool
standard_slots_need_restart(const struct server *s)
{
	return connection_value(s->conn, "SELECT 1 FROM pg_settings WHERE name = 'multimaster.failover_slots' AND setting = 'off'"
							" AND source = 'default' AND current_setting('wal_level') = 'logical'", 0, ANSWER_MS) != NULL;
}
