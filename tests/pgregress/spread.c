/*-------------------------------------------------------------------------
 *
 * spread.c
 *		Lets PostgreSQL's isolation tester run its sessions on several nodes.
 *
 * Loaded before libpq.  The tester opens its control connection first, then
 * one for each session; the control connection and the first session get node
 * 1, the next session node 2, and so on around.  Whenever the control
 * connection is about to set up or tear down tables, all nodes must hold the
 * same rows, and every foreign key must lead somewhere; if not, the tester's
 * output says so in a line that begins with "CLUSTER: ", and so the spec fails.
 *
 * What the tester prints of an error is its text; here the SQLSTATE stands before.
 *
 * SPREAD_NODES: connection strings, one a line.
 * SPREAD_WAITS: if set, a session can also be found waiting on nodes other than node 1.
 *
 *-------------------------------------------------------------------------
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <libpq-fe.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MAX_NODES	8
#define SETTLE_MS	30000

typedef PGconn *(*connect_function) (const char *);
typedef PGresult *(*exec_function) (PGconn *, const char *);
typedef int (*send_function) (PGconn *, const char *);
typedef PGresult *(*prepared_function) (PGconn *, const char *, int, const char *const *, const int *, const int *, int);
typedef char *(*field_function) (const PGresult *, int);

static char *node[MAX_NODES];
static PGconn *watch[MAX_NODES];
static int	n_nodes = 0;
static PGconn *control = NULL;
static int	n_sessions = 0;

/* libpq's own PQexec() calls PQsendQuery() */
static bool in_exec = false;

/* Every permanent table's rows, as a set */
static const char rows_sql[] =
	"SET search_path = pg_catalog; SET extra_float_digits = 3; SELECT coalesce(string_agg(format('%s %s', name, query_to_xml(format("
	"'SELECT count(*), md5(string_agg(x::text, E''\\n'' ORDER BY x::text COLLATE \"C\")) FROM ONLY %s x', name), true, true, '')),"
	" E'\\n' ORDER BY name COLLATE \"C\"), '') "
	"FROM (SELECT format('%I.%I', nspname, relname) AS name FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace "
	"WHERE relkind = 'r' AND relpersistence = 'p' AND nspname NOT IN ('pg_catalog', 'information_schema', 'mtm')"
	" AND nspname !~ '^pg_(toast|temp)') t";

/*
 * Rows whose foreign key leads nowhere.  A key that references a partitioned table
 * has a constraint for each partition, too, and a row is in one of these only.
 */
static const char orphans_sql[] =
	"SET search_path = pg_catalog; "
	"DO $$ DECLARE k record; n bigint; BEGIN "
	"FOR k IN SELECT conname, conrelid::regclass AS child, confrelid::regclass AS parent, "
	"(SELECT string_agg(format('c.%I = p.%I', a.attname, f.attname), ' AND ') FROM generate_subscripts(conkey, 1) i "
	" JOIN pg_attribute a ON a.attrelid = conrelid AND a.attnum = conkey[i] "
	" JOIN pg_attribute f ON f.attrelid = confrelid AND f.attnum = confkey[i]) AS same, "
	"(SELECT string_agg(format('c.%I IS NOT NULL', a.attname), ' AND ') FROM pg_attribute a "
	" WHERE a.attrelid = conrelid AND a.attnum = ANY (conkey)) AS filled "
	"FROM pg_constraint this WHERE contype = 'f' AND convalidated AND NOT EXISTS "
	" (SELECT FROM pg_constraint whole WHERE whole.oid = this.conparentid AND whole.conrelid = this.conrelid) LOOP "
	"EXECUTE format('SELECT count(*) FROM %s c WHERE %s AND NOT EXISTS (SELECT FROM %s p WHERE %s)', "
	" k.child, k.filled, k.parent, k.same) INTO n; "
	"IF n > 0 THEN RAISE '% rows of % lead nowhere', n, k.conname; END IF; END LOOP; END $$";

/* Does process $1 of this node wait for another session?  mtm.locks is expensive, so it comes last. */
static const char blocked_sql[] =
	"SELECT pg_isolation_test_session_is_blocked($1, ARRAY(SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'))"
	" OR CASE WHEN EXISTS (SELECT FROM mtm.node_locks() WHERE pid = $1 AND NOT cluster_granted)"
	" THEN EXISTS (SELECT FROM mtm.locks WHERE pid = $1 AND blocking_pids IS NOT NULL) ELSE false END";

static void *
original(const char *name)
{
	void	   *function = dlsym(RTLD_NEXT, name);

	if (function == NULL)
	{
		fprintf(stderr, "spread: there is no %s\n", name);
		exit(1);
	}
	return function;
}

static PGresult *
run(PGconn *conn, const char *sql)
{
	PGresult   *result;

	in_exec = true;
	result = ((exec_function) original("PQexec")) (conn, sql);
	in_exec = false;
	return result;
}

static void
read_nodes(void)
{
	char	   *list = getenv("SPREAD_NODES");

	if (list == NULL)
	{
		fprintf(stderr, "spread: SPREAD_NODES is not set\n");
		exit(1);
	}
	list = strdup(list);
	for (char *s = strtok(list, "\n"); s != NULL && n_nodes < MAX_NODES; s = strtok(NULL, "\n"))
		node[n_nodes++] = s;
}

PGconn *
PQconnectdb(const char *conninfo)
{
	connect_function connect = (connect_function) original("PQconnectdb");

	(void) conninfo;
	if (control == NULL)
	{
		read_nodes();
		for (int i = 0; i < n_nodes; i++)
			watch[i] = connect(node[i]);
		control = connect(node[0]);
		return control;
	}
	return connect(node[n_sessions++ % n_nodes]);
}

/* NULL, with a message in the output, if the node does not answer */
static char *
ask(int i, const char *sql)
{
	PGresult   *result = run(watch[i], sql);
	char	   *answer = NULL;

	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		answer = strdup(PQgetvalue(result, 0, 0));
	else
		printf("CLUSTER: node %d: %s", i + 1, PQerrorMessage(watch[i]));
	PQclear(result);
	return answer;
}

/* All nodes have what any of them had when we asked */
static void
settle(void)
{
	unsigned long long newest = 0;

	for (int i = 0; i < n_nodes; i++)
	{
		char	   *index = ask(i, "SELECT mtm.applied_index()");

		if (index != NULL && strtoull(index, NULL, 10) > newest)
			newest = strtoull(index, NULL, 10);
		free(index);
	}
	for (int i = 0; i < n_nodes; i++)
	{
		char		sql[200];

		snprintf(sql, sizeof(sql), "SELECT mtm.wait_for(%llu, '%d ms')", newest, SETTLE_MS);
		free(ask(i, sql));
	}
}

static void
compare(void)
{
	char	   *first;

	settle();
	first = ask(0, rows_sql);
	for (int i = 1; first != NULL && i < n_nodes; i++)
	{
		char	   *other = ask(i, rows_sql);

		if (other == NULL || strcmp(first, other) != 0)
			printf("CLUSTER: the nodes differ\nnode 1:\n%s\nnode %d:\n%s\n", first, i + 1,
				   other != NULL ? other : "no answer");
		free(other);
	}
	free(first);

	{
		PGresult   *result = run(watch[0], orphans_sql);

		if (PQresultStatus(result) != PGRES_COMMAND_OK)
			printf("CLUSTER: %s", PQerrorMessage(watch[0]));
		PQclear(result);
	}
}

PGresult *
PQexec(PGconn *conn, const char *query)
{
	if (conn == control)
		compare();
	return run(conn, query);
}

/*
 * A step.  COMMIT waits for all nodes, but what nextval() has the node do does not.
 */
int
PQsendQuery(PGconn *conn, const char *query)
{
	if (!in_exec)
		settle();
	return ((send_function) original("PQsendQuery")) (conn, query);
}

/* The tester's only prepared statement asks whether a session is blocked */
PGresult *
PQexecPrepared(PGconn *conn, const char *name, int n, const char *const *values, const int *lengths,
			   const int *formats, int result_format)
{
	if (getenv("SPREAD_WAITS") == NULL)
		return ((prepared_function) original("PQexecPrepared")) (conn, name, n, values, lengths, formats, result_format);
	for (int i = 0;; i++)
	{
		PGresult   *result = PQexecParams(watch[i], blocked_sql, n, NULL, values, lengths, formats, result_format);

		if (i == n_nodes - 1 || PQntuples(result) != 1 || *PQgetvalue(result, 0, 0) == 't')
			return result;
		PQclear(result);
	}
}

char *
PQresultErrorField(const PGresult *result, int code)
{
	static char text[2000];
	field_function field = (field_function) original("PQresultErrorField");
	char	   *value = field(result, code);
	char	   *sqlstate = field(result, PG_DIAG_SQLSTATE);

	/* libpq itself asks, too, when it formats a notice */
	if (code != PG_DIAG_MESSAGE_PRIMARY || PQresultStatus(result) != PGRES_FATAL_ERROR ||
		value == NULL || sqlstate == NULL)
		return value;
	snprintf(text, sizeof(text), "%s: %s", sqlstate, value);
	return text;
}
