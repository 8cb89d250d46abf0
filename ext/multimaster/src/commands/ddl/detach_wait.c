/*-------------------------------------------------------------------------
 *
 * detach_wait.c
 *		Waits for the transactions of all nodes that may not know of a pending detach.
 *
 * As on one server, these are the ones that have the parent locked when the mark becomes
 * visible.  The other nodes are polled, so that nothing remains there after a cancel.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/partition.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "ddl_private.h"

#define ASK_MIN_MS		5
#define ASK_MAX_MS		500

/*
 * The transactions that use the parent of partition $1.$2, and are among $3 unless that is null.
 * Null until the mark is there, and its transaction has told the other sessions, which it does
 * before it releases its locks.  Stronger locks may be held on our own behalf.
 */
static const char users_query[] =
"WITH link AS (SELECT i.xmin AS xid, inhparent, inhdetachpending FROM pg_inherits i"
"  JOIN pg_class c ON c.oid = inhrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1 AND relname = $2)"
" SELECT CASE WHEN NOT EXISTS (SELECT FROM link WHERE NOT inhdetachpending OR xid IN (SELECT transactionid FROM pg_locks))"
" THEN ARRAY(SELECT virtualtransaction FROM pg_locks JOIN link ON relation = inhparent JOIN pg_database d ON d.oid = database"
"  WHERE datname = current_database() AND granted AND mode IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock')"
"  AND ($3::text[] IS NULL OR virtualtransaction = ANY ($3))) END";

typedef struct Wait
{
	Oid			partition;
	const char *schema;
	const char *name;
	uint32		awaited;		/* nodes that have no such transactions left */
	MtmRemote  *conn[MTM_MAX_NODES + 1];	/* NULL: not asked any more */
	char	   *users[MTM_MAX_NODES + 1];	/* the last answer */
} Wait;

static void
ask(Wait *wait, int node)
{
	const char *params[] = {wait->schema, wait->name, wait->users[node]};
	char	   *error;
	char	   *users = mtm_remote_query(wait->conn[node], users_query, lengthof(params), params, &error);
	bool		done = users != NULL && strcmp(users, "{}") == 0;

	if (wait->users[node] != NULL)
		pfree(wait->users[node]);
	wait->users[node] = users;
	if (done)
		wait->awaited |= 1 << node;
	if (done || error != NULL)
	{
		mtm_remote_close(wait->conn[node]);
		wait->conn[node] = NULL;
	}
}

/* Until each node has named its transactions, or until those have ended too */
static void
poll_nodes(Wait *wait, bool until_ended)
{
	const TimestampTz since = mtm_steady_time();

	/* the mark never comes if the partition has none, or has been attached again */
	for (long ms = ASK_MIN_MS; get_partition_ancestors(wait->partition) == NIL; ms = Min(ms * 2, ASK_MAX_MS))
	{
		int			busy = 0;

		/* do not hold back VACUUM */
		InvalidateCatalogSnapshot();
		for (int node = 1; node <= MTM_MAX_NODES; node++)
		{
			if (wait->conn[node] != NULL)
				ask(wait, node);
			if (wait->conn[node] != NULL && (until_ended || wait->users[node] == NULL))
				busy = node;
		}
		if (busy == 0)
			return;
		if (LockTimeout > 0 && TimestampDifferenceExceeds(since, mtm_steady_time(), LockTimeout))
			ereport(ERROR,
					(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
					 errmsg("canceling statement due to lock timeout"),
					 errdetail("The lock is held on node %d.", busy)));
		mtm_wait(ms, MTM_WAIT_LOCK,.node = busy);
	}
}

uint32
mtm_detach_wait(Oid parent, Oid partition, bool here)
{
	Wait		wait = {partition, get_namespace_name(get_rel_namespace(partition)), get_rel_name(partition), 1 << mtm_my_id()};
	MtmMemberStatus *members = palloc(sizeof(MtmMemberStatus) * (MTM_MAX_NODES + 1));
	LOCKTAG		tag;
	char	   *error;

	mtm_members_copy(members);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (node != mtm_my_id() && mtm_member_is_online(&members[node]) && !members[node].referee)
			wait.conn[node] = mtm_remote_connect_member(node, &error);
	}
	/* first, so that transactions that begin during the local wait do not count */
	poll_nodes(&wait, false);
	SET_LOCKTAG_RELATION(tag, MyDatabaseId, parent);
	if (here)
		WaitForLockers(tag, AccessExclusiveLock, false);
	poll_nodes(&wait, true);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
		mtm_remote_close(wait.conn[node]);
	return wait.awaited;
}
