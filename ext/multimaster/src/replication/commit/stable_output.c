/*-------------------------------------------------------------------------
 *
 * stable_output.c
 *		Holds back a session's output until the log entries that it reveals are stable.
 *
 * A client that has learned of an entry may go to another node, whose leased reads must not miss it
 * (core/order/README.md, E4).  So commits and strong reads note the last entry that they may reveal, and
 * the session waits just before bytes can leave for the client.  This covers rows, errors and notifications
 * alike, and a function that runs thousands of queries waits only once.  PqCommMethods is the pointer by which
 * PostgreSQL lets a process redirect its output; we pass everything on to the previous methods.
 *
 * The methods are replaced even while no node has a lease.  Another node can take one in the middle of our
 * statement, say while that waits for a row lock, and no hook runs between then and its next row or error.
 * Until that happens, each step here only tests one shared variable.
 *
 * If the wait fails, the buffer may hold a result that cannot be taken back, and the transaction may
 * have committed.  The only truthful answer is then to close the connection.  The exception is what a session
 * with multimaster.allow_stale_reads has only read: a moment later, this node would have answered it at once.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_class.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "consensus/commit_order/turn.h"
#include "stable_output.h"

/* PostgreSQL sends nothing by itself before it has this much (PQ_SEND_BUFFER_SIZE in pqcomm.c) */
#define SEND_BUFFER_BYTES		8192
#define MESSAGE_HEADER_BYTES	5
#define MESSAGE_ERROR			'E'
#define MESSAGE_NOTIFICATION	'A'
#define MESSAGE_READY			'Z'

/* In shared memory: does any node have a lease?  Cheaper than asking mtm_stable_index() for every row. */
static pg_atomic_uint32 *leased = NULL;

static const PQcommMethods *next = NULL;
static size_t buffered = SEND_BUFFER_BYTES; /* at most */
static uint64 revealed = 0;
static bool reveals_outcome = false;	/* of a commit or a lock, which no setting makes optional */
static bool has_failed = false;

/* Functions read large objects without a query.  0: the session has made no strong read. */
static uint64 large_objects_key = 0;

/* The outermost running query that can see rows newer than its snapshot, and its subtransaction level */
static const QueryDesc *writer = NULL;
static int	writer_level;

/* The transaction uses a function that tells whether others have committed */
static bool sees_commits = false;

static void
init_memory(void *memory)
{
	leased = memory;
	pg_atomic_init_u32(leased, false);
}

void
mtm_output_init(void)
{
	mtm_shared_area_add("multimaster stable output", sizeof(*leased), 0, init_memory);
}

void
mtm_output_set_leased(bool any)
{
	if (pg_atomic_read_u32(leased) != any)
		(void) pg_atomic_exchange_u32(leased, any);
}

static inline bool
all_stable(void)
{
	pg_read_barrier();
	return !pg_atomic_read_u32(leased);
}

static void
reveal(uint64 index)
{
	revealed = Max(revealed, index);
}

/* ---- the output ---- */

/*
 * An error in the wait ends the session without any output.  The buffer may already report success and
 * ask for the next query, so the client would not learn that the error has aborted its transaction.
 */
static bool
wait_until_stable(void)
{
	const bool	exited_on_error = ExitOnAnyError;
	bool		stable;

	Assert(!has_failed);
	ExitOnAnyError = has_failed = true;
	stable = mtm_wait_stable(revealed);
	ExitOnAnyError = exited_on_error;
	has_failed = false;
	return stable;
}

static bool
may_send(void)
{
	if (revealed != 0 && !has_failed && !wait_until_stable() && (reveals_outcome || !mtm_reads_are_stale()))
	{
		has_failed = true;
		ClientConnectionLost = true;
		InterruptPending = true;
		ereport(COMMERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("terminating connection because this node could not confirm the result with the other nodes"),
				 errdetail("This node is not online, or the session was terminated.  Its transaction may have committed.")));
	}
	revealed = 0;
	reveals_outcome = false;
	return !has_failed;
}

static int
flush(void)
{
	buffered = 0;
	return may_send() ? next->flush() : EOF;
}

static void
note_message(char type)
{
	const int	class = type == MESSAGE_ERROR ? ERRCODE_TO_CATEGORY(geterrcode()) : 0;
	const bool	strong = mtm_read_consistency == MTM_READ_STRONG && large_objects_key != 0;

	/* these tell nothing about data, and a node without a majority must be able to send them */
	if (class == ERRCODE_OPERATOR_INTERVENTION || class == ERRCODE_CONNECTION_EXCEPTION || class == ERRCODE_INVALID_TRANSACTION_STATE)
		writer = NULL;
	else if (type == MESSAGE_NOTIFICATION || writer != NULL || (strong && class == ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION))
		reveal(mtm_last_change());
	else if (strong && mtm_serves())
		reveal(sees_commits ? mtm_last_change() : mtm_last_change_of(large_objects_key));	/* includes the catalogs */
	if (type == MESSAGE_READY && !IsTransactionBlock())
		sees_commits = false;
}

/* Not inlined, so that put_message() needs no stack frame */
static pg_noinline int
put_noted_message(char type, const char *body, size_t len)
{
	note_message(type);
	if (buffered < SEND_BUFFER_BYTES)
		return next->putmessage(type, body, len);
	return may_send() && next->putmessage(type, body, len) == 0 ? flush() : EOF;
}

static int
put_message(char type, const char *body, size_t len)
{
	if (has_failed)
		return EOF;
	buffered += MESSAGE_HEADER_BYTES + len;
	return all_stable() ? next->putmessage(type, body, len) : put_noted_message(type, body, len);
}

/* Only WAL senders use the methods that do not block */
static void
intercept(void)
{
	static PQcommMethods methods;

	if (next != NULL || MyBackendType != B_BACKEND || leased == NULL)
		return;
	next = PqCommMethods;
	methods = *next;
	methods.flush = flush;
	methods.putmessage = put_message;
	PqCommMethods = &methods;
}

void
mtm_output_reveals(uint64 index)
{
	if (index <= mtm_stable_index())
		return;
	intercept();
	reveal(index);
	reveals_outcome = true;
}

/* ---- what statements reveal ---- */

void
mtm_output_watch(void)
{
	if (large_objects_key != 0 || !mtm_capture_active())
		return;
	large_objects_key = mtm_relation_key("pg_catalog", "pg_largeobject");
	intercept();
}

void
mtm_output_function(Oid function)
{
	if (function == F_PG_XACT_STATUS || function == F_TXID_STATUS ||
		function == F_PG_CURRENT_SNAPSHOT || function == F_TXID_CURRENT_SNAPSHOT)
		sees_commits = true;
}

void
mtm_output_table(const char *schema, const char *name)
{
	if (large_objects_key != 0 && !all_stable() && mtm_last_change() > Max(mtm_stable_index(), revealed))
		reveal(mtm_last_change_of(mtm_relation_key(schema, name)));
}

static void
reveal_table(Oid relid)
{
	char	   *name = get_rel_name(relid);
	char	   *schema = get_namespace_name(get_rel_namespace(relid));

	if (name == NULL || schema == NULL)
		return;
	reveal(mtm_last_change_of(mtm_relation_key(schema, name)));
	pfree(name);
	pfree(schema);
}

static void
reveal_tables(const PlannedStmt *plan)
{
	const uint64 stable = mtm_stable_index();
	ListCell   *lc;

	if (mtm_last_change() <= Max(stable, revealed))
		return;
	foreach(lc, plan->rtable)
	{
		const RangeTblEntry *rte = lfirst(lc);

		/* the plan lists neither what functions read in parallel workers, nor the partitions that rows are routed to */
		if (plan->parallelModeNeeded || (rte->relkind == RELKIND_PARTITIONED_TABLE && plan->resultRelations != NIL))
			reveal(mtm_last_change());
		else if (rte->rtekind == RTE_RELATION)
			reveal_table(rte->relid);
	}
}

static bool
locks_rows(const QueryDesc *query)
{
	return query->plannedstmt->resultRelations != NIL || query->plannedstmt->rowMarks != NIL;
}

void
mtm_output_executor_start(const QueryDesc *query)
{
	mtm_output_watch();
	if (large_objects_key != 0 && !all_stable() && !locks_rows(query))
		reveal_tables(query->plannedstmt);
}

void
mtm_output_executor_run(const QueryDesc *query)
{
	if (writer != NULL || large_objects_key == 0 || !locks_rows(query))
		return;
	writer = query;
	writer_level = GetCurrentTransactionNestLevel();
}

void
mtm_output_executor_ran(const QueryDesc *query)
{
	if (large_objects_key != 0 && !all_stable() && locks_rows(query))
		reveal_tables(query->plannedstmt);
	if (writer == query)
		writer = NULL;
}

/* A function may catch the writer's error, and tell the client about it in its own way */
void
mtm_output_abort(void)
{
	if (writer == NULL)
		return;
	reveal(mtm_last_change());
	if (GetCurrentTransactionNestLevel() <= writer_level)
		writer = NULL;
}

void
mtm_output_utility(MtmUtility *call)
{
	const Node *stmt = call->pstmt->utilityStmt;

	if (IsA(stmt, ListenStmt))
		intercept();
	else if (IsA(stmt, CopyStmt) && mtm_read_consistency == MTM_READ_STRONG && mtm_capture_active() && !call->is_behind)
	{
		mtm_output_watch();
		if (((const CopyStmt *) stmt)->relation != NULL && !((const CopyStmt *) stmt)->is_from)
			reveal(mtm_last_change());
	}
	mtm_utility_next(call);
}
