/*-------------------------------------------------------------------------
 *
 * test_write_behind.c
 *		A program that writes more quickly than the disk has to wait for it.
 *
 *-------------------------------------------------------------------------
 */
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

#include "../../cli/write_behind.h"

#define MB ((off_t) 1024 * 1024)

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
	struct write_behind w = {0};

	assert_non_null(file);
	w.pid = fork();
	assert_true(w.pid >= 0);
	while (w.pid == 0)
	{
		(void) prctl(PR_SET_PDEATHSIG, SIGKILL);
		pause();
	}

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

int
main(void)
{
	const struct CMUnitTest tests[] = {cmocka_unit_test(test_program_waits)};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
