/*-------------------------------------------------------------------------
 *
 * conf_text.c
 *		Parses and edits postgresql.conf and postgresql.auto.conf.
 *
 */
#include "conf_text.h"

#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"

#define BLOCK_BEGIN "# BEGIN mtm (what \"mtm\" has set for this machine)"
#define BLOCK_END "# END mtm"
/* Stored data: a comment that earlier releases left in postgresql.auto.conf */
#define OLD_MARK "# Written by \"mtm standby\""

#define BLANKS " \t"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_."

const char *
conf_quoted(const char *value)
{
	struct text_buffer quoted = {0};

	text_add(&quoted, "'", 1);
	for (const char *p = value; *p != '\0'; p++)
	{
		if (*p == '\\' || *p == '\'')
			text_add(&quoted, p, 1);
		if (*p == '\n')
			text_add(&quoted, "\\n", 2);
		else
			text_add(&quoted, p, 1);
	}
	text_add(&quoted, "'", 1);
	return quoted.data;
}

const char *
conf_setting(const char *name, const char *value)
{
	return text_format("%s = %s\n", name, conf_quoted(value));
}

static bool
is_blank_or_comment(const char *rest)
{
	rest += strspn(rest, BLANKS "\r");
	return *rest == '\0' || *rest == '#';
}

/* Returns the contents of a quoted string, or NULL if it is unterminated or followed by more than a comment */
static const char *
unquoted(const char *text)
{
	static const char letters[] = "bfnrt";
	char	   *value = text_alloc(strlen(text));
	const char *p = text + 1;

	for (char *out = value; *p != '\0'; out++)
	{
		if (*p == '\'' && *++p != '\'')
			return is_blank_or_comment(p) ? value : NULL;
		if ((*out = *p++) != '\\' || *p == '\0')
			continue;
		if (strchr(letters, *p) != NULL)
			*out = "\b\f\n\r\t"[strchr(letters, *p++) - letters];
		else if (*p < '0' || *p > '7')
			*out = *p++;
		else
		{
			*out = 0;
			for (int digits = 0; digits < 3 && *p >= '0' && *p <= '7'; digits++)
				*out = (char) (*out * 8 + *p++ - '0');
		}
	}
	return NULL;
}

bool
conf_parse(const char *text, const char **name, const char **value)
{
	const char *start = text + strspn(text, BLANKS);
	size_t		len = strspn(start, NAME_CHARACTERS);
	const char *rest = start + len + strspn(start + len, BLANKS);
	const char *inside;

	*name = *value = NULL;
	if (len == 0 || *rest != '=' || strchr("0123456789.", *start) != NULL)
		return true;
	*name = text_format("%.*s", (int) len, start);
	rest += 1 + strspn(rest + 1, BLANKS);
	len = strspn(rest, NAME_CHARACTERS "+-:/");
	*value = rest[len] != '#' && is_blank_or_comment(rest + len) ? text_format("%.*s", (int) len, rest) : rest;
	inside = *rest == '\'' ? unquoted(rest) : *value;
	if (inside != NULL)
		*value = inside;
	return inside != NULL;
}

bool
conf_drops_library(const char *name, const char *value)
{
	return strcasecmp(name, "shared_preload_libraries") == 0 &&
		(value == NULL || strcmp(text_format("%.*s", (int) strcspn(value, ", "), value), "multimaster") != 0);
}

bool
conf_is_one_of(const char *name, const char *const *names)
{
	for (; *names != NULL; names++)
	{
		if (strcasecmp(name, *names) == 0)
			return true;
	}
	return false;
}

/* Returns the name of the setting that a line assigns, or "" if there is none */
static const char *
name_in(const char *line)
{
	line += strspn(line, BLANKS);
	return text_format("%.*s", (int) strcspn(line, BLANKS "=#\r\n"), line);
}

static bool
is_line(const char *line, size_t len, const char *expected)
{
	return len == strlen(expected) && strncmp(line, expected, len) == 0;
}

const char *
conf_without(const char *text, const char *const *names)
{
	struct text_buffer rest = {0};
	size_t		len;

	while (*text != '\0')
	{
		size_t		next = text_line(text, &len);
		struct text_block *mark = text_mark();
		bool		drop = conf_is_one_of(name_in(text), names) || is_line(text, len, OLD_MARK);

		text_release(mark);
		if (!drop)
			text_add(&rest, text, next);
		text += next;
	}
	if (rest.len > 0 && rest.data[rest.len - 1] != '\n')
		text_add(&rest, "\n", 1);
	return rest.len > 0 ? rest.data : "";
}

/* Does one of the lines assign the named setting? */
static bool
sets(const char *lines, const char *name)
{
	size_t		len;

	for (; name[0] != '\0' && *lines != '\0'; lines += text_line(lines, &len))
	{
		if (strcasecmp(name_in(lines), name) == 0)
			return true;
	}
	return false;
}

const char *
conf_with_block(const char *text, const char *lines)
{
	struct text_buffer all = {0};
	const char *block = text_format(BLOCK_BEGIN "\n%s" BLOCK_END "\n", lines);
	bool		inside = false;
	size_t		len;

	while (*text != '\0')
	{
		size_t		next = text_line(text, &len);

		if (is_line(text, len, BLOCK_BEGIN))
			inside = true;
		else if (inside && is_line(text, len, BLOCK_END))
			inside = false;
		else if (!sets(lines, name_in(text)))
			text_add(&all, text, next);
		else if (!inside)
		{
			text_add(&all, "#", 1);
			text_add(&all, text, next);
		}
		text += next;
	}
	if (all.len > 0 && all.data[all.len - 1] != '\n')
		text_add(&all, "\n", 1);
	text_add(&all, block, strlen(block));
	return all.data;
}

bool
conf_rewrite(const char *path, const char *text)
{
	struct stat st;

	return file_write(path, text, stat(path, &st) == 0 ? st.st_mode & 0777 : 0600);
}

bool
file_prepend(const char *path, const char *lines)
{
	const char *text = file_read(path, false);

	return text != NULL && (strstr(text, lines) != NULL || conf_rewrite(path, text_format("%s%s", lines, text)));
}

const char *
conf_answer(const char *output)
{
	size_t		len = strlen(output);
	const char *last;

	output = text_format("%.*s", (int) (len > 0 && output[len - 1] == '\n' ? len - 1 : len), output);
	last = strrchr(output, '\n');
	return last ? last + 1 : output;
}

const char *
conf_ask(const char *pgbin, const char *conf_dir, const char *options, const char *name, const char **error)
{
	/* the options are quoted for a shell, as pg_ctl takes them */
	const char *argv[] = {"sh", "-c", text_format("exec \"$1/postgres\" -C \"$2\" -D \"$3\" %s", options), "sh", pgbin, name, conf_dir, NULL};

	return process_capture(argv, error) == 0 ? conf_answer(*error) : NULL;
}
