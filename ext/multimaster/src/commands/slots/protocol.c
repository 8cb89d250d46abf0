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

/* Sends a DataRow with new values for some of its first n columns.  NULL keeps a column.  None of them may be null in the row. */
static int
send_edited(const char *row, size_t len, const char *const *values, int n)
{
	StringInfoData in = {.data = unconstify(char *, row),.len = (int) len,.cursor = sizeof(int16)};
	StringInfoData out;

	initStringInfo(&out);
	pq_sendbytes(&out, row, in.cursor);
	for (int i = 0; i < n; i++)
	{
		const int	old_size = (int) pq_getmsgint(&in, sizeof(int32));
		const char *old = pq_getmsgbytes(&in, old_size);
		const int	size = values[i] != NULL ? (int) strlen(values[i]) : old_size;

		pq_sendint32(&out, size);
		pq_sendbytes(&out, values[i] != NULL ? values[i] : old, size);
	}
	pq_sendbytes(&out, row + in.cursor, in.len - in.cursor);
	return next->putmessage('D', out.data, out.len);
}

/* The second column is consistent_point, which a subscriber compares with positions in the stream */
static int
send_created(const char *row, size_t len)
{
	const XLogRecPtr position = mtm_slot_created(0);
	const char *values[] = {NULL, psprintf("%X/%X", LSN_FORMAT_ARGS(position))};

	return send_edited(row, len, values, lengthof(values));
}

/*
 * A tool that stores the system identifier and the timeline starts over when either changes.  Both differ between nodes, so a
 * consumer gets the cluster's ID instead, which changes exactly when its positions lose their meaning (S3).
 */
static int
send_identity(const char *row, size_t len)
{
	const XLogRecPtr position = mtm_slots_shown_position(InvalidXLogRecPtr, 0);
	const char *values[] = {psprintf(UINT64_FORMAT, mtm_cluster_id() & PG_INT64_MAX), "1", psprintf("%X/%X", LSN_FORMAT_ARGS(position))};

	return send_edited(row, len, values, lengthof(values));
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
		return send_created(data, len);
	if (IsA(command, IdentifySystemCmd) && mtm_is_consumer())
		return send_identity(data, len);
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
