/*-------------------------------------------------------------------------
 *
 * confirm.c
 *		Asks the user to confirm an action that cannot be undone.
 *
 */
#include "confirm.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "message.h"

enum mtm_exit
confirm(const struct invocation *inv, const char *question)
{
	char		answer[16];

	if (option_given(inv, OPT_YES))
		return MTM_EXIT_OK;
	if (!isatty(STDIN_FILENO))
	{
		fail(MTM_EXIT_REFUSED, "nothing was done: confirmation is required, but there is no terminal");
		hint("Review the messages above, then run the command again with --yes.");
		return MTM_EXIT_REFUSED;
	}
	fprintf(stderr, "%s Type \"yes\" to continue: ", question);
	if (fgets(answer, sizeof(answer), stdin) != NULL && strcmp(answer, "yes\n") == 0)
		return MTM_EXIT_OK;
	return fail(MTM_EXIT_REFUSED, "nothing was done");
}
