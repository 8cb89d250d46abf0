/*-------------------------------------------------------------------------
 *
 * config.h
 *		Server settings that are kept equal on all nodes.
 *
 * C1. Every online node has accepted a value before any node stores it.
 * C2. Of two changes to one setting, the one with the higher stamp wins on all nodes.
 * C3. A node applies each change once, so a later ALTER SYSTEM on that node stays in effect.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CONFIG_H
#define MTM_CONFIG_H

#include "postgres.h"

/* Applies outstanding changes and sends all to the online nodes.  Returns false if it must be repeated. */
extern bool mtm_config_spread(void);
/* Puts the nodes' and the cluster's rules back into pg_hba.conf.  Reports a failure at that level. */
extern void mtm_config_restore_hba(int elevel);
/* Raises an error unless this server can run with the value.  NULL stands for a reset. */
extern void mtm_config_validate(const char *name, const char *value);
/* Completes "this node would" with what is wrong with its next start, or returns NULL */
extern const char *mtm_config_start_obstacle(void);
/* If the setting names libraries that sessions preload, loads them or raises an error */
extern void mtm_config_try_libraries(const char *name, const char *value);
/* In the postmaster, after its own checks.  If this is a trial start, tells mtm_config_validate() the resulting settings. */
extern void mtm_config_report_trial(void);

#endif							/* MTM_CONFIG_H */
