/*-------------------------------------------------------------------------
 *
 * triggers.h
 *		Fires users' triggers for the changes of other nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_TRIGGERS_H
#define MTM_REPLAY_TRIGGERS_H

#include "access/xact.h"
#include "commands/trigger.h"

#include "capture/writeset/capture.h"

/* ---- triggers.c ---- */

extern void mtm_triggers_begin_process(void);
/* Does the applier fire a trigger of the table that has all of these TRIGGER_TYPE_ bits? */
extern bool mtm_has_triggers(Relation rel, int type);
/* old_row and new_row are NULL where the event has none */
extern void mtm_triggers_fire(Relation rel, TriggerEvent event, ItemPointer old_row, TupleTableSlot *new_row);
/* Deferrable triggers are queued between these two calls */
extern void mtm_triggers_begin_entry(MemoryContext context);
extern void mtm_triggers_end_entry(void);
extern void mtm_triggers_fire_deferred(void);
extern void mtm_triggers_transaction(XactEvent event);
extern void mtm_triggers_subtransaction(SubXactEvent event, SubTransactionId subid);
/* mtm_statement_truncate(), with the triggers behind the shield */
extern void mtm_triggers_truncate(const MtmChange *change);

/* ---- user_code.c ---- */

extern void mtm_user_code_begin_process(void);
/* The change has the origin's settings, for itself or for the rows that follow */
extern void mtm_user_code_note_settings(const MtmChange *change);
extern bool mtm_user_code_needs_function(Oid function);
extern void mtm_user_code_function(FmgrHookEventType event, FmgrInfo *function);

#endif							/* MTM_REPLAY_TRIGGERS_H */
