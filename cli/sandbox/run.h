/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SANDBOX_RUN_H
#define SANDBOX_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_sandbox_create(const struct invocation *inv);
extern enum mtm_exit run_sandbox_start(const struct invocation *inv);
extern enum mtm_exit run_sandbox_stop(const struct invocation *inv);
extern enum mtm_exit run_sandbox_kill(const struct invocation *inv);
extern enum mtm_exit run_sandbox_status(const struct invocation *inv);
extern enum mtm_exit run_sandbox_uri(const struct invocation *inv);
extern enum mtm_exit run_sandbox_destroy(const struct invocation *inv);

#endif							/* SANDBOX_RUN_H */
