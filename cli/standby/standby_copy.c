/*-------------------------------------------------------------------------
 *
 * standby_copy.c
 *		The data directory of a standby: filling it with pg_basebackup, and clearing it.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"

#define PROGRESS_MS 1000
#define LOOK_MS 10
#define MB (1024.0 * 1024.0)

/* One line a second: how far, how fast, how long */
static void
show_progress(const struct standby *s, const struct primary *p, int64_t started)
{
	struct text_block *mark = text_mark();
	const char *name = s->name;
	PGresult   *result = connection_query(p->conn,
										  "SELECT b.phase, b.backup_streamed, b.backup_total"
										  " FROM pg_stat_progress_basebackup b JOIN pg_stat_activity a USING (pid)"
										  " WHERE a.application_name = $1", 1, &name, STANDBY_ANSWER_MS);

	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) > 0)
	{
		double		done = atof(PQgetvalue(result, 0, 1));
		double		total = atof(PQgetvalue(result, 0, 2));
		double		seconds = (double) (clock_ms() - started) / 1000;

		if (total > 0 && done > 0 && seconds > 0)
			progress("copied %.0f of %.0f MB (%.0f %%), %.0f MB/s, %.0f s left", done / MB, total / MB,
					 100 * done / total, done / MB / seconds,
					 done < total ? (total - done) / (done / seconds) : 0.0);
		else
			progress("%s", PQgetvalue(result, 0, 0));
	}
	PQclear(result);
	text_release(mark);
}

/* Exit code of the program; it is ended when we are interrupted */
static int
wait_with_progress(pid_t pid, const struct standby *s, const struct primary *p)
{
	int64_t		started = clock_ms();
	int64_t		shown = started;
	int			code;

	while (!process_ended(pid, &code))
	{
		if (process_interrupted)
			kill(pid, SIGKILL);
		if (clock_ms() - shown >= PROGRESS_MS)
		{
			show_progress(s, p, started);
			shown = clock_ms();
		}
		sleep_ms(LOOK_MS);
	}
	return code;
}

enum mtm_exit
standby_copy(const struct standby *s, const struct primary *p, const char *target, const struct text_list *options)
{
	const char *output = text_format("%s/basebackup.log", s->side);
	struct text_list argv = {0};
	const char *words[] = {
		text_format("%s/pg_basebackup", s->pgbin), "-d", standby_replication_conninfo(s, p),
		"-D", target, "-X", "stream", "-c", "fast", "--no-password",
		s->slot ? "--slot" : NULL, s->name, NULL
	};
	const char *size = primary_value(p, "SELECT pg_size_pretty(sum(pg_database_size(oid))) FROM pg_database");
	int64_t		started = clock_ms();
	pid_t		pid;
	int			rc;

	for (int i = 0; words[i] != NULL; i++)
		text_list_add(&argv, words[i]);
	for (int i = 0; options != NULL && i < options->n; i++)
		text_list_add(&argv, options->item[i]);
	if (s->label != NULL)
		text_list_add(&argv, text_format("--label=%s", s->label));
	if (s->max_rate_kb > 0)
		text_list_add(&argv, text_format("--max-rate=%d", s->max_rate_kb));
	text_list_add(&argv, NULL);
	progress("copying %s from %s:%s to %s", size ? size : "the data", p->host, p->port, s->dir);
	unlink(output);
	pid = process_start(argv.item, output);
	if (pid < 0)
		return MTM_EXIT_INTERNAL;
	rc = wait_with_progress(pid, s, p);
	if (rc != 0)
	{
		if (!primary_is_busy(p))
			primary_end_senders(s, p);
		fail(process_interrupted ? MTM_EXIT_TIMEOUT : MTM_EXIT_CONFIG, "pg_basebackup failed%s: %s",
			 process_interrupted ? " (interrupted)" : "", file_tail(output, 5));
		if (strstr(file_tail(output, 5), "checksum") != NULL)
			hint("The source has a damaged page. If it is a node, specify another node with --from.");
		return process_interrupted ? MTM_EXIT_TIMEOUT : MTM_EXIT_CONFIG;
	}
	unlink(output);
	progress("copied in %.1f s", (double) (clock_ms() - started) / 1000);
	return MTM_EXIT_OK;
}

const char *
standby_label_file(const struct standby *s)
{
	return path_exists(text_format("%s/backup_label", s->dir)) ? "backup_label" : "backup_label.old";
}

bool
standby_clear(const struct standby *s)
{
	static const char *const first[] = {"pg_multimaster/node", "PG_VERSION"};

	for (size_t i = 0; i < sizeof(first) / sizeof(first[0]); i++)
	{
		const char *path = text_format("%s/%s", s->dir, first[i]);

		if (unlink(path) != 0 && errno != ENOENT)
		{
			fail(MTM_EXIT_CONFIG, "could not remove %s: %s", path, strerror(errno));
			return false;
		}
	}
	return directory_clear_last(s->dir, standby_label_file(s));
}
