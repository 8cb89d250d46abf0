/*-------------------------------------------------------------------------
 *
 * standby_registry.c
 *		The cluster's record of a standby, and mtm standby forget.
 *
 * The record is a setting of the standby's role, which the cluster replicates.  It names the source
 * and its WAL history, as explained in the extension's admin/setup_check/standbys.h.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <openssl/crypto.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/cluster_view.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/conninfo.h"
#include "../server/server_processes.h"
#include "run.h"

#define FROM_HISTORY " FROM left(pg_walfile_name(pg_current_wal_lsn()), 8) t, concat(pg_read_file('pg_wal/' || t || '.history', 0, 1000000, true)) h"

const char *
primary_history(const struct primary *p)
{
	return p->node_id != 0 && !p->in_recovery ? primary_value(p, "SELECT t || '-' || md5(h)" FROM_HISTORY) : NULL;
}

const char *
standby_control_value(const struct standby *s, const char *name)
{
	const char *argv[] = {"env", "LC_ALL=C", text_format("%s/pg_controldata", s->pgbin), "-D", s->dir, NULL};
	const char *output;
	const char *line;

	if (process_capture(argv, &output) != 0 || (line = strstr(output, name)) == NULL)
		return NULL;
	line += strlen(name);
	line += strspn(line, " \t");
	return text_format("%.*s", (int) strcspn(line, "\n"), line);
}

bool
standby_shares_history(const struct standby *s, const struct primary *p, bool *on_it)
{
	const char *checkpoint = standby_control_value(s, "Latest checkpoint's TimeLineID:");
	const char *recovered = standby_control_value(s, "Min recovery ending loc's timeline:");
	const char *position = standby_control_value(s, "Minimum recovery ending location:");
	const char *system_id = standby_control_value(s, "Database system identifier:");
	const char *own;
	const char *answer;
	int			timeline;

	*on_it = false;
	if (checkpoint == NULL || recovered == NULL || position == NULL || system_id == NULL || strcmp(system_id, p->system_id) != 0)
		return false;
	timeline = atoi(atoi(recovered) > atoi(checkpoint) ? recovered : checkpoint);
	own = file_read(text_format("%s/pg_wal/%08X.history", s->dir, (unsigned) timeline), true);

	/* A history file begins with that of its parent.  The next line says where the parent was left. */
	answer = primary_value(p, text_format("SELECT h = %1$s" FROM_HISTORY " WHERE (t, h) = ('%2$08X', %1$s) OR starts_with(h, %1$s)"
										  " AND substring(substr(h, length(%1$s) + 1), '^[[:space:]]*%2$u\t([^\t]+)')::pg_lsn >= %3$s",
										  sql_literal(p, own ? own : ""), (unsigned) timeline, sql_literal(p, position)));
	*on_it = answer != NULL && answer[0] == 't';
	return answer != NULL;
}

enum mtm_exit
standby_record(const struct standby *s, const struct primary *p)
{
	const char *cluster = s->history ? primary_value(p, "SELECT cluster_id FROM mtm.status()") : NULL;
	const char *delay = cluster ? standby_setting(s, "recovery_min_apply_delay") : NULL;
	enum mtm_exit rc;

	if (delay == NULL)
		return s->history ? MTM_EXIT_CONFIG : MTM_EXIT_OK;
	rc = primary_execute(p, text_format("ALTER ROLE %s SET mtm.standby = %s", sql_name(p, s->name),
										sql_literal(p, text_format("%s %d %s %s", cluster, p->node_id, s->history, delay))));
	return rc == MTM_EXIT_OK ? primary_execute(p, "SELECT mtm.watch_standbys()") : rc;
}

enum mtm_exit
standby_attach(struct standby *s, const struct primary *p)
{
	const char *path = text_format("%s/postgresql.auto.conf", s->dir);
	const char *text = file_read(path, false);
	struct server_state state;

	s->history = primary_history(p);
	if (text == NULL || s->history == NULL ||
		!conf_rewrite(path, text_format("%s%s", conf_without(text, (const char *const[]) {"primary_conninfo", NULL}),
										conf_setting("primary_conninfo", standby_replication_conninfo(s, p)))))
		return MTM_EXIT_CONFIG;
	server_inspect(s->dir, &state);
	if (state.postmaster != 0)
		kill(state.postmaster, SIGHUP);
	return standby_conf_write(s) == MTM_EXIT_OK ? standby_record(s, p) : MTM_EXIT_CONFIG;
}

const char *
standby_state(PGconn *conn, const char *name)
{
	return connection_value(conn, text_format("SELECT nullif(value, '') FROM mtm.standby_state WHERE name = '%s'", name), 0, STANDBY_ANSWER_MS);
}

const char *
standby_members(PGconn *conn)
{
	const char *lines = standby_state(conn, "members");

	if (lines == NULL)
		lines = connection_value(conn, "SELECT string_agg(id || ' = ' || conninfo || chr(10), '') FROM mtm.members WHERE state = 'active'", 0, STANDBY_ANSWER_MS);
	return lines ? lines : connection_value(conn, "SELECT mtm.copied_members()", 0, STANDBY_ANSWER_MS);
}

/* The format is that of configuration entries (identity.h of the extension). */
const char *
recorded_conninfos(const char *node_file, int id)
{
	const char *hex = text_line_value(node_file, "members");
	const char *found = NULL;
	long		size = 0;
	unsigned char *b = hex ? OPENSSL_hexstr2buf(hex, &size) : NULL;

	for (int i = 0, len, at = size > 0 ? 3 + 2 * b[0] : 1; at <= size && i < b[0]; i++, at += len + 2)
	{
		len = b[at - 2] | (b[at - 1] & 0x7f) << 8;
		if (at + len <= size && (id == 0 || b[1 + 2 * i] == id) && (b[at - 1] & 0x80) == 0)
			found = text_format("%s%s%.*s", found ? found : "", found ? "\t" : "", len, (char *) b + at);
	}
	OPENSSL_free(b);
	return found;
}

const char *
standby_login_at(const struct standby *s, const char *member)
{
	static const char *const address[] = {"host", "hostaddr", "port", "target_session_attrs", NULL};
	const char *login = conninfo_omit(s->primary, address);

	for (const char *const *key = address; *key != NULL; key++)
		if (conninfo_option(member, *key) != NULL)
			login = text_format("%s %s=%s", login, *key, conninfo_value(conninfo_option(member, *key)));
	return login;
}

/* Drops the role, and with it the record.  The source's own part is removed if it can be reached. */
enum mtm_exit
run_standby_forget(const struct invocation *inv)
{
	struct invocation by_number = *inv;
	struct standby s = {.name = inv->argument[0]};
	struct primary p;
	struct primary source = {0};
	const char *node;
	enum mtm_exit rc;

	by_number.option[OPT_FROM] = "1";
	if ((s.primary = primary_login(&by_number)) == NULL)
		return MTM_EXIT_USAGE;
	if ((rc = primary_open(inv, &s, &p)) != MTM_EXIT_OK)
		return rc;
	node = primary_value(&p, text_format("SELECT split_part(item, ' ', 2) FROM pg_roles, unnest(rolconfig) item"
										 " WHERE rolname = %s AND item ~ '^mtm[.]standby='", sql_literal(&p, s.name)));
	if (node == NULL)
		rc = fail(MTM_EXIT_CONFIG, "the cluster has no registered standby \"%s\"", s.name);
	else if ((source.conn = cluster_connect_member(p.conn, atoi(node), STANDBY_ANSWER_MS)) == NULL)
		warning("if node %s returns, remove its slot and pg_hba.conf entries named \"%s\"", node, s.name);
	else if (primary_value(&source, text_format("SELECT 1 FROM pg_stat_replication WHERE usename = %s", sql_literal(&p, s.name))) != NULL)
		rc = fail(MTM_EXIT_REFUSED, "standby \"%s\" is still connected: run \"mtm standby remove\" on its machine", s.name);
	else if ((source.hba_file = primary_value(&source, "SELECT current_setting('hba_file')")) == NULL || !primary_release(&s, &source))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && !primary_revoke(&s, &p))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK)
		progress("the cluster has forgotten the standby %s", s.name);
	PQfinish(source.conn);
	PQfinish(p.conn);
	return rc;
}
