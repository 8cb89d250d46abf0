/*-------------------------------------------------------------------------
 *
 * page_checksums.c
 *		Verifies the page checksums of copies that pg_basebackup has not made.
 *
 * The source keeps running, so a page can be torn by a concurrent write.  Replay restores such a page
 * from its image in the WAL.  A page therefore counts as damaged only if it stays invalid when it is
 * read from the source again.  Unlike a test of its LSN, this also finds a damaged page header.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres_fe.h"

#include <fcntl.h>
#include <regex.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/checksum.h"
#include "storage/checksum_impl.h"

/* PostgreSQL's replacement is in a library that we do not link */
#undef strerror

#include "../base/clock.h"
#include "../base/files.h"
#include "../base/text.h"
#include "../server/connection.h"
#include "page_checksums.h"

#define ANSWER_MS		60000
#define REREADS			5
#define REREAD_PAUSE_MS	50
#define BUFFER_PAGES	128

bool
pages_have_checksums(PGconn *source)
{
	return connection_value(source, "SELECT 1 WHERE current_setting('data_checksums') = 'off'", 0, ANSWER_MS) == NULL;
}

/* The block number of the file's first page, or -1 if it belongs to no relation */
static int64_t
first_block(const char *path)
{
	static regex_t relation;
	static bool compiled = false;
	const char *dot = strrchr(path, '.');

	if (!compiled)
		compiled = regcomp(&relation, "^(global|(base|pg_tblspc/[0-9]+/[^/.]+)/[0-9]+)/[0-9]+(_fsm|_vm|_init)?([.][0-9]+)?$", REG_EXTENDED | REG_NOSUB) == 0;
	if (!compiled || regexec(&relation, path, 0, NULL, 0) != 0)
		return -1;
	return dot ? strtoll(dot + 1, NULL, 10) * RELSEG_SIZE : 0;
}

static bool
is_valid(const char *data, int64_t block)
{
	static const char zeroes[BLCKSZ];
	PGAlignedBlock page;
	const PageHeaderData *header = (const PageHeaderData *) page.data;

	memcpy(page.data, data, BLCKSZ);
	if (header->pd_upper == 0)
		return memcmp(page.data, zeroes, BLCKSZ) == 0;
	return pg_checksum_page(page.data, (BlockNumber) block) == header->pd_checksum;
}

static const char *
check_at_source(PGconn *source, const char *path, int64_t offset, int64_t block)
{
	const char *sql = text_format("SELECT pg_read_binary_file($1, %lld, %d, true)", (long long) offset, BLCKSZ);

	for (int i = 0; i < REREADS; i++)
	{
		PGresult   *result = connection_query_binary(source, sql, 1, &path, ANSWER_MS);
		const char *error = PQresultStatus(result) == PGRES_TUPLES_OK ? NULL : result_error(result, source);

		/* the WAL also repeats a truncation */
		const bool	is_fine = error == NULL && (PQgetlength(result, 0, 0) < BLCKSZ || is_valid(PQgetvalue(result, 0, 0), block));

		PQclear(result);
		if (error != NULL)
			return text_format("could not verify the checksum of block %lld in file \"%s\": %s", (long long) block, path, error);
		if (is_fine)
			return NULL;
		sleep_ms(REREAD_PAUSE_MS);
	}
	return text_format("the source is damaged: checksum verification failed for block %lld in file \"%s\"", (long long) block, path);
}

const char *
pages_check(PGconn *source, const char *path, int64_t offset, const char *data, int64_t len)
{
	const int64_t first = first_block(path);
	const char *damage = NULL;

	Assert(offset % BLCKSZ == 0);
	for (int64_t at = 0; first >= 0 && at + BLCKSZ <= len && damage == NULL; at += BLCKSZ)
		if (!is_valid(data + at, first + (offset + at) / BLCKSZ))
			damage = check_at_source(source, path, offset + at, first + (offset + at) / BLCKSZ);
	return damage;
}

const char *
pages_check_file(PGconn *source, const char *dir, const char *path)
{
	static char buffer[BUFFER_PAGES * BLCKSZ];
	const char *damage = NULL;
	ssize_t		len = -1;
	int			fd;

	if (first_block(path) < 0)
		return NULL;
	fd = open(text_format("%s/%s", dir, path), O_RDONLY | O_CLOEXEC);
	for (int64_t offset = 0; fd >= 0 && damage == NULL && (len = pread(fd, buffer, sizeof(buffer), offset)) >= BLCKSZ; offset += len - len % BLCKSZ)
		damage = pages_check(source, path, offset, buffer, len);
	if (len < 0)
		damage = text_format("could not read %s/%s to verify its checksums: %s", dir, path, strerror(errno));
	if (fd >= 0)
		close(fd);
	return damage;
}

static const char *
check_below(PGconn *source, const char *dir, const char *path, time_t since)
{
	const char *full = text_format("%s/%s", dir, path);
	const char *damage = NULL;
	const char **name;
	struct stat st;

	if (stat(full, &st) != 0)
		return text_format("could not examine %s: %s", full, strerror(errno));
	if (!S_ISDIR(st.st_mode))
		return st.st_mtime >= since ? pages_check_file(source, dir, path) : NULL;
	if ((name = directory_names(full)) == NULL)
		return text_format("could not list %s", full);
	for (; *name != NULL && damage == NULL; name++)
		damage = check_below(source, dir, text_format("%s/%s", path, *name), since);
	return damage;
}

const char *
pages_check_directory(PGconn *source, const char *dir, time_t since)
{
	const char *damage = NULL;

	for (const char *const *top = (const char *const[]) {"global", "base", "pg_tblspc", NULL}; *top != NULL && damage == NULL; top++)
		damage = check_below(source, dir, *top, since);
	return damage;
}
