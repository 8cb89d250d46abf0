/*-------------------------------------------------------------------------
 *
 * attempt.h
 *		Runs a function in a subtransaction and catches its error.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_UTIL_ATTEMPT_H
#define MTM_UTIL_ATTEMPT_H

#include "postgres.h"

/*
 * Returns NULL if it succeeded.  Otherwise its effects are rolled back, and the error is
 * returned in the caller's memory context.  A cancellation, a concurrency failure and a
 * lack of resources say nothing about the operation itself, and are thrown again.
 */
extern ErrorData *mtm_attempt(void (*function) (void *arg), void *arg);

/* Is it one of the errors that are thrown again? */
extern bool mtm_error_is_transient(int sqlerrcode);

#endif							/* MTM_UTIL_ATTEMPT_H */
