/*-------------------------------------------------------------------------
 *
 * record.c
 *		The working directory of an upgrade, and the record of its progress.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../server/conf_text.h"
#include "../server/sandbox.h"

#define RECORD		"upgrade.conf"
#define NODE_FILE	"pg_multimaster/node"

static const char *const step_names[STEP_COUNT] = {
	"none", "drain", "convert", "clear", "install", "configure", "position", "serve", "revert", "serve_old"
};

static const char *const fact_names[FACT_COUNT] = {
	"old_version", "old_pgbin", "superuser", "database", "encoding", "collate", "ctype", "checksums", "segment_mb",
	"tablespace_dir", "config_file", "new_version", "archived", "options", "log", "debian_name", "service"
};

const char *
in_data(const struct upgrade *u, const char *name)
{
	return text_format("%s/%s", u->s.dir, name);
}

const char *
in_work(const struct upgrade *u, const char *name)
{
	return text_format("%s/%s", u->work, name);
}

int
leading_number(const char *text)
{
	return text ? (int) strtol(text, NULL, 10) : 0;
}

const char *
node_file_value(const struct upgrade *u, const char *key)
{
	return text_line_value(file_read(in_data(u, NODE_FILE), true), key);
}

bool
node_is_marked(const struct upgrade *u)
{
	return node_file_value(u, "upgrading") != NULL;
}

bool
node_set_mark(const struct upgrade *u, bool marked)
{
	static const char *const keys[] = {"upgrading", "upgrade_position", NULL};
	const char *text = file_read(in_data(u, NODE_FILE), false);

	return text != NULL &&
		conf_rewrite(in_data(u, NODE_FILE), text_format("%s%s", conf_without(text, keys), marked ? "upgrading = 1\n" : ""));
}

struct owner_call
{
	const struct upgrade *u;
	bool		(*work) (const struct upgrade *u);
};

static int
call_as_owner(void *arg)
{
	const struct owner_call *call = arg;

	umask(0077);
	sandbox_clear_environment();
	/* pg_upgrade writes scripts into the current directory */
	if (chdir(call->u->work) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change directory to %s: %s", call->u->work, strerror(errno));
	if (call->work(call->u))
		return MTM_EXIT_OK;
	return process_interrupted ? MTM_EXIT_TIMEOUT : MTM_EXIT_CONFIG;
}

enum mtm_exit
upgrade_as_owner(const struct upgrade *u, bool (*work) (const struct upgrade *u))
{
	struct owner_call call = {u, work};

	return (enum mtm_exit) process_as_user(u->s.owner, call_as_owner, &call);
}

static bool
claim_directory(const struct upgrade *u)
{
	if (!path_exists(in_work(u, LOCK_FILE)) && !directory_is_empty(u->work))
		return !complain(text_format("%s contains files that mtm did not create", u->work),
						 "The upgrade needs exclusive use of that directory. Rename it, and retry.");
	/* only these permissions protect the sockets of the private servers */
	if (chmod(u->work, 0700) != 0)
	{
		fail(MTM_EXIT_CONFIG, "could not change the permissions of %s: %s", u->work, strerror(errno));
		return false;
	}
	return file_append(in_work(u, LOCK_FILE), "") && file_write(in_work(u, "hba"), "local all all trust\n", 0600);
}

static enum mtm_exit
read_record(struct upgrade *u)
{
	const char *text = file_read(in_work(u, RECORD), false);
	const char *step = text_line_value(text, "step");
	bool		complete = true;

	for (int i = 0; step != NULL && i < STEP_COUNT; i++)
		if (strcmp(step, step_names[i]) == 0)
			u->step = (enum upgrade_step) i;
	for (int i = 0; i < FACT_COUNT; i++)
	{
		u->fact[i] = text_line_value(text, fact_names[i]);
		complete &= u->fact[i] != NULL;
	}
	if (u->step == STEP_NONE || !complete)
		return fail(MTM_EXIT_CONFIG, "%s is damaged", in_work(u, RECORD));
	progress("an earlier upgrade of node %d stopped at step \"%s\"", u->node, step);
	return MTM_EXIT_OK;
}

enum mtm_exit
record_open(struct upgrade *u)
{
	enum mtm_exit rc;

	u->work = text_format("%s.upgrade", u->s.dir);
	if (!directory_make(u->work))
	{
		hint("Create it, owned by the server's user.");
		return MTM_EXIT_CONFIG;
	}
	if (geteuid() == 0 && directory_is_empty(u->work) && lchown(u->work, u->s.owner, (gid_t) -1) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the owner of %s: %s", u->work, strerror(errno));
	rc = upgrade_as_owner(u, claim_directory);
	return rc == MTM_EXIT_OK && path_exists(in_work(u, RECORD)) ? read_record(u) : rc;
}

static bool
flush(const char *dir, int (*method) (int fd))
{
	int			fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool		ok = fd >= 0 ? method(fd) == 0 : errno == ENOENT;

	if (!ok)
		fail(MTM_EXIT_CONFIG, "could not flush %s to disk: %s", dir, strerror(errno));
	if (fd >= 0)
		close(fd);
	return ok;
}

bool
record_write(const struct upgrade *u)
{
	const char *text = text_format("step = %s\n", step_names[u->step]);

	for (int i = 0; i < FACT_COUNT; i++)
		text = text_format("%s%s = %s\n", text, fact_names[i], u->fact[i]);
	/* N1: the work of the previous step must reach the disk first */
	if (u->step > STEP_CONVERT &&
		!(flush(u->s.dir, syncfs) && flush(in_data(u, "pg_wal"), syncfs) &&
		  (u->fact[FACT_DEBIAN_NAME][0] == '\0' || flush(upgrade_debian_conf(u, FACT_NEW_VERSION), syncfs))))
		return false;
	return file_write(in_work(u, RECORD), text, 0600) && flush(u->work, fsync);
}

bool
record_remove(const struct upgrade *u)
{
	const char *saved = in_work(u, "saved");
	const char *target = path_for_backup(in_data(u, "saved"));

	if (path_exists(saved))
	{
		if (!path_move(saved, target))
			return false;
		warning("%s holds WAL that was not yet archived, or files that were in the way", target);
	}
	return programs_end(u, false) && path_remove(in_work(u, RECORD)) && directory_clear_last(u->work, LOCK_FILE);
}
