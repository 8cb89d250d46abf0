/*-------------------------------------------------------------------------
 *
 * next_start.c
 *		Finds out in advance whether this node would start and replicate after a restart.
 *
 * A reboot or a package upgrade does not ask first, so the status must know at all times.  The check
 * reads the configuration files and makes a trial start, which is too slow for the diagnosis.  It
 * therefore runs in the background, and leaves its result in shared memory.  That happens after each
 * reload, and now and then for files that were edited without one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <grp.h>
#include <netdb.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "postmaster/postmaster.h"
#include "storage/lwlock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/varlena.h"

#include "base/util/util.h"
#include "config.h"
#include "consensus/raft_log/log.h"
#include "match_private.h"
#include "start_query.h"

#define IDLE_MS		600000
/* An obstacle such as a missing library can go away without a reload. */
#define REPEAT_MS	10000

/* Protected by status_lock */
typedef struct NextStart
{
	uint64		due_ms;			/* by the lease clock */
	char		obstacle[MTM_REASON_MAX];
} NextStart;

static NextStart *next_start;

static void
init_area(void *memory)
{
	next_start = memory;
}

void
mtm_next_start_init(void)
{
	mtm_shared_area_add("multimaster next start", sizeof(NextStart), 0, init_area);
}

static void
set_due(uint64 due_ms)
{
	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	next_start->due_ms = due_ms;
	LWLockRelease(mtm_shared->status_lock);
}

bool
mtm_next_start_is_due(void)
{
	bool		due;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	due = next_start->due_ms <= mtm_lease_clock_ms();
	LWLockRelease(mtm_shared->status_lock);
	return due;
}

/* Has the check repeated in the background */
void
mtm_next_start_request(void)
{
	set_due(0);
}

/* The value that a setting would have after a restart.  NULL only if its default is. */
static const char *
future_setting(const char *name)
{
	return mtm_match_value("SELECT coalesce(CASE source WHEN 'command line' THEN reset_val END,"
						   " (SELECT f.setting FROM pg_file_settings f WHERE lower(f.name) = $1 ORDER BY seqno DESC LIMIT 1), boot_val)"
						   " FROM pg_settings WHERE name = $1", name);
}

static const char *
unreadable(const char *path)
{
	return path != NULL && access(path, R_OK) != 0 ? psprintf("not start: could not read \"%s\": %m", path) : NULL;
}

/* The server creates a missing directory only if "creates" is set, and never its parent */
static const char *
unwritable(const char *setting, const char *path, bool creates)
{
	char		parent[MAXPGPATH];

	if (access(path, W_OK | X_OK) == 0)
		return NULL;
	strlcpy(parent, path, sizeof(parent));
	canonicalize_path(parent);
	get_parent_directory(parent);
	if (creates && errno == ENOENT && access(parent[0] != '\0' ? parent : ".", W_OK | X_OK) == 0)
		return NULL;
	return psprintf("not start: could not write to \"%s\" of %s: %m", path, setting);
}

static const char *
directory_obstacle(void)
{
	List	   *directories;
	ListCell   *lc;
	const char *obstacle = NULL;
	bool		collects;

	if (parse_bool(future_setting("logging_collector"), &collects) && collects)
		obstacle = unwritable("log_directory", future_setting("log_directory"), true);
	if (!SplitDirectoriesString(pstrdup(future_setting("unix_socket_directories")), ',', &directories))
		return "not start: unix_socket_directories is not a valid list";
	foreach(lc, directories)
	{
		/* abstract sockets have no file */
		if (obstacle == NULL && *(const char *) lfirst(lc) != '@')
			obstacle = unwritable("unix_socket_directories", lfirst(lc), false);
	}
	return obstacle;
}

static bool
can_listen(const char *host)
{
	const struct addrinfo hint = {.ai_flags = AI_PASSIVE,.ai_socktype = SOCK_STREAM};
	struct addrinfo *addresses;
	bool		can = false;

	if (getaddrinfo(strcmp(host, "*") == 0 ? NULL : host, "0", &hint, &addresses) != 0)
		return false;
	for (const struct addrinfo *a = addresses; a != NULL && !can; a = a->ai_next)
	{
		const int	sock = socket(a->ai_family, SOCK_STREAM, 0);

		can = sock >= 0 && bind(sock, a->ai_addr, a->ai_addrlen) == 0;
		if (sock >= 0)
			close(sock);
	}
	freeaddrinfo(addresses);
	return can;
}

/* Like the postmaster, this is content with one usable address.  An unchanged list has worked before. */
static const char *
listen_obstacle(void)
{
	const char *future = future_setting("listen_addresses");
	List	   *hosts;
	ListCell   *lc;

	if (strcmp(future, ListenAddresses) == 0)
		return NULL;
	if (SplitGUCList(pstrdup(future), ',', &hosts))
	{
		foreach(lc, hosts)
		{
			if (can_listen(lfirst(lc)))
				return NULL;
		}
	}
	return psprintf("not be reachable: listen_addresses = '%s' has no address of its machine", future);
}

/* The worker keeps its files open, and would not notice that they have been deleted */
static const char *
log_obstacle(void)
{
	struct log_error error;
	struct log_reader *reader;
	uint64		first = 0;

	/* only a node that takes part in Raft has a log */
	if (mtm_shared->term == 0 || !mtm_serves())
		return NULL;
	if ((reader = log_reader_open(MTM_LOG_DIRECTORY, mtm_shared->cluster, &error)) != NULL)
		first = log_reader_first(reader);
	log_reader_close(reader);
	return first == 0 ? "not rejoin without a rebuild, because the files in \"" MTM_LOG_DIRECTORY "\" are gone" : NULL;
}

/* What the postmaster requires of the real data directory and machine, which a trial start does not see */
static const char *
file_obstacle(void)
{
	/* These are usually empty, and get lost in cleanups */
	static const char *const directories[] = {"pg_commit_ts", "pg_dynshmem", "pg_logical/mappings", "pg_logical/snapshots",
	"pg_notify", "pg_replslot", "pg_serial", "pg_snapshots", "pg_tblspc", "pg_twophase"};
	static const char *const signals[] = {"backup_label", "recovery.conf", "recovery.signal", "standby.signal"};
	const char *obstacle;
	const char *group;
	struct stat st;

	if (stat(".", &st) == 0 && (st.st_mode & (S_IWGRP | S_IRWXO)) != 0)
		return "not start: its data directory must have mode 0700 or 0750";
	for (size_t i = 0; i < lengthof(directories); i++)
	{
		if ((obstacle = unreadable(directories[i])) != NULL)
			return obstacle;
	}
	for (size_t i = 0; i < lengthof(signals); i++)
	{
		if (access(signals[i], F_OK) == 0)
			return psprintf("not rejoin, because its data directory has a file \"%s\"", signals[i]);
	}
	if ((obstacle = unreadable(ConfigFileName)) != NULL || (obstacle = unreadable(HbaFileName)) != NULL ||
		(obstacle = unreadable(future_setting("hba_file"))) != NULL)
		return obstacle;
	group = future_setting("unix_socket_group");
	if (group != NULL && group[strspn(group, "0123456789")] != '\0' && getgrnam(group) == NULL)
		return psprintf("not start: group \"%s\" of unix_socket_group does not exist", group);
	if ((obstacle = directory_obstacle()) != NULL || (obstacle = listen_obstacle()) != NULL)
		return obstacle;
	return log_obstacle();
}

static void
load_client_libraries(void *unused)
{
	mtm_config_try_libraries("session_preload_libraries", future_setting("session_preload_libraries"));
	mtm_config_try_libraries("local_preload_libraries", future_setting("local_preload_libraries"));
}

/* The other nodes and the mtm command log in without these libraries, and would not notice. */
static const char *
client_obstacle(void)
{
	const ErrorData *error = mtm_attempt(load_client_libraries, NULL);

	return error != NULL ? psprintf("refuse all clients, because it cannot preload their libraries: %s", error->message) : NULL;
}

/* Checks now, and publishes the result.  Returns what completes "this node would", or NULL.  Needs a transaction. */
const char *
mtm_next_start_check(void)
{
	const uint64 retry_ms = mtm_lease_clock_ms() + REPEAT_MS;
	const char *obstacle;

	/* This remains in effect after an error.  A reload during the check replaces it. */
	set_due(retry_ms);
	obstacle = file_obstacle();
	if (obstacle == NULL)
		obstacle = mtm_match_value("SELECT o FROM " MTM_FILES_OBSTACLE " o WHERE o IS NOT NULL", NULL);
	if (obstacle == NULL)
		obstacle = mtm_config_start_obstacle();
	if (obstacle == NULL)
		obstacle = client_obstacle();

	LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
	strlcpy(next_start->obstacle, obstacle != NULL ? obstacle : "", sizeof(next_start->obstacle));
	if (obstacle == NULL && next_start->due_ms == retry_ms)
		next_start->due_ms += IDLE_MS;
	LWLockRelease(mtm_shared->status_lock);
	return obstacle;
}

/* The result of the last check */
const char *
mtm_next_start_obstacle(void)
{
	char		obstacle[MTM_REASON_MAX];

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	strlcpy(obstacle, next_start->obstacle, sizeof(obstacle));
	LWLockRelease(mtm_shared->status_lock);
	return obstacle[0] != '\0' ? pstrdup(obstacle) : NULL;
}
