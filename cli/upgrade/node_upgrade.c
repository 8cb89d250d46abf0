/*-------------------------------------------------------------------------
 *
 * node_upgrade.c
 *		mtm node upgrade: decides where to begin, and runs the steps.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <unistd.h>

#include "../base/confirm.h"
#include "../base/files.h"
#include "../server/node_status.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "upgrade.h"

#define MAX_JOBS 32

static const struct
{
	const char *message;
	enum upgrade_step next;
	bool		(*as_owner) (const struct upgrade *u);
	enum mtm_exit (*as_caller) (const struct upgrade *u);
}			steps[STEP_COUNT] = {
	[STEP_DRAIN] = {"taking the node out of service", STEP_CONVERT, NULL, upgrade_drain},
	[STEP_CONVERT] = {"stopping the server and running pg_upgrade", STEP_CLEAR, upgrade_convert, NULL},
	[STEP_CLEAR] = {"removing the old version's files", STEP_INSTALL, upgrade_clear, NULL},
	[STEP_INSTALL] = {"moving the new files into place", STEP_CONFIGURE, upgrade_install, NULL},
	[STEP_CONFIGURE] = {"updating the configuration", STEP_POSITION, upgrade_configure, NULL},
	[STEP_POSITION] = {"collecting statistics and restoring the replication position", STEP_SERVE, upgrade_restore_position, NULL},
	[STEP_SERVE] = {"starting the new version", STEP_NONE, NULL, upgrade_serve},
	[STEP_REVERT] = {"returning to the old version", STEP_SERVE_OLD, upgrade_revert, NULL},
	[STEP_SERVE_OLD] = {"starting the old version", STEP_NONE, NULL, upgrade_serve},
};

static int
data_version(const struct upgrade *u)
{
	return leading_number(file_read(in_data(u, "PG_VERSION"), true));
}

static enum mtm_exit
run_steps(struct upgrade *u)
{
	bool		reverted = false;

	while (u->step != STEP_NONE)
	{
		enum mtm_exit rc = upgrade_as_owner(u, record_write);

		if (rc == MTM_EXIT_OK && process_interrupted)
			rc = fail(MTM_EXIT_TIMEOUT, "interrupted");
		if (rc == MTM_EXIT_OK)
		{
			progress("%s", steps[u->step].message);
			rc = steps[u->step].as_owner ? upgrade_as_owner(u, steps[u->step].as_owner) : steps[u->step].as_caller(u);
			if (rc == MTM_EXIT_CONFIG && u->step == STEP_CONVERT)
			{
				u->step = STEP_REVERT;
				continue;
			}
		}
		if (rc != MTM_EXIT_OK)
		{
			hint("Run the same command again to resume.");
			return rc;
		}
		reverted = u->step >= STEP_REVERT;
		u->step = steps[u->step].next;
	}
	if (reverted)
		return fail(MTM_EXIT_CONFIG, "the upgrade failed, and node %d runs PostgreSQL %s again", u->node, u->fact[FACT_OLD_VERSION]);
	progress("node %d is online with PostgreSQL %d", u->node, u->version);
	upgrade_advise(u);
	return MTM_EXIT_OK;
}

static enum mtm_exit
begin(struct upgrade *u)
{
	enum mtm_exit rc;

	if (node_is_marked(u))
	{
		complain(text_format("an upgrade of %s was interrupted, but its record in %s is missing", u->s.dir, u->work),
				 "Put that directory back, or rebuild the node.");
		return MTM_EXIT_REFUSED;
	}
	if (data_version(u) == u->version)
	{
		progress("node %d already has PostgreSQL %d", u->node, u->version);
		return MTM_EXIT_OK;
	}
	if (data_version(u) > u->version)
		return fail(MTM_EXIT_REFUSED, "cannot downgrade node %d from PostgreSQL %d to %d", u->node, data_version(u), u->version);
	rc = upgrade_check(u);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress("node %d can be upgraded from PostgreSQL %s to %d", u->node, u->fact[FACT_OLD_VERSION], u->version);
	if (option_given(u->inv, OPT_CHECK))
		return MTM_EXIT_OK;
	rc = confirm(u->inv, "Its data directory will be converted in place. Upgrade it?");
	if (rc != MTM_EXIT_OK)
		return rc;
	u->step = STEP_DRAIN;
	return run_steps(u);
}

/* The node may have been rebuilt or restored since the step was recorded */
static bool
record_fits_data(const struct upgrade *u)
{
	switch (u->step)
	{
		case STEP_CLEAR:
			return node_is_marked(u) && path_exists(in_work(u, "new/global/pg_control"));
		case STEP_INSTALL:
		case STEP_CONFIGURE:
			return node_is_marked(u);
		case STEP_POSITION:
		case STEP_SERVE:
			return data_version(u) == u->version;
		default:
			return data_version(u) == leading_number(u->fact[FACT_OLD_VERSION]);
	}
}

static enum mtm_exit
resume(struct upgrade *u)
{
	if (option_given(u->inv, OPT_CHECK) || leading_number(u->fact[FACT_NEW_VERSION]) != u->version)
		complain(text_format("the upgrade of node %d to PostgreSQL %s has not finished", u->node, u->fact[FACT_NEW_VERSION]),
				 "Run the command with that version's programs, and without --check.");
	else if (!record_fits_data(u))
		complain(text_format("%s does not match the contents of %s", u->work, u->s.dir),
				 text_format("If the node has been rebuilt or restored since, remove %s.", u->work));
	else
		return run_steps(u);
	return MTM_EXIT_REFUSED;
}

static enum mtm_exit
locate(struct upgrade *u)
{
	const char *id;
	enum mtm_exit rc;

	if (!option_given(u->inv, OPT_NEW_PGBIN))
		return fail(MTM_EXIT_USAGE, "\"mtm node upgrade\" needs --pgbin: the directory of the new version's programs");
	if (!option_int(u->inv, OPT_UPGRADE_JOBS, 1, 1, MAX_JOBS, &u->jobs))
		return MTM_EXIT_USAGE;
	rc = standby_locate(u->inv, &u->s);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (geteuid() != 0 && geteuid() != u->s.owner)
		return fail(MTM_EXIT_CONFIG, "%s belongs to another user", u->s.dir);
	id = node_file_value(u, "node_id");
	if (id == NULL || !text_to_int(id, 1, MAX_NODE_ID, &u->node))
		return fail(MTM_EXIT_CONFIG, "%s is not the data directory of a node", u->s.dir);
	rc = sandbox_find_pgbin(option_text(u->inv, OPT_NEW_PGBIN, NULL), &u->s.pgbin);
	if (rc == MTM_EXIT_OK)
		u->version = pgbin_major(u->s.pgbin);
	return rc;
}

enum mtm_exit
run_node_upgrade(const struct invocation *inv)
{
	struct upgrade u = {.inv = inv};
	struct server_state state;
	enum mtm_exit rc = locate(&u);

	if (rc == MTM_EXIT_OK)
		rc = record_open(&u);
	if (rc != MTM_EXIT_OK)
		return rc;

	/* while the node is running, earlier checks may no longer hold */
	server_inspect(u.s.dir, &state);
	if (u.step == STEP_CONVERT && state.postmaster != 0 && !state.stopping && !node_is_marked(&u))
		u.step = STEP_DRAIN;
	rc = u.step <= STEP_DRAIN ? begin(&u) : resume(&u);
	if (u.step == STEP_NONE && upgrade_as_owner(&u, record_remove) == MTM_EXIT_OK)
		(void) rmdir(u.work);
	return rc;
}
