/*-------------------------------------------------------------------------
 *
 * type_oids.c
 *		Types whose OIDs differ between nodes.
 *
 * This is only a notice, because it is the normal state of a cluster from before release 1.7,
 * and harms only applications whose drivers cache OIDs.
 *
 *-------------------------------------------------------------------------
 */
#include "type_oids.h"

#include "../base/text.h"
#include "../server/connection.h"
#include "../server/databases.h"

#define ANSWER_MS 2000
#define MAX_NAMES 20

/* Without row types.  An array goes by its element, because generated names can differ. */
#define TYPES \
	"(SELECT quote_ident(nspname) || '.' || quote_ident(typname) AS name, t.oid || ' ' || typarray AS oids" \
	" FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace LEFT JOIN pg_class c ON c.oid = typrelid" \
	" WHERE t.oid >= 16384 AND typarray <> 0 AND coalesce(relkind, 'c') = 'c' AND nspname !~ '^(pg_|(mtm|bdr)$)') types"

/* In conn's own database if "database" is NULL */
static PGresult *
query_in(PGconn *conn, const char *database, const char *sql, const char *param)
{
	const char *error;
	PGconn	   *there = database != NULL ? database_connect(conn, database, ANSWER_MS, &error) : conn;
	PGresult   *result = there != NULL ? connection_query(there, sql, param != NULL, &param, ANSWER_MS) : NULL;

	if (there != conn)
		PQfinish(there);
	return result;
}

const char *
type_oids_read(PGconn *conn, const char *database)
{
	PGresult   *result = query_in(conn, database, "SELECT json_object_agg(name, oids) FROM " TYPES, NULL);
	const char *types = PQntuples(result) == 1 && !PQgetisnull(result, 0, 0) ? text_copy(PQgetvalue(result, 0, 0)) : NULL;

	PQclear(result);
	return types;
}

void
type_oids_compare(const char *types, PGconn *conn, const char *database, int node, struct cluster_state *state)
{
	PGresult   *result = query_in(conn, database, "SELECT name FROM " TYPES " JOIN json_each_text($1) ON key = name"
								  " WHERE value <> oids ORDER BY name", types);
	int			n = PQntuples(result);
	const char *names = "";

	for (int i = 0; i < n && i < MAX_NAMES; i++)
		names = text_format("%s%s%s", names, i > 0 ? ", " : "", PQgetvalue(result, i, 0));
	PQclear(result);
	if (n == 0)
		return;
	if (n > MAX_NAMES)
		names = text_format("%s and %d more", names, n - MAX_NAMES);
	problem_add(&state->problems, "type_oids_differ", SEVERITY_NOTICE, node,
				text_format("These types have different OIDs on nodes %d and %d: %s. A driver that caches OIDs can misread "
							"their values when it changes nodes.", state->status.id, node, names),
				text_format(state->status.eventual ?
							"remove node %d and join it again through node %d, then restart the applications" :
							"Run \"mtm node rebuild %1$d --allow-online --dir DATADIR --from CONNINFO\" on the machine of node %1$d, "
							"with node %2$d as the source. Then restart the applications.",
							node, state->status.id));
}
