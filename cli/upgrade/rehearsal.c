/*-------------------------------------------------------------------------
 *
 * rehearsal.c
 *		Upgrades an empty copy of the node's schema while the node is running.
 *
 * "pg_upgrade --check" does not restore the schema, which is where most upgrades fail.  It would
 * also have to log in to the node through a socket as the bootstrap superuser.
 *
 *-------------------------------------------------------------------------
 */
#include "upgrade.h"

#include <stdlib.h>

#include "../base/files.h"
#include "../base/process.h"
#include "../server/connection.h"
#include "../server/debian.h"

#define PGBACKREST_UNKNOWN_VERSION 46	/* its exit code */

/* pg_dumpall does not say why it could not connect */
static bool
check_login(const struct upgrade *u)
{
	const char *error;
	PGconn	   *conn = connection_open(text_format("%s dbname=%s", u->conninfo, conninfo_value(u->fact[FACT_DATABASE])),
									   STANDBY_ANSWER_MS, &error);

	if (conn == NULL)
		return !complain(text_format("the server's user could not connect to node %d: %s", u->node, error),
						 "If the connection needs certificates, specify files that this user can read with -d.");
	PQfinish(conn);
	return true;
}

static bool
dump_schema(const struct upgrade *u, const char *file)
{
	/* with another name, the server would leave the extension out */
	const char *conninfo = text_format("%s application_name='multimaster upgrade'", u->conninfo);

	/* the dump does not create the current role, which initdb has already done */
	const char *argv[] = {
		"pg_dumpall", "--schema-only", "--binary-upgrade", "--no-tablespaces", "--no-role-passwords", "--no-sync", "--no-password",
		"--role", u->fact[FACT_SUPERUSER], "-d", conninfo, "-l", u->fact[FACT_DATABASE], "-f", file, NULL
	};
	bool		ok;

	setenv("PGPASSWORD", u->password, 1);
	ok = check_login(u) && program_run(u, u->fact[FACT_OLD_PGBIN], argv);
	unsetenv("PGPASSWORD");
	return ok;
}

/* Lets the pgBackRest that the upgraded node will use, if any, create a stanza for the upgraded copy, in a repository within that copy */
static bool
check_pgbackrest(const struct upgrade *u)
{
	static const char script[] =
		"set -f; for word in $1; do case $word in *version-force*|*VERSION_FORCE*) exit;; PATH=*) eval \"$word\";;"
		" pgbackrest|/*/pgbackrest|pgbackrest-push) program=${word%-push};; esac; done; [ -z \"$program\" ] ||"
		" env -i PATH=\"$PATH\" \"$program\" --no-config --stanza=check --pg1-path=\"$2\" --repo1-path=\"$2/repo\" --lock-path=\"$2/lock\""
		" --log-level-file=off --no-online stanza-create";
	const char *command = option_text(u->inv, OPT_ARCHIVE_COMMAND, u->fact[FACT_ARCHIVED][0] ? NULL : server_setting(u->s.dir, "archive_command"));
	const char *output;

	return command == NULL || process_capture((const char *[]) {"sh", "-c", script, "sh", command, in_work(u, "new"), NULL}, &output) != PGBACKREST_UNKNOWN_VERSION ||
		!complain(text_format("pgBackRest does not support PostgreSQL %d, so archiving would fail: %s", u->version, output), "Update pgBackRest first.");
}

bool
upgrade_rehearse(const struct upgrade *u)
{
	const char *old_pgbin = u->fact[FACT_OLD_PGBIN];
	const char *copy = in_work(u, "old");
	const char *dump = in_work(u, "schema.sql");
	const char *restore[] = {
		"psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-d", private_conninfo(u, "template1"), "-f", dump, NULL
	};
	bool		ok = programs_end(u, false) && dump_schema(u, dump) && program_initdb(u, copy, true) &&
		private_start(u, copy, old_pgbin) && program_run(u, old_pgbin, restore) && programs_end(u, false) &&
		program_pg_upgrade(u, copy) && check_pgbackrest(u);

	return programs_end(u, false) && path_remove(dump) && path_remove(copy) && path_remove(in_work(u, "new")) && ok;
}
