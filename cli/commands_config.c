/*-------------------------------------------------------------------------
 *
 * commands_config.c
 *		The table of mtm config.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "config/run.h"

#define STOPPED_NODE \
	"With --dir, changes only the stopped node in that directory, without\n" \
	"validation. Use it for a node that no longer starts."

static const struct command hba_commands[] = {
	{
		.name = "show",
		.summary = "print the cluster's access rules",
		.description = "The exit code is 4 if a node has other rules or could not be queried.",
		.example = "mtm config hba show -d mydb > rules.conf",
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_HELP},
		.run = run_config_hba_show,
	},
	{
		.name = "set",
		.summary = "replace the access rules on all nodes",
		.description =
		"Prints the rules that are added and removed; --dry-run stops there. Validates\n"
		"the rules on all online nodes, then writes and reloads them. Other nodes get\n"
		"them when they come online. Rules that would lock out a node, a standby, the\n"
		"automatic backups or this login are refused.",
		.example = "mtm config hba set rules.conf -d mydb",
		.arguments = {{"FILE", ARG_WORD, false, false, "the rules, in the format of pg_hba.conf"}},
		.options = {NODE_TO_ASK, OPT_DRY_RUN, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_config_hba_set,
	},
	{
		.name = "reset",
		.summary = "remove the cluster's access rules from all nodes",
		.description = "The rest of each node's file is validated like new rules.",
		.example = "mtm config hba reset -d mydb",
		.options = {NODE_TO_ASK, OPT_DRY_RUN, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_config_hba_set,
	},
	{
		.name = "restore",
		.summary = "put the access rules back on all nodes",
		.description =
		"Use this after a template has replaced pg_hba.conf. It also adds rules for the\n"
		"present addresses of the members, and works while the nodes cannot log in to\n"
		"each other. The exit code is 4 if a node could not be reached; run the command\n"
		"again on that node's machine.",
		.example = "mtm config hba restore -d mydb",
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_HELP},
		.run = run_config_hba_restore,
	},
	{0}
};

const struct command config_commands[] = {
	{
		.name = "show",
		.summary = "compare the settings of the nodes",
		.description =
		"Lists the settings that were set for the cluster, differ between nodes, or\n"
		"need a restart. The exit code is 4 if a node could not be queried.",
		.example = "mtm config show work_mem -d mydb",
		.arguments = {{"NAME", ARG_WORD, true, false, "show only this setting"}},
		.options = {NODE_TO_ASK, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_config_show,
	},
	{
		.name = "set",
		.summary = "change a setting on all nodes",
		.description =
		"Validates the value on all online nodes, then stores it as ALTER SYSTEM\n"
		"does and reloads their configuration. Other nodes get it when they come\n"
		"online. No node is restarted. Settings that belong to one machine, such as\n"
		"addresses and paths, are refused. The value can be quoted as in\n"
		"postgresql.conf.\n"
		"\n"
		STOPPED_NODE,
		.example = "mtm config set work_mem=64MB -d mydb",
		.arguments = {{"NAME=VALUE", ARG_WORD, false, false, "the setting and its new value"}},
		.options = {NODE_TO_ASK, OPT_DIR, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_config_set,
	},
	{
		.name = "reset",
		.summary = "remove a setting from all nodes",
		.description =
		"Removes the setting as ALTER SYSTEM RESET does. Each node returns to the\n"
		"value in its own postgresql.conf, or to the default. That value is\n"
		"validated like a new one.\n"
		"\n"
		STOPPED_NODE,
		.example = "mtm config reset work_mem -d mydb",
		.arguments = {{"NAME", ARG_WORD, false, false, "the setting"}},
		.options = {NODE_TO_ASK, OPT_DIR, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_config_reset,
	},
	{
		.name = "hba",
		.summary = "manage a block of pg_hba.conf on all nodes",
		.description = "The block comes before each node's own rules, which are not changed.",
		.options = {OPT_HELP},
		.sub = hba_commands,
	},
	{0}
};
