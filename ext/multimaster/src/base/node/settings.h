/*-------------------------------------------------------------------------
 *
 * settings.h
 *		Settings of the consensus worker: the same on nodes and the referee.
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

/* At library load */
extern void mtm_define_consensus_settings(void);
/* When postgresql.conf is known: FATAL if they contradict each other */
extern void mtm_check_consensus_settings(void);

#endif							/* MTM_SETTINGS_H */
