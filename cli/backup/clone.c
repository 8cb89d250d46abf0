/*-------------------------------------------------------------------------
 *
 * clone.c
 *		mtm cluster clone: turns a disk snapshot of a node into an independent cluster.
 *
 * This is a restore whose files are already in place; see restore.h.  The server gives up the node's
 * identity before it starts any worker, so it never connects to the original's members or archive.
 *
 *-------------------------------------------------------------------------
 */
#include "run.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/confirm.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/debian.h"
#include "../server/server_processes.h"
#include "../standby/data_directory.h"
#include "restore.h"

/* Where the server was last started, or NULL if it was stopped and had not been given the absolute path of its data */
static const char *
original_directory(const struct restore *r)
{
	const char *options = file_read(IN_DATA(r, "postmaster.opts"), true);
	const char *option = options ? strstr(options, "\"-D\" \"/") : NULL;

	if (pid_file_line(r->s.dir, DATA_DIR_LINE)[0] == '/')
		return pid_file_line(r->s.dir, DATA_DIR_LINE);
	if (option == NULL)
		return NULL;
	option = text_format("%.*s", (int) strcspn(option + 6, "\""), option + 6);
	/* On Debian, it can name the directory of the configuration. */
	return path_exists(option) && !path_exists(text_format("%s/PG_VERSION", option)) ? NULL : option;
}

static bool
is_same_file(const char *a, const char *b)
{
	struct stat st[2];

	return stat(a, &st[0]) == 0 && stat(b, &st[1]) == 0 && st[0].st_dev == st[1].st_dev && st[0].st_ino == st[1].st_ino;
}

/* A copy on the node's own machine has the node's symbolic links, and recovery would write through them. */
static enum mtm_exit
check_links(const struct restore *r)
{
	const char *original = original_directory(r);
	const char **tablespace = data_tablespaces(r->s.dir);
	struct text_list links = {0};

	if (original != NULL ? is_same_file(original, r->s.dir) : option_given(r->inv, OPT_FORCE))
		return MTM_EXIT_OK;
	text_list_add(&links, "pg_wal");
	text_list_add(&links, "pg_multimaster");
	for (; tablespace != NULL && *tablespace != NULL; tablespace++)
		text_list_add(&links, text_format("pg_tblspc/%s", *tablespace));
	for (int i = 0; i < links.n; i++)
	{
		struct stat st;

		if (original == NULL && lstat(IN_DATA(r, links.item[i]), &st) == 0 && S_ISLNK(st.st_mode))
		{
			fail(MTM_EXIT_REFUSED, "%s is a symbolic link, and might lead to the files of the original server", IN_DATA(r, links.item[i]));
			hint("Make sure that all links lead to copies from the same snapshot, then use --force.");
			return MTM_EXIT_REFUSED;
		}
		if (original == NULL || !is_same_file(IN_DATA(r, links.item[i]), text_format("%s/%s", original, links.item[i])))
			continue;
		fail(MTM_EXIT_REFUSED, "%s leads to the files of the server in %s", IN_DATA(r, links.item[i]), original);
		hint("Point that link to a copy from the same snapshot.");
		return MTM_EXIT_REFUSED;
	}
	return MTM_EXIT_OK;
}

static enum mtm_exit
plan_clone(struct restore *r)
{
	const char *node = file_read(IN_DATA(r, "pg_multimaster/node"), true);
	const char *major = file_read(IN_DATA(r, "PG_VERSION"), true);

	node = node ? node : file_read(IN_DATA(r, NODE_MARK), true);
	if (major == NULL || text_line_value(node, "cluster") == NULL || path_exists(IN_DATA(r, "pg_multimaster/copied_from")) ||
		path_exists(IN_DATA(r, "backup_label")) || path_exists(IN_DATA(r, "standby.signal")))
	{
		fail(MTM_EXIT_REFUSED, "%s is not a snapshot of a node's data directory", r->s.dir);
		hint("For a backup, use \"mtm backup restore\". For a standby, use \"mtm standby promote --new-cluster\".");
		return MTM_EXIT_REFUSED;
	}
	if (server_may_run(r->s.dir))
	{
		fail(MTM_EXIT_REFUSED, "a server is running in %s", r->s.dir);
		hint("If it is the clone's, stop it and retry.");
		return MTM_EXIT_REFUSED;
	}
	r->record = text_format("snapshot = yes\ncopied = yes\ncluster = %.8s\nmajor = %d\n%s", text_line_value(node, "cluster"), atoi(major),
							path_exists(IN_DATA(r, "postgresql.conf")) ? "" : "debian = yes\n");
	warning("%s has the identity of node %s of cluster %s, and will lose it for good; do not continue if it is the node itself", r->s.dir,
			text_line_value(node, "node_id"), text_line_value(node, "cluster"));
	return check_links(r);
}

static int
clone_as_owner(void *arg)
{
	struct restore *r = arg;
	bool		is_new;
	enum mtm_exit rc = MTM_EXIT_OK;

	/* There is nothing to undo. */
	signal(SIGINT, SIG_DFL);
	signal(SIGTERM, SIG_DFL);
	r->record = file_read(IN_WORK(r, "record"), true);
	is_new = NOTED(r, "snapshot") == NULL || NOTED(r, "done") != NULL || NOTED(r, "isolated") == NULL;
	if (!is_new)
		progress("the earlier attempt in %s will be continued", r->s.dir);
	else if ((rc = plan_clone(r)) != MTM_EXIT_OK)
		return rc;
	progress("it will become the first node of a new cluster, at %s", r->s.node_host);
	if (option_given(r->inv, OPT_DRY_RUN) || (rc = confirm(r->inv, "Make it an independent cluster?")) != MTM_EXIT_OK)
		return rc;
	if ((r->s.pgbin = backup_pgbin(option_text(r->inv, OPT_PGBIN, NULL), atoi(NOTED(r, "major")))) == NULL)
		return MTM_EXIT_CONFIG;

	/* As a base backup leaves out: the process ID may be that of the original, and the slots have no consumers here. */
	if (is_new && (!path_remove(IN_WORK(r, "")) || !path_remove(IN_DATA(r, "postmaster.pid")) || !directory_clear(IN_DATA(r, "pg_replslot"))))
		return MTM_EXIT_CONFIG;
	if ((rc = restore_run_steps(r)) != MTM_EXIT_OK)
		hint("Remove the cause, and run \"mtm cluster clone\" again to continue.");
	return rc;
}

enum mtm_exit
run_cluster_clone(const struct invocation *inv)
{
	struct restore r = {.inv = inv,.s.name = "mtm_clone"};
	enum mtm_exit rc = restore_read_options(&r);

	if (rc != MTM_EXIT_OK)
		return rc;
	if (r.s.node_host == NULL)
		return fail(MTM_EXIT_USAGE, "specify --host, the address of the new node");
	if (path_exists(IN_DATA(&r, "PG_VERSION")) && !option_given(inv, OPT_DRY_RUN) && (rc = restore_make_directories(&r)) != MTM_EXIT_OK)
		return rc;
	if ((rc = process_as_user(r.s.owner, clone_as_owner, &r)) == MTM_EXIT_OK)
		debian_tell_system();
	else
		(void) rmdir(r.s.side);
	return rc;
}
