/*-------------------------------------------------------------------------
 *
 * config_validate.c
 *		Decides whether this server can run with a new value of a setting.
 *
 * ALTER SYSTEM checks a value only by itself.  It accepts a missing library, or too few worker
 * processes, after which no node would start again.  So for a setting of the whole server, we make a
 * trial start: "postgres -C" in a scratch directory, which runs the checks of PostgreSQL and of init.c.
 *
 * That directory has no slots or databases, and the trial allocates no shared memory.  It therefore
 * reports the values that it has arrived at, and we compare those with the state of this node.  They
 * cannot be read from the files, because one setting can determine the default of another.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/mman.h>
#include <unistd.h>

#include "common/string.h"
#include "miscadmin.h"
#include "storage/copydir.h"
#include "storage/fd.h"
#include "storage/pg_shmem.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/compat/origin.h"
#include "base/compat/workers.h"
#include "base/launcher/launcher.h"
#include "base/util/util.h"
#include "commands/slots/slots.h"
#include "config.h"
#include "match_private.h"

/* The server removes what an error leaves here when it restarts, and backups skip it */
#define TEMP_DIRECTORY "base/pgsql_tmp"
/* Exists only in the directory of a trial start, which fills it with "\nNAME=VALUE" */
#define REPORT_FILE "multimaster_trial"

#define MEGABYTE	((Size) 1024 * 1024)

/* The configuration of the next start, with $1 reset, or set to $2 if $3.  $4 is the setting in question. */
#define WITH_FUTURE \
	"WITH future AS (SELECT DISTINCT ON (name) name, setting" \
	" FROM (SELECT 1 AS part, seqno, lower(name) AS name, setting FROM pg_file_settings" \
	"   WHERE lower(name) <> $1 OR sourcefile !~ '/postgresql[.]auto[.]conf$'" \
	"  UNION ALL SELECT 0, 0, name, boot_val FROM pg_settings WHERE name IN ('ssl_cert_file', 'ssl_key_file')" \
	"  UNION ALL SELECT 2, 0, $1, $2 WHERE $3::bool" \
	"  UNION ALL SELECT 3, 0, name, reset_val FROM pg_settings WHERE source = 'command line') s" \
	" ORDER BY name, part DESC, seqno DESC)"
#define N_FUTURE_PARAMS 4

/* The same as one file for the scratch directory.  TLS is left off if its key's passphrase could need a person. */
static const char future_file[] =
	WITH_FUTURE " SELECT string_agg(format(E'%s = ''%s''\\n', name,"
	"  regexp_replace(CASE WHEN name ~ '^ssl_.*_(file|dir)$' AND setting ~ '^[^/]' THEN current_setting('data_directory') || '/'"
	"   WHEN name = 'ssl_passphrase_command' AND setting <> '' THEN 'cd \"$REAL_PGDATA\"; ' ELSE '' END"
	"   || setting, E'[''\\\\\\\\]', E'\\\\&\\\\&', 'g')), '')"
	" FROM future WHERE name NOT IN ('data_directory', 'config_file', 'log_line_prefix', 'log_destination')"
	" AND (name <> 'ssl' OR $4 ~ '^ssl_' AND (current_setting('ssl_passphrase_command') = ''"
	"  OR current_setting('ssl_passphrase_command_supports_reload')::bool))";

#define ENABLED_SUBSCRIPTIONS "SELECT count(*) FROM pg_subscription WHERE subenabled"

/* Limits that existing objects must not exceed.  $1 is the future multimaster.failover_slots. */
static const struct
{
	const char *setting;
	const char *count;
	const char *objects;
	const char *activity;
}			limits[] = {
	{"max_prepared_transactions", "SELECT count(*) FROM pg_prepared_xacts", "prepared transactions", "start"},
	{"max_replication_slots", "SELECT count(*) + $1::bool::int FROM pg_replication_slots WHERE slot_name <> '" MTM_RESERVE_SLOT "'",
	"replication slots", "start"},
	{MTM_ORIGINS_SETTING, "SELECT count(*) FROM pg_replication_origin_status WHERE local_id NOT BETWEEN 32768 AND 65000", "replication origins", "start"},
	{"max_logical_replication_workers", ENABLED_SUBSCRIPTIONS, "subscriptions", "run all subscriptions"}
};

/* The other settings that a trial start reports */
static const char *const reported[] = {"multimaster.failover_slots", "wal_level", "max_worker_processes", "huge_pages", "shared_memory_type"};

typedef struct Trial
{
	const char *failure;		/* the server's message, or NULL */
	const char *report;			/* empty if our library took no part */
	Size		memory;			/* bytes of shared memory */
} Trial;

/* The cause is part of the message, because only that reaches the node that has asked */
static void
refuse(const char *name, const char *cause, const char *hint)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("cannot change parameter \"%s\" for the cluster: %s", name, cause),
			 hint ? errhint("%s", hint) : 0));
}

/* A missing library would keep all clients out.  The rules for names are those of PostgreSQL's load_libraries(). */
void
mtm_config_try_libraries(const char *name, const char *value)
{
	const bool	only_plugins = strcmp(name, "local_preload_libraries") == 0;
	List	   *libraries;
	ListCell   *lc;

	if (!only_plugins && strcmp(name, "session_preload_libraries") != 0)
		return;
	if (value == NULL || !SplitDirectoriesString(pstrdup(value), ',', &libraries))
		return;
	foreach(lc, libraries)
	{
		const char *library = lfirst(lc);

		load_file(only_plugins && strchr(library, '/') == NULL ? psprintf("$libdir/plugins/%s", library) : library, only_plugins);
	}
}

/* ---- the trial start ---- */

void
mtm_config_report_trial(void)
{
	FILE	   *file = fopen(REPORT_FILE, "r+");
	mtm_worker_iter iter;
	int			workers = 0;
	Size		page;
	int			flags;

	if (file == NULL)
		return;
	for (size_t i = 0; i < lengthof(limits); i++)
		fprintf(file, "\n%s=%s", limits[i].setting, GetConfigOption(limits[i].setting, false, false));
	for (size_t i = 0; i < lengthof(reported); i++)
		fprintf(file, "\n%s=%s", reported[i], GetConfigOption(reported[i], false, false));
	mtm_foreach_worker(iter)
		workers++;
	GetHugePageSize(&page, &flags);
	fprintf(file, "\npermanent workers=%d\nhuge page=%zu\nhuge flags=%d", workers, page, flags);
	if (fclose(file) != 0)
		ereport(FATAL, (errcode_for_file_access(), errmsg("could not write file \"%s\": %m", REPORT_FILE)));
}

static const char *
trial_text(const Trial *trial, const char *name)
{
	const char *line = strstr(trial->report, psprintf("\n%s=", name));

	if (line == NULL)
		elog(ERROR, "the trial start has not reported \"%s\"", name);
	line += strlen(name) + 2;
	return pnstrdup(line, strcspn(line, "\n"));
}

static long
trial_number(const Trial *trial, const char *name)
{
	return strtol(trial_text(trial, name), NULL, 10);
}

static Trial
try_startup(const char *const *params)
{
	const char *settings = linitial(mtm_match_query(future_file, N_FUTURE_PARAMS, params));
	char	   *dir = psprintf(TEMP_DIRECTORY "/pgsql_tmp%d.config", MyProcPid);
	char		output[2048];
	const char *size;
	FILE	   *child;
	int			status;
	Trial		trial;

	PathNameDeleteTemporaryDir(dir);
	PathNameCreateTemporaryDir(TEMP_DIRECTORY, dir);
	PathNameCreateTemporaryDir(dir, psprintf("%s/global", dir));
	copy_file("PG_VERSION", psprintf("%s/PG_VERSION", dir));
	LWLockAcquire(ControlFileLock, LW_SHARED);
	copy_file("global/pg_control", psprintf("%s/global/pg_control", dir));
	LWLockRelease(ControlFileLock);
	mtm_write_text_file(psprintf("%s/postgresql.conf", dir), settings);
	mtm_write_text_file(psprintf("%s/" PG_AUTOCONF_FILENAME, dir), "");	/* or its absence is logged */
	mtm_write_text_file(psprintf("%s/" REPORT_FILE, dir), "");

	child = OpenPipeStream(psprintf("REAL_PGDATA=$PWD \"%s\" -C shared_memory_size -D %s -c log_line_prefix= -c lc_messages=C 2>&1",
									my_exec_path, dir), "r");
	if (child == NULL)
		ereport(ERROR, (errmsg("could not execute \"%s\": %m", my_exec_path)));
	output[fread(output, 1, sizeof(output) - 1, child)] = '\0';
	status = ClosePipeStream(child);
	trial.report = mtm_read_text_file(psprintf("%s/" REPORT_FILE, dir));
	(void) rmtree(dir, true);
	(void) pg_strip_crlf(output);
	/* log messages can precede the result */
	size = strrchr(output, '\n');
	trial.memory = strtoul(size ? size + 1 : output, NULL, 10) * MEGABYTE;
	trial.failure = status != 0 ? pstrdup(output) : NULL;
	return trial;
}

/* ---- what stands in the way of that start: each function completes "node N would", or returns NULL ---- */

static const char *
object_obstacle(const Trial *trial)
{
	const char *failover = trial_text(trial, "multimaster.failover_slots");
	const char *slot;

	if (strcmp(failover, "off") == 0 && (slot = mtm_slot_needing_failover()) != NULL)
		return psprintf("not start, because it has failover slot \"%s\" and multimaster.failover_slots would be off; drop the slot, or keep that setting on", slot);

	/* A server that starts without failover slots removes the reserve itself. */
	slot = mtm_match_value("SELECT slot_name FROM pg_replication_slots WHERE slot_name <> '" MTM_RESERVE_SLOT "'"
						   " AND slot_type = 'logical' AND $1 <> 'logical'", trial_text(trial, "wal_level"));
	if (slot != NULL)
		return psprintf("not start, because it has replication slot \"%s\"; drop the slot first", slot);
	for (size_t i = 0; i < lengthof(limits); i++)
	{
		const long	count = strtol(mtm_match_value(limits[i].count, failover), NULL, 10);
		const long	limit = trial_number(trial, limits[i].setting);

		if (count > limit)
			return psprintf("not %s, because its number of %s is %ld, and %s would be %ld",
							limits[i].activity, limits[i].objects, count, limits[i].setting, limit);
	}
	return NULL;
}

/* Asks the kernel for what is needed beyond the memory that a restart frees.  No page is touched. */
static bool
can_map(Size needed, Size freed, Size page, int flags)
{
	const int64 more = (int64) TYPEALIGN(page, needed) - (int64) TYPEALIGN(page, freed);
	void	   *memory;

	if (more <= 0)
		return true;
	memory = mmap(NULL, more, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS | flags, -1, 0);
	return memory != MAP_FAILED && munmap(memory, more) == 0;
}

static const char *
memory_obstacle(const Trial *trial)
{
	const char *huge = trial_text(trial, "huge_pages");
	const Size	page = trial_number(trial, "huge page");
	const Size	held = strtoul(GetConfigOption("shared_memory_size", false, false), NULL, 10) * MEGABYTE;
	const char *maps = mtm_read_text_file("/proc/self/maps");
	const bool	holds_huge = maps != NULL && strstr(maps, "/anon_hugepage") != NULL;
	Size		held_page;

	GetHugePageSize(&held_page, NULL);
	if (strcmp(huge, "off") != 0 && page != 0 && strcmp(trial_text(trial, "shared_memory_type"), "mmap") == 0 &&
		can_map(trial->memory, holds_huge && held_page == page ? held : 0, page, (int) trial_number(trial, "huge flags")))
		return NULL;
	if (strcmp(huge, "on") == 0)
		return psprintf("not start, because it cannot get %zu MB of shared memory in huge pages; raise vm.nr_hugepages, or use huge_pages = try",
						trial->memory / MEGABYTE);
	if (trial->memory > (Size) sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE) || !can_map(trial->memory, holds_huge ? 0 : held, MEGABYTE, 0))
		return psprintf("need %zu MB of shared memory, which is more than its machine has or allows", trial->memory / MEGABYTE);
	return NULL;
}

int
mtm_min_worker_processes(void)
{
	return mtm_db_count() > 0 ? MTM_MIN_WORKER_PROCESSES : 0;
}

static const char *
worker_obstacle(const Trial *trial)
{
	/* One for DDL and one for the checks; a further database also needs an applier and a worker for its sequences. */
	const int	on_demand = mtm_db_count() > 0 ? 4 : 2;
	const long	busy = trial_number(trial, "permanent workers") + strtol(mtm_match_value(ENABLED_SUBSCRIPTIONS, NULL), NULL, 10);
	const long	needed = Max(mtm_min_worker_processes(), busy + on_demand);
	const long	limit = trial_number(trial, "max_worker_processes");

	return limit < needed ? psprintf("have max_worker_processes = %ld, but needs at least %ld", limit, needed) : NULL;
}

/* The most serious one */
static const char *
find_obstacle(const char *const *params)
{
	const Trial trial = try_startup(params);
	const char *obstacle;

	if (trial.failure != NULL)
		return psprintf("not start: %s", trial.failure);
	if (trial.report == NULL || trial.report[0] == '\0')
		return "stop replicating: shared_preload_libraries must begin with multimaster, and have no library that keeps it from requesting shared memory";
	if ((obstacle = memory_obstacle(&trial)) != NULL || (obstacle = object_obstacle(&trial)) != NULL)
		return obstacle;
	return worker_obstacle(&trial);
}

const char *
mtm_config_start_obstacle(void)
{
	return find_obstacle((const char *[N_FUTURE_PARAMS]) {"", "", "false", "ssl_cert_file"});
}

/* An obstacle that exists without the change does not count.  Otherwise neither of two bad values could be corrected. */
static void
check_next_start(const char *name, const char *value)
{
	const char *changed[N_FUTURE_PARAMS] = {name, value ? value : "", value ? "true" : "false", name};
	const char *unchanged[N_FUTURE_PARAMS] = {"", "", "false", name};
	const char *obstacle = find_obstacle(changed);
	const char *existing;

	if (obstacle == NULL)
		return;
	existing = find_obstacle(unchanged);
	if (existing == NULL || strcmp(existing, obstacle) != 0)
		refuse(name, psprintf("node %d would %s", mtm_my_id(), obstacle), NULL);
	ereport(WARNING, (errmsg("with or without this change, node %d would %s", mtm_my_id(), obstacle)));
}

void
mtm_config_validate(const char *name, const char *value)
{
	const char *allowed = GetConfigOption("allow_alter_system", true, false);
	const char *kind = mtm_match_value("SELECT CASE WHEN local THEN 'local' WHEN source = 'command line' THEN source ELSE context END"
									   " FROM pg_settings s JOIN mtm.node_config c ON c.name = lower(s.name) WHERE c.name = $1", name);
	bool		is_on;

	/* SET accepts more names than a configuration file does.  Those with "mtm." are notes of mtm about one machine. */
	if (kind == NULL)
		kind = mtm_match_value("SELECT 'custom' WHERE $1 ~ '^(?!mtm[.]|multimaster[.])[a-z_][a-z0-9_]*[.][a-z_][a-z0-9_]*$'", name);
	if (kind == NULL || (GetConfigOptionFlags(name, true) & (GUC_DISALLOW_IN_FILE | GUC_DISALLOW_IN_AUTO_FILE) && strcmp(kind, "local") != 0))
		refuse(name, "there is no such parameter, or it cannot be set in a configuration file", NULL);
	else if (strcmp(kind, "local") == 0)
		refuse(name, "it belongs to one machine", "Change it in the configuration of each node.");
	else if (strcmp(kind, "command line") == 0)
		refuse(name, psprintf("node %d has it on its command line, which takes precedence", mtm_my_id()), "Change or remove it there.");
	if (allowed != NULL && strcmp(allowed, "off") == 0)
		refuse(name, psprintf("node %d has allow_alter_system turned off", mtm_my_id()), NULL);
	if (value != NULL && strchr(value, '\n') != NULL)
		refuse(name, "the value contains a newline", NULL);
	if (value != NULL && strcmp(name, "fsync") == 0 && parse_bool(value, &is_on) && !is_on)
		refuse(name, "a node could lose acknowledged commits without it", NULL);
	if (value != NULL)
		(void) set_config_option(name, value, PGC_POSTMASTER, PGC_S_FILE, GUC_ACTION_SET, false, ERROR, false);

	mtm_config_try_libraries(name, value);
	/* a reload lets some values pass with which the next start fails, as of TLS settings and max_wal_size */
	if (kind != NULL && (strcmp(kind, "postmaster") == 0 || strcmp(kind, "sighup") == 0))
		check_next_start(name, value);
}
