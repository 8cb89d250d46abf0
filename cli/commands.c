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
	{"NODE", ARG_NODE, .optional = true, .help = "node ID or \"referee\" (default: all servers)"}
#define SANDBOX_DIR \
	{"DIR", ARG_DIR, .help = "the sandbox directory"}

const struct option_def mtm_options[OPT_COUNT] = {
	[OPT_DBNAME] = {"dbname", 'd', "CONNINFO",
		.help = "libpq connection string or URI of any node (default: libpq's environment variables)"},
	[OPT_SERVER_HOST] = {"host", 'h', "HOST",
		.help = "host name or address of the node, as in psql; \"-h\" without a value prints this help"},
	[OPT_SERVER_PORT] = {"port", 'p', "PORT", .help = "port of the node"},
	[OPT_SERVER_USER] = {"username", 'U', "ROLE", .help = "role to connect as"},
	[OPT_FORMAT] = {"format", 'f', "FORMAT", .choices = "table json tsv",
		.help = "output format: table, json or tsv (default: table)"},
	[OPT_JSON] = {"json", 'j', .help = "same as --format json"},
	[OPT_TIMEOUT] = {"timeout", 't', "SECONDS", .help = "maximum time to wait"},
	[OPT_QUIET] = {"quiet", 'q', .help = "do not print progress messages"},
	[OPT_NODES] = {"nodes", 'n', "N", .help = "number of nodes, from 2 to 16 (default: 3)"},
	[OPT_REFEREE] = {"referee", 0,
		.help = "create two nodes and a referee (witness), which uses the port after the last node's"},
	[OPT_REFEREE_AT] = {"referee", 0, "CONNINFO",
		.help = "superuser connection string of a referee (witness) for a two-node cluster; it votes but holds no data"},
	[OPT_NODES_ROLE] = {"role", 0, "NAME",
		.help = "superuser role that the nodes use to connect to each other (default: mtmuser)"},
	[OPT_PASSWORD_FILE] = {"password-file", 0, "FILE",
		.help = "read the password of the nodes' role from the first line of this file, or of the standard input with - (default: generate one)"},
	[OPT_NODES_FROM] = {"nodes-from", 0, "CIDR",
		.help = "network to allow in pg_hba.conf for nodes added later, for example 10.0.0.0/24"},
	[OPT_CLUSTER_MODE] = {"mode", 0, "MODE", .choices = "synchronous asynchronous eventual",
		.help = "replication mode: synchronous, or asynchronous, which is also called eventual (default: synchronous)"},
	[OPT_STANDARD] = {"standard", 0,
		.help = "create a standard cluster (recommended): strict-leased consistency, all databases, the HTTP endpoint, and failover slots if wal_level is logical"},
	[OPT_KEEP_LOCAL] = {"keep-local", 0, .help = "proceed although some existing databases cannot be replicated"},
	[OPT_CONSISTENCY] = {"consistency", 0, "LEVEL", .choices = "strict strict-leased relaxed",
		.help = "strict makes locks, SERIALIZABLE and reads work across nodes as on one server; strict-leased adds read leases (default: relaxed)"},
	[OPT_ALL_DATABASES] = {"all-databases", 0,
		.help = "replicate every database of the servers, including those created later"},
	[OPT_PORT] = {"port", 'p', "PORT", .help = "port of node 1; node N uses PORT + N - 1 (default: 7541)"},
	[OPT_HTTP_PORT] = {"http-port", 0, "PORT",
		.help = "enable the HTTP endpoint; node N uses PORT + N - 1 (default: disabled)"},
	[OPT_DATABASE] = {"database", 0, "NAME", .help = "name of the cluster's home database (default: mydb)"},
	[OPT_PGBIN] = {"pgbin", 0, "DIRECTORY",
		.help = "directory of the PostgreSQL programs (default: $PGBIN, or else pg_config --bindir)"},
	[OPT_SET] = {"set", 0, "NAME=VALUE", .repeatable = true,
		.help = "add a setting to postgresql.conf on every node; can be repeated"},
	[OPT_KEEP] = {"keep", 0, .help = "keep the files for inspection if the command fails"},
	[OPT_WAIT] = {"wait", 0, .help = "also wait until the nodes are online in the cluster"},
	[OPT_WAIT_ALL] = {"wait", 0,
		.help = "wait until every node is online, for up to --timeout seconds (default: 60)"},
	[OPT_WATCH] = {"watch", 0, "[SECONDS]", .otherwise = "2",
		.help = "refresh the output at this interval (default: 2)"},
	[OPT_MODE] = {"mode", 0, "MODE", .choices = "smart fast immediate",
		.help = "shutdown mode, as in pg_ctl: smart, fast or immediate (default: fast)"},
	[OPT_SIGNAL] = {"signal", 's', "SIGNAL", .choices = "KILL STOP CONT",
		.help = "signal to send: KILL, STOP or CONT (default: KILL)"},
	[OPT_SANDBOX] = {"sandbox", 0, "DIR", .help = "use the cluster and proxies of this sandbox"},
	[OPT_PROXY] = {"proxy", 0, .help = "use HAProxy and PgBouncer in front of the nodes"},
	[OPT_FROM_NODE] = {"from", 0, "NODE", .help = "ID of the node to take out of service"},
	[OPT_TO] = {"to", 0, "NODE",
		.help = "ID of the node that becomes the writer (default: any other node)"},
	[OPT_HAPROXY] = {"haproxy", 0, "SOCKET", .repeatable = true,
		.help = "HAProxy admin socket; can be repeated"},
	[OPT_PGBOUNCER] = {"pgbouncer", 0, "CONNINFO", .repeatable = true,
		.help = "connection string of a PgBouncer admin console; can be repeated"},
	[OPT_CHECK_MS] = {"check-interval", 0, "MS",
		.help = "without --haproxy, milliseconds to wait for the proxies to notice that a node is draining (default: 2000)"},
	[OPT_FORCE_IT] = {"force", 0,
		.help = "override safety checks; when draining a node, continue even if sessions remain at the timeout"},
	[OPT_DISCONNECT_IDLE] = {"disconnect-idle", 0, .help = "disconnect the node's clients when they are between transactions"},
	[OPT_IGNORE_SESSIONS] = {"ignore-sessions", 0, .help = "continue even if the node still has sessions"},
	[OPT_ALLOW_DOWNTIME] = {"allow-downtime", 0, .help = "continue even if the other nodes cannot take over"},
	[OPT_PENDING] = {"pending", 0, .help = "restart only the nodes whose changed settings need it"},
	[OPT_RESTART_COMMAND] = {"restart-command", 0, "COMMAND", .help = "restart a node with this shell command; %h is its host, %p its port, %n its ID"},
	[OPT_ALLOW_ONLINE] = {"allow-online", 0, .help = "continue even if the server is serving clients"},
	[OPT_REPLACE_DIRECTORY] = {"replace-directory", 0, .help = "replace the directory even if it seems to belong to another server"},
	[OPT_DISCARD_LOCAL_ROWS] = {"discard-local-rows", 0, .help = "discard the contents of local and unlogged tables and sequences"},
	[OPT_DISCARD_LOCAL_DATA] = {"discard-local-data", 0, .help = "discard everything that exists only on this server"},
	[OPT_ALLOW_PROMOTED] = {"allow-promoted", 0, .help = "remove the server even if it has been promoted"},
	[OPT_IGNORE_PRIMARY] = {"ignore-primary", 0, .help = "continue whether or not the primary is reachable"},
	[OPT_NEW_CLUSTER] = {"new-cluster", 0, .help = "make the server the first node of a cluster like its former one"},
	[OPT_OVERWRITE] = {"overwrite", 0, .help = "replace a file that mtm did not generate, or that has been edited"},
	[OPT_DRY_RUN] = {"dry-run", 0, .help = "show what would be done, without changing anything"},
	[OPT_IF_NOT_EXISTS] = {"if-not-exists", 0, .help = "succeed without a change if an earlier run has already created it"},
	[OPT_YES] = {"yes", 'y', .help = "do not ask for confirmation"},
	[OPT_WRITE] = {"write", 'w', "FILE", .help = "validate the configuration and write it to this file"},
	[OPT_DIFF] = {"diff", 0, "FILE",
		.help = "compare the configuration with this file; the exit code is 8 if they differ"},
	[OPT_PROXY_LISTEN] = {"listen", 0, "ADDRESS", .help = "address to listen on for clients (default: *)"},
	[OPT_FRONT_PORT] = {"haproxy-port", 0, "PORT",
		.help = "HAProxy port for any node; PORT + 1 is for the writer and PORT + 2 for readers (default: 5433)"},
	[OPT_ADMIN_SOCKET] = {"admin-socket", 0, "PATH",
		.help = "HAProxy admin socket (default: /run/haproxy/admin.sock)"},
	[OPT_PEER] = {"peer", 0, "NAME=ADDRESS:PORT", .repeatable = true,
		.help = "HAProxy instance that shares the choice of nodes, where NAME is its host name; can be repeated"},
	[OPT_BALANCE] = {"balance", 0, "UNIT", .choices = "client connection",
		.help = "what HAProxy assigns to a node: each client address, or each connection (default for a new file: client)"},
	[OPT_CANCEL_SCRIPT] = {"cancel-script", 0, "FILE",
		.help = "send cancel requests to all nodes, using a Lua script that is written to this file (default in a standard cluster: mtm-cancel.lua next to the configuration file)"},
	[OPT_NO_ENDPOINT] = {"no-endpoint", 0,
		.help = "check PostgreSQL directly, for nodes without an HTTP health endpoint"},
	[OPT_CHECK_USER] = {"check-user", 0, "ROLE",
		.help = "role name used by the health check with --no-endpoint (default: mtm_check)"},
	[OPT_PORT_PGBOUNCER] = {"port", 'p', "PORT", .help = "PgBouncer port (default: 6432)"},
	[OPT_HAPROXY_HOST] = {"haproxy-host", 0, "HOST",
		.help = "address at which PgBouncer reaches HAProxy (default: 127.0.0.1)"},
	[OPT_AUTH] = {"auth", 0, "METHOD", .choices = "password trust",
		.help = "password admits only you; trust admits every user of this machine (default: $MTM_SANDBOX_AUTH, or password)"},
	[OPT_AUTH_FILE] = {"auth-file", 0, "PATH",
		.help = "file of user names and SCRAM secrets (default: /etc/pgbouncer/userlist.txt)"},
	[OPT_ADMIN_USERS] = {"admin-users", 0, "USERS",
		.help = "users allowed on the PgBouncer admin console (default: pgbouncer)"},
	[OPT_POOL_MODE] = {"pool-mode", 0, "MODE", .choices = "transaction session",
		.help = "pooling mode: transaction or session (default for a new file: session in a standard cluster, else transaction)"},
	[OPT_POOL_SIZE] = {"pool-size", 0, "N",
		.help = "server connections per user and database (default for a new file: 20, or what max_connections allows with session pooling in a standard cluster)"},
	[OPT_MAX_CLIENTS] = {"max-clients", 0, "N",
		.help = "client connections that PgBouncer accepts (default for a new file: 1000, or twice the default pool size if that is more)"},
	[OPT_CLIENT_TLS] = {"client-tls", 0, "MODE", .choices = "disable prefer require",
		.help = "TLS between clients and PgBouncer: disable, prefer or require (default: require if there is a certificate)"},
	[OPT_CLIENT_TLS_CERT] = {"client-tls-cert", 0, "FILE", .help = "certificate that PgBouncer presents to its clients"},
	[OPT_CLIENT_TLS_KEY] = {"client-tls-key", 0, "FILE", .help = "private key for --client-tls-cert"},
	[OPT_SERVER_TLS] = {"server-tls", 0, "MODE", .choices = "disable prefer require verify-ca verify-full",
		.help = "sslmode between PgBouncer and the nodes (default: what this command's connection or the nodes require, else prefer)"},
	[OPT_SERVER_TLS_CA] = {"server-tls-ca", 0, "FILE",
		.help = "root certificate with which PgBouncer verifies the nodes (default: that of this command's connection)"},
	[OPT_URI_FORMAT] = {"format", 'f', "FORMAT", .choices = "libpq jdbc go",
		.help = "connection string syntax: libpq, jdbc or go (default: libpq)"},
	[OPT_USER] = {"user", 'U', "ROLE",
		.help = "role to put in the connection string (default: the role that mtm connects as)"},
	[OPT_MAN] = {"man", 0, .help = "print the manual page in roff format"},
	[OPT_MARKDOWN] = {"markdown", 0, .help = "print the reference for all commands in Markdown"},
	[OPT_LIST] = {"list", 0, .help = "print the names of all commands, one per line"},
	[OPT_DAYS] = {"days", 0, "N",
		.help = "number of days the certificate is valid (default: 365, or 3650 for a CA)"},
	[OPT_CA_NAME] = {"name", 0, "NAME", .help = "common name of the CA (default: multimaster-ca)"},
	[OPT_HOST] = {"host", 0, "HOST", .repeatable = true,
		.help = "host name or address that clients use to reach the server; can be repeated (default: NAME)"},
	[OPT_INSTALL] = {"install", 0, "DATADIR",
		.help = "install the key, certificate and CA certificate in this data directory, and reload the server"},
	[OPT_FROM] = {"from", 0, "NODE",
		.help = "source server: a superuser's libpq connection string or URI, or a node ID in the cluster given by -d"},
	[OPT_DIR] = {"dir", 0, "DIR", .help = "data directory of the server on this machine"},
	[OPT_TLS] = {"tls", 0,
		.help = "require TLS for replication, and verify the source server's certificate and host name"},
	[OPT_CA] = {"ca", 0, "FILE",
		.help = "certificate of the CA that signed the servers' certificates (default: sslrootcert in --from, or in the backup)"},
	[OPT_CERT] = {"cert", 0, "FILE", .help = "TLS certificate for the server on this machine"},
	[OPT_KEY] = {"key", 0, "FILE", .help = "private key for --cert"},
	[OPT_ARCHIVE_COMMAND] = {"archive-command", 0, "COMMAND",
		.help = "archive_command for this server, which needs a WAL archive of its own (default: none, except for automatic backups)"},
	[OPT_BACKUP_EVERY] = {"every", 0, "HOURS", .help = "time between backups (default: 24)"},
	[OPT_BACKUP_FULL] = {"full", 0, .help = "take a full backup"},
	[OPT_BACKUP_CLUSTER] = {"cluster", 0, "ID", .help = "a cluster in the repository: the eight characters after \"mtm-\" in its stanzas"},
	[OPT_STANZA] = {"stanza", 0, "NAME", .help = "use this stanza's backups, for example because a file of the best one is damaged"},
	[OPT_SCRATCH] = {"scratch", 0, .help = "create an isolated server to copy data from, instead of a cluster"},
	[OPT_BESIDE_CLUSTER] = {"allow-online", 0, .help = "continue even if the old cluster may still accept writes"},
	[OPT_ALLOW_INCOMPLETE] = {"allow-incomplete", 0, .help = "continue even if the result may not be the state at that time"},
	[OPT_WAL_ARCHIVE] = {"wal-archive", 0, "DIR",
		.help = "shared directory to which the primary archives WAL and from which the standby restores it"},
	[OPT_SLOT] = {"slot", 0,
		.help = "create a replication slot, so that the primary retains the WAL the standby needs, up to a limit"},
	[OPT_SYNC] = {"sync", 0, .help = "make this a synchronous standby: commits on the primary wait for it"},
	[OPT_STANDBY_NAME] = {"name", 0, "NAME",
		.help = "name of the standby's role, slot and connection (default: \"standby_\" plus the last component of DIR)"},
	[OPT_STANDBY_PORT] = {"port", 'p', "PORT",
		.help = "port of the server on this machine (default for a new server: the source server's port)"},
	[OPT_LISTEN] = {"listen", 0, "ADDRESSES",
		.help = "listen_addresses of the new server (default: as on the source)"},
	[OPT_ADDRESS] = {"address", 0, "CIDR",
		.help = "address to allow in the source server's pg_hba.conf (default: the address this command connects from)"},
	[OPT_MAX_RATE] = {"max-rate", 0, "RATE",
		.help = "maximum rate of the data copy in kB/s, or in MB/s with the suffix M, from 32k to 1024M (default: unlimited)"},
	[OPT_NODE_HOST] = {"host", 0, "HOST",
		.help = "host name or address at which the other nodes reach this machine"},
	[OPT_PEERS] = {"peers", 0, "LIST", .help = "comma-separated HOST[:PORT] of all nodes, in the same order on each"},
	[OPT_RUN_PORT] = {"port", 'p', "PORT", .help = "port of this node, and of peers listed without one (default: 5432)"},
	[OPT_RUN_PASSWORD_FILE] = {"password-file", 0, "FILE",
		.help = "read that role's password from the first line of this file, or of the standard input with - (default: $MTM_PASSWORD)"},
	[OPT_INIT_DIR] = {"init-dir", 0, "DIRECTORY", .help = "run the *.sql files in this directory when the cluster is created"},
	[OPT_CONFIG_DIR] = {"config-dir", 0, "DIRECTORY", .help = "read --peers, --set, --restore and --restore-options from files of those names here"},
	[OPT_RESTORE] = {"restore", 0, "SOURCE", .help = "data of a new cluster: \"latest\" or a time for a backup, \"snapshot\" or \"none\""},
	[OPT_RESTORE_OPTIONS] = {"restore-options", 0, "OPTIONS", .help = "further options for \"mtm backup restore\", separated by spaces"},
	[OPT_AFTER_RESTORE] = {"after-restore", 0, "FILE", .help = "run this SQL file in a restored cluster, before it accepts clients"},
	[OPT_RUN_SET] = {"set", 0, "NAME=VALUE", .repeatable = true,
		.help = "set a configuration parameter on this node; can be repeated"},
	[OPT_FORCE] = {"force", 0, .help = "override safety checks"},
	[OPT_JOBS] = {"jobs", 0, "N", .help = "number of tables to compare at a time, 1 to 32 (default: 1)"},
	[OPT_VERIFY_RATE] = {"rate", 0, "MB",
		.help = "read at most this many megabytes of rows per second on each node; also accepts units, as in 500kB"},
	[OPT_VERIFY_ALL] = {"all-databases", 0, .help = "compare every replicated database (the default in a standard cluster)"},
	[OPT_INDEXES] = {"indexes", 0, .help = "also check the B-tree indexes of every node with amcheck"},
	[OPT_EXACT] = {"exact", 0,
		.help = "in an asynchronous cluster, pause writers briefly to compare rows that keep changing"},
	[OPT_MAX_ROWS] = {"max-rows", 0, "N", .help = "number of differences to list for each table (default: 20)"},
	[OPT_ACKNOWLEDGE] = {"acknowledge", 0, .help = "first mark the entries of mtm.differences on every node as reviewed"},
	[OPT_REPAIR_FROM] = {"from", 0, "NODE", .help = "ID of the node whose rows are correct (default: the majority, row by row)"},
	[OPT_RETRY_ONLY] = {"retry-only", 0, .help = "only retry the failed transaction; never force or skip a change"},
	[OPT_ASSUME_DOWN] = {"assume-down", 0, .help = "treat members that might still be running as shut down"},
	[OPT_SKIP_COMPARISON] = {"skip-comparison", 0, .help = "return a quarantined node to service without a comparison"},
	[OPT_TO_VERSION] = {"to", 0, "VERSION", .help = "the new major version of PostgreSQL"},
	[OPT_NEW_PGBIN] = {"pgbin", 0, "DIRECTORY", .help = "directory of the new version's programs"},
	[OPT_CHECK] = {"check", 0, .help = "only look for obstacles; do not stop or change the node"},
	[OPT_UPGRADE_JOBS] = {"jobs", 0, "N", .help = "number of processes for pg_upgrade and ANALYZE, 1 to 32 (default: 1)"},
	[OPT_HELP] = {"help", 'h', .help = "print this help"},
};

static const struct command sandbox_commands[] = {
	{
		.name = "create",
		.summary = "create and start a cluster on this machine",
		.description =
		"Creates one PostgreSQL server per node in DIR, starts the servers, creates\n"
		"the database and the multimaster extension, and joins the nodes into a\n"
		"cluster. The command returns when every node is online. If it fails, it\n"
		"removes everything it created.\n"
		"\n"
		"The servers listen on 127.0.0.1 and on Unix sockets in DIR. Only root and\n"
		"the owner of DIR can reach the sockets, where no role needs a password. TCP\n"
		"connections need one. That of the superuser postgres is generated, and is\n"
		"in the password file DIR/pgpass. With --auth trust, any user of this machine\n"
		"can connect as any role. A sandbox is meant for evaluation and testing.\n"
		"\n"
		"With --proxy, the sandbox also runs HAProxy and PgBouncer, configured as by\n"
		"\"mtm proxy config\". The ports that follow the nodes' ports are then used for\n"
		"the health endpoints, the three HAProxy frontends and PgBouncer, in that\n"
		"order. With --standard, the health endpoints use those ports in any case.\n"
		"\n"
		"DIR must be empty or not exist. If you run the command as root, the servers\n"
		"run as the user postgres, which needs access to the parent directory of DIR.",
		.example =
		"mtm sandbox create /tmp/demo --standard\n"
		"mtm sandbox create /tmp/two --standard --referee\n"
		"mtm sandbox create /tmp/apart --nodes 2 --mode asynchronous\n"
		"mtm sandbox create /tmp/five --nodes 5 --port 7600 --set work_mem=16MB\n"
		"mtm sandbox create /tmp/watched --http-port 8200\n"
		"mtm sandbox create /tmp/demo --standard --proxy",
		.arguments = {{"DIR", ARG_DIR, .help = "the directory to create"}},
		.options = {OPT_STANDARD, OPT_NODES, OPT_REFEREE, OPT_CLUSTER_MODE, OPT_CONSISTENCY, OPT_ALL_DATABASES, OPT_PORT, OPT_HTTP_PORT, OPT_DATABASE, OPT_SET, OPT_PGBIN, OPT_PROXY, OPT_BALANCE, OPT_AUTH, OPT_TIMEOUT, OPT_KEEP, OPT_IF_NOT_EXISTS, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_create,
	},
	{
		.name = "start",
		.summary = "start the servers of a sandbox",
		.description =
		"Starts one server, or all servers that are not running, and returns when\n"
		"they accept connections. With --wait, the command returns when they are\n"
		"online in the cluster, which requires a majority of the nodes.",
		.example = "mtm sandbox start /tmp/demo 2 --wait",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_WAIT, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_start,
	},
	{
		.name = "stop",
		.summary = "stop the servers of a sandbox",
		.description =
		"Shuts down one server or all servers and waits for them to exit. A paused\n"
		"server is resumed first.",
		.example = "mtm sandbox stop /tmp/demo 2",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_MODE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_stop,
	},
	{
		.name = "kill",
		.summary = "simulate a crash or hang of one server",
		.description =
		"Sends a signal to the postmaster of one server and all its child processes.\n"
		"KILL simulates a crash (kill -9), STOP simulates a machine that hangs, and\n"
		"CONT resumes the server. After KILL, the command returns when all the\n"
		"processes have exited.",
		.example =
		"mtm sandbox kill /tmp/demo 3\n"
		"mtm sandbox kill /tmp/demo 2 --signal STOP",
		.arguments = {SANDBOX_DIR, {"NODE", ARG_NODE, .help = "node ID or \"referee\""}},
		.options = {OPT_SIGNAL, OPT_QUIET, OPT_HELP},
		.run = run_sandbox_kill,
	},
	{
		.name = "status",
		.summary = "show the status of a sandbox",
		.description =
		"Queries every node and prints a summary, followed by one line per node. The\n"
		"exit code is 0 if all nodes are online, 4 if some are not, and 5 if the\n"
		"cluster has no majority.",
		.example =
		"mtm sandbox status /tmp/demo\n"
		"mtm sandbox status /tmp/demo --json",
		.arguments = {SANDBOX_DIR},
		.options = {OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_sandbox_status,
	},
	{
		.name = "uri",
		.summary = "print the connection strings of a sandbox",
		.description =
		"Prints the libpq connection string of one node, or of all nodes, one per\n"
		"line. They name the Unix sockets and the password file, or 127.0.0.1 if the\n"
		"sandbox was created with --auth trust. With --proxy, it prints three\n"
		"connection strings that go through PgBouncer and HAProxy: one for any node,\n"
		"one for the writer, and one for readers.",
		.example = "psql \"$(mtm sandbox uri /tmp/demo 1)\"",
		.arguments = {SANDBOX_DIR, NODE_OPTIONAL},
		.options = {OPT_PROXY, OPT_HELP},
		.run = run_sandbox_uri,
	},
	{
		.name = "destroy",
		.summary = "stop the servers of a sandbox and remove its files",
		.description =
		"Kills every server of the sandbox and removes DIR with all its contents. The\n"
		"command accepts only a directory created by \"mtm sandbox create\", which it\n"
		"recognizes by the file sandbox.conf.",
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
		.summary = "generate haproxy.cfg for the cluster",
		.description =
		"Generates an HAProxy configuration with three frontends: one that balances\n"
		"across all nodes, one that sends all clients to a single writer, and one for\n"
		"readers.\n"
		"\n"
		"HAProxy polls each node's health endpoint (multimaster.http_port). Status\n"
		"200 means that the node accepts traffic, 404 that it is draining, and 503\n"
		"that it is unavailable. With --no-endpoint, HAProxy checks only whether\n"
		"PostgreSQL accepts connections, and remembers the writer in a stick table.\n"
		"\n"
		"All connections from one client address go to the same node, which\n"
		"pg_cancel_backend() and pg_dump --jobs require. A PgBouncer counts as one\n"
		"client. With --balance connection, they are spread over all nodes instead,\n"
		"and cancel requests work only with the cancel script. Without --balance,\n"
		"--write and --diff keep the choice of the existing file. Use --peer to share\n"
		"the stick tables between several HAProxy instances.\n"
		"\n"
		"In a standard cluster, --write also writes the cancel script, next to FILE.\n"
		"\n"
		"Replacing a file that was edited, or that mtm did not generate, needs\n"
		"--overwrite, unless it is the unmodified file from the Debian package. The\n"
		"old file is kept next to the new one.",
		.example =
		"mtm proxy config haproxy -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --write /etc/haproxy/haproxy.cfg\n"
		"mtm proxy config haproxy -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --diff /etc/haproxy/haproxy.cfg",
		.options = {NODE_TO_ASK, OPT_WRITE, OPT_DIFF, OPT_OVERWRITE, OPT_FORCE, OPT_PROXY_LISTEN, OPT_FRONT_PORT,
		OPT_ADMIN_SOCKET, OPT_NO_ENDPOINT, OPT_CHECK_USER, OPT_PEER, OPT_BALANCE, OPT_CANCEL_SCRIPT,
		OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_proxy_config_haproxy,
	},
	{
		.name = "pgbouncer",
		.summary = "generate pgbouncer.ini for the cluster",
		.description =
		"Generates a PgBouncer configuration with one database for each HAProxy\n"
		"frontend: NAME connects to any node, NAME_writer to the single writer, and\n"
		"NAME_readers to any node that can serve reads. The configuration contains no\n"
		"passwords; PgBouncer reads them from the file given by --auth-file. If the\n"
		"cluster replicates several databases, all other names lead to the writer.\n"
		"\n"
		"A standard cluster gets session pooling, with pools as large as the nodes'\n"
		"max_connections allows, and NAME_writer and NAME_readers for each database.\n"
		"PgBouncer requires TLS from the nodes if this command's connection or the\n"
		"nodes themselves do.\n"
		"\n"
		"--write and --diff keep the pooling mode, sizes and TLS settings of the\n"
		"existing file, unless an option changes them. Replacing a file that was\n"
		"edited needs --overwrite, and keeps the old file next to the new one.",
		.example =
		"mtm proxy config pgbouncer -d \"host=10.0.0.1 dbname=mydb\" \\\n"
		"    --write /etc/pgbouncer/pgbouncer.ini",
		.options = {OPT_DBNAME, OPT_SERVER_HOST, OPT_SERVER_USER, OPT_SANDBOX, OPT_WRITE, OPT_DIFF, OPT_OVERWRITE, OPT_FORCE, OPT_PROXY_LISTEN, OPT_PORT_PGBOUNCER,
		OPT_HAPROXY_HOST, OPT_FRONT_PORT, OPT_AUTH_FILE, OPT_ADMIN_USERS, OPT_POOL_MODE, OPT_POOL_SIZE, OPT_MAX_CLIENTS,
		OPT_CLIENT_TLS, OPT_CLIENT_TLS_CERT, OPT_CLIENT_TLS_KEY, OPT_SERVER_TLS, OPT_SERVER_TLS_CA, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_proxy_config_pgbouncer,
	},
	{.name = NULL}
};

static const struct command proxy_commands[] = {
	{
		.name = "config",
		.summary = "generate configuration files for HAProxy and PgBouncer",
		.description =
		"These commands generate proxy configuration from the cluster's member list.",
		.options = {OPT_HELP},
		.sub = proxy_config_commands,
	},
	{
		.name = "check",
		.summary = "check every hop between a client and the nodes",
		.description =
		"Checks each node and its health endpoint, the servers of each specified\n"
		"HAProxy, the databases of each specified PgBouncer, and the HAProxy\n"
		"frontends that PgBouncer uses. Finally, it connects through PgBouncer as a\n"
		"client would. It prints one line per hop. The exit code is 4 if any check\n"
		"fails.",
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
		.summary = "show help for a command",
		.description =
		"Prints the help for a command, or the list of commands. Use\n"
		"\"mtm help exit-codes\" to list the exit codes.",
		.example =
		"mtm help sandbox create\n"
		"mtm help exit-codes\n"
		"mtm help --man sandbox create | man -l -",
		.arguments = {{"COMMAND", ARG_COMMAND, .optional = true, .many = true,
		.help = "a command name, or exit-codes"}},
		.options = {OPT_MAN, OPT_MARKDOWN, OPT_LIST, OPT_HELP},
		.run = run_help,
	},
	{
		.name = "status",
		.summary = "show the status of the cluster as seen by one node",
		.description =
		"Connects to one node, which does not have to be online, and prints a\n"
		"summary, one line per node, and any problems with the commands that fix\n"
		"them. The exit code is 0 if all nodes are online, 4 if some are not, and 5\n"
		"if the node cannot reach a majority. Without --wait, it is also 4 if a disk,\n"
		"a certificate, a backup, WAL archiving, a standby or a replication slot needs\n"
		"attention, a link between nodes or a health endpoint is down, or a node could\n"
		"not be checked. It is 4 after a failed trigger or index, and 8 if the nodes\n"
		"differ.\n"
		"\n"
		"With --wait, the command waits until all nodes are online. Use this between\n"
		"the steps of a rolling restart or rolling upgrade.",
		.example =
		"mtm status -d \"host=10.0.0.1 dbname=mydb user=postgres\"\n"
		"mtm status -h 10.0.0.1 -U postgres -d mydb --wait --timeout 600\n"
		"mtm status -d postgresql://postgres@10.0.0.1/mydb --json",
		.options = {NODE_TO_ASK, OPT_WAIT_ALL, OPT_WATCH, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_status,
	},
	{
		.name = "nodes",
		.summary = "list the nodes of the cluster as seen by one node",
		.description =
		"Prints the result of mtm.nodes() on one node. Passwords are not shown.",
		.example = "mtm nodes -d \"host=10.0.0.1 dbname=mydb user=postgres\" --format tsv",
		.options = {NODE_TO_ASK, OPT_FORMAT, OPT_JSON, OPT_TIMEOUT, OPT_HELP},
		.run = run_nodes,
	},
	{
		.name = "cluster",
		.summary = "create and manage a cluster",
		.description =
		"These commands act on the cluster as a whole.",
		.options = {OPT_HELP},
		.sub = cluster_commands,
	},
	{
		.name = "node",
		.summary = "add, remove, rebuild and maintain nodes",
		.description =
		"These commands act on one node of a cluster.",
		.options = {OPT_HELP},
		.sub = node_commands,
	},
	{
		.name = "switchover",
		.summary = "move clients off a node and take it out of service",
		.description =
		"Prepares a node for planned maintenance. The command moves the node's\n"
		"clients to the other nodes, like \"mtm node drain\", and then takes it out of\n"
		"service, like \"mtm node maintenance\". Use \"mtm node undrain\" to return it to\n"
		"service. Specify every HAProxy and PgBouncer in front of the cluster,\n"
		"because clients of any other proxy are disconnected at the end.\n"
		"\n"
		"With transaction pooling, clients see no errors, except that transactions on\n"
		"the old and the new node can conflict (SQLSTATE 40001). With session pooling,\n"
		"each connection is closed after its current transaction (server_fast_close =\n"
		"1), so the client's next statement fails and it must reconnect.\n"
		"\n"
		"If sessions remain when the timeout expires, the command lists them, leaves\n"
		"the node draining, and exits with code 7.",
		.example =
		"mtm switchover --from 1 --to 2 -d \"host=10.0.0.1,10.0.0.2 dbname=mydb\" \\\n"
		"    --haproxy /run/haproxy/admin.sock \\\n"
		"    --pgbouncer \"host=10.0.0.9 port=6432 user=pgbouncer\"\n"
		"mtm switchover --from 1 --sandbox /tmp/demo --dry-run",
		.options = {OPT_FROM_NODE, OPT_TO, DRAIN_OPTIONS, OPT_DISCONNECT_IDLE, OPT_IGNORE_SESSIONS, OPT_ALLOW_DOWNTIME,
			OPT_FORCE_IT, OPT_DRY_RUN, OPT_QUIET, OPT_HELP},
		.run = run_switchover,
	},
	{
		.name = "proxy",
		.summary = "configure and check HAProxy and PgBouncer",
		.description =
		"These commands configure and check the proxies that provide load balancing,\n"
		"connection pooling and failover for clients.",
		.options = {OPT_HELP},
		.sub = proxy_commands,
	},
	{
		.name = "sandbox",
		.summary = "run a cluster on this machine for evaluation and testing",
		.description =
		"A sandbox is a directory containing several PostgreSQL servers that form a\n"
		"cluster. It requires no configuration or special privileges. Remove it with\n"
		"\"mtm sandbox destroy\".",
		.options = {OPT_HELP},
		.sub = sandbox_commands,
	},
	{
		.name = "standby",
		.summary = "manage physical standbys of a node or an ordinary primary",
		.description =
		"A standby is a copy of one server that is kept up to date by streaming\n"
		"replication. It can serve read-only queries, hold a copy at another site, or\n"
		"take over if the server is lost. A standby of a node is not a member of the\n"
		"cluster, even after it is promoted.\n"
		"\n"
		"These commands keep their state in DIR.mtm, next to the data directory. It\n"
		"holds standby.conf, the password file, the CA certificate and the server\n"
		"log. If you run them as root, the servers run as the user postgres.",
		.options = {OPT_HELP},
		.sub = standby_commands,
	},
	{
		.name = "config",
		.summary = "manage the server settings of all nodes",
		.description = "These commands need a superuser's login to one node.",
		.options = {OPT_HELP},
		.sub = config_commands,
	},
	{
		.name = "backup",
		.summary = "back up the nodes with pgBackRest",
		.description =
		"These commands run pgBackRest, which takes the repository and retention from\n"
		"its own configuration file or from PGBACKREST_* environment variables.",
		.options = {OPT_HELP},
		.sub = backup_commands,
	},
	{
		.name = "cert",
		.summary = "manage TLS certificates",
		.description =
		"These commands create a private certificate authority (CA) and one\n"
		"certificate per server, using the openssl program. Private keys are written\n"
		"with mode 0600 and belong to the owner of their directory.",
		.options = {OPT_HELP},
		.sub = cert_commands,
	},
	{
		.name = "completion",
		.summary = "print a shell completion script",
		.description =
		"Prints a script that enables shell completion of mtm commands and options.",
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
	.summary = "set up, monitor and operate a multimaster cluster",
	.description =
	"mtm prints data on standard output and messages on standard error. Use\n"
	"\"mtm help exit-codes\" to list the exit codes, and \"mtm --version\" to print\n"
	"the version.",
	.options = {OPT_HELP},
	.sub = top_commands,
};
