/*-------------------------------------------------------------------------
 *
 * workers.h
 *		Walk over the postmaster's list of background workers, whose type
 *		changed with PostgreSQL 18:
 *
 *		mtm_worker_iter iter;
 *
 *		mtm_foreach_worker(iter) { mtm_worker_at(iter)->rw_worker ... }
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_WORKERS_H
#define MTM_COMPAT_WORKERS_H

#include "postmaster/bgworker_internals.h"

#if PG_VERSION_NUM >= 180000
typedef dlist_iter mtm_worker_iter;
#define mtm_foreach_worker(iter)	dlist_foreach(iter, &BackgroundWorkerList)
#define mtm_worker_at(iter)		dlist_container(RegisteredBgWorker, rw_lnode, (iter).cur)
#else
typedef slist_iter mtm_worker_iter;
#define mtm_foreach_worker(iter)	slist_foreach(iter, &BackgroundWorkerList)
#define mtm_worker_at(iter)		slist_container(RegisteredBgWorker, rw_lnode, (iter).cur)
#endif

#endif							/* MTM_COMPAT_WORKERS_H */
