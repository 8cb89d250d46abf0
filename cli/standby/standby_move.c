/*-------------------------------------------------------------------------
 *
 * standby_move.c
 *		mtm standby move and register: a standby follows another node, or the same one.
 *
 * No node's WAL continues another's, so a move takes a new copy.  The old one keeps running while the new
 * one is received in a subdirectory, and recovered there until it is consistent.  Then DIR.mtm/moving is
 * written.  From there on the move needs no other server, and any command that changes DIR completes it.
 *
 *-------------------------------------------------------------------------
 */
#include "data_directory.h"

#include <string.h>
#include <sys/stat.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "../server/connection.h"
#include "../server/node_status.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "../status/unreplicated.h"
#include "run.h"
#include "standby_options.h"

struct move
{
	struct standby s;
	struct invocation inv;
	const char *node;			/* an ID that is to be looked up on the standby, or NULL */
	bool		may_copy;
	int			timeout_s;
};

static const char *
staged(const struct standby *s, const char *name)
{
	return text_format("%s/" DATA_STAGING "%s", s->dir, name);
}

/* Removes the old data, and adopts the new copy's settings.  "version" is its subdirectory in tablespaces. */
static bool
give_up_old_copy(const struct standby *s, const char *version)
{
	const char **name = data_tablespaces(s->dir);
	bool		ok = name != NULL && data_remove(s->dir, "PG_VERSION");

	for (; ok && *name != NULL; name++)
		ok = path_remove(text_format("%s/pg_tblspc/%s/%s", s->dir, *name, version));
	for (name = directory_names(s->dir); ok && name != NULL && *name != NULL; name++)
		ok = strcmp(*name, DATA_STAGING) == 0 || data_remove(s->dir, *name);
	return ok && name != NULL && file_copy(staged(s, "/postgresql.auto.conf"), text_format("%s/postgresql.auto.conf", s->dir), 0600) &&
		file_copy(staged(s, "/" STANDBY_CONF), text_format("%s/" STANDBY_CONF, s->side), 0600);
}

enum mtm_exit
standby_resolve_move(struct standby *s, int timeout_s)
{
	const char *path = text_format("%s/moving", s->side);
	const char *record = file_read(path, true);
	const char *version = text_line_value(record, "version");
	bool		found;

	if (path_exists(staged(s, "")))
		server_end_for_good(staged(s, ""), STANDBY_ANSWER_MS);
	if (version == NULL && path_exists(staged(s, "/PG_VERSION")) && !path_exists(text_format("%s/PG_VERSION", s->dir)))
		return fail(MTM_EXIT_CONFIG, "%s is missing or damaged, and the only copy of the data is in %s", path, staged(s, ""));
	/* Someone may have removed the new copy since, or promoted the old one. */
	if (version != NULL && text_line_value(record, "cleared") == NULL && path_exists(text_format("%s/PG_VERSION", s->dir)) &&
		(!path_exists(staged(s, "/PG_VERSION")) || !path_exists(text_format("%s/standby.signal", s->dir))))
	{
		warning("an unfinished move can no longer be completed, so %s keeps its data", s->dir);
		version = NULL;
	}
	if (version == NULL)
		return path_remove(path) && path_remove(staged(s, "")) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
	progress("replacing the old copy in %s", s->dir);
	if (text_line_value(record, "cleared") == NULL &&
		(standby_stop(s, timeout_s) != MTM_EXIT_OK || !standby_move_strays(s) || !give_up_old_copy(s, version) ||
		 !file_write(path, text_format("%scleared = on\n", record), 0600)))
		return MTM_EXIT_CONFIG;
	if ((path_exists(staged(s, "/PG_VERSION")) && data_install(s, false) != MTM_EXIT_OK) || standby_conf_read(s, &found) != MTM_EXIT_OK ||
		standby_start(s, text_line_value(record, "options"), timeout_s) != MTM_EXIT_OK)
		return MTM_EXIT_CONFIG;
	return path_remove(path) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* Runs the new copy with the old one's configuration, but beside it and out of the reach of clients */
static enum mtm_exit
make_consistent(const struct standby *s, const struct primary *p, int timeout_s)
{
	static const char *const replaced[] = {"primary_conninfo", "restore_command", NULL};
	const char *text = file_read(text_format("%s/postgresql.auto.conf", s->dir), false);
	struct standby copy = *s;
	enum mtm_exit rc;

	copy.dir = copy.conf = copy.side = staged(s, "");
	if (text == NULL || standby_conf_write(&copy) != MTM_EXIT_OK || !file_write(staged(s, "/standby.signal"), "", 0600) || !path_remove(staged(s, "/" BACKUP_RECORD)) ||
		!file_write(staged(s, "/postgresql.auto.conf"), text_format("%s%s%s", conf_without(text, replaced), conf_setting("restore_command", ""),
																	conf_setting("primary_conninfo", standby_replication_conninfo(s, p))), 0600))
		return MTM_EXIT_CONFIG;
	progress("recovering the new copy");
	rc = standby_start(&copy, text_format("--config_file='%1$s/postgresql.conf' --hba_file='%1$s/pg_hba.conf' --ident_file='%1$s/pg_ident.conf'"
										  " --data_directory='%2$s' --external_pid_file='%2$s/server.pid' -h '' -k '%3$s' -p 1 --ssl=off --archive_mode=off"
										  " --logging_collector=off --shared_buffers=128MB --huge_pages=off --multimaster.http_port=0",
										  s->conf, copy.dir, s->side), timeout_s);
	return rc == MTM_EXIT_OK ? standby_stop(&copy, timeout_s) : rc;
}

static enum mtm_exit
replace_copy(struct standby *s, const struct primary *p, int timeout_s)
{
	const char *options = standby_command_line(s, false);
	const char *version = data_version_directory(p);
	struct granted g = {0};
	enum mtm_exit rc;

	if (s->archive != NULL)
		warning("the standby will no longer use the archive %s, which holds the WAL of its former source", s->archive);
	s->archive = NULL;
	s->system_id = p->system_id;
	s->history = primary_history(p);
	primary_end_senders(s, p);
	rc = version && s->history ? primary_check(s, p) : MTM_EXIT_INTERNAL;
	if (rc != MTM_EXIT_OK || (rc = standby_preflight(s, p, NULL)) != MTM_EXIT_OK)
		return rc;
	if ((rc = primary_grant(s, p, &g)) == MTM_EXIT_OK && (rc = data_stage(s, p)) == MTM_EXIT_OK)
		rc = make_consistent(s, p, timeout_s);
	if (rc == MTM_EXIT_OK && file_write(text_format("%s/moving", s->side), text_format("version = %s\noptions = %s\n", version, options ? options : ""), 0600))
		return standby_resolve_move(s, timeout_s);
	process_block_signals();
	(void) standby_resolve_move(s, timeout_s);
	(void) primary_undo(s, p, &g);
	hint("The standby has kept its old copy. Remove the cause, and run the command again.");
	return rc == MTM_EXIT_OK ? MTM_EXIT_CONFIG : rc;
}

/* The new source may be a rebuilt node at the same address */
static void
leave_former_source(struct standby *s, const struct primary *p)
{
	const char *error;
	struct primary former = {.conn = connection_open(text_format("%s password=%s", s->former, conninfo_value(PQpass(p->conn))), STANDBY_ANSWER_MS, &error)};

	if (former.conn != NULL)
		former.hba_file = primary_value(&former, "SHOW hba_file");
	if (former.hba_file == NULL || (!connection_leads_to(former.conn, p->node_id, STANDBY_ANSWER_MS) && !primary_release(s, &former)))
		warning("could not clean up the former source (%s): if it returns, run this command again", s->former);
	else
		s->former = NULL;
	PQfinish(former.conn);
}

static enum mtm_exit
follow_node(struct move *m, const struct primary *p, const char *former)
{
	struct standby *s = &m->s;
	const char *cluster = standby_copied_value(s, "cluster");
	const char *summary;
	bool		on_it;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (!standby_shares_history(s, p, &on_it) || !on_it)
	{
		if (!m->may_copy)
			return fail(MTM_EXIT_DIFFERENT, "node %d is not the server that the standby was copied from: use \"mtm standby move\"", p->node_id);
		if (primary_value(p, text_format("SELECT 1 FROM mtm.status() WHERE status = 'online' AND cluster_id::text = %s", sql_literal(p, cluster ? cluster : ""))) == NULL)
			return fail(MTM_EXIT_REFUSED, "%s:%s is not an online node of the cluster that the standby was copied from; for a new cluster, use \"mtm standby rejoin\"",
						p->host, p->port);
		s->former = former;
		if (s->address == NULL && p->client_address != NULL)
			s->address = text_format("%s/%d", p->client_address, strchr(p->client_address, ':') ? 128 : 32);
		rc = replace_copy(s, p, m->timeout_s);
	}
	if (rc == MTM_EXIT_OK && s->former != NULL)
		leave_former_source(s, p);
	if (rc != MTM_EXIT_OK || (rc = standby_attach(s, p)) != MTM_EXIT_OK)
		return rc;
	if (m->may_copy && (rc = standby_compare(s, p, m->timeout_s, NULL, &summary)) != MTM_EXIT_OK)
		return fail(rc, "the standby is not replicating: %s", summary);
	progress("%s is registered as a standby of node %d", s->name, p->node_id);
	return rc;
}

static int
move_as_owner(void *arg)
{
	struct move *m = arg;
	const char *former;
	struct primary p;
	enum mtm_exit rc;

	process_catch_signals();
	umask(0077);
	if ((rc = standby_resolve_move(&m->s, m->timeout_s)) != MTM_EXIT_OK)
		return rc;
	if (m->s.promoted || !path_exists(text_format("%s/standby.signal", m->s.dir)))
		return fail(MTM_EXIT_REFUSED, "%s is no longer a standby: it was promoted, and has data of its own", m->s.dir);
	former = m->s.primary;
	if (m->node != NULL)
	{
		const char *error;
		PGconn	   *conn = standby_connect(&m->s, NULL, &error);
		const char *member = conn ? text_line_value(standby_members(conn), m->node) : NULL;

		PQfinish(conn);
		if (member == NULL)
			return fail(MTM_EXIT_USAGE, "the standby cannot tell the address of node %s: specify any node of the cluster with -d", m->node);
		m->s.primary = standby_login_at(&m->s, member);
	}
	if ((rc = primary_open(&m->inv, &m->s, &p)) != MTM_EXIT_OK)
		return rc;
	sandbox_clear_environment();
	if ((rc = primary_require_node(&p)) == MTM_EXIT_OK)
		rc = follow_node(m, &p, former);
	PQfinish(p.conn);
	return rc;
}

/* This is a move to the present source, unless there is --from */
enum mtm_exit
run_standby_register(const struct invocation *inv)
{
	struct move m = {.inv = *inv,.may_copy = option_given(inv, OPT_FROM)};
	enum mtm_exit rc = standby_check_options(inv, &m.s, &m.timeout_s);
	int			node;

	if (m.may_copy && !option_given(inv, OPT_DBNAME) && text_to_int(inv->option[OPT_FROM], 1, MAX_NODE_ID, &node))
	{
		m.node = inv->option[OPT_FROM];
		m.inv.option[OPT_FROM] = NULL;
	}
	if (rc == MTM_EXIT_OK && (rc = standby_open(inv, &m.s)) == MTM_EXIT_OK)
		rc = standby_as_owner(&m.inv, &m.s, move_as_owner, &m);
	return rc;
}

enum mtm_exit
run_standby_move(const struct invocation *inv)
{
	return option_given(inv, OPT_FROM) ? run_standby_register(inv) : fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --from: the node to follow", inv->path);
}
