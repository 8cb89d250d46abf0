/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STANDBY_RUN_H
#define STANDBY_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_standby_create(const struct invocation *inv);
extern enum mtm_exit run_node_add(const struct invocation *inv);
extern enum mtm_exit run_standby_verify(const struct invocation *inv);
extern enum mtm_exit run_standby_rejoin(const struct invocation *inv);
extern enum mtm_exit run_standby_register(const struct invocation *inv);
extern enum mtm_exit run_standby_move(const struct invocation *inv);
extern enum mtm_exit run_standby_forget(const struct invocation *inv);
extern enum mtm_exit run_standby_remove(const struct invocation *inv);

#endif							/* STANDBY_RUN_H */
