/*-------------------------------------------------------------------------
 *
 * commands_node.c
 *		The table of commands, continued: mtm node.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "cluster/run.h"
#include "proxy/run.h"
#include "standby/run.h"

#define NODE_ARGUMENT \
	{"NODE", ARG_NODE, .help = "the node's number"}

const struct command node_commands[] = {
	{
		.name = "drain",
		.summary = "move a node's clients to the other nodes",
		.description =
		"Marks the node as draining: its health endpoint answers 404, HAProxy gives it\n"
		"no new connections. If it leads, another node takes over. Then every PgBouncer\n"
		"makes its connections anew (RECONNECT, WAIT_CLOSE), each after its present\n"
		"transaction. Returns when the node has no sessions; no transaction is broken\n"
		"off. The node goes on to replicate. An HAProxy that does not ask the endpoint\n"
		"is drained over its admin socket.\n"
		"\n"
		"When sessions are left at the timeout, they are printed, the node stays\n"
		"draining, and the exit code is 7.",
		.example =
		"mtm node drain 2 -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm node drain 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_FORCE_IT, OPT_QUIET, OPT_HELP},
		.run = run_node_drain,
	},
	{
		.name = "undrain",
		.summary = "bring a node back into service",
		.description =
		"Marks the node as active, and returns when every HAProxy that was named has\n"
		"it again.",
		.example = "mtm node undrain 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_QUIET, OPT_HELP},
		.run = run_node_undrain,
	},
	{
		.name = "maintenance",
		.summary = "take a drained node out of service",
		.description =
		"Marks the node as out of service: its health endpoint answers 503, and HAProxy\n"
		"ends what sessions it still has. That outlasts a restart of the server, until\n"
		"\"mtm node undrain\". A node in active service is refused without --force, and\n"
		"so is one without which the cluster would have no majority.",
		.example = "mtm node maintenance 2 --sandbox /tmp/demo",
		.arguments = {NODE_ARGUMENT},
		.options = {DRAIN_OPTIONS, OPT_FORCE_IT, OPT_QUIET, OPT_HELP},
		.run = run_node_maintenance,
	},
	{
		.name = "add",
		.summary = "make a new node on this machine, while the cluster works",
		.description =
		"Copies a node with pg_basebackup, as \"mtm standby create\" does, lets the copy\n"
		"follow it until it has caught up, makes it a member of the cluster, and\n"
		"returns when it is online. Nobody stops writing. Role, slot and lines in\n"
		"pg_hba.conf that the copy needs are gone then.\n"
		"\n"
		"The other nodes log in on the new one as they do on the one that is copied:\n"
		"that one's pg_hba.conf must let in all nodes, itself and the new one\n"
		"included. Until the copy is a member, a failure removes what was made. From\n"
		"then on it is left, and the same command goes on where it ended.\n"
		"\n"
		"The new node does not inherit its source's WAL archive: archiving is off\n"
		"unless --archive-command is given. Other databases are copied once, and are\n"
		"not replicated.\n"
		"\n"
		"In the place of a lost or damaged node, use \"mtm node rebuild\".",
		.example =
		"mtm node add --from \"host=10.0.0.1 dbname=mydb user=mtmuser\" \\\n"
		"    --dir /srv/node4 --host 10.0.0.4\n"
		"mtm node add --from 2 -d \"host=10.0.0.1 dbname=mydb user=mtmuser\" \\\n"
		"    --dir /srv/node4 --host 10.0.0.4 --tls --ca ca.crt",
		.options = {OPT_FROM, OPT_DIR, OPT_NODE_HOST, OPT_STANDBY_PORT, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY,
			OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_PGBIN, OPT_TIMEOUT, OPT_KEEP, OPT_QUIET, OPT_HELP},
		.run = run_node_add,
	},
	{
		.name = "rebuild",
		.summary = "give a node a new copy of the data, on its machine",
		.description =
		"For a node that needs a rebuild or finds a difference, and for the machine\n"
		"that takes the place of a lost one. It keeps its number, its address, its\n"
		"files of settings and the options that its server was started with.\n"
		"\n"
		"First it lists what exists only on this server. Files that are not\n"
		"PostgreSQL's own are kept. Other databases with their settings and privileges,\n"
		"local and unlogged data, replication slots and origins, roles, tablespaces and\n"
		"the commits of a node whose history has diverged would be lost, which is\n"
		"refused without --force. A rebuilt node cannot continue its WAL archive:\n"
		"archiving is turned off unless --archive-command names a new one.\n"
		"\n"
		"The server is stopped, the other nodes go on without it, its data becomes a\n"
		"copy of the node that --from names, and joins, as with \"mtm node add\". Of a\n"
		"directory that was a copy of a node before, only what differs is copied. After\n"
		"an interruption the same command goes on where it ended: DIR.rebuild has what\n"
		"it needs for that.\n"
		"\n"
		"NODE is needed only where the data directory is lost, too. The server that had\n"
		"the number before must never be started again then.",
		.example =
		"mtm node rebuild --dir /srv/node2 \\\n"
		"    --from \"host=10.0.0.1 dbname=mydb user=mtmuser\"\n"
		"mtm node rebuild 2 --dir /srv/node2 \\\n"
		"    --from \"host=10.0.0.1 dbname=mydb user=mtmuser\"",
		.arguments = {{"NODE", ARG_NODE, .optional = true, .help = "the node's number (what its data directory says)"}},
		.options = {OPT_FROM, OPT_DIR, OPT_NODE_HOST, OPT_STANDBY_PORT, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY,
			OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_PGBIN, OPT_TIMEOUT, OPT_FORCE, OPT_YES, OPT_QUIET, OPT_HELP},
		.run = run_node_rebuild,
	},
	{
		.name = "drop",
		.summary = "take a lost or unwanted node out of the cluster",
		.description =
		"The others count their majority without it from then on. It does not come\n"
		"back: a server that was dropped refuses its clients. Refused for the node\n"
		"that is asked, and when the others would have no majority. Of three nodes two\n"
		"are left, which need a referee to outlive one more failure.",
		.example = "mtm node drop 3 -d \"host=10.0.0.1 dbname=mydb user=mtmuser\"",
		.arguments = {NODE_ARGUMENT},
		.options = {NODE_TO_ASK, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_node_drop,
	},
	{.name = NULL}
};
