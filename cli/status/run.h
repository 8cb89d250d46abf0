/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STATUS_RUN_H
#define STATUS_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_status(const struct invocation *inv);

#endif							/* STATUS_RUN_H */
