/*-------------------------------------------------------------------------
 *
 * test_log_damage.c
 *		Damaged, missing and torn files of the log: what was synced is there, or
 *		LOG_CORRUPT says that it is not.
 *
 *-------------------------------------------------------------------------
 */
#include "log_test_store.h"

/* A file is missing in the middle, or at the end */
static void
test_missing_segment(void **state)
{
	struct log_store *ls = open_with(&small);
	struct saved_dir saved;
	struct log_error error;
	unsigned	segments;
	unsigned	seen = 0;

	append_range(ls, 1, 300, 1, 10);
	assert_ok(ls, log_save_vote(ls, 1, 1));
	log_close(ls);
	segments = count_files(dir, ".seg");
	assert_true(segments > 3);
	save_dir(dir, &saved);
	for (unsigned i = 0; i < saved.n; i++)
	{
		char		path[512];

		if (strstr(saved.file[i].name, ".seg") == NULL)
			continue;
		restore_dir(dir, &saved);
		snprintf(path, sizeof(path), "%s/%s", dir, saved.file[i].name);
		unlink(path);
		seen++;

		/* without the oldest it looks like one that was trimmed */
		assert_int_equal(try_open(&error), seen == 1 ? LOG_OK : LOG_CORRUPT);
	}
	assert_int_equal(seen, segments);
	free_saved(&saved);
}

/* Read all there is: each entry is right, or LOG_CORRUPT comes back */
static enum log_status
read_all(struct log_store *ls, uint64_t last)
{
	for (uint64_t i = 1; i <= last; i++)
	{
		struct raft_entry entry;
		enum log_status status = log_read(ls, i, &entry);

		if (status != LOG_OK)
			return status;
		check_entry(&entry, i, 1, len_of(i));
	}
	return LOG_OK;
}

/*
 * Flip every byte of every file in turn: all entries are there, or LOG_CORRUPT
 * is reported, when opening or when reading.  What was synced never goes away
 * silently, and what has a meaning is never ignored.
 */
static void
test_flip_synced(void **state)
{
	struct log_options opt = small;
	struct log_store *ls;
	struct saved_dir saved;
	unsigned	corrupt_open = 0;
	unsigned	corrupt_read = 0;
	unsigned	harmless = 0;
	uint64_t	last = 40;

	opt.segment_bytes = 8192;
	ls = open_with(&opt);
	append_range(ls, 1, last, 1, 4);
	log_close(ls);
	save_dir(dir, &saved);
	assert_true(count_files(dir, ".seg") >= 3);
	for (unsigned f = 0; f < saved.n; f++)
	{
		const struct saved_file *file = &saved.file[f];
		bool		is_segment = strstr(file->name, ".seg") != NULL;

		for (size_t off = 0; off < file->len; off++)
		{
			char		flipped = (char) (file->bytes[off] ^ (1 << off % 8));
			struct log_error error;
			enum log_status status;
			bool		meaning;

			/* header, configuration, records: but the padding */
			if (is_segment && off >= 92 && off < 4096 && off % 256 != 0)
				continue;
			poke(dir, file->name, &flipped, 1, off);
			ls = log_open(dir, &opt, 0, 0, NULL, 0, &error);
			if (ls == NULL)
			{
				assert_int_equal(error.status, LOG_CORRUPT);
				assert_non_null(strstr(error.message, file->name));
				corrupt_open++;
				status = LOG_CORRUPT;
			}
			else
			{
				assert_int_equal(log_last(ls), last);
				status = read_all(ls, last);
				if (status != LOG_OK)
				{
					assert_int_equal(status, LOG_CORRUPT);
					assert_non_null(strstr(log_last_error(ls)->message, file->name));
					corrupt_read++;
				}
				else
					harmless++;
				log_close(ls);
			}
			meaning = is_segment ? (off < 92 || (off >= 4096 && file->bytes[off] != 0)) :
				strstr(file->name, ".spare") == NULL;
			if (meaning)
				assert_int_equal(status, LOG_CORRUPT);
			if (status == LOG_OK)
				restore_dir(dir, &saved);
			else
				poke(dir, file->name, &file->bytes[off], 1, off);
		}
	}
	assert_true(corrupt_open > 0 && corrupt_read > 0 && harmless > 0);
	free_saved(&saved);
}

/*
 * The mark is older than the newest batches, as after a crash of the operating
 * system.  Damage below what a later record calls synced is corruption; in
 * the last batch it cannot be told from a torn tail.
 */
static void
test_flip_above_mark(void **state)
{
	struct log_store *ls = open_with(&small);
	struct saved_dir at_mark;
	struct saved_dir saved;
	const char *segment = "0000000000000001.seg";
	const struct saved_file *file;
	size_t		end_of[16];

	append_range(ls, 1, 4, 1, 1);
	save_dir(dir, &at_mark);
	append_range(ls, 5, 8, 1, 4);
	append_range(ls, 9, 12, 1, 4);
	log_close(ls);
	save_dir(dir, &saved);
	file = saved_file(&saved, segment);
	end_of[0] = 4096;
	for (uint64_t i = 1; i <= 12; i++)
		end_of[i] = end_of[i - 1] + (48 + len_of(i) + 7) / 8 * 8;
	for (size_t off = 4096; off < end_of[12]; off++)
	{
		char		flipped = (char) (file->bytes[off] ^ (1 << off % 8));
		uint64_t	index = 1;
		struct log_error error;
		bool		padding;

		while (off >= end_of[index])
			index++;
		padding = off >= end_of[index - 1] + 48 + len_of(index);
		restore_dir(dir, &saved);
		poke(dir, "mark", saved_file(&at_mark, "mark")->bytes, 40, 0);
		poke(dir, segment, &flipped, 1, off);
		ls = log_open(dir, &small, 0, 0, NULL, 0, &error);
		if (index <= 8 && !padding)
		{
			char		offset[32];

			assert_null(ls);
			assert_int_equal(error.status, LOG_CORRUPT);
			assert_non_null(strstr(error.message, segment));
			snprintf(offset, sizeof(offset), "offset %zu", end_of[index - 1]);
			assert_non_null(strstr(error.message, offset));
			snprintf(offset, sizeof(offset), "entry %d ", (int) index);
			assert_non_null(strstr(error.message, offset));
			continue;
		}
		if (ls == NULL)
			fail_msg("offset %zu, entry %d: %s", off, (int) index, error.message);
		assert_int_equal(log_last(ls), padding ? 12 : index - 1);
		assert_int_equal(read_all(ls, log_last(ls)), LOG_OK);

		/* what was cut does not come back, whatever is written over it */
		append(ls, log_last(ls) + 1, 2, RAFT_ENTRY_DATA, len_of(log_last(ls) + 1));
		assert_ok(ls, log_sync(ls));
		log_close(ls);
		ls = open_with(&small);
		assert_int_equal(log_last(ls), padding ? 13 : index);
		log_close(ls);
	}
	free_saved(&saved);
	free_saved(&at_mark);
}

/* The process died in the middle of a batch: every length of what got through */
static void
test_torn_tail(void **state)
{
	struct log_store *ls = open_with(&small);
	struct saved_dir before;
	struct saved_dir after;
	const char *segment = "0000000000000001.seg";
	size_t		end_of[16];

	append_range(ls, 1, 8, 1, 4);
	save_dir(dir, &before);
	append_range(ls, 9, 12, 1, 4);
	log_close(ls);
	save_dir(dir, &after);
	end_of[0] = 4096;
	for (uint64_t i = 1; i <= 12; i++)
		end_of[i] = end_of[i - 1] + (48 + len_of(i) + 7) / 8 * 8;
	for (size_t cut = end_of[8]; cut <= end_of[12]; cut++)
	{
		uint64_t	last = 8;
		struct raft_entry entry;

		while (last < 12 && end_of[last] + 48 + len_of(last + 1) <= cut)
			last++;
		restore_dir(dir, &before);
		poke(dir, segment, saved_file(&after, segment)->bytes + end_of[8], cut - end_of[8],
			 end_of[8]);
		ls = open_with(&small);

		/* a record that only lacks zeros is whole, too */
		if (log_last(ls) != last)
		{
			assert_int_equal(log_last(ls), last + 1);
			for (size_t i = cut; i < end_of[last + 1]; i++)
				assert_int_equal(saved_file(&after, segment)->bytes[i], 0);
			last++;
		}
		assert_int_equal(log_durable(ls), last);
		assert_int_equal(read_all(ls, last), LOG_OK);

		append(ls, last + 1, 2, RAFT_ENTRY_DATA, 10);
		assert_ok(ls, log_sync(ls));
		log_close(ls);
		ls = open_with(&small);
		assert_int_equal(log_last(ls), last + 1);
		assert_int_equal(read_all(ls, last), LOG_OK);
		assert_ok(ls, log_read(ls, last + 1, &entry));
		check_entry(&entry, last + 1, 2, 10);
		log_close(ls);
	}
	free_saved(&before);
	free_saved(&after);
}

/*
 * A power cut kept the end of a batch, but not its beginning.  Those records
 * fit again when the first one is appended once more, and yet are gone.
 */
static void
test_torn_hole(void **state)
{
	struct log_store *ls = open_with(&small);
	struct saved_dir before;
	struct saved_dir after;
	const char *segment = "0000000000000001.seg";
	size_t		first_of_batch = 4096;
	char		zero = 0;

	append_range(ls, 1, 8, 1, 4);
	save_dir(dir, &before);
	append_range(ls, 9, 12, 1, 4);
	log_close(ls);
	save_dir(dir, &after);
	for (uint64_t i = 1; i <= 8; i++)
		first_of_batch += (48 + len_of(i) + 7) / 8 * 8;
	restore_dir(dir, &after);
	poke(dir, "mark", saved_file(&before, "mark")->bytes, 40, 0);
	poke(dir, segment, &zero, 1, first_of_batch);
	assert_true(saved_file(&after, segment)->bytes[first_of_batch] != 0);

	ls = open_with(&small);
	assert_int_equal(log_last(ls), 8);
	append_range(ls, 9, 9, 1, 1);
	log_close(ls);
	ls = open_with(&small);
	assert_int_equal(log_last(ls), 9);
	assert_int_equal(read_all(ls, 9), LOG_OK);
	log_close(ls);
	free_saved(&before);
	free_saved(&after);
}

/* Records that are whole, and in their place, but of another history */
static void
test_spliced(void **state)
{
	struct log_options opt = small;
	const char *segment = "0000000000000001.seg";
	struct saved_dir one;
	struct log_error error;
	size_t		end_of[64];
	uint64_t	last_of_first = 0;

	/* entries 1 to 60 of term 1 */
	opt.segment_bytes = 8192;
	end_of[0] = 4096;
	for (uint64_t i = 1; i <= 60; i++)
		end_of[i] = end_of[i - 1] + (48 + len_of(i) + 7) / 8 * 8;
	while (end_of[last_of_first + 1] <= 8192)
		last_of_first++;
	for (uint64_t differs = 1; differs <= last_of_first; differs++)
	{
		struct log_store *ls = open_with(&opt);
		uint64_t	damaged = differs == 1 ? last_of_first : differs;
		struct raft_entry entry;

		append_range(ls, 1, 60, 1, 60);
		log_close(ls);
		save_dir(dir, &one);
		remove_tree(dir);

		/* the same but for one entry; its successor, or itself, moves over */
		ls = open_with(&opt);
		for (uint64_t i = 1; i <= last_of_first; i++)
			append(ls, i, i == differs || i == damaged ? 2 : 1, RAFT_ENTRY_DATA, len_of(i));
		assert_ok(ls, log_sync(ls));
		log_close(ls);
		{
			size_t		len;
			char	   *two = read_whole(dir, segment, &len);

			restore_dir(dir, &one);
			poke(dir, segment, two + end_of[damaged - 1], end_of[damaged] - end_of[damaged - 1],
				 end_of[damaged - 1]);
			free(two);
		}
		free_saved(&one);

		ls = log_open(dir, &opt, 0, 0, NULL, 0, &error);
		assert_non_null(ls);
		assert_int_equal(log_read(ls, last_of_first, &entry), LOG_CORRUPT);
		log_close(ls);
		remove_tree(dir);
	}
}

/* Entry 2 is a configuration, which must outlive its segment */
static unsigned
make_segments(uint64_t *firsts, struct saved_dir *saved)
{
	struct log_store *ls = open_with(&small);
	unsigned	n = 0;

	append_range(ls, 1, 1, 1, 1);
	append(ls, 2, 1, RAFT_ENTRY_CONFIG, 10);
	append_range(ls, 3, 300, 1, 10);
	assert_ok(ls, log_save_vote(ls, 7, 3));
	for (uint64_t first = 1; first != 0; first = log_next_segment(ls, first))
		firsts[n++] = first;
	log_close(ls);
	assert_int_equal(n, count_files(dir, ".seg"));
	assert_true(n > 3);
	save_dir(dir, saved);
	return n;
}

/* A strict start finds the entries from first on, and all that a member has promised */
static void
check_rest(uint64_t first)
{
	struct log_store *ls = open_with(&small);
	const void *config;
	uint32_t	len;
	uint64_t	number;
	uint8_t		vote;

	assert_int_equal(log_first(ls), first);
	assert_int_equal(log_last(ls), 301);
	assert_int_equal(log_term(ls, first - 1), 1);
	check_range(ls, first, 301, 1);
	assert_true(log_config_at(ls, first - 1, &config, &len, &number));
	assert_true(number == 2 && len == 10);
	log_load_vote(ls, &number, &vote);
	assert_true(number == 7 && vote == 3);
	log_close(ls);
}

/* Each kind of damage in each segment: all but the last one can be discarded, and only on request */
static void
test_discard(void **state)
{
	enum {RECORD, HEADER, SIZE, MISSING, KINDS};
	struct log_options opt = small;
	struct saved_dir saved;
	uint64_t	firsts[64];
	const unsigned n = make_segments(firsts, &saved);

	opt.skip_damage = true;
	for (unsigned round = 0; round < n * KINDS; round++)
	{
		const unsigned i = round / KINDS;
		const unsigned kind = round % KINDS;
		struct log_error error;
		struct raft_entry entry;
		struct log_store *ls;
		char		name[32];
		char		path[512];
		unsigned	spares;

		restore_dir(dir, &saved);
		snprintf(name, sizeof(name), "%016llx.seg", (unsigned long long) firsts[i]);
		snprintf(path, sizeof(path), "%s/%s", dir, name);
		if (kind == RECORD || kind == HEADER)
			poke(dir, name, "rotten", 6, kind == RECORD ? 4100 : 20);
		else
			assert_int_equal(kind == SIZE ? truncate(path, 8192) : unlink(path), 0);

		ls = log_open(dir, &opt, 0, 0, NULL, 0, &error);
		assert_int_equal(count_files(dir, ".seg"), n - (kind == MISSING));
		if (i == n - 1)
		{
			assert_null(ls);
			assert_int_equal(error.status, LOG_CORRUPT);
			continue;
		}
		assert_non_null(ls);
		assert_int_equal(error.status, kind == RECORD || (kind == MISSING && i == 0) ? LOG_OK : LOG_CORRUPT);
		assert_int_equal(log_read(ls, firsts[i], &entry), kind == RECORD ? LOG_CORRUPT : LOG_NOT_THERE);
		assert_int_equal(kind == RECORD ? log_next_segment(ls, firsts[i]) : log_first(ls), firsts[i + 1]);
		assert_int_equal(log_discard(ls, firsts[i + 1] + 1), LOG_NOT_THERE);
		assert_int_equal(log_discard(ls, 301), LOG_NOT_THERE);

		spares = count_files(dir, ".spare");
		assert_ok(ls, log_discard(ls, firsts[i + 1]));
		assert_int_equal(count_files(dir, ".seg"), n - i - 1);
		assert_int_equal(count_files(dir, ".spare"), spares);
		append_range(ls, 301, 301, 1, 1);
		log_close(ls);
		check_rest(firsts[i + 1]);
	}
	free_saved(&saved);
}

int
main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_missing_segment, setup, teardown),
		cmocka_unit_test_setup_teardown(test_flip_synced, setup, teardown),
		cmocka_unit_test_setup_teardown(test_flip_above_mark, setup, teardown),
		cmocka_unit_test_setup_teardown(test_torn_tail, setup, teardown),
		cmocka_unit_test_setup_teardown(test_torn_hole, setup, teardown),
		cmocka_unit_test_setup_teardown(test_spliced, setup, teardown),
		cmocka_unit_test_setup_teardown(test_discard, setup, teardown),
	};

	if (argc > 1)
		cmocka_set_test_filter(argv[1]);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
