/*-------------------------------------------------------------------------
 *
 * standby_promote.c
 *		mtm standby promote; cluster/cluster_create_promoted.c adds --new-cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdlib.h>
#include <string.h>

#include "../../core/base/placeholder.h"
#include "../base/clock.h"
#include "../base/escape.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/node_status.h"
#include "../server/sandbox.h"
#include "archive.h"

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

static const char *
copied_path(const struct standby *s)
{
	return text_format("%s/pg_multimaster/copied_from", s->dir);
}

/* First column of the first row; NULL: no answer */
static const char *
ask(PGconn *conn, const char *sql)
{
	return connection_value(conn, sql, 0, STANDBY_ANSWER_MS);
}

/* After connection_open() has failed.  The attempt may have failed on our side, for example for lack of a root certificate. */
bool
server_is_running(const char *login)
{
	return connection_reached_server() ||
		PQping(text_format("%s password=none sslmode=disable sslrootcert='' connect_timeout=2", conninfo_without_secrets(login))) != PQPING_NO_RESPONSE;
}

/* Two servers that take writes of the same data never come together again */
static enum mtm_exit
check_primary_gone(struct promotion *m)
{
	const char *error;
	const char *recovery = NULL;
	PGconn	   *conn = connection_open(m->s.primary, PRIMARY_MS, &error);

	if (conn == NULL && !server_is_running(m->s.primary))
	{
		progress("the primary does not answer: %s", error);
		return MTM_EXIT_OK;
	}
	if (conn != NULL)
		recovery = ask(conn, "SELECT pg_is_in_recovery()");
	else
		progress("the primary refuses the connection: %s", error);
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
	if (standby_copied_value(&m->s, "cluster") != NULL)
		hint("Stop all nodes of the cluster before promoting, or use --ignore-primary to promote anyway.");
	else
		hint("Stop the primary before promoting, then run \"mtm standby rejoin\" there to make it a standby. Use --ignore-primary "
			 "to promote anyway.");
	return MTM_EXIT_REFUSED;
}

/* Isolated nodes go on by themselves when they reach each other again.  The referee is not asked, so it is assumed to be running. */
static bool
completes_majority(PGconn *conn, const char *cluster, struct text_list *isolated)
{
	const char *id = ask(conn, text_format("SELECT my_node_id FROM mtm.status() WHERE status = 'isolated' AND cluster_id::text ~ '^%s'", cluster));

	if (id == NULL || text_list_has(isolated, id))
		return false;
	text_list_add(isolated, id);
	return ask(conn, text_format("SELECT 1 FROM mtm.nodes() HAVING 2 * (%d + count(*) FILTER (WHERE kind = 'referee'))"
								 " <= count(*) FILTER (WHERE kind <> 'learner')", isolated->n)) == NULL;
}

bool
member_may_accept_writes(const char *login, const char *cluster, struct text_list *isolated, PGconn **conn, const char **error)
{
	*conn = connection_open(login, PRIMARY_MS, error);
	if (*conn != NULL)
		return ask(*conn, text_format("SELECT 1 FROM mtm.status() WHERE status IN ('isolated', 'disabled', 'standby') OR"
									  " (cluster_id::text ~ '^%s') IS NOT TRUE", cluster)) == NULL || completes_majority(*conn, cluster, isolated);
	return strstr(*error, PLACEHOLDER_MESSAGE) == NULL && server_is_running(login);
}

/* The other nodes go on without the source.  Asks all that the standby knows of, and all that those know of. */
static enum mtm_exit
check_cluster_gone(struct promotion *m, PGconn *standby, const char *password)
{
	const char *cluster = standby_copied_value(&m->s, "cluster");
	struct text_list lists = {0};
	struct text_list asked = {0};
	struct text_list isolated = {0};

	if (option_overrides(m->inv, OPT_IGNORE_PRIMARY))
		return MTM_EXIT_OK;
	if (cluster == NULL && path_exists(text_format("%s/" NODE_MARK, m->s.dir)))
		return fail(MTM_EXIT_REFUSED, "%s is missing or damaged: restart the standby, which repairs it", copied_path(&m->s));
	if (cluster == NULL)
		return MTM_EXIT_OK;
	if (standby_state(standby, "members") == NULL)
		warning("the standby is not registered, so it may not know all nodes of its cluster: make sure that none accepts writes");
	text_list_add(&lists, standby_members(standby));
	for (int i = 0; i < lists.n * MAX_NODE_ID; i++)
	{
		const int	id = i % MAX_NODE_ID + 1;
		const char *list = lists.item[i / MAX_NODE_ID];
		const char *member = list ? text_line_value(list, text_format("%d", id)) : recorded_conninfos(file_read(copied_path(&m->s), true), id);
		const char *login = member ? standby_login_at(&m->s, member) : NULL;
		const char *error;
		PGconn	   *conn;
		bool		alive;

		if (login == NULL || text_list_has(&asked, login))
			continue;
		text_list_add(&asked, login);
		alive = member_may_accept_writes(password ? text_format("%s password=%s", login, conninfo_value(password)) : login,
										 cluster, &isolated, &conn, &error);
		if (conn != NULL && !alive)
			text_list_add(&lists,
						  ask(conn, "SELECT string_agg(id || ' = ' || conninfo || chr(10), '') FROM mtm.nodes() WHERE kind <> 'referee'"));
		if (!alive)
			progress("node %d %s", id, conn ? "accepts no writes, but may have newer data than the standby" : "does not answer");
		else
			fail(MTM_EXIT_REFUSED, "node %d is still running (%s): the cluster and this server would both accept writes (split brain)", id,
				 conn ? login : error);
		PQfinish(conn);
		if (!alive)
			continue;
		hint("To follow another node, use \"mtm standby move\". Otherwise stop all nodes, or use --ignore-primary to promote anyway.");
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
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

const char *
standby_copied_value(const struct standby *s, const char *key)
{
	return text_line_value(file_read(copied_path(s), true), key);
}

bool
standby_is_read_only_copy(const struct standby *s)
{
	const char *value = standby_copied_value(s, "read_only");

	return value != NULL && strcmp(value, "on") == 0;
}

/* Through the file, because we may be connected to a database without the extension.  The first line with a key counts. */
static bool
release_copy(const struct standby *s)
{
	const char *text = file_read(copied_path(s), false);

	return text != NULL && path_remove(text_format("%s/" NODE_MARK, s->dir)) &&
		file_write(copied_path(s), text_format("read_only = off\n%s", text), 0600);
}

/*
 * Moves each sequence past the blocks of all nodes.  An asynchronous cluster does not record those, so there
 * it is moved past the values of the integer columns that own it, or use it in their default.  The record of the
 * blocks is deleted, or a later cluster would continue from it.
 */
static const char advance_sql[] =
"DO $$DECLARE r record; BEGIN IF to_regclass('mtm.sequence_positions') IS NULL THEN RETURN; END IF;"
" FOR r IN SELECT * FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid AND relpersistence <> 't', LATERAL ("
"  SELECT format('SELECT %%L::int8, %%L::bool', next_value, exhausted) FROM mtm.sequence_positions JOIN pg_namespace n ON nspname = seq_schema"
"  WHERE (n.oid, seq_name) = (relnamespace, relname)"
"  UNION SELECT format('SELECT %%s(%%I), true FROM %%s', CASE WHEN seqincrement > 0 THEN 'max' ELSE 'min' END, attname, attrelid::regclass)"
"  FROM pg_attribute JOIN pg_class t ON t.oid = attrelid AND t.relkind IN ('r', 'p') AND t.relpersistence = 'p'"
"  WHERE %s AND NOT seqcycle AND atttypid = ANY ('{int2,int4,int8}'::regtype[]) AND (attrelid, attnum) IN ("
"   SELECT refobjid, refobjsubid FROM pg_depend WHERE (classid, objid) = (c.tableoid, c.oid) UNION ALL SELECT adrelid, adnum FROM pg_attrdef d"
"   JOIN pg_depend ON (classid, objid, refclassid, refobjid) = (d.tableoid, d.oid, c.tableoid, c.oid))) q (query)"
" LOOP EXECUTE format('SELECT setval($1, v, called) FROM (%%s) q (v, called), %%s WHERE v BETWEEN $2 AND $3"
"  AND ($4 OR (v::numeric * $5, called) > (last_value::numeric * $5, is_called))', r.query, r.seqrelid::regclass)"
"  USING r.seqrelid, r.seqmin, r.seqmax, r.seqcycle, r.seqincrement; END LOOP;"
" DELETE FROM mtm.sequence_positions; END$$";

void
standby_apply_settings(PGconn *conn)
{
	if (standby_state(conn, "settings") != NULL &&
		ask(conn, "SELECT mtm.merge_config(value) FROM mtm.standby_state WHERE name = 'settings'") == NULL)
		warning("could not apply the cluster's settings: %s", PQerrorMessage(conn));
}

/* Before applications are let in: what the node kept outside its WAL.  Only new sessions of ours may write. */
static bool
complete_copy(const struct promotion *m, PGconn *conn)
{
	const char *sql = text_format(advance_sql, standby_copied_value(&m->s, "mode") ? "true" : "false");
	const char *home = standby_copied_value(&m->s, "database");
	PGresult   *names = connection_query(conn,
										 "SELECT datname, datallowconn FROM pg_database d WHERE datconnlimit <> -2 AND (datname = $1 OR "
										 DATABASE_ID("d.oid") " IS NOT NULL)", 1, &home, STANDBY_ANSWER_MS);
	const char *error = PQresultStatus(names) == PGRES_TUPLES_OK ? NULL : result_error(names, conn);

	for (int i = 0; error == NULL && i < PQntuples(names); i++)
	{
		const bool	is_open = PQgetvalue(names, i, 1)[0] == 't';
		PGconn	   *db = is_open ? database_connect(conn, PQgetvalue(names, i, 0), STANDBY_ANSWER_MS, &error) : NULL;
		PGresult   *result = db ? connection_command(db, text_format("SET TRANSACTION READ WRITE; %s", sql), m->timeout_s * 1000) : NULL;

		/* a new cluster takes care of them when it adds the database */
		if (!is_open && !option_given(m->inv, OPT_NEW_CLUSTER))
			warning("database \"%s\" allows no connections, so its sequences were not advanced: do that before it is used",
					printable(PQgetvalue(names, i, 0)));
		if (db != NULL)
			error = PQresultStatus(result) == PGRES_COMMAND_OK ? NULL : result_error(result, db);
		PQclear(result);
		PQfinish(db);
	}
	PQclear(names);
	if (error != NULL)
		fail(MTM_EXIT_CONFIG, "could not advance the sequences, so the server is read-only until the command is repeated: %s", error);
	else
		standby_apply_settings(conn);
	return error == NULL;
}

/* The cluster may have gone on long after this standby lost its source */
static void
tell_last_commit(PGconn *conn)
{
	const char *last = ask(conn, "SELECT t || ', ' || date_trunc('second', now() - t) || ' ago' FROM pg_last_xact_replay_timestamp() t");

	if (last != NULL)
		progress("the last transaction that the standby received is of %s; any later ones are missing", last);
	if (standby_state(conn, "archive_command") != NULL)
		progress("\"mtm backup find latest\" shows whether the backups have a later state");
}

/* It takes writes */
static enum mtm_exit
settle(struct promotion *m, PGconn *conn)
{
	const struct primary self = {.conn = conn};
	const bool	for_cluster = option_given(m->inv, OPT_NEW_CLUSTER);
	const char *index;
	enum mtm_exit rc;

	if (standby_is_read_only_copy(&m->s) && (!complete_copy(m, conn) || (!for_cluster && !release_copy(&m->s))))
		return MTM_EXIT_CONFIG;
	m->s.promoted = true;
	rc = standby_conf_write(&m->s);
	if (rc != MTM_EXIT_OK || for_cluster)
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

/*
 * Replays all that was received; returns NULL, or why not.  Resuming a standby that has paused for its
 * settings would shut it down.  It needs a restart, which a registered one begins by itself.
 * A delayed standby replays the rest during the promotion, so a refusal leaves it delayed.
 */
static const char *
replay_all(const struct promotion *m, PGconn **conn, const char *password)
{
	for (const int64_t deadline = clock_ms() + (int64_t) m->timeout_s * 1000; clock_ms() <= deadline; sleep_ms(POLL_MS))
	{
		const char *state = *conn ? ask(*conn,
										"SELECT CASE WHEN NOT pg_is_in_recovery() THEN 'done' WHEN pg_is_wal_replay_paused() THEN 'paused'"
										" WHEN pg_last_wal_receive_lsn() <= pg_last_wal_replay_lsn() OR EXISTS (SELECT FROM pg_stat_activity"
										"  WHERE wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval', 'RecoveryApplyDelay'))"
										" THEN 'done' ELSE 'replaying' END") : NULL;
		const char *missing = state && state[0] == 'p' ? standby_missing_settings(&m->s, *conn) : NULL;
		const char *error;

		if (state == NULL)
		{
			PQfinish(*conn);
			*conn = standby_connect(&m->s, password, &error);
		}
		else if (state[0] == 'd')
			return NULL;
		else if (missing != NULL)
		{
			progress("restarting the standby, which needs higher settings in order to replay its WAL");
			if (standby_stop(&m->s, m->timeout_s) != MTM_EXIT_OK ||
				!file_append(text_format("%s/postgresql.auto.conf", m->s.dir), missing) ||
				standby_start(&m->s, standby_command_line(&m->s, false), m->timeout_s) != MTM_EXIT_OK)
				return "the restart failed";
		}
		else if (state[0] == 'p')
			(void) ask(*conn, "SELECT pg_wal_replay_resume()");
	}
	return text_format("timed out after %d s", m->timeout_s);
}

static enum mtm_exit
promote(struct promotion *m, PGconn **session, const char *password)
{
	const char *in_recovery = text_format("SELECT 'timed out after %d s' WHERE pg_is_in_recovery()", m->timeout_s);
	const char *why = replay_all(m, session, password);
	PGconn	   *conn = *session;

	if (why != NULL)
	{
		fail(MTM_EXIT_TIMEOUT, "the received WAL has not been fully replayed (%s); nothing was changed", why);
		hint("A query on the standby might be blocking replay; see pg_stat_activity. Retry with a longer --timeout.");
		return MTM_EXIT_TIMEOUT;
	}
	/* only now, because the latest members are in that WAL */
	if (check_cluster_gone(m, conn, password) != MTM_EXIT_OK)
		return MTM_EXIT_REFUSED;
	/* the standby of a node never takes that node's place */
	if ((!option_given(m->inv, OPT_NEW_CLUSTER) || !m->s.own_archive || standby_state(conn, "archive_command") == NULL) &&
		archive_before_promotion(&m->s, conn, m->primary_answers || path_exists(copied_path(&m->s))) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	why = connection_wait(conn, "SELECT 'it was not accepted' WHERE NOT pg_promote(false)", m->timeout_s * 1000);
	/* that fails if the promotion of an earlier attempt has just finished */
	if (why == NULL || connection_wait(conn, in_recovery, 0) == NULL)
		why = connection_wait(conn, in_recovery, m->timeout_s * 1000);
	if (why != NULL)
	{
		fail(MTM_EXIT_TIMEOUT, "the promotion did not finish (%s); see %s", why, standby_log(&m->s));
		hint("It might still be in progress. Run the same command again to complete it.");
		return MTM_EXIT_TIMEOUT;
	}
	tell_last_commit(conn);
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
	enum mtm_exit rc = standby_resolve_move(&m->s, m->timeout_s);

	if (rc != MTM_EXIT_OK || (rc = check_primary_gone(m)) != MTM_EXIT_OK)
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
	if (recovery != NULL && recovery[0] != 't' && m->s.promoted && !standby_is_read_only_copy(&m->s))
		rc = fail(MTM_EXIT_REFUSED, "%s is already a primary", m->s.dir);
	else if (recovery != NULL && recovery[0] != 't')
		rc = settle(m, conn);	/* an earlier command was interrupted */
	else
		rc = promote(m, &conn, password);
	PQfinish(conn);
	return rc;
}

enum mtm_exit
standby_promote(const struct invocation *inv, const struct standby *s)
{
	struct promotion m = {.inv = inv,.s = *s};

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 86400, &m.timeout_s))
		return MTM_EXIT_USAGE;
	return standby_as_owner(inv, &m.s, promote_as_owner, &m);
}
