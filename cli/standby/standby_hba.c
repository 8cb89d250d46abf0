/*-------------------------------------------------------------------------
 *
 * standby_hba.c
 *		The lines of a standby in the primary's pg_hba.conf, in a block of their own.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include "../base/text.h"
#include "../server/connection.h"
#include "../server/server_sql.h"

static const struct hba_block standby_block = {
	"# BEGIN mtm standby (made by \"mtm standby\"; what is changed in here is lost)",
	"# END mtm standby"
};

/* What lets the role in, and what keeps it out otherwise */
static const char *
lines_of(const struct standby *s)
{
	const char *in = s->address == NULL ?
		text_format("local   replication      \"%s\"  scram-sha-256\n", s->name) :
		text_format("%s replication      \"%s\"  %s  scram-sha-256\n", s->tls ? "hostssl" : "host   ", s->name, s->address);

	return text_format("%s"
					   "host    all,replication  \"%s\"  all  reject\n"
					   "local   all,replication  \"%s\"  reject\n", in, s->name, s->name);
}

bool
hba_is_writable(const struct primary *p)
{
	const char *probe = text_format("cat > /dev/null; f=$(readlink -f -- %s) && test -w \"$f\" && test -w \"${f%%/*}\"", text_shell_word(p->hba_file));
	PGresult   *result = connection_command(p->conn, text_format("SET LOCAL log_min_messages = fatal; COPY (SELECT 1) TO PROGRAM %s",
																 sql_literal(p, probe)), STANDBY_ANSWER_MS);
	const bool	writable = PQresultStatus(result) == PGRES_COMMAND_OK;

	PQclear(result);
	return writable;
}

bool
hba_admits(const struct standby *s, const struct primary *p)
{
	PGconn	   *conn = PQconnectdb(text_format("%s replication=true", standby_replication_conninfo(s, p)));
	const bool	admits = PQstatus(conn) == CONNECTION_OK;

	PQfinish(conn);
	return admits;
}

enum mtm_exit
hba_update(const struct standby *s, const struct primary *p, bool present)
{
	struct server server = {p->conn, "the primary"};

	return hba_file_update(&server, p->hba_file, &standby_block, s->name, present ? lines_of(s) : "");
}

const char *
hba_without(const struct standby *s, const char *text)
{
	return hba_text_edit(text, &standby_block, s->name, "");
}
