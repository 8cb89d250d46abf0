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

#include "identity.h"
#include "position.h"

#define STANDBY_SIGNAL	"standby.signal"
#define RECOVERY_SIGNAL "recovery.signal"
#define BACKUP_LABEL	"backup_label"
#define POLL_MS			10L

static bool
file_exists(const char *path)
{
	struct stat st;

	return lstat(path, &st) == 0;
}

/*
 * The postmaster, before recovery begins.  FATAL when the file cannot be
 * renamed: the server has not started yet, and must not as it is.
 */
void
mtm_copied_check(void)
{
	const char *sign = NULL;

	if (!file_exists(MTM_NODE_FILE))
		return;
	if (file_exists(STANDBY_SIGNAL))
		sign = STANDBY_SIGNAL;
	else if (file_exists(RECOVERY_SIGNAL))
		sign = RECOVERY_SIGNAL;
	else if (file_exists(BACKUP_LABEL))
		sign = BACKUP_LABEL;
	if (sign == NULL)
		return;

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

bool
mtm_copied_load(MtmNodeConfig *config)
{
	return mtm_shared->my_id == 0 && mtm_node_file_load_from(MTM_COPIED_FILE, config);
}

void
mtm_copied_settle(void)
{
	MtmNodeConfig config;

	if (mtm_copied_load(&config))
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

	if (RecoveryInProgress())
		return psprintf("This server is a standby of node %d.  It has replayed that node's transactions up to log index "
						UINT64_FORMAT ".", config->node_id, applied);
	return psprintf("This server was copied from node %d and holds its transactions up to log index " UINT64_FORMAT ".  It is not in a cluster, and changes made here are not replicated.",
					config->node_id, applied);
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
		mtm_nap(POLL_MS);
		CHECK_FOR_INTERRUPTS();
	}
	return true;
}
