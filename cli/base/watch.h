/*-------------------------------------------------------------------------
 *
 * watch.h
 *		A command's output again and again, in place on a terminal.
 *
 *-------------------------------------------------------------------------
 */
#ifndef WATCH_H
#define WATCH_H

#include <stdio.h>

#include "command.h"

/*
 * Calls look() every so many seconds until SIGINT or SIGTERM, or until nobody reads
 * any more.  Returns what it returned last.
 */
extern enum mtm_exit watch(const struct invocation *inv, enum mtm_exit (*look) (const struct invocation *inv, FILE *out),
						   int seconds);

#endif							/* WATCH_H */
