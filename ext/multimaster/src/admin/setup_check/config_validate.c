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

#include "base/util/util.h"
#include "config.h"
#include "match_private.h"

/* The server removes what an error leaves here when it restarts, and backups skip it */
#define TEMP_DIRECTORY "base/pgsql_tmp"

/* The configuration of the next start as a single file, with $1 reset, or set to $2 if $3 */
static const char future_file[] =
	"SELECT string_agg(format(E'%s = ''%s''\\n', name, regexp_replace(setting, E'[''\\\\\\\\]', E'\\\\&\\\\&', 'g')), '' ORDER BY part, seqno)"
	" FROM (SELECT 1 AS part, seqno, lower(name) AS name, setting FROM pg_file_settings"
	"   WHERE lower(name) <> $1 OR sourcefile !~ '/postgresql[.]auto[.]conf$'"
	"  UNION ALL SELECT 2, 0, $1, $2 WHERE $3::bool"
	"  UNION ALL SELECT 3, 0, name, reset_val FROM pg_settings WHERE source = 'command line') s"
	" WHERE name NOT IN ('data_directory', 'config_file', 'log_line_prefix', 'log_destination')";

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
try_startup(const char *name, const char *value)
{
	const char *params[] = {name, value ? value : "", value ? "true" : "false"};
	const char *settings = linitial(mtm_match_query(future_file, lengthof(params), params));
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
	List	   *libraries;
	ListCell   *lc;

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
	/* a missing library would keep all clients out */
	if (strcmp(name, "session_preload_libraries") == 0 && value != NULL && SplitDirectoriesString(pstrdup(value), ',', &libraries))
	{
		foreach(lc, libraries)
			load_file(lfirst(lc), false);
	}
	if (kind != NULL && strcmp(kind, "postmaster") == 0)
		try_startup(name, value);
}
