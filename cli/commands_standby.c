/*-------------------------------------------------------------------------
 *
 * commands_standby.c
 *		The table of commands, continued: mtm cert, mtm standby.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "cert/run.h"
#include "cluster/run.h"
#include "standby/run.h"

#define PKI_DIR \
	{"DIR", ARG_DIR, .help = "directory of the certificate authority"}
#define CERT_NAME \
	{"NAME", ARG_WORD, .help = "base name of the files NAME.crt and NAME.key"}

const struct command cert_commands[] = {
	{
		.name = "init-ca",
		.summary = "create a certificate authority (CA)",
		.description =
		"Creates ca.key and ca.crt in DIR. Distribute ca.crt to every server and\n"
		"client, and keep ca.key private.",
		.example = "mtm cert init-ca /etc/mtm/pki",
		.arguments = {PKI_DIR},
		.options = {OPT_DAYS, OPT_CA_NAME, OPT_IF_NOT_EXISTS, OPT_QUIET, OPT_HELP},
		.run = run_cert_init_ca,
	},
	{
		.name = "issue",
		.summary = "create a private key and certificate for a server",
		.description =
		"Creates NAME.key and NAME.crt in DIR, signed by the CA in that directory.\n"
		"The host names and addresses are stored in subjectAltName, which clients\n"
		"check when they use sslmode=verify-full.\n"
		"\n"
		"With --install, the key, the certificate and ca.crt are copied to a data\n"
		"directory as server.key, server.crt and root.crt, with the correct owner and\n"
		"permissions, and the server is reloaded. If the server's settings refer to\n"
		"other files, as they do on Debian, the settings are updated.",
		.example = "mtm cert issue /etc/mtm/pki db1 --host db1.example.com --host 10.0.0.1\n"
		"mtm cert issue /etc/mtm/pki db2 --install /var/lib/postgresql/18/main",
		.arguments = {PKI_DIR, CERT_NAME},
		.options = {OPT_HOST, OPT_DAYS, OPT_INSTALL, OPT_IF_NOT_EXISTS, OPT_QUIET, OPT_HELP},
		.run = run_cert_issue,
	},
	{
		.name = "rotate",
		.summary = "replace a server's private key and certificate",
		.description =
		"Creates a new key and certificate for the same host names. With --install,\n"
		"the server uses them immediately for new connections. Existing connections\n"
		"are not affected.",
		.example = "mtm cert rotate /etc/mtm/pki db1 --install /var/lib/postgresql/18/main",
		.arguments = {PKI_DIR, CERT_NAME},
		.options = {OPT_DAYS, OPT_INSTALL, OPT_QUIET, OPT_HELP},
		.run = run_cert_rotate,
	},
	{
		.name = "install",
		.summary = "install an issued certificate in a server",
		.description =
		"Does what --install does, for files that were issued on another machine. DIR\n"
		"needs only NAME.key, NAME.crt and ca.crt, so the CA's key can stay off the\n"
		"servers. Files that do not belong together are refused.",
		.example = "mtm cert install /root/pki db1 /var/lib/postgresql/18/main",
		.arguments = {{"DIR", ARG_DIR, .help = "directory with the copied files"}, CERT_NAME,
			{"DATADIR", ARG_DIR, .help = "data directory of the server"}},
		.options = {OPT_QUIET, OPT_HELP},
		.run = run_cert_install,
	},
	{
		.name = "list",
		.summary = "list certificates and their expiry dates",
		.description =
		"Lists the certificates in DIR. The exit code is 4 if any certificate has\n"
		"expired, expires within 30 days, is not yet valid, or cannot be read.",
		.example = "mtm cert list /etc/mtm/pki",
		.arguments = {PKI_DIR},
		.options = {OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_cert_list,
	},
	{.name = NULL}
};

const struct command standby_commands[] = {
	{
		.name = "create",
		.summary = "create and start a standby on this machine",
		.description =
		"Creates a replication role with a generated password on the primary, and\n"
		"allows it to connect from this machine only, using a marked block at the top\n"
		"of pg_hba.conf. The command then copies the primary with pg_basebackup,\n"
		"starts the standby, and returns when a test write has been replicated. If it\n"
		"fails, it removes everything it created on both servers.\n"
		"\n"
		"With --tls, the role can connect only over TLS, and the standby verifies the\n"
		"primary's certificate and host name. With --slot, a replication slot is\n"
		"created; if max_slot_wal_keep_size is unlimited, it is set according to the\n"
		"disk size so that a disconnected standby cannot fill the disk. With\n"
		"--wal-archive, the standby can restore WAL that the primary has already\n"
		"removed; this requires archive_mode to be on. Use --max-rate to limit the\n"
		"load that the initial copy puts on disks and the network.\n"
		"\n"
		"The standby does not inherit the primary's archive settings. After\n"
		"promotion, it archives WAL only if you specified --archive-command.\n"
		"\n"
		"If the primary is managed by Debian's postgresql-common, the standby is too:\n"
		"it appears in pg_lsclusters, is configured in /etc/postgresql, and starts at\n"
		"boot. Otherwise, a systemd unit file is written to DIR.mtm.\n"
		"\n"
		"If a password is required, it is taken from PGPASSWORD or the password file,\n"
		"or prompted for. A password in --from is rejected, because it would be\n"
		"visible in the process list.",
		.example =
		"mtm standby create --from \"host=db1 user=postgres\" --dir /srv/s1 \\\n"
		"    --tls --ca /etc/mtm/ca.crt --slot\n"
		"mtm standby create --from 2 -d \"host=10.0.0.1 dbname=mydb\" --dir /srv/s2",
		.options = {OPT_FROM, OPT_DIR, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY, OPT_SLOT, OPT_WAL_ARCHIVE, OPT_SYNC,
			OPT_STANDBY_NAME, OPT_STANDBY_PORT, OPT_LISTEN, OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_MAX_RATE,
			OPT_PGBIN, OPT_TIMEOUT, OPT_KEEP, OPT_IF_NOT_EXISTS, OPT_QUIET, OPT_HELP},
		.run = run_standby_create,
	},
	{
		.name = "verify",
		.summary = "check that a standby is replicating from its primary",
		.description =
		"Checks the system identifier and timeline of both servers, the received and\n"
		"replayed WAL positions, replication lag, TLS, the replication slot and the\n"
		"WAL archive. It also makes a test write on the primary and waits for it to\n"
		"reach the standby.\n"
		"\n"
		"The exit code is 0 if replication works, 4 if it has stopped or is too slow,\n"
		"and 8 if the server is no longer a standby of that primary.",
		.example = "mtm standby verify --dir /var/lib/postgresql/18/standby",
		.options = {OPT_DIR, OPT_FROM, OPT_DBNAME, OPT_TIMEOUT, OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_standby_verify,
	},
	{
		.name = "promote",
		.summary = "promote a standby to a primary",
		.description =
		"Waits until all received WAL has been replayed, and ends recovery. The\n"
		"command returns when the server accepts writes, and prints the addresses it\n"
		"listens on. To prevent a split brain, it refuses to run while the primary is\n"
		"still reachable, or any node of its cluster may accept writes, unless you\n"
		"use --ignore-primary.\n"
		"\n"
		"A promoted standby of a cluster node is a standalone server with that node's\n"
		"data. With --new-cluster and --host, it instead becomes the first node of a\n"
		"new cluster, which has the former one's choices, settings and backups.",
		.example = "mtm standby promote --dir /var/lib/postgresql/18/standby",
		.options = {OPT_DIR, OPT_NEW_CLUSTER, OPT_NODE_HOST, OPT_NODES_FROM, OPT_PASSWORD_FILE, OPT_IGNORE_PRIMARY, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_promote,
	},
	{
		.name = "rejoin",
		.summary = "turn an existing data directory into a standby",
		.description =
		"Reattaches a former primary after a failover, or a standby that has fallen\n"
		"too far behind. The command stops the server in DIR and synchronizes it with\n"
		"the primary, using pg_rewind if necessary. If that is not possible, it\n"
		"reports the reason and takes a new base backup. --max-rate applies only to\n"
		"the base backup, because pg_rewind cannot be throttled.\n"
		"\n"
		"Data that exists only in DIR is lost. Files that do not belong to PostgreSQL\n"
		"are kept. Archiving is turned off, as with \"mtm standby create\".\n"
		"\n"
		"If the directory was not created by \"mtm standby\", the options work as for\n"
		"\"mtm standby create\", except that the server keeps its listen addresses. A\n"
		"server managed by Debian's postgresql-common keeps its configuration.",
		.example = "mtm standby rejoin --from \"host=db2 user=postgres\" \\\n"
		"    --dir /var/lib/postgresql/18/main --tls --ca /etc/mtm/ca.crt --slot",
		.options = {OPT_FROM, OPT_DIR, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY, OPT_SLOT, OPT_WAL_ARCHIVE,
			OPT_STANDBY_NAME, OPT_STANDBY_PORT, OPT_LISTEN, OPT_ADDRESS, OPT_ARCHIVE_COMMAND, OPT_MAX_RATE,
			OPT_PGBIN, OPT_ALLOW_ONLINE, OPT_REPLACE_DIRECTORY, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_rejoin,
	},
	{
		.name = "move",
		.summary = "make a standby follow another node of its cluster",
		.description =
		"Takes a new copy of that node. The old copy keeps running until the new one\n"
		"is consistent, so the disk must hold both. The command can be repeated.",
		.example = "mtm standby move --dir /srv/s2 --from 3",
		.options = {OPT_DIR, OPT_FROM, OPT_DBNAME, OPT_MAX_RATE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_move,
	},
	{
		.name = "register",
		.summary = "record an existing standby in its cluster",
		.description = "Makes the cluster watch a standby that was created before release 1.8.",
		.example = "mtm standby register --dir /srv/s2",
		.options = {OPT_DIR, OPT_QUIET, OPT_HELP},
		.run = run_standby_register,
	},
	{
		.name = "forget",
		.summary = "remove a lost standby from its cluster",
		.description = "Removes the record, role, slot and pg_hba.conf entries of a lost standby.",
		.example = "mtm standby forget standby_s2 -d \"host=10.0.0.1 dbname=mydb\"",
		.arguments = {{"NAME", ARG_WORD, .help = "the standby's name, as shown by \"mtm status\""}},
		.options = {OPT_DBNAME, OPT_QUIET, OPT_HELP},
		.run = run_standby_forget,
	},
	{
		.name = "remove",
		.summary = "remove a standby and clean up its primary",
		.description =
		"Removes the standby's role, replication slot, pg_hba.conf entries and\n"
		"synchronous_standby_names entry from the primary. It then stops the standby\n"
		"and removes DIR and DIR.mtm. Files that were added to these directories\n"
		"after the copy are kept in *.before-mtm.\n"
		"\n"
		"The command refuses to remove a server that has been promoted. With --force,\n"
		"it continues even if the primary cannot be reached, and lists what remains\n"
		"to be removed there.",
		.example = "mtm standby remove --dir /var/lib/postgresql/18/standby",
		.options = {OPT_DIR, OPT_ALLOW_PROMOTED, OPT_IGNORE_PRIMARY, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_remove,
	},
	{.name = NULL}
};
