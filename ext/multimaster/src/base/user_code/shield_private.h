/*-------------------------------------------------------------------------
 *
 * shield_private.h
 *		Declarations shared by the files of this folder.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SHIELD_PRIVATE_H
#define MTM_SHIELD_PRIVATE_H

#include "shield.h"

/* shield.c */
extern void mtm_shield_cancel(int overdue_pulses);

/* failures.c */
extern void mtm_failures_init(void);
/* For an object that has just been reported.  An index stays suspended until it is rebuilt, or the server restarts. */
extern void mtm_failure_suspend(const MtmShielded *object, uint64 ms);
/* Returns true, and counts a skipped call, if the object is suspended */
extern bool mtm_failure_skips(const MtmShielded *object);
/* Returns how many processes in a row have recently exited while running this object's code */
extern int	mtm_failure_count_exit(const MtmShielded *object);

/* failing_triggers.c */
extern void mtm_suspects_begin_entry(void);
/* The trigger is about to fire.  Returns true if this attempt does without it. */
extern bool mtm_suspects_skip(const MtmShielded *trigger);
extern void mtm_suspects_transaction(XactEvent event);

/* ---- failing_index.c ---- */

extern void mtm_failing_index_init(void);
extern void mtm_failing_index_begin_process(void);
extern void mtm_failing_index_pulse(int timeout);
extern void mtm_failing_index_transaction(XactEvent event);
extern void mtm_failing_index_subtransaction_aborts(void);

/* ---- search_path.c ---- */

extern void mtm_search_path_begin_process(void);

#endif							/* MTM_SHIELD_PRIVATE_H */
