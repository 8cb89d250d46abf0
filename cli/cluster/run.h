/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CLUSTER_RUN_H
#define CLUSTER_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_nodes(const struct invocation *inv);
extern enum mtm_exit run_cluster_create(const struct invocation *inv);
extern enum mtm_exit run_standby_promote(const struct invocation *inv);
extern enum mtm_exit run_cluster_standardize(const struct invocation *inv);
extern enum mtm_exit run_cluster_restart(const struct invocation *inv);
extern enum mtm_exit run_cluster_uri(const struct invocation *inv);
extern enum mtm_exit run_cluster_force_quorum(const struct invocation *inv);
extern enum mtm_exit run_node_drop(const struct invocation *inv);

#endif							/* CLUSTER_RUN_H */
