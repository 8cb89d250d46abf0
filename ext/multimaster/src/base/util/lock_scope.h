/*-------------------------------------------------------------------------
 *
 * lock_scope.h
 *		Releasing locks that were taken only to look at something.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LOCK_SCOPE_H
#define MTM_LOCK_SCOPE_H

/* All locks taken between these two calls are released by the second */
extern void mtm_lock_scope_begin(void);
extern void mtm_lock_scope_end(void);

#endif							/* MTM_LOCK_SCOPE_H */
