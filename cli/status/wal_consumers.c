/*-------------------------------------------------------------------------
 *
 * wal_consumers.c
 *		The readers of each node's WAL: its archiver, replication slots and standbys.
 *
 * The extension's http/risks.c applies the same thresholds to the status page.
 *
 *-------------------------------------------------------------------------
 */
#include "wal_consumers.h"

#include <string.h>

#include "../base/text.h"
#include "../server/connection.h"

#define ANSWER_MS 2000
#define LOGICAL_SLOT "logical slot"

/* An archive_command that hangs or is empty reports no failure */
static const char *
overdue_wal_file(PGconn *conn)
{
	if (connection_value(conn, "SELECT 1 WHERE current_setting('archive_mode') <> 'off'"
						 " AND has_function_privilege('pg_ls_archive_statusdir()', 'EXECUTE')", 0, ANSWER_MS) == NULL)
		return NULL;
	return connection_value(conn, "SELECT left(min(name), -6) FROM pg_ls_archive_statusdir()"
							" WHERE name LIKE '%.ready' AND modification < now() - interval '10 min'", 0, ANSWER_MS);
}

static void
read_archiver(PGconn *conn, int node, struct table *problems)
{
	static const char sql[] =
		"SELECT CASE WHEN current_setting('archive_mode') = 'off'"
		"  THEN CASE WHEN current_setting('" ARCHIVE_WANTED "', true) = 'on' THEN 'off' END"
		" WHEN last_failed_time > coalesce(last_archived_time, '-infinity') THEN last_failed_wal END FROM pg_stat_archiver";
	const char *answer = connection_value(conn, sql, 0, ANSWER_MS);
	struct cell *row;

	if (answer == NULL && (answer = overdue_wal_file(conn)) == NULL)
		return;
	row = table_row(problems);
	row[0] = cell_int(node);
	if (strcmp(answer, "off") == 0)
	{
		row[1] = cell_text(text_format("Node %d has not archived its WAL since it was rebuilt.", node));
		row[2] = cell_text("configure a new archive and take a base backup; if no archive is needed: ALTER SYSTEM RESET " ARCHIVE_WANTED);
		return;
	}
	row[1] = cell_text(text_format("Node %d cannot archive WAL file %s: its backups fall behind, and pg_wal grows.", node, answer));
	row[2] = cell_text("check its archive_command, and see the archiver's error in its server log");
}

/* An active slot normally lags a little, so it counts only when it retains more than max_wal_size. */
static void
read_slots(PGconn *conn, int node, struct table *problems)
{
	static const char sql[] =
		"SELECT slot_name, CASE WHEN wal_status = 'lost' THEN 'has lost WAL that its consumer needs'"
		"  ELSE format('is %s and retains %s of WAL', CASE WHEN active THEN 'lagging' ELSE 'inactive' END, pg_size_pretty(bytes)) END"
		" FROM pg_replication_slots,"
		"  pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END, restart_lsn) bytes"
		" WHERE wal_status IN ('unreserved', 'lost')"
		"  OR bytes > pg_size_bytes(current_setting(CASE WHEN active THEN 'max_wal_size' ELSE 'wal_segment_size' END)) ORDER BY 1";
	PGresult   *result = connection_query(conn, sql, 0, NULL, ANSWER_MS);

	for (int i = 0; i < PQntuples(result); i++)
	{
		const char *name = PQgetvalue(result, i, 0);
		struct cell *row = table_row(problems);

		row[0] = cell_int(node);
		row[1] = cell_text(text_format("Replication slot \"%s\" on node %d %s.", name, node, PQgetvalue(result, i, 1)));
		row[2] = cell_text(text_format("check its consumer; if the slot is not needed, run on that node: SELECT pg_drop_replication_slot('%s')", name));
	}
	PQclear(result);
}

/* Only a warning: the slots may belong to different consumers, which we cannot see. */
static void
check_slot_name(const struct table *t, const char *name, int node, struct table *problems)
{
	for (int i = 0; i < t->nrows; i++)
	{
		const struct cell *other = &t->cells[i * t->ncolumns];
		struct cell *row;

		if (strcmp(other[1].text, LOGICAL_SLOT) != 0 || strcmp(other[2].text, name) != 0)
			continue;
		row = table_row(problems);
		row[0] = cell_int(node);
		row[1] = cell_text(text_format("Nodes %s and %d have logical replication slots of the same name, \"%s\". A consumer that "
									   "switches between them silently loses changes.", other[0].text, node, name));
		row[2] = cell_text("connect each consumer directly to one node, and drop its slot on the others");
		return;
	}
}

struct wal_consumers
wal_consumers_new(void)
{
	static const char *const columns[] = {"node", "kind", "name", "state"};

	return (struct wal_consumers) {.table = table_new(4, columns)};
}

void
wal_consumers_read(struct wal_consumers *w, PGconn *conn, int node, struct table *problems)
{
	static const char sql[] =
		"SELECT 'archiving', '', coalesce('up to ' || last_archived_wal, 'no file yet') FROM pg_stat_archiver"
		"  WHERE current_setting('archive_mode') <> 'off'"
		" UNION ALL SELECT slot_type || ' slot', slot_name::text, CASE WHEN active THEN 'active' ELSE 'inactive' END"
		"  FROM pg_replication_slots"
		" UNION ALL SELECT 'standby', r.application_name, r.state FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid)"
		"  WHERE a.datid IS NULL ORDER BY 1, 2";
	int			known = problems->nrows;
	PGresult   *result;

	read_archiver(conn, node, problems);
	read_slots(conn, node, problems);
	w->at_risk |= problems->nrows > known;

	result = connection_query(conn, sql, 0, NULL, ANSWER_MS);
	for (int i = 0; i < PQntuples(result); i++)
	{
		struct cell *row;

		if (strcmp(PQgetvalue(result, i, 0), LOGICAL_SLOT) == 0)
			check_slot_name(w->table, PQgetvalue(result, i, 1), node, problems);
		row = table_row(w->table);
		row[0] = cell_int(node);
		for (int column = 0; column < PQnfields(result); column++)
			row[column + 1] = cell_text(text_copy(PQgetvalue(result, i, column)));
	}
	PQclear(result);
}

void
wal_consumers_print(FILE *out, const struct wal_consumers *w)
{
	if (w->table->nrows == 0)
		return;
	fputs("\nWAL consumers:\n\n", out);
	table_print(out, w->table, TABLE_ALIGNED);
}
