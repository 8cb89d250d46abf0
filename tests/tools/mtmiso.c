/*-------------------------------------------------------------------------
 *
 * mtmiso.c
 *		Runs an isolation spec whose sessions are on several nodes.
 *
 * Usage: mtmiso -d CONNINFO [-d CONNINFO ...] SPEC
 *
 * Prints what PostgreSQL's isolation tester prints, to be compared with an
 * expected output.  What makes the output the same every time: after each step
 * the driver waits until all nodes have applied the same, so the effect of a
 * commit on the other nodes' sessions (a transaction that stands in its way is
 * aborted there) has happened before the next step starts.
 *
 * Each permutation runs in a schema of its own.  Nodes remember recent conflicts by
 * table name and key, and would otherwise queue the writers of a row because of
 * what happened in earlier permutations.
 *
 * Of class 40 errors only the SQLSTATE is printed: the text may name indexes.
 * Exit code 0 when the spec ran, 1 when the nodes differed or did not settle.
 *
 *-------------------------------------------------------------------------
 */
#include "spec.h"

#include <errno.h>
#include <getopt.h>
#include <libpq-fe.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "util.h"

/* A step that waits for a lock for so long is shown as waiting. */
#define WAITING_MS		300
#define POLL_MS			20
#define STEP_MS			30000
#define SETTLE_MS		20000

struct session
{
	PGconn	   *conn;
	int			pid;
	size_t		waiting;		/* step under way, or MAP_NONE */
};

struct driver
{
	const struct spec *spec;
	const char **conninfos;
	size_t		node_count;
	size_t		node_room;
	char		schema[64];		/* of the current permutation */
	PGconn	  **controls;		/* by node */
	struct session *sessions;
	bool		is_bad;
};

static int64_t
now_ms(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_MONOTONIC, &ts);
	return (int64_t) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}

static PGconn *
connect_to(const struct driver *driver, int node, const char *name)
{
	const char *names[] = {"dbname", "application_name", "connect_timeout", NULL};
	const char *values[] = {driver->conninfos[node - 1], name, "10", NULL};
	PGconn	   *conn = PQconnectdbParams(names, values, 1);

	if (PQstatus(conn) != CONNECTION_OK)
		die("could not connect to node %d: %s", node, PQerrorMessage(conn));
	return conn;
}

static void
print_result(const PGresult *result)
{
	PQprintOpt	options = {.header = true,.align = true,.fieldSep = "|"};
	const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);

	switch (PQresultStatus(result))
	{
		case PGRES_TUPLES_OK:
			PQprint(stdout, result, &options);
			break;
		case PGRES_COMMAND_OK:
			break;
		default:
			if (state == NULL)
				printf("ERROR:  connection lost\n");
			else if (strncmp(state, "40", 2) == 0)
				printf("ERROR:  %s\n", state);
			else
				printf("ERROR:  %s: %s\n", state, PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY));
	}
}

static void
must_run(PGconn *conn, const char *sql)
{
	PGresult   *result = PQexec(conn, sql);

	if (PQresultStatus(result) != PGRES_COMMAND_OK && PQresultStatus(result) != PGRES_TUPLES_OK)
		die("%s: %s", sql, PQerrorMessage(conn));
	if (PQresultStatus(result) == PGRES_TUPLES_OK)
		print_result(result);
	PQclear(result);
}

static long long
get_number(PGconn *conn, const char *sql)
{
	PGresult   *result = PQexec(conn, sql);
	long long	number;

	if (PQresultStatus(result) != PGRES_TUPLES_OK || PQntuples(result) != 1)
		die("%s: %s", sql, PQerrorMessage(conn));
	number = strtoll(PQgetvalue(result, 0, 0), NULL, 10);
	PQclear(result);
	return number;
}

static void
pause_ms(long ms)
{
	nanosleep(&(struct timespec) {.tv_nsec = ms * 1000000}, NULL);
}

static void
settle(struct driver *driver)
{
	int64_t		deadline_ms = now_ms() + SETTLE_MS;

	for (;;)
	{
		long long	first = get_number(driver->controls[0], "SELECT mtm.applied_index()");
		size_t		equal = 1;

		while (equal < driver->node_count &&
			   get_number(driver->controls[equal], "SELECT mtm.applied_index()") == first)
			equal++;
		if (equal == driver->node_count)
			return;
		if (now_ms() > deadline_ms)
		{
			puts("the nodes did not settle");
			driver->is_bad = true;
			return;
		}
		pause_ms(2);
	}
}

/*
 * By another session of the spec: the applier and autovacuum hold their locks for
 * a moment only, however long the machine stands still in it.
 */
static bool
is_blocked(const struct driver *driver, size_t session)
{
	char	   *sql;
	size_t		size;
	bool		blocked;
	FILE	   *out = open_memstream(&sql, &size);

	if (out == NULL)
		die("out of memory");
	fprintf(out, "SELECT (pg_blocking_pids(%d) && '{", driver->sessions[session].pid);
	for (size_t s = 0; s < driver->spec->session_count; s++)
		fprintf(out, "%s%d", s > 0 ? "," : "", driver->sessions[s].pid);
	fputs("}')::int", out);
	fclose(out);
	blocked = get_number(driver->controls[driver->spec->sessions[session].node - 1], sql) != 0;
	free(sql);
	return blocked;
}

/* Waits for data on the session's connection; true when a result is complete. */
static bool
is_done(struct session *session, int wait_ms)
{
	struct pollfd fd = {.fd = PQsocket(session->conn),.events = POLLIN};

	if (PQisBusy(session->conn) && poll(&fd, 1, wait_ms) > 0 && !PQconsumeInput(session->conn))
		return true;
	return !PQisBusy(session->conn);
}

static void
print_answer(struct session *session)
{
	PGresult   *result;

	while ((result = PQgetResult(session->conn)) != NULL)
	{
		print_result(result);
		PQclear(result);
	}
	session->waiting = MAP_NONE;
}

/*
 * Waits until the session's step is done.  With may_wait, also returns (false)
 * when it has been blocked by a lock for a while.
 */
static bool
finish_step(struct driver *driver, size_t session, bool may_wait)
{
	int64_t		start_ms = now_ms();
	int64_t		blocked_since_ms = -1;

	while (!is_done(&driver->sessions[session], POLL_MS))
	{
		if (now_ms() - start_ms > STEP_MS)
			die("step %s of session %s takes too long",
				driver->spec->steps[driver->sessions[session].waiting].name,
				driver->spec->sessions[session].name);
		if (!may_wait)
			continue;
		if (!is_blocked(driver, session))
			blocked_since_ms = -1;
		else if (blocked_since_ms < 0)
			blocked_since_ms = now_ms();
		else if (now_ms() - blocked_since_ms > WAITING_MS)
			return false;
	}
	return true;
}

/* Steps that waited and can go on now.  Locks are given up before a commit is answered. */
static void
report_completed(struct driver *driver)
{
	for (size_t s = 0; s < driver->spec->session_count; s++)
	{
		struct session *session = &driver->sessions[s];

		if (session->waiting == MAP_NONE || !finish_step(driver, s, true))
			continue;
		printf("step %s: <... completed>\n", driver->spec->steps[session->waiting].name);
		print_answer(session);
		settle(driver);
	}
}

static void
run_step(struct driver *driver, size_t number)
{
	const struct spec_step *step = &driver->spec->steps[number];
	struct session *session = &driver->sessions[step->session];

	if (session->waiting != MAP_NONE)
	{
		finish_step(driver, step->session, false);
		report_completed(driver);
	}
	session->waiting = number;
	if (!PQsendQuery(session->conn, step->sql))
		die("step %s: %s", step->name, PQerrorMessage(session->conn));
	if (!finish_step(driver, step->session, true))
	{
		printf("step %s: %s <waiting ...>\n", step->name, step->sql);
		return;
	}
	printf("step %s: %s\n", step->name, step->sql);
	print_answer(session);
	settle(driver);
	report_completed(driver);
}

/* The same answer on every node is printed once. */
static void
check_nodes(struct driver *driver)
{
	char	   *first = NULL;

	for (size_t n = 0; n < driver->node_count; n++)
	{
		PGresult   *result = PQexec(driver->controls[n], driver->spec->check);
		char	   *text;
		size_t		size;
		FILE	   *out = open_memstream(&text, &size);

		if (PQresultStatus(result) != PGRES_TUPLES_OK || out == NULL)
			die("%s: %s", driver->spec->check, PQerrorMessage(driver->controls[n]));
		PQprint(out, result, &(PQprintOpt) {.header = true,.align = true,.fieldSep = "|"});
		fclose(out);
		PQclear(result);
		if (first == NULL)
		{
			printf("\nall nodes:\n%s", text);
			first = text;
			continue;
		}
		if (strcmp(first, text) != 0)
		{
			printf("but node %zu:\n%s", n + 1, text);
			driver->is_bad = true;
		}
		free(text);
	}
	free(first);
}

static void
run_on_schema(const struct driver *driver, PGconn *conn, const char *command)
{
	char		sql[128];

	snprintf(sql, sizeof sql, "%s %s", command, driver->schema);
	must_run(conn, sql);
}

static void
start_sessions(struct driver *driver)
{
	for (size_t s = 0; s < driver->spec->session_count; s++)
	{
		const struct spec_session *session = &driver->spec->sessions[s];
		PGconn	   *conn = connect_to(driver, session->node, session->name);

		must_run(conn, "SET client_min_messages = warning");
		run_on_schema(driver, conn, "SET search_path =");
		if (session->setup != NULL)
			must_run(conn, session->setup);
		driver->sessions[s] = (struct session) {.conn = conn,.pid = PQbackendPID(conn),.waiting = MAP_NONE};
	}
}

static void
end_sessions(struct driver *driver)
{
	for (size_t s = 0; s < driver->spec->session_count; s++)
	{
		const char *teardown = driver->spec->sessions[s].teardown;

		if (driver->sessions[s].waiting != MAP_NONE)
		{
			finish_step(driver, s, false);
			report_completed(driver);
		}
		if (teardown != NULL)
			must_run(driver->sessions[s].conn, teardown);
		PQfinish(driver->sessions[s].conn);
		driver->sessions[s].conn = NULL;
	}
}

static void
run_permutation(struct driver *driver, const struct spec_permutation *permutation)
{
	printf("\nstarting permutation:");
	for (size_t i = 0; i < permutation->count; i++)
		printf(" %s", driver->spec->steps[permutation->steps[i]].name);
	putchar('\n');

	snprintf(driver->schema, sizeof driver->schema, "permutation_%d_%td", (int) getpid(),
			 permutation - driver->spec->permutations);
	run_on_schema(driver, driver->controls[0], "CREATE SCHEMA");
	for (size_t n = 0; n < driver->node_count; n++)
		run_on_schema(driver, driver->controls[n], "SET search_path =");
	if (driver->spec->setup != NULL)
		must_run(driver->controls[0], driver->spec->setup);
	settle(driver);
	start_sessions(driver);
	for (size_t i = 0; i < permutation->count; i++)
	{
		run_step(driver, permutation->steps[i]);
		fflush(stdout);
	}
	end_sessions(driver);
	settle(driver);
	if (driver->spec->check != NULL)
		check_nodes(driver);
	if (driver->spec->teardown != NULL)
		must_run(driver->controls[0], driver->spec->teardown);
	run_on_schema(driver, driver->controls[0], "DROP SCHEMA");
	settle(driver);
}

int
main(int argc, char **argv)
{
	struct spec spec;
	struct driver driver = {.spec = &spec};
	int			c;

	while ((c = getopt(argc, argv, "d:")) != -1)
		if (c == 'd')
			*VEC_PUSH(driver.conninfos, driver.node_count, driver.node_room) = optarg;
		else
			die("usage: mtmiso -d CONNINFO [-d CONNINFO ...] SPEC");
	if (argc - optind != 1 || driver.node_count == 0)
		die("usage: mtmiso -d CONNINFO [-d CONNINFO ...] SPEC");

	spec_read(&spec, argv[optind]);
	for (size_t s = 0; s < spec.session_count; s++)
		if ((size_t) spec.sessions[s].node > driver.node_count)
			die("session %s is on node %d, but there are %zu", spec.sessions[s].name,
				spec.sessions[s].node, driver.node_count);
	driver.controls = xcalloc(driver.node_count, sizeof *driver.controls);
	for (size_t n = 0; n < driver.node_count; n++)
	{
		driver.controls[n] = connect_to(&driver, (int) n + 1, "mtmiso");
		must_run(driver.controls[n], "SET client_min_messages = warning");
	}
	driver.sessions = xcalloc(spec.session_count, sizeof *driver.sessions);

	printf("%zu sessions\n", spec.session_count);
	for (size_t p = 0; p < spec.permutation_count; p++)
		run_permutation(&driver, &spec.permutations[p]);
	for (size_t n = 0; n < driver.node_count; n++)
		PQfinish(driver.controls[n]);
	return driver.is_bad ? EXIT_ANOMALY : 0;
}
