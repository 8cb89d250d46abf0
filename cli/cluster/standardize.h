/*-------------------------------------------------------------------------
 *
 * standardize.h
 *		Makes an existing cluster a standard one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STANDARDIZE_H
#define STANDARDIZE_H

#include "../base/command.h"
#include "../server/server_sql.h"

/*
 * Prints the plan, asks for confirmation and carries it out.  "home" is a superuser's session in the home database.
 * has_changed: the command has changed something else before.
 */
extern enum mtm_exit standardize(const struct invocation *inv, const struct server *home, bool has_changed, int timeout_ms);

#endif							/* STANDARDIZE_H */
