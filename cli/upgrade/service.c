/*-------------------------------------------------------------------------
 *
 * service.c
 *		Takes a node out of service for its upgrade, and brings it back.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <string.h>

#include "../base/clock.h"
#include "../base/process.h"
#include "../proxy/drain.h"
#include "../server/connection.h"
#include "../server/links.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "../standby/archive.h"

#define ASK_MS		500
#define SETTLE_MS	5000

/* As the node itself reports it now; "unknown" if it is not online */
static const char *
ask_service(const struct drain *d, int id)
{
	PGconn	   *conn = cluster_connect_member(d->view.conn, id, d->view.timeout_ms);
	const char *service = conn ? connection_value(conn, "SELECT service FROM mtm.status() WHERE status = 'online'", 0, d->view.timeout_ms) : NULL;

	PQfinish(conn);
	return service ? service : "unknown";
}

/*
 * A node that is out of service may stop at any moment.  Each command asks again after taking
 * its own node out, so two concurrent upgrades cannot both count on the other's node.
 */
static enum mtm_exit
check_others(const struct drain *d)
{
	struct node_status status;
	bool		served = false;
	enum mtm_exit rc = read_status(d->view.conn, d->view.timeout_ms, &status);

	if (rc != MTM_EXIT_OK || d->allow_downtime)
		return rc;
	for (int i = 0; i < d->view.n; i++)
	{
		int			id = d->view.node[i].id;
		const char *service = id == d->node->id ? "out" : ask_service(d, id);

		served |= strcmp(service, "active") == 0;
		if (strcmp(service, "out") == 0 || strcmp(service, "unknown") == 0)
			status.online &= ~(1U << id);
	}
	if (served && (status.eventual || count_nodes(status.online) >= majority_of(count_nodes(status.configured))))
		return links_suffice(d->view.conn, d->view.timeout_ms, &status, d->node->id) ? MTM_EXIT_OK : MTM_EXIT_REFUSED;
	complain(text_format("without node %d, %s", d->node->id,
						 served ? "no majority would be online and in service" : "no node would accept clients"),
			 "Bring the other nodes back first (see \"mtm status\"), or use --allow-downtime.");
	return MTM_EXIT_REFUSED;
}

static enum mtm_exit
with_proxies(const struct upgrade *u, enum mtm_exit (*work) (const struct upgrade *u, struct drain *d))
{
	struct drain d;
	enum mtm_exit rc = drain_open(u->inv, text_format("%d", u->node), &d);

	if (rc != MTM_EXIT_OK)
		return rc;
	rc = work ? work(u, &d) : check_others(&d);
	if (rc == MTM_EXIT_OK && work == NULL)
		rc = drain_check_return(&d);
	drain_close(&d);
	return rc;
}

enum mtm_exit
upgrade_check_others(const struct upgrade *u)
{
	return with_proxies(u, NULL);
}

static enum mtm_exit
put_back(const struct upgrade *u, struct drain *d)
{
	enum mtm_exit rc = drain_set_service(d, u->fact[FACT_SERVICE]);

	if (rc != MTM_EXIT_OK || strcmp(u->fact[FACT_SERVICE], "active") != 0)
		return rc;
	/* it can be online before it has heard the versions of all the others */
	for (int64_t deadline = clock_ms() + SETTLE_MS; clock_ms() < deadline; sleep_ms(ASK_MS))
		if (strcmp(ask_service(d, u->node), "active") == 0)
			return drain_proxies_ready(d);
	if (strcmp(ask_service(d, u->node), "unknown") == 0)
		return fail(MTM_EXIT_TIMEOUT, "node %1$d is not online; when it is, run \"mtm node undrain %1$d\"", u->node);
	progress("node %d gets no clients while most of the cluster runs another version", u->node);
	return MTM_EXIT_OK;
}

static enum mtm_exit
take_out(const struct upgrade *u, struct drain *d)
{
	int			successor = drain_successor(d);
	enum mtm_exit rc = check_others(d);

	if (rc == MTM_EXIT_OK && successor != 0 && strcmp(d->node->state, "online") == 0)
		rc = drain_steps(d, d->view.leader == u->node ? successor : 0);
	if (rc == MTM_EXIT_OK)
		rc = drain_set_service(d, "out");
	if (rc != MTM_EXIT_OK)
		return rc;
	rc = check_others(d);
	if (rc == MTM_EXIT_OK)
		return drain_proxies_maint(d);
	(void) put_back(u, d);
	return rc;
}

enum mtm_exit
upgrade_drain(const struct upgrade *u)
{
	return with_proxies(u, take_out);
}

static bool
start_with_pg_ctl(const struct upgrade *u)
{
	struct standby s = u->s;
	const bool	has_new_archive = u->step < STEP_REVERT && (u->fact[FACT_ARCHIVED][0] != '\0' || option_given(u->inv, OPT_ARCHIVE_COMMAND));

	s.log = u->fact[FACT_LOG];
	if (u->step >= STEP_REVERT)
		s.pgbin = u->fact[FACT_OLD_PGBIN];
	if (has_new_archive)
		archive_warn_of_options(u->fact[FACT_OPTIONS]);
	return copy_start_as_before(&s, u->fact[FACT_OPTIONS], has_new_archive, SERVER_TIMEOUT_S) == MTM_EXIT_OK;
}

static enum mtm_exit
start_server(const struct upgrade *u)
{
	struct debian_server debian;
	struct server_state state;

	server_inspect(u->s.dir, &state);
	if (state.postmaster != 0 || !debian_find(u->s.dir, &debian))
		return upgrade_as_owner(u, start_with_pg_ctl);
	debian_tell_system();
	if (debian_start(&debian) != 0)
		return fail(MTM_EXIT_CONFIG, "the server did not start; see %s", debian.log);
	return MTM_EXIT_OK;
}

static enum mtm_exit
wait_until_online(const struct upgrade *u, PGconn *conn, int timeout_ms)
{
	int64_t		deadline = clock_ms() + (int64_t) SERVER_TIMEOUT_S * 1000;

	for (;;)
	{
		struct text_block *mark = text_mark();
		PGconn	   *node = cluster_connect_member(conn, u->node, timeout_ms);
		struct node_status status;
		struct server_state state;
		const char *error = "it does not answer";
		bool		known = node != NULL && node_status_read(node, timeout_ms, &status, &error) == MTM_EXIT_OK && !status.unstarted;

		PQfinish(node);
		if (known && strcmp(status.state, "online") == 0)
			return MTM_EXIT_OK;
		if (known)
			error = status.message ? status.message : status.state;
		server_inspect(u->s.dir, &state);
		if (state.postmaster == 0 || PQstatus(conn) != CONNECTION_OK || (known && strcmp(status.state, "disabled") == 0))
			return fail(MTM_EXIT_DEGRADED, "node %d did not come online: %s", u->node, error);
		if (process_interrupted || clock_ms() > deadline)
			return fail(MTM_EXIT_TIMEOUT, "node %d is not online yet: %s", u->node, error);
		text_release(mark);
		sleep_ms(ASK_MS);
	}
}

enum mtm_exit
upgrade_serve(const struct upgrade *u)
{
	int			timeout_ms;
	enum mtm_exit rc = start_server(u);
	PGconn	   *conn = rc == MTM_EXIT_OK ? connect_option(u->inv, &timeout_ms, &rc) : NULL;

	if (conn == NULL)
		return rc;
	progress("waiting for node %d to catch up", u->node);
	rc = wait_until_online(u, conn, timeout_ms);
	PQfinish(conn);
	return rc == MTM_EXIT_OK ? with_proxies(u, put_back) : rc;
}
