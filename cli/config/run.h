/*-------------------------------------------------------------------------
 *
 * run.h
 *		The entry points of mtm config.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONFIG_RUN_H
#define CONFIG_RUN_H

#include "../base/command.h"

extern enum mtm_exit run_config_show(const struct invocation *inv);
extern enum mtm_exit run_config_set(const struct invocation *inv);
extern enum mtm_exit run_config_reset(const struct invocation *inv);
extern enum mtm_exit run_config_hba_show(const struct invocation *inv);
/* Without an argument, it removes the rules */
extern enum mtm_exit run_config_hba_set(const struct invocation *inv);
extern enum mtm_exit run_config_hba_restore(const struct invocation *inv);

#endif							/* CONFIG_RUN_H */
