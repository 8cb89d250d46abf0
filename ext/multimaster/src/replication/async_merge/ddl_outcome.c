/*-------------------------------------------------------------------------
 *
 * ddl_outcome.c
 *		Tests the DDL of other nodes, and resolves DDL whose outcome is unknown.
 *
 * In an asynchronous cluster, every node stores a DDL transaction (a "statement") in mtm.statements
 * before its origin commits.  Normally the committed entry then arrives in the origin's journal.  If it
 * does not, for example because the origin has crashed, this node asks the other members.  It executes
 * the DDL if one of them has executed it or all have stored it, and discards it if one has refused it.
 * The rules differ if one of the nodes has been removed meanwhile; see ask_remaining().
 * tests/sim/sim_agree.c states and tests this protocol.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#include "base/peer/peer.h"
#include "locks/manager/lock.h"
#include "removed.h"

PG_FUNCTION_INFO_V1(mtm_try_statement);

/* How long we wait for the entry to arrive in a journal before we ask the other nodes */
#define PATIENCE_MS		1000

/* ---- reading and testing stored DDL ---- */

typedef struct Stored
{
	merge_version version;
	int			part;
	char	   *buffer;			/* the current part */
	char	   *data;			/* unread rest of that part */
	size_t		left;
	MemoryContext context;
} Stored;

/* MtmChangeSource callback that reads stored DDL from mtm.statement_parts */
static size_t
read_stored(void *arg, void *buf, size_t size)
{
	Stored	   *s = arg;
	size_t		n;

	if (s->left == 0)
	{
		Oid			types[] = {INT8OID, INT4OID};
		Datum		values[] = {Int64GetDatum(s->version), Int32GetDatum(s->part++)};
		bool		isnull;

		if (SPI_connect() != SPI_OK_CONNECT ||
			SPI_execute_with_args("SELECT changes FROM mtm.statement_parts WHERE version = $1 AND part = $2",
								  2, types, values, NULL, true, 1) != SPI_OK_SELECT)
			elog(ERROR, "could not read mtm.statement_parts");
		if (SPI_processed > 0)
		{
			struct varlena *v = PG_DETOAST_DATUM(SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull));

			s->left = VARSIZE(v) - VARHDRSZ;
			if (s->buffer != NULL)
				pfree(s->buffer);
			s->data = s->buffer = MemoryContextAlloc(s->context, s->left + 1);
			memcpy(s->data, VARDATA(v), s->left);
		}
		SPI_finish();
	}
	n = Min(size, s->left);
	if (n > 0)
		memcpy(buf, s->data, n);
	s->data += n;
	s->left -= n;
	return n;
}

typedef struct Statement
{
	MtmMergeEntry entry;
	char		state[16];
	int			told;
	int			known;
	int			among;			/* bitmap of the nodes that were to store it */
} Statement;

static bool
look_up(merge_version version, Statement *statement)
{
	Oid			types[] = {INT8OID};
	Datum		values[] = {Int64GetDatum(version)};
	bool		found;
	bool		isnull;

	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args("SELECT last, horizon, state, told, known, among FROM mtm.statements WHERE version = $1",
							  1, types, values, NULL, true, 1) != SPI_OK_SELECT)
		elog(ERROR, "could not read mtm.statements");
	found = SPI_processed > 0;
	if (found)
	{
		HeapTuple	tuple = SPI_tuptable->vals[0];
		TupleDesc	desc = SPI_tuptable->tupdesc;

		memset(statement, 0, sizeof(*statement));
		statement->entry.version = version;
		statement->entry.last = DatumGetInt64(SPI_getbinval(tuple, desc, 1, &isnull));
		statement->entry.horizon = DatumGetInt64(SPI_getbinval(tuple, desc, 2, &isnull));
		strlcpy(statement->state, SPI_getvalue(tuple, desc, 3), sizeof(statement->state));
		statement->told = DatumGetInt32(SPI_getbinval(tuple, desc, 4, &isnull));
		statement->known = DatumGetInt32(SPI_getbinval(tuple, desc, 5, &isnull));
		statement->among = DatumGetInt32(SPI_getbinval(tuple, desc, 6, &isnull));
	}
	SPI_finish();
	return found;
}

/*
 * try_statement(version int8)
 *
 * Executes the DDL that put_statement() has stored, and rolls it back.  Raises an error if this node
 * cannot execute it.  The session belongs to the DDL's coordinator and does nothing else, so it can act
 * as an applier.
 */
Datum
mtm_try_statement(PG_FUNCTION_ARGS)
{
	static bool started = false;
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	Stored		stored = {.version = PG_GETARG_INT64(0),.context = context};
	Statement	statement;

	mtm_require_loaded();
	if (!superuser())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("must be superuser to act as a node")));
	if (!look_up(stored.version, &statement))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_OBJECT),
				 errmsg("there is no such statement")));
	mtm_am_applier = true;
	if (!started)
	{
		mtm_apply_begin_process();
		mtm_entries_start();
		started = true;
	}
	/* Bypass the locks that a proxy backend holds here for the same DDL transaction */
	mtm_locker_set_role(MTM_LOCKER_EARLY_APPLIER, 0, 0);
	BeginInternalSubTransaction(NULL);
	mtm_merge_try(read_stored, &stored, &statement.entry);
	RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	/* Restore the session's state, since it may be reused for the next DDL transaction */
	mtm_locker_set_role(MTM_LOCKER_SESSION, 0, 0);
	mtm_am_applier = false;
	PG_RETURN_VOID();
}

/* ---- resolving an unknown outcome ---- */

/* Runs an UPDATE of mtm.statements in its own transaction, and flushes the commit */
static void
update(const char *query, merge_version version, int set)
{
	Oid			types[] = {INT8OID, INT4OID};
	Datum		values[] = {Int64GetDatum(version), Int32GetDatum(set)};

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	if (SPI_connect() != SPI_OK_CONNECT ||
		SPI_execute_with_args(query, 2, types, values, NULL, false, 0) != SPI_OK_UPDATE)
		elog(ERROR, "could not change mtm.statements");
	SPI_finish();
	PopActiveSnapshot();
	CommitTransactionCommand();
	XLogFlush(XactLastCommitEnd);
}

/* Calls mtm.ask_statement() on another node.  Returns false if we get no answer. */
static bool
ask(int id, const char *conninfo, const Statement *s, bool give_up, char *answer, size_t size)
{
	char		version[32];
	char		me[16];
	char		known[16];
	const char *params[4] = {version, me, known, give_up ? "t" : "f"};
	char	   *error;
	char	   *text = NULL;
	/* Merging is paused while we ask, so do not wait long for a node that is down */
	MtmRemote  *conn = mtm_remote_open((MtmRemoteOptions) {.conninfo = conninfo,.timeout_s = 2}, &error);

	if (conn == NULL)
		return false;
	mtm_remote_set_timeout(conn, 0);
	snprintf(version, sizeof(version), INT64_FORMAT, s->entry.version);
	snprintf(me, sizeof(me), "%d", mtm_shared->my_id);
	snprintf(known, sizeof(known), "%d", s->known);
	text = mtm_remote_query(conn, "SELECT mtm.ask_statement($1, $2, $3, $4)", 4, params, &error);
	mtm_remote_close(conn);
	if (error != NULL || text == NULL)
		return false;
	strlcpy(answer, text, size);
	return true;
}

static void
execute_stored_ddl(Statement *s)
{
	static MemoryContext context = NULL;
	Stored		stored = {.version = s->entry.version};

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "multimaster stored statement", ALLOCSET_DEFAULT_SIZES);
	MemoryContextReset(context);
	stored.context = context;

	ereport(LOG, (errmsg("executing a stored DDL statement although the session that issued it was lost")));
	mtm_merge_stored(read_stored, &stored, &s->entry);
	MemoryContextReset(context);
}

static bool
is_unsettled(merge_version version, Statement *s)
{
	bool		result;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	result = look_up(version, s) && strcmp(s->state, "stored") == 0;
	PopActiveSnapshot();
	CommitTransactionCommand();
	return result;
}

/*
 * Resolves DDL after some of the nodes that were to store it have been removed (A6 in
 * tests/sim/sim_agree.c).  It takes effect only if a remaining node has already executed it.  Once all
 * remaining nodes have stopped fetching from the removed ones, none can be the first to do so.
 */
static void
ask_remaining(Statement *s, uint32 removed)
{
	bool		all_undecided = !mtm_agree_is_in_commit(s->entry.version);
	bool		refused = false;

	for (int id = 1; id <= MTM_MAX_NODES && !refused; id++)
	{
		char		answer[32];

		if ((s->among & 1 << id) == 0 || id == mtm_shared->my_id || (removed & MTM_RETIRED_NODE(id)) != 0)
			continue;
		all_undecided &= mtm_removed_are_dropped_by(id, removed);
		update("UPDATE mtm.statements SET told = told | $2 WHERE version = $1", s->entry.version, 1 << id);
		if (!ask(id, mtm_shared->member[id].conninfo, s, false, answer, sizeof(answer)))
			all_undecided = false;
		else if (strcmp(answer, "done") == 0)
		{
			execute_stored_ddl(s);
			return;
		}
		else
			refused = strcmp(answer, "refused") == 0;
	}
	if (refused || all_undecided)
	{
		update("UPDATE mtm.statements SET state = 'refused' WHERE version = $1 AND state = 'stored'", s->entry.version, 0);
		mtm_agree_refresh();
	}
}

/*
 * Asks the other nodes about stored DDL, and executes or discards it if their answers decide the
 * outcome.  If the origin cannot reach a node that is not known to have stored the DDL, it asks the
 * others in a second pass to refuse it.
 */
static void
ask_others(Statement *s)
{
	merge_version version = s->entry.version;
	int			me = mtm_shared->my_id;
	int			origin = mtm_version_node(version);
	int			silent = 0;
	uint32		removed = mtm_journal->dropped & (uint32) s->among >> 1;

	if (removed != 0)
	{
		ask_remaining(s, removed);
		return;
	}
	s->known |= 1 << me | 1 << origin;
	for (int pass = 0; pass < 2; pass++)
	{
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			/* Ask the origin first, and the others only if it is unreachable or we are the origin */
			int			id = i == 1 ? origin : i <= origin ? i - 1 : i;
			char		answer[32];
			bool		give_up = me == origin && pass == 1 && (silent & ~s->known) != 0;

			if ((s->among & 1 << id) == 0 || id == me)
				continue;
			if (pass == 1 && !give_up)
				continue;
			update("UPDATE mtm.statements SET told = told | $2 WHERE version = $1", version, 1 << id);
			if (!ask(id, mtm_shared->member[id].conninfo, s, give_up, answer, sizeof(answer)))
			{
				silent |= 1 << id;
				continue;
			}
			if (strcmp(answer, "done") == 0)
			{
				/* If the entry later arrives in a journal too, it is skipped because of its version */
				execute_stored_ddl(s);
				return;
			}
			if (strcmp(answer, "refused") == 0)
			{
				update("UPDATE mtm.statements SET state = 'refused', told = told | $2 WHERE version = $1", version, 0);
				mtm_agree_refresh();
				return;
			}
			s->known |= atoi(answer) | 1 << id;
			if (id == origin)
				return;			/* the origin is up, and will resolve it */
		}
	}
	update("UPDATE mtm.statements SET known = known | $2 WHERE version = $1", version, s->known);
	if ((s->among & ~s->known) == 0)
		execute_stored_ddl(s);
}

/* Ends an attempt to resolve stored DDL.  Must also be called after an error. */
void
mtm_settle_end(void)
{
	if (!*(volatile bool *) &mtm_journal->settling)
		return;
	SpinLockAcquire(&mtm_journal->mutex);
	mtm_journal->settling = false;
	SpinLockRelease(&mtm_journal->mutex);
	ConditionVariableBroadcast(&mtm_journal->gate_changed);
}

void
mtm_resolve_pending_ddl(void)
{
	static merge_version waits_for = 0;
	static uint64 since_ms = 0;
	merge_version version;
	bool		closed;
	Statement	statement;

	if (*(volatile bool *) &mtm_journal->statements_changed)
		mtm_agree_refresh();
	SpinLockAcquire(&mtm_journal->mutex);
	version = mtm_journal->unsettled;
	closed = mtm_journal->closed_by != 0;
	mtm_journal->settling = version != 0 && !closed;
	SpinLockRelease(&mtm_journal->mutex);
	if (version == 0 || closed || version != waits_for)
	{
		waits_for = closed ? 0 : version;
		since_ms = mtm_lease_clock_ms();
	}
	else if (mtm_lease_clock_ms() >= since_ms + PATIENCE_MS && is_unsettled(version, &statement))
		ask_others(&statement);
	mtm_settle_end();
}
