/*-------------------------------------------------------------------------
 *
 * inventory_query.c
 *		Read-only queries on a server of this machine, running or not.
 *
 * A stopped server is opened in single-user mode.  Its catalogs cannot be read
 * without crash recovery, and a normal start would let in clients and run the
 * archiver, subscriptions and scheduled jobs.
 *
 *-------------------------------------------------------------------------
 */
#include "inventory.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/server_processes.h"

#define CONNECT_MS	3000
#define ANSWER_MS	60000
#define ROW_MARK	"1: mtm_row = \""

#define SESSION_OPTIONS "-c multimaster.allow_stale_reads=on -c statement_timeout=0 -c default_transaction_read_only=on"

/*
 * With archiving on, each shutdown would start a new WAL segment.  With archiving off, the
 * checkpoint would recycle segments that are not archived yet, hence wal_keep_size.
 */
#define SINGLE_OPTIONS SESSION_OPTIONS " -c search_path=pg_catalog -c exit_on_error=on -c archive_mode=off -c wal_keep_size=2000000MB"

/* Is it the server in our directory?  Closes the connection if not. */
static bool
is_this_server(const struct inventory *v, PGconn *conn)
{
	if (conn != NULL && server_is_local(conn, v->s->dir))
		return true;
	PQfinish(conn);
	return false;
}

/* By its socket as the system user, else with the login of --from, by socket or by address */
static PGconn *
connect_running(const struct inventory *v, const char *database)
{
	const char *directory;
	const char *ways[3];
	int			port;

	standby_find_socket(v->s, &directory, &port);
	ways[0] = text_format("host=%s port=%d", conninfo_value(directory), port);
	ways[1] = text_format("%s hostaddr='' %s", v->source->conninfo, ways[0]);
	ways[2] = text_format("%s hostaddr='' host=%s port=%s", v->source->conninfo, conninfo_value(v->host), conninfo_value(v->port));
	for (int i = 0; i < 3; i++)
	{
		const char *error;
		PGconn	   *conn = connection_open(text_format("%s dbname=%s options='" SESSION_OPTIONS "'", ways[i], conninfo_value(database)),
										   CONNECT_MS, &error);

		if (is_this_server(v, conn))
			return conn;
	}
	return NULL;
}

static bool
query_running(const struct inventory *v, const char *database, const char *sql, struct text_list *rows)
{
	PGconn	   *conn = connect_running(v, database);
	PGresult   *result = conn ? connection_query(conn, sql, 0, NULL, ANSWER_MS) : NULL;
	bool		ok = PQresultStatus(result) == PGRES_TUPLES_OK;

	for (int i = 0; i < PQntuples(result); i++)
		text_list_add(rows, text_copy(PQgetvalue(result, i, 0)));
	PQclear(result);
	PQfinish(conn);
	return ok;
}

static const char *
from_hex(const char *hex)
{
	size_t		len = strspn(hex, "0123456789abcdef") / 2;
	char	   *text = text_alloc(len + 1);

	for (size_t i = 0; i < 2 * len; i++)
		text[i / 2] = (char) (text[i / 2] * 16 + (hex[i] <= '9' ? hex[i] - '0' : hex[i] - 'a' + 10));
	return text;
}

static bool
query_stopped(const struct inventory *v, const char *database, const char *sql, struct text_list *rows)
{
	static const char *const in_recovery[] = {"standby.signal", "recovery.signal", "backup_label"};

	/* the options are quoted for a shell, as pg_ctl takes them; single-user output has no quoting, hence hex */
	const char *argv[] = {
		"sh", "-c", text_format("printf '%%s\\n' \"$1\" | \"$2/postgres\" --single -D \"$3\" %s " SINGLE_OPTIONS " -- \"$4\" > \"$5\"", v->options),
		"sh", text_format("SELECT encode(convert_to(r, 'SQL_ASCII'), 'hex') AS mtm_row FROM (%s) q(r)", sql),
		v->s->pgbin, v->s->dir, database, v->scratch, NULL
	};
	const char *output;

	/* opening a backup or a standby would end its recovery */
	for (size_t i = 0; i < sizeof(in_recovery) / sizeof(in_recovery[0]); i++)
		if (path_exists(text_format("%s/%s", v->s->dir, in_recovery[i])))
			return false;
	output = process_capture(argv, &output) == 0 ? file_read(v->scratch, false) : NULL;
	unlink(v->scratch);
	if (output == NULL || strstr(output, "1: mtm_row") == NULL)
		return false;
	while ((output = strstr(output, ROW_MARK)) != NULL)
	{
		output += strlen(ROW_MARK);
		text_list_add(rows, from_hex(output));
	}
	return true;
}

bool
inventory_query(const struct inventory *v, const char *database, const char *sql, struct text_list *rows)
{
	return !process_interrupted && (v->running ? query_running : query_stopped) (v, database, sql, rows);
}
