/*-------------------------------------------------------------------------
 *
 * run.h
 *		Entry points of the commands in this folder, for the command table.
 *
 *-------------------------------------------------------------------------
 */
#ifndef BACKUP_RUN_H
#define BACKUP_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_backup_push(const struct invocation *inv);
extern enum mtm_exit run_backup_run(const struct invocation *inv);
extern enum mtm_exit run_backup_find(const struct invocation *inv);
extern enum mtm_exit run_backup_restore(const struct invocation *inv);
extern enum mtm_exit run_cluster_clone(const struct invocation *inv);

#endif							/* BACKUP_RUN_H */
