/*-------------------------------------------------------------------------
 *
 * replication_slot.h
 *		Replication slots and WAL senders in PostgreSQL 15 to 18.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_REPLICATION_SLOT_H
#define MTM_COMPAT_REPLICATION_SLOT_H

#include "libpq/libpq.h"
#include "replication/slot.h"
#include "replication/walsender_private.h"

#if PG_VERSION_NUM >= 160000
#define mtm_slot_is_invalidated(slot)	((slot)->data.invalidated != RS_INVAL_NONE)
#define mtm_slot_mark_invalidated(slot)	((slot)->data.invalidated = RS_INVAL_WAL_REMOVED)
#define mtm_request_wakeup_on_flush()	ConditionVariablePrepareToSleep(&WalSndCtl->wal_flush_cv)
#else
#define mtm_slot_is_invalidated(slot)	XLogRecPtrIsInvalid((slot)->data.restart_lsn)
#define mtm_slot_mark_invalidated(slot)	((slot)->data.invalidated_at = (slot)->data.restart_lsn)
#define mtm_request_wakeup_on_flush()	((void) 0)
#endif

#if PG_VERSION_NUM >= 170000
#define mtm_slot_create_ephemeral(name)	ReplicationSlotCreate(name, true, RS_EPHEMERAL, false, false, false)
#define mtm_save_dirty_slots()			CheckPointReplicationSlots(false)
#define mtm_client_input_is_buffered()	(pq_buffer_remaining_data() > 0)
#else
#define mtm_slot_create_ephemeral(name)	ReplicationSlotCreate(name, true, RS_EPHEMERAL, false)
#define mtm_save_dirty_slots()			CheckPointReplicationSlots()
#define mtm_client_input_is_buffered()	pq_buffer_has_data()
#endif

#if PG_VERSION_NUM >= 180000
#define mtm_slot_acquire(name)			ReplicationSlotAcquire(name, true, false)
#define mtm_slot_restart_idle_timeout(slot, now)	ReplicationSlotSetInactiveSince(slot, now, false)
#else
#define mtm_slot_acquire(name)			ReplicationSlotAcquire(name, true)
#define mtm_slot_restart_idle_timeout(slot, now)	((void) (now))
#endif

/* Returns NULL for an SQL statement */
static inline Node *
mtm_parse_replication_command(const char *text)
{
	Node	   *command = NULL;
#if PG_VERSION_NUM >= 180000
	yyscan_t	scanner;

	replication_scanner_init(text, &scanner);
	if (replication_scanner_is_replication_command(scanner))
		(void) replication_yyparse(&command, scanner);
	replication_scanner_finish(scanner);
#else
	replication_scanner_init(text);
	if (replication_scanner_is_replication_command() && replication_yyparse() == 0)
		command = replication_parse_result;
	replication_scanner_finish();
#endif
	return command;
}

#endif							/* MTM_COMPAT_REPLICATION_SLOT_H */
