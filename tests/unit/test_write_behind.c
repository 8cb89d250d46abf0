/*-------------------------------------------------------------------------
 *
 * test_write_behind.c
 *		A program that writes more quickly than the disk has to wait for it.
 *
 *-------------------------------------------------------------------------
 */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "../../cli/standby/write_behind.h"

#define MB ((off_t) 1024 * 1024)

/* A disk that takes piece_ms for each piece */
static int64_t now_ms;
static int64_t piece_ms;

static int64_t
clock_ms(void)
{
	return now_ms;
}

int			__wrap_sync_file_range(int fd, off_t offset, off_t len, unsigned flags);

int
__wrap_sync_file_range(int fd, off_t offset, off_t len, unsigned flags)
{
	if (flags == SYNC_FILE_RANGE_WRITE)
		now_ms += piece_ms;
	return 0;
}

/* A program that has our files open */
static pid_t
start_program(void)
{
	pid_t		pid = fork();

	assert_true(pid >= 0);
	if (pid > 0)
		return pid;
	(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
	for (;;)
		pause();
}

/* What has become of it, as waitpid() says; 0: nothing */
static int
change_of(pid_t pid, int options)
{
	int			status = 0;

	assert_true(waitpid(pid, &status, WUNTRACED | WCONTINUED | options) >= 0);
	return status;
}

static void
test_program_waits(void **state)
{
	FILE	   *file = tmpfile();
	struct write_behind w = {.clock_ms = clock_ms};

	assert_non_null(file);
	w.pid = start_program();

	assert_int_equal(ftruncate(fileno(file), 8 * MB), 0);
	while (write_behind_step(&w))
		assert_false(w.is_stopped);

	assert_int_equal(ftruncate(fileno(file), 100 * MB), 0);
	assert_true(write_behind_step(&w));
	assert_true(w.is_stopped);
	assert_true(WIFSTOPPED(change_of(w.pid, 0)));
	for (int i = 0; i < 100; i++)
		assert_true(write_behind_step(&w));
	assert_int_equal(change_of(w.pid, WNOHANG), 0);

	/* before the disk has nothing to do */
	while (w.is_stopped)
		assert_true(write_behind_step(&w));
	assert_true(WIFCONTINUED(change_of(w.pid, 0)));
	assert_true(write_behind_step(&w));
	assert_int_equal(w.error, 0);

	write_behind_end(&w);
	assert_int_equal(kill(w.pid, SIGKILL), 0);
	assert_true(WIFSIGNALED(change_of(w.pid, 0)));
	assert_int_equal(fclose(file), 0);
}

/* Writes pieces that take so long; returns for how long it has rested before them */
static int64_t
rest_before(struct write_behind *w, int pieces, int64_t each_ms)
{
	int64_t		began_ms = now_ms;

	piece_ms = each_ms;
	for (int i = 0; i < pieces; i++)
		while (!write_behind_step(w))
			now_ms += 10;
	return now_ms - began_ms - pieces * each_ms;
}

static void
test_rests(void **state)
{
	FILE	   *file = tmpfile();
	struct write_behind w = {.clock_ms = clock_ms};
	int64_t		began_ms = now_ms;
	int64_t		rested_ms = 0;

	assert_non_null(file);
	w.pid = start_program();
	assert_int_equal(ftruncate(fileno(file), 100000 * MB), 0);

	/* a disk that is always slow needs none */
	assert_int_equal(rest_before(&w, 300, 20), 0);
	assert_int_equal(rest_before(&w, 1, 100), 0);
	rested_ms += rest_before(&w, 1, 20);
	assert_int_equal(rested_ms, 1000);

	/* however often it falters, the copy has half of the time */
	for (int i = 0; i < 50; i++)
		rested_ms += rest_before(&w, 1, 400) + rest_before(&w, 20, 1);
	assert_in_range(rested_ms, (now_ms - began_ms) / 3, (now_ms - began_ms) / 2);

	write_behind_end(&w);
	assert_int_equal(kill(w.pid, SIGKILL), 0);
	assert_int_equal(waitpid(w.pid, NULL, 0), w.pid);
	assert_int_equal(fclose(file), 0);
}

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_program_waits), cmocka_unit_test(test_rests)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
