/*-------------------------------------------------------------------------
 *
 * test_log_syncer.c
 *		The thread that waits for the disk: what the owner may do meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#include "log_test_store.h"

#include <poll.h>
#include <pthread.h>

#include "consensus/raft_log/log_format.h"

/* A disk that answers when it is told to */
static pthread_mutex_t disk_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t disk_changed = PTHREAD_COND_INITIALIZER;
static bool disk_hangs;
static int	disk_error;
static unsigned disk_waiting;

/* Stand in front of the C library's */
static int
disk_answer(void)
{
	int			err;

	pthread_mutex_lock(&disk_lock);
	disk_waiting++;
	pthread_cond_broadcast(&disk_changed);
	while (disk_hangs)
		pthread_cond_wait(&disk_changed, &disk_lock);
	disk_waiting--;
	err = disk_error;
	pthread_mutex_unlock(&disk_lock);
	errno = err;
	return err == 0 ? 0 : -1;
}

int
fdatasync(int fd)
{
	return disk_answer();
}

int
fsync(int fd)
{
	return disk_answer();
}

static void
disk_hang(bool hangs)
{
	pthread_mutex_lock(&disk_lock);
	disk_hangs = hangs;
	pthread_cond_broadcast(&disk_changed);
	pthread_mutex_unlock(&disk_lock);
}

static void
disk_is_waited_for(void)
{
	pthread_mutex_lock(&disk_lock);
	while (disk_waiting == 0)
		pthread_cond_wait(&disk_changed, &disk_lock);
	pthread_mutex_unlock(&disk_lock);
}

static void *
let_it_answer_soon(void *arg)
{
	usleep(50000);
	disk_hang(false);
	return NULL;
}

static enum log_status
wait_for_job(struct log_store *ls)
{
	struct pollfd p = {.fd = log_job_fd(ls), .events = POLLIN};
	enum log_status status;

	/* it may be over an instant before the descriptor says so */
	while (!log_job_finished(ls, &status))
	{
		assert_int_equal(poll(&p, 1, 10000), 1);
		log_job_clear(ls);
	}
	return status;
}

static int
mend_disk(void **state)
{
	disk_hang(false);
	disk_error = 0;
	return teardown(state);
}

/* The owner appends, reads and looks up while the disk hangs */
static void
test_goes_on(void **state)
{
	struct log_store *ls = open_with(&small);
	enum log_status status;
	const void *config;
	uint32_t	len;
	uint64_t	config_index;

	append_range(ls, 1, 40, 1, 10);
	append(ls, 41, 1, RAFT_ENTRY_DATA, len_of(41));
	disk_hang(true);
	assert_ok(ls, log_sync_start(ls));
	disk_is_waited_for();

	for (uint64_t i = 42; i <= 3000; i++)
		append(ls, i, 2, i == 50 ? RAFT_ENTRY_CONFIG : RAFT_ENTRY_DATA, len_of(i));
	check_range(ls, 1, 41, 1);
	check_range(ls, 42, 3000, 2);
	assert_int_equal(log_term(ls, 41), 1);
	assert_int_equal(log_term(ls, 42), 2);
	assert_true(log_config_at(ls, 3000, &config, &len, &config_index));
	assert_int_equal(config_index, 50);
	assert_true(log_bytes_from(ls, 1) > log_bytes_from(ls, 100));
	assert_false(log_job_finished(ls, &status));
	assert_int_equal(log_durable(ls), 40);

	/* what was appended after it began is not said to be durable */
	disk_hang(false);
	assert_ok(ls, wait_for_job(ls));
	assert_int_equal(log_durable(ls), 41);
	assert_int_equal(log_last(ls), 3000);
	assert_false(log_job_finished(ls, &status));

	assert_ok(ls, log_sync_start(ls));
	assert_ok(ls, wait_for_job(ls));
	assert_int_equal(log_durable(ls), 3000);
	log_close(ls);

	ls = open_with(&small);
	assert_int_equal(log_last(ls), 3000);
	check_range(ls, 1, 41, 1);
	check_range(ls, 42, 3000, 2);
	log_close(ls);
}

static struct log_mark
mark_in_file(void)
{
	struct log_mark mark;
	char		path[300];
	FILE	   *f;

	snprintf(path, sizeof(path), "%s/" LOG_MARK_NAME, dir);
	f = fopen(path, "rb");
	assert_non_null(f);
	assert_int_equal(fread(&mark, sizeof(mark), 1, f), 1);
	fclose(f);
	return mark;
}

/* Returns the index that the mark has then */
static uint64_t
sync_and_wait(struct log_store *ls)
{
	assert_true(log_wants_sync(ls));
	assert_ok(ls, log_sync_start(ls));
	assert_ok(ls, wait_for_job(ls));
	assert_int_equal(log_durable(ls), log_last(ls));
	assert_false(log_wants_sync(ls));
	return mark_in_file().index;
}

static void
test_mark_follows(void **state)
{
	struct log_store *ls = open_with(&small);

	for (uint64_t i = 1; i <= 3; i++)
	{
		append(ls, i, 1, RAFT_ENTRY_DATA, len_of(i));
		assert_int_equal(sync_and_wait(ls), i);
	}

	/* readers learn of a truncation at once */
	assert_ok(ls, log_truncate(ls, 3));
	append(ls, 3, 2, RAFT_ENTRY_DATA, len_of(3));
	assert_int_equal(sync_and_wait(ls), 3);
	assert_int_equal(mark_in_file().epoch, log_epoch(ls));
	log_close(ls);
}

/* After a crash, the mark may not name the last entries yet.  They are found nevertheless. */
static void
test_mark_behind(void **state)
{
	struct log_store *ls = open_with(&small);
	struct log_mark mark;
	char		path[300];
	FILE	   *f;

	append_range(ls, 1, 3, 1, 1);
	mark = mark_in_file();
	append_range(ls, 4, 4, 1, 1);
	log_close(ls);
	snprintf(path, sizeof(path), "%s/" LOG_MARK_NAME, dir);
	f = fopen(path, "r+b");
	assert_non_null(f);
	assert_int_equal(fwrite(&mark, sizeof(mark), 1, f), 1);
	fclose(f);
	assert_int_equal(mark_in_file().index, 3);

	ls = open_with(&small);
	check_range(ls, 1, 4, 1);
	assert_int_equal(mark_in_file().index, 4);
	log_close(ls);
}

/* A truncation waits: the sync must not say of new entries what it wrote of old ones */
static void
test_truncate_waits(void **state)
{
	struct log_store *ls = open_with(&small);
	pthread_t	helper;
	enum log_status status;

	append_range(ls, 1, 10, 1, 10);
	for (uint64_t i = 11; i <= 30; i++)
		append(ls, i, 1, RAFT_ENTRY_DATA, len_of(i));
	disk_hang(true);
	assert_ok(ls, log_sync_start(ls));
	disk_is_waited_for();
	assert_int_equal(pthread_create(&helper, NULL, let_it_answer_soon, NULL), 0);
	assert_ok(ls, log_truncate(ls, 21));
	assert_false(disk_hangs);
	pthread_join(helper, NULL);
	append(ls, 21, 2, RAFT_ENTRY_DATA, len_of(21));
	assert_true(log_job_finished(ls, &status));
	assert_ok(ls, status);
	assert_int_equal(log_durable(ls), 20);
	assert_ok(ls, log_sync_start(ls));
	assert_ok(ls, wait_for_job(ls));
	assert_int_equal(log_durable(ls), 21);
	log_close(ls);

	ls = open_with(&small);
	assert_int_equal(log_last(ls), 21);
	assert_int_equal(log_term(ls, 21), 2);
	log_close(ls);
}

static void
test_vote_and_trim(void **state)
{
	struct log_store *ls = open_with(&small);
	uint64_t	term;
	uint8_t		vote;

	append_range(ls, 1, 500, 1, 50);
	disk_hang(true);
	assert_ok(ls, log_vote_start(ls, 7, 3));
	disk_is_waited_for();
	append(ls, 501, 1, RAFT_ENTRY_DATA, len_of(501));
	log_load_vote(ls, &term, &vote);
	assert_int_equal(term, 0);
	disk_hang(false);
	assert_ok(ls, wait_for_job(ls));
	log_load_vote(ls, &term, &vote);
	assert_int_equal(term, 7);
	assert_int_equal(vote, 3);

	disk_hang(true);
	assert_ok(ls, log_trim_start(ls, 400));
	disk_is_waited_for();
	append(ls, 502, 1, RAFT_ENTRY_DATA, len_of(502));
	check_range(ls, 400, 502, 1);
	disk_hang(false);
	assert_ok(ls, wait_for_job(ls));
	assert_true(log_first(ls) > 1);
	assert_true(log_first(ls) <= 400);
	log_close(ls);

	ls = open_with(&small);
	log_load_vote(ls, &term, &vote);
	assert_int_equal(term, 7);
	check_range(ls, 400, 500, 1);
	log_close(ls);
}

static void
test_failure(void **state)
{
	struct log_store *ls = open_with(&small);

	append_range(ls, 1, 10, 1, 10);
	append(ls, 11, 1, RAFT_ENTRY_DATA, len_of(11));
	disk_error = EIO;
	assert_ok(ls, log_sync_start(ls));
	assert_int_equal(wait_for_job(ls), LOG_IO);
	assert_int_equal(log_durable(ls), 10);
	disk_error = 0;
	assert_int_equal(log_sync_start(ls), LOG_IO);
	assert_int_equal(log_vote_start(ls, 2, 1), LOG_IO);
	assert_int_equal(log_last_error(ls)->os_errno, EIO);
	log_close(ls);
}

/* The end waits for what has begun */
static void
test_close(void **state)
{
	struct log_store *ls = open_with(&small);
	pthread_t	helper;

	append(ls, 1, 1, RAFT_ENTRY_DATA, 5);
	disk_hang(true);
	assert_ok(ls, log_sync_start(ls));
	disk_is_waited_for();
	assert_int_equal(pthread_create(&helper, NULL, let_it_answer_soon, NULL), 0);
	log_close(ls);
	pthread_join(helper, NULL);
	ls = open_with(&small);
	assert_int_equal(log_last(ls), 1);
	log_close(ls);
}

/* Both at full speed; what comes out is what was put in */
static void
test_both_busy(void **state)
{
	const struct log_options tiny_tail = {.segment_bytes = 16384, .tail_bytes = 4096, .cluster = CLUSTER};
	struct log_store *ls = open_with(&tiny_tail);
	uint64_t	last = 0;
	uint64_t	collected = 0;
	unsigned	rng = 42;
	bool		running = false;
	enum log_status status;

	while (collected < 20000)
	{
		unsigned	n = 1 + rand_r(&rng) % 20;

		for (unsigned i = 0; i < n; i++)
		{
			last++;
			append(ls, last, 1 + last / 1000, last % 997 == 0 ? RAFT_ENTRY_CONFIG : RAFT_ENTRY_DATA, len_of(last));
		}
		for (unsigned i = 0; i < 4; i++)
		{
			uint64_t	first = log_first(ls);
			uint64_t	index = first + (uint64_t) rand_r(&rng) % (last - first + 1);
			struct raft_entry entry;

			/* it may have been trimmed since */
			status = log_read(ls, index, &entry);
			if (status == LOG_NOT_THERE)
				assert_true(index < log_first(ls));
			else
			{
				assert_ok(ls, status);
				check_entry(&entry, index, 1 + index / 1000, len_of(index));
			}
		}
		if (running && log_job_finished(ls, &status))
		{
			assert_ok(ls, status);
			assert_true(log_durable(ls) >= collected);
			collected = log_durable(ls);
			running = false;
		}
		if (!running)
		{
			if (rand_r(&rng) % 10 == 0 && last > 2000)
				assert_ok(ls, log_trim_start(ls, last - 2000));
			else if (rand_r(&rng) % 50 == 0)
				assert_ok(ls, log_vote_start(ls, last, 1));
			else
				assert_ok(ls, log_sync_start(ls));
			running = true;
		}
		if (rand_r(&rng) % 200 == 0)
		{
			uint64_t	keep = log_durable(ls) > log_first(ls) ? log_durable(ls) : log_first(ls);

			if (keep < last && (keep + 1) % 1000 != 0)
			{
				assert_ok(ls, log_truncate(ls, keep + 1));
				last = log_last(ls);
			}
		}
	}
	log_close(ls);
	ls = open_with(&small);
	assert_true(log_last(ls) >= collected);
	for (uint64_t i = log_first(ls); i <= log_last(ls); i++)
	{
		struct raft_entry entry;

		assert_ok(ls, log_read(ls, i, &entry));
		check_entry(&entry, i, 1 + i / 1000, len_of(i));
	}
	log_close(ls);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_goes_on, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_mark_behind, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_mark_follows, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_truncate_waits, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_vote_and_trim, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_failure, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_close, setup, mend_disk),
		cmocka_unit_test_setup_teardown(test_both_busy, setup, mend_disk),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
