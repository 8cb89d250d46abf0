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
#include "connection.h"

#define ANSWER_MS		10000
#define HTTP_DISTANCE	(8008 - 5432)
#define HIGHEST_PORT	65535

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
