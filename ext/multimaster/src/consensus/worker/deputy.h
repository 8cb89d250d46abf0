/*-------------------------------------------------------------------------
 *
 * deputy.h
 *		Somebody who goes on with the worker's loop while a disk does not answer.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DEPUTY_H
#define MTM_DEPUTY_H

/* turn: once around the worker's loop.  false: there is no memory for a thread */
extern bool mtm_deputy_start(void (*turn) (void));
/* Around what may take long */
extern void mtm_deputy_watch(void);
/* true: it was quick, and the deputy does nothing.  Else mtm_deputy_take_back() has to
 * follow as soon as the deputy can learn of the end */
extern bool mtm_deputy_dismiss(void);
/* Returns when the loop is the caller's again */
extern void mtm_deputy_take_back(void);

#endif							/* MTM_DEPUTY_H */
