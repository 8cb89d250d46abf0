/*-------------------------------------------------------------------------
 *
 * cluster_create_successor.c
 *		What a promoted standby and a restored backup both need in order to succeed their cluster.
 *
 * Becoming a node removes the record of the cluster's settings, and the new node may overwrite its rows
 * in mtm.standby_state at any time.  So the settings wait in a further row, "former_settings".
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include "../base/escape.h"
#include "../server/connection.h"
#include "../server/databases.h"
#include "../server/release.h"
#include "../standby/standby.h"

#define SCAN_MS		3600000		/* for reading all tables */

enum mtm_exit
record_ancestor(const struct server *home, const char *cluster)
{
	return run_statements(home, server_value(home, text_format(
		"SELECT format('ALTER DATABASE %%I SET " ANCESTORS_SETTING " = %%L', current_database(),"
		" concat_ws(' ', old, '%1$.8s@' || extract(epoch FROM now())::int8))"
		" FROM current_setting('" ANCESTORS_SETTING "', true) old WHERE (old ~ '%1$.8s@') IS NOT TRUE", cluster)));
}

bool
settings_need_restart(const struct server *home)
{
	return server_value(home, "SELECT 1 FROM pg_file_settings WHERE error IS NOT NULL") != NULL;
}

/* The former cluster may still use their slots, and has probably confirmed changes that this copy lacks */
static enum mtm_exit
disable_subscriptions(const struct server *home)
{
	PGresult   *all = connection_query(home->conn, "SELECT datname, quote_ident(subname) FROM pg_subscription JOIN pg_database d ON d.oid = subdbid,"
									   " mtm.status() WHERE subenabled AND my_node_id IS NULL", 0, NULL, STANDBY_ANSWER_MS);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (PQresultStatus(all) != PGRES_TUPLES_OK)
		rc = fail(MTM_EXIT_CONFIG, "could not list the subscriptions: %s", result_error(all, home->conn));
	for (int i = 0; i < PQntuples(all) && rc == MTM_EXIT_OK; i++)
	{
		const char *error;
		const struct server db = {database_connect(home->conn, PQgetvalue(all, i, 0), STANDBY_ANSWER_MS, &error), home->who};
		const char *what = printable(text_format("subscription %s in database \"%s\"", PQgetvalue(all, i, 1), PQgetvalue(all, i, 0)));

		if (db.conn == NULL)
			rc = fail(MTM_EXIT_CONNECT, "could not disable %s: %s", what, error);
		else if ((rc = server_prepare(&db)) == MTM_EXIT_OK && (rc = server_skip_triggers(&db)) == MTM_EXIT_OK &&
				 (rc = server_execute(&db, text_format("ALTER SUBSCRIPTION %s DISABLE", PQgetvalue(all, i, 1)))) == MTM_EXIT_OK)
		{
			warning("%s was disabled: its publisher will not send again what the former cluster has received", what);
			hint("Enable or drop it only if this server replaces that cluster, and check its tables for missing changes.");
		}
		PQfinish(db.conn);
	}
	PQclear(all);
	return rc;
}

enum mtm_exit
successor_prepare(const struct server *home)
{
	if (release_update_copy(home) != MTM_EXIT_OK || disable_subscriptions(home) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	if (standby_state(home->conn, "members") == NULL)
		return MTM_EXIT_OK;
	return run_statements(home, "INSERT INTO mtm.standby_state SELECT 'former_settings', coalesce(nullif(value, ''), 'none')"
						  " FROM mtm.standby_state s, mtm.status() WHERE s.name = 'settings' AND my_node_id IS NULL"
						  " ON CONFLICT DO NOTHING");
}

enum mtm_exit
successor_create_asynchronous(const struct server *home, const char *conninfo)
{
	const char *former = server_value(home, "SELECT cluster_id FROM mtm.status() WHERE my_node_id IS NULL");
	const char *statements[] = {
		"SELECT mtm.node_forget(cluster_id) FROM mtm.status() WHERE my_node_id IS NULL AND cluster_id IS NOT NULL",
		text_format("SELECT mtm.create_cluster(coalesce((SELECT node_name FROM mtm.local_node), 'node1'), %s,"
					" (SELECT group_name FROM mtm.local_node)) FROM mtm.status() WHERE my_node_id IS NULL", server_literal(home, conninfo)),
		/* The copy's sequences do not reflect what the other nodes had used. */
		"SELECT mtm.alter_sequences()", NULL
	};
	enum mtm_exit rc = server_prepare(home);

	/* An earlier release of mtm may have done the steps before this one. */
	if (rc == MTM_EXIT_OK)
		rc = release_update_copy(home);
	if (rc == MTM_EXIT_OK && former != NULL)
		rc = record_ancestor(home, former);
	for (const char **sql = statements; *sql != NULL && rc == MTM_EXIT_OK; sql++)
	{
		PGresult   *result = connection_command(home->conn, *sql, SCAN_MS);

		if (PQresultStatus(result) != PGRES_TUPLES_OK)
			rc = fail(MTM_EXIT_CONFIG, "could not create the cluster: %s", result_error(result, home->conn));
		PQclear(result);
	}
	return rc;
}

enum mtm_exit
successor_finish(const struct server *home)
{
	enum mtm_exit rc = MTM_EXIT_OK;

	if (standby_state(home->conn, "former_settings") != NULL)
		rc = run_statements(home, "SELECT mtm.merge_config(value) FROM mtm.standby_state WHERE name = 'former_settings';"
							" DELETE FROM mtm.standby_state");

	if (server_value(home, "SELECT 1 FROM pg_available_extensions WHERE name = 'multimaster' AND installed_version <> default_version") != NULL)
		warning("the extension has an older version; run ALTER EXTENSION multimaster UPDATE");

	/* The archiver starts the first backup. */
	return rc == MTM_EXIT_OK ? server_execute(home, "SELECT pg_switch_wal()") : rc;
}
