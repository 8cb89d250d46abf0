/*-------------------------------------------------------------------------
 *
 * advisory.h
 *		Tells a higher layer about advisory locks.  lock.h declares the rest of advisory.c.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ADVISORY_H
#define MTM_ADVISORY_H

/* The session has acquired a cluster-wide advisory lock.  Defined in hooks.c. */
extern void mtm_on_advisory_lock(void);

#endif							/* MTM_ADVISORY_H */
