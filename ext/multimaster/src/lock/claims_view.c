/*-------------------------------------------------------------------------
 *
 * claims_view.c
 *		The functions behind the view mtm.locks.
 *
 * The leader does not know the locks that were granted under a cover, so each node is asked for its own.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq-fe.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "../peer/peer.h"
#include "claims_private.h"

#define CONNECT_TIMEOUT_S	2

PG_FUNCTION_INFO_V1(mtm_node_locks);
PG_FUNCTION_INFO_V1(mtm_peer_locks);

typedef struct ShownClaim
{
	struct lock_claim claim;
	int			pid;			/* 0: kept for a transaction in doubt */
	bool		pending;
} ShownClaim;

static List *
copy_claims(void)
{
	List	   *claims = NIL;
	const struct lock_claim *claim;
	lock_handle handle = 0;
	bool		kept;

	LWLockAcquire(mtm_claims.lock, LW_SHARED);
	while ((claim = lock_next(mtm_claims.client, &handle, &kept)) != NULL)
	{
		ShownClaim *shown;

		if (claim->state > LOCK_HELD)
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
show_claim(MtmRow *row, const ShownClaim *shown)
{
	const struct lock_claim *claim = &shown->claim;
	bool		whole = (claim->flags & LOCK_WHOLE) != 0;
	char	   *table = get_rel_name(claim->label);

	mtm_row_int(row, "node", mtm_my_id());
	mtm_row_text(row, "locktype", lock_space_is_leased(claim->space) ? "advisory" : whole ? "all rows" : "row");
	mtm_row_bigint(row, "space", (int64) claim->space);
	mtm_row_int(row, "mode", claim->mode);
	mtm_row_bool(row, "cluster_granted", claim->state != LOCK_WAITING);
	mtm_row_bool(row, "granted", claim->state == LOCK_HELD && !shown->pending);
	mtm_row_bool(row, "nowait", (claim->flags & LOCK_TRY) != 0);
	if (shown->pid != 0)
		mtm_row_int(row, "pid", shown->pid);
	if (table != NULL)
		mtm_row_text(row, "relation", quote_qualified_identifier(get_namespace_name(get_rel_namespace(claim->label)), table));
	if (!whole)
		mtm_row_text(row, "key", mtm_claim_key_text(claim));
	mtm_rows_add(row);
}

Datum
mtm_node_locks(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_require_loaded();
	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_claims_apply() ? copy_claims() : NIL)
		show_claim(&row, lfirst(lc));
	return (Datum) 0;
}

/* NULL: no answer */
static char *
ask_peer(const MtmMemberStatus *member)
{
	char	   *error;
	PGconn	   *conn = mtm_member_is_online(member) ? mtm_remote_connect(member->conninfo, CONNECT_TIMEOUT_S, &error) : NULL;
	char	   *volatile answer = NULL;

	if (conn == NULL)
		return NULL;
	PG_TRY();
	{
		answer = mtm_remote_query(conn, "SELECT coalesce(json_agg(l), '[]') FROM mtm.node_locks() l", 0, NULL, &error);
	}
	PG_FINALLY();
	{
		PQfinish(conn);
	}
	PG_END_TRY();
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
		locks = ask_peer(&members[id]);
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
