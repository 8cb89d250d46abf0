/*-------------------------------------------------------------------------
 *
 * sandbox_servers.c
 *		Starting the servers of a sandbox, and waiting for the cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "../server/sandbox.h"

#include <string.h>

#include "../base/clock.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/node_status.h"
#include "../server/server_start.h"
#include "sandbox_servers.h"

#define ANSWER_MS 2000			/* a node that takes longer for its status counts as not online */
#define POLL_MS 100

/* The server's log says more than pg_ctl does. */
static void
explain_failed_start(const struct sandbox *sb, int node)
{
	const char *tail = file_tail(sandbox_log(sb, node), 12);

	if (tail[0] != '\0')
		progress("The last lines of %s:\n%s", sandbox_log(sb, node), tail);
	if (strstr(tail, "multimaster\": No such file") != NULL)
		hint("The extension multimaster is not installed for this PostgreSQL: run \"make install\".");
}

enum mtm_exit
sandbox_start_servers(const struct sandbox *sb, node_set nodes, int timeout_s, node_set *started)
{
	struct server_start starts[SANDBOX_MAX_NODES + 1];
	node_set	begun = 0;
	bool		explained = false;
	enum mtm_exit rc = MTM_EXIT_OK;

	*started = 0;
	for (int n = 1; n <= sb->servers && rc == MTM_EXIT_OK; n++)
	{
		if (!(nodes & NODE_BIT(n)))
			continue;
		starts[n] = (struct server_start) {
			.name = text_format("the server of %s", sandbox_server_name(sb, n)),
			.pgbin = sandbox_server_pgbin(sb, n),
			.data_dir = sandbox_data_dir(sb, n),
			.conf_dir = sandbox_data_dir(sb, n),
			.log = sandbox_log(sb, n),
			.timeout_s = timeout_s
		};
		rc = server_start_begin(&starts[n]);
		if (rc == MTM_EXIT_OK && !starts[n].was_running)
			begun |= NODE_BIT(n);
	}
	for (int n = 1; n <= sb->servers; n++)
	{
		enum mtm_exit outcome;

		if (!(begun & NODE_BIT(n)))
			continue;
		outcome = server_start_wait(&starts[n]);
		if (outcome == MTM_EXIT_OK)
			*started |= NODE_BIT(n);
		else
			rc = outcome;
		/* the others' reason is the same, more often than not */
		if (outcome == MTM_EXIT_CONFIG && !explained)
		{
			explain_failed_start(sb, n);
			explained = true;
		}
	}
	return rc;
}

enum mtm_exit
sandbox_wait_online(const struct sandbox *sb, node_set nodes, int timeout_s)
{
	int64_t		deadline = clock_ms() + (int64_t) timeout_s * 1000;
	const char *last[SANDBOX_MAX_NODES + 1] = {0};
	node_set	waiting = nodes;

	for (;;)
	{
		for (int n = 1; n <= sb->servers; n++)
		{
			struct node_status status;
			const char *said = NULL;
			PGconn	   *conn;

			if (!(waiting & NODE_BIT(n)))
				continue;
			conn = connection_open(sandbox_conninfo(sb, n, sb->database), ANSWER_MS, &said);
			if (conn != NULL)
			{
				if ((sandbox_is_referee(sb, n) ? referee_status_read : node_status_read)
					(conn, ANSWER_MS, &status, &said) == MTM_EXIT_OK)
					said = status.id == 0 && !status.unstarted ? "not in the cluster yet" : status.state;
				PQfinish(conn);
			}
			if (last[n] == NULL || strcmp(last[n], said) != 0)
				progress("%s: %s", sandbox_server_name(sb, n), said);
			last[n] = said;
			if (strcmp(said, "online") == 0)
				waiting &= ~NODE_BIT(n);
		}
		if (waiting == 0)
			return MTM_EXIT_OK;
		if (process_interrupted)
			return fail(MTM_EXIT_TIMEOUT, "interrupted while waiting for the nodes");
		if (clock_ms() > deadline)
			break;
		sleep_ms(POLL_MS);
	}
	for (int n = 1; n <= sb->servers; n++)
		if (waiting & NODE_BIT(n))
			fail(MTM_EXIT_TIMEOUT, "%s is not online after %d s: %s", sandbox_server_name(sb, n), timeout_s, last[n]);
	return MTM_EXIT_TIMEOUT;
}
