/*-------------------------------------------------------------------------
 *
 * hba_file.c
 *		Maintains a marked block of entries in a server's pg_hba.conf.
 *
 * The block is at the top of the file, because the first matching entry wins: the entries below it
 * cannot change how our roles log in.  The server itself reads and writes the file for us, so it may be
 * on another machine.  We replace the file as a whole, and restore the old one if the server finds an
 * error in the new.
 *
 */
#include "server_sql.h"

#include <string.h>

#include "../base/text.h"
#include "connection.h"

/* The nodes maintain this block; see the extension's node_rules.c */
const struct hba_block hba_nodes_block = {
	"# BEGIN mtm cluster (made by \"mtm cluster create\"; what is changed in here is lost)",
	"# END mtm cluster"
};

static bool
is_line(const char *line, size_t len, const char *expected)
{
	return len == strlen(expected) && strncmp(line, expected, len) == 0;
}

static void
add_line(struct text_buffer *to, const char *line, size_t len, const char *end)
{
	text_add(to, line, len);
	text_add(to, end, strlen(end));
}

/*
 * Returns the text with the owner's entries in the block replaced by new_lines.  The file may have been
 * edited by hand, so we allow for CR LF line endings and for a last line without a newline.
 */
const char *
hba_text_edit(const char *text, const struct hba_block *marks, const char *owner, const char *new_lines)
{
	const char *end = text_line_end(text);
	const char *quoted = text_format("\"%s\"", owner);
	struct text_buffer block = {0};
	struct text_buffer rest = {0};
	struct text_buffer all = {0};
	bool		inside = false;
	size_t		len;

	while (*text != '\0')
	{
		size_t		next = text_line(text, &len);

		if (is_line(text, len, marks->begin))
			inside = true;
		else if (inside && is_line(text, len, marks->end))
			inside = false;
		else if (!inside)
			text_add(&rest, text, next);
		else if (memmem(text, len, quoted, strlen(quoted)) == NULL)
			add_line(&block, text, len, end);
		text += next;
	}
	while (*new_lines != '\0')
	{
		size_t		next = text_line(new_lines, &len);

		add_line(&block, new_lines, len, end);
		new_lines += next;
	}
	if (block.len > 0)
	{
		add_line(&all, marks->begin, strlen(marks->begin), end);
		text_add(&all, block.data, block.len);
		add_line(&all, marks->end, strlen(marks->end), end);
	}
	text_add(&all, rest.len > 0 ? rest.data : "", rest.len);
	return all.data;
}

/* Returns the lines between the markers of the nodes' block, or "" if there is no such block */
static const char *
node_rules(const char *text)
{
	const char *begin = strstr(text, hba_nodes_block.begin);
	const char *end = begin ? strstr(begin += strlen(hba_nodes_block.begin), hba_nodes_block.end) : NULL;

	return end ? text_format("%.*s", (int) (end - begin), begin) : "";
}

const char *
hba_text_admit(const char *text, const char *lines)
{
	for (size_t len, next; *lines != '\0'; lines += next)
	{
		next = text_line(lines, &len);
		/* No line can contain the owner "\n", so this only adds a line and removes none. */
		if (strstr(node_rules(text), text_format("%.*s", (int) len, lines)) == NULL)
			text = hba_text_edit(text, &hba_nodes_block, "\n", text_format("%.*s\n", (int) len, lines));
	}
	return text;
}

const char *
hba_text_admit_like(const char *text, const char *other)
{
	const char *lines = node_rules(other);

	for (size_t len, next; *lines != '\0'; lines += next)
	{
		const char *role_end;

		next = text_line(lines, &len);
		role_end = memrchr(lines, '"', len);
		if (role_end != NULL && strstr(node_rules(text), text_format("\n%.*s\"", (int) (role_end - lines), lines)) != NULL)
			text = hba_text_admit(text, text_format("%.*s", (int) len, lines));
	}
	return text;
}

/*
 * Replaces the file on the server's machine.  If it is a symbolic link, its target is replaced.  "cp -p"
 * gives the temporary file the permissions of the old one before we write to it.  The text is sent as
 * base64, because COPY would escape tabs and backslashes.
 */
static enum mtm_exit
replace_file(const struct server *s, const char *hba_file, const char *text)
{
	const char *program = text_format("f=$(readlink -f -- %s) && cp -p -- \"$f\" \"$f.mtm\" && "
									  "{ base64 -d > \"$f.mtm\" && sync \"$f.mtm\" && mv -f -- \"$f.mtm\" \"$f\" || "
									  "{ rm -f -- \"$f.mtm\"; exit 1; }; }", text_shell_word(hba_file));
	unsigned char *bytes;
	size_t		len;
	const char *sql;

	bytes = PQescapeByteaConn(s->conn, (const unsigned char *) text, strlen(text), &len);
	if (bytes == NULL)
		return fail(MTM_EXIT_INTERNAL, "out of memory");
	sql = text_format("COPY (SELECT translate(encode('%s'::bytea, 'base64'), E'\\n', '')) TO PROGRAM %s",
					  (char *) bytes, server_literal(s, program));
	PQfreemem(bytes);
	return server_execute(s, sql);
}

enum mtm_exit
hba_file_update(const struct server *s, const char *hba_file, const struct hba_block *block,
				const char *owner, const char *new_lines)
{
	static const char *const errors =
		"SELECT string_agg(format('line %s: %s', line_number, error), '; ') FROM pg_hba_file_rules WHERE error IS NOT NULL";
	const char *old = server_file(s, hba_file);
	const char *text;
	const char *error;
	enum mtm_exit rc;

	if (old == NULL)
		return fail(MTM_EXIT_CONFIG, "could not read %s on %s", hba_file, s->who);
	error = server_value(s, errors);
	if (error != NULL)
	{
		fail(MTM_EXIT_CONFIG, "%s on %s already contains errors: %s", hba_file, s->who, error);
		hint("Fix the file first. Until then, the server keeps using the old rules and cannot load new ones.");
		return MTM_EXIT_CONFIG;
	}
	text = hba_text_edit(old, block, owner, new_lines);
	if (strcmp(text, old) == 0)
		return MTM_EXIT_OK;
	rc = replace_file(s, hba_file, text);
	if (rc != MTM_EXIT_OK)
	{
		hint("The server must be able to write %s and its directory. Alternatively, make this change at the top of the file:\n"
			 "%s", hba_file,
			 new_lines[0] != '\0' ? new_lines : text_format("remove the entries for \"%s\"", owner));
		return rc == MTM_EXIT_INTERNAL ? MTM_EXIT_CONFIG : rc;
	}
	error = server_value(s, errors);
	if (error != NULL)
	{
		fail(MTM_EXIT_CONFIG, "%s on %s would be invalid: %s; the previous file was restored", hba_file, s->who, error);
		(void) replace_file(s, hba_file, old);
		return MTM_EXIT_CONFIG;
	}
	return server_execute(s, "SELECT pg_reload_conf()");
}
