/*-------------------------------------------------------------------------
 *
 * test_page_digests.c
 *		A file has the same digests, whatever of it is in the system's cache.
 *
 *-------------------------------------------------------------------------
 */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "admin/functions/page_digests.h"

/* Several pieces, and an end that no disk can read by itself */
#define PAGES		1100
#define BYTES		((int64_t) (PAGES - 1) * MTM_DIGEST_PAGE + 5)

static const unsigned char key[MTM_DIGEST_KEY_BYTES] = "0123456789abcde";

/* Not in /tmp, which may be memory */
static int
make_file(void)
{
	char		path[] = "/var/tmp/mtm-digests.XXXXXX";
	int			fd = mkstemp(path);
	unsigned char *data = malloc(BYTES);

	assert_true(fd >= 0);
	assert_non_null(data);
	assert_int_equal(unlink(path), 0);
	for (int64_t i = 0; i < BYTES; i++)
		data[i] = (unsigned char) (i * 7 + i / MTM_DIGEST_PAGE + i / 65537);
	assert_int_equal(write(fd, data, BYTES), BYTES);
	free(data);
	return fd;
}

static void
forget(int fd, int64_t offset, int64_t len)
{
	assert_int_equal(fsync(fd), 0);
	assert_int_equal(posix_fadvise(fd, offset, len, POSIX_FADV_DONTNEED), 0);
}

static void
test_cached_or_not(void **state)
{
	static unsigned char cached[PAGES * MTM_DIGEST_BYTES];
	static unsigned char again[PAGES * MTM_DIGEST_BYTES];
	int			fd = make_file();

	assert_int_equal(mtm_digest_file(fd, 0, BYTES, key, cached), BYTES);
	forget(fd, BYTES / 3, BYTES / 3);
	assert_int_equal(mtm_digest_file(fd, 0, BYTES, key, again), BYTES);
	assert_memory_equal(cached, again, sizeof(cached));

	/* it is shorter than was thought */
	forget(fd, 0, 0);
	assert_int_equal(mtm_digest_file(fd, 0, 2 * BYTES, key, again), BYTES);
	assert_memory_equal(cached, again, sizeof(cached));
	assert_int_equal(fcntl(fd, F_GETFL) & O_DIRECT, 0);
	close(fd);
}

static void
test_change_that_is_not_on_disk(void **state)
{
	static unsigned char before[PAGES * MTM_DIGEST_BYTES];
	static unsigned char after[PAGES * MTM_DIGEST_BYTES];
	const size_t at = (size_t) 300 * MTM_DIGEST_BYTES;
	int			fd = make_file();

	assert_int_equal(mtm_digest_file(fd, 0, BYTES, key, before), BYTES);
	forget(fd, 0, 0);
	assert_int_equal(pwrite(fd, "other", 5, (off_t) 300 * MTM_DIGEST_PAGE), 5);
	assert_int_equal(mtm_digest_file(fd, 0, BYTES, key, after), BYTES);
	assert_memory_equal(before, after, at);
	assert_memory_not_equal(before + at, after + at, MTM_DIGEST_BYTES);
	close(fd);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_cached_or_not),
		cmocka_unit_test(test_change_that_is_not_on_disk),
	};

	return cmocka_run_group_tests_name("page_digests", tests, NULL, NULL);
}
