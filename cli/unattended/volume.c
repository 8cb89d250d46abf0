/*-------------------------------------------------------------------------
 *
 * volume.c
 *		Takes over a volume that another container has used, or is still using.
 *
 * PostgreSQL recognizes a running server by its process ID and shared memory, neither of
 * which means anything in another container.  File locks do.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../server/server_processes.h"

/*
 * A record lock survives exec(), so the postmaster keeps it.  Unlike flock(), it is not
 * inherited by children, which can outlive the server if archive_command starts a daemon.
 */
enum mtm_exit
volume_lock(const struct node_run *r)
{
	const char *path = setup_path(r, "server.lock");
	struct flock lock = {.l_type = F_WRLCK,.l_whence = SEEK_SET};
	int			fd = open(path, O_WRONLY | O_CREAT, 0600);
	int			error;

	if (fd < 0)
		return fail(MTM_EXIT_CONFIG, "could not open %s: %s", path, strerror(errno));
	if (fcntl(fd, F_SETLK, &lock) == 0)
		return MTM_EXIT_OK;
	error = errno;
	close(fd);
	if (error != EAGAIN && error != EACCES)
		return fail(MTM_EXIT_CONFIG, "could not lock %s: %s", path, strerror(error));
	fail(MTM_EXIT_REFUSED, "a server is already running in %s, possibly in another container", r->s.dir);
	hint("Stop that server first. Each node needs its own volume.");
	return MTM_EXIT_REFUSED;
}

/* Kubernetes makes a volume group-writable whenever it mounts it for a pod with fsGroup */
enum mtm_exit
volume_restrict(const struct node_run *r)
{
	struct stat st;

	if (stat(r->s.dir, &st) != 0 || (st.st_mode & (S_IWGRP | S_IRWXO)) == 0)
		return MTM_EXIT_OK;
	progress("changing the permissions of %s to 0700, as PostgreSQL requires", r->s.dir);
	if (chmod(r->s.dir, 0700) != 0)
		return fail(MTM_EXIT_CONFIG, "could not change the permissions of %s: %s", r->s.dir, strerror(errno));
	return MTM_EXIT_OK;
}

enum mtm_exit
volume_set_aside(const struct node_run *r, const char *suffix, const char *why)
{
	const char *target = text_format("%s.%s", r->s.dir, suffix);
	struct server_state state;

	server_inspect(r->s.dir, &state);
	if (state.processes > 0)
		return fail(MTM_EXIT_REFUSED, "a server is already running in %s", r->s.dir);
	warning("%s; its old data is kept in %s and must never be started", why, target);
	return path_move(r->s.dir, target) ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}

/* PostgreSQL needs a name for its user, and many Kubernetes clusters assign an arbitrary ID.  nss_wrapper supplies one. */
enum mtm_exit
volume_name_user(const struct node_run *r)
{
	const char *preload = getenv("LD_PRELOAD");
	struct text_list argv = {0};

	if (getpwuid(geteuid()) != NULL)
		return MTM_EXIT_OK;
	if (getenv("NSS_WRAPPER_PASSWD") != NULL)
		return fail(MTM_EXIT_CONFIG, "user %d has no name, which PostgreSQL requires: add it to /etc/passwd, or install nss_wrapper", (int) geteuid());
	if (!file_write(setup_path(r, "passwd"), text_format(SUPERUSER ":x:%u:%u::%s:/bin/sh\n", geteuid(), getegid(), r->work), 0600) ||
		!file_write(setup_path(r, "group"), text_format(SUPERUSER ":x:%u:\n", getegid()), 0600))
		return MTM_EXIT_CONFIG;
	setenv("NSS_WRAPPER_PASSWD", setup_path(r, "passwd"), 1);
	setenv("NSS_WRAPPER_GROUP", setup_path(r, "group"), 1);
	setenv("LD_PRELOAD", text_format("libnss_wrapper.so %s", preload ? preload : ""), 1);

	/* The password may have come from a pipe, which cannot be read twice. */
	setenv("MTM_PASSWORD", r->password, 1);
	unsetenv("MTM_PASSWORD_FILE");
	text_list_add(&argv, "mtm");
	text_list_add(&argv, "node");
	text_list_add(&argv, "run");
	for (const enum option_id *id = r->inv->command->options; *id != OPT_HELP; id++)
		if (*id != OPT_RUN_PASSWORD_FILE && !option_defs[*id].repeatable && option_given(r->inv, *id))
			text_list_add(&argv, text_format("--%s%s%s", option_defs[*id].name, option_defs[*id].value ? "=" : "", r->inv->option[*id]));
	for (int i = 0; i < r->inv->nrepeated; i++)
		text_list_add(&argv, text_format("--%s=%s", option_defs[r->inv->repeated[i].id].name, r->inv->repeated[i].value));
	text_list_add(&argv, NULL);
	fflush(NULL);
	execv(path_absolute("/proc/self/exe"), (char *const *) argv.item);
	return fail(MTM_EXIT_INTERNAL, "could not start this command again: %s", strerror(errno));
}

enum mtm_exit
volume_check_version(const struct node_run *r)
{
	const char *text = file_read(text_format("%s/PG_VERSION", r->s.dir), true);

	if (text == NULL || atoi(text) == r->version)
		return MTM_EXIT_OK;
	fail(MTM_EXIT_CONFIG, "%s has data of PostgreSQL %d, but the programs in %s are of version %d", r->s.dir, atoi(text), r->s.pgbin, r->version);
	hint("Use an image or a --pgbin with PostgreSQL %d. To change the major version, see \"mtm cluster upgrade\".", atoi(text));
	return MTM_EXIT_CONFIG;
}

/*
 * Another process may have the ID of the previous postmaster by now.  Telling PostgreSQL to
 * ignore that ID, rather than removing the file, keeps its check of the shared memory.
 */
char	  **
volume_ignore_stale_pid(const struct node_run *r, char **environment)
{
	const char *path = text_format("%s/postmaster.pid", r->s.dir);
	pid_t		pid = read_pid_file(r->s.dir);
	struct text_list result = {0};
	struct stat st;

	/* left by a crash during startup */
	if (stat(path, &st) == 0 && st.st_size == 0)
		unlink(path);
	else if (pid != 0)
		text_list_add(&result, text_format("PG_GRANDPARENT_PID=%d", (int) pid));
	for (; *environment != NULL; environment++)
		text_list_add(&result, *environment);
	text_list_add(&result, NULL);
	return (char **) result.item;
}
