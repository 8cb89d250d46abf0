/*-------------------------------------------------------------------------
 *
 * anchor.c
 *		Ties a node's database to the log that was applied to it.
 *
 * The WAL records only the index of the last applied entry.  That is ambiguous
 * when the database is paired with another log: an old copy of pg_multimaster,
 * whose uncommitted tail was later overwritten, or the log of another survivor
 * after mtm.force_quorum().  The anchor is the index and term of a recently
 * applied entry.  It is stored outside pg_multimaster, next to the progress of
 * the replication origins, so that it is copied and restored with the database.
 *
 * Logs can only begin to differ where a term begins.  So the file is written
 * when the term changes, and at exit.  It is not synced, which would make the
 * worker wait for the disk during a failover: an outdated anchor is still a
 * committed entry, and a missing one only skips the check.
 *
 * The file also has the highest epoch with which any member has started.  A node
 * starts above that epoch.  A rebuilt one gets the file with its database, and its
 * own clock might be behind the one that its predecessor once had.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <unistd.h>

#include "storage/fd.h"

#include "anchor.h"
#include "database.h"
#include "renewal.h"

#define ANCHOR_FILE		"pg_logical/multimaster_anchor"
/* Fixed length, within one sector: the file is overwritten in place */
#define ANCHOR_FORMAT	"version = 1\ncluster = %016llx\nindex = %020llu\nterm = %020llu\n"
#define EPOCH_FORMAT	"epoch = %010u\n"	/* follows since release 1.9 */

static unsigned long long anchor_cluster;
static unsigned long long anchor_index = 0;
static unsigned long long anchor_term = 0;
static uint32 highest_epoch = 0;
static bool unchecked = false;	/* loaded, and not yet compared with the log */
static bool dirty = false;

uint32
mtm_anchor_load_epoch(void)
{
	const char *value = mtm_has_database ? mtm_find_text_value(mtm_read_text_file(ANCHOR_FILE), "epoch") : NULL;

	highest_epoch = value ? (uint32) strtoul(value, NULL, 10) : 0;
	return highest_epoch;
}

void
mtm_anchor_load(uint64 cluster)
{
	char	   *text = mtm_has_database ? mtm_read_text_file(ANCHOR_FILE) : NULL;

	/* A database that was restored into a new cluster starts a new history */
	unchecked = text != NULL &&
		sscanf(text, ANCHOR_FORMAT, &anchor_cluster, &anchor_index, &anchor_term) == 3 &&
		(anchor_cluster == cluster || mtm_renewal_is_former(anchor_cluster));
	if (!unchecked)
		anchor_index = anchor_term = 0;
	anchor_cluster = cluster;
}

uint64
mtm_anchor_check(struct log_store *store, uint64 upto)
{
	if (!unchecked || anchor_index > upto)
		return 0;
	Assert(upto <= log_last(store));
	if (anchor_index + 1 >= log_first(store) && log_term(store, anchor_index) != anchor_term)
		return anchor_index;
	unchecked = false;
	return 0;
}

void
mtm_anchor_advance(uint64 index, uint64 term, uint32 epoch)
{
	const bool	save_now = term != anchor_term || epoch > highest_epoch;

	highest_epoch = Max(highest_epoch, epoch);
	if (!mtm_has_database || unchecked || index <= anchor_index)
		return;
	anchor_index = index;
	anchor_term = term;
	dirty = true;
	if (save_now)
		mtm_anchor_save();
}

void
mtm_anchor_save(void)
{
	char		text[160];
	int			len;
	int			fd;

	if (!dirty)
		return;
	dirty = false;
	len = snprintf(text, sizeof(text), ANCHOR_FORMAT EPOCH_FORMAT, anchor_cluster, anchor_index, anchor_term, highest_epoch);
	fd = BasicOpenFile(ANCHOR_FILE, O_WRONLY | O_CREAT | PG_BINARY);
	if (fd >= 0)
		errno = ENOSPC;			/* a short write does not set it */
	if (fd < 0 || write(fd, text, len) != len)
		ereport(LOG,
				(errcode_for_file_access(),
				 errmsg("could not write file \"%s\": %m", ANCHOR_FILE)));
	if (fd >= 0)
		close(fd);
}
