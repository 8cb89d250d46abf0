/*-------------------------------------------------------------------------
 *
 * test_log_reader.c
 *		Reading the log beside the process that writes it.
 *
 *-------------------------------------------------------------------------
 */
#include "log_test_store.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>

static unsigned n_preads;

/* Stands in front of the C library's */
ssize_t
pread(int fd, void *buf, size_t len, off_t off)
{
	n_preads++;
	return syscall(SYS_pread64, fd, buf, len, off);
}

/*
 * A writer in another process appends, truncates what is not decided, trims
 * and is restarted; the reader follows what is decided.
 */
struct shared
{
	uint64_t	decided;
	uint64_t	keep;
	uint64_t	term_of[20001];
	bool		done;
};

static void
run_writer(struct shared *shared, unsigned seed)
{
	struct log_store *ls = open_with(&small);
	uint64_t	term = 1;

	srandom(seed);
	while (shared->decided < 20000)
	{
		unsigned	n = (unsigned) random() % 30 + 1;

		for (unsigned i = 0; i < n && log_last(ls) < 20000; i++)
		{
			uint64_t	index = log_last(ls) + 1;

			append(ls, index, term, RAFT_ENTRY_DATA, len_of(index));
			shared->term_of[index] = term;
		}
		assert_ok(ls, log_sync(ls));
		if (random() % 8 == 0 && log_last(ls) > shared->decided)
		{
			/* none of the undecided ones is read, yet a reader may have seen them */
			assert_ok(ls, log_truncate(ls, shared->decided + 1 +
									   (uint64_t) random() % (log_last(ls) - shared->decided)));
			term++;
			continue;
		}
		if (random() % 50 == 0)
		{
			log_close(ls);
			ls = open_with(&small);
		}
		__atomic_store_n(&shared->decided, log_last(ls) - (uint64_t) random() % 3 *
						 (log_last(ls) - shared->decided) / 3, __ATOMIC_SEQ_CST);
		if (random() % 10 == 0)
			assert_ok(ls, log_trim(ls, __atomic_load_n(&shared->keep, __ATOMIC_SEQ_CST)));
		if (log_last(ls) == 20000)
			__atomic_store_n(&shared->decided, 20000, __ATOMIC_SEQ_CST);
	}
	log_close(ls);
	__atomic_store_n(&shared->done, true, __ATOMIC_SEQ_CST);
}

static void
test_reader(void **state)
{
	for (unsigned seed = 1; seed <= 3; seed++)
	{
		struct shared *shared = mmap(NULL, sizeof(*shared), PROT_READ | PROT_WRITE,
									 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
		struct log_reader *lr = NULL;
		struct log_error error;
		struct raft_entry entry;
		struct log_bookmark bookmark = {0};
		uint64_t	next = 1;
		pid_t		pid;
		int			exit_status;

		assert_ptr_not_equal(shared, MAP_FAILED);
		remove_tree(dir);
		pid = fork();
		assert_true(pid >= 0);
		if (pid == 0)
		{
			run_writer(shared, seed);
			_exit(shared->done ? 0 : 1);
		}
		while (next <= 20000)
		{
			uint64_t	decided = __atomic_load_n(&shared->decided, __ATOMIC_SEQ_CST);

			if (next > decided)
			{
				if (waitpid(pid, &exit_status, WNOHANG) == pid && !shared->done)
					fail_msg("the writer failed");
				usleep(10);
				continue;
			}
			while (lr == NULL)
				lr = log_reader_open(dir, CLUSTER, &error);
			for (; next <= decided; next++)
			{
				if (log_reader_read(lr, next, &entry, &error) != LOG_OK)
					fail_msg("seed %u: entry %d of %d: %d: %s", seed, (int) next, (int) decided,
							 error.status, error.message);
				check_entry(&entry, next, shared->term_of[next], len_of(next));
			}
			/* an earlier bookmark, which a truncation may have outdated since */
			if (bookmark.index != 0 && bookmark.index + 50 >= next)
			{
				log_reader_seek(lr, &bookmark);
				assert_int_equal(log_reader_read(lr, bookmark.index, &entry, &error), LOG_OK);
				check_entry(&entry, bookmark.index, shared->term_of[bookmark.index], len_of(bookmark.index));
			}
			bookmark = log_reader_bookmark(lr);
			/* back a little, sometimes */
			if (next % 7 == 0 && next > 60)
			{
				if (log_reader_read(lr, next - 50, &entry, &error) != LOG_OK)
					fail_msg("seed %u: entry %d: %d: %s", seed, (int) next - 50, error.status,
							 error.message);
				check_entry(&entry, next - 50, shared->term_of[next - 50], len_of(next - 50));
			}
			if (next > 200)
				__atomic_store_n(&shared->keep, next - 60, __ATOMIC_SEQ_CST);
		}
		waitpid(pid, &exit_status, 0);
		assert_true(log_reader_first(lr) > 1);
		assert_int_equal(log_reader_read(lr, 1, &entry, &error), LOG_NOT_THERE);
		assert_int_equal(log_reader_read(lr, 20001, &entry, &error), LOG_NOT_THERE);
		log_reader_close(lr);
		munmap(shared, sizeof(*shared));
	}
}

static void
test_reader_errors(void **state)
{
	struct log_error error;
	struct log_reader *lr = log_reader_open(dir, CLUSTER, &error);
	struct raft_entry entry;
	struct log_store *ls;
	struct saved_dir saved;
	char		flipped;
	unsigned	calls;

	assert_null(lr);
	assert_int_equal(error.status, LOG_NOT_THERE);
	ls = open_with(&small);
	append_range(ls, 1, 300, 1, 10);
	lr = log_reader_open(dir, CLUSTER, &error);
	assert_non_null(lr);
	assert_int_equal(log_reader_first(lr), 1);

	/* the whole log in few reads, besides one of the mark for each entry */
	calls = n_preads;
	for (uint64_t i = 1; i <= 300; i++)
	{
		assert_int_equal(log_reader_read(lr, i, &entry, &error), LOG_OK);
		check_entry(&entry, i, 1, len_of(i));
	}
	assert_true(n_preads - calls < 300 + 8 * count_files(dir, ".seg"));
	assert_int_equal(log_reader_read(lr, 301, &entry, &error), LOG_NOT_THERE);
	assert_int_equal(log_reader_read(lr, 0, &entry, &error), LOG_NOT_THERE);

	/* the files go away and are used again, while one is open */
	assert_int_equal(log_reader_read(lr, 5, &entry, &error), LOG_OK);
	while (log_first(ls) < 200)
		assert_ok(ls, log_trim(ls, 250));
	assert_int_equal(log_reader_first(lr), log_first(ls));
	append_range(ls, 301, 600, 2, 10);
	assert_int_equal(log_reader_read(lr, 40, &entry, &error), LOG_NOT_THERE);
	for (uint64_t i = log_first(ls); i <= 600; i++)
		assert_int_equal(log_reader_read(lr, i, &entry, &error), LOG_OK);
	log_reader_close(lr);

	lr = log_reader_open(dir, CLUSTER + 1, &error);
	assert_non_null(lr);
	assert_int_equal(log_reader_read(lr, 500, &entry, &error), LOG_OTHER_CLUSTER);
	log_reader_close(lr);

	/* damage under what was synced is damage, not "not there" */
	save_dir(dir, &saved);
	for (unsigned f = 0; f < saved.n; f++)
	{
		uint64_t	broken = 0;

		if (strstr(saved.file[f].name, ".seg") == NULL)
			continue;
		flipped = (char) (saved.file[f].bytes[4096 + 60] ^ 1);
		poke(dir, saved.file[f].name, &flipped, 1, 4096 + 60);
		lr = log_reader_open(dir, CLUSTER, &error);
		for (uint64_t i = log_first(ls); broken == 0 && i <= 600; i++)
		{
			enum log_status status = log_reader_read(lr, i, &entry, &error);

			if (status != LOG_OK)
			{
				assert_int_equal(status, LOG_CORRUPT);
				assert_non_null(strstr(error.message, saved.file[f].name));
				assert_int_equal(strtoull(saved.file[f].name, NULL, 16), i);
				broken = i;
			}
		}
		assert_true(broken > 0);
		log_reader_close(lr);
		poke(dir, saved.file[f].name, &saved.file[f].bytes[4096 + 60], 1, 4096 + 60);
	}
	free_saved(&saved);
	log_close(ls);
}

int
main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_reader, setup, teardown),
		cmocka_unit_test_setup_teardown(test_reader_errors, setup, teardown),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
