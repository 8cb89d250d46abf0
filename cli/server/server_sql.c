/*-------------------------------------------------------------------------
 *
 * server_sql.c
 *		Runs SQL on one of several servers, and prints errors with that server's name.
 *
 */
#include "server_sql.h"

#include <string.h>

#include "../base/text.h"
#include "connection.h"

#define ANSWER_MS 60000

enum mtm_exit
server_execute(const struct server *s, const char *sql)
{
	PGresult   *result = connection_retry(s->conn, sql, false, ANSWER_MS);
	ExecStatusType status = PQresultStatus(result);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (status != PGRES_COMMAND_OK && status != PGRES_TUPLES_OK)
		rc = fail(MTM_EXIT_INTERNAL, "on %s: %s", s->who, result_error(result, s->conn));
	PQclear(result);
	return rc;
}

const char *
server_value(const struct server *s, const char *sql)
{
	PGresult   *result = connection_query(s->conn, sql, 0, NULL, ANSWER_MS);
	const char *value = NULL;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		fail(MTM_EXIT_INTERNAL, "on %s: %s", s->who, result_error(result, s->conn));
	else if (PQntuples(result) > 0 && !PQgetisnull(result, 0, 0))
		value = text_copy(PQgetvalue(result, 0, 0));
	PQclear(result);
	return value;
}

const char *
server_file(const struct server *s, const char *path)
{
	static const char digits[] = "0123456789abcdef";
	const char *hex = server_value(s, text_format("SELECT encode(pg_read_binary_file(%s), 'hex')", server_literal(s, path)));
	size_t		len = hex ? strlen(hex) / 2 : 0;
	char	   *text = text_alloc(len + 1);

	if (hex == NULL)
		return NULL;
	for (size_t i = 0; i < len; i++)
		text[i] = (char) ((strchr(digits, hex[2 * i]) - digits) << 4 | (strchr(digits, hex[2 * i + 1]) - digits));
	if (strlen(text) == len)
		return text;
	fail(MTM_EXIT_CONFIG, "the file %s on %s is not a text file: it contains a zero byte", path, s->who);
	return NULL;
}

const char *
server_literal(const struct server *s, const char *text)
{
	char	   *quoted = PQescapeLiteral(s->conn, text, strlen(text));
	const char *copy = text_copy(quoted ? quoted : "NULL");

	PQfreemem(quoted);
	return copy;
}

const char *
server_name(const struct server *s, const char *text)
{
	char	   *quoted = PQescapeIdentifier(s->conn, text, strlen(text));
	const char *copy = text_copy(quoted ? quoted : "");

	PQfreemem(quoted);
	return copy;
}

enum mtm_exit
server_allow_writes(const struct server *s)
{
	return server_execute(s, "SELECT set_config(name, value, false) FROM (VALUES ('statement_timeout', '0'),"
						  " ('default_transaction_read_only', 'off')) v (name, value)");
}

enum mtm_exit
server_prepare(const struct server *s)
{
	if (server_allow_writes(s) != MTM_EXIT_OK)
		return MTM_EXIT_INTERNAL;
	return server_execute(s, "SELECT set_config(name, value, false) FROM (VALUES ('log_statement', 'none'),"
						  " ('log_min_duration_statement', '-1'), ('log_min_duration_sample', '-1'),"
						  " ('log_transaction_sample_rate', '0'), ('log_min_error_statement', 'panic'),"
						  " ('log_parameter_max_length', '0'), ('log_parameter_max_length_on_error', '0'),"
						  " ('lock_timeout', '0')) v (name, value)");
}

enum mtm_exit
server_skip_triggers(const struct server *s)
{
	return server_execute(s, "SET session_replication_role = replica");
}

const char *
set_consistency_sql(const char *level)
{
	return text_format("SELECT pg_catalog.set_config('client_min_messages', 'warning', true), mtm.set_consistency('%s')",
					   text_double_quotes(level, '\''));
}
