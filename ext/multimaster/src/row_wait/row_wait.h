/*-------------------------------------------------------------------------
 *
 * row_wait.h
 *		Cluster-wide locks for row operations, with multimaster.lock_waits = always.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ROW_WAIT_H
#define MTM_ROW_WAIT_H

/* In _PG_init(), after mtm_capture_init() */
extern void mtm_row_wait_init(void);

#endif							/* MTM_ROW_WAIT_H */
