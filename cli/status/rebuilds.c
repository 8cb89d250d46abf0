/*-------------------------------------------------------------------------
 *
 * rebuilds.c
 *		The cluster's record of unfinished rebuilds.
 *
 * A node is not a member while it is rebuilt, so the others look like a complete
 * cluster.  The record is a custom setting of the database, with the node ID in its
 * name and the address as its value.  The cluster replicates such settings, and any
 * role can read them.  A record is obsolete once its ID belongs to a voter again.
 * The extension reads the records too, in admin/setup_check/rebuilds.c.
 *
 *-------------------------------------------------------------------------
 */
#include "rebuilds.h"

#include "../base/clock.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"

#define ANSWER_MS	60000
#define PATIENCE_MS 10000
#define RETRY_MS	200

/* Retries, because the node that has just stopped may have been the leader */
static void
execute(PGconn *conn, const char *statements)
{
	const char *sql = text_format("SET TRANSACTION READ WRITE; SET LOCAL statement_timeout = %d; %s", PATIENCE_MS, statements);
	int64_t		deadline = clock_ms() + PATIENCE_MS;

	for (;;)
	{
		PGresult   *result = connection_command(conn, sql, ANSWER_MS);
		const char *error = PQresultStatus(result) == PGRES_COMMAND_OK ? NULL : result_error(result, conn);

		PQclear(result);
		if (error == NULL)
			return;
		if (clock_ms() >= deadline || process_interrupted || PQtransactionStatus(conn) != PQTRANS_IDLE)
		{
			warning("could not record the state of the rebuild for \"mtm status\": %s", error);
			return;
		}
		sleep_ms(RETRY_MS);
	}
}

/* Executes the statements that a query returns */
static void
execute_generated(PGconn *conn, const char *query, int nparams, const char *const *params)
{
	PGresult   *result = connection_query(conn, query, nparams, params, ANSWER_MS);

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		warning("could not record the state of the rebuild for \"mtm status\": %s", result_error(result, conn));
	for (int i = 0; i < PQntuples(result); i++)
		execute(conn, PQgetvalue(result, i, 0));
	PQclear(result);
}

void
rebuilds_begin(PGconn *conn, int node, const char *host, int port)
{
	const char *params[] = {text_format("%d", node), text_format("%s:%d", host, port)};

	execute_generated(conn, "SELECT format('ALTER DATABASE %I SET " REBUILD_SETTING_PREFIX "%s = %L', current_database(), $1::int, $2::text)",
					  2, params);
}

/* The node may have joined under another ID, or another node may have taken its place */
void
rebuilds_end(PGconn *conn, const char *host, int port)
{
	const char *address = text_format("%s:%d", host, port);

	execute_generated(conn, "SELECT removal FROM " REBUILD_RECORDS " WHERE obsolete OR address = $1", 1, &address);
}
