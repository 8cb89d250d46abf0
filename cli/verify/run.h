/*-------------------------------------------------------------------------
 *
 * run.h
 *		The commands that compare the nodes and deal with differences.
 *
 *-------------------------------------------------------------------------
 */
#ifndef VERIFY_RUN_H
#define VERIFY_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_cluster_verify(const struct invocation *inv);
extern enum mtm_exit run_cluster_repair(const struct invocation *inv);
extern enum mtm_exit run_node_resume(const struct invocation *inv);

#endif							/* VERIFY_RUN_H */
