/*-------------------------------------------------------------------------
 *
 * wait_events.h
 *		Wait sets that live as long as the process: since PostgreSQL 17 they
 *		belong to a resource owner, or to none.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_WAIT_EVENTS_H
#define MTM_COMPAT_WAIT_EVENTS_H

#include "storage/latch.h"
#include "utils/memutils.h"

#if PG_VERSION_NUM >= 170000
#define mtm_create_wait_set(n)	CreateWaitEventSet(NULL, (n))
#else
#define mtm_create_wait_set(n)	CreateWaitEventSet(TopMemoryContext, (n))
#endif

#endif							/* MTM_COMPAT_WAIT_EVENTS_H */
