/*-------------------------------------------------------------------------
 *
 * follow.c
 *		Brings the cluster in line with the configuration of a node that has data.
 *
 * Most of this needs a running server and a majority, which may depend on this node.  It
 * is therefore done by a process beside the final server, which retries until nothing
 * is left to do.  A node only ever changes its own address, so an outdated peer list is harmless.
 *
 * SQL objects older than the minimum release are updated in the same way, because the node refuses writes until
 * then, and a new image starts without an administrator.
 *
 * The process then stays.  It reloads the server when a file of its configuration changes, and
 * shuts it down if it is too far behind, so that the next start can refill it.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/conninfo.h"

#define PAUSE_STEP_MS		250
#define LONGEST_PAUSE_MS	30000
#define WATCH_MS			10000	/* between two logins when nothing is left to do */
#define INHERITED_FILES		256

struct follower
{
	struct node_run r;			/* with the previous password */
	int			id;
	const char *cluster;
	bool		was_online;
	bool		is_settled;		/* the cluster has its address and password */
	bool		has_warned;		/* that it is not refilled */
	int			refusals;		/* one can be due to a rotation between our two logins */
	pid_t		server;
	int			lifeline[2];	/* a pipe whose writing end only the server keeps */
};

static struct follower
read_follower(const struct node_run *r)
{
	const char *text = file_read(text_format("%s/pg_multimaster/node", r->s.dir), true);
	const char *id = text_line_value(text, "node_id");
	struct follower f = {.r = *r,.id = id ? atoi(id) : 0,.cluster = text_line_value(text, "cluster"),.server = getpid()};

	f.r.previous_password = password_recorded(r);
	return f;
}

/* Is this a node of our cluster, whose mtm.status() meets the condition?  conn may be NULL. */
static bool
node_matches(const struct follower *f, PGconn *conn, const char *condition)
{
	const char *cluster = conn ? peer_value(conn, text_format("SELECT cluster_id FROM mtm.status() WHERE %s", condition)) : NULL;

	return cluster != NULL && f->cluster != NULL && strcmp(cluster, f->cluster) == 0;
}

/* An online peer must say so, and no online peer may disagree */
static bool
was_dropped(const struct follower *f)
{
	const char *listed = text_format("EXISTS (SELECT FROM mtm.nodes() WHERE id = %d)", f->id);
	bool		dropped = false;
	bool		member = false;

	for (int i = 0; i < f->r.npeers && !member && !process_interrupted; i++)
	{
		const char *error;
		PGconn	   *conn = i != f->r.self ? peer_connect(&f->r, i, f->r.database, &error) : NULL;

		member = node_matches(f, conn, text_format("status = 'online' AND %s", listed));
		dropped |= node_matches(f, conn, text_format("status = 'online' AND NOT %s", listed));
		PQfinish(conn);
	}
	return dropped && !member && f->id != 0 && !process_interrupted;
}

bool
follow_was_dropped(const struct node_run *r)
{
	struct follower f = read_follower(r);

	return was_dropped(&f);
}

/* Such a peer has a majority without this node, which no longer takes part in the cluster. */
static bool
has_online_peer(const struct follower *f)
{
	bool		found = false;

	for (int i = 0; i < f->r.npeers && !found; i++)
	{
		const char *error;
		PGconn	   *conn = i != f->r.self ? peer_connect(&f->r, i, f->r.database, &error) : NULL;

		found = node_matches(f, conn, "status = 'online'") && PQserverVersion(conn) / 10000 == f->r.version;
		PQfinish(conn);
	}
	return found;
}

bool
follow_needs_refill(const struct node_run *r)
{
	struct follower f = read_follower(r);

	return unlink(setup_path(r, "refill")) == 0 && has_online_peer(&f);
}

/* Local databases are still in service on a disabled node, so only an administrator may give them up. */
static void
refill_if_behind(struct follower *f, PGconn *own)
{
	struct databases d;

	if (!node_matches(f, own, "status = 'disabled'") || !node_matches(f, own, "mtm.is_too_far_behind()") ||
		!databases_read(own, &d, PEER_ANSWER_MS))
		return;
	if (d.local.n > (text_list_has(&d.local, "postgres") ? 1 : 0))
	{
		if (!f->has_warned)
			warning("node %d is too far behind, but is not refilled because it has local databases: %s", f->id, database_names(&d.local));
		f->has_warned = true;
	}
	else if (has_online_peer(f) && file_write(setup_path(&f->r, "refill"), "", 0600))
	{
		progress("node %d is too far behind: shutting down, to get a new copy at the next start", f->id);
		process_interrupted = kill(f->server, SIGINT) == 0;
	}
}

const char *
follow_former_address(const struct node_run *r)
{
	const char *quoted = text_line_value(file_read(text_format("%s/" NODE_RUN_SETTINGS, r->s.dir), true), "cluster_name");
	const char *address = quoted ? text_format("%.*s", (int) strcspn(quoted + 1, "'"), quoted + 1) : NULL;

	/* A new copy has its source's file. */
	return address != NULL && strcmp(address, r->peer[r->self].name) != 0 && !path_exists(setup_path(r, "source")) ? address : NULL;
}

bool
follow_may_run_at(const struct node_run *r, const char *address)
{
	struct follower f = read_follower(r);
	const char *error;
	const char *id;
	PGconn	   *conn;

	if (!peer_parse(address, r->s.port, &f.r.peer[0]))
		return false;
	conn = peer_connect(&f.r, 0, r->database, &error);
	if (conn == NULL)
		return !placeholder_answered(error) && server_is_running(peer_conninfo(&f.r, 0, r->role, r->database));
	id = peer_value(conn, "SELECT concat(cluster_id, ' ', my_node_id) FROM mtm.status()");
	PQfinish(conn);
	return id == NULL || strcmp(id, text_format("%s %d", f.cluster ? f.cluster : "", f.id)) == 0;
}

/* A volume that was mounted on the wrong node, or cloned, must not take the member's place */
static bool
may_leave_address(const struct follower *f, const char *conninfo)
{
	struct node_run old = f->r;
	const char *port = conninfo_option(conninfo, "port");
	const char *host = conninfo_option(conninfo, "host");
	const char *error;
	PGconn	   *conn;
	bool		taken;

	old.peer[0] = (struct peer) {.host = conninfo_value(host ? host : ""),.port = atoi(port ? port : "5432")};
	conn = peer_connect(&old, 0, old.database, &error);
	taken = node_matches(f, conn, text_format("my_node_id = %d AND current_setting('cluster_name') <> '%s'",
											  f->id, f->r.peer[f->r.self].name));
	PQfinish(conn);
	for (int i = 0; i < f->r.npeers; i++)
		taken |= peer_has_address(&f->r, i, conninfo);
	if (taken)
		warning("node %d keeps its address %s:%d, which is still in use or in --peers; check that this is the right volume",
				f->id, old.peer[0].host, old.peer[0].port);
	return !taken;
}

/* Each peer is told, because they cannot tell each other if most have moved.  true: it knows our address. */
static bool
announce_address(const struct follower *f, int peer)
{
	static const char *const address[] = {"host", "hostaddr", "port", NULL};
	const struct peer *self = &f->r.peer[f->r.self];
	const char *error;
	struct server s = {peer_connect(&f->r, peer, f->r.database, &error), f->r.peer[peer].name};
	const char *conninfo = node_matches(f, s.conn, "true") ?
		peer_value(s.conn, text_format("SELECT conninfo FROM mtm.nodes() WHERE id = %d", f->id)) : NULL;
	bool		known = conninfo != NULL && peer_has_address(&f->r, f->r.self, conninfo);

	if (conninfo != NULL && !known && may_leave_address(f, conninfo))
	{
		progress("telling %s that node %d has moved to %s", s.who, f->id, self->name);
		(void) peer_alter(&s, f->id, text_format("host=%s port=%d %s", self->host, self->port, conninfo_omit(conninfo, address)));
	}
	PQfinish(s.conn);
	return known;
}

/* A new node gets its vote only now, so that its restart could not cost the cluster its majority */
static void
complete_join(const struct follower *f, int peer)
{
	const struct peer *self = &f->r.peer[f->r.self];
	const char *error;
	PGconn	   *conn = peer_connect(&f->r, peer, f->r.database, &error);

	if (node_matches(f, conn, text_format("status = 'online' AND EXISTS (SELECT FROM mtm.nodes() n"
										  " WHERE n.id = %d AND n.kind = 'learner')", f->id)))
	{
		PGresult   *result = primary_add_node(&(struct primary) {.conn = conn}, text_format("host=%s port=%d", self->host, self->port), false);

		if (PQresultStatus(result) != PGRES_TUPLES_OK)
			warning("could not complete the join of node %d, will retry: %s", f->id, result_error(result, conn));
		PQclear(result);
	}
	PQfinish(conn);
}

/* Fails until all members run a release that has the new objects */
static bool
update_extension(const struct server *own)
{
	const char *error = release_update_node(own->conn);

	if (error != NULL)
		warning("could not update the extension, will retry: %s", error);
	return error == NULL;
}

/* Returns true when nothing is left to do */
static bool
follow_once(struct follower *f, const struct server *own)
{
	bool		online = node_matches(f, own->conn, "status = 'online'");
	bool		all_know = true;
	bool		settled;

	f->was_online |= online;
	if (!f->was_online && was_dropped(f))
	{
		progress("node %d was dropped from the cluster: shutting down, to join again at the next start", f->id);
		process_interrupted = kill(f->server, SIGINT) == 0;
		return false;
	}
	for (int i = 0; i < f->r.npeers && !f->was_online; i++)
		if (i != f->r.self)
			complete_join(f, i);
	for (int i = 0; i < f->r.npeers; i++)
		if (i != f->r.self)
			all_know &= announce_address(f, i);
	settled = announce_address(f, f->r.self);
	if (!online || !update_extension(own))
		return false;
	settled = settled && peer_record_address(&f->r, own, f->id);
	return password_follow(&f->r) && settled && (all_know || node_matches(f, own->conn, "mtm.ping()"));
}

/* is_late: the server has had time to start */
static void
visit_server(struct follower *f, bool is_late)
{
	const char *error;
	const struct server own = {peer_connect(&f->r, f->r.self, f->r.database, &error), "this node"};

	f->refusals = own.conn == NULL && connection_wanted_password() ? f->refusals + 1 : 0;
	if (own.conn != NULL)
	{
		refill_if_behind(f, own.conn);
		if (!f->is_settled && !process_interrupted && (f->is_settled = follow_once(f, &own)))
			progress("the cluster has this node's address and password");
	}
	else if (!f->is_settled && f->refusals > 1)
		warning("the configured password is not that of role \"%s\"; restart this node with the cluster's current password", f->r.role);
	else if (!f->is_settled && is_late)
		warning("could not connect to this node to check its address and password: %s", error);
	PQfinish(own.conn);
}

static int
follow_main(void *arg)
{
	struct follower f = *(struct follower *) arg;
	pid_t		pid = fork();
	int			pause_ms = PAUSE_STEP_MS;

	/*
	 * Continue as an orphan: the postmaster would take the death of a child for the crash of a
	 * backend.  The kernel kills the orphan when the server has gone, which closes the pipe.
	 */
	if (pid != 0)
		return pid < 0 || fcntl(f.lifeline[0], F_SETOWN, pid) != 0 || fcntl(f.lifeline[0], F_SETSIG, SIGKILL) != 0 ||
			fcntl(f.lifeline[0], F_SETFL, O_ASYNC) != 0;

	/* Release the lock on DIR.run, as the parent's exec() does. */
	for (int fd = STDERR_FILENO + 1; fd < INHERITED_FILES; fd++)
		if (fd != f.lifeline[0])
			close(fd);
	for (int64_t visit_at = clock_ms() + pause_ms; !process_interrupted; sleep_ms(PAUSE_STEP_MS))
	{
		struct text_block *mark;

		if (node_run_reload(&f.r) && setup_write_settings(&f.r))
		{
			progress("the configuration has changed: reloading");
			kill(f.server, SIGHUP);
		}
		if (clock_ms() < visit_at)
			continue;
		mark = text_mark();
		visit_server(&f, pause_ms >= PEER_ANSWER_MS);
		text_release(mark);
		pause_ms += pause_ms < LONGEST_PAUSE_MS ? PAUSE_STEP_MS : 0;
		visit_at = clock_ms() + (f.is_settled ? WATCH_MS : pause_ms);
	}
	return 0;
}

void
follow_start(const struct node_run *r)
{
	struct follower f = read_follower(r);
	pid_t		pid = pipe(f.lifeline) == 0 ? process_start_worker(follow_main, &f) : -1;

	if (pid < 0 || process_wait(pid) != 0 || close(f.lifeline[0]) != 0)
		warning("could not start the process that applies changes of the configuration");
}
