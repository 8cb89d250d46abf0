/*-------------------------------------------------------------------------
 *
 * confirm.h
 *		Asking before something that cannot be undone.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONFIRM_H
#define CONFIRM_H

#include "command.h"

/*
 * With --yes nothing is asked.  Else question is answered by typing "yes"; without a
 * terminal, or with another answer, an error was printed, and nothing may be done.
 */
extern enum mtm_exit confirm(const struct invocation *inv, const char *question);

#endif							/* CONFIRM_H */
