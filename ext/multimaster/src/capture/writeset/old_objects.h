/*-------------------------------------------------------------------------
 *
 * old_objects.h
 *		What writeset.c needs of old_objects.c.  The rest is in capture.h.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OLD_OBJECTS_H
#define MTM_OLD_OBJECTS_H

/* Is mtm_writeset_allow_old_objects() in effect? */
extern bool mtm_old_objects_are_allowed(void);
/* At the abort of a subtransaction with this nesting level */
extern void mtm_old_objects_abort(int level);

#endif							/* MTM_OLD_OBJECTS_H */
