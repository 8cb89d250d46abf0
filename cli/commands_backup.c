/*-------------------------------------------------------------------------
 *
 * commands_backup.c
 *		The table of commands, continued: mtm backup.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "backup/run.h"

const struct command backup_commands[] = {
	{
		/* pgBackRest takes no backup unless archive_command contains its name */
		.name = "pgbackrest-push",
		.summary = "archive a WAL file, and back up when due",
		.description =
		"Set archive_command to \"mtm backup pgbackrest-push %p\" on every node. It\n"
		"chooses and creates the node's stanza, and starts \"mtm backup run\" in the\n"
		"background when a backup is due. A node that is added, rebuilt or upgraded\n"
		"keeps the setting, and gets a new stanza.",
		.example = "mtm backup pgbackrest-push --every 12 %p",
		.arguments = {{"FILE", ARG_WORD, .help = "the WAL file, relative to the data directory"}},
		.options = {OPT_BACKUP_EVERY, OPT_HELP},
		.run = run_backup_push,
	},
	{
		.name = "run",
		.summary = "back up the node on this machine now",
		.description =
		"Takes a differential backup, or a full one if the node's stanza has none\n"
		"from the last seven days, in every repository. The node's archive_command\n"
		"must be \"mtm backup pgbackrest-push\".",
		.example = "mtm backup run --dir /srv/node1",
		.options = {OPT_DIR, OPT_BACKUP_FULL, OPT_QUIET, OPT_HELP},
		.run = run_backup_run,
	},
	{
		.name = "find",
		.summary = "name the backup to restore for a given time",
		.description =
		"Reads the archived WAL to find the node that had applied the most at that\n"
		"time, and prints the pgBackRest command that restores it. No server needs to\n"
		"be running. The exit code is 4 if the archive ends before that time, if that\n"
		"node may have been down then, or if a stanza without a backup went on later.",
		.example = "mtm backup find \"2026-12-30 12:00:00+01\"",
		.arguments = {{"TIME", ARG_WORD, .help = "date and time, with the offset from UTC, or \"latest\""}},
		.options = {OPT_BACKUP_CLUSTER, OPT_STANZA, OPT_PGBIN, OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_backup_find,
	},
	{
		.name = "restore",
		.summary = "restore a backup as a new cluster or a scratch server",
		.description =
		"Finds the backup for TIME, shows its plan, and restores it into the empty\n"
		"directory DIR. With --host, the server becomes a one-node cluster with the\n"
		"old cluster's choices. If the command is interrupted, run it again.",
		.example = "mtm backup restore latest --dir /srv/new --host 10.0.0.1",
		.arguments = {{"TIME", ARG_WORD, .help = "date and time, with the offset from UTC, or \"latest\""}},
		.options = {OPT_DIR, OPT_NODE_HOST, OPT_SCRATCH, OPT_STANDBY_PORT, OPT_LISTEN, OPT_NODES_FROM, OPT_CERT, OPT_KEY, OPT_CA, OPT_BACKUP_CLUSTER,
			OPT_STANZA, OPT_BESIDE_CLUSTER, OPT_ALLOW_INCOMPLETE, OPT_PGBIN, OPT_DRY_RUN, OPT_YES, OPT_HELP},
		.run = run_backup_restore,
	},
	{
		.name = "expire",
		.summary = "delete the stanzas of former nodes and clusters",
		.description =
		"Deletes those that ended before this node's retention period, as a standard\n"
		"cluster does after each backup. --cluster declares a cluster to be former.",
		.example = "mtm backup expire --dir /srv/node1 --dry-run",
		.options = {OPT_DIR, OPT_BACKUP_CLUSTER, OPT_DRY_RUN, OPT_YES, OPT_HELP},
		.run = run_backup_run,
	},
	{.name = NULL}
};
