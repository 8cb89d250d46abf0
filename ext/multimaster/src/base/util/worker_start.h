/*-------------------------------------------------------------------------
 *
 * worker_start.h
 *		Starts a dynamic background worker of this library.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WORKER_START_H
#define MTM_WORKER_START_H

#include "postmaster/bgworker.h"

/*
 * The worker is never restarted.  Returns false if no slot is free.  Unless handle is
 * NULL, it receives a handle in TopMemoryContext, which the caller must free.
 */
extern bool mtm_start_worker(const char *name, const char *function, int argument, bool uses_database,
							 BackgroundWorkerHandle **handle);

/* What that registers */
extern BackgroundWorker mtm_describe_worker(const char *name, const char *function, int argument, bool uses_database);

#endif							/* MTM_WORKER_START_H */
