/*-------------------------------------------------------------------------
 *
 * hooks.h
 *		Where PostgreSQL calls us.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HOOKS_H
#define MTM_HOOKS_H

/* In _PG_init(), after all other parts of it */
extern void mtm_hooks_init(void);

/* In _PG_init(): wraps the callbacks of the heap access method (heap_hooks.c) */
extern void mtm_heap_hooks_init(void);

#endif							/* MTM_HOOKS_H */
