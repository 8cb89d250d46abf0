/*-------------------------------------------------------------------------
 *
 * standby_verify.c
 *		mtm standby verify: does the standby follow its primary?
 *
 * That positions agree proves little: a receiver may be there while replay
 * stands still, and a server that was promoted has positions, too.  So a row
 * is written on the primary, and must be read on the standby.  It is written
 * only after the two are known to be one system: never to a stranger.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../cert/cert.h"
#include "../server/connection.h"
#include "../server/sandbox.h"
#include "run.h"

#define DEFAULT_TIMEOUT_S 10
#define POLL_MS 50
#define PROBE_SCHEMA "mtm_standby"

/* One comparison */
struct findings
{
	const struct standby *s;
	const struct primary *p;
	PGconn	   *conn;			/* of the standby */
	struct table *t;			/* may be NULL */
	enum mtm_exit rc;			/* the first failure's */
	const char *sentence;		/* the first failure's */
	bool		paused;
};

static void
note(struct findings *f, const char *check, const char *result, const char *detail)
{
	struct cell *row;

	if (f->t == NULL)
		return;
	row = table_row(f->t);
	row[0] = cell_text(check);
	row[1] = cell_text(result);
	row[2] = cell_text(detail);
}

static void
failed(struct findings *f, const char *check, enum mtm_exit rc, const char *detail)
{
	note(f, check, "failed", detail);
	if (f->rc != MTM_EXIT_OK)
		return;
	f->rc = rc;
	f->sentence = detail;
}

/* Errors are not printed: a standby may not have the probe's table yet */
static const char *
ask(PGconn *conn, const char *sql, int column)
{
	return connection_value(conn, sql, column, STANDBY_ANSWER_MS);
}

/* ---- one system, one in recovery ---- */

static bool
check_identity(struct findings *f)
{
	const char *system_id = ask(f->conn, "SELECT system_identifier FROM pg_control_system()", 0);
	const char *recovery = ask(f->conn, "SELECT pg_is_in_recovery()", 0);
	const char *timeline = ask(f->conn, "SELECT timeline_id FROM pg_control_checkpoint()", 0);
	bool		on_it;

	if (system_id == NULL || recovery == NULL)
	{
		failed(f, "identity", MTM_EXIT_CONNECT, "could not read the standby's status");
		return false;
	}
	if (strcmp(system_id, f->p->system_id) != 0)
	{
		failed(f, "identity", MTM_EXIT_DIFFERENT,
			   text_format("%s:%s has a different system identifier (%s) from this standby (%s): wrong host",
						   f->p->host, f->p->port, f->p->system_id, system_id));
		return false;
	}
	note(f, "identity", "ok", text_format("system identifier %s on both", system_id));
	if (recovery[0] != 't')
	{
		failed(f, "recovery", MTM_EXIT_DIFFERENT,
			   text_format("it was promoted and accepts writes on timeline %s", timeline ? timeline : "unknown"));
		return false;
	}
	note(f, "recovery", "ok", "it is in recovery");
	if (f->p->in_recovery)
	{
		failed(f, "primary", MTM_EXIT_DIFFERENT,
			   text_format("%s:%s is itself in recovery, so it is not a primary", f->p->host, f->p->port));
		return false;
	}
	if (f->t != NULL && f->p->node_id != 0 && (!standby_shares_history(f->s, f->p, &on_it) || (f->s->history != NULL && !on_it)))
	{
		failed(f, "timeline", MTM_EXIT_DIFFERENT,
			   text_format("node %d is not the server that the standby was copied from; use \"mtm standby move\"", f->p->node_id));
		return false;
	}
	return true;
}

const char *
standby_missing_settings(const struct standby *s, PGconn *conn)
{
	static const char *const names[][2] = {
		{"max_connections", "max_connections setting:"}, {"max_worker_processes", "max_worker_processes setting:"}, {"max_wal_senders", "max_wal_senders setting:"},
		{"max_prepared_transactions", "max_prepared_xacts setting:"}, {"max_locks_per_transaction", "max_locks_per_xact setting:"}
	};
	const char *lines = NULL;

	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
	{
		const char *needed = standby_control_value(s, names[i][1]);
		const char *present = ask(conn, text_format("SHOW %s", names[i][0]), 0);

		if (needed != NULL && present != NULL && atoi(present) < atoi(needed))
			lines = text_format("%s%s = %s\n", lines ? lines : "", names[i][0], needed);
	}
	return lines;
}

static void
check_pause(struct findings *f)
{
	const char *state = ask(f->conn, "SELECT pg_get_wal_replay_pause_state()", 0);
	const char *missing;

	f->paused = state != NULL && strcmp(state, "not paused") != 0;
	if (f->paused && (missing = standby_missing_settings(f->s, f->conn)) != NULL)
		failed(f, "replay", MTM_EXIT_DEGRADED,
			   text_format("replay has stopped because the primary has %.*s; %s", (int) strcspn(missing, "\n"), missing, f->p->node_id != 0 && f->s->history == NULL ?
						   "\"mtm standby register\" lets the standby adopt such settings" : "set the same on the standby, and restart it"));
	else if (f->paused)
		failed(f, "replay", MTM_EXIT_DEGRADED,
			   "replay was stopped by pg_wal_replay_pause(); use pg_wal_replay_resume() to continue");
}

/* ---- the row that must arrive ---- */

/* Milliseconds until it was there; -1: not within timeout_ms.  A delayed standby only has to receive it. */
static int
await_probe(const struct findings *f, const char *token, int timeout_ms)
{
	const char *sql = text_format("SELECT 1 FROM " PROBE_SCHEMA ".probe WHERE name = %s AND token = '%s'",
								  sql_literal(f->p, f->s->name), token);
	int64_t		started = clock_ms();

	if (ask(f->conn, "SELECT 1 WHERE current_setting('recovery_min_apply_delay') <> '0'", 0) != NULL)
		sql = text_format("SELECT 1 WHERE pg_last_wal_receive_lsn() >= '%s'", ask(f->p->conn, "SELECT pg_current_wal_flush_lsn()", 0));
	for (;;)
	{
		struct text_block *mark = text_mark();
		bool		there = ask(f->conn, sql, 0) != NULL;

		text_release(mark);
		if (there)
			return (int) (clock_ms() - started);
		if (clock_ms() - started > timeout_ms || process_interrupted || PQstatus(f->conn) != CONNECTION_OK)
			return -1;
		sleep_ms(POLL_MS);
	}
}

/* That is to be expected of a node which is not online */
static void
probe_not_written(struct findings *f, const char *message)
{
	const char *state = f->p->node_id != 0 ? ask(f->p->conn, "SELECT status FROM mtm.status() WHERE status <> 'online'", 0) : NULL;

	if (state == NULL)
		failed(f, "probe", MTM_EXIT_INTERNAL, message);
	else
		failed(f, "probe", MTM_EXIT_DEGRADED,
			   text_format("node %d is not online (%s); if it will not return, use \"mtm standby move\"", f->p->node_id, state));
}

static void
check_probe(struct findings *f, int timeout_s)
{
	uint64_t	random;
	const char *token;
	int			ms;

	if (getrandom(&random, sizeof(random), 0) != sizeof(random))
		random = (uint64_t) clock_ms();
	token = text_format("%016llx", (unsigned long long) random);
	if (ask(f->p->conn, "SELECT to_regclass('" PROBE_SCHEMA ".probe')", 0) == NULL &&
		(primary_execute(f->p, "CREATE SCHEMA IF NOT EXISTS " PROBE_SCHEMA) != MTM_EXIT_OK ||
		 primary_execute(f->p, "CREATE TABLE IF NOT EXISTS " PROBE_SCHEMA
						 ".probe (name text PRIMARY KEY, token text NOT NULL, written timestamptz NOT NULL)") != MTM_EXIT_OK))
	{
		probe_not_written(f, "could not create the probe table on the primary");
		return;
	}
	if (primary_execute(f->p, text_format("INSERT INTO " PROBE_SCHEMA ".probe VALUES (%s, '%s', now())"
										  " ON CONFLICT (name) DO UPDATE SET token = excluded.token, written = excluded.written",
										  sql_literal(f->p, f->s->name), token)) != MTM_EXIT_OK)
	{
		probe_not_written(f, "the probe row could not be written on the primary");
		return;
	}
	/* while replay stands still there is nothing to wait for */
	ms = f->paused ? -1 : await_probe(f, token, timeout_s * 1000);
	if (ms < 0)
		failed(f, "probe", MTM_EXIT_DEGRADED,
			   f->paused ? "a row written on the primary does not arrive" :
			   text_format("a row written on the primary has not arrived within %d s", timeout_s));
	else
		note(f, "probe", "ok", text_format("a row written on the primary arrived within %d ms", ms));
}

bool
probe_remove(const struct standby *s, const struct primary *p)
{
	const char *ours = text_format("FROM " PROBE_SCHEMA ".probe WHERE name = %s", sql_literal(p, s->name));

	if (ask(p->conn, "SELECT to_regclass('" PROBE_SCHEMA ".probe')", 0) != NULL)
	{
		if (ask(p->conn, text_format("SELECT 1 %s", ours), 0) != NULL &&
			primary_execute(p, text_format("DELETE %s", ours)) != MTM_EXIT_OK)
			return false;
		if (ask(p->conn, "SELECT 1 FROM " PROBE_SCHEMA ".probe", 0) != NULL)
			return true;
		if (primary_execute(p, "DROP TABLE " PROBE_SCHEMA ".probe") != MTM_EXIT_OK)
			return false;
	}
	/* also one that an interrupted command has left without the table */
	return ask(p->conn, "SELECT to_regnamespace('" PROBE_SCHEMA "')", 0) == NULL ||
		primary_execute(p, "DROP SCHEMA " PROBE_SCHEMA) == MTM_EXIT_OK;
}

/* ---- connection, positions ---- */

/* The probe has arrived, but on a busy primary the WAL sender only notes that it has caught up when there is a pause. */
static const char *
await_streaming(const struct findings *f, const char *sql, int timeout_s)
{
	if (f->rc == MTM_EXIT_OK)
		(void) connection_wait(f->p->conn, text_format("SELECT 1 WHERE NOT EXISTS (%s AND r.state = 'streaming')", sql), timeout_s * 1000);
	return ask(f->p->conn, sql, 0);
}

static void
check_connection(struct findings *f, int timeout_s)
{
	const char *sql = text_format("SELECT r.state, s.ssl, s.version, s.cipher, r.sync_state FROM pg_stat_replication r"
								  " LEFT JOIN pg_stat_ssl s USING (pid) WHERE r.application_name = %s",
								  sql_literal(f->p, f->s->name));
	const char *state = await_streaming(f, sql, timeout_s);
	const char *ssl = ask(f->p->conn, sql, 1);
	const char *from = ask(f->conn, "SELECT sender_host || ':' || sender_port FROM pg_stat_wal_receiver", 0);
	const char *last = file_tail(standby_log(f->s), 8);

	/* The receiver's last error is the cause, and the missing probe row only its effect. */
	for (const char *error = last; (error = strstr(error, "FATAL: ")) != NULL; error++)
		last = text_format("%.*s", (int) strcspn(error, "\n"), error);
	if (state == NULL && !f->paused && f->rc == MTM_EXIT_DEGRADED)
		f->rc = MTM_EXIT_OK;
	if (state == NULL)
		failed(f, "connection", MTM_EXIT_DEGRADED, from != NULL ?
			   text_format("it is not connected to this primary: it receives WAL from %s", from) :
			   text_format("it has no connection to the primary. Its log ends with: %s", strchr(last, '\n') ? strrchr(last, '\n') + 1 : last));
	else if (strcmp(state, "streaming") != 0)
		failed(f, "connection", MTM_EXIT_DEGRADED, text_format("the connection is in state \"%s\"", state));
	else
		note(f, "connection", "ok", text_format("streaming, %s", ask(f->p->conn, sql, 4)));
	if (!f->s->tls || state == NULL)
		return;
	if (ssl != NULL && ssl[0] == 't')
		note(f, "tls", "ok", text_format("%s, %s, certificate and host name verified", ask(f->p->conn, sql, 2), ask(f->p->conn, sql, 3)));
	else
		failed(f, "tls", MTM_EXIT_DEGRADED, "the connection is not encrypted");
}

/* Both servers' timelines: a standby cannot follow past the point where they parted */
static void
check_timeline(struct findings *f)
{
	const char *primary = ask(f->p->conn, "SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int", 0);
	const char *standby = ask(f->conn, "SELECT received_tli FROM pg_stat_wal_receiver", 0);

	if (primary == NULL || standby == NULL)
		return;					/* "connection" has told */
	if (strcmp(primary, standby) != 0)
		failed(f, "timeline", MTM_EXIT_DEGRADED,
			   text_format("the primary is on timeline %s, the standby receives timeline %s", primary, standby));
	else
		note(f, "timeline", "ok", text_format("%s on both", primary));
}

static void
check_positions(struct findings *f)
{
	const char *flush = ask(f->p->conn, "SELECT pg_current_wal_flush_lsn()", 0);
	const char *sql = text_format("SELECT coalesce(pg_last_wal_receive_lsn()::text, 'none'), pg_last_wal_replay_lsn(),"
								  " greatest(0, '%s'::pg_lsn - pg_last_wal_replay_lsn())::bigint,"
								  " CASE WHEN '%s'::pg_lsn <= pg_last_wal_replay_lsn() THEN 0"
								  "  ELSE round(extract(epoch FROM clock_timestamp() - pg_last_xact_replay_timestamp()), 1) END",
								  flush ? flush : "0/0", flush ? flush : "0/0");
	const char *receive = ask(f->conn, sql, 0);
	const char *replay = ask(f->conn, sql, 1);
	const char *bytes = ask(f->conn, sql, 2);
	const char *seconds = ask(f->conn, sql, 3);

	if (flush == NULL || replay == NULL || bytes == NULL)
	{
		failed(f, "position", MTM_EXIT_CONNECT, "could not read the WAL positions");
		return;
	}
	note(f, "receive", "ok", text_format("received up to %s; the primary is at %s", receive, flush));
	if (!f->paused)
		note(f, "replay", "ok", text_format("replayed up to %s", replay));
	note(f, "lag", "ok", text_format("%s bytes, %s s", bytes, seconds ? seconds : "unknown"));
}

/* ---- what it may need tomorrow ---- */

static void
check_slot(struct findings *f)
{
	const char *sql = text_format("SELECT coalesce(wal_status, 'lost'), safe_wal_size FROM pg_replication_slots WHERE slot_name = %s",
								  sql_literal(f->p, f->s->name));
	const char *status = ask(f->p->conn, sql, 0);
	const char *left = ask(f->p->conn, sql, 1);

	if (!f->s->slot)
		return;
	if (status == NULL && (primary_is_busy(f->p) || PQstatus(f->p->conn) != CONNECTION_OK))
		failed(f, "slot", MTM_EXIT_CONNECT, "the primary does not answer");
	else if (status == NULL)
		failed(f, "slot", MTM_EXIT_DEGRADED, text_format("the primary has no slot \"%s\": use \"mtm standby rejoin "
														 "--dir %s\" to create it", f->s->name, f->s->dir));
	else if (strcmp(status, "lost") == 0 || strcmp(status, "unreserved") == 0)
		failed(f, "slot", MTM_EXIT_DEGRADED,
			   text_format("the slot \"%s\" is %s: the standby fell more than max_slot_wal_keep_size behind. \"mtm "
						   "standby rejoin --dir %s\" repairs it",
						   f->s->name, status, f->s->dir));
	else
		note(f, "slot", "ok", left ? text_format("%s; %s bytes until it is lost", status, left) : text_format("%s, without a limit", status));
}

static void
check_archive(struct findings *f)
{
	static const char *const sql =
		"SELECT failed_count, coalesce(last_archived_wal, 'none'), last_failed_wal"
		" FROM pg_stat_archiver WHERE last_failed_time IS NOT NULL AND last_failed_time > coalesce(last_archived_time, '-infinity')";
	const char *wal = ask(f->p->conn, sql, 2);

	if (f->s->archive == NULL)
		return;
	if (connection_query_failed())
		failed(f, "archive", MTM_EXIT_CONNECT, "the primary does not answer");
	else if (wal != NULL)
		failed(f, "archive", MTM_EXIT_DEGRADED, text_format("the primary cannot archive %s: see its server log", wal));
	else if (ask(f->p->conn, "SELECT 1 WHERE current_setting('archive_mode') <> 'off'"
				 " AND current_setting('archive_command') || current_setting('archive_library') <> ''", 0) == NULL)
		note(f, "archive", "warning", text_format("the primary does not archive its WAL, so %s falls behind", f->s->archive));
	else
		note(f, "archive", "ok", text_format("%s, up to %s", f->s->archive,
											 ask(f->p->conn, "SELECT coalesce(last_archived_wal, 'nothing yet') FROM pg_stat_archiver", 0)));
}

/* A certificate that has expired breaks nothing until the next connection */
static void
check_certificate(struct findings *f)
{
	const char *text;
	struct cert_facts facts;

	if (!f->s->tls)
		return;
	text = primary_file(f->p, "current_setting('ssl_cert_file')");
	if (text == NULL || !cert_parse(text, &facts))
		note(f, "certificate", "warning", "the primary's certificate could not be read");
	else if (cert_days_left(&facts) < 0)
		failed(f, "certificate", MTM_EXIT_DEGRADED,
			   text_format("the primary's certificate (%s) %s: the next connection will fail", facts.subject, cert_validity(&facts)));
	else
		note(f, "certificate", cert_days_left(&facts) < CERT_WARN_DAYS ? "warning" : "ok",
			 text_format("%s, %s", facts.subject, cert_validity(&facts)));
}

static void
check_cluster(struct findings *f)
{
	const char *there;
	const char *here;

	if (f->p->node_id == 0)
		return;
	there = ask(f->p->conn, "SELECT mtm.applied_index()", 0);
	here = ask(f->conn, "SELECT mtm.applied_index()", 0);
	if (there == NULL || here == NULL)
		failed(f, "cluster", MTM_EXIT_DEGRADED, "could not read the Raft log index on both servers");
	else
		note(f, "cluster", "ok", text_format("node %d has applied Raft log index %s, the standby has its transactions up to %s",
											 f->p->node_id, there, here));
}

enum mtm_exit
standby_compare(const struct standby *s, const struct primary *p, int timeout_s,
				struct table *t, const char **summary)
{
	struct findings f = {.s = s, .p = p, .t = t, .rc = MTM_EXIT_OK};
	const char *password = PQconnectionUsedPassword(p->conn) ? PQpass(p->conn) : NULL;
	const char *error;

	f.conn = standby_connect(s, password, &error);
	if (f.conn == NULL)
	{
		/* what the primary knows of it tells whether it can come back */
		failed(&f, "standby", MTM_EXIT_CONNECT, text_format("the standby does not answer: %s", error));
		check_slot(&f);
		check_archive(&f);
	}
	else if (check_identity(&f))
	{
		check_pause(&f);
		check_probe(&f, timeout_s);
		check_connection(&f, timeout_s);
		check_timeline(&f);
		check_positions(&f);
		check_slot(&f);
		check_archive(&f);
		check_certificate(&f);
		check_cluster(&f);
	}
	PQfinish(f.conn);
	*summary = f.rc == MTM_EXIT_OK ?
		text_format("the standby %s follows %s:%s", s->name, p->host, p->port) : f.sentence;
	return f.rc;
}

struct verification
{
	struct standby s;
	const struct invocation *inv;
	int			timeout_s;
};

static int
verify_as_owner(void *arg)
{
	static const char *const columns[] = {"check", "result", "detail"};
	struct verification *v = arg;
	enum table_format format = table_format_of(v->inv);
	struct table *t = table_new(3, columns);
	struct primary p;
	const char *summary;
	enum mtm_exit rc = primary_open(v->inv, &v->s, &p);

	if (rc != MTM_EXIT_OK && v->s.history != NULL)
		hint("If that node is gone, use \"mtm standby move\" to follow another one.");
	if (rc != MTM_EXIT_OK)
		return rc;
	sandbox_clear_environment();
	rc = standby_compare(&v->s, &p, v->timeout_s, t, &summary);
	PQfinish(p.conn);
	if (format == TABLE_JSON)
	{
		fputs("{\"follows\": ", stdout);
		fputs(rc == MTM_EXIT_OK ? "true" : "false", stdout);
		fputs(",\n \"summary\": ", stdout);
		json_print_string(stdout, summary);
		fputs(",\n \"checks\": ", stdout);
		json_rows(stdout, t, 1);
		fputs("}\n", stdout);
		return rc;
	}
	if (format == TABLE_ALIGNED)
		printf("%s: %s.\n\n", rc == MTM_EXIT_OK ? "OK" : "NOT OK", summary);
	table_print(stdout, t, format);
	return rc;
}

enum mtm_exit
run_standby_verify(const struct invocation *inv)
{
	struct verification v = {.inv = inv,.s.read_only = true};
	enum mtm_exit rc;

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 86400, &v.timeout_s))
		return MTM_EXIT_USAGE;
	rc = standby_open(inv, &v.s);
	if (rc == MTM_EXIT_OK)
		rc = standby_as_owner(inv, &v.s, verify_as_owner, &v);
	return rc;
}
