/*-------------------------------------------------------------------------
 *
 * protocol.c
 *		Intercepts the commands of the replication protocol.
 *
 * They have no hook, so we act when PostgreSQL is about to send their result.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq/pqformat.h"
#include "replication/walsender.h"
#include "tcop/tcopprot.h"

#include "slots_private.h"

static const PQcommMethods *next;

/* Replaces the second column, consistent_point, which a subscriber compares with positions in the stream */
static int
send_created(const char *row, size_t len)
{
	const XLogRecPtr position = mtm_slot_created();
	const char *text = psprintf("%X/%X", LSN_FORMAT_ARGS(position));
	StringInfoData in = {.data = unconstify(char *, row),.len = (int) len,.cursor = sizeof(int16)};
	StringInfoData out;

	initStringInfo(&out);
	(void) pq_getmsgbytes(&in, (int) pq_getmsgint(&in, sizeof(int32)));
	pq_sendbytes(&out, row, in.cursor);
	(void) pq_getmsgbytes(&in, (int) pq_getmsgint(&in, sizeof(int32)));
	pq_sendint32(&out, strlen(text));
	appendStringInfoString(&out, text);
	pq_sendbytes(&out, row + in.cursor, in.len - in.cursor);
	return next->putmessage('D', out.data, out.len);
}

/* CopyBothResponse, in text format and without columns */
static void
begin_copy(void)
{
	(void) next->putmessage('W', "\0\0\0", 3);
}

/* Returns false if PostgreSQL is to stream the slot itself */
static bool
start_replication(const StartReplicationCmd *command)
{
	if (!mtm_is_copy(command->slotname))
	{
		mtm_slot_check_local(command->slotname, command->startpoint);
		if (!mtm_slot_should_fail_over())
			return false;
	}
	else if (mtm_local_slots)	/* S6 */
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot stream failover slot \"%s\" while multimaster.local_slots is on", command->slotname),
				 errhint("Turn the setting off, or drop the slot and create it again.")));
	mtm_slot_stream(command, begin_copy);
	return true;
}

static int
put_message(char type, const char *data, size_t len)
{
	const bool	has_slot = MyReplicationSlot != NULL && SlotIsLogical(MyReplicationSlot);
	const Node *command = NULL;
	MtmSlot		slot;

	if ((has_slot && (type == 'W' || type == 'D')) || (type == 'C' && strcmp(data, "DROP_REPLICATION_SLOT") == 0))
		command = mtm_parse_replication_command(debug_query_string);
	if (command == NULL)
		return next->putmessage(type, data, len);

	if (IsA(command, CreateReplicationSlotCmd))
		return send_created(data, len);
	if (IsA(command, StartReplicationCmd) && start_replication((const StartReplicationCmd *) command))
		return 0;
	if (IsA(command, DropReplicationSlotCmd))
	{
		const DropReplicationSlotCmd *drop = (const DropReplicationSlotCmd *) command;

		if (mtm_slot_find(drop->slotname, &slot) && !slot.is_shadowed)
			mtm_slot_drop(&slot, drop->wait);
	}
	return next->putmessage(type, data, len);
}

/* A physical connection can drop a logical slot, too */
void
mtm_slots_authentication(void)
{
	static PQcommMethods methods;

	if (!mtm_failover_slots || !am_walsender)
		return;
	if (am_db_walsender)
		mtm_slots_await_copies();
	next = PqCommMethods;
	methods = *next;
	methods.putmessage = put_message;
	PqCommMethods = &methods;
}
