/*-------------------------------------------------------------------------
 *
 * commands_standby.c
 *		The table of commands, continued: mtm cert, mtm standby.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include "cert/run.h"
#include "standby/run.h"

#define PKI_DIR \
	{"DIR", ARG_DIR, .help = "the authority's directory"}
#define CERT_NAME \
	{"NAME", ARG_WORD, .help = "name of the pair: files NAME.crt and NAME.key"}

const struct command cert_commands[] = {
	{
		.name = "init-ca",
		.summary = "make an authority that signs certificates",
		.description =
		"Makes ca.key and ca.crt in DIR. Every server and client gets ca.crt; ca.key\n"
		"stays where it is.",
		.example = "mtm cert init-ca /etc/mtm/pki",
		.arguments = {PKI_DIR},
		.options = {OPT_DAYS, OPT_CA_NAME, OPT_QUIET, OPT_HELP},
		.run = run_cert_init_ca,
	},
	{
		.name = "issue",
		.summary = "make a key and a certificate for a server",
		.description =
		"Makes NAME.key and NAME.crt in DIR, signed by the authority there, for the\n"
		"host names and addresses given (subjectAltName: what sslmode=verify-full\n"
		"compares). --install copies them to a data directory as server.key and\n"
		"server.crt, and ca.crt as root.crt, with the right owner and mode, and has the\n"
		"server read them: where its settings name other files, as Debian's do, they\n"
		"are changed.",
		.example = "mtm cert issue /etc/mtm/pki db1 --host db1.example.com --host 10.0.0.1\n"
		"mtm cert issue /etc/mtm/pki db2 --install /var/lib/postgresql/15/main",
		.arguments = {PKI_DIR, CERT_NAME},
		.options = {OPT_HOST, OPT_DAYS, OPT_INSTALL, OPT_QUIET, OPT_HELP},
		.run = run_cert_issue,
	},
	{
		.name = "rotate",
		.summary = "replace a server's key and certificate",
		.description =
		"Makes a new pair for the same host names. With --install the server takes it\n"
		"at once: new connections use it, open ones stay.",
		.example = "mtm cert rotate /etc/mtm/pki db1 --install /var/lib/postgresql/15/main",
		.arguments = {PKI_DIR, CERT_NAME},
		.options = {OPT_DAYS, OPT_INSTALL, OPT_QUIET, OPT_HELP},
		.run = run_cert_rotate,
	},
	{
		.name = "list",
		.summary = "list the certificates of a directory and when they expire",
		.description =
		"Exit code 4 when one has expired, is not valid yet or cannot be read, or\n"
		"expires within 30 days.",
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
		.summary = "make a standby on this machine and start it",
		.description =
		"Makes a role with REPLICATION and a generated password on the primary, lets\n"
		"it in from this machine only (a marked block at the top of pg_hba.conf),\n"
		"copies the primary with pg_basebackup, starts the copy as a standby, and\n"
		"returns when a row written to the primary has arrived. A failed creation\n"
		"removes what it made, here and on the primary.\n"
		"\n"
		"--tls lets the role in over TLS only, and the standby checks the primary's\n"
		"certificate and host name. --slot makes a replication slot and, where it is\n"
		"not limited, sets max_slot_wal_keep_size by the size of the disk: a standby\n"
		"that stays away cannot fill it. --wal-archive gives the standby a second\n"
		"source for what the primary no longer has; archive_mode must be on.\n"
		"\n"
		"The standby does not inherit the primary's archive settings. After a\n"
		"promotion it archives only if --archive-command was given.\n"
		"\n"
		"The copy of one of Debian's servers is another one of them: pg_lsclusters\n"
		"lists it, its configuration is in /etc/postgresql, and the system starts it.\n"
		"Elsewhere a unit for systemd is in DIR.mtm.\n"
		"\n"
		"A password that is needed to log in is asked for, or taken from PGPASSWORD or\n"
		"the password file; in --from it would show in the list of processes and is\n"
		"refused.",
		.example =
		"mtm standby create --from \"host=db1 user=postgres\" --dir /srv/s1 \\\n"
		"    --tls --ca ca.crt --slot\n"
		"mtm standby create --from 2 -d \"host=10.0.0.1 dbname=mydb\" --dir /srv/s2",
		.options = {OPT_FROM, OPT_DIR, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY, OPT_SLOT, OPT_WAL_ARCHIVE, OPT_SYNC,
			OPT_STANDBY_NAME, OPT_STANDBY_PORT, OPT_LISTEN, OPT_ADDRESS, OPT_ARCHIVE_COMMAND,
			OPT_PGBIN, OPT_TIMEOUT, OPT_KEEP, OPT_QUIET, OPT_HELP},
		.run = run_standby_create,
	},
	{
		.name = "verify",
		.summary = "tell whether a standby follows its primary",
		.description =
		"Compares the two servers' identity and timeline, what was received and\n"
		"replayed, lag in bytes and time, TLS, the slot and the archive, and writes a\n"
		"row on the primary that must arrive on the standby. Exit code 0: it follows;\n"
		"4: it does not, or not in time; 8: it is no standby of that primary any more.",
		.example = "mtm standby verify --dir /var/lib/postgresql/15/standby",
		.options = {OPT_DIR, OPT_FROM, OPT_DBNAME, OPT_TIMEOUT, OPT_FORMAT, OPT_JSON, OPT_HELP},
		.run = run_standby_verify,
	},
	{
		.name = "promote",
		.summary = "make a standby a primary",
		.description =
		"Waits until what was received is replayed, ends recovery, and returns when\n"
		"the server accepts writes, and tells on which addresses. While the primary\n"
		"still answers this is refused: two servers would take writes. --force does it\n"
		"all the same.\n"
		"\n"
		"The standby of a cluster's node becomes a plain server with that node's data;\n"
		"it does not become the node.",
		.example = "mtm standby promote --dir /var/lib/postgresql/15/standby",
		.options = {OPT_DIR, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_promote,
	},
	{
		.name = "rejoin",
		.summary = "make an existing data directory follow a primary",
		.description =
		"For a former primary, and for a standby that was left behind. Stops the\n"
		"server in DIR, brings its files in line with the primary by\n"
		"pg_rewind, and where that is not possible says why and makes a new copy.\n"
		"Data that only DIR has is lost; files that are not PostgreSQL's own are kept.\n"
		"Archiving is turned off as for create. For a directory that \"mtm\n"
		"standby\" did not make, options are as for create, but it listens where it did;\n"
		"one of Debian's servers keeps its configuration.",
		.example = "mtm standby rejoin --from \"host=db2 user=postgres\" \\\n"
		"    --dir /var/lib/postgresql/15/main --tls --ca ca.crt --slot",
		.options = {OPT_FROM, OPT_DIR, OPT_DBNAME, OPT_TLS, OPT_CA, OPT_CERT, OPT_KEY, OPT_SLOT, OPT_WAL_ARCHIVE,
			OPT_STANDBY_NAME, OPT_STANDBY_PORT, OPT_LISTEN, OPT_ADDRESS, OPT_ARCHIVE_COMMAND,
			OPT_PGBIN, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_rejoin,
	},
	{
		.name = "remove",
		.summary = "stop a standby and remove it, here and on its primary",
		.description =
		"Drops the role, the slot, the lines in pg_hba.conf and the name in\n"
		"synchronous_standby_names on the primary, stops the server, and removes DIR\n"
		"and DIR.mtm. Refused for a server that was promoted. --force goes on when\n"
		"the primary cannot be reached, and tells what is left there. Files that were\n"
		"added to these directories after the copy are kept in *.before-mtm.",
		.example = "mtm standby remove --dir /var/lib/postgresql/15/standby",
		.options = {OPT_DIR, OPT_FORCE, OPT_TIMEOUT, OPT_QUIET, OPT_HELP},
		.run = run_standby_remove,
	},
	{.name = NULL}
};
