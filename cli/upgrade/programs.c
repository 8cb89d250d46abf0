/*-------------------------------------------------------------------------
 *
 * programs.c
 *		Runs PostgreSQL's programs for an upgrade.
 *
 * A "private" server runs in binary upgrade mode with the node's configuration, and listens only
 * on a socket in DIR.upgrade.  Nothing is replicated there, so it must run no background workers.
 *
 * The children of pg_upgrade survive when the command is killed.  All programs and their
 * descendants therefore inherit a shared lock, by which the next command knows that they are gone.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/server_processes.h"

#define PRIVATE_PORT	"5432"	/* only names the socket */
#define OUTPUT			"output.log"
#define SERVER_LOG		"server.log"
#define TAIL_LINES		15
#define END_TIMEOUT_MS	300000

static void
print_tail(const char *path)
{
	fprintf(stderr, "%s\n", file_tail(path, TAIL_LINES));
}

bool
program_run(const struct upgrade *u, const char *pgbin, const char *const *argv)
{
	const char *prefix[] = {"/usr/bin/env", "flock", "--shared", "--no-fork", in_work(u, LOCK_FILE), text_format("%s/%s", pgbin, argv[0]), NULL};
	struct text_list all = {0};
	pid_t		pid;
	int			code;

	for (const char **word = prefix; *word != NULL; word++)
		text_list_add(&all, *word);
	for (const char *const *word = argv + 1; *word != NULL; word++)
		text_list_add(&all, *word);
	text_list_add(&all, NULL);
	pid = path_remove(in_work(u, OUTPUT)) ? process_start(all.item, in_work(u, OUTPUT)) : -1;
	if (pid < 0)
		return false;
	while (!process_ended(pid, &code))
	{
		if (process_interrupted)
			kill(pid, SIGTERM);
		sleep_ms(UPGRADE_POLL_MS);
	}
	if (process_interrupted)
		fail(MTM_EXIT_TIMEOUT, "%s was interrupted", argv[0]);
	else if (code != 0)
	{
		fail(MTM_EXIT_CONFIG, "%s/%s failed with exit code %d:", pgbin, argv[0], code);
		print_tail(in_work(u, OUTPUT));
	}
	return code == 0 && !process_interrupted;
}

bool
program_initdb(const struct upgrade *u, const char *dir, bool old)
{
	const char *argv[20] = {
		"initdb", "--no-sync", "--auth=trust", "-D", dir, "-U", u->fact[FACT_SUPERUSER], "-E", u->fact[FACT_ENCODING],
		"--lc-collate", u->fact[FACT_COLLATE], "--lc-ctype", u->fact[FACT_CTYPE], "--wal-segsize", u->fact[FACT_SEGMENT_MB]
	};
	const char **next = argv;
	const char *settings = in_data(u, "postgresql.auto.conf");
	struct stat st;

	while (*next != NULL)
		next++;
	if (u->fact[FACT_CHECKSUMS][0] != '\0')
		*next++ = "--data-checksums";
	else if (leading_number(u->fact[old ? FACT_OLD_VERSION : FACT_NEW_VERSION]) >= 18)
		*next++ = "--no-data-checksums";
	if (stat(u->s.dir, &st) == 0 && (st.st_mode & S_IRGRP) != 0)
		*next = "--allow-group-access";
	return path_remove(dir) && program_run(u, old ? u->fact[FACT_OLD_PGBIN] : u->s.pgbin, argv) &&
		(!path_exists(settings) || file_copy(settings, text_format("%s/postgresql.auto.conf", dir), 0600));
}

/* The last value on a command line counts */
static const char *
private_options(const struct upgrade *u, const char *dir)
{
	/* otherwise its checkpoints would remove WAL that the node's backups need */
	bool		may_archive = u->step == STEP_CONVERT && strcmp(dir, u->s.dir) == 0;

	return text_format("%s -p " PRIVATE_PORT " -h '' -k %s --config_file=%s --data_directory=%s --hba_file=%s --external_pid_file=%s"
					   " --ssl=off --logging_collector=off --log_destination=stderr --synchronous_standby_names= --max_worker_processes=0"
					   " --default_tablespace= --temp_tablespaces= --statement_timeout=0 --default_transaction_read_only=off%s%s",
					   u->fact[FACT_OPTIONS], text_shell_word(u->work), text_shell_word(upgrade_config_file(u)), text_shell_word(dir),
					   text_shell_word(in_work(u, "hba")), text_shell_word(in_work(u, "pid")), may_archive ? "" : " --archive_mode=off",
	/* the rehearsal shares the machine with the node */
					   u->step < STEP_CONVERT ? " --shared_buffers=32MB --huge_pages=off --fsync=off" : "");
}

/* pg_upgrade puts the options between double quotes in a shell command */
static const char *
for_double_quotes(const char *text)
{
	struct text_buffer escaped = {0};

	for (; *text != '\0'; text++)
	{
		if (strchr("\"$`\\", *text) != NULL)
			text_add(&escaped, "\\", 1);
		text_add(&escaped, text, 1);
	}
	return escaped.data;
}

/* pg_upgrade only names the files that have the reason, and they are about to be removed */
static void
print_reports(const struct upgrade *u)
{
	const char *output = file_tail(in_work(u, OUTPUT), TAIL_LINES);
	glob_t		found;

	if (glob("new/pg_upgrade_output.d/*/{*.txt,log/*.log}", GLOB_BRACE, NULL, &found) != 0)
		return;
	for (size_t i = 0; i < found.gl_pathc; i++)
	{
		if (strstr(output, found.gl_pathv[i]) == NULL)
			continue;
		fprintf(stderr, "\nThe last lines of %s:\n", strrchr(found.gl_pathv[i], '/') + 1);
		print_tail(found.gl_pathv[i]);
	}
	globfree(&found);
}

bool
program_pg_upgrade(const struct upgrade *u, const char *old_dir)
{
	const char *new_dir = in_work(u, "new");
	const char *argv[] = {
		"pg_upgrade", "--link", "-U", u->fact[FACT_SUPERUSER], "-s", u->work, "-j", text_format("%d", u->jobs),
		"-b", u->fact[FACT_OLD_PGBIN], "-d", old_dir, "-p", PRIVATE_PORT, "-o", for_double_quotes(private_options(u, old_dir)),
		"-B", u->s.pgbin, "-D", new_dir, "-P", PRIVATE_PORT, "-O", for_double_quotes(private_options(u, new_dir)),
		u->step < STEP_CONVERT ? "--no-sync" : NULL, NULL
	};

	if (!program_initdb(u, new_dir, false))
		return false;
	if (program_run(u, u->s.pgbin, argv))
		return true;
	print_reports(u);
	return false;
}

bool
private_start(const struct upgrade *u, const char *dir, const char *pgbin)
{
	const char *argv[] = {
		"pg_ctl", "start", "-s", "-w", "-t", text_format("%d", SERVER_TIMEOUT_S), "-D", dir, "-l", in_work(u, SERVER_LOG),
		"-o", text_format("-b %s", private_options(u, dir)), NULL
	};

	if (program_run(u, pgbin, argv))
		return true;
	print_tail(in_work(u, SERVER_LOG));
	return false;
}

/* Unlike the server's command line, these options override the settings of roles and databases */
const char *
private_conninfo(const struct upgrade *u, const char *database)
{
	return text_format("host=%s port=" PRIVATE_PORT " user=%s dbname=%s"
					   " options='-c default_transaction_read_only=off -c statement_timeout=0'", conninfo_value(u->work),
					   conninfo_value(u->fact[FACT_SUPERUSER]), conninfo_value(database));
}

/* A clean shutdown, because a crash would empty the unlogged tables */
static bool
stop_server(const struct upgrade *u, const char *dir)
{
	struct standby s = u->s;

	s.dir = dir;
	return !path_exists(dir) || standby_stop(&s, SERVER_TIMEOUT_S) == MTM_EXIT_OK;
}

static bool
discard_server(const char *dir)
{
	if (!path_exists(dir) || server_end_for_good(dir, STANDBY_ANSWER_MS))
		return true;
	fail(MTM_EXIT_TIMEOUT, "the processes of the server in %s did not exit", dir);
	return false;
}

static bool
lock_is_free(const struct upgrade *u)
{
	int			fd = open(in_work(u, LOCK_FILE), O_RDONLY | O_CLOEXEC);
	bool		is_free = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0;

	if (fd >= 0)
		close(fd);
	return is_free;
}

bool
programs_end(const struct upgrade *u, bool with_node)
{
	int64_t		deadline = clock_ms() + END_TIMEOUT_MS;

	for (;;)
	{
		struct text_block *mark = text_mark();

		if ((with_node && !stop_server(u, u->s.dir)) || !stop_server(u, in_work(u, "old")) || !discard_server(in_work(u, "new")))
			return false;
		if (lock_is_free(u))
			break;
		if (clock_ms() > deadline)
			return !complain("programs of an earlier attempt are still running",
							 text_format("End the processes that have %s open, and retry.", in_work(u, LOCK_FILE)));
		text_release(mark);
		sleep_ms(UPGRADE_POLL_MS);
	}
	if (with_node)
		server_forget_zombie(u->s.dir);
	return true;
}
