/*-------------------------------------------------------------------------
 *
 * convert.c
 *		Runs pg_upgrade on the node, and carries over what it does not preserve.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/failover_slots.h"
#include "../server/server_sql.h"

#define COLLATIONS_FILE "collations%s.sql"	/* with the ID of the database, except for the home */

/* Collations get new OIDs.  Without its record, the node would not notice a new version of ICU. */
static const char collations_query[] =
"SELECT concat('DELETE FROM mtm.collations;', string_agg(format("
" 'INSERT INTO mtm.collations SELECT c, %L, %L FROM to_regcollation(%L) c WHERE c IS NOT NULL;',"
" indexed, expected, collid::regcollation), '')) FROM mtm.collations JOIN pg_collation c ON c.oid = collid";

/* Returns the first value of the last statement, or "" */
static const char *
run_sql_in(const struct upgrade *u, const char *database, const char *sql)
{
	const char *error;
	const char *value = NULL;
	struct server server = {connection_open(private_conninfo(u, database), STANDBY_ANSWER_MS, &error), u->s.dir};

	if (server.conn == NULL)
		fail(MTM_EXIT_CONNECT, "could not connect to the server in %s: %s", u->s.dir, error);
	else if (server_prepare(&server) == MTM_EXIT_OK)
	{
		PGresult   *result = connection_command(server.conn, sql, SERVER_TIMEOUT_S * 1000);

		if (PQresultStatus(result) == PGRES_TUPLES_OK || PQresultStatus(result) == PGRES_COMMAND_OK)
			value = PQntuples(result) > 0 ? text_copy(PQgetvalue(result, 0, 0)) : "";
		else
			fail(MTM_EXIT_INTERNAL, "on node %d: %s", u->node, result_error(result, server.conn));
		PQclear(result);
	}
	PQfinish(server.conn);
	return value;
}

static const char *
run_sql(const struct upgrade *u, const char *sql)
{
	return run_sql_in(u, u->fact[FACT_DATABASE], sql);
}

/* Calls the function for each replicated database, with the file for its collations */
static bool
each_database(const struct upgrade *u, bool (*visit) (const struct upgrade *u, const char *database, const char *file))
{
	const char *name = u->fact[FACT_DATABASE];
	const char *id = "";

	while (visit(u, name, in_work(u, text_format(COLLATIONS_FILE, id))))
	{
		const char *next = run_sql(u, text_format("SELECT id || ' ' || datname FROM pg_database, LATERAL " DATABASE_ID("oid") " l (id)"
												  " WHERE id > '%s' ORDER BY id LIMIT 1", id));

		if (next == NULL || next[0] == '\0')
			return next != NULL;
		id = text_format("%.*s", (int) strcspn(next, " "), next);
		name = next + strlen(id) + 1;
	}
	return false;
}

/* Stops the node, and undoes an earlier run of pg_upgrade (N3) */
static bool
reset(const struct upgrade *u)
{
	const char *control = in_data(u, "global/pg_control");
	const char **tablespace = programs_end(u, true) ? upgrade_new_tablespaces(u) : NULL;

	if (tablespace == NULL)
		return false;
	/* the checks have shown that these did not exist before */
	for (; *tablespace != NULL; tablespace++)
		if (!path_remove(*tablespace))
			return false;
	return path_remove(in_work(u, "new")) && (path_exists(control) || path_move(text_format("%s.old", control), control));
}

/* A row from an upgraded node can have invalidated an index since the checks */
static bool
check_indexes(const struct upgrade *u, const char *database)
{
	const char *index = run_sql_in(u, database, INVALID_INDEXES);

	if (index != NULL && index[0] != '\0')
		fail(MTM_EXIT_CONFIG, "index %s has become invalid, and would be lost from database \"%s\"", index, database);
	return index != NULL && index[0] == '\0';
}

static bool
save_database(const struct upgrade *u, const char *database, const char *file)
{
	const char *collations = check_indexes(u, database) ? run_sql_in(u, database, "SELECT to_regclass('mtm.collations')") : NULL;

	/* a database gets the extension only when it is first used */
	if (collations != NULL && collations[0] != '\0')
		collations = run_sql_in(u, database, collations_query);
	return collations != NULL && file_write(file, collations, 0600);
}

static bool
restore_database(const struct upgrade *u, const char *database, const char *file)
{
	const char *collations = file_read(file, false);

	return collations != NULL && (collations[0] == '\0' || run_sql_in(u, database, collations) != NULL);
}

/* pg_upgrade would reject the copies of failover slots, or make local slots of them.  The node creates new ones. */
static bool
discard_slot_copies(const struct upgrade *u)
{
	const char **slot = directory_names(in_data(u, "pg_replslot"));

	for (; slot != NULL && *slot != NULL; slot++)
	{
		const char *path = in_data(u, text_format("pg_replslot/%s", *slot));

		/* the server removes a directory with this suffix when it starts */
		if (strchr(*slot, '.') == NULL && failover_slots_own(u->s.dir, *slot) && rename(path, text_format("%s.tmp", path)) != 0)
			return !complain(text_format("could not rename \"%s\": %s", path, strerror(errno)), "Remove the cause, and run the command again.");
	}
	return slot != NULL;
}

bool
upgrade_convert(const struct upgrade *u)
{
	bool		ok = reset(u) && node_set_mark(u, true) && private_start(u, u->s.dir, u->fact[FACT_OLD_PGBIN]) &&
		each_database(u, save_database) && run_sql(u, "SELECT mtm.save_position()") != NULL &&
		programs_end(u, true) && discard_slot_copies(u) && program_pg_upgrade(u, u->s.dir);

	return programs_end(u, true) && ok;
}

bool
upgrade_revert(const struct upgrade *u)
{
	return reset(u) && node_set_mark(u, false);
}

/* pg_upgrade keeps no planner statistics before version 18, and not all of them since */
static bool
analyze(const struct upgrade *u)
{
	const char *argv[] = {
		"vacuumdb", "--all", "--analyze-only", "-j", text_format("%d", u->jobs), "--maintenance-db", private_conninfo(u, "template1"),
		u->version >= 18 ? "--missing-stats-only" : NULL, NULL
	};

	if (!program_run(u, u->s.pgbin, argv) && !process_interrupted)
		warning("some tables have no planner statistics; run ANALYZE when the node is online");
	return !process_interrupted;
}

bool
upgrade_restore_position(const struct upgrade *u)
{
	bool		ok = programs_end(u, true);

	/* mtm.restore_position() removes the mark */
	if (!ok || !node_is_marked(u))
		return ok;
	ok = private_start(u, u->s.dir, u->s.pgbin) && each_database(u, restore_database) && analyze(u);
	if (ok && leading_number(node_file_value(u, "origin")) != 0)
		ok = run_sql(u, "SELECT coalesce(pg_replication_origin_oid('multimaster'), pg_replication_origin_create('multimaster'))") != NULL;
	ok = ok && run_sql(u, "SELECT mtm.restore_position()") != NULL;
	return programs_end(u, true) && ok;
}
