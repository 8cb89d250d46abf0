/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PROXY_RUN_H
#define PROXY_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_proxy_config_haproxy(const struct invocation *inv);
extern enum mtm_exit run_proxy_config_pgbouncer(const struct invocation *inv);
extern enum mtm_exit run_proxy_check(const struct invocation *inv);
extern enum mtm_exit run_switchover(const struct invocation *inv);
extern enum mtm_exit run_node_drain(const struct invocation *inv);
extern enum mtm_exit run_node_undrain(const struct invocation *inv);
extern enum mtm_exit run_node_maintenance(const struct invocation *inv);

#endif							/* PROXY_RUN_H */
