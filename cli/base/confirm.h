/*-------------------------------------------------------------------------
 *
 * confirm.h
 *		Asks the user to confirm an action that cannot be undone.
 *
 */
#ifndef CONFIRM_H
#define CONFIRM_H

#include "command.h"

/*
 * Prints the question and returns MTM_EXIT_OK if the user types "yes".  With --yes, returns that without
 * asking.  After any other answer, or if there is no terminal, prints an error and returns
 * MTM_EXIT_REFUSED.
 */
extern enum mtm_exit confirm(const struct invocation *inv, const char *question);

#endif							/* CONFIRM_H */
