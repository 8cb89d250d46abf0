/*-------------------------------------------------------------------------
 *
 * standby_promote.c
 *		mtm standby promote
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdlib.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "archive.h"
#include "run.h"

#define DEFAULT_TIMEOUT_S 60
#define PRIMARY_MS 3000			/* a primary that takes longer counts as gone */
#define POLL_MS 50

struct promotion
{
	struct standby s;
	const struct invocation *inv;
	int			timeout_s;
	bool		primary_answers;
};

/* First column of the first row; NULL: no answer */
static const char *
ask(PGconn *conn, const char *sql)
{
	return connection_value(conn, sql, 0, STANDBY_ANSWER_MS);
}

/* Two servers that take writes of the same data never come together again */
static enum mtm_exit
check_primary_gone(struct promotion *m)
{
	const char *error;
	const char *recovery = NULL;
	PGconn	   *conn = connection_open(m->s.primary, PRIMARY_MS, &error);

	/* a server that wants another password is there all the same */
	if (conn == NULL && !connection_wanted_password())
	{
		progress("the primary does not answer: %s", error);
		return MTM_EXIT_OK;
	}
	if (conn != NULL)
		recovery = ask(conn, "SELECT pg_is_in_recovery()");
	PQfinish(conn);
	if (recovery != NULL && recovery[0] == 't')
		return MTM_EXIT_OK;
	if (option_overrides(m->inv, OPT_IGNORE_PRIMARY))
	{
		m->primary_answers = true;
		warning("the primary is still running: two servers will now accept writes");
		return MTM_EXIT_OK;
	}
	fail(MTM_EXIT_REFUSED, "the primary is still running (%s): two servers would accept writes (split brain)", m->s.primary);
	hint("Stop the primary before promoting, then run \"mtm standby rejoin\" there to make it a standby. Use --ignore-primary "
		 "to promote anyway.");
	return MTM_EXIT_REFUSED;
}

/*
 * Asks until the answer is yes.  No statement waits, for replay could have to wait for its
 * snapshot; and one that replay cancels is repeated.  NULL, or why there is no such answer.
 */
static const char *
await(PGconn *conn, const char *sql, int timeout_s)
{
	const int64_t deadline = clock_ms() + (int64_t) timeout_s * 1000;

	for (;;)
	{
		PGresult   *result = connection_query(conn, sql, 0, NULL, STANDBY_ANSWER_MS);
		const bool	answered = PQresultStatus(result) == PGRES_TUPLES_OK;
		const bool	yes = answered && PQgetvalue(result, 0, 0)[0] == 't';
		const char *state = PQresultErrorField(result, PG_DIAG_SQLSTATE);
		const char *error = answered || (state != NULL && strncmp(state, "40", 2) == 0) ? NULL : result_error(result, conn);

		PQclear(result);
		if (yes)
			return NULL;
		if (error != NULL)
			return error;
		if (clock_ms() > deadline)
			return text_format("timed out after %d s", timeout_s);
		sleep_ms(POLL_MS);
	}
}

/* Clients have to find it there now */
static void
tell_addresses(PGconn *conn)
{
	const char *port = ask(conn, "SHOW port");
	const char *listen = ask(conn, "SHOW listen_addresses");
	const char *outside = ask(conn, "SELECT bool_or(trim(a) !~ '^(localhost|127[.].*|::1|)$')"
							  " FROM string_to_table(current_setting('listen_addresses'), ',') a");

	if (port == NULL || listen == NULL)
		return;
	if (outside != NULL && outside[0] == 't')
	{
		progress("it listens on port %s of %s", port, strcmp(listen, "*") == 0 ? "all addresses of this machine" : listen);
		return;
	}
	warning("other machines cannot reach it: it listens on port %s of %s only", port, listen[0] ? listen : "its Unix socket");
	hint("ALTER SYSTEM SET listen_addresses = '*', and restart it.");
}

static const char *
copied_path(const struct standby *s)
{
	return text_format("%s/pg_multimaster/copied_from", s->dir);
}

bool
standby_is_read_only_copy(const struct standby *s)
{
	const char *value = text_line_value(file_read(copied_path(s), true), "read_only");

	return value != NULL && strcmp(value, "on") == 0;
}

/* Through the file, because we may be connected to a database without the extension.  The first line with a key counts. */
static bool
release_copy(const struct standby *s)
{
	const char *text = file_read(copied_path(s), false);

	return text != NULL && file_write(copied_path(s), text_format("read_only = off\n%s", text), 0600);
}

/* It takes writes */
static enum mtm_exit
settle(struct promotion *m, PGconn *conn)
{
	const struct primary self = {.conn = conn};
	const char *index;
	enum mtm_exit rc;

	if (standby_is_read_only_copy(&m->s) && !release_copy(&m->s))
		return MTM_EXIT_CONFIG;
	m->s.promoted = true;
	rc = standby_conf_write(&m->s);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress("promoted: %s accepts writes on port %d, on timeline %s starting at %s", m->s.dir, m->s.port,
			 ask(conn, "SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int"),
			 ask(conn, "SELECT pg_current_wal_lsn()"));
	tell_addresses(conn);
	(void) probe_remove(&m->s, &self);
	index = ask(conn, "SELECT to_regproc('mtm.applied_index')");
	if (index != NULL && (index = ask(conn, "SELECT applied_index FROM mtm.status()")) != NULL)
		progress("it holds the cluster's transactions up to Raft log index %s, and is not a member of the cluster", index);
	hint("Do not let the former primary accept writes again. On its machine, run \"mtm standby rejoin --from "
		 "HOST_OF_THIS_SERVER --dir ITS_DIRECTORY\".");
	return MTM_EXIT_OK;
}

static enum mtm_exit
promote(struct promotion *m, PGconn *conn)
{
	const char *why = await(conn, "SELECT CASE WHEN pg_is_wal_replay_paused() THEN pg_wal_replay_resume() IS NOT NULL ELSE true END",
							m->timeout_s);

	/* what was received is replayed before recovery ends */
	if (why == NULL)
		why = await(conn, "SELECT coalesce(pg_last_wal_receive_lsn() <= pg_last_wal_replay_lsn(), true)", m->timeout_s);
	if (why != NULL)
	{
		fail(MTM_EXIT_TIMEOUT, "the received WAL has not been fully replayed (%s); nothing was changed", why);
		hint("A query on the standby might be blocking replay; see pg_stat_activity. Retry with a longer --timeout.");
		return MTM_EXIT_TIMEOUT;
	}
	/* the standby of a node never takes that node's place */
	if (archive_before_promotion(&m->s, conn, m->primary_answers || path_exists(copied_path(&m->s))) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	why = await(conn, "SELECT pg_promote(false)", m->timeout_s);
	if (why == NULL)
		why = await(conn, "SELECT NOT pg_is_in_recovery()", m->timeout_s);
	if (why != NULL)
	{
		fail(MTM_EXIT_TIMEOUT, "the promotion did not finish (%s); see %s", why, standby_log(&m->s));
		hint("It might still be in progress. Run the same command again to complete it.");
		return MTM_EXIT_TIMEOUT;
	}
	return settle(m, conn);
}

static int
promote_as_owner(void *arg)
{
	struct promotion *m = arg;
	const char *password = standby_password(&m->s);
	const char *recovery;
	const char *error;
	PGconn	   *conn;
	enum mtm_exit rc = check_primary_gone(m);

	if (rc != MTM_EXIT_OK)
		return rc;
	sandbox_clear_environment();
	conn = standby_connect(&m->s, password, &error);
	if (conn == NULL)
	{
		fail(MTM_EXIT_CONNECT, "the standby does not answer: %s", error);
		hint("Start it: %s", standby_start_command(&m->s));
		return MTM_EXIT_CONNECT;
	}
	recovery = ask(conn, "SELECT pg_is_in_recovery()");
	if (recovery != NULL && recovery[0] != 't' && m->s.promoted)
		rc = fail(MTM_EXIT_REFUSED, "%s is already a primary", m->s.dir);
	else if (recovery != NULL && recovery[0] != 't')
		rc = settle(m, conn);	/* an earlier command was interrupted */
	else
		rc = promote(m, conn);
	PQfinish(conn);
	return rc;
}

enum mtm_exit
run_standby_promote(const struct invocation *inv)
{
	struct promotion m = {.inv = inv};
	enum mtm_exit rc;

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 86400, &m.timeout_s))
		return MTM_EXIT_USAGE;
	rc = standby_open(inv, &m.s);
	if (rc == MTM_EXIT_OK)
		rc = standby_as_owner(inv, &m.s, promote_as_owner, &m);
	return rc;
}
