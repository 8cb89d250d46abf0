/*-------------------------------------------------------------------------
 *
 * standby_remove.c
 *		mtm standby remove
 *
 * The primary first: a slot without its standby keeps WAL, and a name left
 * in synchronous_standby_names stops all commits.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <string.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../server/debian.h"
#include "../server/sandbox.h"
#include "../server/server_processes.h"
#include "run.h"

#define DEFAULT_TIMEOUT_S 60

struct removal
{
	struct standby s;
	const struct invocation *inv;
	int			timeout_s;
};

/* A promoted server holds the only copy of what was written to it */
static enum mtm_exit
check_not_promoted(const struct removal *r)
{
	bool		signal_there = access(text_format("%s/standby.signal", r->s.dir), F_OK) == 0;
	bool		data_there = access(text_format("%s/PG_VERSION", r->s.dir), F_OK) == 0;
	const char *state = signal_there ? standby_control_value(&r->s, "Database cluster state:") : NULL;

	if (r->s.node_host != NULL && path_exists(text_format("%s/pg_multimaster/node", r->s.dir)) && server_may_run(r->s.dir))
	{
		fail(MTM_EXIT_REFUSED, "%s is a running node of a cluster, not a standby", r->s.dir);
		hint("Remove it from the cluster with \"mtm node drop\", and stop it first.");
		return MTM_EXIT_REFUSED;
	}
	/* Somebody may have created standby.signal again to undo a promotion.  A copy that was never started has its source's state. */
	if (state != NULL && strstr(state, "recovery") == NULL && !path_exists(text_format("%s/backup_label", r->s.dir)))
		signal_there = false;
	if ((!r->s.promoted && (!data_there || signal_there)) || option_overrides(r->inv, OPT_ALLOW_PROMOTED))
		return MTM_EXIT_OK;
	fail(MTM_EXIT_REFUSED, "%s is no longer a standby: it was promoted, and has data of its own", r->s.dir);
	hint("Use --allow-promoted to remove it anyway.");
	return MTM_EXIT_REFUSED;
}

static int
remove_as_owner(void *arg)
{
	struct removal *r = arg;
	struct primary p;
	bool		reached;
	enum mtm_exit rc = check_not_promoted(r);

	if (rc == MTM_EXIT_OK)
		rc = standby_resolve_move(&r->s, r->timeout_s);
	if (rc != MTM_EXIT_OK)
		return rc;
	reached = primary_open(r->inv, &r->s, &p) == MTM_EXIT_OK;
	if (!reached && !option_overrides(r->inv, OPT_IGNORE_PRIMARY))
	{
		hint("With --ignore-primary, the standby is removed, but the role, slot and pg_hba.conf entries named \"%s\" "
			 "remain on the primary.", r->s.name);
		return MTM_EXIT_CONNECT;
	}
	sandbox_clear_environment();
	if (reached && strcmp(p.system_id, r->s.system_id) != 0)
	{
		PQfinish(p.conn);
		return fail(MTM_EXIT_REFUSED, "%s:%s is no longer the server that %s was copied from", p.host, p.port, r->s.dir);
	}
	/* commits must not wait for a server that is about to stop */
	if (reached)
		rc = primary_set_sync(&r->s, &p, false);
	if (rc == MTM_EXIT_OK)
		rc = standby_stop(&r->s, r->timeout_s);
	if (rc == MTM_EXIT_OK && reached && !primary_revoke(&r->s, &p))
		rc = fail(MTM_EXIT_INTERNAL, "could not clean up the primary; the standby is stopped, and its files are kept");
	if (reached)
		PQfinish(p.conn);
	else if (rc == MTM_EXIT_OK)
		warning("left on the primary (%s): the role, slot and pg_hba.conf entries named \"%s\"", r->s.primary, r->s.name);
	if (rc == MTM_EXIT_OK && !reached && r->s.history != NULL)
		hint("If its cluster still exists, run: mtm standby forget %s -d CONNINFO", r->s.name);
	if (rc == MTM_EXIT_OK && !standby_unregister(&r->s))
		rc = MTM_EXIT_CONFIG;
	if (rc == MTM_EXIT_OK && r->s.debian == NULL && strcmp(r->s.conf, r->s.dir) != 0)
		progress("its configuration in %s was not created by mtm and is kept; use pg_dropcluster to remove it", r->s.conf);
	if (rc == MTM_EXIT_OK && (!standby_remove_files(&r->s) || !standby_clear_side(&r->s, STANDBY_CONF)))
		rc = MTM_EXIT_CONFIG;
	return rc;
}

enum mtm_exit
run_standby_remove(const struct invocation *inv)
{
	struct removal r = {.inv = inv};
	enum mtm_exit rc;

	if (!option_int(inv, OPT_TIMEOUT, DEFAULT_TIMEOUT_S, 1, 86400, &r.timeout_s))
		return MTM_EXIT_USAGE;
	rc = standby_open(inv, &r.s);
	if (rc == MTM_EXIT_OK)
		rc = standby_as_owner(inv, &r.s, remove_as_owner, &r);
	if (rc != MTM_EXIT_OK)
		return rc;
	/* their places belong to whoever made them: root, when root did */
	directory_retire(r.s.side);
	directory_retire(r.s.dir);
	debian_tell_system();
	progress("removed %s%s", path_exists(r.s.dir) ? "the standby in " : "", r.s.dir);
	return MTM_EXIT_OK;
}
