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
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"

#include "slots_private.h"

static const PQcommMethods *next;

/* To be dropped once the client has the reply; its ID is 0 if there is none */
static MtmSlot released;

/* Sends a DataRow in which the position replaces a column, counted from 0 */
static int
send_with_position(const char *row, size_t len, int column, XLogRecPtr position)
{
	const char *text = psprintf("%X/%X", LSN_FORMAT_ARGS(position));
	StringInfoData in = {.data = unconstify(char *, row),.len = (int) len,.cursor = sizeof(int16)};
	StringInfoData out;

	initStringInfo(&out);
	for (int i = 0; i < column; i++)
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
	if (!mtm_slot_has_positions(command->slotname))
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

/*
 * A subscriber records that a table is synchronized after it has dropped the table's slot.  If it gets no reply, it needs
 * that slot again.  So we reply first, and leave a mark in case this node fails before the drop.
 */
static void
drop_slot(const DropReplicationSlotCmd *command)
{
	MtmSlot		slot;

	if (!mtm_slot_find(command->slotname, &slot) || slot.is_shadowed)
		return;
	if (strncmp(command->slotname, "pg_", strlen("pg_")) == 0 && strstr(command->slotname, "_sync_") != NULL)
	{
		mtm_slot_release(&slot, command->wait);
		released = slot;
	}
	else
		mtm_slot_drop(&slot, command->wait);
}

static int
send_ready_and_drop(const char *data, size_t len)
{
	const bool	exited_on_error = ExitOnAnyError;

	if (next->putmessage('Z', data, len) != 0 || pq_flush() != 0)
		return EOF;
	/* the client would take an error for the reply to its next command */
	ExitOnAnyError = true;
	(void) mtm_slot_request(SLOT_DROP, &released);
	ExitOnAnyError = exited_on_error;
	released.id = 0;
	return 0;
}

static int
put_message(char type, const char *data, size_t len)
{
	const bool	has_slot = MyReplicationSlot != NULL && SlotIsLogical(MyReplicationSlot);
	const Node *command = NULL;

	if (type == 'Z' && released.id != 0)
		return send_ready_and_drop(data, len);
	if ((type == 'W' && has_slot) || (type == 'D' && ActivePortal == NULL) || (type == 'C' && strcmp(data, "DROP_REPLICATION_SLOT") == 0))
		command = mtm_parse_replication_command(debug_query_string);
	if (command == NULL)
		return next->putmessage(type, data, len);

	if (IsA(command, CreateReplicationSlotCmd) && has_slot)
		return send_with_position(data, len, 1, mtm_slot_created(0));
	if (IsA(command, IdentifySystemCmd) && mtm_is_consumer())
		return send_with_position(data, len, 2, mtm_slots_shown_position(InvalidXLogRecPtr, 0));
	if (IsA(command, StartReplicationCmd) && type == 'W' && start_replication((const StartReplicationCmd *) command))
		return 0;
	if (IsA(command, DropReplicationSlotCmd))
		drop_slot((const DropReplicationSlotCmd *) command);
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
