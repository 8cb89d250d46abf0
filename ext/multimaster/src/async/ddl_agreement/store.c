/*-------------------------------------------------------------------------
 *
 * store.c
 *		The commit protocol for DDL: all nodes test and store it before the transaction commits.
 *
 * This is step 5 in agree.h.  The session sends its journal entry to every node, where a transaction
 * inserts it into mtm.statements, and the other nodes test it.  The session then commits those
 * transactions one by one, its own node's first.  The DDL takes effect once all have committed.
 *
 * A2. Once the last node has been asked to store the DDL, it may take effect even if this transaction
 *	   aborts.  Any error must then say that the outcome is unknown (replication/commit/commit.c).
 * A4. A node can execute stored DDL before the entry arrives in a journal.  So every node must have
 *	   merged all earlier entries of this node before it stores the DDL.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <signal.h>

#include "access/genam.h"
#include "access/relation.h"
#include "access/tableam.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/index.h"
#include "session_private.h"

#define RECHECK_MS			10
/* Minimum timeout for A4, which takes a round trip even if no node lags, and so cannot use ddl_timeout = 0 */
#define MIN_DELIVERY_MS		5000
/* Size of the parts in which DDL is sent.  Each costs a round trip, during which writes are blocked. */
#define STORED_PART_BYTES	(4 * 1024 * 1024)

/* A2: the DDL may take effect even if we abort */
bool		mtm_coord_may_happen = false;

bool
mtm_agree_may_happen(void)
{
	return mtm_coord_may_happen;
}

static void
send_part(const MtmJournalEntry *entry, int part, StringInfo changes)
{
	static const int formats[6] = {[4] = 1};
	int			lengths[6] = {[4] = changes->len};
	char		number[5][32];
	const char *params[6] = {number[0], number[1], number[2], number[3], changes->data, number[4]};
	uint32		among = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
		among |= mtm_coord_conn[i] != NULL ? 1U << i : 0;
	snprintf(number[0], 32, INT64_FORMAT, entry->version);
	snprintf(number[1], 32, INT64_FORMAT, entry->last);
	snprintf(number[2], 32, INT64_FORMAT, entry->horizon);
	snprintf(number[3], 32, "%d", part);
	snprintf(number[4], 32, "%u", among);
	mtm_coord_ask_all(0, "SELECT mtm.put_statement($1, $2, $3, $4, $5, $6)", 6, params, lengths, formats);
	resetStringInfo(changes);
}

/* Reads the entry from this node's journal, and sends it to all nodes */
static void
send_parts(const MtmJournalEntry *entry)
{
	Relation	rel = mtm_generation_open(entry->generation, MTM_TABLE_JOURNAL, AccessShareLock);
	Relation	index = mtm_journal_index_open(rel);
	IndexScanDesc scan = mtm_index_beginscan(rel, index, SnapshotSelf, 1);
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	ScanKeyData key;
	StringInfoData changes;
	int			part = 0;

	initStringInfo(&changes);
	ScanKeyInit(&key, 1, BTEqualStrategyNumber, F_INT8EQ, Int64GetDatum(entry->place));
	index_rescan(scan, &key, 1, NULL, 0);
	while (index_getnext_slot(scan, ForwardScanDirection, slot))
	{
		bytea	   *bytes;

		slot_getallattrs(slot);
		bytes = DatumGetByteaPP(slot->tts_values[6]);
		if (changes.len + VARSIZE_ANY_EXHDR(bytes) >= STORED_PART_BYTES)
			send_part(entry, part++, &changes);
		appendBinaryStringInfo(&changes, VARDATA_ANY(bytes), VARSIZE_ANY_EXHDR(bytes));
		if ((Pointer) bytes != DatumGetPointer(slot->tts_values[6]))
			pfree(bytes);
	}
	send_part(entry, part, &changes);
	pfree(changes.data);
	ExecDropSingleTupleTableSlot(slot);
	index_endscan(scan);
	index_close(index, NoLock);
	relation_close(rel, NoLock);
}

/* Marks the DDL as aborted on this node.  Some node was never asked to store it, so it cannot take effect. */
static void
refuse_here(const char *version)
{
	const char *params[1] = {version};
	char	   *error;

	(void) mtm_remote_query(mtm_coord_conn[mtm_shared->my_id], "SELECT mtm.refuse_statement($1)", 1, params, &error);
}

/*
 * Has one node commit its stored copy of the DDL.  If it is the last node, a failure leaves the outcome
 * unknown (A2).
 */
static void
store(int id, bool last, const char *version)
{
	char	   *error;

	mtm_coord_may_happen = last;
	(void) mtm_remote_query(mtm_coord_conn[id], "COMMIT", 0, NULL, &error);
	if (error == NULL)
		return;
	if (last)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("lost the connection to node %d while it was storing the statement: %s", id, error)));
	if (id != mtm_shared->my_id)
		refuse_here(version);
	mtm_coord_fail(id, "could not store the statement", error);
}

/* A4: waits until the other nodes have merged all of this node's entries before the DDL */
static void
deliver_earlier_entries(merge_version version)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), mtm_coord_ddl_timeout);
	merge_version newest[MTM_MAX_NODES + 1] = {0};
	const char *params[2];

	/*
	 * A merge transaction that waits for our locks keeps later entries from being sent (J1 in
	 * async/journal/journal.h), so cancel it.  Its retry gets a position after ours.
	 */
	while (mtm_numbers_settled() < version && mtm_steady_time() < until)
	{
		int			applier = mtm_shared->applier_procno;
		int			pid = applier >= 0 ? ProcGlobal->allProcs[applier].pid : 0;

		if (pid != 0 && mtm_waits_for_me(pid))
			(void) kill(pid, SIGINT);
		mtm_wait(RECHECK_MS, MTM_WAIT_DDL);
	}
	mtm_journal_skip_send_delay();
	newest[mtm_shared->my_id] = version - 1;
	params[0] = mtm_coord_numbers_array(newest);
	params[1] = psprintf("%d", Max(mtm_coord_ddl_timeout, MIN_DELIVERY_MS));
	mtm_coord_ask_all(mtm_shared->my_id, "SELECT mtm.merge_all($1, $2)", 2, params, NULL, NULL);
}

void
mtm_agree_store(const MtmJournalEntry *entry)
{
	int			me = mtm_shared->my_id;
	int			others = 0;
	char		version[32];
	const char *params[1] = {version};

	Assert(mtm_coord_closed);
	snprintf(version, sizeof(version), INT64_FORMAT, entry->version);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		others += mtm_coord_conn[i] != NULL && i != me;
	if (mtm_coord_confined)
		deliver_earlier_entries(entry->version);
	/* If we are canceled or time out, the other nodes must notice and stop executing the DDL */
	mtm_coord_ask_all(0, "BEGIN; SET LOCAL client_connection_check_interval = 500", 0, NULL, NULL, NULL);
	send_parts(entry);
	/* Test the DDL on the other nodes; this one has just executed it */
	mtm_coord_ask_all(me, "SELECT mtm.try_statement($1)", 1, params, NULL, NULL);
	mtm_statement_timer_stop();
	CHECK_FOR_INTERRUPTS();
	store(me, others == 0, version);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (mtm_coord_conn[i] != NULL && i != me)
			store(i, --others == 0, version);
	}
	/* Mark the DDL as done on this node, atomically with our commit */
	mtm_agree_merged(entry->version);
}
