/*-------------------------------------------------------------------------
 *
 * commands.c
 *		The table of commands and options.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "cluster/run.h"
#include "proxy/run.h"
#include "sandbox/run.h"
#include "status/run.h"

#define NODE_OPTIONAL \
	{"NODE", ARG_NODE, .optional = true, .help = "the node's number or \"referee\"; without it, every server"}
#define SANDBOX_DIR \
	{"DIR", ARG_DIR, .help = "the sandbox's directory"}

const struct option_def mtm_options[OPT_COUNT] = {
	[OPT_DBNAME] = {"dbname", 'd', "CONNINFO",
		.help = "libpq connection string or URI of any node; without it, libpq's environment variables"},
	[OPT_SERVER_HOST] = {"host", 'h', "HOST", .help = "the node's address, as psql has it; \"-h\" at the end prints this help"},
	[OPT_SERVER_PORT] = {"port", 'p', "PORT", .help = "the node's port"},
	[OPT_SERVER_USER] = {"username", 'U', "ROLE", .help = "the role to log in as"},
	[OPT_FORMAT] = {"format", 'f', "FORMAT", .choices = "table json tsv",
		.help = "how to print the data (table)"},
	[OPT_JSON] = {"json", 'j', .help = "the same as --format json"},
	[OPT_TIMEOUT] = {"timeout", 't', "SECONDS", .help = "how long to wait before giving up"},
	[OPT_QUIET] = {"quiet", 'q', .help = "no progress messages"},
	[OPT_NODES] = {"nodes", 'n', "N", .help = "number of nodes, 2 to 16 (3)"},
	[OPT_REFEREE] = {"referee", 0,
		.help = "two nodes and a referee; it gets the port after the last node's"},
	[OPT_REFEREE_AT] = {"referee", 0, "CONNINFO",
		.help = "a superuser's connection string for a third server, which votes and has no data; for two nodes"},
	[OPT_NODES_ROLE] = {"role", 0, "NAME", .help = "the superuser as whom the nodes log in to each other (mtmuser)"},
	[OPT_PASSWORD_FILE] = {"password-file", 0, "FILE", .help = "its password is the first line of this file (a new one is made)"},
	[OPT_NODES_FROM] = {"nodes-from", 0, "CIDR",
		.help = "where nodes that are added later will connect from, for pg_hba.conf (10.0.0.0/24)"},
	[OPT_CLUSTER_MODE] = {"mode", 0, "MODE", .choices = "synchronous eventual",
		.help = "how the nodes agree: before a commit (synchronous), or later (eventual)"},
	[OPT_PORT] = {"port", 'p', "PORT", .help = "port of node 1; node N gets PORT + N - 1 (7541)"},
	[OPT_HTTP_PORT] = {"http-port", 0, "PORT",
		.help = "node N gets an HTTP endpoint on PORT + N - 1 (none)"},
	[OPT_DATABASE] = {"database", 0, "NAME", .help = "name of the replicated database (mydb)"},
	[OPT_PGBIN] = {"pgbin", 0, "DIRECTORY",
		.help = "where PostgreSQL's programs are ($PGBIN, else what pg_config says)"},
	[OPT_SET] = {"set", 0, "NAME=VALUE", .repeatable = true,
		.help = "a setting for postgresql.conf of every node; can be repeated"},
	[OPT_KEEP] = {"keep", 0, .help = "if the creation fails, leave the files for inspection"},
	[OPT_WAIT] = {"wait", 0, .help = "wait until the nodes are online in the cluster, too"},
	[OPT_WAIT_ALL] = {"wait", 0, .help = "wait until every node is online, for up to --timeout (60)"},
	[OPT_WATCH] = {"watch", 0, "[SECONDS]", .otherwise = "2",
		.help = "repeat it, in place on a terminal, every 2 seconds or as many as are given"},
	[OPT_MODE] = {"mode", 0, "MODE", .choices = "smart fast immediate",
		.help = "shutdown mode, as for pg_ctl (fast)"},
	[OPT_SIGNAL] = {"signal", 's', "SIGNAL", .choices = "KILL STOP CONT",
		.help = "the signal: KILL, STOP or CONT (KILL)"},
	[OPT_SANDBOX] = {"sandbox", 0, "DIR",
		.help = "the cluster, and the proxies, of this sandbox"},
	[OPT_PROXY] = {"proxy", 0, .help = "HAProxy and PgBouncer in front of the nodes"},
	[OPT_FROM_NODE] = {"from", 0, "NODE", .help = "the node that is to be free for work"},
	[OPT_TO] = {"to", 0, "NODE", .help = "the node that is to be the writer then (any other)"},
	[OPT_HAPROXY] = {"haproxy", 0, "SOCKET", .repeatable = true,
		.help = "admin socket of an HAProxy; can be repeated"},
	[OPT_PGBOUNCER] = {"pgbouncer", 0, "CONNINFO", .repeatable = true,
		.help = "connection string of a PgBouncer's console; can be repeated"},
	[OPT_CHECK_MS] = {"check-interval", 0, "MS",
		.help = "without --haproxy: milliseconds in which the proxies notice that a node drains (2000)"},
	[OPT_FORCE_IT] = {"force", 0, .help = "do it although a safety check refuses; end sessions that hold it up"},
	[OPT_DRY_RUN] = {"dry-run", 0, .help = "print the steps, do nothing"},
	[OPT_YES] = {"yes", 'y', .help = "do it without a question"},
	[OPT_WRITE] = {"write", 'w', "FILE", .help = "write it to this file, after the program's own check"},
	[OPT_DIFF] = {"diff", 0, "FILE", .help = "compare it with this file; exit code 8 when they differ"},
	[OPT_PROXY_LISTEN] = {"listen", 0, "ADDRESS", .help = "the address that clients connect to (*)"},
	[OPT_FRONT_PORT] = {"haproxy-port", 0, "PORT",
		.help = "HAProxy's port for any node; the writer's is PORT + 1, the readers' PORT + 2 (5433)"},
	[OPT_ADMIN_SOCKET] = {"admin-socket", 0, "PATH", .help = "HAProxy's admin socket (/run/haproxy/admin.sock)"},
	[OPT_PEER] = {"peer", 0, "NAME=ADDRESS:PORT", .repeatable = true,
		.help = "an HAProxy that shares the writer's pin, its host name first; can be repeated"},
	[OPT_NO_ENDPOINT] = {"no-endpoint", 0, .help = "check PostgreSQL only, for nodes without a health endpoint"},
	[OPT_CHECK_USER] = {"check-user", 0, "ROLE", .help = "with --no-endpoint: the role that the check names (mtm_check)"},
	[OPT_PORT_PGBOUNCER] = {"port", 'p', "PORT", .help = "PgBouncer's port (6432)"},
	[OPT_HAPROXY_HOST] = {"haproxy-host", 0, "HOST", .help = "where PgBouncer finds HAProxy (127.0.0.1)"},
	[OPT_AUTH_FILE] = {"auth-file", 0, "PATH", .help = "users and their SCRAM secrets (/etc/pgbouncer/userlist.txt)"},
	[OPT_ADMIN_USERS] = {"admin-users", 0, "USERS", .help = "who may use PgBouncer's console (pgbouncer)"},
	[OPT_POOL_MODE] = {"pool-mode", 0, "MODE", .choices = "transaction session",
		.help = "when a client's connection goes back to the pool (transaction)"},
	[OPT_URI_FORMAT] = {"format", 'f', "FORMAT", .choices = "libpq jdbc go", .help = "whose syntax (libpq)"},
	[OPT_USER] = {"user", 'U', "ROLE", .help = "the role in the connection string (the one that mtm logs in as)"},
	[OPT_MAN] = {"man", 0, .help = "print a manual page's source"},
	[OPT_MARKDOWN] = {"markdown", 0, .help = "print the reference of all commands as Markdown"},
	[OPT_LIST] = {"list", 0, .help = "print the names of all commands, one a line"},
	[OPT_DAYS] = {"days", 0, "N", .help = "how long the certificate is valid (365; an authority 3650)"},
	[OPT_CA_NAME] = {"name", 0, "NAME", .help = "the authority's common name (multimaster-ca)"},
	[OPT_HOST] = {"host", 0, "HOST", .repeatable = true,
		.help = "a host name or address by which clients reach the server; can be repeated (NAME)"},
	[OPT_INSTALL] = {"install", 0, "DATADIR",
		.help = "copy the pair and ca.crt into this data directory, and have its server read them"},
	[OPT_FROM] = {"from", 0, "NODE",
		.help = "the primary: a libpq connection string or URI of a superuser there, or the number of a cluster's node"},
	[OPT_DIR] = {"dir", 0, "DIR", .help = "data directory of the standby"},
	[OPT_TLS] = {"tls", 0, .help = "replicate over TLS only, and verify the primary's certificate and host name"},
	[OPT_CA] = {"ca", 0, "FILE", .help = "certificate of the authority that signed the primary's (sslrootcert of --from)"},
	[OPT_CERT] = {"cert", 0, "FILE", .help = "the standby's own server certificate"},
	[OPT_KEY] = {"key", 0, "FILE", .help = "the key that belongs to --cert"},
	[OPT_ARCHIVE_COMMAND] = {"archive-command", 0, "COMMAND",
		.help = "archive_command of this server, for an archive of its own (it does not archive)"},
	[OPT_WAL_ARCHIVE] = {"wal-archive", 0, "DIR",
		.help = "where the primary archives its WAL, and the standby finds it: one directory, on both machines"},
	[OPT_SLOT] = {"slot", 0, .help = "a replication slot, so that the primary keeps what the standby lacks, within a limit"},
	[OPT_SYNC] = {"sync", 0, .help = "commits on the primary wait for this standby"},
	[OPT_STANDBY_NAME] = {"name", 0, "NAME",
		.help = "name of the standby's role, slot and connection (\"standby_\" and DIR's last part)"},
	[OPT_STANDBY_PORT] = {"port", 'p', "PORT", .help = "port of the standby (the primary's)"},
	[OPT_LISTEN] = {"listen", 0, "ADDRESSES", .help = "listen_addresses of the standby (the primary's)"},
	[OPT_ADDRESS] = {"address", 0, "CIDR",
		.help = "where the standby connects from, for pg_hba.conf (the address of this command's own connection)"},
	[OPT_NODE_HOST] = {"host", 0, "HOST", .help = "name or address of this machine, as the other nodes reach it"},
	[OPT_FORCE] = {"force", 0, .help = "do it although a safety check says no"},
	[OPT_HELP] = {"help", 'h', .help = "print this help"},
};

static const struct command sandbox_commands[] = {
	{
		.name = "create",
		.summary = "make a cluster on this machine and start it",
		.description =
		"Makes DIR with one PostgreSQL server per node, starts the servers, creates\n"
		"the database and the extension multimaster, joins the nodes into one\n"
		"cluster, and returns when every node is online. A failed creation removes\n"
		"what it made.\n"
		"\n"
		"The servers listen on 127.0.0.1 and on Unix sockets in DIR, and trust both:\n"
		"any user of this machine can log in as the superuser postgres. A sandbox is\n"
		"for trying out and for tests, not for data that matters on a shared machine.\n"
		"\n"
		"With --proxy it also has HAProxy and PgBouncer, as \"mtm proxy config\" sets\n"
		"them up, on ports behind those of the nodes: the nodes' health endpoints,\n"
		"HAProxy's three front ends, PgBouncer.\n"
		"\n"
		"Run as root, the servers run as the user postgres, who needs access to DIR's\n"
		"parent directory. DIR must not exist, or must be empty.",
		.example =
		"mtm sandbox create /tmp/demo\n"
		"mtm sandbox create /tmp/two --referee\n"
		"mtm sandbox create /tmp/apart --nodes 2 --mode eventual\n"
		"mtm sandbox create /tmp/five --nodes 5 --port 7600 --set work_mem=16MB\n"
		"mtm sandbox create /tmp/watched --http-port 8200\n"
		"mtm sandbox create /tmp/demo --proxy",
		.arguments = {{"DIR", ARG_DIR, .help = "the directory to make"}},
		.options = {OPT_NODES, OPT_REFEREE, OPT_CLUSTER_MODE, OPT_PORT, OPT_HTTP_PORT, OPT_DATABASE, OPT_SET, OPT_PGBIN, OPT_PROXY, OPT_TIMEOUT, OPT_KEEP, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_create,
	},
	{
		.name = "start",
		.summary = "start the servers of a sandbox",
		.description =
		"Starts one server or all that do not run, and returns when they accept\n"
		"connections. With --wait it returns when they are online in the cluster,\n"
		"which needs a majority of the nodes.",
		.example = "mtm sandbox start /tmp/demo 2 --wait",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_WAIT, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_start,
	},
	{
		.name = "stop",
		.summary = "stop the servers of a sandbox",
		.description =
		"Shuts one server or all down in order and waits until they are gone. A\n"
		"paused server is continued first.",
		.example = "mtm sandbox stop /tmp/demo 2",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_MODE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_stop,
	},
	{
		.name = "kill",
		.summary = "kill, pause or continue one server, as a failure would",
		.description =
		"Sends a signal to every process of one server: the postmaster and all its\n"
		"children. KILL is a crash (kill -9), STOP a machine that hangs, CONT ends\n"
		"the hang. After KILL it returns when no process is left.",
		.example =
		"mtm sandbox kill /tmp/demo 3\n"
		"mtm sandbox kill /tmp/demo 2 --signal STOP",
		.arguments = {SANDBOX_DIR, {"NODE", ARG_NODE, .help = "the node's number or \"referee\""}},
		.options = {OPT_SIGNAL, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_kill,
	},
	{
		.name = "status",
		.summary = "tell how a sandbox is doing",
		.description =
		"Asks every node and prints a sentence, then one line per node. The exit code\n"
		"tells the same: 0 all online, 4 some node is not, 5 no majority.",
		.example =
		"mtm sandbox status /tmp/demo\n"
		"mtm sandbox status /tmp/demo --json",
		.arguments = {SANDBOX_DIR},
		.options = {OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_sandbox_status,
	},
	{
		.name = "uri",
		.summary = "print connection strings",
		.description =
		"Prints one libpq connection string a line, for one node or for all. Any user\n"
		"of this machine can use them. With --proxy: through PgBouncer and HAProxy to\n"
		"any node, to the one writer, to any node that may be read.",
		.example = "psql \"$(mtm sandbox uri /tmp/demo 1)\"",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_PROXY, OPT_HELP},
		.run = run_sandbox_uri,
	},
	{
		.name = "destroy",
		.summary = "stop the servers of a sandbox and remove its files",
		.description =
		"Kills every server of the sandbox and removes DIR with all in it. Only a\n"
		"directory that \"mtm sandbox create\" made is taken: it has a file\n"
		"sandbox.conf.",
		.example = "mtm sandbox destroy /tmp/demo",
		.arguments = {SANDBOX_DIR},
		.options = {OPT_QUIET, OPT_HELP},
		.run = run_sandbox_destroy,
	},
	{.name = NULL}
};

static const struct command proxy_config_commands[] = {
	{
		.name = "haproxy",
		.summary = "print a haproxy.cfg for the cluster",
		.description =
		"Three front ends: any node, one writer at a time, any node that may be read.\n"
		"HAProxy asks the nodes' health endpoints (multimaster.http_port): 200 take\n"
		"traffic, 404 draining, 503 out. With --no-endpoint it asks PostgreSQL only\n"
		"whether it lets clients in, and pins the writer by a stick table that --peer\n"
		"shares between several HAProxys.\n"
		"\n"
		"A file that mtm did not make is replaced only with --force, unless it is the\n"
		"Debian package's own and unchanged. It stays beside the new one.",
		.example =
		"mtm proxy config haproxy -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --write /etc/haproxy/haproxy.cfg\n"
		"mtm proxy config haproxy -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --diff /etc/haproxy/haproxy.cfg",
		.options = {NODE_TO_ASK, OPT_WRITE, OPT_DIFF, OPT_FORCE_IT, OPT_PROXY_LISTEN, OPT_FRONT_PORT,
		OPT_ADMIN_SOCKET, OPT_NO_ENDPOINT, OPT_CHECK_USER, OPT_PEER, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_proxy_config_haproxy,
	},
	{
		.name = "pgbouncer",
		.summary = "print a pgbouncer.ini for the cluster",
		.description =
		"Three databases that go through HAProxy's three front ends: NAME to any node,\n"
		"NAME_writer to the one writer, NAME_readers to any node that may be read.\n"
		"Passwords are not part of the file: --auth-file names the file with them.",
		.example =
		"mtm proxy config pgbouncer -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --write /etc/pgbouncer/pgbouncer.ini",
		.options = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_USER, OPT_SANDBOX, OPT_WRITE, OPT_DIFF, OPT_FORCE_IT, OPT_PROXY_LISTEN, OPT_PORT_PGBOUNCER,
		OPT_HAPROXY_HOST, OPT_FRONT_PORT, OPT_AUTH_FILE, OPT_ADMIN_USERS, OPT_POOL_MODE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_proxy_config_pgbouncer,
	},
	{.name = NULL}
};

static const struct command proxy_commands[] = {
	{
		.name = "config",
		.summary = "configuration files for HAProxy and PgBouncer",
		.description = "Made from the cluster's own list of nodes.",
		.options = {OPT_HELP},
		.sub = proxy_config_commands,
	},
	{
		.name = "check",
		.summary = "walk the way of a client, hop by hop, and say what is wrong",
		.description =
		"Asks every node, its health endpoint, every HAProxy that was named about each\n"
		"of its servers, every PgBouncer about its databases, HAProxy's front ends as\n"
		"PgBouncer uses them, and at last logs in as a client of PgBouncer. Prints one\n"
		"line per hop. Exit code 4 when a hop is wrong.",
		.example =
		"mtm proxy check -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm proxy check --sandbox /tmp/demo",
		.options = {NODE_TO_ASK, OPT_HAPROXY, OPT_PGBOUNCER, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_proxy_check,
	},
	{.name = NULL}
};

static const struct command top_commands[] = {
	{
		.name = "help",
		.summary = "explain a command",
		.description =
		"Prints the help of a command, or the list of commands. \"mtm help exit-codes\"\n"
		"prints the table of exit codes.",
		.example =
		"mtm help sandbox create\n"
		"mtm help exit-codes\n"
		"mtm help --man sandbox create | man -l -",
		.arguments = {{"COMMAND", ARG_COMMAND, .optional = true, .many = true,
		.help = "the command's words, or exit-codes"}},
		.options = {OPT_MAN, OPT_MARKDOWN, OPT_LIST, OPT_HELP},
		.run = run_help,
	},
	{
		.name = "status",
		.summary = "tell how a cluster is doing, as one node sees it",
		.description =
		"Connects to one node, which need not be online, and prints a sentence, one\n"
		"line per node, then each problem with the command that mends it. The exit\n"
		"code is 0 when all are online, 4 when some node is not, 5 when the node has\n"
		"no majority. With --wait it waits until all are, as before the next node is\n"
		"restarted.",
		.example =
		"mtm status -d \"host=10.0.0.1 dbname=mydb user=mtmuser\"\n"
		"mtm status -h 10.0.0.1 -U mtmuser -d mydb --wait --timeout 600\n"
		"mtm status -d postgresql://mtmuser@10.0.0.1/mydb --json",
		.options = {NODE_TO_ASK, OPT_WAIT_ALL, OPT_WATCH, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_status,
	},
	{
		.name = "nodes",
		.summary = "list the nodes of a cluster, as one node sees them",
		.description = "Prints what mtm.nodes() of one node returns. Passwords are not shown.",
		.example = "mtm nodes -d \"host=10.0.0.1 dbname=mydb user=mtmuser\" --format tsv",
		.options = {NODE_TO_ASK, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_nodes,
	},
	{
		.name = "cluster",
		.summary = "what concerns the whole cluster",
		.description = "Commands about the cluster as a whole.",
		.options = {OPT_HELP},
		.sub = cluster_commands,
	},
	{
		.name = "node",
		.summary = "take a node out of service, and bring it back",
		.description = "Commands about one node of a cluster.",
		.options = {OPT_HELP},
		.sub = node_commands,
	},
	{
		.name = "switchover",
		.summary = "free a node for work without an error for any client",
		.description =
		"Moves the node's clients to the other nodes (\"mtm node drain\"), then takes it\n"
		"out of service (\"mtm node maintenance\"). \"mtm node undrain\" brings it back.\n"
		"Name every HAProxy and PgBouncer in front of the cluster: behind one that is\n"
		"not named, clients are cut off at the end.\n"
		"\n"
		"In transaction pooling no client notices. In session pooling a client's\n"
		"connection is ended after its present transaction (server_fast_close = 1): its\n"
		"next statement fails, and it has to connect again. Sessions that are left at\n"
		"the timeout are printed; the node stays draining, and the exit code is 7.",
		.example =
		"mtm switchover --from 1 --to 2 -d \"host=10.0.0.1,10.0.0.2 dbname=mydb\" \\\n"
		"    --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm switchover --from 1 --sandbox /tmp/demo --dry-run",
		.options = {OPT_FROM_NODE, OPT_TO, DRAIN_OPTIONS, OPT_FORCE_IT, OPT_DRY_RUN, OPT_QUIET, OPT_HELP},
		.run = run_switchover,
	},
	{
		.name = "proxy",
		.summary = "HAProxy and PgBouncer in front of the cluster",
		.description = "Commands about the proxies.",
		.options = {OPT_HELP},
		.sub = proxy_commands,
	},
	{
		.name = "sandbox",
		.summary = "a whole cluster on this machine, for trying out and for tests",
		.description =
		"A sandbox is a directory with several PostgreSQL servers that form one\n"
		"cluster. It needs no configuration and no privileges, and goes away with\n"
		"\"mtm sandbox destroy\".",
		.options = {OPT_HELP},
		.sub = sandbox_commands,
	},
	{
		.name = "standby",
		.summary = "physical standbys of a cluster's node or of a plain primary",
		.description =
		"A standby is a copy of one server, kept up to date from its WAL: for reads,\n"
		"for another site, or to go on from when the server is lost. A standby of a\n"
		"cluster's node is no member of the cluster, neither before nor after it is\n"
		"promoted.\n"
		"\n"
		"What a command has to know later is kept in DIR.mtm beside the data\n"
		"directory: standby.conf, the password file, the authority's certificate and\n"
		"the server's log. Run as root, the servers run as the user postgres.",
		.options = {OPT_HELP},
		.sub = standby_commands,
	},
	{
		.name = "cert",
		.summary = "certificates for TLS between servers and clients",
		.description =
		"Makes an authority of your own and one certificate per server, with the\n"
		"program openssl. Keys are written with mode 0600 and belong to the owner of\n"
		"the directory they are in.",
		.options = {OPT_HELP},
		.sub = cert_commands,
	},
	{
		.name = "completion",
		.summary = "print a completion script for the shell",
		.description = "Prints a script that lets the shell complete the commands and options of mtm.",
		.example =
		"mtm completion bash > /etc/bash_completion.d/mtm\n"
		"source <(mtm completion bash)",
		.arguments = {{"SHELL", ARG_SHELL, .help = "bash or zsh"}},
		.options = {OPT_HELP},
		.run = run_completion,
	},
	{.name = NULL}
};

const struct command mtm_command = {
	.name = "mtm",
	.summary = "set up, watch and operate a multimaster cluster",
	.description =
	"Data goes to stdout, messages go to stderr. \"mtm help exit-codes\" lists the\n"
	"exit codes. \"mtm --version\" prints the version.",
	.options = {OPT_HELP},
	.sub = top_commands,
};
