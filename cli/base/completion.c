/*-------------------------------------------------------------------------
 *
 * completion.c
 *		Completion scripts for bash and zsh, from the command table.
 *
 * Both scripts hold the table as one function of case branches, in the syntax
 * the two shells share; a few lines per shell walk it.
 *
 *-------------------------------------------------------------------------
 */
#include "command.h"

#include <string.h>

#include "text.h"

static const char *
kind_word(enum argument_kind kind)
{
	switch (kind)
	{
		case ARG_DIR:
			return "dir";
		case ARG_NODE:
			return "node";
		case ARG_COMMAND:
			return "command";
		case ARG_SHELL:
			return "shell";
		case ARG_WORD:
			break;
	}
	return "none";
}

/* One branch of _mtm_table: what can follow this command */
static void
print_branch(const struct command *command, const char *path)
{
	const char *valued = "";

	printf("\t'%s')\n\t\tcommands='", path);
	for (const struct command *c = command->sub; c != NULL && c->name != NULL; c++)
		printf("%s%s", c == command->sub ? "" : " ", c->name);
	printf("'\n\t\toptions='");
	for (int i = 0;; i++)
	{
		const struct option_def *def = &option_defs[command->options[i]];

		printf("%s--%s", i == 0 ? "" : " ", def->name);
		if (def->value != NULL)
		{
			valued = text_format("%s --%s", valued, def->name);
			if (def->letter)
				valued = text_format("%s -%c", valued, def->letter);
		}
		if (command->options[i] == OPT_HELP)
			break;
	}
	printf("'\n\t\tvalued='%s '\n\t\targuments='", valued);
	for (const struct argument_def *a = command->arguments; a->name != NULL; a++)
		printf("%s%s", a == command->arguments ? "" : " ", kind_word(a->kind));
	printf("'\n\t\t;;\n");

	for (const struct command *c = command->sub; c != NULL && c->name != NULL; c++)
		print_branch(c, text_format("%s%s%s", path, path[0] ? " " : "", c->name));
}

/* Two commands may have an option of the same name with other choices */
static void
print_choices(const struct command *command, const char *path)
{
	for (int i = 0;; i++)
	{
		const struct option_def *def = &option_defs[command->options[i]];

		if (def->choices != NULL)
		{
			printf("\t'%s --%s'", path, def->name);
			if (def->letter)
				printf("|'%s -%c'", path, def->letter);
			printf(")\n\t\techo '%s'\n\t\t;;\n", def->choices);
		}
		if (command->options[i] == OPT_HELP)
			break;
	}
	for (const struct command *c = command->sub; c != NULL && c->name != NULL; c++)
		print_choices(c, text_format("%s%s%s", path, path[0] ? " " : "", c->name));
}

static void
print_tables(void)
{
	printf("_mtm_table()\n{\n\tcase \"$1\" in\n");
	print_branch(command_root, "");
	printf("\t*)\n\t\treturn 1\n\t\t;;\n\tesac\n}\n\n");

	printf("_mtm_choices()\n{\n\tcase \"$1\" in\n");
	print_choices(command_root, "");
	printf("\tesac\n}\n\n");
}

/*
 * The walk, the same in both shells: $1 is the word being completed, the rest
 * are the words before it.  Sets reply (words to offer) and directories.
 * "help" takes commands as its arguments, so it just restarts the walk.
 */
static void
print_walk(void)
{
	printf("_mtm_walk()\n"
		   "{\n"
		   "\tlocal cur=$1 trail='' word='' skip='' count=0 commands='' options='' valued='' arguments='' a=''\n"
		   "\tlocal helping=''\n"
		   "\tshift\n"
		   "\treply='' directories=''\n"
		   "\t_mtm_table ''\n"
		   "\tfor word in \"$@\"; do\n"
		   "\t\tif [ -n \"$skip\" ]; then\n"
		   "\t\t\tskip=''\n"
		   "\t\t\tcontinue\n"
		   "\t\tfi\n"
		   "\t\tcase \"$word\" in\n"
		   "\t\t-*)\n"
		   "\t\t\tcase \"$valued\" in *\" $word \"*) skip=$word ;; esac\n"
		   "\t\t\tcontinue\n"
		   "\t\t\t;;\n"
		   "\t\tesac\n"
		   "\t\tif [ \"$trail$word\" = help ] && [ -z \"$helping\" ]; then\n"
		   "\t\t\thelping=yes\n"
		   "\t\telif [ -n \"$commands\" ] && _mtm_table \"${trail:+$trail }$word\"; then\n"
		   "\t\t\ttrail=${trail:+$trail }$word\n"
		   "\t\telse\n"
		   "\t\t\tcount=$((count + 1))\n"
		   "\t\tfi\n"
		   "\tdone\n"
		   "\tif [ -n \"$skip\" ]; then\n"
		   "\t\treply=$(_mtm_choices \"$trail $skip\")\n"
		   "\t\tcase \"$skip\" in --pgbin | --dir | --wal-archive | --install) directories=yes ;; esac\n"
		   "\t\treturn\n"
		   "\tfi\n"
		   "\tif [ -n \"$helping\" ]; then\n"
		   "\t\treply=$commands\n"
		   "\t\t[ -z \"$trail\" ] && reply=\"$commands exit-codes\"\n"
		   "\t\treturn\n"
		   "\tfi\n"
		   "\tcase \"$cur\" in\n"
		   "\t-*)\n"
		   "\t\treply=$options\n"
		   "\t\treturn\n"
		   "\t\t;;\n"
		   "\tesac\n"
		   "\tif [ -n \"$commands\" ]; then\n"
		   "\t\treply=$commands\n"
		   "\t\treturn\n"
		   "\tfi\n"
		   "\twhile [ \"$count\" -gt 0 ]; do\n"
		   "\t\tcase \"$arguments\" in *' '*) arguments=${arguments#* } ;; *) arguments='' ;; esac\n"
		   "\t\tcount=$((count - 1))\n"
		   "\tdone\n"
		   "\ta=${arguments%%%% *}\n"
		   "\tcase \"$a\" in\n"
		   "\tdir) directories=yes ;;\n"
		   "\tnode) reply='1 2 3' ;;\n"
		   "\tshell) reply='bash zsh' ;;\n"
		   "\t*) reply=$options ;;\n"
		   "\tesac\n"
		   "}\n\n");
}

static void
print_bash(void)
{
	printf("# bash completion for mtm; printed by \"mtm completion bash\"\n\n");
	print_tables();
	print_walk();
	printf("_mtm()\n"
		   "{\n"
		   "\tlocal reply directories cur=${COMP_WORDS[COMP_CWORD]}\n"
		   "\t_mtm_walk \"$cur\" \"${COMP_WORDS[@]:1:COMP_CWORD-1}\"\n"
		   "\tif [ -n \"$directories\" ]; then\n"
		   "\t\tcompopt -o filenames 2>/dev/null\n"
		   "\t\tmapfile -t COMPREPLY < <(compgen -d -- \"$cur\")\n"
		   "\telse\n"
		   "\t\tmapfile -t COMPREPLY < <(compgen -W \"$reply\" -- \"$cur\")\n"
		   "\tfi\n"
		   "}\n\n"
		   "complete -F _mtm mtm\n");
}

static void
print_zsh(void)
{
	printf("#compdef mtm\n# zsh completion for mtm; printed by \"mtm completion zsh\"\n\n");
	print_tables();
	print_walk();
	printf("_mtm()\n"
		   "{\n"
		   "\tlocal reply directories\n"
		   "\t_mtm_walk \"$words[CURRENT]\" \"${(@)words[2,CURRENT-1]}\"\n"
		   "\tif [ -n \"$directories\" ]; then\n"
		   "\t\t_files -/\n"
		   "\telse\n"
		   "\t\tcompadd -- ${=reply}\n"
		   "\tfi\n"
		   "}\n\n"
		   "if [ \"${funcstack[1]}\" = _mtm ]; then\n"
		   "\t_mtm \"$@\"\n"
		   "else\n"
		   "\tcompdef _mtm mtm\n"
		   "fi\n");
}

enum mtm_exit
run_completion(const struct invocation *inv)
{
	if (strcmp(inv->argument[0], "bash") == 0)
		print_bash();
	else if (strcmp(inv->argument[0], "zsh") == 0)
		print_zsh();
	else
	{
		fail(MTM_EXIT_USAGE, "there is no completion for the shell \"%s\"", inv->argument[0]);
		hint("It can be bash or zsh.");
		return MTM_EXIT_USAGE;
	}
	return MTM_EXIT_OK;
}
