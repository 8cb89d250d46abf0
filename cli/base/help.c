/*-------------------------------------------------------------------------
 *
 * help.c
 *		Help, manual pages and the reference page, from the command table.
 *
 *-------------------------------------------------------------------------
 */
#include "command.h"

#include <ctype.h>
#include <string.h>

#include "../../core/base/version.h"
#include "text.h"

#define TEXT_WIDTH 78
/* The reference page describes an option only once if this many commands have it */
#define COMMON_OPTION_USES 8

/* "sandbox create" -> "mtm sandbox create" */
static const char *
full_name(const char *path)
{
	return path[0] ? text_format("mtm %s", path) : "mtm";
}

/* "-p, --port PORT" */
static const char *
option_label(const struct option_def *def)
{
	return text_format("%s--%s%s%s",
					   def->letter ? text_format("-%c, ", def->letter) : "",
					   def->name, def->value ? " " : "", def->value ? def->value : "");
}

/* "DIR [NODE] [--port PORT]" */
static const char *
usage_line(const struct command *command)
{
	const char *s = "";

	if (command->sub != NULL)
		return " COMMAND ...";
	for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
		s = text_format("%s %s%s%s%s", s, a->optional ? "[" : "", a->name,
						a->many ? "..." : "", a->optional ? "]" : "");
	for (int i = 0; command->options[i] != OPT_HELP; i++)
	{
		const struct option_def *def = &option_defs[command->options[i]];

		s = text_format("%s [--%s%s%s]%s", s, def->name, def->value ? " " : "",
						def->value ? def->value : "", def->repeatable ? "..." : "");
	}
	return s;
}

/* Prints words after what is already at column, wrapped, indented by indent. */
static void
print_wrapped(FILE *out, const char *words, int column, int indent)
{
	while (*words != '\0')
	{
		int			len;
		int			depth = 0;

		/* [--port PORT] stays together */
		for (len = 0; words[len] != '\0' && (words[len] != ' ' || depth > 0); len++)
			depth += (words[len] == '[') - (words[len] == ']');
		if (column + 1 + len > TEXT_WIDTH && column > indent)
		{
			fprintf(out, "\n%*s", indent, "");
			column = indent;
		}
		else if (column > indent)
		{
			fputc(' ', out);
			column++;
		}
		fprintf(out, "%.*s", len, words);
		column += len;
		words += len;
		words += strspn(words, " ");
	}
	fputc('\n', out);
}

static void
print_item(FILE *out, const char *label, int width, const char *text)
{
	int			column = fprintf(out, "  %-*s  ", width, label);

	print_wrapped(out, text, column, width + 4);
}

static int
longer(int width, const char *s)
{
	int			len = (int) strlen(s);

	return len > width ? len : width;
}

void
help_text(FILE *out, const struct command *command, const char *path)
{
	const char *usage = usage_line(command);
	int			width = 0;
	int			column;

	fprintf(out, "%s - %s\n\n", full_name(path), command->summary);
	column = fprintf(out, "Usage: %s", full_name(path));
	print_wrapped(out, usage + 1, column, 9);
	fprintf(out, "\n%s\n", command->description);

	for (const struct command *c = command->sub; c != NULL && c->name != NULL; c++)
		width = longer(width, c->name);
	for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
		width = longer(width, a->name);
	for (int i = 0;; i++)
	{
		width = longer(width, option_label(&option_defs[command->options[i]]));
		if (command->options[i] == OPT_HELP)
			break;
	}

	if (command->sub != NULL)
	{
		fprintf(out, "\nCommands:\n");
		for (const struct command *c = command->sub; c->name != NULL; c++)
			print_item(out, c->name, width, c->summary);
	}
	if (command->arguments[0].name != NULL)
	{
		fprintf(out, "\nArguments:\n");
		for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
			print_item(out, a->name, width, a->help);
	}
	fprintf(out, "\nOptions:\n");
	for (int i = 0;; i++)
	{
		const struct option_def *def = &option_defs[command->options[i]];

		print_item(out, option_label(def), width, def->help);
		if (command->options[i] == OPT_HELP)
			break;
	}
	if (command->example != NULL)
	{
		fprintf(out, "\nExamples:\n");
		for (const char *p = command->example; *p != '\0';)
		{
			int			len = (int) strcspn(p, "\n");

			fprintf(out, "  %.*s\n", len, p);
			p += len + (p[len] == '\n');
		}
	}
}

/* Text for roff: backslashes, hyphens, and dots or quotes at a line's start */
static void
print_roff(FILE *out, const char *s)
{
	bool		line_start = true;

	for (; *s != '\0'; s++)
	{
		if (line_start && (*s == '.' || *s == '\''))
			fputs("\\&", out);
		if (*s == '\\')
			fputs("\\e", out);
		else if (*s == '-')
			fputs("\\-", out);
		else
			fputc(*s, out);
		line_start = *s == '\n';
	}
}

static void
print_roff_paragraphs(FILE *out, const char *s)
{
	const char *end;

	while ((end = strstr(s, "\n\n")) != NULL)
	{
		print_roff(out, text_format("%.*s", (int) (end - s), s));
		fputs("\n.PP\n", out);
		s = end + 2;
	}
	print_roff(out, s);
	fputc('\n', out);
}

static void
print_roff_item(FILE *out, const char *label, const char *text)
{
	fputs(".TP\n.B ", out);
	print_roff(out, label);
	fputc('\n', out);
	print_roff(out, text);
	fputc('\n', out);
}

static const char *
page_name(const char *path)
{
	char	   *name = text_copy(full_name(path));

	for (char *p = name; *p != '\0'; p++)
		if (*p == ' ')
			*p = '-';
	return name;
}

static void
help_man(FILE *out, const struct command *command, const char *path)
{
	const char *page = page_name(path);

	fprintf(out, ".TH %s 1 \"\" \"multimaster %s\" \"multimaster\"\n.SH NAME\n", page, MTM_VERSION);
	print_roff(out, text_format("%s - %s\n", page, command->summary));
	fputs(".SH SYNOPSIS\n.B ", out);
	print_roff(out, full_name(path));
	fputs("\n", out);
	print_roff(out, usage_line(command) + 1);
	fputs("\n.SH DESCRIPTION\n", out);
	print_roff_paragraphs(out, command->description);
	if (command->sub != NULL)
	{
		fputs(".SH COMMANDS\n", out);
		for (const struct command *c = command->sub; c->name != NULL; c++)
			print_roff_item(out, c->name, c->summary);
	}
	if (command->arguments[0].name != NULL)
	{
		fputs(".SH ARGUMENTS\n", out);
		for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
			print_roff_item(out, a->name, a->help);
	}
	fputs(".SH OPTIONS\n", out);
	for (int i = 0;; i++)
	{
		const struct option_def *def = &option_defs[command->options[i]];

		print_roff_item(out, option_label(def), def->help);
		if (command->options[i] == OPT_HELP)
			break;
	}
	fputs(".SH EXIT STATUS\n", out);
#define X(name, number, meaning) print_roff_item(out, #number, meaning);
	MTM_EXIT_CODES(X)
#undef X
	if (command->example != NULL)
	{
		fputs(".SH EXAMPLES\n.nf\n", out);
		print_roff(out, command->example);
		fputs("\n.fi\n", out);
	}
}

static void
help_exit_codes(FILE *out, bool markdown)
{
	if (markdown)
	{
		fputs("# Exit codes of `mtm`\n\n"
			  "This page is generated by `mtm help exit-codes --markdown`.\n\n"
			  "| code | meaning |\n|---|---|\n", out);
#define X(name, number, meaning) fprintf(out, "| %d | %s |\n", number, meaning);
		MTM_EXIT_CODES(X)
#undef X
	}
	else
	{
#define X(name, number, meaning) print_item(out, #number, 1, meaning);
		MTM_EXIT_CODES(X)
#undef X
	}
	fputs("\nIn an asynchronous cluster, the exit code is also 4 if the queried node cannot\n"
		  "merge changes from the other nodes.\n", out);
}

/* Text for Markdown: a pipe would end a table's cell */
static const char *
cell(const char *s)
{
	char	   *out = text_alloc(strlen(s) * 2 + 1);
	char	   *p = out;

	for (; *s != '\0'; s++)
	{
		if (*s == '|')
			*p++ = '\\';
		*p++ = *s;
	}
	return out;
}

/* How many of the commands below group accept the option */
static int
option_uses(const struct command *group, enum option_id id)
{
	int			uses = 0;

	for (const struct command *c = group->sub; c != NULL && c->name != NULL; c++)
	{
		uses += option_uses(c, id);
		for (int i = 0; c->options[i] != OPT_HELP; i++)
			uses += c->options[i] == id;
	}
	return uses;
}

static bool
is_common_option(enum option_id id)
{
	return option_uses(command_root, id) >= COMMON_OPTION_USES;
}

/* A row of a table of options; the first one is preceded by the header */
static void
markdown_option(FILE *out, enum option_id id, bool first)
{
	if (first)
		fputs("\n| option | description |\n|---|---|\n", out);
	fprintf(out, "| `%s` | %s |\n", option_label(&option_defs[id]), cell(option_defs[id].help));
}

static void
markdown_command(FILE *out, const struct command *command, const char *path)
{
	fprintf(out, "\n## %s\n\n%c%s.\n\n```\n%s%s\n```\n\n%s\n", full_name(path),
			toupper((unsigned char) command->summary[0]), command->summary + 1,
			full_name(path), usage_line(command), command->description);
	if (command->arguments[0].name != NULL)
		fputs("\n| argument | description |\n|---|---|\n", out);
	for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
		fprintf(out, "| `%s` | %s |\n", a->name, cell(a->help));
	for (int i = 0, rows = 0; command->options[i] != OPT_HELP; i++)
		if (!is_common_option(command->options[i]))
			markdown_option(out, command->options[i], rows++ == 0);
	if (command->example != NULL)
		fprintf(out, "\n```\n%s\n```\n", command->example);
}

static void
markdown_tree(FILE *out, const struct command *group, const char *path)
{
	for (const struct command *c = group->sub; c->name != NULL; c++)
	{
		const char *child = text_format("%s%s%s", path, path[0] ? " " : "", c->name);

		if (c->sub != NULL)
			markdown_tree(out, c, child);
		else
			markdown_command(out, c, child);
	}
}

static void
help_markdown(FILE *out)
{
	fprintf(out, "# The command `mtm`\n\n"
			"This page is generated by `mtm help --markdown`.\n\n%s\n",
			command_root->description);
	fputs("\n## Common options\n\n"
		  "The synopsis of each command shows which of these options it accepts. If a\n"
		  "command describes an option of the same name, that description applies.\n", out);
	for (int id = 0, rows = 0; id < OPT_HELP; id++)
		if (is_common_option(id))
			markdown_option(out, id, rows++ == 0);
	markdown_tree(out, command_root, "");
}

static void
help_list(FILE *out, const struct command *group, const char *path)
{
	for (const struct command *c = group->sub; c != NULL && c->name != NULL; c++)
	{
		const char *child = text_format("%s%s%s", path, path[0] ? " " : "", c->name);

		fprintf(out, "%s\n", child);
		help_list(out, c, child);
	}
}

enum mtm_exit
run_help(const struct invocation *inv)
{
	const struct command *command;
	const char *path;

	if (inv->narguments == 1 && strcmp(inv->argument[0], "exit-codes") == 0)
	{
		help_exit_codes(stdout, option_given(inv, OPT_MARKDOWN));
		return MTM_EXIT_OK;
	}
	if (option_given(inv, OPT_MARKDOWN) || option_given(inv, OPT_LIST))
	{
		if (inv->narguments > 0)
			return fail(MTM_EXIT_USAGE, "--markdown and --list print all commands: omit \"%s\"",
						inv->argument[0]);
		if (option_given(inv, OPT_LIST))
			help_list(stdout, command_root, "");
		else
			help_markdown(stdout);
		return MTM_EXIT_OK;
	}

	command = command_find(inv->argument, inv->narguments, &path);
	if (command == NULL)
		return MTM_EXIT_USAGE;
	if (option_given(inv, OPT_MAN))
		help_man(stdout, command, path);
	else
		help_text(stdout, command, path);
	return MTM_EXIT_OK;
}
