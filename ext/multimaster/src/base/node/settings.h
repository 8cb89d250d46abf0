/*-------------------------------------------------------------------------
 *
 * settings.h
 *		Settings of the consensus worker, which are the same on nodes and the referee,
 *		and the setting that marks a standard cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SETTINGS_H
#define MTM_SETTINGS_H

extern int	mtm_heartbeat_send_timeout;	/* ms */
extern int	mtm_heartbeat_recv_timeout;	/* ms */
extern int	mtm_certification_memory;	/* MB */
extern int	mtm_log_keep_size;			/* MB */
extern int	mtm_max_log_size;			/* MB */
extern bool mtm_standard;

/* At library load, before the settings whose defaults depend on it */
extern void mtm_define_standard_setting(void);
/* At library load */
extern void mtm_define_consensus_settings(void);
/* When postgresql.conf is known: FATAL if they contradict each other */
extern void mtm_check_consensus_settings(void);

#endif							/* MTM_SETTINGS_H */
