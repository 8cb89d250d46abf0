/*-------------------------------------------------------------------------
 *
 * recover.c
 *		Gives the first node of a new cluster the data of a backup or a snapshot, in place of initdb.
 *
 * "mtm backup restore" or "mtm cluster clone" recovers the data in isolation, and can be repeated
 * after an interruption.  The cluster is then created as on an empty server (setup.c), so its
 * address, access rules, certificate and password come from this node's configuration.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <wordexp.h>

#include "../backup/repository.h"
#include "../backup/restore.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../cluster/cluster_create.h"

/* For take_over(), which the restore calls */
static const struct node_run *node;

static bool
restores(const struct node_run *r, const char *what)
{
	return r->restore != NULL && strcmp(r->restore, what) == 0;
}

bool
recover_is_wanted(const struct node_run *r)
{
	return r->restore != NULL && !restores(r, "none");
}

bool
recover_uses_snapshot(const struct node_run *r)
{
	return restores(r, SNAPSHOT);
}

/* Variables in front of archive_command can choose the repository. */
static void
use_archivers_variables(const struct node_run *r)
{
	wordexp_t	words;

	if (!setup_has_automatic_backups(r) || wordexp(r->archive_command, &words, WRDE_NOCMD) != 0)
		return;
	for (size_t i = 0; i < words.we_wordc; i++)
		if (strncmp(words.we_wordv[i], "PGBACKREST_", 11) == 0 && strchr(words.we_wordv[i], '=') != NULL)
			putenv(text_copy(words.we_wordv[i]));
	wordfree(&words);
}

/* Runs in a child, because the repository's description is never freed */
static int
check_repository(void *arg)
{
	bool		failed = false;

	use_archivers_variables(arg);
	for (const struct stanza *s = repository_stanzas(NULL, &failed); s != NULL; s = s->next)
		if (s->newest != 0)
			return MTM_EXIT_REFUSED;
	return failed ? MTM_EXIT_CONFIG : MTM_EXIT_OK;
}

const char *
recover_obstacle(const struct node_run *r, bool has_begun)
{
	int			code;

	if (has_begun)
		return recover_is_wanted(r) ? NULL : "a restore was interrupted; set --restore as before, or start with an empty volume";
	if (recover_uses_snapshot(r) && !path_exists(text_format("%s." SNAPSHOT, r->s.dir)))
		return "--restore is \"" SNAPSHOT "\", but this volume has no snapshot of a node with another address";
	if (r->restore != NULL || !setup_has_automatic_backups(r))
		return NULL;
	code = setup_wait(process_start_worker(check_repository, (void *) r));
	if (code == MTM_EXIT_OK)
		return NULL;
	return code == MTM_EXIT_REFUSED ?
		"all volumes are empty, but the repository has backups; set --restore to \"latest\", a time, or \"none\" for an empty cluster" :
		"the backup repository cannot be read; repair it, or set --restore to \"none\" for an empty cluster";
}

/* The recovered server trusts its private socket.  Afterwards, only the configured password is known. */
static enum mtm_exit
take_over(const struct server *home)
{
	const bool	has_role = peer_value(home->conn, text_format("SELECT 1 FROM pg_roles WHERE rolname = %s", server_literal(home, node->role))) != NULL;

	if (strcmp(PQdb(home->conn), node->database) != 0)
		return fail(MTM_EXIT_CONFIG, "the home database of the restored cluster is \"%s\"; set --database to that name", PQdb(home->conn));
	if (server_prepare(home) != MTM_EXIT_OK || !password_set(home, SUPERUSER, has_role ? node->role : NULL, node->password))
		return MTM_EXIT_CONFIG;
	return MTM_EXIT_OK;
}

static int
recover_main(void *arg)
{
	const struct node_run *r = arg;
	const bool	snapshot = recover_uses_snapshot(r);
	const char *words[] = {
		"mtm", snapshot ? "cluster" : "backup", snapshot ? "clone" : "restore", "--dir", r->s.dir, "--host", r->peer[r->self].host,
		"--port", text_format("%d", r->s.port), "--pgbin", r->s.pgbin, "--yes", snapshot ? NULL : r->restore, NULL
	};
	struct text_list argv = {0};
	char	   *rest = text_copy(r->restore_options ? r->restore_options : "");

	for (const char **word = words; *word != NULL; word++)
		text_list_add(&argv, *word);
	for (const char *word; (word = strsep(&rest, " \t\r\n")) != NULL;)
		if (word[0] != '\0')
			text_list_add(&argv, word);
	text_list_add(&argv, NULL);
	use_archivers_variables(r);
	setenv("PGUSER", SUPERUSER, 1);
	node = r;
	restore_handover = take_over;
	return command_main(command_root, option_defs, argv.n - 1, (char **) argv.item);
}

enum mtm_exit
recover_data(const struct node_run *r)
{
	const char *marker = setup_path(r, "restoring");
	const char *snapshot = text_format("%s." SNAPSHOT, r->s.dir);
	bool		is_empty = !path_exists(r->s.dir) || directory_is_empty(r->s.dir);

	if (is_empty && (!setup_forget_earlier_data(r) || !path_remove(text_format("%s/restore", r->s.side)) ||
					 !file_write(marker, "", 0600) || !setup_flush(r)))
		return MTM_EXIT_CONFIG;
	if (is_empty && recover_uses_snapshot(r) && (!path_remove(r->s.dir) || !path_move(snapshot, r->s.dir)))
		return MTM_EXIT_CONFIG;
	if (setup_wait(process_start_worker(recover_main, (void *) r)) != MTM_EXIT_OK)
	{
		if (!path_exists(r->s.dir) || directory_is_empty(r->s.dir))
			(void) path_remove(marker);
		hint("Options for the restore go into --restore-options.");
		return MTM_EXIT_CONFIG;
	}
	if (standby_stop(&r->s, SETUP_TIMEOUT_S) != MTM_EXIT_OK)
		return MTM_EXIT_TIMEOUT;
	return file_write(setup_path(r, "creating"), RESTORED_LINE, 0600) && setup_flush(r) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

bool
recover_finish(const struct node_run *r)
{
	/* In postgresql.auto.conf, these would override --set with values for another machine. */
	static const char *const of_machine[] = {
		"port", "listen_addresses", "unix_socket_directories", "multimaster.http_port", "multimaster.http_listen_address",
		"ssl", "ssl_cert_file", "ssl_key_file", "ssl_ca_file", NULL
	};
	const char *marker = setup_path(r, "restoring");

	if (!path_exists(marker))
		return true;
	return restore_end_isolation(&r->s) && copy_edit_file(text_format("%s/postgresql.auto.conf", r->s.dir), of_machine, "") &&
		copy_set_setting(&r->s, "listen_addresses", "*") && setup_flush(r) && path_remove(marker);
}
