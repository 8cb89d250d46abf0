/*-------------------------------------------------------------------------
 *
 * standby_create.c
 *		mtm standby create, mtm node add
 *
 * A new node is a standby first, until the cluster takes it in.
 *
 * Everything that can be refused is refused before anything is made.  What
 * fails later is undone on both sides, in the opposite order.  Who is killed
 * leaves DIR.mtm/unfinished, which tells what there is to undo: the same command
 * does that and begins anew, or goes on with what is a member of the cluster already.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/debian.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "../status/rebuilds.h"
#include "../status/unreplicated.h"
#include "archive.h"
#include "run.h"
#include "standby_options.h"

struct creation
{
	struct standby s;
	const struct invocation *inv;
	int			timeout_s;
	const char *host;			/* of a new node; NULL: it stays a standby */
	bool		again;			/* an earlier attempt was killed */
	bool		untidy;			/* something is left on the node that was copied */
};

/* ---- what a killed attempt leaves ---- */

static const char *
unfinished_path(const struct standby *s)
{
	return text_format("%s/%s", s->side, STANDBY_UNFINISHED);
}

/* Before anything is made on the primary: all that may have to be undone there */
static enum mtm_exit
note_unfinished(const struct standby *s, const struct primary *p)
{
	const char *limit = primary_value(p, "SELECT current_setting('max_slot_wal_keep_size')");
	bool		archives = p->archive_command[0] != '\0' && strcmp(p->archive_command, "(disabled)") != 0;
	const char *text = text_format("name %s;\nLABEL: %s\n%s%s%s%s", s->name, s->label,
								   s->slot ? "slot\n" : "", s->sync ? "sync\n" : "",
								   s->slot && limit != NULL && strcmp(limit, "-1") == 0 ? "wal_limit\n" : "",
								   s->archive != NULL && !archives ? "archive\n" : "");
	int			fd = open(unfinished_path(s), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (fd < 0 || write(fd, text, strlen(text)) != (ssize_t) strlen(text) || fsync(fd) != 0)
		rc = fail(MTM_EXIT_CONFIG, "could not write %s: %s", unfinished_path(s), strerror(errno));
	if (fd >= 0)
		close(fd);
	return rc;
}

/* The copy has become a member, or is about to: it has a node's file, and was started since it was copied */
static bool
is_member(const struct standby *s)
{
	return access(text_format("%s/pg_multimaster/node", s->dir), F_OK) == 0 &&
		access(text_format("%s/backup_label", s->dir), F_OK) != 0;
}

/* Each attempt gives its backup a unique label.  That file is written first and removed last. */
bool
standby_copy_was_replaced(const struct standby *s)
{
	const char *record = file_read(unfinished_path(s), true);
	const char *line = record ? strstr(record, "LABEL: ") : NULL;
	const char *label = file_read(text_format("%s/%s", s->dir, standby_label_file(s)), true);

	/* a promoted copy may have accepted writes */
	if (path_exists(text_format("%s/PG_VERSION", s->dir)) && !path_exists(text_format("%s/backup_label", s->dir)) &&
		!path_exists(text_format("%s/standby.signal", s->dir)))
		return true;
	/* Stored data: a copy that a release before 1.6 began has no label. */
	if (line == NULL)
		return false;
	if (label != NULL)
		return label[0] != '\0' && strstr(label, text_format("%.*s", (int) strcspn(line, "\n"), line)) == NULL;
	for (const char **name = directory_names(s->dir); name != NULL && *name != NULL; name++)
		if (strcmp(*name, "pg_wal") != 0)
			return true;
	return false;
}

/* Undoes it, but for a member of the cluster */
static enum mtm_exit
clear_unfinished(struct standby *s, const struct primary *p, struct granted *g)
{
	struct standby former = *s;
	const char *text = file_read(unfinished_path(s), false);

	if (text == NULL)
		return MTM_EXIT_CONFIG;
	g->role = g->hba = true;
	g->slot = strstr(text, "slot\n") != NULL;
	g->wal_limit = strstr(text, "wal_limit\n") != NULL;
	g->archive = strstr(text, "archive\n") != NULL;
	former.sync = strstr(text, "sync\n") != NULL;
	if (strncmp(text, "name ", 5) == 0)
		former.name = text_format("%.*s", (int) strcspn(text + 5, ";"), text + 5);
	if (is_member(s))
	{
		s->name = former.name;
		return MTM_EXIT_OK;
	}
	if (standby_copy_was_replaced(s))
	{
		fail(MTM_EXIT_REFUSED, "%s is no longer the copy that an interrupted attempt left: it may have data of its own", s->dir);
		hint("If it is not needed, stop its server, remove the directory and retry.");
		return MTM_EXIT_REFUSED;
	}
	progress("an earlier attempt was interrupted: cleaning up %s and the primary", s->dir);
	server_end_for_good(s->dir, STANDBY_ANSWER_MS);
	server_forget_zombie(s->dir);
	if (!primary_undo(&former, p, g) || !standby_unregister(s) || !standby_clear(s) || !standby_clear_side(s, STANDBY_UNFINISHED))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

static void
undo(const struct creation *c, const struct primary *p, const struct granted *g)
{
	bool		undone;

	process_block_signals();
	if (option_given(c->inv, OPT_KEEP))
	{
		unlink(unfinished_path(&c->s));
		progress("kept for inspection: %s, %s, and the role, slot and pg_hba.conf entries on the primary", c->s.dir, c->s.side);
		return;
	}
	server_end_for_good(c->s.dir, STANDBY_ANSWER_MS);
	server_forget_zombie(c->s.dir);
	undone = primary_undo(&c->s, p, g);
	(void) standby_unregister(&c->s);
	if (!undone)
	{
		/* the record of it stays, as after a kill */
		(void) standby_clear(&c->s);
		warning("could not remove the role, slot or pg_hba.conf entries named \"%s\" from the primary", c->s.name);
		hint("Run the same command again when the primary is reachable. It will remove them first.");
	}
	else if (standby_clear(&c->s) && standby_clear_side(&c->s, STANDBY_UNFINISHED))
		progress("everything created in %s and on the primary was removed", c->s.dir);
}

/* A copy that runs, and a row that has arrived */
static enum mtm_exit
make_running(struct creation *c, const struct primary *p)
{
	struct standby *s = &c->s;
	const char *summary = NULL;
	enum mtm_exit rc = standby_copy(s, p, s->dir, NULL);

	s->own_archive = false;
	/* Debian may know one there: whose data was lost, or removed for a new copy */
	standby_find_configuration(s);
	if (rc == MTM_EXIT_OK)
		rc = standby_renew_configuration(s, p);
	if (rc == MTM_EXIT_OK)
		rc = standby_configure(s, p);
	s->own_archive = rc == MTM_EXIT_OK;
	if (rc == MTM_EXIT_OK)
		archive_report(s, p, c->host ? "the new node" : "the standby");
	if (rc == MTM_EXIT_OK)
		rc = standby_register(s, p);
	if (rc == MTM_EXIT_OK)
		rc = copy_start_following(s, p, c->timeout_s, &summary);
	if (rc == MTM_EXIT_OK)
		rc = standby_record(s, p);
	/* last: from here on commits wait for it */
	if (rc == MTM_EXIT_OK && s->sync)
		rc = primary_set_sync(s, p, true);
	if (rc == MTM_EXIT_OK)
		progress("%s", summary);
	return rc;
}

/* It needs nothing more of the node that was copied */
static enum mtm_exit
settle_node(struct creation *c, const struct primary *p, const struct granted *g)
{
	bool		ok;

	process_block_signals();
	c->s.promoted = true;
	ok = standby_conf_write(&c->s) == MTM_EXIT_OK;
	ok = primary_revoke(&c->s, p) && ok;
	ok = primary_reset(p, g) && ok;
	if (!standby_unconfigure(&c->s))
		warning("the new node still has its settings as a standby, which are no longer used");
	rebuilds_end(p->conn, c->host, c->s.port);
	c->untidy = !ok;
	if (c->untidy)
	{
		warning("could not remove the role, slot or pg_hba.conf entries named \"%s\" from the source node", c->s.name);
		hint("Run the same command again to remove them.");
	}
	return MTM_EXIT_OK;
}

/* The cluster may list a copy that has not learned of it; all nodes would keep their logs for it */
static void
drop_learner(const struct creation *c, const struct primary *p)
{
	PGresult   *learners = connection_query(p->conn, "SELECT id, conninfo FROM mtm.nodes() WHERE kind = 'learner'",
											0, NULL, STANDBY_ANSWER_MS);

	if (PQresultStatus(learners) != PGRES_TUPLES_OK)
		hint("If mtm.nodes() lists the copy as a learner, remove it with mtm.drop_node().");
	for (int i = 0; i < PQntuples(learners); i++)
	{
		const char *id = PQgetvalue(learners, i, 0);
		const char *host = conninfo_option(PQgetvalue(learners, i, 1), "host");
		const char *port = conninfo_option(PQgetvalue(learners, i, 1), "port");

		if (host == NULL || port == NULL || strcmp(host, c->host) != 0 || atoi(port) != c->s.port)
			continue;
		if (primary_execute(p, text_format("SELECT mtm.drop_node(%s)", id)) == MTM_EXIT_OK)
			progress("member %s, which had been added for the copy, was removed", id);
		else
			hint("The copy is still listed as a learner: SELECT mtm.drop_node(%s).", id);
	}
	PQclear(learners);
}

/* *useless: it has not been told that it is a member, and is to be removed */
static enum mtm_exit
make_node(struct creation *c, const struct primary *p, const struct granted *g, bool *useless)
{
	const char *conninfo = text_format("host=%s port=%d", conninfo_value(c->host), c->s.port);
	/* "mtm node run" replaces this server with its own, and then completes the join */
	bool		will_restart = path_exists(text_format("%s.run/source", c->s.dir));
	PGresult   *result = primary_add_node(p, conninfo, will_restart);
	bool		done = PQresultStatus(result) == PGRES_TUPLES_OK;
	enum mtm_exit rc = MTM_EXIT_OK;

	*useless = false;
	if (done)
		progress("node %s %s", PQgetvalue(result, 0, 0), will_restart ? "has caught up" : "is online");
	else if (primary_is_busy(p))
	{
		rc = fail(MTM_EXIT_TIMEOUT, "interrupted while the copy was joining the cluster");
		hint("Run the same command again to resume.");
	}
	else
	{
		rc = fail(MTM_EXIT_REFUSED, "the copy could not join the cluster: %s", result_error(result, p->conn));
		*useless = !is_member(&c->s);
		if (!*useless)
			hint("The copy is a member and continues to catch up. Fix the cause, then run the same command again, or "
				 "run on any other node: SELECT mtm.add_node('%s')", conninfo);
		else if (!option_given(c->inv, OPT_KEEP))
			drop_learner(c, p);
	}
	PQclear(result);
	if (!*useless && !primary_is_busy(p))
		(void) settle_node(c, p, g);
	return rc;
}

/* An earlier attempt was killed when the copy was a member already */
static enum mtm_exit
go_on(struct creation *c, const struct primary *p, const struct granted *g)
{
	const char *text = file_read(text_format("%s/pg_multimaster/node", c->s.dir), false);
	const char *id = text ? strstr(text, "\nnode_id = ") : NULL;
	const char *kind;
	bool		useless = false;
	enum mtm_exit rc;

	if (id == NULL)
		return fail(MTM_EXIT_CONFIG, "could not determine the node ID from %s", c->s.dir);
	id = text_format("%d", atoi(id + strlen("\nnode_id = ")));
	rc = standby_start(&c->s, NULL, c->timeout_s);
	if (rc != MTM_EXIT_OK)
		return rc;
	kind = primary_value(p, text_format("SELECT coalesce(min(kind), '') FROM mtm.nodes() WHERE id = %s", id));
	if (kind == NULL)
		return MTM_EXIT_INTERNAL;
	if (strcmp(kind, "learner") == 0)
	{
		progress("an earlier attempt was interrupted: resuming the join of node %s", id);
		return make_node(c, p, g, &useless);
	}
	if (kind[0] == '\0')
	{
		fail(MTM_EXIT_REFUSED, "%s was node %s, which has been removed from the cluster", c->s.dir, id);
		hint("Stop its server, remove %s and %s, and retry.", c->s.dir, c->s.side);
		return MTM_EXIT_REFUSED;
	}
	progress("node %s is already a member", id);
	return settle_node(c, p, g);
}

static int
create_as_owner(void *arg)
{
	struct creation *c = arg;
	struct standby *s = &c->s;
	struct granted g = {0};
	struct primary p;
	bool		useless = true;
	enum mtm_exit rc;

	process_catch_signals();
	umask(0077);
	if (s->cert != NULL && (access(s->cert, R_OK) != 0 || access(s->key, R_OK) != 0))
	{
		fail(MTM_EXIT_CONFIG, "%s or %s cannot be read by the server's user", s->cert, s->key);
		hint("The server uses them where they are. Put them in a directory such as /etc/mtm, and make its user their owner.");
		return MTM_EXIT_CONFIG;
	}
	rc = primary_open(c->inv, s, &p);
	if (rc != MTM_EXIT_OK)
		return rc;
	sandbox_clear_environment();
	if (c->again)
		rc = clear_unfinished(s, &p, &g);
	if (rc != MTM_EXIT_OK)
	{
		PQfinish(p.conn);
		return rc;
	}
	if (c->again && is_member(s))
	{
		rc = c->host != NULL ? go_on(c, &p, &g) : fail(MTM_EXIT_REFUSED, "%s is a node", s->dir);
		if (rc == MTM_EXIT_OK && !c->untidy)
			unlink(unfinished_path(s));
		PQfinish(p.conn);
		return rc;
	}
	rc = standby_settle(c->inv, s, &p);
	if (rc == MTM_EXIT_OK)
		rc = primary_check(s, &p);
	if (rc == MTM_EXIT_OK && c->host != NULL)
		rc = primary_require_node(&p);
	if (rc == MTM_EXIT_OK && c->host != NULL)
	{
		const char *state = primary_value(&p, "SELECT status FROM mtm.status()");

		if (state == NULL || strcmp(state, "online") != 0)
			rc = fail(MTM_EXIT_REFUSED, "node %d is not online: copy from another node", p.node_id);
	}
	if (rc == MTM_EXIT_OK && c->host != NULL && !option_given(c->inv, OPT_STANDBY_NAME))
		s->name = primary_unused_name(&p, s->name);
	if (rc == MTM_EXIT_OK)
		rc = primary_check_name(s, &p);
	if (rc == MTM_EXIT_OK)
		rc = standby_preflight(s, &p, c->host);
	if (rc == MTM_EXIT_OK && c->host != NULL)
		unreplicated_warn(p.conn, text_format("node %d", p.node_id), NULL,
						  "The new node gets a one-time copy of them, which is not kept up to date.");
	if (rc == MTM_EXIT_OK)
		rc = note_unfinished(s, &p);
	if (rc == MTM_EXIT_OK)
	{
		memset(&g, 0, sizeof(g));
		rc = primary_grant(s, &p, &g);
		s->wal_limit = g.wal_limit;
		if (rc == MTM_EXIT_OK)
			rc = make_running(c, &p);
		if (rc == MTM_EXIT_OK && c->host != NULL)
			rc = make_node(c, &p, &g, &useless);
		if (rc == MTM_EXIT_OK && !c->untidy)
			unlink(unfinished_path(s));
		else if (rc != MTM_EXIT_OK && useless)
			undo(c, &p, &g);
	}
	else if (access(s->dir, F_OK) != 0 || directory_is_empty(s->dir))
		(void) standby_clear_side(s, STANDBY_UNFINISHED);
	PQfinish(p.conn);
	return rc;
}

/* *made: we made it */
static enum mtm_exit
make_directory(const char *path, uid_t owner, bool *made)
{
	struct debian_server debian;
	enum mtm_exit rc;

	*made = mkdir(path, 0700) == 0;
	if (!*made && errno != EEXIST)
		return fail(MTM_EXIT_CONFIG, "could not create the directory %s: %s", path, strerror(errno));
	/* another command may have found it before we have the lock */
	rc = directory_lock(path);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (access(path, F_OK) != 0)
		return fail(MTM_EXIT_REFUSED, "another command was using %s: run this command again", path);
	if (!directory_is_empty(path))
	{
		fail(MTM_EXIT_REFUSED, "%s exists and is not empty", path);
		if (access(text_format("%s/pg_multimaster/node", path), F_OK) == 0)
			hint("It is a node's data directory. Use \"mtm status\" to check that node, or \"mtm node rebuild\" "
				 "to replace its data.");
		else if (!path_exists(text_format("%s/standby.signal", path)) && debian_find(path, &debian))
			hint("It is Debian's server %1$s/%2$s. If that is the empty one which the package has created, delete it with "
				 "\"pg_dropcluster --stop %1$s %2$s\". Otherwise choose another --dir and --port.", debian.version, debian.name);
		else if (path_exists(text_format("%s/" STANDBY_CONF, path)))
			hint("It describes a server whose data directory is now empty. Check that no disk is unmounted; if that "
				 "server is gone, remove it with: rm -r %s", text_command_word(path));
		else
			hint("Use \"mtm standby rejoin\" to convert an existing data directory, or \"mtm standby remove\" "
				 "to remove a standby.");
		return MTM_EXIT_REFUSED;
	}
	if ((geteuid() == 0 && chown(path, owner, (gid_t) -1) != 0) || chmod(path, 0700) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the owner of %s: %s", path, strerror(errno));
	return MTM_EXIT_OK;
}

/* ---- --if-not-exists ---- */

/* Is DIR the member of the source's cluster that has the requested address? */
static enum mtm_exit
check_existing_node(const struct creation *c, const struct primary *p)
{
	const char *file = file_read(text_format("%s/pg_multimaster/node", c->s.dir), false);
	const char *params[] = {text_line_value(file, "cluster"), text_line_value(file, "node_id")};
	enum mtm_exit rc = file ? primary_require_node(p) : MTM_EXIT_CONFIG;
	PGresult   *member;

	if (rc != MTM_EXIT_OK)
		return rc;
	member = connection_query(p->conn, "SELECT conninfo FROM mtm.nodes() n, mtm.status() s"
							  " WHERE s.cluster_id::text = $1 AND n.id::text = $2 AND n.kind = 'node'", 2, params, STANDBY_ANSWER_MS);
	if (PQresultStatus(member) != PGRES_TUPLES_OK)
		rc = fail(MTM_EXIT_CONNECT, "could not read the members of the cluster: %s", result_error(member, p->conn));
	else if (PQntuples(member) == 0 || text_line_value(file, "ended") != NULL)
		rc = fail(MTM_EXIT_REFUSED, "%s exists, but is not a member of the cluster of %s:%s", c->s.dir, p->host, p->port);
	else
	{
		const char *host = conninfo_option(PQgetvalue(member, 0, 0), "host");
		const char *port = conninfo_option(PQgetvalue(member, 0, 0), "port");

		port = port ? port : "5432";
		if (host != NULL && strcmp(host, c->host) == 0 && (c->s.port == 0 || c->s.port == atoi(port)))
			rc = nothing_changed("%s is already node %s", c->s.dir, params[1]);
		else
			rc = fail(MTM_EXIT_REFUSED, "%s is node %s, but that has the address %s:%s", c->s.dir, params[1], host ? host : "", port);
	}
	PQclear(member);
	return rc;
}

static bool
same_option(const char *conninfo, const char *other, const char *keyword)
{
	const char *a = conninfo_option(conninfo, keyword);
	const char *b = conninfo_option(other, keyword);

	return strcmp(a ? a : "", b ? b : "") == 0;
}

/* Did "mtm standby create" make DIR from this source, and is it still a standby? */
static enum mtm_exit
check_existing_standby(const struct creation *c, const struct primary *p)
{
	struct standby recorded = c->s;
	bool		found;
	enum mtm_exit rc = standby_conf_read(&recorded, &found);

	if (rc != MTM_EXIT_OK)
		return rc;
	/* Nodes that were copied from each other have the same system identifier. */
	if (!found || strcmp(recorded.system_id, p->system_id) != 0 ||
		!same_option(recorded.primary, c->s.primary, "host") || !same_option(recorded.primary, c->s.primary, "port"))
		return fail(MTM_EXIT_REFUSED, "%s exists, but was not created as a standby of %s:%s", c->s.dir, p->host, p->port);
	if (recorded.port != c->s.port || strcmp(recorded.name, c->s.name) != 0 ||
		recorded.tls != c->s.tls || recorded.slot != c->s.slot || recorded.sync != c->s.sync)
		return fail(MTM_EXIT_REFUSED, "%s is a standby of that server, but with another --port, --name, --tls, --slot or --sync", c->s.dir);
	return nothing_changed("%s is already the standby %s", c->s.dir, recorded.name);
}

static int
check_existing(void *arg)
{
	struct creation *c = arg;
	struct primary p;
	enum mtm_exit rc = primary_open(c->inv, &c->s, &p);

	if (rc != MTM_EXIT_OK)
		return rc;
	rc = c->host != NULL ? check_existing_node(c, &p) : check_existing_standby(c, &p);
	PQfinish(p.conn);
	return rc;
}

/* Does DIR hold the kind of server that the command creates?  A node's standby has a node file too. */
static bool
has_same_kind(const struct creation *c)
{
	const bool	is_standby = path_exists(text_format("%s/standby.signal", c->s.dir));

	return c->host != NULL ? !is_standby && is_member(&c->s) : is_standby;
}

/* ---- the commands ---- */

static enum mtm_exit
create(const struct invocation *inv, const char *host)
{
	struct creation c = {.inv = inv,.host = host};
	enum mtm_exit rc = standby_options(inv, &c.s, &c.timeout_s);
	bool		made_dir = false;
	bool		made_side = false;

	if (host != NULL)
		c.s.slot = true;		/* the node must keep what the copy has yet to replay */
	c.s.label = text_format("mtm copy at %lld by process %d.", (long long) time(NULL), (int) getpid());
	if (rc == MTM_EXIT_OK && !option_given(inv, OPT_FROM))
	{
		fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --from: the server to copy", inv->path);
		rc = MTM_EXIT_USAGE;
	}
	c.again = rc == MTM_EXIT_OK && access(unfinished_path(&c.s), F_OK) == 0;
	if (rc == MTM_EXIT_OK && !c.again && option_given(inv, OPT_IF_NOT_EXISTS) && has_same_kind(&c))
		return standby_as_owner(inv, &c.s, check_existing, &c);
	if (rc == MTM_EXIT_OK && !directory_make_parents(c.s.dir))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && (!c.again || access(c.s.dir, F_OK) != 0))
		rc = make_directory(c.s.dir, c.s.owner, &made_dir);
	if (rc == MTM_EXIT_OK && !c.again)
		rc = make_directory(c.s.side, c.s.owner, &made_side);
	if (rc == MTM_EXIT_OK)
		rc = standby_as_owner(inv, &c.s, create_as_owner, &c);
	if (rc != MTM_EXIT_OK)
	{
		/* only when they are empty: --keep leaves them */
		if (made_side || c.again)
			rmdir(c.s.side);
		if ((made_dir || c.again) && access(unfinished_path(&c.s), F_OK) != 0)
			rmdir(c.s.dir);
	}
	else
		debian_tell_system();
	return rc;
}

enum mtm_exit
run_standby_create(const struct invocation *inv)
{
	return create(inv, NULL);
}

enum mtm_exit
run_node_add(const struct invocation *inv)
{
	if (!option_given(inv, OPT_NODE_HOST))
	{
		fail(MTM_EXIT_USAGE, "\"mtm %s\" needs --host: how the other nodes reach this machine", inv->path);
		return MTM_EXIT_USAGE;
	}
	return create(inv, inv->option[OPT_NODE_HOST]);
}
