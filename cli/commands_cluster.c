/*-------------------------------------------------------------------------
 *
 * commands_cluster.c
 *		Command table for the subcommands of "mtm cluster".
 *
 */
#include "commands.h"

#include "backup/run.h"
#include "cluster/run.h"
#include "upgrade/run.h"
#include "verify/run.h"

static const struct command upgrade_commands[] = {
	{
		.name = "begin",
		.summary = "allow the nodes to be upgraded",
		.description =
		"Begins a major upgrade. Until it ends, the cluster refuses DDL and PREPARE\n"
		"TRANSACTION, so run \"mtm node upgrade --check\" on every node first. All data\n"
		"nodes must be running. Connect to any of them as a superuser.",
		.example = "mtm cluster upgrade begin --to 18 -d \"host=10.0.0.1 dbname=mydb\"",
		.options = {OPT_TO_VERSION, NODE_TO_ASK, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_upgrade_begin,
	},
	{
		.name = "finish",
		.summary = "end the upgrade on the new version",
		.description =
		"Ends the upgrade and allows DDL again. All data nodes must be running the\n"
		"new version. The version of a referee does not matter.",
		.example = "mtm cluster upgrade finish -d \"host=10.0.0.1 dbname=mydb\"",
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_upgrade_finish,
	},
	{
		.name = "cancel",
		.summary = "end the upgrade on the old version",
		.description =
		"Ends the upgrade and allows DDL again. All data nodes must be running the\n"
		"old version, so first rebuild or drop any that were upgraded.",
		.example = "mtm cluster upgrade cancel -d \"host=10.0.0.1 dbname=mydb\"",
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_upgrade_cancel,
	},
	{.name = NULL}
};

const struct command cluster_commands[] = {
	{
		.name = "create",
		.summary = "create a cluster from running servers",
		.description =
		"Connects to all servers and checks their settings, roles, pg_hba.conf\n"
		"entries, library, locale and version. It prints the current values, the\n"
		"required values and the planned changes. After you confirm, it applies the\n"
		"changes, restarts servers where necessary, and returns when all nodes are\n"
		"online. It is safe to run the command again: it resumes where it stopped, or\n"
		"reports that the cluster already exists, even without --if-not-exists.\n"
		"\n"
		"Each CONNINFO must connect as a superuser and must not contain a password.\n"
		"The password is taken from PGPASSWORD or the password file, or prompted for.\n"
		"When run as root, the command makes Unix socket connections as the user\n"
		"postgres. The other nodes use the same host to reach the server. All servers\n"
		"use the same database name. The database is created if it does not exist;\n"
		"otherwise it must be empty.\n"
		"\n"
		"Missing roles and databases are copied, with their properties, from the first\n"
		"server that has them. Finally, the command compares the nodes and warns about\n"
		"anything that still differs, which does not affect the exit code.\n"
		"\n"
		"To start from a database that contains data, specify only that server. It\n"
		"becomes a one-node cluster, which you can extend with \"mtm node add\".\n"
		"\n"
		"With --standard or --all-databases, the other databases are replicated too,\n"
		"and so are those created later. On a single server they can contain data;\n"
		"otherwise they must exist and be empty on all servers. None is ever\n"
		"overwritten. If you make no choice and give neither --yes nor --dry-run, the\n"
		"command proposes a standard cluster.\n"
		"\n"
		"A restored backup or a promoted standby needs none of these options. It keeps\n"
		"the choices of the cluster that it was copied from.\n"
		"\n"
		"Local servers are restarted with pg_ctlcluster or pg_ctl. For a remote\n"
		"server, mtm prints the restart command and waits for you to run it, for up\n"
		"to --timeout seconds (default: 300).\n"
		"\n"
		"With --dry-run, the exit code is 0 if the cluster already exists, 8 if it\n"
		"can be created, 2 if you must change something first, and 3 if a server\n"
		"cannot be reached.",
		.example =
		"mtm cluster create --standard a=\"host=10.0.0.1 dbname=mydb\" \\\n"
		"    b=host=10.0.0.2 c=host=10.0.0.3\n"
		"mtm cluster create --standard --yes a=\"port=5433 dbname=mydb\" b=port=5434 \\\n"
		"    c=port=5435\n"
		"mtm cluster create --standard main=\"host=10.0.0.1 dbname=shop\" \\\n"
		"    --nodes-from 10.0.0.0/24",
		.arguments = {{"NAME=CONNINFO", ARG_WORD, .many = true, .help = "a name for the server and a superuser connection string"}},
		.options = {OPT_STANDARD, OPT_REFEREE_AT, OPT_CONSISTENCY, OPT_ALL_DATABASES, OPT_DRY_RUN, OPT_IF_NOT_EXISTS, OPT_YES, OPT_NODES_ROLE, OPT_PASSWORD_FILE, OPT_NODES_FROM, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_create,
	},
	{
		.name = "standardize",
		.summary = "make an existing cluster a standard one",
		.description =
		"Gives a synchronous cluster what --standard gives a new one: all databases are\n"
		"replicated with strict-leased consistency, and each node runs the HTTP\n"
		"endpoint. The command prints the changes and asks for confirmation. It is\n"
		"safe to repeat. All nodes must be online. Connect to any of them as a\n"
		"superuser.\n"
		"\n"
		"Sessions in databases that become replicated are terminated. Other sessions\n"
		"keep their consistency level until they reconnect. If wal_level is logical,\n"
		"each node enables failover slots at its next restart.\n"
		"\n"
		"In a cluster of several nodes, a local database can become replicated only if\n"
		"it is empty on all of them. Otherwise the command changes nothing, unless you\n"
		"specify --keep-local.\n"
		"\n"
		"With --dry-run, the exit code is 0 if the cluster is already standard, 8 if\n"
		"it can be made standard, and 2 if you must change something first.",
		.example = "mtm cluster standardize -d \"host=10.0.0.1 dbname=mydb user=postgres\"",
		.options = {NODE_TO_ASK, OPT_KEEP_LOCAL, OPT_DRY_RUN, OPT_YES, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_standardize,
	},
	{
		.name = "restart",
		.summary = "restart the nodes, one after the other",
		.description =
		"Checks that each node would start and that the cluster can spare it. Then\n"
		"drains each node as \"mtm node drain\" does, restarts it, waits until it is\n"
		"online, and returns it to service. The writer is the last. A node that you\n"
		"have drained stays drained, and the referee is not restarted.\n"
		"\n"
		"The servers restart themselves and keep their process IDs, so a superuser's\n"
		"login is enough.\n"
		"\n"
		"The command stops at the first problem, and can be repeated. --timeout\n"
		"limits each drain (default: 60 s) and each restart (default: 600 s). The\n"
		"exit code is 4 if a node was left out because it is not online.",
		.example =
		"mtm cluster restart --pending -d mydb --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm cluster restart -d mydb \\\n"
		"    --restart-command \"ssh root@%h systemctl restart postgresql@18-main\"",
		.options = {OPT_PENDING, OPT_RESTART_COMMAND, DRAIN_OPTIONS, OPT_DISCONNECT_IDLE, OPT_IGNORE_SESSIONS, OPT_ALLOW_DOWNTIME,
			OPT_DRY_RUN, OPT_QUIET, OPT_HELP},
		.run = run_cluster_restart,
	},
	{
		.name = "clone",
		.summary = "turn a disk snapshot of a node into an independent cluster",
		.description =
		"Makes the stopped server in DIR a one-node cluster with a new identity, for\n"
		"example for staging. It does not contact the original. Archiving is turned\n"
		"off, and subscriptions are disabled. If the command is interrupted, run it\n"
		"again.",
		.example = "mtm cluster clone --dir /srv/node1 --host 10.9.0.1",
		.options = {OPT_DIR, OPT_NODE_HOST, OPT_STANDBY_PORT, OPT_LISTEN, OPT_NODES_FROM, OPT_CERT, OPT_KEY, OPT_CA, OPT_PGBIN, OPT_DRY_RUN,
			OPT_FORCE, OPT_YES, OPT_HELP},
		.run = run_cluster_clone,
	},
	{
		.name = "uri",
		.summary = "print a connection string that lists all nodes",
		.description =
		"Prints a multi-host connection string for client-side failover without a\n"
		"proxy. A node that is not online rejects the connection with SQLSTATE 57P03\n"
		"(cannot_connect_now), and the client tries the next one. Passwords are not\n"
		"printed. If this command's connection or the nodes themselves require TLS,\n"
		"so does the printed string, with the same root certificate as this command.",
		.example =
		"mtm cluster uri -d \"host=10.0.0.1 dbname=mydb user=app\"\n"
		"mtm cluster uri -d \"host=10.0.0.1 dbname=mydb user=app\" --format jdbc",
		.options = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_PORT, OPT_SANDBOX, OPT_URI_FORMAT, OPT_USER, OPT_TIMEOUT, OPT_HELP},
		.run = run_cluster_uri,
	},
	{
		.name = "verify",
		.summary = "check that all nodes have the same data",
		.description =
		"Compares the nodes while the cluster is in use: rows, large objects, the\n"
		"schema, roles, privileges, settings, extension versions and sequences. It\n"
		"also checks that rows are in the right partition. If tables are named, only\n"
		"their rows are compared. Connect to any node as a superuser. In a standard\n"
		"cluster, or with --all-databases, all replicated databases are compared;\n"
		"otherwise only the one that you connect to.\n"
		"\n"
		"Each difference is printed with its table, key, column and node. The exit\n"
		"code is 0 if the nodes are the same, 8 if they differ, and 4 if no difference\n"
		"was found but something could not be compared, for example because a node is\n"
		"down or the command was interrupted. It is also 8 if mtm.differences has\n"
		"unacknowledged entries; the foreign keys of their tables are then checked.\n"
		"\n"
		"The result is recorded for \"mtm status\". If all databases are the same, nodes\n"
		"that were quarantined return to service. --timeout limits the wait for a\n"
		"lagging node or a locked table, not the duration of the comparison.",
		.example =
		"mtm cluster verify -d \"host=10.0.0.1 dbname=mydb user=postgres\"\n"
		"mtm cluster verify orders sales.invoices --indexes --json\n"
		"mtm cluster verify --jobs 4 --rate 200",
		.arguments = {{"TABLE", ARG_WORD, .optional = true, .many = true,
			.help = "a table, named as in SQL; a partitioned table includes its partitions"}},
		.options = {NODE_TO_ASK, OPT_VERIFY_ALL, OPT_JOBS, OPT_VERIFY_RATE, OPT_INDEXES, OPT_EXACT, OPT_MAX_ROWS, OPT_ACKNOWLEDGE,
			OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_verify,
	},
	{
		.name = "repair",
		.summary = "make rows that differ between the nodes equal",
		.description =
		"Compares the nodes, shows which rows it will change on which node, and asks\n"
		"for confirmation. For each row, the version that a majority of the data nodes\n"
		"has is taken as correct. With two nodes, after a tie, or if the majority is\n"
		"wrong, name the correct node with --from. Connect to any node as a superuser.\n"
		"\n"
		"Clients can keep writing; an asynchronous cluster pauses them for each batch\n"
		"of rows. Triggers do not fire and nothing cascades. Each node saves the rows\n"
		"that it loses in mtm.differences. The command is safe to interrupt and repeat.\n"
		"\n"
		"Finally it compares the nodes again and checks the foreign keys of the\n"
		"repaired tables. The exit code is 0 on success, 8 if a difference, a\n"
		"foreign key violation or an unacknowledged entry of mtm.differences remains,\n"
		"4 if the work is incomplete, and 6 if the repair was refused or not confirmed.\n"
		"Definitions, roles and other databases are not repaired.",
		.example =
		"mtm cluster repair -d \"host=10.0.0.1 dbname=mydb user=postgres\"\n"
		"mtm cluster repair orders --from 2 --yes",
		.arguments = {{"TABLE", ARG_WORD, .optional = true, .many = true,
			.help = "a table, named as in SQL; a partitioned table includes its partitions"}},
		.options = {NODE_TO_ASK, OPT_REPAIR_FROM, OPT_YES, OPT_JOBS, OPT_VERIFY_RATE, OPT_MAX_ROWS, OPT_TIMEOUT,
			OPT_QUIET, OPT_HELP},
		.run = run_cluster_repair,
	},
	{
		.name = "upgrade",
		.summary = "begin or end a major upgrade of PostgreSQL",
		.description =
		"Between \"begin\" and \"finish\", the cluster can run two major versions of\n"
		"PostgreSQL. Use \"mtm node upgrade\" to convert one node at a time.",
		.options = {OPT_HELP},
		.sub = upgrade_commands,
	},
	{
		.name = "force-quorum",
		.summary = "recover from the permanent loss of a majority",
		.description =
		"Run this command against a surviving node. That node probes every other\n"
		"member, and the results are printed. The survivors then form a new cluster\n"
		"from the longest of their Raft logs. If another survivor has that log, the\n"
		"command tells you which node to connect to instead.\n"
		"\n"
		"Transactions that exist only on the lost members are lost. Never restart\n"
		"those members with their old data, because that risks a split brain. If one\n"
		"does restart and can reach the survivors, it learns that it was removed and\n"
		"rejects clients.\n"
		"\n"
		"The command refuses to run if a majority is available, or if a lost member\n"
		"might still be running. Only \"Connection refused\" shows that a server is\n"
		"down; no response could also mean a network partition. Use --assume-down\n"
		"after you have made sure that the other members are shut down.",
		.example =
		"mtm cluster force-quorum -d \"host=10.0.0.1 dbname=mydb user=postgres\"\n"
		"mtm cluster force-quorum -d \"host=10.0.0.1 dbname=mydb user=postgres\" \\\n"
		"    --assume-down --yes",
		.options = {NODE_TO_ASK, OPT_ASSUME_DOWN, OPT_FORCE, OPT_YES, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_cluster_force_quorum,
		.accepts_old_objects = true,	/* they cannot be updated without a majority */
	},
	{.name = NULL}
};
