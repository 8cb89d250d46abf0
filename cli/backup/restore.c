/*-------------------------------------------------------------------------
 *
 * restore.c
 *		mtm backup restore: checks the options and the directory, and begins or continues a restore.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "../base/confirm.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../cluster/cluster_create.h"
#include "../server/debian.h"
#include "../standby/standby_options.h"
#include "restore.h"

/* Reads the record, and tells whether the directory holds an unfinished restore of the same request */
static bool
load_unfinished(struct restore *r)
{
	const char *request = text_format("time = %s\nscratch = %d\ncluster = %s", r->inv->argument[0], r->scratch,
									  option_text(r->inv, OPT_BACKUP_CLUSTER, ""));

	r->record = file_read(IN_WORK(r, "record"), true);
	if (r->record == NULL || strstr(r->record, request) == NULL || NOTED(r, "done") != NULL)
		return false;
	if (option_given(r->inv, OPT_STANZA) && strstr(r->record, text_format("--stanza=%s ", r->inv->option[OPT_STANZA])) == NULL)
		return false;

	/* pgBackRest writes pg_control last, so with it and without backup_label, this is not our unfinished copy */
	return NOTED(r, "isolated") != NULL || !path_exists(IN_DATA(r, "global/pg_control")) || path_exists(IN_DATA(r, "backup_label"));
}

static int
restore_as_owner(void *arg)
{
	struct restore *r = arg;
	enum mtm_exit rc = MTM_EXIT_OK;

	/* There is nothing to undo. */
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	if (!path_exists(r->s.dir) || directory_is_empty(r->s.dir))
		rc = restore_plan(r);
	else if (!load_unfinished(r))
		rc = fail(MTM_EXIT_REFUSED, "%s is not empty, and holds no unfinished restore to that time; specify another directory", r->s.dir);
	else
		progress("the earlier restore into %s will be continued", r->s.dir);
	if (rc != MTM_EXIT_OK)
		return rc;
	progress("it will become %s", r->scratch ? "a scratch server" : text_format("the first node of a new cluster, at %s", r->s.node_host));
	if (option_given(r->inv, OPT_DRY_RUN) || (rc = confirm(r->inv, "Restore this backup?")) != MTM_EXIT_OK)
		return rc;
	r->s.pgbin = backup_pgbin(option_text(r->inv, OPT_PGBIN, NULL), atoi(NOTED(r, "major")));
	if (r->s.pgbin == NULL || (directory_is_empty(r->s.dir) && !path_remove(IN_WORK(r, ""))))
		return MTM_EXIT_CONFIG;
	if ((rc = restore_run_steps(r)) != MTM_EXIT_OK)
		hint("Remove the cause, and run \"mtm backup restore\" again to continue. If a file in the repository is damaged, "
			 "restore into an empty directory with --stanza and another node's stanza.");
	return rc;
}

enum mtm_exit
restore_read_options(struct restore *r)
{
	const struct invocation *inv = r->inv;
	int			timeout_s;
	enum mtm_exit rc = standby_check_options(inv, &r->s, &timeout_s);

	if (rc != MTM_EXIT_OK || (rc = standby_locate(inv, &r->s)) != MTM_EXIT_OK)
		return rc;
	r->s.node_host = option_text(inv, OPT_NODE_HOST, NULL);
	r->s.port = atoi(option_text(inv, OPT_STANDBY_PORT, "0"));
	r->s.cert = option_given(inv, OPT_CERT) ? path_resolved(inv->option[OPT_CERT]) : NULL;
	r->s.key = option_given(inv, OPT_KEY) ? path_resolved(inv->option[OPT_KEY]) : NULL;
	return check_nodes_from(inv) == MTM_EXIT_OK ? MTM_EXIT_OK : MTM_EXIT_USAGE;
}

enum mtm_exit
restore_make_directories(const struct restore *r)
{
	const char *argv[] = {"install", "-dm700", "-o", text_format("%u", r->s.owner), r->s.dir, r->s.side, NULL};
	const char *error;

	if (!directory_make_parents(r->s.dir))
		return MTM_EXIT_CONFIG;
	return process_capture(argv, &error) == 0 ? MTM_EXIT_OK : fail(MTM_EXIT_CONFIG, "could not create the data directory: %s", error);
}

enum mtm_exit
run_backup_restore(const struct invocation *inv)
{
	struct restore r = {.inv = inv,.s.name = "mtm_restored",.scratch = option_given(inv, OPT_SCRATCH)};
	bool		is_new;
	enum mtm_exit rc = restore_read_options(&r);

	if (rc != MTM_EXIT_OK)
		return rc;
	if (r.scratch == (r.s.node_host != NULL))
		return fail(MTM_EXIT_USAGE, "specify either --host, the address of the new node, or --scratch");
	/* New directories are removed again if they stay empty. */
	is_new = !path_exists(r.s.dir);
	if (!option_given(inv, OPT_DRY_RUN) && (is_new || directory_is_empty(r.s.dir)) && (rc = restore_make_directories(&r)) != MTM_EXIT_OK)
		return rc;
	rc = directory_lock(r.s.dir);
	if (rc == MTM_EXIT_OK)
		rc = process_as_user(r.s.owner, restore_as_owner, &r);
	if (rc == MTM_EXIT_OK)
		debian_tell_system();
	else if (rmdir(r.s.side) == 0 && is_new)
		(void) rmdir(r.s.dir);
	return rc;
}
