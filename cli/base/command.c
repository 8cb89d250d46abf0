/*-------------------------------------------------------------------------
 *
 * command.c
 *		Finds the command in the tree and parses its options and arguments.
 *
 *-------------------------------------------------------------------------
 */
#include "command.h"

#include <string.h>

#include "../../core/base/version.h"
#include "text.h"

const struct command *command_root;
const struct option_def *option_defs;

const struct command *
command_child(const struct command *group, const char *name)
{
	if (group->sub == NULL)
		return NULL;
	for (const struct command *c = group->sub; c->name != NULL; c++)
		if (strcmp(c->name, name) == 0)
			return c;
	return NULL;
}

/* A hint that names what was probably meant. */
static void
suggest_command(const struct command *group, const char *path, const char *word)
{
	const char *names[32];
	int			n = 0;
	const char *nearest;
	const char *in_groups = "";

	for (const struct command *c = group->sub; c->name != NULL && n < 32; c++)
	{
		names[n++] = c->name;
		if (group == command_root && command_child(c, word) != NULL)
			in_groups = text_format("%s%s\"mtm %s %s\"", in_groups, in_groups[0] ? " or " : "", c->name, word);
	}
	nearest = text_nearest(word, names, n);
	if (in_groups[0] != '\0')
		hint("Did you mean %s?", in_groups);
	else if (nearest != NULL)
		hint("Did you mean \"mtm %s%s%s\"?", path, path[0] ? " " : "", nearest);
	else
		hint("\"mtm help%s%s\" lists the commands.", path[0] ? " " : "", path);
}

const struct command *
command_find(const char *const *words, int n, const char **path)
{
	const struct command *command = command_root;

	*path = "";
	for (int i = 0; i < n; i++)
	{
		const struct command *child = command_child(command, words[i]);

		if (child == NULL)
		{
			if (command->sub == NULL)
			{
				fail(MTM_EXIT_USAGE, "\"mtm %s\" has no sub-commands", *path);
				hint("Try \"mtm help %s\".", *path);
			}
			else
			{
				fail(MTM_EXIT_USAGE, "there is no command \"mtm %s%s%s\"",
					 *path, (*path)[0] ? " " : "", words[i]);
				suggest_command(command, *path, words[i]);
			}
			return NULL;
		}
		*path = text_format("%s%s%s", *path, (*path)[0] ? " " : "", words[i]);
		command = child;
	}
	return command;
}

bool
option_given(const struct invocation *inv, enum option_id id)
{
	return inv->option[id] != NULL;
}

bool
option_overrides(const struct invocation *inv, enum option_id id)
{
	return option_given(inv, id) || option_given(inv, OPT_FORCE) || option_given(inv, OPT_FORCE_IT);
}

const char *
option_text(const struct invocation *inv, enum option_id id, const char *dflt)
{
	return inv->option[id] ? inv->option[id] : dflt;
}

int
option_values(const struct invocation *inv, enum option_id id, const char *const **values)
{
	const char **list = text_alloc(sizeof(char *) * COMMAND_MAX_REPEATS);
	int			n = 0;

	for (int i = 0; i < inv->nrepeated; i++)
		if (inv->repeated[i].id == id)
			list[n++] = inv->repeated[i].value;
	*values = list;
	return n;
}

bool
option_int(const struct invocation *inv, enum option_id id, int dflt,
		   int min, int max, int *value)
{
	*value = dflt;
	if (!option_given(inv, id) || text_to_int(inv->option[id], min, max, value))
		return true;
	fail(MTM_EXIT_USAGE, "--%s \"%s\" is not a number from %d to %d",
		 option_defs[id].name, inv->option[id], min, max);
	return false;
}

/* The option of this command with that name or letter; OPT_COUNT: none */
static enum option_id
find_option(const struct command *command, const char *name, size_t len, char letter)
{
	for (int i = 0; i < COMMAND_MAX_OPTIONS; i++)
	{
		enum option_id id = command->options[i];
		const struct option_def *def = &option_defs[id];

		if (name != NULL ? strlen(def->name) == len && memcmp(def->name, name, len) == 0
			: def->letter != 0 && def->letter == letter)
			return id;
		if (id == OPT_HELP)
			break;
	}
	return OPT_COUNT;
}

static enum mtm_exit
unknown_option(const struct invocation *inv, const char *word)
{
	const char *names[COMMAND_MAX_OPTIONS];
	int			n = 0;
	const char *nearest = NULL;

	fail(MTM_EXIT_USAGE, "\"mtm %s\" has no option %s", inv->path, word);
	for (int i = 0; i < COMMAND_MAX_OPTIONS; i++)
	{
		names[n++] = option_defs[inv->command->options[i]].name;
		if (inv->command->options[i] == OPT_HELP)
			break;
	}
	if (strncmp(word, "--", 2) == 0)
		nearest = text_nearest(text_format("%.*s", (int) strcspn(word + 2, "="), word + 2), names, n);
	if (nearest != NULL)
		hint("Did you mean --%s?", nearest);
	else
		hint("\"mtm help %s\" lists the options.", inv->path);
	return MTM_EXIT_USAGE;
}

static bool
is_choice(const char *choices, const char *value)
{
	size_t		len = strlen(value);

	for (const char *p = choices; *p != '\0'; p += strspn(p, " "))
	{
		size_t		word = strcspn(p, " ");

		if (word == len && memcmp(p, value, len) == 0)
			return true;
		p += word;
	}
	return false;
}

enum mtm_exit
option_store(struct invocation *inv, enum option_id id, const char *value)
{
	const struct option_def *def = &option_defs[id];

	if (def->choices != NULL && !is_choice(def->choices, value))
	{
		fail(MTM_EXIT_USAGE, "--%s \"%s\" is not one of: %s", def->name, value, def->choices);
		return MTM_EXIT_USAGE;
	}
	if (def->repeatable)
	{
		if (inv->nrepeated == COMMAND_MAX_REPEATS)
			return fail(MTM_EXIT_USAGE, "--%s can be given %d times at most",
						def->name, COMMAND_MAX_REPEATS);
		inv->repeated[inv->nrepeated].id = id;
		inv->repeated[inv->nrepeated++].value = value;
	}
	else if (inv->option[id] != NULL && strcmp(inv->option[id], value) != 0)
		return fail(MTM_EXIT_USAGE, "--%s is given twice: \"%s\" and \"%s\"",
					def->name, inv->option[id], value);
	inv->option[id] = value;
	return MTM_EXIT_OK;
}

/* Parses the option at argv[*i], and steps over its value. */
static enum mtm_exit
parse_option(struct invocation *inv, int argc, char **argv, int *i)
{
	const char *word = argv[*i];
	const char *value = NULL;
	enum option_id id;

	if (word[1] == '-')
	{
		const char *equals = strchr(word, '=');

		id = find_option(inv->command, word + 2,
						 equals ? (size_t) (equals - word - 2) : strlen(word + 2), 0);
		value = equals ? equals + 1 : NULL;
	}
	else
	{
		id = find_option(inv->command, NULL, 0, word[1]);
		value = word[2] != '\0' ? word + 2 : NULL;
		/* a host to those who know psql, and a script must not take the help for an answer */
		if (word[1] == 'h' && value == NULL && *i + 1 >= argc)
			id = OPT_HELP;
		else if (id == OPT_HELP && *i + 1 < argc && argv[*i + 1][0] != '-')
		{
			fail(MTM_EXIT_USAGE, "\"mtm %s\" has no option -h with a value: %s", inv->path, argv[*i + 1]);
			hint("\"mtm help %s\" lists the options.", inv->path);
			return MTM_EXIT_USAGE;
		}
	}
	if (id == OPT_COUNT)
		return unknown_option(inv, word);

	if (option_defs[id].value == NULL)
	{
		if (value != NULL)
			return fail(MTM_EXIT_USAGE, "--%s takes no value: %s", option_defs[id].name, word);
		return option_store(inv, id, "");
	}
	if (value == NULL && option_defs[id].otherwise != NULL &&
		(*i + 1 >= argc || argv[*i + 1][0] == '\0' || strspn(argv[*i + 1], "0123456789") != strlen(argv[*i + 1])))
		value = option_defs[id].otherwise;
	if (value == NULL)
	{
		if (*i + 1 >= argc)
		{
			fail(MTM_EXIT_USAGE, "%s needs a value: %s", word, option_defs[id].value);
			return MTM_EXIT_USAGE;
		}
		value = argv[++*i];
	}
	return option_store(inv, id, value);
}

static enum mtm_exit
check_arguments(const struct invocation *inv)
{
	const struct argument_def *defs = inv->command->arguments;
	int			most = 0;
	bool		many = false;

	for (const struct argument_def *a = defs; a->name != NULL; a++)
	{
		if (most >= inv->narguments && !a->optional)
		{
			fail(MTM_EXIT_USAGE, "\"mtm %s\" needs %s: %s", inv->path, a->name, a->help);
			hint("Try \"mtm help %s\".", inv->path);
			return MTM_EXIT_USAGE;
		}
		many = a->many;
		most++;
	}
	if (inv->narguments > most && !many)
	{
		fail(MTM_EXIT_USAGE, "\"mtm %s\" cannot use \"%s\": %s", inv->path, inv->argument[most],
			 most == 0 ? "it takes no arguments" : "there are too many arguments");
		hint("Try \"mtm help %s\".", inv->path);
		return MTM_EXIT_USAGE;
	}
	return MTM_EXIT_OK;
}

static enum mtm_exit
parse(struct invocation *inv, int argc, char **argv, int first)
{
	bool		options_ended = false;

	for (int i = first; i < argc; i++)
	{
		enum mtm_exit rc;

		if (!options_ended && strcmp(argv[i], "--") == 0)
			options_ended = true;
		else if (!options_ended && argv[i][0] == '-' && argv[i][1] != '\0')
		{
			rc = parse_option(inv, argc, argv, &i);
			if (rc != MTM_EXIT_OK)
				return rc;
		}
		else if (inv->narguments == COMMAND_MAX_ARGUMENTS)
			return fail(MTM_EXIT_USAGE, "too many arguments: \"%s\"", argv[i]);
		else
			inv->argument[inv->narguments++] = argv[i];
	}
	return MTM_EXIT_OK;
}

enum mtm_exit
command_main(const struct command *root, const struct option_def *options, int argc, char **argv)
{
	struct invocation inv = {.command = root, .path = ""};
	int			i = 1;
	enum mtm_exit rc;

	command_root = root;
	option_defs = options;
	if (argc < 2)
	{
		help_text(stderr, command_root, "");
		return MTM_EXIT_USAGE;
	}
	if (strcmp(argv[1], "--version") == 0 || strcmp(argv[1], "-V") == 0)
	{
		printf("mtm (multimaster) %s\n", MTM_VERSION);
		return MTM_EXIT_OK;
	}

	while (i < argc && argv[i][0] != '-' && inv.command->sub != NULL)
	{
		inv.command = command_find((const char *const *) argv + 1, i, &inv.path);
		if (inv.command == NULL)
			return MTM_EXIT_USAGE;
		i++;
	}

	if (inv.command->sub != NULL)
	{
		if (i < argc && (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0))
		{
			help_text(stdout, inv.command, inv.path);
			return MTM_EXIT_OK;
		}
		if (i < argc)
			fail(MTM_EXIT_USAGE, "there is no option \"%s\" before a command", argv[i]);
		else
			fail(MTM_EXIT_USAGE, "\"mtm %s\" needs a sub-command", inv.path);
		hint("\"mtm help%s%s\" lists the commands.", inv.path[0] ? " " : "", inv.path);
		return MTM_EXIT_USAGE;
	}

	rc = parse(&inv, argc, argv, i);
	if (rc != MTM_EXIT_OK)
		return rc;
	if (option_given(&inv, OPT_HELP))
	{
		help_text(stdout, inv.command, inv.path);
		return MTM_EXIT_OK;
	}
	rc = check_arguments(&inv);
	if (rc != MTM_EXIT_OK)
		return rc;
	message_set_quiet(option_given(&inv, OPT_QUIET));
	return inv.command->run(&inv);
}
