/*-------------------------------------------------------------------------
 *
 * resources.c
 *		Samples disks, certificate files, the backup record and checksum failures for the rules.
 *
 * A file system can hang, and the HTTP worker must go on answering health checks.  So once
 * a second it starts a thread for the system calls, and later evaluates what that has found.
 * Another background worker would need a slot that an upgraded server may not have.
 *
 * There is at most one such thread.  It touches only "sample", and uses neither the server's
 * state nor OpenSSL, so the process can exit at any time.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#include "admin/setup_check/match.h"
#include "base/compat/checksum_failures.h"
#include "diagnosis_private.h"

#define AREA_NAME		"multimaster resources"
#define PERIOD_MS		1000
/* Counted in periods, so that a suspended machine does not look like a hanging disk */
#define UNRESPONSIVE_AFTER 30

static MtmResources *published; /* in shared memory; written by the HTTP worker */
static LWLock *lock;

static struct
{
	Oid			home;
	MtmDisk		disk[MTM_DISK_USES];
	TlsFiles	tls;
	FileCopy	backup;
}			sample;
static pthread_t thread;
static bool sampling = false;	/* the thread owns "sample" */

static void
init_area(void *memory)
{
	published = memory;
	lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
}

void
mtm_resources_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(MtmResources), 0, init_area);
	mtm_shared_locks_add(AREA_NAME, 1);
}

/* Returns the latest findings, in any process */
MtmResources
mtm_resources(void)
{
	MtmResources copy;

	LWLockAcquire(lock, LW_SHARED);
	copy = *published;
	LWLockRelease(lock);
	return copy;
}

/* Replaces file->text with the beginning of the file.  Safe in a thread and in the postmaster. */
void
mtm_copy_file(FileCopy *file)
{
	int			fd = file->path[0] != '\0' ? open(file->path, O_RDONLY | O_CLOEXEC) : -1;
	ssize_t		length;

	free(file->text);
	file->text = NULL;
	if (fd < 0)
		return;
	if ((file->text = malloc(MAX_COPY_SIZE)) != NULL)
	{
		length = pread(fd, file->text, MAX_COPY_SIZE - 1, 0);
		file->text[Max(length, 0)] = '\0';
	}
	close(fd);
}

static void *
take_sample(void *arg)
{
	mtm_disks_measure(sample.disk, sample.home);
	mtm_copy_file(&sample.backup);
	for (int i = 0; i <= MTM_MAX_NODES; i++)
	{
		mtm_copy_file(&sample.tls.chain[i]);
		mtm_copy_file(&sample.tls.bundle[i]);
	}
	return NULL;
}

static void
start_sample(void)
{
	sigset_t	all;
	sigset_t	before;

	Assert(!sampling);
	sample.home = mtm_shared->database_oid;
	strlcpy(sample.backup.path, MTM_BACKUP_RECORD, MAXPGPATH);
	mtm_certificates_list(&sample.tls);

	/* signal handlers must run in the main thread */
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, &before);
	sampling = pthread_create(&thread, NULL, take_sample, NULL) == 0;
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* InvalidOid stands for the shared catalogs */
static int64
checksum_failures(Oid database)
{
	const PgStat_StatDBEntry *entry = pgstat_fetch_stat_dbentry(database);

	return entry != NULL ? mtm_checksum_failures(entry) : 0;
}

static void
review_checksums(MtmResources *found)
{
	List	   *databases = mtm_db_list();
	ListCell   *lc;

	found->checksum_failures = checksum_failures(InvalidOid);
	foreach(lc, databases)
		found->checksum_failures += checksum_failures(lfirst_oid(lc));
	mtm_shared->has_damaged_pages = found->backup.damaged || found->checksum_failures > 0;
	list_free(databases);
	pgstat_clear_snapshot();
}

void
mtm_resources_poll(void)
{
	static uint64 due_ms = 0;
	static int	unanswered = 0;
	MtmResources found = *published;

	if (sampling && pthread_tryjoin_np(thread, NULL) == 0)
	{
		sampling = false;
		unanswered = 0;
		mtm_disks_assess(found.disk, sample.disk);
		mtm_certificates_assess(found.certificate, &sample.tls);
		mtm_backup_assess(&found.backup, sample.backup.text);
	}
	if (mtm_lease_clock_ms() >= due_ms)
	{
		due_ms = mtm_lease_clock_ms() + PERIOD_MS;
		unanswered++;
		review_checksums(&found);
		if (!sampling)
			start_sample();
	}
	found.unresponsive = unanswered > UNRESPONSIVE_AFTER;
	LWLockAcquire(lock, LW_EXCLUSIVE);
	*published = found;
	LWLockRelease(lock);
}
