/*-------------------------------------------------------------------------
 *
 * test_log_store.c
 *		The log store, without crashes or damage.
 *
 *-------------------------------------------------------------------------
 */
#include "log_test_store.h"

#include <sys/syscall.h>
#include <sys/uio.h>

#include "raft/raft.h"

static unsigned n_preads;
static unsigned n_syncs;
static unsigned n_dir_syncs;

/* Stands in front of the C library's */
ssize_t
pread(int fd, void *buf, size_t len, off_t off)
{
	n_preads++;
	return syscall(SYS_pread64, fd, buf, len, off);
}

#define BLOCK	4096

/* While blocks are watched: up to where the first segment has been written, and how often that was within a block */
static bool watch_blocks;
static off_t written_upto;
static unsigned n_begun_in_part;

ssize_t
pwritev(int fd, const struct iovec *iov, int n, off_t off)
{
	ssize_t		done = syscall(SYS_pwritev, fd, iov, n, off, 0);

	/* the mark is at 0 */
	if (watch_blocks && off > 0 && off + done > written_upto)
	{
		written_upto = off + done;
		n_begun_in_part += written_upto % BLOCK != 0;
	}
	return done;
}

/* A test needs no disk that survives a power cut */
int
fdatasync(int fd)
{
	n_syncs++;
	return 0;
}

int
fsync(int fd)
{
	struct stat st;

	if (fstat(fd, &st) == 0 && S_ISDIR(st.st_mode))
		n_dir_syncs++;
	return 0;
}

static void
test_round_trip(void **state)
{
	struct log_store *ls = open_with(&small);
	struct raft_entry entry;

	assert_int_equal(log_first(ls), 1);
	assert_int_equal(log_last(ls), 0);
	append_range(ls, 1, 500, 3, 7);
	assert_int_equal(log_durable(ls), 500);
	assert_true(count_files(dir, ".seg") > 5);
	check_range(ls, 1, 500, 3);
	assert_int_equal(log_read(ls, 501, &entry), LOG_NOT_THERE);
	assert_int_equal(log_read(ls, 0, &entry), LOG_NOT_THERE);
	log_close(ls);

	ls = open_with(&small);
	assert_int_equal(log_last(ls), 500);
	assert_int_equal(log_durable(ls), 500);
	for (uint64_t i = 500; i > 0; i -= 3)
	{
		assert_ok(ls, log_read(ls, i, &entry));
		check_entry(&entry, i, 3, len_of(i));
		if (i <= 3)
			break;
	}
	check_range(ls, 1, 500, 3);
	append_range(ls, 501, 600, 4, 100);
	check_range(ls, 1, 500, 3);
	check_range(ls, 501, 600, 4);
	log_close(ls);
}

/* Reads of what is in memory cost no system call; others are by the chunk */
static void
test_read_many(void **state)
{
	struct log_options opt = small;
	struct raft_entry entries[64];
	struct log_store *ls;
	unsigned	n;
	unsigned	calls;

	opt.segment_bytes = 1024 * 1024;
	opt.tail_bytes = 512 * 1024;
	ls = open_with(&opt);
	append_range(ls, 1, 6000, 1, 50);

	calls = n_preads;
	assert_ok(ls, log_read_many(ls, 5950, 6000, UINT32_MAX, entries, 64, &n));
	assert_int_equal(n, 51);
	for (unsigned i = 0; i < n; i++)
		check_entry(&entries[i], 5950 + i, 1, len_of(5950 + i));
	assert_int_equal(n_preads, calls);

	/* budget: at least one, and never more bytes than asked for */
	for (uint64_t from = 1; from <= 6000; from += 997)
	{
		for (uint32_t budget = 0; budget < 3000; budget += 117)
		{
			uint32_t	bytes = 0;

			assert_ok(ls, log_read_many(ls, from, 6000, budget, entries, 64, &n));
			assert_true(n >= 1);
			for (unsigned i = 0; i < n; i++)
			{
				check_entry(&entries[i], from + i, 1, len_of(from + i));
				bytes += entries[i].len;
			}
			assert_true(n == 1 || bytes <= budget);
			if (n < 64 && from + n <= 6000)
				assert_true(bytes + len_of(from + n) > budget);
		}
	}
	assert_ok(ls, log_read_many(ls, 10, 12, UINT32_MAX, entries, 64, &n));
	assert_int_equal(n, 3);
	assert_ok(ls, log_read_many(ls, 10, 100, UINT32_MAX, entries, 5, &n));
	assert_int_equal(n, 5);
	assert_int_equal(log_read_many(ls, 6001, 6002, 1, entries, 64, &n), LOG_NOT_THERE);
	log_close(ls);

	/* from the start, after opening: about a read per chunk */
	ls = open_with(&opt);
	check_range(ls, 5000, 5000, 1);
	calls = n_preads;
	for (uint64_t from = 1; from <= 6000; from += n)
	{
		assert_ok(ls, log_read_many(ls, from, 6000, 64 * 1024, entries, 64, &n));
		for (unsigned i = 0; i < n; i++)
			check_entry(&entries[i], from + i, 1, len_of(from + i));
	}
	assert_true(n_preads - calls < 40);
	log_close(ls);
}

static void
test_big_records(void **state)
{
	struct log_store *ls = open_with(&small);
	struct raft_entry entry;
	char	   *buf = calloc(1, LOG_MAX_PAYLOAD + 1);

	entry = (struct raft_entry) {.term = 1, .type = RAFT_ENTRY_DATA, .len = LOG_MAX_PAYLOAD + 1,
		.data = buf};
	assert_int_equal(log_append(ls, 1, &entry, 1), LOG_TOO_BIG);
	assert_int_equal(log_last(ls), 0);
	append(ls, 1, 1, RAFT_ENTRY_DATA, LOG_MAX_PAYLOAD);
	append(ls, 2, 1, RAFT_ENTRY_NOOP, 0);
	append(ls, 3, 1, RAFT_ENTRY_DATA, 16384);
	append(ls, 4, 1, RAFT_ENTRY_DATA, 300000);
	append(ls, 5, 1, RAFT_ENTRY_DATA, 5);
	assert_ok(ls, log_sync(ls));
	log_close(ls);
	ls = open_with(&small);
	assert_int_equal(log_last(ls), 5);
	assert_ok(ls, log_read(ls, 4, &entry));
	check_entry(&entry, 4, 1, 300000);
	assert_ok(ls, log_read(ls, 1, &entry));
	check_entry(&entry, 1, 1, LOG_MAX_PAYLOAD);
	assert_ok(ls, log_read(ls, 2, &entry));
	check_entry(&entry, 2, 1, 0);
	assert_int_equal(entry.type, RAFT_ENTRY_NOOP);
	assert_ok(ls, log_read(ls, 3, &entry));
	check_entry(&entry, 3, 1, 16384);
	log_close(ls);
	free(buf);
}

/* Appending does not change the file's size or its blocks */
static void
test_prewritten(void **state)
{
	struct log_store *ls = open_with(&small);
	struct stat before;
	struct stat after;
	char		path[512];

	snprintf(path, sizeof(path), "%s/%016x.seg", dir, 1);
	assert_int_equal(stat(path, &before), 0);
	assert_int_equal(before.st_size, 16384);
	assert_true(before.st_blocks * 512 >= 16384);
	append_range(ls, 1, 20, 1, 1);
	assert_int_equal(stat(path, &after), 0);
	assert_int_equal(before.st_size, after.st_size);
	assert_int_equal(before.st_blocks, after.st_blocks);
	assert_int_equal(after.st_mode & 07777, 0600);
	assert_int_equal(stat(dir, &after), 0);
	assert_int_equal(after.st_mode & 07777, 0700);
	log_close(ls);
}

/*
 * One fdatasync for a batch.  Opening trusts neither the names nor the records
 * it finds to be on disk: a sync may have failed in the process before.
 */
static void
test_syncs(void **state)
{
	struct log_options opt = small;
	struct log_store *ls;

	opt.segment_bytes = 1024 * 1024;
	ls = open_with(&opt);
	n_syncs = n_dir_syncs = 0;
	for (uint64_t i = 1; i <= 900; i += 9)
	{
		append_range(ls, i, i + 8, 1, 9);
		assert_int_equal(n_syncs, i / 9 + 1);
	}
	assert_ok(ls, log_sync(ls));
	assert_int_equal(n_syncs, 100);
	assert_int_equal(n_dir_syncs, 0);
	log_close(ls);
	ls = open_with(&opt);
	assert_int_equal(n_syncs, 101);
	assert_int_equal(n_dir_syncs, 1);
	log_close(ls);
}

static void
test_truncate(void **state)
{
	struct log_store *ls = open_with(&small);
	struct raft_entry entry;
	uint64_t	term = 2;
	uint64_t	from[] = {490, 300, 299, 299, 120, 119, 17, 2, 1};

	/* not yet written: nothing but memory changes */
	append_range(ls, 1, 10, 1, 10);
	append(ls, 11, 1, RAFT_ENTRY_DATA, len_of(11));
	append(ls, 12, 1, RAFT_ENTRY_DATA, len_of(12));
	assert_ok(ls, log_truncate(ls, 12));
	assert_int_equal(log_last(ls), 11);
	assert_ok(ls, log_sync(ls));
	assert_int_equal(count_files(dir, ".seg"), 1);
	append_range(ls, 12, 500, 1, 13);

	for (unsigned i = 0; i < sizeof(from) / sizeof(from[0]); i++)
	{
		/* alternate: entries wait for a sync or not, a reopen before or after */
		if (i % 2 == 0)
			append(ls, log_last(ls) + 1, term, RAFT_ENTRY_DATA, len_of(log_last(ls) + 1));
		assert_ok(ls, log_truncate(ls, from[i]));
		assert_int_equal(log_last(ls), from[i] - 1);
		assert_int_equal(log_durable(ls), from[i] - 1);
		assert_int_equal(log_read(ls, from[i], &entry), LOG_NOT_THERE);
		check_range(ls, 1, from[i] - 1, 1);
		if (i % 3 == 1)
		{
			assert_ok(ls, log_sync(ls));
			log_close(ls);
			ls = open_with(&small);
			assert_int_equal(log_last(ls), from[i] - 1);
		}
		for (uint64_t j = from[i]; j < from[i] + 60; j++)
			append(ls, j, term, RAFT_ENTRY_DATA, len_of(j));
		check_range(ls, 1, from[i] - 1, 1);
		check_range(ls, from[i], from[i] + 59, term);
		assert_ok(ls, log_sync(ls));
		if (i % 3 == 2)
		{
			log_close(ls);
			ls = open_with(&small);
		}
		assert_int_equal(log_last(ls), from[i] + 59);
		check_range(ls, 1, from[i] - 1, 1);
		check_range(ls, from[i], from[i] + 59, term);
		term++;
	}
	assert_int_equal(log_first(ls), 1);
	assert_int_equal(log_truncate(ls, 0), LOG_NOT_THERE);
	assert_int_equal(log_truncate(ls, 63), LOG_NOT_THERE);
	assert_ok(ls, log_truncate(ls, 61));
	assert_int_equal(log_last(ls), 60);
	log_close(ls);
}

/* Truncated, but the process died before the sync: the old log is back */
static void
test_truncate_unsynced(void **state)
{
	struct log_store *ls = open_with(&small);

	append_range(ls, 1, 100, 1, 10);
	assert_ok(ls, log_truncate(ls, 50));
	append(ls, 50, 2, RAFT_ENTRY_DATA, len_of(50));
	log_close(ls);
	ls = open_with(&small);
	assert_int_equal(log_last(ls), 100);
	check_range(ls, 1, 100, 1);
	log_close(ls);
}

/* Recycled files are full of old records */
static void
test_trim_recycle(void **state)
{
	struct log_store *ls = open_with(&small);
	struct raft_entry entry;
	uint64_t	last = 0;

	for (uint64_t term = 1; term < 60; term++)
	{
		uint64_t	keep = last > 40 ? last - 40 : 1;
		uint64_t	size;

		append_range(ls, last + 1, last + 90, term, (unsigned) term % 9 + 1);
		last += 90;
		assert_ok(ls, log_trim(ls, keep));
		assert_true(log_first(ls) <= keep);
		assert_true(last < 300 || keep - log_first(ls) < 200);
		if (log_first(ls) > 1)
		{
			assert_int_equal(log_read(ls, log_first(ls) - 1, &entry), LOG_NOT_THERE);
			assert_true(log_term(ls, log_first(ls) - 1) > 0);
			assert_int_equal(log_term(ls, log_first(ls) - 2), 0);
		}
		size = (uint64_t) count_files(dir, ".seg") * 16384;
		assert_int_equal(log_bytes(ls), size);
		assert_true(count_files(dir, ".spare") <= 2);
		if (term > 10)
			assert_true(count_files(dir, ".spare") >= 1);
		if (term % 3 == 0)
		{
			log_close(ls);
			ls = open_with(&small);
		}
		if (term % 7 == 0)
		{
			assert_ok(ls, log_truncate(ls, last - 30));
			last -= 31;
		}
		assert_int_equal(log_last(ls), last);
		assert_true(log_term(ls, last) == term);
		for (uint64_t i = log_first(ls); i <= last; i++)
		{
			assert_ok(ls, log_read(ls, i, &entry));
			check_entry(&entry, i, log_term(ls, i), len_of(i));
		}
	}
	/* nothing is removed while the newest entries are not synced */
	assert_ok(ls, log_trim(ls, UINT64_MAX));
	assert_ok(ls, log_trim(ls, UINT64_MAX));
	assert_int_equal(count_files(dir, ".seg"), 1);
	assert_int_equal(log_last(ls), last);
	log_close(ls);
}

static void
test_bytes_from(void **state)
{
	struct log_store *ls = open_with(&small);
	uint64_t	exact = 0;

	append_range(ls, 1, 500, 1, 10);
	for (uint64_t i = 500; i > 0; i--)
	{
		exact += (48 + len_of(i) + 7) / 8 * 8;
		assert_true(log_bytes_from(ls, i) >= exact);
		/* at most what 64 records take above it */
		assert_true(log_bytes_from(ls, i) <= exact + 64 * 750);
	}
	assert_int_equal(log_bytes_from(ls, 1), exact);
	assert_int_equal(log_bytes_from(ls, 501), 0);
	log_close(ls);
	ls = open_with(&small);
	assert_int_equal(log_bytes_from(ls, 1), exact);
	for (uint64_t i = 2; i < 500; i++)
		assert_true(log_bytes_from(ls, i) <= log_bytes_from(ls, i - 1));
	log_close(ls);
}

static void
append_config(struct log_store *ls, uint64_t index, uint64_t term, const char *config)
{
	struct raft_entry entry = {.term = term, .type = RAFT_ENTRY_CONFIG,
	.len = (uint32_t) strlen(config), .data = config};

	assert_ok(ls, log_append(ls, index, &entry, 1));
}

static void
check_config(struct log_store *ls, uint64_t index, const char *expected, uint64_t expected_index)
{
	const void *config;
	uint32_t	len;
	uint64_t	config_index;

	assert_true(log_config_at(ls, index, &config, &len, &config_index));
	assert_int_equal(config_index, expected_index);
	assert_int_equal(len, strlen(expected));
	assert_memory_equal(config, expected, len);
}

static void
test_config(void **state)
{
	struct log_store *ls = open_with(&small);
	const void *config;
	uint32_t	len;
	uint64_t	index;

	check_config(ls, 0, "base", 0);
	append_range(ls, 1, 9, 1, 3);
	append_config(ls, 10, 1, "ten");
	check_config(ls, 10, "ten", 10);
	append_range(ls, 11, 12, 1, 1);
	append_config(ls, 13, 1, "thirteen");
	append_range(ls, 14, 199, 1, 5);
	append_config(ls, 200, 1, "two hundred");
	append_range(ls, 201, 400, 1, 5);
	append_config(ls, 401, 1, "waiting");
	check_config(ls, 401, "waiting", 401);
	for (int reopened = 0; reopened < 2; reopened++)
	{
		check_config(ls, 400, "two hundred", 200);
		check_config(ls, 200, "two hundred", 200);
		check_config(ls, 199, "thirteen", 13);
		check_config(ls, 12, "ten", 10);
		check_config(ls, 9, "base", 0);
		check_config(ls, 0, "base", 0);
		log_close(ls);
		ls = open_with(&small);
		assert_int_equal(log_last(ls), 400);
		assert_false(log_config_at(ls, 401, &config, &len, &index));
	}
	assert_ok(ls, log_truncate(ls, 200));
	check_config(ls, 199, "thirteen", 13);
	append_config(ls, 200, 2, "again");
	check_config(ls, 200, "again", 200);
	assert_ok(ls, log_sync(ls));
	append_range(ls, 201, 300, 2, 5);
	log_close(ls);
	ls = open_with(&small);
	check_config(ls, 300, "again", 200);
	check_config(ls, 199, "thirteen", 13);
	assert_ok(ls, log_trim(ls, 190));
	assert_true(log_first(ls) > 13);
	check_config(ls, log_first(ls) - 1, "thirteen", 13);
	assert_false(log_config_at(ls, log_first(ls) - 2, &config, &len, &index));
	assert_ok(ls, log_truncate(ls, log_first(ls)));
	check_config(ls, log_last(ls), "thirteen", 13);
	assert_ok(ls, log_sync(ls));
	log_close(ls);
	ls = open_with(&small);
	check_config(ls, log_last(ls), "thirteen", 13);
	log_close(ls);
}

static void
test_raft_ops(void **state)
{
	struct raft_config config = {.n = 2, .member = {{1, RAFT_VOTER}, {3, RAFT_LEARNER}}};
	struct raft_config got;
	char		buf[256];
	size_t		len = raft_config_encode(&config, buf, sizeof(buf));
	const struct raft_log_ops *ops = &log_store_raft_ops;
	struct log_error error;
	struct log_store *ls;
	uint64_t	index;

	assert_true(len > 0);
	memcpy(buf + len, "more", 4);
	ls = log_open(dir, &small, 41, 7, buf, (uint32_t) len + 4, &error);
	assert_non_null(ls);
	assert_int_equal(ops->first(ls), 42);
	assert_int_equal(ops->last(ls), 41);
	assert_int_equal(ops->term(ls, 41), 7);
	assert_int_equal(ops->term(ls, 40), 0);
	assert_int_equal(ops->term(ls, 42), 0);
	assert_true(ops->config_at(ls, 41, &got, &index));
	assert_int_equal(index, 0);
	assert_int_equal(got.n, 2);
	assert_int_equal(got.member[1].id, 3);
	assert_int_equal(got.member[1].kind, RAFT_LEARNER);
	append_range(ls, 42, 90, 8, 4);
	log_close(ls);

	/* the base counts only for an empty directory */
	ls = log_open(dir, &small, 1000, 1000, NULL, 0, &error);
	assert_non_null(ls);
	assert_int_equal(ops->first(ls), 42);
	assert_int_equal(ops->last(ls), 90);
	assert_int_equal(ops->term(ls, 41), 7);
	check_range(ls, 42, 90, 8);
	append_config(ls, 91, 8, "x");
	assert_false(ops->config_at(ls, 91, &got, &index));
	log_close(ls);
}

static void
test_terms(void **state)
{
	struct log_store *ls = open_with(&small);

	for (uint64_t i = 1; i <= 600; i++)
		append(ls, i, 1 + i / 90, RAFT_ENTRY_DATA, len_of(i));
	assert_ok(ls, log_sync(ls));
	for (int reopened = 0; reopened < 2; reopened++)
	{
		for (uint64_t i = 600; i > 0; i--)
			assert_int_equal(log_term(ls, i), 1 + i / 90);
		assert_int_equal(log_term(ls, 0), 0);
		assert_int_equal(log_term(ls, 601), 0);
		log_close(ls);
		ls = open_with(&small);
	}
	log_close(ls);
}

/* The consensus worker asks for terms and configurations while it holds an entry */
static void
test_entry_outlives_queries(void **state)
{
	struct log_store *ls = open_with(&small);

	for (uint64_t i = 1; i <= 600; i++)
		append(ls, i, 1 + i / 10, RAFT_ENTRY_DATA, len_of(i));
	assert_ok(ls, log_sync(ls));
	log_close(ls);

	ls = open_with(&small);
	for (uint64_t i = 1; i <= 600; i++)
	{
		const uint64_t other = 1 + (i + 300) % 600;
		struct raft_entry entry;
		const void *config;
		uint32_t	len;
		uint64_t	config_index;

		assert_ok(ls, log_read(ls, i, &entry));
		assert_int_equal(log_term(ls, i), 1 + i / 10);
		assert_int_equal(log_term(ls, other), 1 + other / 10);
		assert_true(log_config_at(ls, other, &config, &len, &config_index));
		check_entry(&entry, i, 1 + i / 10, len_of(i));
	}
	log_close(ls);
}

static void
test_vote(void **state)
{
	struct log_store *ls = open_with(&small);
	uint64_t	term;
	uint8_t		vote;
	struct log_error error;
	size_t		len;
	char	   *bytes;

	log_load_vote(ls, &term, &vote);
	assert_int_equal(term, 0);
	assert_int_equal(vote, 0);
	assert_ok(ls, log_save_vote(ls, 7, 3));
	assert_ok(ls, log_save_vote(ls, 8, 0));
	assert_ok(ls, log_save_vote(ls, UINT64_C(0x123456789abc), 16));
	log_close(ls);
	ls = open_with(&small);
	log_load_vote(ls, &term, &vote);
	assert_int_equal(term, UINT64_C(0x123456789abc));
	assert_int_equal(vote, 16);
	log_close(ls);

	bytes = read_whole(dir, "vote", &len);
	for (size_t i = 0; i < len; i++)
	{
		for (int bit = 0; bit < 8; bit++)
		{
			char		flipped = (char) (bytes[i] ^ 1 << bit);

			poke(dir, "vote", &flipped, 1, i);
			assert_int_equal(try_open(&error), LOG_CORRUPT);
			assert_non_null(strstr(error.message, "vote"));
			poke(dir, "vote", &bytes[i], 1, i);
		}
	}
	assert_int_equal(try_open(&error), LOG_OK);
	free(bytes);
}

static void
test_refusals(void **state)
{
	struct log_store *ls = open_with(&small);
	struct log_options other = small;
	struct log_error error;
	struct raft_entry entry = {.term = 1, .type = RAFT_ENTRY_DATA};
	static const char *const needed[] = {"vote", "mark", "0000000000000001.seg"};

	/* one writer */
	assert_null(log_open(dir, &small, 0, 0, NULL, 0, &error));
	assert_int_equal(error.status, LOG_IO);
	assert_non_null(strstr(error.message, "in use"));

	assert_int_equal(log_append(ls, 2, &entry, 1), LOG_NOT_THERE);
	append_range(ls, 1, 5, 1, 1);
	assert_ok(ls, log_save_vote(ls, 1, 1));
	log_close(ls);

	other.cluster++;
	assert_null(log_open(dir, &other, 0, 0, NULL, 0, &error));
	assert_int_equal(error.status, LOG_OTHER_CLUSTER);
	assert_non_null(strstr(error.message, "1122334455667788"));
	assert_non_null(strstr(error.message, "1122334455667789"));

	/* a missing file is damage, not an empty log */
	for (unsigned i = 0; i < 3; i++)
	{
		char		path[512];
		char		aside[520];

		snprintf(path, sizeof(path), "%s/%s", dir, needed[i]);
		snprintf(aside, sizeof(aside), "%s.aside", dir);
		assert_int_equal(rename(path, aside), 0);
		assert_int_equal(try_open(&error), LOG_CORRUPT);
		assert_int_equal(rename(aside, path), 0);
	}
	assert_int_equal(try_open(&error), LOG_OK);
	assert_null(log_open("/nonexistent/log", &small, 0, 0, NULL, 0, &error));
	assert_int_equal(error.status, LOG_IO);
	assert_int_equal(error.os_errno, ENOENT);
}

/* The system would have to read a block of which only a part is written, unless it has it */
static void
test_whole_blocks(void **state)
{
	const struct log_options large = {.segment_bytes = 1024 * 1024, .cluster = CLUSTER};
	struct log_store *ls = open_with(&large);

	watch_blocks = true;
	append_range(ls, 1, 200, 1, 1);
	append_range(ls, 201, 600, 1, 37);
	watch_blocks = false;
	assert_true(written_upto > 40 * BLOCK);
	assert_int_equal(n_begun_in_part, 0);
	log_close(ls);

	ls = open_with(&large);
	check_range(ls, 1, 600, 1);
	log_close(ls);
}

/* The size of segments may change between runs */
static void
test_other_segment_size(void **state)
{
	struct log_options opt = small;
	uint64_t	last = 0;

	for (unsigned i = 0; i < 8; i++)
	{
		struct log_store *ls;

		opt.segment_bytes = i % 2 == 0 ? 16384 : 40960;
		ls = open_with(&opt);
		assert_int_equal(log_last(ls), last);
		append_range(ls, last + 1, last + 120, 1, 7);
		last += 120;
		if (i > 3)
			assert_ok(ls, log_trim(ls, last - 100));
		check_range(ls, log_first(ls), last, 1);
		log_close(ls);
	}
}

int
main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_round_trip, setup, teardown),
		cmocka_unit_test_setup_teardown(test_read_many, setup, teardown),
		cmocka_unit_test_setup_teardown(test_big_records, setup, teardown),
		cmocka_unit_test_setup_teardown(test_prewritten, setup, teardown),
		cmocka_unit_test_setup_teardown(test_syncs, setup, teardown),
		cmocka_unit_test_setup_teardown(test_truncate, setup, teardown),
		cmocka_unit_test_setup_teardown(test_truncate_unsynced, setup, teardown),
		cmocka_unit_test_setup_teardown(test_trim_recycle, setup, teardown),
		cmocka_unit_test_setup_teardown(test_bytes_from, setup, teardown),
		cmocka_unit_test_setup_teardown(test_config, setup, teardown),
		cmocka_unit_test_setup_teardown(test_raft_ops, setup, teardown),
		cmocka_unit_test_setup_teardown(test_terms, setup, teardown),
		cmocka_unit_test_setup_teardown(test_entry_outlives_queries, setup, teardown),
		cmocka_unit_test_setup_teardown(test_vote, setup, teardown),
		cmocka_unit_test_setup_teardown(test_refusals, setup, teardown),
		cmocka_unit_test_setup_teardown(test_whole_blocks, setup, teardown),
		cmocka_unit_test_setup_teardown(test_other_segment_size, setup, teardown),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
