/*-------------------------------------------------------------------------
 *
 * session.c
 *		The session that runs a DDL transaction, and coordinates the nodes for it (see agree.h).
 *
 * The session takes the "gate" on each node, which excludes other DDL, and then blocks writes to
 * ("closes") the tables that it needs.  A transaction is "confined" if those are not all tables.  To
 * "hold" a table is to block only commits to it.
 *
 * A1. Writes stay blocked for as long as a lock would be held: until the transaction ends, or the
 *	   subtransaction that blocked them is rolled back.  So a failed attempt leaves nothing behind, and
 *	   the next one contacts all nodes again.
 * A2. Once the last node has been asked to store the DDL, it may take effect even if this transaction
 *	   aborts.  Any error must then say that the outcome is unknown (replication/commit/commit.c).
 * A3. A confined transaction blocks writes to relations as it needs them.  These include all that it
 *	   writes to, so its entry cannot conflict.  They stay blocked for as long as the first ones do.
 * A4. A node can execute stored DDL before the entry arrives in a journal.  So every node must have
 *	   merged all earlier entries of this node before it stores the DDL.
 * A5. If the transaction locks its tables on all nodes, other tables are only held, and only while it
 *	   commits (G4 in async/journal/gate.c).  That suffices for A3, because the merge of an earlier
 *	   conflicting row would wait for our locks, and make the commit fail.  To avoid such failures, a
 *	   table whose existing rows we change is locked against other writers.
 * A6. The connections to the nodes are kept for the next DDL transaction.  The remote sessions end by
 *	   themselves if none follows.
 * A7. PostgreSQL cannot detect a deadlock that includes a wait on these connections, so the waiting
 *	   session checks for it.
 * A8. Only one transaction at a time can run DDL.  One whose statements any role could run must not
 *	   hold up the others, so it "yields": other DDL aborts it after a short wait, and it cannot use
 *	   ddl_precedence to block all tables.
 * A9. A series of such transactions must not starve others either.  DDL that does not yield gets the
 *	   gate first, and a yielding role lets another role go next.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <poll.h>
#include <signal.h>

#include "access/genam.h"
#include "access/relation.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "port/pg_bitutils.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/index.h"
#include "base/peer/peer.h"
#include "locks/tables/table_lock.h"
#include "agree_private.h"

#define REMOVAL_TIMEOUT_S	5
#define RECHECK_MS			10
/* A8: how long a waiter lets a yielding transaction run before aborting it */
#define YIELD_MS			5000
#define MIN_YIELD_MS		1000	/* minimum if the waiter yields too, since any role can shorten
									 * its timeout */
#define YIELDING_SINCE		10800
#define LAST_ANSWER_MS		200
/* Minimum timeout for A4, which takes a round trip even if no node lags, and so cannot use ddl_timeout = 0 */
#define MIN_DELIVERY_MS		5000
/* Size of the parts in which DDL is sent.  Each costs a round trip, during which writes are blocked. */
#define STORED_PART_BYTES	(4 * 1024 * 1024)

static int	ddl_timeout;		/* ms */

/* Connections to all members, including this node, indexed by node ID */
static MtmRemote *conn[MTM_MAX_NODES + 1];
static bool closed = false;
static SubTransactionId closed_in;	/* A1: subtransaction that took the gate; valid while "closed" */
static bool may_happen = false; /* A2: the DDL may take effect even if we abort */

/* A3: the relations blocked so far.  The lists are in TopTransactionContext. */
static bool confined = false;
static bool drained = false;
static List *closed_relations = NIL;
static List *resting_relations = NIL;	/* those whose related tables are blocked too */
static Oid	last_written = InvalidOid;

/* A5: the relations to hold at commit */
static List *held_relations = NIL;
static bool holds_all = false;
static Oid	last_changed = InvalidOid;

/* A6: connections kept from the previous DDL transaction */
static bool may_linger = false;
static MtmRemote *idle_conn[MTM_MAX_NODES + 1];
static TimestampTz idle_since;

/* A7: what the session is waiting for */
typedef enum Awaited
{
	AWAITS_OTHER,
	AWAITS_GATE,
	AWAITS_OWN_MERGE
} Awaited;

static Awaited awaited = AWAITS_OTHER;
static TimestampTz looked_at;
static uint64 merge_wait_seen;

/* MTM_RETIRED_NODE() bits of the nodes that this transaction removes by force */
static uint32 lost_nodes = 0;

static MtmRemote *
open_session(const MtmMember *member, char **error)
{
	return mtm_remote_open((MtmRemoteOptions) {.conninfo = member->conninfo,.context = TopMemoryContext}, error);
}

/* A7: records what we begin to wait for, and restarts the deadlock timer */
static void
set_awaited(Awaited what)
{
	awaited = what;
	looked_at = mtm_steady_time();
	merge_wait_seen = 0;
}

/*
 * Is the merge blocked by one of our locks?  It is allowed to bypass most locks of DDL, so only a wait
 * that has lasted since the previous call counts.
 */
static bool
merge_is_stuck_on_me(void)
{
	const int	procno = mtm_shared->applier_procno;
	PGPROC	   *merge = procno >= 0 ? &ProcGlobal->allProcs[procno] : NULL;
	const uint64 before = merge_wait_seen;

	merge_wait_seen = merge != NULL && mtm_waits_for_me(merge->pid) ? pg_atomic_read_u64(&merge->waitStart) : 0;
	return before != 0 && before == merge_wait_seen;
}

/* A7: called while we wait for a node; checks for a deadlock once per deadlock_timeout */
static void
check_deadlock(void *arg)
{
	if (awaited == AWAITS_OTHER || !TimestampDifferenceExceeds(looked_at, mtm_steady_time(), DeadlockTimeout))
		return;
	looked_at = mtm_steady_time();
	if (merge_is_stuck_on_me() || (awaited == AWAITS_GATE && mtm_gate_holder_waits_for_me()))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_DEADLOCK_DETECTED),
				 errmsg("deadlock detected"),
				 awaited == AWAITS_GATE ?
				 errdetail("Process %d waits for another transaction with DDL, which is waiting for it.", MyProcPid) :
				 errdetail("Process %d waits for changes from other nodes to be merged, and holds a lock that they need.", MyProcPid),
				 errhint("The transaction might succeed if retried.")));
}

/* Closes the connections, which releases the gate on all nodes, and resets the transaction's state */
static void
end_sessions(void)
{
	if (mtm_journal->yielding == MyProcPid)
		mtm_journal->yielding = 0;
	mtm_remote_limit_silence(INT_MAX);
	awaited = AWAITS_OTHER;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		mtm_remote_close(conn[i]);
		conn[i] = NULL;
	}
	closed = may_happen = confined = drained = holds_all = may_linger = false;
	closed_relations = resting_relations = held_relations = NIL;
	last_written = last_changed = InvalidOid;
}

/*
 * A6: has each node release its gate, and caches the connections.  Does not wait for the replies, and
 * raises no error.
 */
static void
keep_sessions(void)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PGconn	   *session = mtm_remote_conn(conn[i]);

		if (session == NULL || PQtransactionStatus(session) != PQTRANS_IDLE || !PQsendQuery(session, "SELECT mtm.open_tables()") ||
			PQflush(session) != 0)
			continue;
		mtm_remote_close(idle_conn[i]);
		idle_conn[i] = conn[i];
		conn[i] = NULL;
	}
	idle_since = mtm_steady_time();
}

/*
 * Closes the cached connections at process exit.  We read the pending reply first, because closing a
 * socket with unread data resets the connection, which the other node would log.
 */
static void
close_idle_sessions(int code, Datum arg)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		PGconn	   *session = mtm_remote_conn(idle_conn[i]);
		struct pollfd answer = {.fd = PQsocket(session),.events = POLLIN};

		if (session != NULL && poll(&answer, 1, code == 0 ? LAST_ANSWER_MS : 0) > 0)
			(void) PQconsumeInput(session);
		mtm_remote_close(idle_conn[i]);
		idle_conn[i] = NULL;
	}
}

/* Takes the cached connection to a node.  Returns NULL if there is none, or it is no longer usable. */
static MtmRemote *
take_idle_session(int id)
{
	MtmRemote  *session = idle_conn[id];
	char	   *error = NULL;
	bool		usable = session != NULL && !TimestampDifferenceExceeds(idle_since, mtm_steady_time(), MTM_LINGER_MS);

	if (usable)
		(void) mtm_remote_query(session, "SELECT mtm.resume_session()", 0, NULL, &error);
	idle_conn[id] = NULL;
	if (usable && error == NULL)
		return session;
	mtm_remote_close(session);
	return NULL;
}

/* Releases the gates at transaction end.  Must not raise errors or allocate memory. */
void
mtm_agree_transaction(XactEvent event)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	lost_nodes = 0;
	if (closed && may_linger && event == XACT_EVENT_COMMIT)
		keep_sessions();
	if (closed)
		end_sessions();
}

bool
mtm_agree_would_queue(void)
{
	if (closed || mtm_journal->closed_by == 0 || mtm_statements_unsettled(SnapshotSelf) != 0)
		return false;
	mtm_agree_see_definitions();
	return true;
}

void
mtm_agree_withdraw(void)
{
	if (may_linger)
		keep_sessions();
	end_sessions();
}

/* A1: releases the gates if the subtransaction that took them aborts.  Nested ones have greater IDs. */
void
mtm_agree_subtransaction(SubXactEvent event, SubTransactionId subid)
{
	if (event == SUBXACT_EVENT_ABORT_SUB)
	{
		last_changed = InvalidOid;
		awaited = AWAITS_OTHER;
	}
	if (closed && event == SUBXACT_EVENT_ABORT_SUB && closed_in >= subid)
		end_sessions();
}

/* Timeout of waits for other DDL, for open write transactions, and for the merge */
static int
timeout_ms(void)
{
	return LockTimeout > 0 ? Min(LockTimeout, ddl_timeout) : ddl_timeout;
}

static void
fail(int id, const char *what, const char *why)
{
	const char *state = conn[id] != NULL ? PQresultErrorField(mtm_remote_result(conn[id]), PG_DIAG_SQLSTATE) : NULL;

	if (LockTimeout > 0 && timeout_ms() == LockTimeout && state != NULL && strcmp(state, "55P03") == 0)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout"),
				 errdetail("On node %d, %s.", id, why)));
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("cannot execute DDL: node %d %s", id, what),
			 errdetail("%s", why),
			 mtm_remote_conn(conn[id]) != NULL ? errhint("Fix the cause on that node, and retry the statement.") :
			 errhint("DDL needs all nodes of an asynchronous cluster.  Retry the statement when the node is back, or remove the node with mtm.part_node().")));
}

/* Runs a query on one node and returns its single value, or NULL.  Raises an error if it fails. */
static char *
ask(int id, const char *query, int n, const char *const *params)
{
	char	   *error;
	char	   *answer = mtm_remote_query(conn[id], query, n, params, &error);

	if (error != NULL)
		fail(id, "reported an error", error);
	return answer;
}

/* Runs a query concurrently on all connected nodes other than "except", which may be 0 */
static void
ask_all(int except, const char *query, int n, const char *const *params, const int *lengths, const int *formats)
{
	for (int pass = 0; pass < 2; pass++)
	{
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			char	   *error;

			if (conn[i] == NULL || i == except)
				continue;
			if (pass == 0)
				mtm_remote_send(conn[i], query, n, params, lengths, formats, &error);
			else
				(void) mtm_remote_answer(conn[i], &error);
			if (error != NULL)
				fail(i, "reported an error", error);
		}
	}
}

/* Finds the members that must take part: the active ones, except those in "lost" */
static int
find_members(MtmMember *members, uint32 lost)
{
	MtmMember	all[MTM_MAX_NODES];
	uint32		parted;
	int			n_all = mtm_members_read(all, &parted);
	int			n = 0;

	for (int i = 0; i < n_all; i++)
	{
		if (all[i].kind == RAFT_VOTER && (lost & MTM_RETIRED_NODE(all[i].id)) == 0)
			members[n++] = all[i];
	}
	return n;
}

static uint32
parted_nodes(void)
{
	MtmMember	members[MTM_MAX_NODES];
	uint32		parted;

	(void) mtm_members_read(members, &parted);
	return parted;
}

/*
 * Waits briefly until we know of as many removed nodes as that node does.  A forced removal commits on
 * one node, and reaches the others a moment later.
 */
static void
wait_for_removals_known_to(int id)
{
	char	   *error;
	const char *count = mtm_remote_query(conn[id], "SELECT pg_catalog.count(*) FROM mtm.members WHERE state = 'parted'",
										 0, NULL, &error);
	TimestampTz deadline = mtm_remote_deadline_in(REMOVAL_TIMEOUT_S);

	while (count != NULL && pg_popcount32(parted_nodes()) < atoi(count) && mtm_steady_time() < deadline)
		mtm_wait(10, MTM_WAIT_DDL);
}

/* Connects to the members, or raises an error.  Returns false if one of them has been removed meanwhile. */
static bool
connect_members(const MtmMember *members, int n)
{
	MtmRemoteOptions options[MTM_MAX_NODES];
	MtmRemote  *sessions[MTM_MAX_NODES] = {0};
	char	   *new_errors[MTM_MAX_NODES] = {0};
	char	   *errors[MTM_MAX_NODES] = {0};
	int			n_new = 0;
	uint32		parted;

	for (int i = 0; i < n; i++)
	{
		conn[members[i].id] = take_idle_session(members[i].id);
		if (conn[members[i].id] == NULL)
			options[n_new++] = (MtmRemoteOptions) {.conninfo = members[i].conninfo,.context = TopMemoryContext,.on_wait = check_deadlock};
	}
	if (n_new > 0)
		mtm_remote_open_all(options, n_new, sessions, new_errors);
	for (int i = 0, k = 0; i < n; i++)
	{
		if (conn[members[i].id] != NULL)
			continue;
		errors[i] = new_errors[k];
		conn[members[i].id] = sessions[k++];
	}
	for (int i = 0; i < n; i++)
	{
		if (conn[members[i].id] != NULL && members[i].id != mtm_shared->my_id)
			wait_for_removals_known_to(members[i].id);
	}
	parted = parted_nodes();
	for (int i = 0; i < n; i++)
	{
		if ((parted & MTM_RETIRED_NODE(members[i].id)) != 0)
			return false;
	}
	for (int i = 0; i < n; i++)
	{
		if (conn[members[i].id] == NULL)
			fail(members[i].id, "cannot be reached", errors[i]);
	}
	return true;
}

static char *
numbers_array(const merge_version *numbers)
{
	StringInfoData text;

	initStringInfo(&text);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		appendStringInfo(&text, "%c" INT64_FORMAT, i == 1 ? '{' : ',', numbers[i]);
	appendStringInfoChar(&text, '}');
	return text.data;
}

/*
 * Waits until each node has merged the changes of all others, up to their positions in "newest".
 * Merging can make a node write conflict repairs of its own, so we repeat until no position advances.
 */
static void
drain(merge_version *newest, const char *timeout)
{
	bool		more = true;

	while (more)
	{
		more = false;
		for (int i = 1; i <= MTM_MAX_NODES; i++)
		{
			const char *params[2] = {numbers_array(newest), timeout};
			merge_version now;

			if (conn[i] == NULL)
				continue;
			set_awaited(i == mtm_shared->my_id ? AWAITS_OWN_MERGE : AWAITS_OTHER);
			now = strtoll(ask(i, "SELECT mtm.merge_all($1, $2)", 2, params), NULL, 10);
			awaited = AWAITS_OTHER;
			more |= now != newest[i];
			newest[i] = now;
		}
	}
}

/*
 * Resolves stored DDL that the lost node left undecided, either as its origin or while storing it.  If
 * any remaining node has executed the DDL, that node will forward it.  Otherwise we abort it.  We hold
 * the gate on all of them, so none resolves it concurrently.
 */
static void
resolve_ddl_of_lost_node(void)
{
	char	   *version = NULL;
	const char *params[1];
	bool		done = false;

	for (int i = 1; i <= MTM_MAX_NODES && version == NULL; i++)
	{
		if (conn[i] != NULL)
			version = ask(i, "SELECT version FROM mtm.statements WHERE state = 'stored' ORDER BY 1 LIMIT 1", 0, NULL);
	}
	if (version == NULL)
		return;
	params[0] = version;
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (conn[i] != NULL)
			done |= ask(i, "SELECT 1 FROM mtm.statements WHERE version = $1 AND state = 'done'", 1, params) != NULL;
	}
	for (int i = 1; i <= MTM_MAX_NODES && !done; i++)
	{
		if (conn[i] != NULL)
			(void) ask(i, "SELECT mtm.refuse_statement($1)", 1, params);
	}
}

/* The members may have received different amounts from the lost node.  Returns the highest position. */
static merge_version
newest_of_lost(int lost)
{
	char		id[16];
	const char *params[1] = {id};
	merge_version newest = 0;

	snprintf(id, sizeof(id), "%d", lost);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		char	   *upto = conn[i] == NULL ? NULL : ask(i, "SELECT upto FROM mtm.progress WHERE node = $1", 1, params);

		if (upto != NULL)
			newest = Max(newest, strtoll(upto, NULL, 10));
	}
	return newest;
}

/*
 * Disconnects from nodes that were disabled by a restore from an older copy, and returns their
 * MTM_RETIRED_NODE() bits.  One restore can permanently disable several nodes, which must not block
 * each other's removal.  The only other reason for an asynchronous node to be disabled is that it has
 * been removed already.
 */
static uint32
skip_restored_nodes(void)
{
	uint32		excused = 0;

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (conn[i] == NULL || i == mtm_shared->my_id ||
			ask(i, "SELECT 1 FROM mtm.status() WHERE status = 'disabled'", 0, NULL) == NULL)
			continue;
		mtm_remote_close(conn[i]);
		conn[i] = NULL;
		excused |= MTM_RETIRED_NODE(i);
	}
	return excused;
}

/* Calls a function that blocks writes on every node, and stores the positions that it returns in "newest" */
static void
close_on_each(const char *query, const char *argument, merge_version *newest)
{
	/* Go in order of node ID, so that two coordinating sessions cannot deadlock */
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		const char *params[3];

		if (conn[i] == NULL)
			continue;
		params[0] = psprintf("%d", i == mtm_shared->my_id ? MyProcPid : 0);
		params[1] = psprintf("%d", timeout_ms());
		params[2] = argument;
		newest[i] = strtoll(ask(i, query, 3, params), NULL, 10);
	}
}

/* Like drain(), but also waits for entries of removed nodes that the members are still forwarding */
static void
drain_with_removed(merge_version *newest, uint32 absent)
{
	/* Check only in the first round; a later one may run in parallel mode, which allows no new snapshot */
	uint32		removed = drained ? 0 : parted_nodes();

	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if ((absent & MTM_RETIRED_NODE(i)) != 0)
			newest[i] = newest_of_lost(i);
		else if ((removed & MTM_RETIRED_NODE(i)) != 0 && conn[i] == NULL && mtm_agree_is_current())
			newest[i] = MTM_ALL_OF_REMOVED;
	}
	drain(newest, psprintf("%d", timeout_ms()));
	drained = true;
}

static void
close_all(uint32 lost)
{
	merge_version newest[MTM_MAX_NODES + 1] = {0};
	uint32		absent = lost != 0 ? lost | skip_restored_nodes() : 0;

	close_on_each("SELECT mtm.close_tables($1, $2, $3)", lost != 0 ? "t" : "f", newest);
	if (lost != 0)
		resolve_ddl_of_lost_node();
	drain_with_removed(newest, absent);
	confined = may_linger = false;
}

static bool
same_members(const MtmMember *a, int n_a, const MtmMember *b, int n_b)
{
	for (int i = 0; i < n_a && n_a == n_b; i++)
	{
		if (a[i].id != b[i].id)
			return false;
	}
	return n_a == n_b;
}

/*
 * A8, A9: takes the gate of the lowest-numbered node, where all DDL queues.  While we wait, we ask
 * every node to abort a yielding holder, since the holder can change, and can be on any node.
 */
static void
queue_for_gate(bool yields)
{
	const TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), timeout_ms());
	const char *grace = psprintf("%d", Max(Min(timeout_ms() / 2, YIELD_MS), yields ? MIN_YIELD_MS : 0));
	const char *role = yields ? GetUserNameFromId(GetUserId(), false) : "";
	int			first = 1;

	while (first < MTM_MAX_NODES && conn[first] == NULL)
		first++;
	while (conn[first] != NULL)
	{
		const char *left_ms = psprintf(INT64_FORMAT, (until - mtm_steady_time()) / 1000);
		const char *params[3] = {psprintf("%d", first == mtm_shared->my_id ? MyProcPid : 0), left_ms, role};
		char	   *error;
		const char *taken = mtm_remote_query(conn[first], "SELECT mtm.queue_for_ddl($1, $2, $3)", 3, params, &error);

		/*
		 * Ignore errors before the deadline, since the node may not have merged the extension update
		 * that adds this function.  Any other error will recur when the caller blocks writes there.
		 */
		if (error != NULL && mtm_steady_time() + 1000 >= until)
			fail(first, "reported an error", error);
		if (error != NULL || (taken != NULL && taken[0] == 't'))
			return;
		for (int i = first; taken != NULL && i <= MTM_MAX_NODES; i++)
			if (conn[i] != NULL)
				(void) mtm_remote_query(conn[i], "SELECT mtm.end_yielding_ddl($1)", 1, &grace, &error);
	}
}

/* Takes the gate on all members except the lost ones, and blocks all tables unless "confine" is set */
static void
begin(uint32 lost, bool confine, bool yields)
{
	MtmMember	members[MTM_MAX_NODES];
	MtmMember	now[MTM_MAX_NODES];
	merge_version ignored[MTM_MAX_NODES + 1];
	int			n;
	int			n_now;
	static bool registered = false;

	Assert(!closed);
	if (!registered)
		on_proc_exit(close_idle_sessions, 0);
	registered = true;

	/*
	 * Also skip the nodes that this transaction has removed, which the others do not know of yet.
	 * Check mtm.members, since a removal may have been rolled back.
	 */
	lost |= lost_nodes & parted_nodes();
	n_now = find_members(now, lost);
	closed_in = GetCurrentSubTransactionId();
	/* Start over if a member joined or left while we were taking the gates */
	do
	{
		end_sessions();
		closed = true;
		mtm_remote_limit_silence(ddl_timeout);
		confined = confine && lost == 0;
		n = n_now;
		memcpy(members, now, sizeof(members));
		if (connect_members(members, n))
		{
			set_awaited(AWAITS_GATE);
			if (lost == 0 && mtm_objects_stay_since(YIELDING_SINCE))
				queue_for_gate(yields);
			if (confined)
				close_on_each("SELECT mtm.close_relations($1, $2, $3)", "{}", ignored);
			else
				close_all(lost);
			awaited = AWAITS_OTHER;
		}
		n_now = find_members(now, lost);
	} while (!same_members(members, n, now, n_now));
	mtm_agree_see_definitions();
	/* A6: membership changes always block all tables, so only a confined transaction keeps its connections */
	may_linger = confined && mtm_objects_stay_since(MTM_DDL_LOCKS_SINCE);
}

bool
mtm_agree_is_current(void)
{
	return mtm_objects_stay_since(10600);
}

void
mtm_agree_begin(void)
{
	/* In a synchronous cluster, the Raft log orders DDL and writes */
	if (!mtm_shared->eventual)
		return;
	if (!closed)
		begin(0, false, false);
	else if (confined)
		close_all(0);
}

bool
mtm_agree_begin_confined(void)
{
	if (!closed)
		begin(0, mtm_agree_is_current(), false);
	return confined;
}

/* A8: a transaction yields only as long as all its DDL statements do */
void
mtm_agree_note_statement(bool yields)
{
	if (!yields && mtm_journal->yielding == MyProcPid)
		mtm_journal->yielding = 0;
	else if (yields && !closed)
	{
		begin(0, mtm_agree_is_current(), true);
		mtm_journal->yielding = MyProcPid;
	}
	if (mtm_journal->yielding == MyProcPid)
		(void) set_config_option("multimaster.ddl_precedence", "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}

bool
mtm_agree_takes_locks(void)
{
	return confined && mtm_table_locks_apply() && mtm_objects_stay_since(MTM_DDL_LOCKS_SINCE);
}

/* A5: notes the related tables to hold at commit.  We look them up now, before DDL can drop a foreign key. */
static void
hold_related(List *relids)
{
	List	   *related = holds_all ? NIL : mtm_related_relations(relids, held_relations);
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

	held_relations = list_concat(held_relations, related);
	MemoryContextSwitchTo(old);
	holds_all |= list_length(held_relations) > MTM_MAX_CLOSED_RELATIONS;
}

void
mtm_agree_close(List *with_related, List *alone)
{
	merge_version newest[MTM_MAX_NODES + 1] = {0};
	List	   *written = NIL;
	List	   *resting;
	List	   *wanted;
	bool		known;
	MemoryContext old;

	if (!mtm_agree_begin_confined())
		return;
	known = drained || mtm_journal_entered(&written);
	if (mtm_agree_takes_locks())
	{
		holds_all |= !known;
		hold_related(written);
		written = NIL;
		known = true;
	}
	resting = mtm_related_relations(list_concat(written, with_related), resting_relations);
	wanted = list_difference_oid(list_union_oid(resting, alone), closed_relations);
	if (!known || list_length(closed_relations) + list_length(wanted) > MTM_MAX_CLOSED_RELATIONS)
	{
		close_all(0);
		return;
	}
	if (wanted != NIL || !drained)
	{
		close_on_each("SELECT mtm.close_relations($1, $2, $3)", mtm_relation_names(wanted), newest);
		if (newest[mtm_shared->my_id] != MTM_NOTHING_TO_CLOSE)
			drain_with_removed(newest, 0);
	}
	old = MemoryContextSwitchTo(TopTransactionContext);
	closed_relations = list_concat(closed_relations, wanted);
	resting_relations = list_concat(resting_relations, resting);
	MemoryContextSwitchTo(old);
}

void
mtm_agree_close_locked(Oid relid, bool with_related)
{
	if (!confined)
		return;
	if (with_related)
		hold_related(list_make1_oid(relid));
	mtm_agree_close(NIL, list_make1_oid(relid));
}

void
mtm_agree_hold_all(void)
{
	holds_all = true;
}

void
mtm_agree_hold_commits(void)
{
	merge_version newest[MTM_MAX_NODES + 1] = {0};
	List	   *open = NIL;
	ListCell   *lc;

	foreach(lc, holds_all ? NIL : held_relations)
	{
		if (!list_member_oid(closed_relations, lfirst_oid(lc)) && !mtm_table_is_new(lfirst_oid(lc)) &&
			get_rel_name(lfirst_oid(lc)) != NULL)
			open = lappend_oid(open, lfirst_oid(lc));
	}
	if (!confined || (open == NIL && !holds_all))
		return;
	close_on_each("SELECT mtm.hold_commits($1, $2, $3)", mtm_relation_names(open), newest);
	drain_with_removed(newest, 0);
}

void
mtm_agree_before_write(Oid relid, bool uses_definitions)
{
	if (!mtm_shared->eventual)
		return;
	/* A3: a DDL transaction must block or hold every relation that it writes to */
	if (confined && relid != last_written)
	{
		if (mtm_agree_takes_locks())
			hold_related(list_make1_oid(relid));
		else if (!list_member_oid(resting_relations, relid))
			mtm_agree_close(list_make1_oid(relid), NIL);
		last_written = relid;
	}
	mtm_journal_enter_relation(relid, uses_definitions);
}

/* A5: a DDL transaction locks a table against other writers before it changes existing rows */
void
mtm_agree_before_change(Oid relid)
{
	if (!confined || relid == last_changed)
		return;
	if (mtm_agree_takes_locks())
		mtm_table_lock(relid, ShareLock, false);
	last_changed = relid;
}

/*
 * Waits until the reachable members have exchanged the changes that they have from the lost node.  This
 * is only a convenience: members that miss it catch up later (replication/async_merge/removed.c).
 */
static void
exchange_changes_of(int lost)
{
	MtmMember	members[MTM_MAX_NODES];
	int			n = find_members(members, MTM_RETIRED_NODE(lost));
	const char *params[3] = {psprintf("%d", lost), NULL, psprintf("%d", ddl_timeout)};
	char	   *error;

	for (int i = 0; i < n; i++)
		conn[members[i].id] = open_session(&members[i], &error);
	(void) skip_restored_nodes();
	params[1] = psprintf(INT64_FORMAT, newest_of_lost(lost));
	for (int i = 0; i < n; i++)
	{
		int			id = members[i].id;

		if (conn[id] == NULL ||
			mtm_remote_query(conn[id], "SELECT 1 WHERE mtm.merge_from($1, $2, $3)", 3, params, &error) == NULL)
			ereport(NOTICE,
					(errmsg("node %d may still lack changes from node %d", id, lost),
					 conn[id] == NULL ? errdetail("It is unreachable or disabled.") : errdetail("Its merge has stopped or is behind."),
					 errhint("DDL is possible again when it has caught up, or has been removed too.")));
	}
}

void
mtm_agree_begin_without(int lost)
{
	if (closed)
		mtm_agree_begin();
	else if (!mtm_agree_is_current())
		begin(MTM_RETIRED_NODE(lost), false, false);
	else
	{
		PG_TRY();
		{
			exchange_changes_of(lost);
		}
		PG_FINALLY();
		{
			end_sessions();
		}
		PG_END_TRY();
		lost_nodes |= MTM_RETIRED_NODE(lost);
		/* Other nodes act on the removal as soon as it is visible, so it must be durable by then */
		ForceSyncCommit();
	}
}

bool
mtm_agree_is_confined(void)
{
	return confined;
}

bool
mtm_agree_is_missing(void)
{
	return mtm_shared->eventual && !mtm_agree_has_begun();
}

bool
mtm_agree_has_begun(void)
{
	return closed;
}

/* ---- COMMIT ---- */

bool
mtm_agree_may_happen(void)
{
	return may_happen;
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
		among |= conn[i] != NULL ? 1U << i : 0;
	snprintf(number[0], 32, INT64_FORMAT, entry->version);
	snprintf(number[1], 32, INT64_FORMAT, entry->last);
	snprintf(number[2], 32, INT64_FORMAT, entry->horizon);
	snprintf(number[3], 32, "%d", part);
	snprintf(number[4], 32, "%u", among);
	ask_all(0, "SELECT mtm.put_statement($1, $2, $3, $4, $5, $6)", 6, params, lengths, formats);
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

	(void) mtm_remote_query(conn[mtm_shared->my_id], "SELECT mtm.refuse_statement($1)", 1, params, &error);
}

/*
 * Has one node commit its stored copy of the DDL.  If it is the last node, a failure leaves the outcome
 * unknown (A2).
 */
static void
store(int id, bool last, const char *version)
{
	char	   *error;

	may_happen = last;
	(void) mtm_remote_query(conn[id], "COMMIT", 0, NULL, &error);
	if (error == NULL)
		return;
	if (last)
		ereport(ERROR,
				(errcode(ERRCODE_CONNECTION_FAILURE),
				 errmsg("lost the connection to node %d while it was storing the statement: %s", id, error)));
	if (id != mtm_shared->my_id)
		refuse_here(version);
	fail(id, "could not store the statement", error);
}

/* A4: waits until the other nodes have merged all of this node's entries before the DDL */
static void
deliver_earlier_entries(merge_version version)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), ddl_timeout);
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
	params[0] = numbers_array(newest);
	params[1] = psprintf("%d", Max(ddl_timeout, MIN_DELIVERY_MS));
	ask_all(mtm_shared->my_id, "SELECT mtm.merge_all($1, $2)", 2, params, NULL, NULL);
}

void
mtm_agree_store(const MtmJournalEntry *entry)
{
	int			me = mtm_shared->my_id;
	int			others = 0;
	char		version[32];
	const char *params[1] = {version};

	Assert(closed);
	snprintf(version, sizeof(version), INT64_FORMAT, entry->version);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
		others += conn[i] != NULL && i != me;
	if (confined)
		deliver_earlier_entries(entry->version);
	/* If we are canceled or time out, the other nodes must notice and stop executing the DDL */
	ask_all(0, "BEGIN; SET LOCAL client_connection_check_interval = 500", 0, NULL, NULL, NULL);
	send_parts(entry);
	/* Test the DDL on the other nodes; this one has just executed it */
	ask_all(me, "SELECT mtm.try_statement($1)", 1, params, NULL, NULL);
	mtm_statement_timer_stop();
	CHECK_FOR_INTERRUPTS();
	store(me, others == 0, version);
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (conn[i] != NULL && i != me)
			store(i, --others == 0, version);
	}
	/* Mark the DDL as done on this node, atomically with our commit */
	mtm_agree_merged(entry->version);
}

void
mtm_agree_init(void (*abort_transaction) (int pid))
{
	mtm_agree_set_abort(abort_transaction);
	DefineCustomIntVariable("multimaster.ddl_timeout",
							"Sets the maximum time that DDL waits for the nodes of an asynchronous cluster.",
							"0 means not to wait for open write transactions or lagging nodes.",
							&ddl_timeout,
							30000, 0, INT_MAX, PGC_USERSET, GUC_UNIT_MS, NULL, NULL, NULL);
}
