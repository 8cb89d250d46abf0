/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands for major upgrades.
 *
 *-------------------------------------------------------------------------
 */
#ifndef UPGRADE_RUN_H
#define UPGRADE_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_upgrade_begin(const struct invocation *inv);
extern enum mtm_exit run_upgrade_finish(const struct invocation *inv);
extern enum mtm_exit run_upgrade_cancel(const struct invocation *inv);
extern enum mtm_exit run_node_upgrade(const struct invocation *inv);

#endif							/* UPGRADE_RUN_H */
