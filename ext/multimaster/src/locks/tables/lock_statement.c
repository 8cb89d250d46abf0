/*-------------------------------------------------------------------------
 *
 * lock_statement.c
 *		LOCK TABLE takes its locks on all nodes before PostgreSQL runs the statement.
 *
 * If a relation is missing or a privilege is lacking, nothing more is locked, and PostgreSQL raises the error.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "rewrite/rewriteHandler.h"
#include "utils/syscache.h"

#include "base/compat/tree_walkers.h"
#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "table_lock_private.h"

typedef struct Locking
{
	const LockStmt *stmt;
	Oid			user;			/* whose privileges count */
	List	   *views;			/* that are being expanded */
} Locking;

static bool lock_relation(const Locking *locking, Oid relid, bool children);

bool
mtm_table_is_shared(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	Form_pg_class form;
	bool		shared;

	if (!HeapTupleIsValid(tuple))
		return false;
	form = (Form_pg_class) GETSTRUCT(tuple);
	shared = form->relkind != RELKIND_RELATION ||
		mtm_relation_kind(form, get_namespace_name(form->relnamespace)) == MTM_RELATION_CAPTURED;
	ReleaseSysCache(tuple);
	return shared;
}

static bool
is_lockable(char relkind)
{
	return relkind == RELKIND_RELATION || relkind == RELKIND_PARTITIONED_TABLE || relkind == RELKIND_VIEW;
}

static bool
lock_in_query(Node *node, void *arg)
{
	const Locking *locking = arg;

	if (node == NULL)
		return false;
	if (IsA(node, RangeTblEntry))
	{
		const RangeTblEntry *entry = (RangeTblEntry *) node;

		return entry->rtekind == RTE_RELATION && is_lockable(entry->relkind) && !list_member_oid(locking->views, entry->relid) &&
			!lock_relation(locking, entry->relid, entry->inh);
	}
	if (IsA(node, Query))
		return query_tree_walker((Query *) node, lock_in_query, arg, QTW_EXAMINE_RTES_BEFORE);
	return expression_tree_walker(node, lock_in_query, arg);
}

static bool
lock_view_contents(const Locking *outer, Oid relid)
{
	/* it is locked already, unless it is temporary or built in */
	Relation	view = relation_open(relid, AccessShareLock);
	Locking		locking = {
		outer->stmt, RelationHasSecurityInvoker(view) ? GetUserId() : view->rd_rel->relowner,
		lappend_oid(list_copy(outer->views), relid)
	};
	Query	   *query = copyObject(get_view_query(view));

	relation_close(view, AccessShareLock);
	return !lock_in_query((Node *) query, &locking);
}

static void
lock_tree(const LockStmt *stmt, Oid relid, bool children)
{
	ListCell   *lc;

	check_stack_depth();
	if (mtm_table_is_shared(relid))
		mtm_table_lock(relid, stmt->mode, stmt->nowait);
	/* it may have been dropped during the wait */
	foreach(lc, children && SearchSysCacheExists1(RELOID, ObjectIdGetDatum(relid)) ? find_inheritance_children(relid, NoLock) : NIL)
		lock_tree(stmt, lfirst_oid(lc), true);
}

/* Returns false if the statement is going to fail */
static bool
lock_relation(const Locking *locking, Oid relid, bool children)
{
	if (!is_lockable(get_rel_relkind(relid)) || pg_class_aclcheck(relid, locking->user, MTM_ACL_LOCK) != ACLCHECK_OK)
		return false;
	lock_tree(locking->stmt, relid, children);
	return get_rel_relkind(relid) != RELKIND_VIEW || lock_view_contents(locking, relid);
}

static void
lock_relations(const LockStmt *stmt)
{
	const Locking locking = {stmt, GetUserId(), NIL};
	ListCell   *lc;

	foreach(lc, stmt->relations)
	{
		const RangeVar *name = lfirst_node(RangeVar, lc);
		Oid			relid;

		/* after a wait, the name may be that of another table */
		do
		{
			relid = RangeVarGetRelid(name, NoLock, true);
			if (stmt->mode >= ShareUpdateExclusiveLock)
			{
				if (!lock_relation(&locking, relid, name->inh))
					return;
			}
			else if (stmt->nowait)
				mtm_table_lock_await_appliers(relid, stmt->mode);
		} while (relid != RangeVarGetRelid(name, NoLock, true));
	}
}

void
mtm_table_lock_utility(MtmUtility *call)
{
	if (IsA(call->pstmt->utilityStmt, LockStmt) && mtm_claims_apply() && mtm_table_locks_apply())
	{
		RequireTransactionBlock(call->context == PROCESS_UTILITY_TOPLEVEL, "LOCK TABLE");
		lock_relations((LockStmt *) call->pstmt->utilityStmt);
	}
	mtm_utility_next(call);
}
