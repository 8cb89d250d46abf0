/*-------------------------------------------------------------------------
 *
 * repository.c
 *		Reads pgBackRest's repositories.  What cannot be read is never reported as absent.
 *
 *-------------------------------------------------------------------------
 */
#include "repository.h"

#include <string.h>

#include "../base/command.h"

#define STATUS_NO_BACKUP 2		/* up to this, a stanza is in order, not in this repository, or without a backup */

struct text_list
lines_of(const char *command, bool *failed)
{
	FILE	   *in = *failed ? NULL : popen(command, "r");
	struct text_list lines = {0};
	char	   *line = NULL;
	size_t		size = 0;

	while (in != NULL && getline(&line, &size, in) > 0)
		text_list_add(&lines, text_format("%.*s", (int) strcspn(line, "\n"), line));
	free(line);
	if (!*failed && (in == NULL || pclose(in) != 0))
	{
		fail(MTM_EXIT_CONFIG, "could not access the repository with: %s\n%s", command, lines.n > 0 ? lines.item[lines.n - 1] : "");
		*failed = true;
	}
	return lines;
}

json_t *
repository_ask(const char *words, bool *failed)
{
	const char *command = text_format("pgbackrest --log-level-console=off --log-level-stderr=error --output=json %s", words);
	struct text_list lines = lines_of(command, failed);
	json_t	   *answer = NULL;

	/* Since 2.53, warnings about options precede the answer at any log level.  A system identifier can exceed json_int_t. */
	for (int i = 0; i < lines.n && answer == NULL && !*failed; i++)
		answer = json_loads(lines.item[i], JSON_DECODE_INT_AS_REAL, NULL);
	if (answer == NULL && !*failed)
	{
		fail(MTM_EXIT_CONFIG, "\"pgbackrest %s\" did not print valid JSON", words);
		*failed = true;
	}
	return answer;
}

json_t *
repository_files(int repo, const char *directory, bool *failed)
{
	return repository_ask(text_format("--repo=%d --recurse --sort=asc repo-ls %s", repo, directory), failed);
}

const char *
text_at(const json_t *object, const char *key, const char *inner)
{
	const char *text = json_string_value(inner ? json_object_get(json_object_get(object, key), inner) : json_object_get(object, key));

	return text ? text : "";
}

long long
number_at(const json_t *object, const char *key, const char *inner)
{
	return (long long) json_number_value(inner ? json_object_get(json_object_get(object, key), inner) : json_object_get(object, key));
}

long long
succeeded_at(const char *ancestors, const char *cluster)
{
	const char *word = strstr(ancestors, text_format("%s@", cluster));

	return word ? strtoll(strchr(word, '@') + 1, NULL, 10) : 0;
}

static void
collect_backups(struct stanza *s, const json_t *all)
{
	const json_t *backup;

	s->backups = json_array();
	for (size_t i = 0; (backup = json_array_get(all, i)) != NULL; i++)
	{
		if (*text_at(backup, "annotation", "mtm-members") != '\0')
		{
			s->members = text_at(backup, "annotation", "mtm-members");
			s->ancestors = text_at(backup, "annotation", "mtm-ancestors");
		}
		if (number_at(backup, "database", "repo-key") != s->repo)
			continue;
		json_array_append(s->backups, json_array_get(all, i));
		s->newest = number_at(backup, "timestamp", "stop");
		if (strcmp(text_at(backup, "type", NULL), "full") == 0)
			s->newest_full = number_at(backup, "timestamp", "start");
	}
}

struct stanza *
repository_stanzas(const char *name, bool *failed)
{
	const json_t *all = repository_ask(name ? text_format("--stanza=%s info", name) : "info", failed);
	const json_t *info;
	const json_t *repo;
	struct stanza *first = NULL;
	struct stanza **end = &first;

	for (size_t i = 0; (info = json_array_get(all, i)) != NULL; i++)
		for (size_t j = 0; (repo = json_array_get(json_object_get(info, "repo"), j)) != NULL; j++)
		{
			struct stanza s = {.name = text_at(info, "name", NULL),.repo = (int) number_at(repo, "key",
																						   NULL),.ancestors = "",.members = ""};
			char		rest;
			bool		ours = sscanf(s.name, "mtm-%8[0-9a-f]-node%3u-%*[0-9a-f]%c", s.cluster, &s.node, &rest) == 2 &&
				strcmp(text_command_word(s.name), s.name) == 0;

			/* A repository that cannot be listed shows up in all stanzas, or in one called "[invalid]". */
			if (number_at(repo, "status", "code") > STATUS_NO_BACKUP &&
				(ours || strstr(text_at(repo, "status", "message"), s.name) == NULL))
			{
				warning("stanza %s cannot be read in repository %d: %s", s.name, s.repo, text_at(repo, "status", "message"));
				*failed = true;
			}
			if (!ours)
				continue;
			s.version = atoi(text_at(json_array_get(json_object_get(info, "db"), 0), "version", NULL));
			collect_backups(&s, json_object_get(info, "backup"));
			*end = memcpy(text_alloc(sizeof(s)), &s, sizeof(s));
			end = &(*end)->next;
		}
	return first;
}

struct archive_times
archive_times(const struct stanza *s, bool *failed)
{
	json_t	   *files = repository_files(s->repo, text_format("archive/%s", s->name), failed);
	json_t	   *file;
	const char *path;
	struct archive_times times = {0};

	json_object_foreach(files, path, file)
	{
		const long long time = number_at(file, "time", NULL);	/* 0 for a directory */

		if (time != 0 && (times.first == 0 || time < times.first))
			times.first = time;
		if (time > times.last)
			times.last = time;
	}
	return times;
}
