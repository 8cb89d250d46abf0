/*-------------------------------------------------------------------------
 *
 * config_validate.c
 *		Decides whether this server can run with a new value of a setting.
 *
 * ALTER SYSTEM checks a value only by itself.  It accepts a missing library, or too few worker
 * processes, after which no node would start again.  So for a setting that needs a restart, we
 * also run "postgres -C", which does the checks of a server start, in a scratch directory.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "common/string.h"
#include "miscadmin.h"
#include "storage/copydir.h"
#include "storage/fd.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/compat/origin.h"
#include "base/util/util.h"
#include "commands/slots/slots.h"
#include "config.h"
#include "match_private.h"

/* The server removes what an error leaves here when it restarts, and backups skip it */
#define TEMP_DIRECTORY "base/pgsql_tmp"

/* The configuration of the next start, with $1 reset, or set to $2 if $3 */
#define WITH_FUTURE \
	"WITH future AS (SELECT DISTINCT ON (name) name, setting" \
	" FROM (SELECT 1 AS part, seqno, lower(name) AS name, setting FROM pg_file_settings" \
	"   WHERE lower(name) <> $1 OR sourcefile !~ '/postgresql[.]auto[.]conf$'" \
	"  UNION ALL SELECT 0, 0, name, boot_val FROM pg_settings WHERE name IN ('ssl_cert_file', 'ssl_key_file')" \
	"  UNION ALL SELECT 2, 0, $1, $2 WHERE $3::bool" \
	"  UNION ALL SELECT 3, 0, name, reset_val FROM pg_settings WHERE source = 'command line') s" \
	" ORDER BY name, part DESC, seqno DESC)"
#define N_FUTURE_PARAMS 3

static const char future_value[] =
	WITH_FUTURE " SELECT coalesce(f.setting, boot_val) FROM pg_settings LEFT JOIN future f USING (name) WHERE name = $1";

/* The same as one file for the scratch directory.  TLS is left off if its key's passphrase could need a person. */
static const char future_file[] =
	WITH_FUTURE " SELECT string_agg(format(E'%s = ''%s''\\n', name,"
	"  regexp_replace(CASE WHEN name ~ '^ssl_.*_(file|dir)$' AND setting ~ '^[^/]' THEN current_setting('data_directory') || '/' ELSE '' END"
	"   || setting, E'[''\\\\\\\\]', E'\\\\&\\\\&', 'g')), '')"
	" FROM future WHERE name NOT IN ('data_directory', 'config_file', 'log_line_prefix', 'log_destination')"
	" AND (name <> 'ssl' OR $1 ~ '^ssl_' AND (current_setting('ssl_passphrase_command') = ''"
	"  OR current_setting('ssl_passphrase_command_supports_reload')::bool))";

/* Recovery fails if the stored objects exceed these limits, which the scratch directory cannot show */
static const struct
{
	const char *setting;
	const char *view;
	const char *objects;
}			stored_limits[] = {
	{"max_prepared_transactions", "pg_prepared_xacts", "prepared transactions"},
	{"max_replication_slots", "pg_replication_slots", "replication slots"},
	{MTM_ORIGINS_SETTING, "pg_replication_origin_status", "replication origins"}
};

/* The cause is part of the message, because only that reaches the node that has asked */
static void
refuse(const char *name, const char *cause, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("cannot change parameter \"%s\" for the cluster: %s", name, cause),
			 hint ? errhint("%s", hint) : 0));
}

static void
check_stored_objects(const char *name, const char *const *params)
{
	const List *found = mtm_match_query(future_value, N_FUTURE_PARAMS, params);
	const char *value = found != NIL ? linitial(found) : "";
	const char *slot;
	int			limit;

	for (size_t i = 0; i < lengthof(stored_limits); i++)
	{
		const char *count;

		if (strcmp(name, stored_limits[i].setting) != 0 || !parse_int(value, &limit, 0, NULL))
			continue;
		count = mtm_match_value(psprintf("SELECT count(*) FROM %s", stored_limits[i].view), NULL);
		if (strtol(count, NULL, 10) > limit)
			refuse(name, psprintf("node %d would not start, because its number of %s is %s", mtm_my_id(), stored_limits[i].objects, count),
				   "Choose a higher value.");
	}
	if (strcmp(name, "wal_level") != 0)
		return;

	/* A server that starts without failover slots removes the reserve itself. */
	slot = mtm_match_value("SELECT slot_name FROM pg_replication_slots WHERE slot_name <> '" MTM_RESERVE_SLOT "'"
						   " AND (lower($1) = 'minimal' OR slot_type = 'logical' AND lower($1) <> 'logical')", value);
	if (slot != NULL)
		refuse(name, psprintf("node %d would not start, because it has replication slot \"%s\"", mtm_my_id(), slot), "Drop the slot first.");
}

/* A missing library would keep all clients out.  The rules for names are those of PostgreSQL's load_libraries(). */
static void
try_libraries(const char *value, bool only_plugins)
{
	List	   *libraries;
	ListCell   *lc;

	if (value == NULL || !SplitDirectoriesString(pstrdup(value), ',', &libraries))
		return;
	foreach(lc, libraries)
	{
		const char *library = lfirst(lc);

		load_file(only_plugins && strchr(library, '/') == NULL ? psprintf("$libdir/plugins/%s", library) : library, only_plugins);
	}
}

static void
try_startup(const char *name, const char *const *params)
{
	const char *settings = linitial(mtm_match_query(future_file, N_FUTURE_PARAMS, params));
	char	   *dir = psprintf(TEMP_DIRECTORY "/pgsql_tmp%d.config", MyProcPid);
	char		output[2048];
	const char *size;
	FILE	   *child;
	int			status;

	PathNameDeleteTemporaryDir(dir);
	PathNameCreateTemporaryDir(TEMP_DIRECTORY, dir);
	PathNameCreateTemporaryDir(dir, psprintf("%s/global", dir));
	copy_file("PG_VERSION", psprintf("%s/PG_VERSION", dir));
	LWLockAcquire(ControlFileLock, LW_SHARED);
	copy_file("global/pg_control", psprintf("%s/global/pg_control", dir));
	LWLockRelease(ControlFileLock);
	mtm_write_text_file(psprintf("%s/postgresql.conf", dir), settings);

	child = OpenPipeStream(psprintf("\"%s\" -C shared_memory_size -D %s -c log_line_prefix= -c lc_messages=C 2>&1", my_exec_path, dir), "r");
	if (child == NULL)
		ereport(ERROR, (errmsg("could not execute \"%s\": %m", my_exec_path)));
	output[fread(output, 1, sizeof(output) - 1, child)] = '\0';
	status = ClosePipeStream(child);
	(void) rmtree(dir, true);
	(void) pg_strip_crlf(output);
	/* log messages can precede the result */
	size = strrchr(output, '\n');
	size = size ? size + 1 : output;
	if (status != 0)
		refuse(name, psprintf("node %d would not start: %s", mtm_my_id(), output), NULL);
	if (strtod(size, NULL) * 1024 * 1024 > (double) sysconf(_SC_PHYS_PAGES) * (double) sysconf(_SC_PAGESIZE))
		refuse(name, psprintf("node %d would need %s MB of shared memory, which is more than its machine has", mtm_my_id(), size), NULL);
}

void
mtm_config_validate(const char *name, const char *value)
{
	const char *allowed = GetConfigOption("allow_alter_system", true, false);
	const char *kind = mtm_match_value("SELECT CASE WHEN local THEN 'local' WHEN source = 'command line' THEN source ELSE context END"
									   " FROM pg_settings s JOIN mtm.node_config c ON c.name = lower(s.name) WHERE c.name = $1", name);
	const char *params[N_FUTURE_PARAMS] = {name, value ? value : "", value ? "true" : "false"};

	if (kind == NULL || (GetConfigOptionFlags(name, false) & (GUC_DISALLOW_IN_FILE | GUC_DISALLOW_IN_AUTO_FILE) && strcmp(kind, "local") != 0))
		refuse(name, "there is no such parameter, or it cannot be set in a configuration file",
			   "The parameters of an extension exist only if its library is preloaded.");
	else if (strcmp(kind, "local") == 0)
		refuse(name, "it belongs to one machine", "Change it in the configuration of each node.");
	else if (strcmp(kind, "command line") == 0)
		refuse(name, psprintf("node %d has it on its command line, which takes precedence", mtm_my_id()), "Change or remove it there.");
	if (allowed != NULL && strcmp(allowed, "off") == 0)
		refuse(name, psprintf("node %d has allow_alter_system turned off", mtm_my_id()), NULL);
	if (value != NULL && strchr(value, '\n') != NULL)
		refuse(name, "the value contains a newline", NULL);
	if (value != NULL)
		(void) set_config_option(name, value, PGC_POSTMASTER, PGC_S_FILE, GUC_ACTION_SET, false, ERROR, false);

	if (strcmp(name, "shared_preload_libraries") == 0 && (value == NULL || mtm_libraries_find_ours(mtm_libraries_of(value)) == NULL))
		refuse(name, "without multimaster, the nodes would stop replicating", "Set it to a list that begins with multimaster.");
	if (strcmp(name, "session_preload_libraries") == 0)
		try_libraries(value, false);
	if (strcmp(name, "local_preload_libraries") == 0)
		try_libraries(value, true);
	/* a reload only logs a bad TLS setting, but the next start fails */
	if ((kind != NULL && strcmp(kind, "postmaster") == 0) || strncmp(name, "ssl_", strlen("ssl_")) == 0)
	{
		check_stored_objects(name, params);
		try_startup(name, params);
	}
}
