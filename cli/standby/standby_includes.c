/*-------------------------------------------------------------------------
 *
 * standby_includes.c
 *		Provides the files that the source's pg_hba.conf and pg_ident.conf refer to.
 *
 * A server does not start without them, and a base backup lacks them if the configuration
 * is outside the data directory.  Files below the configuration directory are copied.  All
 * others belong to the machine, and must already exist.
 *
 *-------------------------------------------------------------------------
 */
#include "standby.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/files.h"

#define MAX_DEPTH 10			/* as in PostgreSQL 16 */

struct walk
{
	const struct standby *s;
	const struct primary *p;
	const char *top;			/* the source's directory, with a trailing slash */
	bool		copy;			/* false: only check */
};

static int	scan_file(const struct walk *w, const char *name, const char *text, int depth);

/* Everything up to and including the last slash */
static const char *
directory_part(const char *path)
{
	const char *slash = strrchr(path, '/');

	return text_format("%.*s", slash ? (int) (slash - path + 1) : 0, path);
}

static bool
is_outside(const char *name)
{
	int			depth = 0;

	if (name[0] == '/')
		return true;
	for (const char *p = name; *p != '\0' && depth >= 0; p += strspn(p, "/"))
	{
		size_t		len = strcspn(p, "/");

		if (len == 2 && strncmp(p, "..", 2) == 0)
			depth--;
		else if (len != 1 || *p != '.')
			depth++;
		p += len;
	}
	return depth < 0;
}

static bool
make_parents(const struct walk *w, const char *name)
{
	for (const char *slash = strchr(name, '/'); slash != NULL; slash = strchr(slash + 1, '/'))
		if (!directory_make(text_format("%s/%.*s", w->s->conf, (int) (slash - name), name)))
			return false;
	return true;
}

/* Handles one reference, and returns the number of errors */
static int
provide(const struct walk *w, const char *directive, const char *name, int depth)
{
	const char *here = name[0] == '/' ? name : text_format("%s/%s", w->s->conf, name);
	const char *there = sql_literal(w->p, text_format("%s%s", w->top, name));
	bool		optional = strcmp(directive, "include_if_exists") == 0;
	const char *text;

	if (is_outside(name))
		return w->copy || optional || access(here, R_OK) == 0 ? 0 :
			complain(text_format("the source's authentication rules refer to %s, which cannot be read on this machine", here),
					 "Copy it there, and make it readable for the server's user.");
	if (depth > MAX_DEPTH)
		return complain(text_format("the source's authentication rules are nested too deeply at %s", name), "Correct them.");
	if (optional && primary_value(w->p, text_format("SELECT size FROM pg_stat_file(%s, true)", there)) == NULL)
		return 0;
	if (strcmp(directive, "include_dir") == 0)
	{
		name = text_format("%s/", name);
		if (w->copy && !make_parents(w, name))
			return 1;
		text = primary_value(w->p, text_format("SELECT coalesce(string_agg(format('include %%I', f), E'\\n'), '')"
											   " FROM pg_ls_dir(%s) f WHERE f ~ '^[^.].*[.]conf$'", there));
		return scan_file(w, name, text, depth);
	}
	text = primary_file(w->p, there);
	if (text != NULL && w->copy && !path_exists(here))
	{
		if (!make_parents(w, name) || !file_write(here, text, 0600))
			return 1;
		progress("%s: created from the primary's configuration", here);
	}
	return scan_file(w, name, text, depth + 1);
}

/* The next word without its quotes, or NULL at the end of the line */
static const char *
next_word(const char **line, bool *starts_quoted)
{
	const char *p = *line + strspn(*line, " \t\r,");
	struct text_buffer word = {0};
	bool		quoted = false;

	if (*p == '\0' || *p == '#')
		return NULL;
	*starts_quoted = *p == '"';
	for (; *p != '\0' && (quoted || strchr(" \t\r,#", *p) == NULL); p++)
	{
		if (*p != '"')
			text_add(&word, p, 1);
		else if (quoted && p[1] == '"')
			text_add(&word, p++, 1);
		else
			quoted = !quoted;
	}
	*line = p;
	return word.len > 0 ? word.data : "";
}

/* Joins continuation lines */
static const char *
next_line(const char **text)
{
	struct text_buffer line = {0};
	bool		continued = true;

	while (continued)
	{
		size_t		len;
		size_t		next = text_line(*text, &len);

		continued = len > 0 && (*text)[len - 1] == '\\';
		text_add(&line, *text, len - continued);
		*text += next;
	}
	return line.len > 0 ? line.data : "";
}

/* Relative references start at the file that contains them.  text is NULL if it could not be read. */
static int
scan_file(const struct walk *w, const char *name, const char *text, int depth)
{
	int			errors = text == NULL;

	while (text != NULL && *text != '\0')
	{
		const char *line = next_line(&text);
		struct text_list words = {0};
		const char *word;
		bool		quoted;

		while ((word = next_word(&line, &quoted)) != NULL)
		{
			text_list_add(&words, word);
			if (!quoted && word[0] == '@' && word[1] != '\0')
				errors += provide(w, "include", text_format("%s%s", word[1] == '/' ? "" : directory_part(name), word + 1), depth);
		}
		if (words.n == 2 && strncmp(words.item[0], "include", 7) == 0)
			errors += provide(w, words.item[0],
							  text_format("%s%s", words.item[1][0] == '/' ? "" : directory_part(name), words.item[1]), depth);
	}
	return errors;
}

static int
walk_all(const struct standby *s, const struct primary *p, bool copy)
{
	/* A server can run without pg_ident.conf. */
	const char *files[] = {
		p->hba_file, primary_value(p, "SELECT f FROM current_setting('ident_file') f, pg_stat_file(f, true) WHERE size > 0"), NULL
	};
	int			errors = 0;

	for (int i = 0; files[i] != NULL; i++)
	{
		struct walk w = {s, p, directory_part(files[i]), copy};

		errors += scan_file(&w, "", primary_file(p, sql_literal(p, files[i])), 0);
	}
	return errors;
}

int
includes_check(const struct standby *s, const struct primary *p)
{
	return walk_all(s, p, false);
}

enum mtm_exit
includes_copy(const struct standby *s, const struct primary *p)
{
	return walk_all(s, p, true) == 0 ? MTM_EXIT_OK : MTM_EXIT_CONFIG;
}
