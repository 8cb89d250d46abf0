/*-------------------------------------------------------------------------
 *
 * incremental_copy.c
 *		Turns an old data directory into a base backup by copying only the pages that differ.
 *
 * Like pg_basebackup, we read the files of a running server between pg_backup_start() and
 * pg_backup_stop(), and rely on WAL replay to fix pages that change in the meantime.  But for each file,
 * the server first sends a digest of every page, and we fetch only the pages whose local digest differs.
 * A page with the same digest already holds what a full copy would have read at that moment.  We compare
 * single pages because changes are scattered: if one page in a hundred differs, so does nearly every
 * larger chunk.
 *
 * If the source has data checksums, they are verified before a page is written, and also for the pages
 * that are kept.
 *
 * We skip the same files as pg_basebackup, for the same reasons.  WAL arrives through the standby's
 * replication slot.  Files that do not belong to PostgreSQL (data_directory.h) and the configuration
 * files are neither copied nor touched, except for postgresql.auto.conf.
 *
 * A single process would use the disks, CPUs and network only one at a time, so we start workers, each
 * with its own connection.  They take the largest remaining file, while the main process takes the
 * smallest.  Small files cost mostly round trips rather than reads.
 *
 * Identifiers call this operation a "refresh".
 *
 */
#include "incremental_copy.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <openssl/rand.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../../ext/multimaster/src/admin/functions/page_digests.h"
#include "../base/clock.h"
#include "../base/files.h"
#include "../base/process.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "../standby/data_directory.h"
#include "../standby/page_checksums.h"

#define PAGE			MTM_DIGEST_PAGE
#define FETCH_BYTES		(2 * 1024 * 1024)	/* one query fetches at most this many bytes, in at most
											 * FETCH_RUNS ranges of pages */
#define FETCH_RUNS		64
#define ANSWER_MS		(10 * 60 * 1000)
#define CHECKPOINT_MS	(60 * 60 * 1000)
#define PROGRESS_MS		1000
#define POLL_MS			10
#define WORKERS			3
#define MB				(1024.0 * 1024.0)
#define CONTROL_FILE	"global/pg_control"
/* SQL expression that identifies a row of pg_stat_activity uniquely, even across servers */
#define SESSION			"pid || ' ' || extract(epoch FROM backend_start)"

/* Directories that are left empty, because their contents are meaningful only to the running source */
#define EMPTIED \
	"'pg_wal', 'pg_replslot', 'pg_dynshmem', 'pg_notify', 'pg_serial', 'pg_snapshots', 'pg_stat_tmp', 'pg_subtrans'," \
	" 'base/pgsql_tmp', 'pg_multimaster/log', 'pg_multimaster/log.next'"

struct remote_file
{
	const char *path;
	bool		is_dir;
	int64_t		size;
};

/* State in shared memory, used by the main process and its workers */
struct shared
{
	atomic_int	taken;			/* number of files that a process has claimed */
	atomic_int	next_large;
	atomic_int	failure;		/* enum mtm_exit of the first failure; only that one is reported */
	_Atomic int64_t compared;
	_Atomic int64_t fetched;
	_Atomic int64_t reserved_until_us;	/* see throttle() */
};

struct refresh
{
	const char *dir;
	const char *conninfo;
	const char *session;		/* SESSION value of the backend that started the backup */
	int			max_rate_kb;	/* per second, for all processes together; 0: unlimited */
	mode_t		mask;			/* umask that preserves the directory's group access */
	bool		has_checksums;
	bool		is_worker;
	bool		has_written;	/* we have written to the current file */
	struct shared *shared;
	PGconn	   *conn;
	unsigned char key[MTM_DIGEST_KEY_BYTES];	/* random key for the page digests */
	struct remote_file *files;	/* sorted by strcmp() of the path at first, later by size */
	int			n;
	int64_t		total;
	int64_t		shown_ms;
};

static bool
is_left_out(const char *path)
{
	static const char *const names[] = {
		"postmaster.pid", "postmaster.opts", "backup_label", "backup_label.old", "backup_manifest", "tablespace_map",
		"tablespace_map.old", "current_logfiles", "standby.signal", "recovery.signal", "pg_internal.init"
	};
	const char *slash = strrchr(path, '/');
	const char *name = slash ? slash + 1 : path;

	for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
		if (strcmp(name, names[i]) == 0)
			return true;
	return strncmp(name, "pgsql_tmp", 9) == 0 || strcmp(path, CONTROL_FILE) == 0;
}

static bool
is_emptied(const char *path)
{
	return strstr(EMPTIED, text_format("'%s'", path)) != NULL;
}

static const char *
local(const struct refresh *r, const char *path)
{
	return text_format("%s/%s", r->dir, path);
}

static enum mtm_exit
failed(const struct refresh *r, enum mtm_exit rc, const char *message)
{
	int			first = MTM_EXIT_OK;

	if (!atomic_compare_exchange_strong(&r->shared->failure, &first, (int) rc))
		return (enum mtm_exit) first;
	return fail(rc, "%s", message);
}

/* Returns MTM_EXIT_OK unless we were interrupted or one of the processes has failed */
static enum mtm_exit
check_stop(const struct refresh *r)
{
	return process_interrupted ? failed(r, MTM_EXIT_TIMEOUT, "interrupted") : (enum mtm_exit) atomic_load(&r->shared->failure);
}

static enum mtm_exit
failed_here(const struct refresh *r, const char *path)
{
	return failed(r, MTM_EXIT_CONFIG, text_format("could not write %s/%s: %s", r->dir, path, strerror(errno)));
}

static enum mtm_exit
failed_there(const struct refresh *r, const PGresult *result)
{
	return failed(r, PQstatus(r->conn) == CONNECTION_OK ? MTM_EXIT_INTERNAL : MTM_EXIT_CONNECT,
				  text_format("could not copy the data: %s", result_error(result, r->conn)));
}

/* Reports a failure if "damage", the result of a function in page_checksums.h, is not NULL */
static enum mtm_exit
stop_if_damaged(const struct refresh *r, const char *damage)
{
	return damage ? failed(r, MTM_EXIT_CONFIG, text_format("%s; specify another node with --from", damage)) : MTM_EXIT_OK;
}

/* ---- listing the source's files ---- */

static enum mtm_exit
list_files(struct refresh *r)
{
	static const char query[] =
		"WITH RECURSIVE f(path, isdir, size) AS ("
		" SELECT n, s.isdir, s.size FROM (SELECT n FROM pg_ls_dir('.', true, false) n"
		"  WHERE n ~ $1 OR n = 'postgresql.auto.conf' OFFSET 0) d, LATERAL pg_stat_file(n, true) s"
		" UNION ALL"
		" SELECT f.path || '/' || n, s.isdir, s.size FROM f,"
		"  LATERAL (SELECT n FROM pg_ls_dir(f.path, true, false) n WHERE f.path || '/' || n ~ $1 OFFSET 0) d,"
		"  LATERAL pg_stat_file(f.path || '/' || n, true) s"
		" WHERE f.isdir AND f.path NOT IN (" EMPTIED "))"
		"SELECT path, isdir, size FROM f WHERE isdir IS NOT NULL"

		/*
		 * Skip temporary and unlogged relations.  Recovery removes the former, and resets the latter
		 * from their init forks.
		 */
		" AND path !~ '^base/[0-9]+/t[0-9]'"
		" AND NOT EXISTS (SELECT FROM f i WHERE i.path = substring(f.path, '^(base/[0-9]+/[0-9]+)(?:_fsm|_vm)?(?:[.][0-9]+)?$') || '_init')"
		" ORDER BY path COLLATE \"C\"";
	const char *own = DATA_OWN_PATTERN;
	PGresult   *result = connection_query(r->conn, query, 1, &own, ANSWER_MS);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (PQresultStatus(result) != PGRES_TUPLES_OK || PQntuples(result) == 0)
		rc = failed_there(r, result);
	else
	{
		r->n = PQntuples(result);
		r->files = text_alloc(sizeof(*r->files) * (size_t) r->n);
		for (int i = 0; i < r->n; i++)
		{
			struct remote_file *f = &r->files[i];

			f->path = text_copy(PQgetvalue(result, i, 0));
			f->is_dir = PQgetvalue(result, i, 1)[0] == 't';
			f->size = strtoll(PQgetvalue(result, i, 2), NULL, 10);
			if (!f->is_dir)
				r->total += f->size;
		}
	}
	PQclear(result);
	return rc;
}

static int
compare_paths(const void *a, const void *b)
{
	return strcmp(((const struct remote_file *) a)->path, ((const struct remote_file *) b)->path);
}

/* ---- removing files that the source does not have ---- */

/*
 * Recursively removes PostgreSQL's files that the source does not have or that a backup omits.  "below"
 * is the subdirectory to scan: "" or a path that ends with a slash.
 */
static enum mtm_exit
remove_others(const struct refresh *r, const char *below)
{
	DIR		   *d = opendir(local(r, below));
	const struct dirent *entry;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (d == NULL || r->files == NULL)
	{
		if (d != NULL)
			closedir(d);
		return failed_here(r, below);
	}
	while (rc == MTM_EXIT_OK && (entry = readdir(d)) != NULL)
	{
		struct remote_file key = {.path = text_format("%s%s", below, entry->d_name)};
		const struct remote_file *there;
		struct stat st;
		bool		is_dir;

		if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0 || !data_is_own(key.path))
			continue;
		/* pg_wal may be a symbolic link to another disk, which we must preserve. */
		if ((strcmp(key.path, "pg_wal") == 0 ? stat : lstat) (local(r, key.path), &st) != 0)
			continue;
		is_dir = S_ISDIR(st.st_mode);
		there = bsearch(&key, r->files, (size_t) r->n, sizeof(*r->files), compare_paths);
		if (there == NULL || there->is_dir != is_dir || S_ISLNK(st.st_mode) || (is_dir ? is_emptied : is_left_out) (key.path))
		{
			if (!data_remove(r->dir, key.path))
				rc = MTM_EXIT_CONFIG;
		}
		else if (is_dir)
			rc = remove_others(r, text_format("%s/", key.path));
	}
	closedir(d);
	return rc;
}

/* ---- copying one file ---- */

static void
show_progress(struct refresh *r)
{
	double		compared = (double) atomic_load(&r->shared->compared);

	if (r->is_worker || clock_ms() < r->shown_ms + PROGRESS_MS)
		return;
	r->shown_ms = clock_ms();
	progress("compared %.0f of %.0f MB (%.0f %%), copied %.0f MB that differ", compared / MB, (double) r->total / MB,
			 r->total > 0 ? 100.0 * compared / (double) r->total : 100.0, (double) atomic_load(&r->shared->fetched) / MB);
}

static bool
write_at(int fd, const char *data, int64_t len, int64_t offset)
{
	while (len > 0)
	{
		ssize_t		written = pwrite(fd, data, (size_t) len, offset);

		if (written <= 0)
			return false;
		data += written;
		len -= written;
		offset += written;
	}
	return true;
}

static int64_t
read_int64(const char *value)
{
	uint64_t	n;

	memcpy(&n, value, sizeof(n));
	return (int64_t) be64toh(n);
}

/*
 * Fetches byte ranges of a file and writes them to fd.  "offsets" and "lengths" are comma-separated
 * lists.  Updates *end, the file's length on the source, if the data shows that it has changed.
 */
static enum mtm_exit
fetch(struct refresh *r, int fd, const char *path, const char *offsets, const char *lengths, int64_t *end)
{
	const char *params[] = {path, text_format("{%s}", offsets), text_format("{%s}", lengths)};
	PGresult   *result = connection_query_binary(r->conn, "SELECT o, l, pg_read_binary_file($1, o, l, true)"
												 " FROM unnest($2::int8[], $3::int8[]) x(o, l)", 3, params, ANSWER_MS);
	enum mtm_exit rc = MTM_EXIT_OK;

	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		rc = failed_there(r, result);
	for (int i = 0; rc == MTM_EXIT_OK && i < PQntuples(result); i++)
	{
		int64_t		offset = read_int64(PQgetvalue(result, i, 0));
		int64_t		len = PQgetlength(result, i, 2);	/* also 0 if the file was removed */

		if (r->has_checksums)
			rc = stop_if_damaged(r, pages_check(r->conn, path, offset, PQgetvalue(result, i, 2), len));
		if (rc == MTM_EXIT_OK && !write_at(fd, PQgetvalue(result, i, 2), len, offset))
			rc = failed_here(r, path);
		r->has_written = true;
		atomic_fetch_add(&r->shared->fetched, len);
		if (len == 0 ? offset < *end : len < read_int64(PQgetvalue(result, i, 1)) || offset + len > *end)
			*end = offset + len;
	}
	PQclear(result);
	return rc;
}

/*
 * Waits until --max-rate allows this many bytes to be fetched.  The processes
 * reserve consecutive time slots.  Unused time is not saved up, so a long run
 * of identical pages is not followed by a burst.
 */
static enum mtm_exit
throttle(struct refresh *r, int64_t bytes)
{
	int64_t		now = clock_ms() * 1000;
	int64_t		previous = atomic_load(&r->shared->reserved_until_us);
	int64_t		until;
	enum mtm_exit rc;

	if (r->max_rate_kb == 0)
		return MTM_EXIT_OK;
	do
		until = MAX(previous, now) + bytes * 1000000 / 1024 / r->max_rate_kb;
	while (!atomic_compare_exchange_weak(&r->shared->reserved_until_us, &previous, until));
	while ((rc = check_stop(r)) == MTM_EXIT_OK && clock_ms() < until / 1000)
		sleep_ms(1);
	return rc;
}

/* Fetches all pages for which same[] is false */
static enum mtm_exit
fetch_others(struct refresh *r, int fd, const char *path, int64_t npages, const bool *same, int64_t *end)
{
	/* When throttled, fetch an eighth of a second's worth at a time, as pg_basebackup does. */
	int64_t		batch = r->max_rate_kb > 0 ? MIN(FETCH_BYTES, r->max_rate_kb * 1024 / 8) : FETCH_BYTES;
	enum mtm_exit rc = MTM_EXIT_OK;

	for (int64_t page = 0; rc == MTM_EXIT_OK && page < npages;)
	{
		struct text_block *mark = text_mark();
		struct text_buffer offsets = {0};
		struct text_buffer lengths = {0};
		int64_t		bytes = 0;

		for (int runs = 0; page < npages && runs < FETCH_RUNS && bytes < batch;)
		{
			int64_t		first = page;
			const char *word;

			while (page < npages && !same[page] && bytes + (page - first) * PAGE < batch)
				page++;
			if (page == first)
			{
				page++;
				continue;
			}
			word = text_format("%s%" PRId64, runs > 0 ? "," : "", first * PAGE);
			text_add(&offsets, word, strlen(word));
			word = text_format("%s%" PRId64, runs > 0 ? "," : "", (page - first) * PAGE);
			text_add(&lengths, word, strlen(word));
			bytes += (page - first) * PAGE;
			runs++;
		}
		if (bytes > 0 && (rc = throttle(r, bytes)) == MTM_EXIT_OK)
			rc = fetch(r, fd, path, offsets.data, lengths.data, end);
		text_release(mark);
		if (rc == MTM_EXIT_OK)
			rc = check_stop(r);
		show_progress(r);
	}
	return rc;
}

/*
 * Compares the page digests of the local and the remote file.  Sets *end to the remote file's length,
 * and *same to an array with one flag for each of its pages.  Leaves *same NULL if the remote file no
 * longer exists.
 */
static enum mtm_exit
compare_pages(struct refresh *r, int fd, const struct remote_file *f, bool **same, int64_t *end)
{
	static const int lengths[] = {0, MTM_DIGEST_KEY_BYTES};
	static const int formats[] = {0, 1};
	const char *params[] = {f->path, (const char *) r->key};
	unsigned char *ours = text_alloc((size_t) (mtm_digest_pages(f->size) + 1) * MTM_DIGEST_BYTES);
	int64_t		known;
	PGresult   *result;
	enum mtm_exit rc = MTM_EXIT_OK;

	/* Send the query first, so that both sides compute their digests in parallel. */
	if (!PQsendQueryParams(r->conn, "SELECT length, digests FROM mtm.page_digests($1, $2)", 2, NULL, params, lengths, formats, 1))
		return failed_there(r, NULL);
	(void) PQflush(r->conn);
	/* If the local file is unreadable, copy all of it.  That may be the very reason for the rebuild. */
	known = mtm_digest_file(fd, 0, f->size, r->key, ours);
	known = known < 0 ? 0 : mtm_digest_pages(known);

	result = connection_result(r->conn, ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK || PQntuples(result) != 1)
		rc = failed_there(r, result);
	else if (!PQgetisnull(result, 0, 0))
	{
		const char *theirs = PQgetvalue(result, 0, 1);
		int64_t		told = PQgetlength(result, 0, 1) / MTM_DIGEST_BYTES;

		*end = read_int64(PQgetvalue(result, 0, 0));
		*same = text_alloc((size_t) mtm_digest_pages(*end) + 1);
		for (int64_t page = 0; page < mtm_digest_pages(*end); page++)
			(*same)[page] = page < known && page < told &&
				memcmp(theirs + page * MTM_DIGEST_BYTES, ours + page * MTM_DIGEST_BYTES, MTM_DIGEST_BYTES) == 0;
	}
	PQclear(result);
	return rc;
}

static enum mtm_exit
refresh_file(struct refresh *r, const struct remote_file *f)
{
	struct text_block *mark = text_mark();
	bool	   *same = NULL;
	int64_t		end = 0;
	bool		gone;
	int			fd = open(local(r, f->path), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
	enum mtm_exit rc;

	if (fd < 0)
		return failed_here(r, f->path);
	r->has_written = false;
	rc = compare_pages(r, fd, f, &same, &end);
	gone = same == NULL;
	if (rc == MTM_EXIT_OK && !gone)
		rc = fetch_others(r, fd, f->path, mtm_digest_pages(end), same, &end);

	/*
	 * Sync the file only if we changed it.  Anything that the old server left unsynced is synced by the
	 * new one before it starts recovery.
	 */
	if (rc == MTM_EXIT_OK && (r->has_written || lseek(fd, 0, SEEK_END) != end) &&
		(ftruncate(fd, end) != 0 || fdatasync(fd) != 0))
		rc = failed_here(r, f->path);
	close(fd);
	if (rc == MTM_EXIT_OK && !gone && r->has_checksums)
		rc = stop_if_damaged(r, pages_check_file(r->conn, r->dir, f->path));
	/* The source has removed the file since we listed it.  WAL replay would remove it too. */
	if (rc == MTM_EXIT_OK && gone && unlink(local(r, f->path)) != 0)
		rc = failed_here(r, f->path);
	atomic_fetch_add(&r->shared->compared, f->size);
	show_progress(r);
	text_release(mark);
	return rc;
}

/* ---- copying all files ---- */

static enum mtm_exit
refresh_files(struct refresh *r)
{
	enum mtm_exit rc;
	int			next_small = r->n - 1;

	while ((rc = check_stop(r)) == MTM_EXIT_OK && atomic_fetch_add(&r->shared->taken, 1) < r->n)
	{
		int			i = r->is_worker ? atomic_fetch_add(&r->shared->next_large, 1) : next_small--;

		if (!r->files[i].is_dir && !is_left_out(r->files[i].path) && (rc = refresh_file(r, &r->files[i])) != MTM_EXIT_OK)
			break;
	}
	return rc;
}

/*
 * Main function of a worker.  If it cannot connect, or reaches a server other than the one on which the
 * backup was started, it exits and leaves the files to the other processes.
 */
static int
work(void *arg)
{
	struct refresh *r = arg;
	const char *error;
	PGresult   *result;
	enum mtm_exit rc = MTM_EXIT_OK;

	r->is_worker = true;
	r->conn = connection_open(r->conninfo, STANDBY_ANSWER_MS, &error);
	if (r->conn == NULL)
		return MTM_EXIT_OK;
	result = connection_query(r->conn, "SELECT set_config('statement_timeout', '0', false) FROM pg_stat_activity"
							  " WHERE " SESSION " = $1", 1, &r->session, STANDBY_ANSWER_MS);
	if (PQresultStatus(result) == PGRES_TUPLES_OK && PQntuples(result) == 1)
		rc = refresh_files(r);
	PQclear(result);
	PQfinish(r->conn);
	return rc;
}

/* Waits for the workers to exit, and kills them after a failure.  None can write any more when this returns. */
static enum mtm_exit
end_workers(struct refresh *r, const pid_t *workers, enum mtm_exit rc)
{
	for (int i = 0; i < WORKERS; i++)
	{
		int			code = 0;

		while (workers[i] > 0 && !process_ended(workers[i], &code))
		{
			if (rc == MTM_EXIT_OK)
				rc = check_stop(r);
			if (rc != MTM_EXIT_OK)
				kill(workers[i], SIGKILL);
			else
				show_progress(r);
			sleep_ms(POLL_MS);
		}
		if (code != 0 && rc == MTM_EXIT_OK)
			rc = failed(r, MTM_EXIT_INTERNAL, text_format("a file comparison worker exited with code %d", code));
	}
	return rc;
}

/* qsort comparator that puts the largest files first */
static int
compare_sizes(const void *a, const void *b)
{
	int64_t		x = ((const struct remote_file *) a)->size;
	int64_t		y = ((const struct remote_file *) b)->size;

	return (x < y) - (x > y);
}

static enum mtm_exit
refresh_all(struct refresh *r)
{
	pid_t		workers[WORKERS];
	enum mtm_exit rc = list_files(r);

	if (rc == MTM_EXIT_OK)
		rc = remove_others(r, "");
	for (int i = 0; rc == MTM_EXIT_OK && i < r->n; i++)
	{
		if (r->files[i].is_dir && mkdir(local(r, r->files[i].path), 0750) != 0 && errno != EEXIST)
			rc = failed_here(r, r->files[i].path);
	}
	if (rc != MTM_EXIT_OK || r->files == NULL)
		return rc;
	qsort(r->files, (size_t) r->n, sizeof(*r->files), compare_sizes);
	for (int i = 0; i < WORKERS; i++)
		workers[i] = process_start_worker(work, r);
	return end_workers(r, workers, refresh_files(r));
}

/* Reads pg_control until two consecutive reads agree, because a concurrent write could give us a torn copy */
static PGresult *
read_control_file(const struct refresh *r)
{
	static const char query[] = "SELECT pg_read_binary_file('" CONTROL_FILE "')";
	PGresult   *last = connection_query_binary(r->conn, query, 0, NULL, ANSWER_MS);

	while (PQresultStatus(last) == PGRES_TUPLES_OK)
	{
		PGresult   *next = connection_query_binary(r->conn, query, 0, NULL, ANSWER_MS);
		bool		alike = PQresultStatus(next) == PGRES_TUPLES_OK &&
			PQgetlength(last, 0, 0) == PQgetlength(next, 0, 0) &&
			memcmp(PQgetvalue(last, 0, 0), PQgetvalue(next, 0, 0), (size_t) PQgetlength(next, 0, 0)) == 0;

		PQclear(last);
		last = next;
		if (alike)
			break;
	}
	return last;
}

static enum mtm_exit
sync_directory(const struct refresh *r, const char *path)
{
	int			fd = open(local(r, path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	enum mtm_exit rc = fd >= 0 && fsync(fd) == 0 ? MTM_EXIT_OK : failed_here(r, path);

	if (fd >= 0)
		close(fd);
	return rc;
}

/* Syncs the directories one by one.  syncfs() would also wait for other servers' writes to the same disk. */
static enum mtm_exit
sync_directories(const struct refresh *r)
{
	enum mtm_exit rc = sync_directory(r, "");

	for (int i = 0; rc == MTM_EXIT_OK && i < r->n; i++)
	{
		if (r->files[i].is_dir)
			rc = sync_directory(r, r->files[i].path);
	}
	return rc;
}

/* Finishes the backup.  pg_control is written last, because it allows a server to start in the directory. */
static enum mtm_exit
complete(struct refresh *r)
{
	PGresult   *control = read_control_file(r);
	const char *label;
	int			fd;
	int			len = PQresultStatus(control) == PGRES_TUPLES_OK ? PQgetlength(control, 0, 0) : 0;
	enum mtm_exit rc = MTM_EXIT_OK;

	if (len == 0)
	{
		rc = failed_there(r, control);
		PQclear(control);
		return rc;
	}
	label = connection_value(r->conn, "SELECT labelfile FROM pg_backup_stop(false)", 0, ANSWER_MS);
	if (label == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not finish the backup: %s", PQerrorMessage(r->conn));
	if (!file_write(local(r, "backup_label"), label, 0640 & ~r->mask))
		return MTM_EXIT_CONFIG;
	rc = sync_directories(r);
	fd = rc == MTM_EXIT_OK ? open(local(r, CONTROL_FILE), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0640) : -1;
	if (rc == MTM_EXIT_OK && (fd < 0 || write(fd, PQgetvalue(control, 0, 0), (size_t) len) != len || fsync(fd) != 0))
		rc = failed_here(r, CONTROL_FILE);
	if (fd >= 0)
		close(fd);
	PQclear(control);
	return rc;
}

bool
refresh_possible(const char *dir, const struct primary *p)
{
	uint64_t	system_id = 0;
	int			fd = open(text_format("%s/" CONTROL_FILE, dir), O_RDONLY | O_CLOEXEC);
	bool		known = fd >= 0 && pread(fd, &system_id, sizeof(system_id), 0) == sizeof(system_id);
	const char *spaces = primary_value(p, "SELECT count(*) FROM pg_tablespace WHERE spcname NOT IN ('pg_default', 'pg_global')");

	if (fd >= 0)
		close(fd);
	return known && strcmp(text_format("%" PRIu64, system_id), p->system_id) == 0 && spaces != NULL && strcmp(spaces, "0") == 0;
}

enum mtm_exit
refresh_directory(const char *dir, const struct primary *p, int max_rate_kb)
{
	struct refresh r = {.dir = dir,.conninfo = p->conninfo,.conn = p->conn,.max_rate_kb = max_rate_kb,.shown_ms = clock_ms()};
	struct stat st;
	mode_t		old_mask;
	enum mtm_exit rc;

	if (RAND_bytes(r.key, sizeof(r.key)) != 1)
		return fail(MTM_EXIT_INTERNAL, "could not get random bytes");
	if (unlink(local(&r, CONTROL_FILE)) != 0 && errno != ENOENT)
		return fail(MTM_EXIT_CONFIG, "could not remove %s: %s", local(&r, CONTROL_FILE), strerror(errno));
	progress("comparing %s with node %d", dir, p->node_id);
	if (connection_value(p->conn, "SELECT pg_backup_start('mtm node rebuild', true)", 0, CHECKPOINT_MS) == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not start the backup: %s", PQerrorMessage(p->conn));
	r.has_checksums = pages_have_checksums(p->conn);
	r.session = primary_value(p, "SELECT " SESSION " FROM pg_stat_activity WHERE pid = pg_backend_pid()");
	r.shared = mmap(NULL, sizeof(*r.shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (r.shared == MAP_FAILED)
		return fail(MTM_EXIT_INTERNAL, "could not get shared memory: %s", strerror(errno));
	r.mask = stat(dir, &st) == 0 && (st.st_mode & 0750) == 0750 ? 0027 : 0077;
	old_mask = umask(r.mask);
	/* After a failure, the server aborts the backup when our connection closes. */
	rc = refresh_all(&r);
	if (rc == MTM_EXIT_OK)
		rc = complete(&r);
	umask(old_mask);
	if (rc == MTM_EXIT_OK)
		progress("%.0f of %.0f MB differed, and were copied", (double) atomic_load(&r.shared->fetched) / MB,
				 (double) r.total / MB);
	(void) munmap(r.shared, sizeof(*r.shared));
	return rc;
}
