/*-------------------------------------------------------------------------
 *
 * transaction_status.c
 *		mtm.transaction_status(): what became of a transaction whose outcome
 *		its client was not told.
 *
 * The log is the truth: an entry with that id, at or below the commit index,
 * means committed.  Its absence proves an abort when
 *	 - the log is there from the index on that the id names: its entry can't
 *	   stand below, and
 *	 - a later EPOCH entry of the origin says that it will not come: one of a
 *	   later epoch, or one of the same whose settled_below is above the number.
 * Anything else is unknown: still under way, or too long ago.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/xid8.h"

#include "replication/commit/commit.h"
#include "commands/xid/xid.h"
#include "consensus/raft_log/log.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"

PG_FUNCTION_INFO_V1(mtm_current_transaction_id);
PG_FUNCTION_INFO_V1(mtm_transaction_status);
PG_FUNCTION_INFO_V1(mtm_xact_id);

static struct wire_txid
parse_txid(const char *text, uint64 *since)
{
	struct wire_txid id;
	unsigned long long above;
	unsigned	origin;
	unsigned	epoch;
	unsigned long long number;
	int			used = 0;

	if (sscanf(text, "%2u-%10u-%20llu-%20llu%n", &origin, &epoch, &number, &above, &used) != 4 ||
		text[used] != '\0' || origin < 1 || origin > MTM_MAX_NODES)
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_TEXT_REPRESENTATION),
				 errmsg("invalid transaction id: \"%s\"", text),
				 errhint("Use the ID from the error message with SQLSTATE 08007, or from mtm.current_transaction_id().")));
	*since = above;
	id.origin = origin;
	id.epoch = epoch;
	id.number = number;
	return id;
}

/* Is the transaction still in commit on this server? */
static bool
in_commit_here(uint64 number)
{
	int			procno = mtm_txn_number_procno(number);
	MtmTxnSlot *slot;
	bool		found;

	if (procno >= mtm_turn->n_slots)
		return false;
	slot = &mtm_turn->slots[procno];
	SpinLockAcquire(&slot->mutex);
	found = (slot->number == number);
	SpinLockRelease(&slot->mutex);
	return found;
}

/* Does this EPOCH entry of the same origin say that the transaction will not come? */
static bool
settles(const struct raft_entry *entry, const struct wire_txid *id)
{
	struct wire_entry e;

	if (!wire_entry_decode(&e, entry->data, entry->len))
		return false;
	return e.txid.epoch > id->epoch ||
		(e.txid.epoch == id->epoch && e.settled_below > id->number);
}

/* Was it PREPARE TRANSACTION?  Then pg_prepared_xacts tells the rest. */
static bool
is_prepare(const struct raft_entry *entry)
{
	struct wire_entry e;

	return wire_entry_decode(&e, entry->data, entry->len) && (e.flags & WIRE_TXN_PREPARE) != 0;
}

/* current_transaction_id() returns text */
Datum
mtm_current_transaction_id(PG_FUNCTION_ARGS)
{
	mtm_require_started();
	if (!mtm_capture_active())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("this database is not in a cluster")));
	PG_RETURN_TEXT_P(cstring_to_text(mtm_current_id()));
}

Datum
mtm_transaction_status(PG_FUNCTION_ARGS)
{
	uint64		since;
	struct wire_txid id = parse_txid(text_to_cstring(PG_GETARG_TEXT_PP(0)), &since);
	struct log_reader *reader;
	struct log_error error;
	uint64		commit_index;
	uint64		index;
	bool		complete;
	bool		settled = false;
	const char *answer = NULL;

	mtm_require_node();

	if (id.origin == mtm_shared->my_id && id.epoch == mtm_shared->epoch && in_commit_here(id.number))
		PG_RETURN_TEXT_P(cstring_to_text("unknown"));

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	commit_index = mtm_shared->commit_index;
	LWLockRelease(mtm_shared->status_lock);
	/* that is published now and then; who has seen the rows is to hear "committed" */
	commit_index = Max(commit_index, mtm_turn_applied());

	reader = log_reader_open(MTM_LOG_DIRECTORY, mtm_shared->cluster, &error);
	if (reader == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_IO_ERROR),
				 errmsg("could not read the log: %s", error.message)));
	PG_TRY();
	{
		index = log_reader_first(reader);
		complete = (index <= since + 1);
		for (index = Max(index, since + 1); index <= commit_index && answer == NULL; index++)
		{
			struct raft_entry entry;
			enum log_status status = log_reader_read(reader, index, &entry, &error);
			uint8_t		kind;
			struct wire_txid found;

			CHECK_FOR_INTERRUPTS();
			if (status == LOG_NOT_THERE)
			{
				complete = false;	/* trimmed meanwhile */
				continue;
			}
			if (status != LOG_OK)
				ereport(ERROR,
						(errcode(ERRCODE_IO_ERROR),
						 errmsg("could not read the log: %s", error.message)));
			if (entry.type != RAFT_ENTRY_DATA ||
				!wire_entry_peek(entry.data, entry.len, &kind, &found) ||
				found.origin != id.origin)
				continue;
			if (kind == WIRE_ENTRY_TXN && found.epoch == id.epoch && found.number == id.number)
			{
				answer = is_prepare(&entry) ? "prepared" : "committed";
				mtm_output_reveals(index);
			}
			else if (kind == WIRE_ENTRY_EPOCH && settles(&entry, &id))
				settled = true;
		}
	}
	PG_FINALLY();
	{
		log_reader_close(reader);
	}
	PG_END_TRY();
	if (answer == NULL)
		answer = (complete && settled) ? "aborted" : "unknown";
	PG_RETURN_TEXT_P(cstring_to_text(answer));
}

/* The epoch is that of the nearest number that is not in the future */
Datum
mtm_xact_id(PG_FUNCTION_ARGS)
{
	TransactionId xid = PG_GETARG_TRANSACTIONID(0);
	FullTransactionId next = ReadNextFullTransactionId();
	uint32		epoch = EpochFromFullTransactionId(next);
	MtmXidEpochs *epochs = fcinfo->flinfo->fn_extra;

	if (!TransactionIdIsNormal(xid))
		PG_RETURN_FULLTRANSACTIONID(FullTransactionIdFromEpochAndXid(0, xid));
	if (xid >= XidFromFullTransactionId(next) && epoch > 0)
		epoch--;
	/* it is called for every row */
	if (epochs == NULL)
	{
		epochs = MemoryContextAllocZero(fcinfo->flinfo->fn_mcxt, sizeof(*epochs));
		if (mtm_shared != NULL)
			*epochs = mtm_xid_epochs(true);
		fcinfo->flinfo->fn_extra = epochs;
	}
	PG_RETURN_FULLTRANSACTIONID(mtm_xid_reported(epochs, FullTransactionIdFromEpochAndXid(epoch, xid)));
}
