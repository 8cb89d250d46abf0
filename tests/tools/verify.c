/*-------------------------------------------------------------------------
 *
 * verify.c
 *		mtmload verify: do all nodes hold the same tables with the same rows?
 *
 * Compares, at one applied index, the definitions of all permanent tables
 * outside the system schemas and mtm (columns, constraints, indexes) and their
 * rows.  A table's rows are compared by their number and the sums of two
 * 64-bit hashes of each row's text: needs no sort, and unlike a sorted
 * aggregate no memory, for a table of any size.  Where they differ, the rows
 * themselves are fetched in order and the first differences are printed.
 *
 * The catalogs of large objects are compared as if they were two tables more.
 *
 *-------------------------------------------------------------------------
 */
#include "load.h"

#include <stdlib.h>
#include <string.h>

#define MAX_PRINTED		10

/* So that every value has one text form on all nodes */
#define SETTINGS \
	"SET search_path = pg_catalog; SET datestyle = iso; SET intervalstyle = postgres; SET timezone = 'UTC'; " \
	"SET extra_float_digits = 3; SET bytea_output = hex; SET lc_monetary = 'C'; SET statement_timeout = 0"

#define TABLES_SQL \
	"SELECT c.oid::regclass::text FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace " \
	"WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND n.nspname <> 'mtm' " \
	"AND n.nspname <> 'information_schema' AND n.nspname !~ '^pg_' " \
	"ORDER BY c.oid::regclass::text COLLATE \"C\""

/* One line for each fact of a definition */
#define DEFINITION_SQL \
	"SELECT line FROM (" \
	"SELECT 'column ' || a.attnum || ' ' || quote_ident(a.attname) || ' ' || format_type(a.atttypid, a.atttypmod) || " \
	"' not null: ' || a.attnotnull || ' identity: ' || a.attidentity::text || ' generated: ' || a.attgenerated::text " \
	"AS line FROM pg_attribute a WHERE a.attrelid = %s::regclass AND a.attnum > 0 AND NOT a.attisdropped " \
	"UNION ALL SELECT pg_get_indexdef(indexrelid) || ' valid: ' || indisvalid FROM pg_index " \
	"WHERE indrelid = %s::regclass " \
	"UNION ALL SELECT conname || ' ' || pg_get_constraintdef(oid) || ' validated: ' || convalidated " \
	"FROM pg_constraint WHERE conrelid = %s::regclass) f ORDER BY line COLLATE \"C\""

/* What stands for a row of a large object's catalog: roles by name */
#define OBJECTS_SQL \
	"SELECT concat_ws(' ', 'large object', m.oid, 'of', quote_ident(pg_get_userbyid(lomowner)), lomacl::text, " \
	"obj_description(m.oid, 'pg_largeobject')) AS t FROM pg_largeobject_metadata m"
#define PAGES_SQL \
	"SELECT concat_ws(' ', 'large object', loid, 'page', pageno, data::text) AS t FROM pg_largeobject"

struct verify
{
	int			node_count;
	PGresult  **tables;			/* by node: names */
	PGresult ***definitions;	/* by node, by table of the first node */
	PGresult ***sums;			/* by node, by table of the first node */
	PGresult  **objects;		/* by node: sums */
	PGresult  **pages;			/* by node: sums */
};

static PGresult *
query_table(PGconn *conn, const char *format, const char *table)
{
	char	   *literal = PQescapeLiteral(conn, table, strlen(table));
	char	   *sql;
	PGresult   *result;

	if (literal == NULL || asprintf(&sql, format, literal, literal, literal) < 0)
		die("out of memory");
	result = node_query(conn, sql, true);
	free(sql);
	PQfreemem(literal);
	return result;
}

static PGresult *
query_rows(PGconn *conn, const char *format, const char *table)
{
	char	   *sql;
	PGresult   *result;

	if (asprintf(&sql, format, table) < 0)
		die("out of memory");
	result = node_query(conn, sql, true);
	free(sql);
	return result;
}

static void
clear_node(struct verify *verify, int node)
{
	for (int t = 0; t < PQntuples(verify->tables[node]); t++)
	{
		PQclear(verify->definitions[node][t]);
		PQclear(verify->sums[node][t]);
	}
	free(verify->definitions[node]);
	free(verify->sums[node]);
	PQclear(verify->tables[node]);
	PQclear(verify->objects[node]);
	PQclear(verify->pages[node]);
}

/* from: what follows FROM, with rows called t */
static PGresult *
query_sums(PGconn *conn, const char *from)
{
	/* Most of the time goes into the text of the rows.  OFFSET keeps it from being made twice. */
	return query_rows(conn, "SELECT count(*), sum(hashtextextended(line, 0)::numeric), sum(hashtextextended(line, 1)::numeric) "
					  "FROM (SELECT t::text AS line FROM %s t OFFSET 0) lines", from);
}

static void
read_node(void *state, PGconn *conn, int node)
{
	struct verify *verify = state;
	size_t		count;

	clear_node(verify, node);
	PQclear(node_query(conn, SETTINGS, true));
	verify->tables[node] = node_query(conn, TABLES_SQL, true);
	count = (size_t) PQntuples(verify->tables[node]);
	verify->definitions[node] = xcalloc(count, sizeof **verify->definitions);
	verify->sums[node] = xcalloc(count, sizeof **verify->sums);
	for (size_t t = 0; t < count; t++)
	{
		const char *table = PQgetvalue(verify->tables[node], (int) t, 0);
		char	   *from;

		verify->definitions[node][t] = query_table(conn, DEFINITION_SQL, table);
		if (asprintf(&from, "ONLY %s", table) < 0)
			die("out of memory");
		verify->sums[node][t] = query_sums(conn, from);
		free(from);
	}
	verify->objects[node] = query_sums(conn, "(" OBJECTS_SQL ")");
	verify->pages[node] = query_sums(conn, "(" PAGES_SQL ")");
}

static bool
results_equal(const PGresult *a, const PGresult *b)
{
	if (PQntuples(a) != PQntuples(b))
		return false;
	for (int i = 0; i < PQntuples(a); i++)
		for (int c = 0; c < PQnfields(a); c++)
			if (strcmp(PQgetvalue(a, i, c), PQgetvalue(b, i, c)) != 0)
				return false;
	return true;
}

/* Both are sorted by their only column in byte order. */
static void
print_differences(const PGresult *first, const PGresult *other, int other_number)
{
	int			i = 0;
	int			k = 0;
	int			printed = 0;

	while ((i < PQntuples(first) || k < PQntuples(other)) && printed < MAX_PRINTED)
	{
		int			order = i == PQntuples(first) ? 1 : k == PQntuples(other) ? -1 :
			strcmp(PQgetvalue(first, i, 0), PQgetvalue(other, k, 0));

		if (order == 0)
		{
			i++;
			k++;
			continue;
		}
		printf("\tonly on node %d: %.300s\n", order < 0 ? 1 : other_number,
			   order < 0 ? PQgetvalue(first, i++, 0) : PQgetvalue(other, k++, 0));
		printed++;
	}
}

static void
print_row_differences(const struct node *nodes, int node, const char *from)
{
	static const char *const sql = "SELECT t::text FROM %s t ORDER BY t::text COLLATE \"C\"";
	int			numbers[2] = {0, node};
	PGresult   *rows[2];

	for (int i = 0; i < 2; i++)
	{
		PGconn	   *conn = PQconnectdb(nodes[numbers[i]].conninfo);

		PQclear(node_query(conn, SETTINGS, true));
		rows[i] = query_rows(conn, sql, from);
		PQfinish(conn);
	}
	print_differences(rows[0], rows[1], nodes[node].number);
	PQclear(rows[0]);
	PQclear(rows[1]);
}

/* Returns whether they differ */
static bool
compare_sums(const PGresult *first, const PGresult *other, const struct node *nodes, int node,
			 const char *what, const char *from)
{
	if (results_equal(first, other))
		return false;
	printf("%s has other rows on node %d than on node 1 (%s and %s)\n", what,
		   nodes[node].number, PQgetvalue(other, 0, 0), PQgetvalue(first, 0, 0));
	print_row_differences(nodes, node, from);
	return true;
}

static int
compare_with_first(const struct verify *verify, const struct node *nodes, int node)
{
	int			differences = 0;

	if (!results_equal(verify->tables[0], verify->tables[node]))
	{
		printf("node %d has other tables than node 1\n", nodes[node].number);
		print_differences(verify->tables[0], verify->tables[node], nodes[node].number);
		return 1;
	}
	for (int t = 0; t < PQntuples(verify->tables[0]); t++)
	{
		const char *table = PQgetvalue(verify->tables[0], t, 0);
		char	   *what;
		char	   *from;

		if (!results_equal(verify->definitions[0][t], verify->definitions[node][t]))
		{
			differences++;
			printf("table %s is defined otherwise on node %d than on node 1\n", table,
				   nodes[node].number);
			print_differences(verify->definitions[0][t], verify->definitions[node][t],
							  nodes[node].number);
		}
		if (asprintf(&what, "table %s", table) < 0 || asprintf(&from, "ONLY %s", table) < 0)
			die("out of memory");
		differences += compare_sums(verify->sums[0][t], verify->sums[node][t], nodes, node, what, from);
		free(what);
		free(from);
	}
	differences += compare_sums(verify->objects[0], verify->objects[node], nodes, node,
								"table pg_largeobject_metadata", "(" OBJECTS_SQL ")");
	differences += compare_sums(verify->pages[0], verify->pages[node], nodes, node,
								"table pg_largeobject", "(" PAGES_SQL ")");
	return differences;
}

int
verify_nodes(const struct node *nodes, int node_count, double settle_seconds)
{
	struct verify verify = {.node_count = node_count};
	int			differences = 0;
	long long	rows = 0;

	verify.tables = xcalloc((size_t) node_count, sizeof *verify.tables);
	verify.definitions = xcalloc((size_t) node_count, sizeof *verify.definitions);
	verify.sums = xcalloc((size_t) node_count, sizeof *verify.sums);
	verify.objects = xcalloc((size_t) node_count, sizeof *verify.objects);
	verify.pages = xcalloc((size_t) node_count, sizeof *verify.pages);
	if (!nodes_read_settled(nodes, node_count, settle_seconds, read_node, &verify))
		return EXIT_ANOMALY;
	for (int n = 1; n < node_count; n++)
		differences += compare_with_first(&verify, nodes, n);
	for (int t = 0; t < PQntuples(verify.tables[0]); t++)
		rows += strtoll(PQgetvalue(verify.sums[0][t], 0, 0), NULL, 10);
	printf("%d nodes, %d tables, %lld rows, %s large objects: %s\n", node_count,
		   PQntuples(verify.tables[0]), rows, PQgetvalue(verify.objects[0], 0, 0),
		   differences == 0 ? "identical" : "DIFFERENT");
	for (int n = 0; n < node_count; n++)
		clear_node(&verify, n);
	free(verify.tables);
	free(verify.definitions);
	free(verify.sums);
	free(verify.objects);
	free(verify.pages);
	return differences == 0 ? 0 : EXIT_ANOMALY;
}
