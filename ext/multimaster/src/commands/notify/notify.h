/*-------------------------------------------------------------------------
 *
 * notify.h
 *		NOTIFY reaches the listeners on every node.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NOTIFY_H
#define MTM_NOTIFY_H

#include "access/xact.h"

#include "base/node/node.h"

/* In _PG_init() */
extern void mtm_notify_init(void);
/* PRE_COMMIT, before the proposal: room for the notifications of this
 * transaction?  Errors out if not. */
extern void mtm_notify_pre_commit(void);
/* End of the top transaction */
extern void mtm_notify_end(void);
/* The transaction runs LISTEN, UNLISTEN or NOTIFY; did it? */
extern void mtm_notify_note_use(void);
extern bool mtm_notify_is_used(void);

/* Is this replicated statement a notification? */
extern bool mtm_notify_is_statement(const char *query);

/* ---- steps of hooks.c ---- */

extern void mtm_notify_utility(MtmUtility *call);
extern void mtm_notify_subtransaction(SubXactEvent event);

#endif							/* MTM_NOTIFY_H */
