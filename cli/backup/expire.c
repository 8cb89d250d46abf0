/*-------------------------------------------------------------------------
 *
 * expire.c
 *		Deletes the stanzas that no restore within the retention period needs.
 *
 * pgBackRest would keep the stanzas of former nodes and clusters forever.  Once it has expired a
 * backup of this node, and the remaining ones satisfy the configured retention, the oldest marks the start
 * of the retention period.  Former stanzas that ended before then are deleted.  Silence proves nothing,
 * since a node may be down.
 *
 *-------------------------------------------------------------------------
 */
#include "expire.h"

#include <string.h>
#include <time.h>

#include "../base/confirm.h"
#include "../server/connection.h"
#include "repository.h"

#define DAY_S			(24 * 3600LL)
#define SILENCE_S		(7 * DAY_S) /* a live cluster archives in this time, even if it is idle */
#define ANSWER_MS		60000

/*
 * Do the stanza's own backups cover what the retention asks for?  They may not if one was expired by hand, or if the retention
 * was raised.  Only pgBackRest knows all sources of its configuration, and it logs the result when a command begins.
 */
static bool
covers_retention(const struct stanza *own, bool *failed)
{
	const struct text_list log = lines_of(text_format("pgbackrest --stanza=%s --repo=%d --log-level-console=info --log-level-file=off"
													  " --dry-run expire | grep 'expire command begin'", own->name, own->repo), failed);
	const char *option = text_format(" --repo%d-retention-full", own->repo);
	const char *setting = log.n > 0 ? strstr(log.item[0], text_format("%s=", option)) : NULL;
	const long long wanted = setting ? strtoll(strchr(setting, '=') + 1, NULL, 10) : 0;
	const json_t *backup;
	long long	full = 0;

	if (wanted <= 0)
		return false;
	if (strstr(log.item[0], text_format("%s-type=time", option)) != NULL)
		return number_at(json_array_get(own->backups, 0), "timestamp", "stop") <= time(NULL) - wanted * DAY_S;
	for (size_t i = 0; (backup = json_array_get(own->backups, i)) != NULL; i++)
		full += strcmp(text_at(backup, "type", NULL), "full") == 0;
	return full >= wanted;
}

/* 0 while that is not known.  The history has a file YEAR/LABEL.manifest.gz for every backup ever taken. */
static long long
retention_start(const struct stanza *own, bool *failed)
{
	const json_t *oldest = json_array_get(own->backups, 0);
	json_t	   *files = repository_files(own->repo, text_format("backup/%s/backup.history", own->name), failed);
	json_t	   *file;
	const char *path;

	json_object_foreach(files, path, file)
		if (strchr(path, '/') != NULL && strcmp(strchr(path, '/') + 1, text_at(oldest, "label", NULL)) < 0)
			return covers_retention(own, failed) ? number_at(oldest, "timestamp", "start") : 0;
	return 0;
}

/* Has the node been dropped, or does it back up to a newer stanza? */
static bool
is_former_node(PGconn *conn, const struct stanza *all, const struct stanza *s, long long last)
{
	for (; all != NULL; all = all->next)
		if (strcmp(all->cluster, s->cluster) == 0 && all->node == s->node && strcmp(all->name, s->name) != 0 &&
			all->newest > last && all->newest > s->newest)
			return true;
	return connection_value(conn, text_format("SELECT 1 FROM mtm.nodes() HAVING bool_and(id <> %u)", s->node), 0, ANSWER_MS) != NULL;
}

/* An ancestor that went on archiving is live, and we are its test restore.  Another descendant may still need it, too. */
static bool
is_former_cluster(const struct stanza *all, const struct stanza *own, const char *cluster, long long ended, bool *failed)
{
	for (; all != NULL && ended != 0; all = all->next)
	{
		if (strcmp(all->cluster, cluster) == 0 && archive_times(all, failed).last > ended)
			return false;
		if (strcmp(all->cluster, own->cluster) != 0 && succeeded_at(all->ancestors, cluster) != 0)
			return false;
	}
	return ended != 0 && time(NULL) - ended >= SILENCE_S;
}

enum mtm_exit
expire_stanzas(const struct invocation *inv, PGconn *conn, const char *stanza, const char *ancestors)
{
	bool		failed = false;
	const struct stanza *all = repository_stanzas(NULL, &failed);
	const char *named = inv ? option_text(inv, OPT_BACKUP_CLUSTER, "") : "";
	struct text_list commands = {0};

	for (const struct stanza *own = all; own != NULL; own = own->next)
	{
		long long	start = strcmp(own->name, stanza) == 0 ? retention_start(own, &failed) : 0;

		for (const struct stanza *s = all; s != NULL && start != 0; s = s->next)
		{
			long long	last = s != own && s->repo == own->repo && s->newest < start ? archive_times(s, &failed).last : 0;
			bool		former;

			if (last == 0 || last >= start)
				continue;
			if (strcmp(s->cluster, own->cluster) == 0)
				former = is_former_node(conn, all, s, last);
			else
				former = strcmp(s->cluster, named) == 0 ||
					is_former_cluster(all, own, s->cluster, succeeded_at(ancestors, s->cluster), &failed);
			if (!former)
				continue;
			progress("stanza %s in repository %d has expired, and is to be deleted", s->name, s->repo);
			text_list_add(&commands, text_format("pgbackrest --stanza=%1$s stop && pgbackrest --stanza=%1$s --repo=%2$d"
												 " --pg1-path=/nonexistent --force stanza-delete", s->name, s->repo));
		}
	}
	if (inv != NULL && !failed)
	{
		if (commands.n == 0)
			progress("no stanza has expired");
		else if (option_given(inv, OPT_DRY_RUN))
			return MTM_EXIT_OK;
		else if (confirm(inv, "Delete these stanzas?") != MTM_EXIT_OK)
			return MTM_EXIT_REFUSED;
	}
	for (int i = 0; i < commands.n; i++)
		(void) lines_of(commands.item[i], &failed);
	return failed ? fail(MTM_EXIT_CONFIG, "could not expire former stanzas: see above") : MTM_EXIT_OK;
}
