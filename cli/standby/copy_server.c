/*-------------------------------------------------------------------------
 *
 * copy_server.c
 *		Turns the copy of a data directory into a running server on this machine.
 *
 * Standbys, new and rebuilt nodes, restores, clones and major upgrades all begin with files that were
 * configured for another server.  Each decides which settings it changes.  This file reads and writes
 * them, adapts those that depend on the machine, starts the server, and waits for it.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/conf_text.h"
#include "../server/server_processes.h"
#include "../server/server_start.h"
#include "archive.h"

/* ---- settings ---- */

const char *
standby_setting(const struct standby *s, const char *name)
{
	const char *error;
	const char *value = conf_ask(s->pgbin, s->conf, "", name, &error);

	if (value == NULL)
		fail(MTM_EXIT_CONFIG, "the configuration in %s is invalid: %s", s->conf, error);
	return value;
}

const char *
copy_setting(const struct standby *s, const char *name)
{
	const char *error;
	const char *value = conf_ask(s->pgbin, s->conf, "", name, &error);

	return value ? value : "";
}

bool
copy_edit_file(const char *path, const char *const *names, const char *lines)
{
	const char *text = path_exists(path) ? file_read(path, false) : "";

	if (text == NULL)
		return false;
	text = conf_without(text, names);
	return conf_rewrite(path, text_format("%s%s%s", text, text[0] == '\0' || text[strlen(text) - 1] == '\n' ? "" : "\n", lines));
}

bool
copy_set_setting(const struct standby *s, const char *name, const char *value)
{
	const char *names[] = {name, NULL};

	return copy_edit_file(text_format("%s/postgresql.conf", s->conf), names, conf_setting(name, value)) &&
		copy_edit_file(text_format("%s/postgresql.auto.conf", s->dir), names, "");
}

bool
copy_lacks_file(const struct standby *s, const char *name)
{
	const char *path = copy_setting(s, name);

	return access(path[0] == '/' ? path : text_format("%s/%s", s->dir, path), R_OK) != 0;
}

bool
copy_lacks_certificate(const struct standby *s)
{
	return strcmp(copy_setting(s, "ssl"), "on") == 0 && (copy_lacks_file(s, "ssl_cert_file") || copy_lacks_file(s, "ssl_key_file"));
}

bool
copy_use_certificate(const struct standby *s)
{
	static const char *const names[] = {"ssl", "ssl_cert_file", "ssl_key_file", NULL};

	return s->cert == NULL ||
		copy_edit_file(text_format("%s/postgresql.auto.conf", s->dir), names,
					   text_format("%s%s%s", conf_setting("ssl", "on"), conf_setting("ssl_cert_file", s->cert), conf_setting("ssl_key_file", s->key)));
}

/* The least of the machine's memory and the limits of our container and process */
static long long
memory_mb(void)
{
	const long long of_container = atoll(file_tail("/sys/fs/cgroup/memory.max", 1));
	long long	bytes = (long long) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE);
	struct rlimit limit;

	if (of_container > 0)
		bytes = MIN(bytes, of_container);
	if (getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur < (rlim_t) bytes)
		bytes = (long long) limit.rlim_cur;
	return bytes >> 20;
}

static long long
free_huge_pages(void)
{
	const char *line = strstr(file_tail("/proc/meminfo", 100), "HugePages_Free:");

	return line ? atoll(line + strlen("HugePages_Free:")) : 0;
}

bool
copy_fit_memory(const struct standby *s)
{
	/* PostgreSQL computes these two only while the server is stopped */
	const long long needed_mb = atoll(copy_setting(s, "shared_memory_size"));
	const long long available_mb = memory_mb();

	if (needed_mb > available_mb * 3 / 4)
	{
		warning("shared_buffers is reduced to %lld MB: the server would need %lld MB, and this machine has %lld MB", available_mb / 4, needed_mb, available_mb);
		if (!copy_set_setting(s, "shared_buffers", text_format("%lldMB", available_mb / 4)))
			return false;
	}
	if (strcmp(copy_setting(s, "huge_pages"), "on") != 0 || atoll(copy_setting(s, "shared_memory_size_in_huge_pages")) <= free_huge_pages())
		return true;
	warning("huge_pages is set to \"try\": this machine has too few of them");
	return copy_set_setting(s, "huge_pages", "try");
}

/* ---- starting and stopping ---- */

enum mtm_exit
standby_start(const struct standby *s, const char *options, int timeout_s)
{
	struct server_start start = {
		.name = text_format("the server in %s", s->dir),
		.pgbin = s->pgbin,
		.data_dir = s->dir,
		.conf_dir = s->conf,
		.log = standby_log(s),
		.options = options,
		.timeout_s = timeout_s
	};
	struct stat st;
	enum mtm_exit rc;

	/* pg_ctl makes it readable for the group in some set-ups */
	if (stat(standby_log(s), &st) != 0 && !file_write(standby_log(s), "", 0600))
		return MTM_EXIT_CONFIG;
	rc = server_start_begin(&start);
	if (rc == MTM_EXIT_OK)
		rc = server_start_wait(&start);
	if (rc == MTM_EXIT_CONFIG)
		progress("The last lines of %s:\n%s", standby_log(s), file_tail(standby_log(s), 10));
	return rc;
}

enum mtm_exit
standby_stop(const struct standby *s, int timeout_s)
{
	const char *argv[] = {
		text_format("%s/pg_ctl", s->pgbin), "stop", "-s", "-w", "-t", text_format("%d", timeout_s),
		"-D", s->dir, "-m", "fast", NULL
	};
	const char *output;
	struct server_state state;

	server_inspect(s->dir, &state);
	if (state.postmaster == 0)
		return MTM_EXIT_OK;
	if (state.contained)
		return fail(MTM_EXIT_REFUSED, "the server in %s runs in a container: stop it there", s->dir);
	if (state.paused)
		server_signal(s->dir, SIGCONT, STANDBY_ANSWER_MS);
	(void) process_capture(argv, &output);
	server_inspect(s->dir, &state);
	if (state.postmaster == 0)
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_TIMEOUT, "the server in %s did not stop within %d s: %s", s->dir, timeout_s, output);
}

enum mtm_exit
copy_start_as_before(const struct standby *s, const char *options, bool has_new_archive, int timeout_s)
{
	struct standby as_before = *s;

	/* the options name the configuration if it is elsewhere */
	as_before.conf = s->dir;
	return standby_start(&as_before, options != NULL && has_new_archive ? archive_strip_options(options) : options, timeout_s);
}

enum mtm_exit
copy_start_following(const struct standby *s, const struct primary *p, int timeout_s, const char **summary)
{
	enum mtm_exit rc = standby_start(s, NULL, timeout_s);

	if (rc != MTM_EXIT_OK || (rc = standby_conf_write(s)) != MTM_EXIT_OK)
		return rc;
	if ((rc = standby_compare(s, p, timeout_s, NULL, summary)) != MTM_EXIT_OK)
		fail(rc, "the %s is running but not replicating: %s. The last lines of %s:\n%s", s->interim_conf ? "copy" : "standby", *summary,
			 standby_log(s), file_tail(standby_log(s), 5));
	return rc;
}
