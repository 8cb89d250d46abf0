/*-------------------------------------------------------------------------
 *
 * commands_cluster.c
 *		The table of commands, continued: mtm cluster.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "cluster/run.h"

const struct command cluster_commands[] = {
	{
		.name = "create",
		.summary = "make a cluster of running servers",
		.description =
		"Connects to all servers and prints one table: settings, role, login lines,\n"
		"library, locale and version as they are, as they must be, and what is to be\n"
		"done. Then, if you agree, it does that, restarts the servers that need it, and\n"
		"returns when all nodes are online. It may be given again at any time: it goes\n"
		"on where it ended, or says that the cluster is there.\n"
		"\n"
		"Each CONNINFO is that of a superuser, without a password: it comes from\n"
		"PGPASSWORD or a password file, or is asked for. Given by root, the command\n"
		"logs in through a Unix socket as the user postgres. The host is also how the\n"
		"other nodes reach the server. All have one dbname; the database is made where\n"
		"it is missing, and must be empty where it is there.\n"
		"\n"
		"A server alone may have a database with data: it becomes a cluster of one, and\n"
		"\"mtm node add\" makes its copies the next nodes.\n"
		"\n"
		"A server on this machine is restarted with pg_ctlcluster or pg_ctl; for one\n"
		"elsewhere the command is printed, and waited for up to --timeout (300).\n"
		"\n"
		"Exit codes of --dry-run: 0 the cluster is there, 8 it can be made, 2 something\n"
		"has to be changed by you, 3 a server cannot be reached.",
		.example =
		"mtm cluster create a=\"host=10.0.0.1 dbname=mydb\" b=host=10.0.0.2 \\\n"
		"    c=host=10.0.0.3\n"
		"mtm cluster create a=\"port=5433 dbname=mydb\" b=port=5434 c=port=5435 --yes\n"
		"mtm cluster create main=\"host=10.0.0.1 dbname=shop\" --nodes-from 10.0.0.0/24",
		.arguments = {{"NAME=CONNINFO", ARG_WORD, .many = true, .help = "a server: what you call it, and how a superuser connects to it"}},
		.options = {OPT_REFEREE_AT, OPT_DRY_RUN, OPT_YES, OPT_NODES_ROLE, OPT_PASSWORD_FILE, OPT_NODES_FROM, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_create,
	},
	{
		.name = "uri",
		.summary = "print one connection string of all nodes",
		.description =
		"For clients that choose a node by themselves, without a proxy. A node that is\n"
		"not online refuses the login with SQLSTATE 57P03, and the client goes on to\n"
		"the next. Passwords are not printed.",
		.example =
		"mtm cluster uri -d \"host=10.0.0.1 dbname=mydb user=app\"\n"
		"mtm cluster uri -d \"host=10.0.0.1 dbname=mydb user=app\" --format jdbc",
		.options = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SANDBOX, OPT_URI_FORMAT, OPT_USER, OPT_TIMEOUT, OPT_HELP},
		.run = run_cluster_uri,
	},
	{
		.name = "force-quorum",
		.summary = "let survivors go on when a majority is lost",
		.description =
		"Ask a survivor. It tries every other member and prints what it found. Then the\n"
		"survivors become a new cluster, with all that is in the longest of their logs;\n"
		"the command names the node to ask when that is another one's.\n"
		"\n"
		"Transactions that only lost members have are lost. Those must never be started\n"
		"again as they are: one that comes back is told by the survivors, if it reaches\n"
		"them, and serves nobody.\n"
		"\n"
		"Refused while a majority is there, and when a member may live: it answers, or\n"
		"nothing does. \"Connection refused\" alone tells that a server is down. When\n"
		"you have made sure that the others are off, --force goes on.",
		.example =
		"mtm cluster force-quorum -d \"host=10.0.0.1 dbname=mydb user=mtmuser\"\n"
		"mtm cluster force-quorum -d \"host=10.0.0.1 dbname=mydb user=mtmuser\" \\\n"
		"    --force --yes",
		.options = {NODE_TO_ASK, OPT_FORCE_IT, OPT_YES, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_force_quorum,
	},
	{.name = NULL}
};
