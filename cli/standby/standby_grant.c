/*-------------------------------------------------------------------------
 *
 * standby_grant.c
 *		What a standby needs on its primary: role, way in, slot, archive.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/cluster_view.h"
#include "../server/connection.h"
#include "../server/server_sql.h"

#define SMALLEST_KEEP_MB 64
#define SENDER_END_MS 3000
#define ROLE_MS 60000				/* a commit of the cluster, whose nodes may be busy */

/* ---- role ---- */

/*
 * The server gets the verifier only, and is told not to log the statement:
 * who can read a verifier can try passwords on it.
 */
static enum mtm_exit
make_role(const struct standby *s, const struct primary *p, struct granted *g)
{
	const char *comment = primary_value(p, text_format(
													   "SELECT coalesce(shobj_description(oid, 'pg_authid'), '') FROM pg_roles WHERE rolname = %s",
													   sql_literal(p, s->name)));
	const char *password = make_password();
	char	   *verifier;
	enum mtm_exit rc;

	if (comment != NULL && strcmp(comment, STANDBY_ROLE_COMMENT) != 0)
	{
		fail(MTM_EXIT_REFUSED, "the primary has a role \"%s\" that mtm did not create", s->name);
		hint("Choose another name with --name.");
		return MTM_EXIT_REFUSED;
	}
	/* before the role exists: an idle slot that has the name of one of our roles is taken over */
	if (comment == NULL && primary_value(p, text_format("SELECT 1 FROM pg_replication_slots WHERE slot_name = %s", sql_literal(p, s->name))))
	{
		fail(MTM_EXIT_REFUSED, "the primary has a slot \"%s\" that mtm did not create", s->name);
		hint("Choose another name with --name, or drop the slot if nothing uses it.");
		return MTM_EXIT_REFUSED;
	}
	if (password == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not get random bytes");
	verifier = PQencryptPasswordConn(p->conn, password, s->name, "scram-sha-256");
	if (verifier == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not generate a password: %s", PQerrorMessage(p->conn));
	if (!file_write(standby_passfile(s), text_format("*:*:*:%s:%s\n", s->name, password), 0600))
		return MTM_EXIT_CONFIG;

	rc = server_prepare(&(struct server) {p->conn, "the primary"});
	/* in one transaction: an interrupted command must know the role again by its comment */
	if (rc == MTM_EXIT_OK)
	{
		const char *sql = text_format("%s ROLE %s WITH LOGIN REPLICATION NOSUPERUSER CONNECTION LIMIT 4 PASSWORD %s;"
									  " COMMENT ON ROLE %s IS '%s'",
									  comment ? "ALTER" : "CREATE", sql_name(p, s->name),
									  sql_literal(p, verifier), sql_name(p, s->name), STANDBY_ROLE_COMMENT);
		PGresult   *result = connection_retry(p->conn, sql, true, ROLE_MS);

		g->role = comment == NULL;
		if (PQresultStatus(result) != PGRES_COMMAND_OK)
			rc = fail(MTM_EXIT_CONFIG, "on the primary: %s", result_error(result, p->conn));
		PQclear(result);
	}
	PQfreemem(verifier);
	return rc;
}

enum mtm_exit
primary_check_name(const struct standby *s, const struct primary *p)
{
	const char *sql = text_format("SELECT coalesce(host(client_addr), 'this machine') FROM pg_stat_replication WHERE usename = %s",
								  sql_literal(p, s->name));

	/* one that was stopped just now may have a WAL sender that has not noticed */
	const char *address = connection_wait(p->conn, sql, SENDER_END_MS);

	/* The role is replicated, so the name must be free on the other nodes too. */
	for (int id = 1; id <= MAX_NODE_ID && address == NULL && p->node_id != 0 && s->node_host == NULL; id++)
	{
		struct primary other = {0};

		if (id == p->node_id || primary_value(p, text_format("SELECT 1 FROM mtm.nodes() WHERE id = %d AND connected", id)) == NULL ||
			(other.conn = cluster_connect_member(p->conn, id, STANDBY_ANSWER_MS)) == NULL)
			continue;
		address = connection_wait(other.conn, sql, SENDER_END_MS);
		PQfinish(other.conn);
	}
	if (address == NULL)
		return MTM_EXIT_OK;
	if (connection_query_failed())
		return fail(MTM_EXIT_CONNECT, "could not check whether the name \"%s\" is in use: %s", s->name, address);
	fail(MTM_EXIT_REFUSED, "the name \"%s\" is in use by a standby on %s", s->name, address);
	hint("Choose another name with --name.");
	return MTM_EXIT_REFUSED;
}

void
primary_end_senders(const struct standby *s, const struct primary *p)
{
	(void) primary_value(p, text_format("SELECT pg_terminate_backend(pid, %d) FROM pg_stat_replication WHERE usename = %s",
										SENDER_END_MS, sql_literal(p, s->name)));
}

const char *
primary_unused_name(const struct primary *p, const char *name)
{
	const char *sql = "SELECT FROM pg_roles WHERE rolname = n UNION ALL SELECT FROM pg_replication_slots WHERE slot_name = n";
	const char *unused = name;

	for (int i = 2; primary_value(p, text_format("SELECT 1 FROM CAST(%s AS name) n WHERE EXISTS (%s)", sql_literal(p, unused), sql)); i++)
		unused = text_format("%.56s_%d", name, i);
	return unused;
}

/* ---- slot ---- */

/* Size and free space of the file system with the primary's WAL, in MB */
static bool
wal_disk(const struct primary *p, int64_t *size_mb, int64_t *free_mb)
{
	const char *line;
	char	   *end;

	if (primary_execute(p, "CREATE TEMP TABLE IF NOT EXISTS mtm_disk (line text)") != MTM_EXIT_OK ||
		primary_execute(p, "COPY mtm_disk FROM PROGRAM 'df -P -B1048576 pg_wal/. | tail -n 1 | awk ''{ print $2, $4 }'''") != MTM_EXIT_OK)
		return false;
	line = primary_value(p, "SELECT line FROM mtm_disk");
	(void) primary_execute(p, "DROP TABLE mtm_disk");
	if (line == NULL)
		return false;
	*size_mb = strtoll(line, &end, 10);
	*free_mb = strtoll(end, NULL, 10);
	return *size_mb > 0;
}

/*
 * A slot without a limit fills the primary's disk while the standby is away.
 * A quarter of the disk, but no more than half of what is free now; a limit
 * that somebody has set stays.
 */
static enum mtm_exit
limit_slots(const struct primary *p, struct granted *g)
{
	const char *present = primary_value(p, "SELECT current_setting('max_slot_wal_keep_size')");
	int64_t		size_mb;
	int64_t		free_mb;
	int64_t		keep_mb;

	if (present == NULL)
		return MTM_EXIT_INTERNAL;
	if (strcmp(present, "-1") != 0)
	{
		progress("max_slot_wal_keep_size on the primary stays %s", present);
		return MTM_EXIT_OK;
	}
	if (!wal_disk(p, &size_mb, &free_mb))
		return fail(MTM_EXIT_CONFIG, "could not determine the size of the primary's WAL disk");
	keep_mb = size_mb / 4 < free_mb / 2 ? size_mb / 4 : free_mb / 2;
	if (keep_mb < SMALLEST_KEEP_MB)
		keep_mb = SMALLEST_KEEP_MB;
	progress("max_slot_wal_keep_size on the primary is now %lld MB (disk size %lld MB, %lld MB free)",
			 (long long) keep_mb, (long long) size_mb, (long long) free_mb);
	g->wal_limit = true;
	return primary_execute(p, text_format("ALTER SYSTEM SET max_slot_wal_keep_size = '%lldMB'", (long long) keep_mb));
}

/* Drops the physical slot of that name, if any.  A standby that was stopped just now may have a WAL sender that has not noticed. */
static enum mtm_exit
drop_slot(const struct standby *s, const struct primary *p)
{
	const char *slot = text_format("FROM pg_replication_slots WHERE slot_name = %s AND slot_type = 'physical'", sql_literal(p, s->name));
	const bool	was_interrupted = process_interrupted;
	const char *why;

	/* undoing an interrupted command must wait too */
	process_interrupted = false;
	why = connection_wait(p->conn, text_format("SELECT 'it is in use' %s AND active", slot), STANDBY_ANSWER_MS);
	process_interrupted |= was_interrupted;
	if (why != NULL)
		return fail(connection_query_failed() ? MTM_EXIT_CONNECT : MTM_EXIT_REFUSED, "could not drop the slot \"%s\" on the primary: %s", s->name, why);
	return primary_execute(p, text_format("SELECT pg_drop_replication_slot(slot_name) %s", slot));
}

static enum mtm_exit
make_slot(const struct standby *s, const struct primary *p, struct granted *g)
{
	const char *name = sql_literal(p, s->name);

	/* the role is ours, so an idle slot of that name is, too */
	enum mtm_exit rc = drop_slot(s, p);

	if (rc == MTM_EXIT_OK && primary_value(p, text_format("SELECT 1 FROM pg_replication_slots WHERE slot_name = %s", name)) != NULL)
		rc = fail(MTM_EXIT_REFUSED, "the slot \"%s\" on the primary is in use", s->name);
	if (rc == MTM_EXIT_REFUSED)
		hint("Choose another name with --name.");
	if (rc == MTM_EXIT_OK)
		rc = limit_slots(p, g);
	if (rc == MTM_EXIT_OK)
		rc = primary_execute(p, text_format("SELECT pg_create_physical_replication_slot(%s, true)", name));
	g->slot = rc == MTM_EXIT_OK;
	return rc;
}

/* ---- archive ---- */

/*
 * A segment appears in the archive whole and synced, or not at all; one that
 * is there already with the same content is a success (a crash came between
 * copy and answer), with another content an error.
 */
static const char *
archive_command(const char *dir)
{
	const char *d = text_shell_word(dir);

	return text_format("if test -f %s/%%f; then cmp -s \"%%p\" %s/%%f; else cp \"%%p\" %s/%%f.part && sync %s/%%f.part && "
					   "mv %s/%%f.part %s/%%f && sync %s; fi", d, d, d, d, d, d, d);
}

static enum mtm_exit
set_archive(const struct standby *s, const struct primary *p, struct granted *g)
{
	const char *wanted = archive_command(s->archive);
	const char *probe = text_format("test -d %s && test -w %s", text_shell_word(s->archive), text_shell_word(s->archive));

	if (primary_execute(p, text_format("COPY (SELECT 1) TO PROGRAM %s",
									   sql_literal(p, text_format("cat > /dev/null; %s", probe)))) != MTM_EXIT_OK)
	{
		fail(MTM_EXIT_CONFIG, "the primary cannot write to the WAL archive %s", s->archive);
		hint("Create the directory on the primary, owned by the server's user.");
		return MTM_EXIT_CONFIG;
	}
	if (strcmp(p->archive_command, wanted) == 0)
		return MTM_EXIT_OK;
	if (p->archive_command[0] != '\0' && strcmp(p->archive_command, "(disabled)") != 0)
	{
		progress("archive_command on the primary stays \"%s\": it must put the segments into %s",
				 p->archive_command, s->archive);
		return MTM_EXIT_OK;
	}
	progress("the primary archives its WAL in %s from now on", s->archive);
	g->archive = true;
	return primary_execute(p, text_format("ALTER SYSTEM SET archive_command = %s", sql_literal(p, wanted)));
}

/* ---- synchronous_standby_names ---- */

enum mtm_exit
primary_set_sync(const struct standby *s, const struct primary *p, bool on)
{
	const char *ours = text_format("ANY 1 (\"%s\")", s->name);
	const char *now = primary_value(p, "SELECT current_setting('synchronous_standby_names')");

	if (now == NULL)
		return MTM_EXIT_INTERNAL;
	if (on && now[0] != '\0' && strcmp(now, ours) != 0)
	{
		fail(MTM_EXIT_REFUSED, "synchronous_standby_names on the primary is '%s', and is not changed", now);
		hint("Add \"%s\" to that setting manually, with the priority it should have.", s->name);
		return MTM_EXIT_REFUSED;
	}
	if (!on && strcmp(now, ours) != 0)
	{
		if (strstr(now, s->name) != NULL)
			warning("synchronous_standby_names on the primary is '%s': remove \"%s\" from it manually", now, s->name);
		return MTM_EXIT_OK;
	}
	if (on)
		warning("commits on the primary now wait for this standby, even while it is down");
	if (primary_execute(p, text_format("ALTER SYSTEM SET synchronous_standby_names = %s",
									   on ? sql_literal(p, ours) : "''")) != MTM_EXIT_OK)
		return MTM_EXIT_INTERNAL;
	return primary_execute(p, "SELECT pg_reload_conf()");
}

/* ---- all of it ---- */

enum mtm_exit
primary_grant(const struct standby *s, const struct primary *p, struct granted *g)
{
	enum mtm_exit rc = make_role(s, p, g);

	/* Rules that are mounted read-only, as in a container, can admit the role themselves. */
	if (rc == MTM_EXIT_OK && (hba_is_writable(p) || !hba_admits(s, p)))
	{
		g->hba = true;
		rc = hba_update(s, p, true);
	}
	if (rc == MTM_EXIT_OK && s->archive != NULL)
		rc = set_archive(s, p, g);
	if (rc == MTM_EXIT_OK && s->slot)
		rc = make_slot(s, p, g);
	if (rc == MTM_EXIT_OK)
		rc = primary_execute(p, "SELECT pg_reload_conf()");
	return rc;
}

static bool
drop_role(const struct standby *s, const struct primary *p)
{
	const char *ours = primary_value(p, text_format(
													"SELECT true FROM pg_roles WHERE rolname = %s AND shobj_description(oid, 'pg_authid') = '%s'",
													sql_literal(p, s->name), STANDBY_ROLE_COMMENT));

	return ours == NULL ? !connection_query_failed() : primary_execute(p, text_format("DROP ROLE %s", sql_name(p, s->name))) == MTM_EXIT_OK;
}

bool
primary_release(const struct standby *s, const struct primary *p)
{
	const bool	dropped = drop_slot(s, p) == MTM_EXIT_OK;

	return hba_update(s, p, false) == MTM_EXIT_OK && dropped;
}

bool
primary_revoke(const struct standby *s, const struct primary *p)
{
	bool		ok = primary_set_sync(s, p, false) == MTM_EXIT_OK;

	ok = primary_release(s, p) && ok;
	ok = drop_role(s, p) && ok;
	return probe_remove(s, p) && ok;
}

/* Another slot that was made since counts on the limit */
bool
primary_reset(const struct primary *p, const struct granted *g)
{
	bool		ok = true;
	const char *slots = g->wal_limit ? primary_value(p, "SELECT count(*) FROM pg_replication_slots") : NULL;

	if (g->wal_limit && slots != NULL && strcmp(slots, "0") == 0)
		ok = primary_execute(p, "ALTER SYSTEM RESET max_slot_wal_keep_size") == MTM_EXIT_OK;
	if (g->archive)
		ok = primary_execute(p, "ALTER SYSTEM RESET archive_command") == MTM_EXIT_OK && ok;
	return (!g->wal_limit && !g->archive) || (primary_execute(p, "SELECT pg_reload_conf()") == MTM_EXIT_OK && ok);
}

bool
primary_undo(const struct standby *s, const struct primary *p, const struct granted *g)
{
	bool		ok;

	/* a signal may have ended the wait for an answer; no other statement is taken before that is read */
	if (primary_is_busy(p))
		PQclear(connection_result(p->conn, STANDBY_ANSWER_MS));
	/* a pg_basebackup that was ended leaves the process that streams its WAL, until that loses its connection */
	if (g->slot)
		(void) primary_value(p, text_format("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots"
											" WHERE slot_name = %s AND slot_type = 'physical'", sql_literal(p, s->name)));
	/* before any commit: it would wait for the standby that is gone */
	ok = !s->sync || primary_set_sync(s, p, false) == MTM_EXIT_OK;
	ok = (!g->slot || drop_slot(s, p) == MTM_EXIT_OK) && ok;
	ok = (!g->hba || hba_update(s, p, false) == MTM_EXIT_OK) && ok;
	ok = primary_reset(p, g) && ok;
	ok = (!g->role || drop_role(s, p)) && ok;
	return (!g->role || probe_remove(s, p)) && ok;
}
