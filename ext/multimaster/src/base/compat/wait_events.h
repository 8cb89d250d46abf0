/*-------------------------------------------------------------------------
 *
 * wait_events.h
 *		Wait sets that live as long as the process: since PostgreSQL 17 they
 *		belong to a resource owner, or to none.  Since then, extensions can also
 *		name their wait events.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_WAIT_EVENTS_H
#define MTM_COMPAT_WAIT_EVENTS_H

#include "storage/latch.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#if PG_VERSION_NUM >= 170000
#define mtm_create_wait_set(n)	CreateWaitEventSet(NULL, (n))
#define mtm_new_wait_event(name)	WaitEventExtensionNew(name)
#else
#define mtm_create_wait_set(n)	CreateWaitEventSet(TopMemoryContext, (n))
#define mtm_new_wait_event(name)	((void) (name), PG_WAIT_EXTENSION)
#endif

#endif							/* MTM_COMPAT_WAIT_EVENTS_H */
