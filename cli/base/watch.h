/*-------------------------------------------------------------------------
 *
 * watch.h
 *		Runs a command periodically, and redraws its output in place on a terminal.
 *
 */
#ifndef WATCH_H
#define WATCH_H

#include <stdio.h>

#include "command.h"

/*
 * Calls look() at the given interval, and displays what it writes to "out".  Stops at SIGINT or SIGTERM,
 * at a usage error, or when stdout can no longer be written.  Returns the result of the last
 * uninterrupted call.
 */
extern enum mtm_exit watch(const struct invocation *inv, enum mtm_exit (*look) (const struct invocation *inv, FILE *out),
						   int seconds);

#endif							/* WATCH_H */
