/*-------------------------------------------------------------------------
 *
 * main.c
 *		mtm, the command of multimaster.
 *
 *-------------------------------------------------------------------------
 */
#include "commands.h"

#include <errno.h>
#include <signal.h>
#include <string.h>

#include "base/text.h"

int
main(int argc, char **argv)
{
	enum mtm_exit rc;

	/* A reader that went away is an error of printing, not a reason to die. */
	signal(SIGPIPE, SIG_IGN);

	rc = command_main(&mtm_command, mtm_options, argc, argv);
	if (fflush(stdout) != 0 || ferror(stdout))
	{
		int			cause = errno;

		/* "mtm ... | head" is no error; a full disk is */
		if (cause != EPIPE)
			rc = fail(MTM_EXIT_INTERNAL, "could not write the output: %s", strerror(cause));
	}
	text_free_all();
	return rc;
}
