/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef REBUILD_RUN_H
#define REBUILD_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_node_rebuild(const struct invocation *inv);

#endif							/* REBUILD_RUN_H */
