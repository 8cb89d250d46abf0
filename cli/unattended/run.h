/*-------------------------------------------------------------------------
 *
 * run.h
 *		The commands of this folder.
 *
 *-------------------------------------------------------------------------
 */
#ifndef UNATTENDED_RUN_H
#define UNATTENDED_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_node_run(const struct invocation *inv);

#endif							/* UNATTENDED_RUN_H */
