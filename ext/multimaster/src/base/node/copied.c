/*-------------------------------------------------------------------------
 *
 * copied.c
 *		A copy of a node is not that node.
 *
 * A physical standby, a base backup and the target of pg_rewind hold the
 * node's own files: its id, its votes and a part of its log.  Were such a
 * server to start consensus (a standby does when it is promoted), two servers
 * would vote as one member, and acknowledged commits could be lost.
 *
 * C1. A data directory with standby.signal, recovery.signal or backup_label
 *	   is a copy: a running node never has any of them.
 * C2. Before the first record is replayed, the copy's node file is renamed to
 *	   copied_from, durably.  From then on the server is in no cluster,
 *	   whatever happens to the signal files, and the log and the votes that
 *	   came along are removed.
 * C3. The position in the cluster's order is in the WAL (position.c), so a
 *	   standby's position is exact without any log.
 * C4. A standby becomes a node of its own, with another id, by mtm.add_node():
 *	   it gets a node file, while copied_from stays, and ends its recovery.  Should
 *	   it be started anew before that, it is the copy that it was.
 * C5. A copy may have been restored at the address of a node whose cluster still
 *	   runs.  So the replicated database stays read-only after recovery
 *	   (admin/functions/restored.c), until the server becomes a node, or mtm.node_forget() or
 *	   "mtm standby promote" releases it.  The first line "read_only" of copied_from
 *	   says which.  A copy that was promoted before release 1.7 has none, and may be
 *	   in use as a standalone server.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/timestamp.h"

#include "base/util/util.h"
#include "identity.h"
#include "position.h"

#define STANDBY_SIGNAL	"standby.signal"
#define RECOVERY_SIGNAL "recovery.signal"
#define BACKUP_LABEL	"backup_label"
#define POLL_MS			10L
#define READ_ONLY_KEY	"read_only"

/* Set in the postmaster; spares all other servers the reading of the file */
static bool may_be_read_only = false;

static bool
file_exists(const char *path)
{
	struct stat st;

	return lstat(path, &st) == 0;
}

static const char *
read_only_value(void)
{
	return mtm_find_text_value(mtm_read_text_file(MTM_COPIED_FILE), READ_ONLY_KEY);
}

static void
set_read_only(const char *value)
{
	mtm_write_text_file(MTM_COPIED_FILE, psprintf(READ_ONLY_KEY " = %s\n%s", value, mtm_read_text_file(MTM_COPIED_FILE)));
}

/* A backup may have left out pg_multimaster, or the file may be damaged.  A copy that was released has no mark. */
static void
replace_lost_file(void)
{
	const char *mark = mtm_read_text_file(MTM_MARK_FILE);

	if (mark == NULL || mtm_find_text_value(mtm_read_text_file(MTM_COPIED_FILE), "members") != NULL)
		return;
	(void) MakePGDirectory(MTM_DIRECTORY);
	mtm_write_text_file(MTM_COPIED_FILE, psprintf(READ_ONLY_KEY " = on\n%s", mark));
}

/* C2 */
static void
give_up_identity(const char *sign)
{
	if (file_exists(MTM_COPIED_FILE))
		durable_unlink(MTM_NODE_FILE, FATAL);	/* C4 */
	else
		durable_rename(MTM_NODE_FILE, MTM_COPIED_FILE, FATAL);
	ereport(LOG,
			(errmsg("this data directory is a copy of a cluster's node: it is not participating in the cluster"),
			 errdetail("There is a file \"%s\"; file \"%s\" became \"%s\".",
					   sign, MTM_NODE_FILE, MTM_COPIED_FILE)));
	/* they are the node's, and worth nothing here */
	if (unlink(MTM_EPOCH_FILE) < 0 && errno != ENOENT)
		ereport(WARNING,
				(errmsg("could not remove file \"%s\": %m", MTM_EPOCH_FILE)));
	if (file_exists(MTM_LOG_DIRECTORY) && !rmtree(MTM_LOG_DIRECTORY, true))
		ereport(WARNING,
				(errmsg("some files in directory \"%s\" could not be removed", MTM_LOG_DIRECTORY)));
}

/*
 * The postmaster, before recovery begins.  FATAL when a file cannot be
 * changed: the server has not started yet, and must not as it is.
 */
void
mtm_copied_check(void)
{
	const char *sign = file_exists(STANDBY_SIGNAL) ? STANDBY_SIGNAL :
		file_exists(RECOVERY_SIGNAL) ? RECOVERY_SIGNAL :
		file_exists(BACKUP_LABEL) ? BACKUP_LABEL : NULL;

	if (sign != NULL && file_exists(MTM_NODE_FILE))
		give_up_identity(sign);
	else if (!file_exists(MTM_NODE_FILE) && (sign != NULL || file_exists(MTM_COPIED_FILE)))
		replace_lost_file();
	may_be_read_only = file_exists(MTM_COPIED_FILE);
	if (sign != NULL && may_be_read_only && read_only_value() == NULL)
		set_read_only("on");
	/* as in mtm_node_file_check_position() */
	if (may_be_read_only && !file_exists(MTM_ORIGINS_FILE))
		mtm_write_text_file(MTM_COPIED_FILE, psprintf("%slost_position = 1\n", mtm_read_text_file(MTM_COPIED_FILE)));
}

bool
mtm_copied_is_read_only(MtmNodeConfig *config)
{
	const char *value;

	if (!may_be_read_only || mtm_shared->is_node || RecoveryInProgress())
		return false;
	replace_lost_file();
	value = read_only_value();
	may_be_read_only = value != NULL && strcmp(value, "on") == 0;
	return may_be_read_only && mtm_copied_load(config);
}

void
mtm_copied_release(void)
{
	MtmNodeConfig config;

	if (!mtm_copied_is_read_only(&config))
		return;
	mtm_node_unmark_database();
	set_read_only("off");
	ereport(LOG, (errmsg("this copy of node %d now accepts writes as a standalone server", config.node_id)));
}

static const char *
remedy(const MtmNodeConfig *config)
{
	return psprintf("If the cluster still runs, %s.  Otherwise create a new cluster from this server, or make it a standalone server with SELECT mtm.node_forget(cluster_id) FROM mtm.status().",
					config->eventual ? "remove the node with mtm.part_node() and join a new one" :
					"replace this server with \"mtm node rebuild\"");
}

void
mtm_copied_refuse(int elevel, int sqlerrcode)
{
	MtmNodeConfig config;

	if (mtm_copied_is_read_only(&config))
		ereport(elevel,
				(errcode(sqlerrcode),
				 errmsg("this server " MTM_COPIED_PHRASE " of node %d, and is not in a cluster", config.node_id),
				 errdetail("Database \"%s\" is read-only, because changes would not be replicated.  Superusers can read it, and so can sessions with options='-c multimaster.allow_stale_reads=on'.",
						   config.database),
				 errhint("%s", remedy(&config)),
				 mtm_errcause(MTM_CAUSE_COPY)));
}

bool
mtm_copied_load(MtmNodeConfig *config)
{
	return mtm_shared->my_id == 0 && mtm_node_file_load_from(MTM_COPIED_FILE, config);
}

void
mtm_copied_settle(void)
{
	MtmNodeConfig config;

	/* an asynchronous node has no origin */
	if (mtm_copied_load(&config) && config.origin != InvalidRepOriginId)
		mtm_position_settle(config.origin, mtm_copied_applied(&config));
}

uint64
mtm_copied_applied(const MtmNodeConfig *config)
{
	return mtm_position_applied(config->origin);
}

const char *
mtm_copied_sentence(const MtmNodeConfig *config)
{
	uint64		applied = mtm_copied_applied(config);
	MtmNodeConfig same;

	if (RecoveryInProgress())
		return psprintf("This server is a standby of node %d.  It has replayed that node's transactions up to log index "
						UINT64_FORMAT ".", config->node_id, applied);
	return psprintf("This server was copied from node %d and holds its transactions up to log index " UINT64_FORMAT ".  It is not in a cluster, and %s",
					config->node_id, applied,
					mtm_copied_is_read_only(&same) ? psprintf("is read-only.  %s", remedy(config)) : "changes made here are not replicated.");
}

/*
 * Wait until a standby has replayed index.  Replay wakes nobody when it
 * advances an origin, hence the polling.
 */
bool
mtm_copied_wait(const MtmNodeConfig *config, uint64 index, int64 timeout_ms)
{
	TimestampTz deadline = 0;

	if (timeout_ms >= 0)
		deadline = TimestampTzPlusMilliseconds(mtm_steady_time(), timeout_ms);
	while (mtm_copied_applied(config) < index)
	{
		if (!RecoveryInProgress())
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("log index " UINT64_FORMAT " will never be applied on this server", index),
					 errdetail("%s", mtm_copied_sentence(config))));
		if (timeout_ms >= 0 && mtm_steady_time() >= deadline)
			return false;
		mtm_wait(POLL_MS, MTM_WAIT_APPLY);
	}
	return true;
}
