/*-------------------------------------------------------------------------
 *
 * message.h
 *		What mtm tells a person: all of it goes to stderr.
 *
 * An error names the thing, the cause, and (as its hint) the remedy.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MESSAGE_H
#define MESSAGE_H

#include <stdbool.h>
#include <stdio.h>

#include "exit_codes.h"

#define PRINTF_LIKE(f, a) __attribute__((format(printf, f, a)))

/* --quiet: progress() says nothing; errors and hints are always printed */
extern void message_set_quiet(bool quiet);

/* Where messages go instead of stderr; NULL: there again */
extern void message_set_output(FILE *output);

extern void progress(const char *fmt,...) PRINTF_LIKE(1, 2);
/* A progress message that begins with "nothing changed: ", which playbooks look for.  Returns MTM_EXIT_OK. */
extern enum mtm_exit nothing_changed(const char *fmt,...) PRINTF_LIKE(1, 2);
extern void warning(const char *fmt,...) PRINTF_LIKE(1, 2);
extern void hint(const char *fmt,...) PRINTF_LIKE(1, 2);

/* Prints "mtm: error: ..." and returns code, so that a caller can return it. */
extern enum mtm_exit fail(enum mtm_exit code, const char *fmt,...) PRINTF_LIKE(2, 3);

#endif							/* MESSAGE_H */
