/*-------------------------------------------------------------------------
 *
 * disks.c
 *		Rules about free disk space.
 *
 * Only the file system's own figures count.  An error with SQLSTATE 53100 proves nothing:
 * any user can raise one, and a query's temporary files are gone as soon as it has failed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <dirent.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "access/xlog_internal.h"
#include "commands/tablespace.h"

#include "diagnosis_private.h"

#define MB				(UINT64CONST(1024) * 1024)
#define GB				(1024 * MB)
/* Consecutive samples after which a disk becomes full, or ceases to be */
#define STEADY_SAMPLES	4

const char *const mtm_disk_uses[] = {"data", "wal", "log", "journal", "tablespace"};
const char *const mtm_disk_titles[] = {"data", "WAL", "Raft log", "journal", "tablespace"};

/* A tenth is too little of a small disk, which WAL alone can fill, and too much of a huge one. */
static uint64
low_limit(const MtmDisk *disk)
{
	return Max(Min(disk->size / 10, 200 * GB), Min(disk->size / 5, GB));
}

/* Not zero, because logs grow by whole segments and file systems keep some blocks for themselves */
static uint64
full_limit(const MtmDisk *disk)
{
	return Min(disk->size / 50, 32 * MB);
}

static bool
few_inodes(const MtmDisk *disk)
{
	return disk->free_inodes < Min((disk->inodes + 9) / 10, 100000);
}

/* The space that a new file can have */
static uint64
usable(const MtmDisk *disk)
{
	return disk->inodes > 0 && disk->free_inodes == 0 ? 0 : disk->free;
}

/* For ranking only.  Negative for a disk that is full, or could still be. */
static double
room(const MtmDisk *disk)
{
	if (usable(disk) < 2 * full_limit(disk))
		return (double) usable(disk) / (double) full_limit(disk) - 2;
	return few_inodes(disk) ? 0 : (double) disk->free / (double) low_limit(disk);
}

static MtmDisk
measure(const char *path)
{
	MtmDisk		disk = {0};
	struct statvfs fs;
	struct stat st;

	if (stat(path, &st) != 0 || statvfs(path, &fs) != 0)
		return disk;
	disk.device = st.st_dev;
	disk.size = (uint64) (fs.f_blocks - fs.f_bfree + fs.f_bavail) * fs.f_frsize;
	disk.free = (uint64) fs.f_bavail * fs.f_frsize;
	disk.inodes = fs.f_files;
	disk.free_inodes = fs.f_favail;
	return disk;
}

/* Fills in the figures for each use.  Runs in the sampling thread. */
void
mtm_disks_measure(MtmDisk *disks, Oid home)
{
	MtmDisk    *worst = &disks[MTM_DISK_TABLESPACE];
	char		path[MAXPGPATH];
	DIR		   *dir;

	memset(disks, 0, MTM_DISK_USES * sizeof(MtmDisk));
	disks[MTM_DISK_DATA] = measure("base");
	disks[MTM_DISK_WAL] = measure(XLOGDIR);
	disks[MTM_DISK_LOG] = measure(MTM_DIRECTORY "/log");

	/* A node without a Raft log has a journal, which is a table. */
	snprintf(path, sizeof(path), "base/%u", home);
	if (disks[MTM_DISK_LOG].size == 0)
		disks[MTM_DISK_JOURNAL] = measure(path);

	if ((dir = opendir("pg_tblspc")) == NULL)
		return;
	for (const struct dirent *entry; (entry = readdir(dir)) != NULL;)
	{
		MtmDisk		disk;

		if (!OidIsValid(atooid(entry->d_name)))
			continue;
		snprintf(path, sizeof(path), "pg_tblspc/%s", entry->d_name);
		disk = measure(path);
		disk.tablespace = atooid(entry->d_name);
		if (disk.size > 0 && (worst->size == 0 || room(&disk) < room(worst)))
			*worst = disk;
	}
	closedir(dir);
}

/* Updates "disks" from a new sample, and tells the consensus worker whether any is full */
void
mtm_disks_assess(MtmDisk *disks, const MtmDisk *measured)
{
	static int	contrary[MTM_DISK_USES];
	bool		any_full = false;

	for (int use = 0; use < MTM_DISK_USES; use++)
	{
		MtmDisk    *disk = &disks[use];
		const bool	was_full = disk->full;
		const bool	looks_full = usable(&measured[use]) < (was_full ? 2 : 1) * full_limit(&measured[use]);

		*disk = measured[use];
		if (looks_full == was_full || disk->size == 0 || ++contrary[use] == STEADY_SAMPLES)
			contrary[use] = 0;
		disk->full = contrary[use] == 0 ? looks_full : was_full;
		disk->low = disk->full || disk->free < low_limit(disk) || few_inodes(disk);
		any_full |= disk->full;
	}
	mtm_shared->no_room_for_vote = usable(&disks[MTM_DISK_LOG]) < MB;
	mtm_shared->disk_full = any_full;
}

/* Lists the uses that share this disk's problem, and marks them as reported */
static char *
uses_of(const Findings *f, const MtmDisk *disk, bool *reported)
{
	StringInfoData text;

	initStringInfo(&text);
	for (int use = 0; use < MTM_DISK_USES; use++)
	{
		const MtmDisk *other = &f->result.resources.disk[use];
		const char *name;

		if (!other->low || other->full != disk->full || other->device != disk->device)
			continue;
		reported[use] = true;
		appendStringInfo(&text, "%s%s", text.len > 0 ? ", " : "", mtm_disk_titles[use]);
		if (f->logged_in && use == MTM_DISK_TABLESPACE && (name = get_tablespace_name(other->tablespace)) != NULL)
			appendStringInfo(&text, " \"%s\"", name);
	}
	return text.data;
}

void
mtm_diagnose_disks(Findings *f)
{
	bool		reported[MTM_DISK_USES] = {0};

	if (f->result.resources.unresponsive)
		mtm_problem(f, "disk_unresponsive", MTM_RISK, f->my_id,
					"A file system of node %d does not respond, so its disks, certificates and backups are not being checked.", f->my_id)->remedy =
			"Check the mounts that hold its data directory, WAL, tablespaces and certificates.";
	for (int use = 0; use < MTM_DISK_USES; use++)
	{
		const MtmDisk *disk = &f->result.resources.disk[use];
		const char *details;
		const char *remedy = "Free up space on that disk, or enlarge it. Never delete files in pg_wal or pg_multimaster.";

		if (!disk->low || reported[use])
			continue;
		details = psprintf("(%s): %s of %s free", uses_of(f, disk, reported), mtm_size_text(disk->free), mtm_size_text(disk->size));
		if (few_inodes(disk))
		{
			details = psprintf("%s, and " UINT64_FORMAT " of " UINT64_FORMAT " inodes", details, disk->free_inodes, disk->inodes);
			remedy = "Each file takes an inode: delete unneeded files on that disk, or enlarge it. Never delete files in pg_wal or pg_multimaster.";
		}
		/* A node with a journal does not drain itself. */
		if (disk->full && f->result.resources.disk[MTM_DISK_JOURNAL].size > 0 && mtm_service() == MTM_SERVICE_ACTIVE)
			remedy = psprintf("%s Until then, send its clients to the other nodes: mtm node drain %d%s", remedy, f->my_id, f->target);
		if (disk->full)
			mtm_problem(f, "disk_full", MTM_RISK, f->my_id, "Node %d has a full disk %s.%s", f->my_id, details,
						mtm_shared->disk_drains ? " It drains until there is space again, and then returns to service by itself." : "")->remedy = remedy;
		else
			mtm_problem(f, "disk_low", MTM_RISK, f->my_id, "Node %d is running out of %s %s.", f->my_id,
						few_inodes(disk) ? "inodes" : "disk space", details)->remedy = remedy;
	}
}
