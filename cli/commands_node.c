/*-------------------------------------------------------------------------
 *
 * commands_node.c
 *		Command table for the subcommands of "mtm node".
 *
 */
#include "commands.h"

#include "../core/base/version.h"
#include "cluster/run.h"
#include "proxy/run.h"
#include "rebuild/run.h"
#include "standby/run.h"
#include "unattended/run.h"
#include "upgrade/run.h"
#include "verify/run.h"

#define NODE_ARGUMENT \
	{"NODE", ARG_NODE, .help = "node ID"}

const struct command node_commands[] = {
	{
		.name = "drain",
		.summary = "move a node's clients to the other nodes",
		.description =
		"Marks the node as draining. Its health endpoint then returns 404, and\n"
		"HAProxy sends it no new connections. An HAProxy that does not use the\n"
		"endpoint is updated through its admin socket. If the node is the Raft\n"
		"leader, another node takes over that role. The command refuses if the other\n"
		"nodes need this one because a link between them is broken.\n"
		"\n"
		"Each PgBouncer then replaces its server connections as their current\n"
		"transactions finish (RECONNECT and WAIT_CLOSE). No transaction is aborted,\n"
		"and the node continues to replicate. The command returns when the node has\n"
		"no client sessions. It refuses new ones, so that clients with several hosts\n"
		"use another node.\n"
		"\n"
		"If sessions remain when the timeout expires, the command lists them, leaves\n"
		"the node draining, and exits with code 7.",
		.example =
		"mtm node drain 2 -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm node drain 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_DISCONNECT_IDLE, OPT_IGNORE_SESSIONS, OPT_ALLOW_DOWNTIME, OPT_FORCE_IT, OPT_QUIET, OPT_HELP},
		.run = run_node_drain,
	},
	{
		.name = "undrain",
		.summary = "return a node to service",
		.description =
		"Marks the node as active, and returns when every specified HAProxy considers\n"
		"it available again.",
		.example = "mtm node undrain 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_QUIET, OPT_HELP},
		.run = run_node_undrain,
	},
	{
		.name = "maintenance",
		.summary = "take a drained node out of service",
		.description =
		"Marks the node as out of service. Its health endpoint then returns 503, and\n"
		"HAProxy closes any remaining sessions. The state persists across server\n"
		"restarts until you run \"mtm node undrain\".\n"
		"\n"
		"By default, the command refuses if the node has not been\n"
		"drained, or if the cluster would have no majority without it.",
		.example = "mtm node maintenance 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_IGNORE_SESSIONS, OPT_ALLOW_DOWNTIME, OPT_FORCE_IT, OPT_QUIET, OPT_HELP},
		.run = run_node_maintenance,
	},
	{
		.name = "add",
		.summary = "add a node on this machine to a running cluster",
		.description =
		"Copies an existing node with pg_basebackup, streams WAL until the copy has\n"
		"caught up, and adds the copy to the cluster. The cluster accepts writes\n"
		"throughout. The command returns when the new node is online, and removes the\n"
		"temporary role, replication slot and pg_hba.conf entries. Use --max-rate to\n"
		"limit the load that the copy puts on disks and the network.\n"
		"\n"
		"The new node inherits the source node's pg_hba.conf, which must therefore\n"
		"allow connections from all nodes, including the source and the new node. If\n"
		"the command fails before the node becomes a member, it removes everything it\n"
		"created. After that point, run the same command again to resume.\n"
		"\n"
		"The new node does not inherit the source node's WAL archive: archiving is\n"
		"off unless backups are automatic or you specify --archive-command. Local\n"
		"databases are copied once and are not replicated.\n"
		"\n"
		"To replace a lost or damaged node, use \"mtm node rebuild\".",
		.example =
		"mtm node add --from \"host=10.0.0.1 dbname=mydb user=postgres\" \\\n"
		"    --dir /srv/node4 --host 10.0.0.4\n"
		"mtm node add --from 2 -d \"host=10.0.0.1 dbname=mydb user=postgres\" \\\n"
		"    --dir /srv/node4 --host 10.0.0.4 --tls --ca /etc/mtm/ca.crt",
		.options = {OPT_FROM, OPT_DIR, OPT_NODE_HOST, OPT_STANDBY_PORT, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY,
			OPT_LISTEN, OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_MAX_RATE, OPT_PGBIN, OPT_TIMEOUT, OPT_KEEP, OPT_IF_NOT_EXISTS,
			OPT_QUIET, OPT_HELP},
		.run = run_node_add,
	},
	{
		.name = "run",
		.summary = "run a node in the foreground, setting it up if necessary",
		.description =
		"Runs one node of a synchronous cluster in a container or under a process\n"
		"supervisor. Start it on every node with the same --peers and password.\n"
		"--host defaults to the machine's host name.\n"
		"\n"
		"If DIR contains a node, the command starts it. If DIR is empty and a peer is\n"
		"online, it copies that peer and joins the cluster, replacing the member that\n"
		"had this address. If all peers are running and empty, the first one creates\n"
		"the cluster. Otherwise the command waits and logs the reason. It never\n"
		"deletes existing data. --timeout limits the time for a copy to start and\n"
		"catch up (default: 60), after which the copy is repeated.\n"
		"\n"
		"A changed password or address is applied to the cluster. A node that was\n"
		"dropped or is too far behind moves its data to DIR.dropped and joins again.\n"
		"In a new cluster, only this command logs in as --role; replication uses the\n"
		"role mtm_link. The files of --config-dir, and the access rules and\n"
		"certificates that --set names, are reloaded when they change.\n"
		"\n"
		"SQL objects of the extension that are older than release " MTM_MINIMUM_VERSION " are updated\n"
		"to that release as soon as all members have it, because the nodes refuse\n"
		"writes until then. Any further update is left to the administrator.\n"
		"\n"
		"With --restore, a new cluster starts from a backup or a volume snapshot.\n"
		"Without it, none is created while the backup repository has backups.\n"
		"\n"
		"The process then becomes the PostgreSQL server, which logs to stderr and\n"
		"handles signals as usual: SIGINT requests a fast shutdown, SIGTERM a smart\n"
		"shutdown, and SIGHUP a reload.\n"
		"\n"
		"Each option can also be set in the environment, for example MTM_PEERS or\n"
		"MTM_PASSWORD_FILE. MTM_SET takes one setting per line. MTM_STANDARD and\n"
		"MTM_ALL_DATABASES are on or off. Like --consistency, they apply when the\n"
		"cluster is created, except that --standard always enables the HTTP endpoint.",
		.example =
		"mtm node run --dir /srv/mtm/data --host db1 --peers db1,db2,db3 \\\n"
		"    --standard --password-file /run/secrets/password",
		.options = {OPT_DIR, OPT_PEERS, OPT_NODE_HOST, OPT_RUN_PORT, OPT_DATABASE, OPT_NODES_ROLE, OPT_RUN_PASSWORD_FILE,
			OPT_STANDARD, OPT_CONSISTENCY, OPT_ALL_DATABASES, OPT_INIT_DIR, OPT_RUN_SET, OPT_CONFIG_DIR,
			OPT_RESTORE, OPT_RESTORE_OPTIONS, OPT_AFTER_RESTORE, OPT_MAX_RATE, OPT_PGBIN, OPT_TIMEOUT, OPT_HELP},
		.run = run_node_run,
	},
	{
		.name = "resume",
		.summary = "restart replication on a stopped or quarantined node",
		.description =
		"A node stops applying transactions when one of them fails there. This command\n"
		"retries that transaction, so remove the cause first if you can. If it fails\n"
		"again, the node applies what it can, skips the rest, and records that in\n"
		"mtm.differences.\n"
		"\n"
		"In a synchronous cluster the node is then quarantined: it keeps applying\n"
		"transactions but refuses clients. The command compares the nodes as\n"
		"\"mtm cluster verify\" does, and returns the node to service if they are the\n"
		"same. Otherwise it prints the differences and exits with code 8; continue\n"
		"with \"mtm cluster repair\". It is safe to repeat the command.\n"
		"\n"
		"In an asynchronous cluster the node keeps serving clients. If it has skipped\n"
		"changes, the exit code is 8; continue with \"mtm cluster repair\".\n"
		"\n"
		"In both modes the exit code is also 8, although the node is online, if any\n"
		"node has unacknowledged entries in mtm.differences, or if forced changes have\n"
		"violated a foreign key.",
		.example = "mtm node resume 3 -d \"host=10.0.0.1 dbname=mydb user=postgres\"",
		.arguments = {NODE_ARGUMENT},
		.options = {NODE_TO_ASK, OPT_RETRY_ONLY, OPT_SKIP_COMPARISON, OPT_FORCE, OPT_JOBS, OPT_VERIFY_RATE, OPT_MAX_ROWS, OPT_TIMEOUT,
			OPT_QUIET, OPT_HELP},
		.run = run_node_resume,
	},
	{
		.name = "rebuild",
		.summary = "replace a node's data with a copy from another node",
		.description =
		"Rebuilds a node that has fallen too far behind or has diverged, or recreates\n"
		"a lost node on a replacement machine. Run the command on that node's\n"
		"machine. The node keeps its ID, address, configuration files and server\n"
		"start options.\n"
		"\n"
		"The command first lists everything that exists only on this server. Files\n"
		"that do not belong to PostgreSQL are kept. Without a --discard option, it\n"
		"refuses to discard local databases (including their settings and\n"
		"privileges), local and unlogged data, replication slots and origins, roles,\n"
		"tablespaces, or the commits of a node whose history has diverged. A rebuilt\n"
		"node cannot continue its WAL archive, so archiving is turned off unless\n"
		"backups are automatic or --archive-command specifies a new archive.\n"
		"\n"
		"The server is then stopped while the other nodes continue without it. Its\n"
		"data is replaced with a copy of the node given by --from, and it joins the\n"
		"cluster as with \"mtm node add\". If both data directories originate from the\n"
		"same server, only the pages that differ are copied. In that case --max-rate\n"
		"limits the transfer of those pages, but not the reading needed to find them.\n"
		"\n"
		"If the command is interrupted, run it again to resume. Its progress is\n"
		"recorded in DIR.rebuild.\n"
		"\n"
		"NODE is required only if the data directory has been lost. The server that\n"
		"previously had that node ID is turned away if it starts again.",
		.example =
		"mtm node rebuild --dir /srv/node2 \\\n"
		"    --from \"host=10.0.0.1 dbname=mydb user=postgres\"\n"
		"mtm node rebuild 2 --dir /srv/node2 \\\n"
		"    --from \"host=10.0.0.1 dbname=mydb user=postgres\"",
		.arguments = {{"NODE", ARG_NODE, .optional = true, .help = "node ID (default: read from the data directory)"}},
		.options = {OPT_FROM, OPT_DIR, OPT_NODE_HOST, OPT_STANDBY_PORT, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY,
			OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_MAX_RATE, OPT_PGBIN, OPT_TIMEOUT, OPT_ALLOW_ONLINE, OPT_DISCARD_LOCAL_ROWS,
			OPT_DISCARD_LOCAL_DATA, OPT_REPLACE_DIRECTORY, OPT_FORCE, OPT_YES, OPT_QUIET, OPT_HELP},
		.run = run_node_rebuild,
	},
	{
		.name = "upgrade",
		.summary = "upgrade a node to a new major version of PostgreSQL",
		.description =
		"Run this command on the machine of a running node, after \"mtm cluster\n"
		"upgrade begin\". Connect to any online node as a superuser.\n"
		"\n"
		"The command first looks for obstacles and rehearses the upgrade on a copy of\n"
		"the schema. If that fails, it exits with code 6. With --check it stops\n"
		"there, and the cluster's upgrade need not have begun.\n"
		"\n"
		"It then drains the node, converts DIR in place with pg_upgrade --link,\n"
		"collects statistics, and returns when the node is online. If pg_upgrade\n"
		"fails, the old version is started again. WAL archiving is turned off unless\n"
		"backups are automatic or you specify --archive-command.\n"
		"\n"
		"--timeout limits the wait for sessions to end (default: 60). --force\n"
		"combines --ignore-sessions and --allow-downtime.\n"
		"\n"
		"If the command is interrupted, run it again to resume. Do not remove\n"
		"DIR.upgrade, which holds its progress and, at times, the node's data.",
		.example =
		"mtm node upgrade --dir /srv/node2 --pgbin /usr/lib/postgresql/18/bin \\\n"
		"    -d \"host=10.0.0.1 dbname=mydb user=postgres\" --check",
		.options = {OPT_DIR, OPT_NEW_PGBIN, OPT_CHECK, DRAIN_OPTIONS, OPT_ARCHIVE_COMMAND, OPT_UPGRADE_JOBS,
			OPT_DISCONNECT_IDLE, OPT_IGNORE_SESSIONS, OPT_ALLOW_DOWNTIME, OPT_FORCE_IT,
			OPT_YES, OPT_QUIET, OPT_HELP},
		.run = run_node_upgrade,
	},
	{
		.name = "drop",
		.summary = "remove a node from the cluster permanently",
		.description =
		"Removes a node, which then no longer counts toward the majority. A dropped\n"
		"server cannot rejoin and rejects client connections. You cannot drop the\n"
		"node you are connected to, or a node without which the others would have no\n"
		"majority. If only two nodes remain, they need a referee (witness) to\n"
		"tolerate another failure. A standard cluster also keeps an online node if\n"
		"no other can serve one of its failover slots.",
		.example = "mtm node drop 3 -d \"host=10.0.0.1 dbname=mydb user=postgres\"",
		.arguments = {NODE_ARGUMENT},
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_node_drop,
	},
	{.name = NULL}
};
