/*-------------------------------------------------------------------------
 *
 * claims_view.c
 *		The functions behind the view mtm.locks.
 *
 * The leader does not know the locks that were granted under a cover, so each node is asked for its own.
 * Only those of the current database are shown, because the tables of others cannot be named.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "storage/procarray.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "base/peer/peer.h"
#include "claims_private.h"

PG_FUNCTION_INFO_V1(mtm_node_locks);
PG_FUNCTION_INFO_V1(mtm_peer_locks);

typedef struct ShownClaim
{
	struct lock_claim claim;
	int			pid;			/* 0: kept for a transaction in doubt */
	bool		pending;
} ShownClaim;

static List *
copy_claims(bool advisory_only)
{
	const MtmDatabaseId database = mtm_db_id();
	List	   *claims = NIL;
	const struct lock_claim *claim;
	lock_handle handle = 0;
	bool		kept;

	LWLockAcquire(mtm_claims.lock, LW_SHARED);
	while ((claim = lock_next(mtm_claims.client, &handle, &kept)) != NULL)
	{
		ShownClaim *shown;

		if (claim->state > LOCK_HELD || claim->space == LOCK_SPACE_HOT_ROWS || claim->database != database ||
			(advisory_only && !lock_space_is_leased(claim->space)))
			continue;
		shown = palloc(sizeof(*shown));
		shown->claim = *claim;
		shown->pid = kept ? 0 : ProcGlobal->allProcs[claim->owner].pid;
		shown->pending = !kept && mtm_claims.pending[claim->owner] == handle;
		claims = lappend(claims, shown);
	}
	LWLockRelease(mtm_claims.lock);
	return claims;
}

static void
set_relation(MtmRow *row, Oid relid)
{
	char	   *name = get_rel_name(relid);

	if (name != NULL)
		mtm_row_text(row, "relation", quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), name));
}

static void
show_claim(MtmRow *row, const ShownClaim *shown)
{
	const struct lock_claim *claim = &shown->claim;
	bool		whole = (claim->flags & LOCK_WHOLE) != 0;
	bool		ddl = claim->space == LOCK_SPACE_TABLES;
	int			conflicts = 0;

	for (int mode = 0; mode <= CERT_UPDATE; mode++)
		conflicts |= (int) cert_modes_conflict(mode, claim->mode) << mode;
	mtm_row_int(row, "node", mtm_my_id());
	mtm_row_text(row, "locktype", lock_space_is_leased(claim->space) ? "advisory" : ddl ? "ddl" : whole ? "all rows" : "row");
	mtm_row_bigint(row, "space", (int64) claim->space);
	mtm_row_int(row, "mode", claim->mode);
	mtm_row_int(row, "conflicts", (claim->flags & LOCK_TRY) ? 0 : conflicts);
	mtm_row_bool(row, "cluster_granted", claim->state != LOCK_WAITING);
	mtm_row_bool(row, "granted", claim->state == LOCK_HELD && !shown->pending);
	if (shown->pid != 0)
		mtm_row_int(row, "pid", shown->pid);
	set_relation(row, claim->label);
	if (!whole && !ddl)
		mtm_row_text(row, "key", mtm_claim_key_text(claim));
	mtm_rows_add(row);
}

static void
show_table_lock(MtmRow *row, int pid, Oid relid, LOCKMODE mode, bool granted)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	mtm_row_int(row, "node", mtm_my_id());
	mtm_row_text(row, "locktype", "table");
	mtm_row_int(row, "mode", mode);
	mtm_row_int(row, "conflicts", GetLockTagsMethodTable(&tag)->conflictTab[mode]);
	mtm_row_bool(row, "cluster_granted", granted);
	mtm_row_bool(row, "granted", granted);
	if (pid != 0)
		mtm_row_int(row, "pid", pid);
	set_relation(row, relid);
	mtm_rows_add(row);
}

/* The locks of this node's sessions on these tables, and on those that have a cluster-wide lock */
static void
show_table_locks(MtmRow *row, List *relids)
{
	const LockData *data = GetLockStatusData();
	List	   *of_sessions = NIL;
	ListCell   *lc;

	for (PGPROC *proc = ProcGlobal->allProcs; proc < ProcGlobal->allProcs + MaxBackends; proc++)
	{
		const MtmLocker locker = mtm_locker_of(proc);

		if (locker.role != MTM_LOCKER_SESSION || !OidIsValid(locker.relid) || proc->databaseId != MyDatabaseId)
			continue;
		relids = list_append_unique_oid(relids, locker.relid);
		show_table_lock(row, proc->pid, locker.relid, locker.mode, false);
	}
	for (LockInstanceData *lock = data->locks; lock < data->locks + data->nelements; lock++)
	{
		const PGPROC *proc = BackendPidGetProc(lock->pid);
		const MtmLocker locker = proc != NULL ? mtm_locker_of(proc) : (MtmLocker) {0};

		if (lock->locktag.locktag_type != LOCKTAG_RELATION || lock->locktag.locktag_field1 != MyDatabaseId ||
			lock->locktag.locktag_field2 < FirstNormalObjectId || (proc != NULL && mtm_locker_is_applier(proc)))
			continue;
		if (locker.role == MTM_LOCKER_PROXY)
			relids = list_append_unique_oid(relids, lock->locktag.locktag_field2);
		else
			of_sessions = lappend(of_sessions, lock);
		/* the request is shown above */
		if (locker.relid == lock->locktag.locktag_field2)
		{
			lock->holdMask &= ~LOCKBIT_ON(locker.mode);
			lock->waitLockMode = NoLock;
		}
	}
	foreach(lc, of_sessions)
	{
		const LockInstanceData *lock = lfirst(lc);

		for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; mode++)
		{
			if (((lock->holdMask & LOCKBIT_ON(mode)) || lock->waitLockMode == mode) &&
				list_member_oid(relids, lock->locktag.locktag_field2))
				show_table_lock(row, lock->pid, lock->locktag.locktag_field2, mode, lock->waitLockMode != mode);
		}
	}
}

/* node_locks(advisory_only bool) */
Datum
mtm_node_locks(PG_FUNCTION_ARGS)
{
	bool		advisory_only = PG_GETARG_BOOL(0);
	List	   *tables = NIL;
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	if (!has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_STATS) && !mtm_acts_as_member())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to show cluster-wide locks"),
				 errhint("Use a role with the privileges of pg_read_all_stats.")));
	mtm_rows_begin(&row, fcinfo);
	if (!mtm_claims_apply())
		return (Datum) 0;
	foreach(lc, copy_claims(advisory_only))
	{
		const ShownClaim *shown = lfirst(lc);

		if (shown->claim.space == LOCK_SPACE_TABLES && OidIsValid(shown->claim.label))
			tables = list_append_unique_oid(tables, shown->claim.label);
		else
			show_claim(&row, shown);
	}
	if (!advisory_only && (tables != NIL || mtm_lockers_are_active()))
		show_table_locks(&row, tables);
	return (Datum) 0;
}

char *
mtm_claims_ask_peer(const MtmMemberStatus *member, const char *query)
{
	char	   *error;
	MtmRemote  *conn = mtm_member_is_online(member) ? mtm_remote_connect_member(member->id, &error) : NULL;
	char	   *answer;

	if (conn == NULL)
		return NULL;
	answer = mtm_remote_query(conn, query, 0, NULL, &error);
	mtm_remote_close(conn);
	return answer;
}

Datum
mtm_peer_locks(PG_FUNCTION_ARGS)
{
	MtmMemberStatus *members = palloc((MTM_MAX_NODES + 1) * sizeof(*members));
	MtmRow		row;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES && mtm_claims_apply(); id++)
	{
		char	   *locks;

		if (members[id].id == 0 || members[id].referee || id == mtm_my_id())
			continue;
		locks = mtm_claims_ask_peer(&members[id], "SELECT coalesce(json_agg(l), '[]') FROM mtm.node_locks() l");
		if (locks == NULL)
		{
			ereport(WARNING, (errmsg("the locks of node %d are not shown because it is not available", id)));
			continue;
		}
		mtm_row_int(&row, "node", id);
		mtm_row_text(&row, "locks", locks);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
