/*-------------------------------------------------------------------------
 *
 * session.c
 *		The session that gives CREATE INDEX CONCURRENTLY and the like.
 *
 * PostgreSQL's own code does the work here.  It commits in the middle, and the
 * steps that the other nodes must know go along with these commits, each at its
 * place in the order:
 *
 *	 CREATE INDEX CONCURRENTLY
 *		first commit		the index is there, empty and not valid
 *		last commit			it is valid; before that, all online nodes have built it
 *	 DROP INDEX CONCURRENTLY
 *		first commit		it is not valid any more
 *		last commit			its name is free
 *	 REINDEX INDEX CONCURRENTLY of an index that is not valid
 *		first commit		build it
 *		the commit by which it becomes valid here	as with CREATE INDEX
 *
 * S1. Whether an index is valid is the same on all nodes at the same place in
 *	   the order.
 * S2. A unique index becomes valid when no node can add a duplicate any more, and after
 *	   that, none has been found (writers.c).
 * S3. The session keeps its lock on the table while it waits for the other nodes, although PostgreSQL's
 *	   CREATE INDEX has released it by then.  But not in an asynchronous cluster, where DDL that waits for
 *	   this lock holds the gate that the last step needs.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <ctype.h>

#include "access/htup_details.h"
#include "access/parallel.h"
#include "access/relation.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_index.h"
#include "commands/defrem.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/rel.h"
#include "utils/ruleutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/ownership.h"
#include "base/user_code/shield.h"
#include "consensus/commit_order/turn.h"
#include "commands/ddl_conflicts/overlap.h"
#include "locks/tables/table_lock.h"
#include "concurrent_private.h"

/* The statement that runs in this session */
static struct
{
	bool		active;
	bool		announced;		/* the first step has been taken */
	bool		finished;		/* so has the last */
	bool		awaits_drop;	/* see uses_other_objects() */
	bool		in_step;		/* what pre_commit() does commits nothing */
	const char *what;			/* MTM_BUILD_... */
	int64		id;
	Oid			index;
	LockRelId	table;			/* S3; relId is 0 if it is not locked */
	char	   *schema;			/* its name when the statement began */
	char	   *name;
	uint64		seen;
	MemoryContext context;
	List *const *created;		/* relations, by the statement so far */
}			current;

static bool
index_flags(Oid index, bool *ready, bool *valid)
{
	HeapTuple	tuple = SearchSysCache1(INDEXRELID, ObjectIdGetDatum(index));

	if (!HeapTupleIsValid(tuple))
		return false;
	*ready = ((Form_pg_index) GETSTRUCT(tuple))->indisready;
	*valid = ((Form_pg_index) GETSTRUCT(tuple))->indisvalid;
	ReleaseSysCache(tuple);
	return true;
}

/* Named NAME_ccnew or NAME_ccold, perhaps with a number, and not valid */
bool
mtm_build_is_leftover(Oid relid)
{
	const char *name = get_rel_name(relid);
	size_t		length = name ? strlen(name) : 0;
	bool		ready;
	bool		valid;

	while (length > 0 && isdigit((unsigned char) name[length - 1]))
		length--;
	return length > 6 &&
		(strncmp(name + length - 6, "_ccnew", 6) == 0 || strncmp(name + length - 6, "_ccold", 6) == 0) &&
		index_flags(relid, &ready, &valid) && !valid;
}

/* An index that exists on every node, and is valid on none */
static bool
is_invalid(Oid index)
{
	bool		ready;
	bool		valid;

	return get_rel_relkind(index) == RELKIND_INDEX && index_flags(index, &ready, &valid) && !valid &&
		!isAnyTempNamespace(get_rel_namespace(index)) && !mtm_build_is_leftover(index);
}

static bool
is_concurrent(const ReindexStmt *stmt)
{
	ListCell   *lc;
	bool		concurrent = false;

	foreach(lc, stmt->params)
	{
		DefElem    *option = lfirst_node(DefElem, lc);

		if (strcmp(option->defname, "concurrently") == 0)
			concurrent = defGetBoolean(option);
	}
	return concurrent;
}

static Oid
reindexed_index(const ReindexStmt *stmt)
{
	Oid			index;

	if (stmt->kind != REINDEX_OBJECT_INDEX || !is_concurrent(stmt))
		return InvalidOid;
	index = RangeVarGetRelid(stmt->relation, NoLock, true);
	return OidIsValid(index) && is_invalid(index) && mtm_may_maintain(index, GetUserId()) ? index : InvalidOid;
}

bool
mtm_build_makes_valid(const ReindexStmt *stmt)
{
	Oid			relid = stmt->relation ? RangeVarGetRelid(stmt->relation, NoLock, true) : InvalidOid;
	Relation	table;
	ListCell   *lc;
	bool		result = false;

	if (!OidIsValid(relid) || is_concurrent(stmt) || !mtm_may_maintain(relid, GetUserId()))
		return false;
	if (stmt->kind == REINDEX_OBJECT_INDEX)
		return is_invalid(relid);
	table = try_relation_open(relid, AccessShareLock);
	if (table == NULL)
		return false;
	if (table->rd_rel->relkind != RELKIND_PARTITIONED_TABLE)
	{
		foreach(lc, RelationGetIndexList(table))
			result |= is_invalid(lfirst_oid(lc));
	}
	relation_close(table, NoLock);
	return result;
}

/*
 * REINDEX SCHEMA and the like meet an index that is being built, or could not
 * be.  Made valid on this node alone it would refuse what others let in.
 */
void
mtm_build_check_fill(Relation index, const IndexInfo *info)
{
	/* a parallel worker cannot tell whether it works for the applier, and its leader scans too */
	if (IsParallelWorker() || !info->ii_Unique || info->ii_Concurrent || index->rd_index->indisvalid ||
		RelationGetRelid(index) < FirstNormalObjectId ||
		index->rd_rel->relpersistence != RELPERSISTENCE_PERMANENT ||
		!(mtm_capture_active() || mtm_am_builder))
		return;
	ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			 errmsg("unique index \"%s\" is not valid, and cannot be made valid on this node alone",
					RelationGetRelationName(index)),
			 errhint("Wait until it is built, or run REINDEX INDEX or DROP INDEX on it first.")));
}

static Oid
dropped_index(const DropStmt *stmt)
{
	Oid			index;

	if (stmt->removeType != OBJECT_INDEX || !stmt->concurrent || list_length(stmt->objects) != 1)
		return InvalidOid;
	index = RangeVarGetRelid(makeRangeVarFromNameList(linitial_node(List, stmt->objects)),
							 NoLock, true);
	return OidIsValid(index) && get_rel_relkind(index) == RELKIND_INDEX ? index : InvalidOid;
}

bool
mtm_build_is_index_statement(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_IndexStmt:
			return ((IndexStmt *) stmt)->concurrent;
		case T_DropStmt:
			return ((DropStmt *) stmt)->concurrent;
		case T_ReindexStmt:
			return OidIsValid(reindexed_index((ReindexStmt *) stmt));
		default:
			return false;
	}
}

/*
 * A function, say, which the next statement may drop.  That locks no table, so it could only abort the transactions
 * that still keep the index alive on another node.
 */
static bool
uses_other_objects(Oid index)
{
	ListCell   *lc;

	foreach(lc, mtm_dependencies(RelationRelationId, index, false, NULL))
	{
		if (((Form_pg_depend) lfirst(lc))->deptype == DEPENDENCY_NORMAL)
			return true;
	}
	return false;
}

void
mtm_build_begin(Node *stmt, MemoryContext context, List *const *created)
{
	MemoryContext old = MemoryContextSwitchTo(context);

	memset(&current, 0, sizeof(current));
	current.context = context;
	current.created = created;
	/* PostgreSQL's own check, which would come after the wait */
	if (IsA(stmt, IndexStmt))
		(void) RangeVarGetRelidExtended(((IndexStmt *) stmt)->relation, NoLock, RVR_MISSING_OK, RangeVarCallbackOwnsRelation, NULL);
	/* nor does a DROP wait if it is going to fail or do nothing, by the current catalogs */
	if (IsA(stmt, DropStmt) && mtm_claims_apply() && mtm_table_locks_apply() && mtm_serves())
		mtm_ddl_claims_catch_up();
	if (!IsA(stmt, DropStmt) || (OidIsValid(current.index = dropped_index((DropStmt *) stmt)) &&
								 (mtm_owns_relation(current.index, GetUserId()) || mtm_owns_schema(get_rel_namespace(current.index), GetUserId()))))
		mtm_overlap_begin_step();
	/* for the first step, which would abort a VACUUM on another node */
	if (mtm_claims_apply() && mtm_table_locks_apply() && mtm_serves() && !XactReadOnly)
		mtm_table_lock_for_ddl(stmt);
	current.seen = mtm_txn_seen_now();
	if (IsA(stmt, IndexStmt))
		current.what = MTM_BUILD_CREATE;
	else if (IsA(stmt, DropStmt))
	{
		current.what = MTM_BUILD_DROP;
		current.index = dropped_index((DropStmt *) stmt);
		current.awaits_drop = mtm_table_locks_apply() && uses_other_objects(current.index);
	}
	else
	{
		current.what = MTM_BUILD_REINDEX;
		current.index = reindexed_index((ReindexStmt *) stmt);
	}
	if (OidIsValid(current.index))
	{
		current.name = get_rel_name(current.index);
		current.schema = get_namespace_name(get_rel_namespace(current.index));
	}
	current.id = mtm_build_new_id();
	current.active = true;
	MemoryContextSwitchTo(old);
}

void
mtm_build_forget(void)
{
	current.active = false;
}

void
mtm_build_abandon(int code, Datum arg)
{
	mtm_build_forget();
	if (current.announced && !current.finished)
		mtm_others_cancel(current.id);
}

/* The index that this transaction has created, and not filled */
static Oid
created_index(void)
{
	ListCell   *lc;

	foreach(lc, *current.created)
	{
		Oid			index = lfirst_oid(lc);
		bool		ready;
		bool		valid;

		if (index_flags(index, &ready, &valid) && !ready)
			return index;
	}
	return InvalidOid;
}

static void
record(const char *text)
{
	mtm_writeset_begin();
	if (mtm_shared->eventual)
	{
		/* the other nodes have no common position to wait for */
		current.awaits_drop = false;
		if (!current.announced && strcmp(current.what, MTM_BUILD_DROP) == 0)
			mtm_async_agree_on_validity(current.index);
		else
			mtm_agree_close(NIL, NIL);
	}
	mtm_writeset_note_ddl();
	mtm_statement_record(text);
}

static char *
qualified_name(void)
{
	return quote_literal_cstr(quote_qualified_identifier(current.schema, current.name));
}

/* The first commit: the other nodes learn of it */
static void
announce(void)
{
	MtmBuild	build = {.what = current.what,.state = MTM_STATE_SESSION};
	MemoryContext old = MemoryContextSwitchTo(current.context);
	char	   *text;

	if (strcmp(current.what, MTM_BUILD_CREATE) == 0)
	{
		current.index = created_index();
		if (!OidIsValid(current.index))
		{
			MemoryContextSwitchTo(old);
			return;
		}
		current.name = get_rel_name(current.index);
		current.schema = get_namespace_name(get_rel_namespace(current.index));
		if (mtm_claims_apply())
		{
			/* an error releases it */
			current.table = (LockRelId) {.relId = IndexGetRelation(current.index, false),.dbId = MyDatabaseId};
			LockRelationIdForSession(&current.table, ShareUpdateExclusiveLock);
		}
		text = psprintf("SELECT mtm.apply_create_index(" INT64_FORMAT ", %s)", current.id,
						quote_literal_cstr(pg_get_indexdef_string(current.index)));
	}
	else if (strcmp(current.what, MTM_BUILD_DROP) == 0)
		text = psprintf("SELECT mtm.apply_invalid_index(" INT64_FORMAT ", %s)", current.id,
						qualified_name());
	else
		text = psprintf("SELECT mtm.apply_rebuild_index(" INT64_FORMAT ", %s)", current.id,
						qualified_name());
	MemoryContextSwitchTo(old);

	mtm_overlap_add_step(text, current.seen);
	record(text);
	build.id = current.id;
	build.relation = current.index;
	build.name = current.name;
	build.settings = mtm_build_settings();	/* for a copy of this node that joins meanwhile */
	mtm_queue_add(&build, false);
	current.announced = true;
}

static void
require_complete(Oid index)
{
	const char *failure = mtm_index_failure(index);

	if (failure != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("index \"%s\" could not take a row from another node: %s", current.name, failure),
				 errhint("The index remains invalid.  Drop it, or correct the row and run REINDEX INDEX.")));
}

/* These nodes abort their users of the table, as for a concurrent detach, even if they have built the index meanwhile */
static void
record_absent(Oid table, uint32 absent)
{
	const char *name = quote_qualified_identifier(get_namespace_name(get_rel_namespace(table)), get_rel_name(table));

	record(psprintf("SELECT mtm.apply_detach_lock(%s, %u)", quote_literal_cstr(name), ~absent & PG_INT32_MAX));
}

/* Before the commit that makes the index valid */
static void
make_valid(Oid index)
{
	const Form_pg_index form = mtm_index_form(index);
	const int	isolation = XactIsoLevel;

	mtm_statement_timer_restart();
	mtm_statement_timer_resume();
	/* Each search for duplicates takes the transaction snapshot, which must be new.  No query of the user follows. */
	if (form->indisunique)
		XactIsoLevel = XACT_READ_COMMITTED;
	if (mtm_shared->eventual)
	{
		(void) mtm_others_wait(current.id, current.name, true, 0);
		if (form->indisunique)
			mtm_async_verify_unique(index);
		else
			mtm_async_agree_on_validity(index);
	}
	else
	{
		const uint32 absent = mtm_index_writers_settle(current.id, index, current.name);

		if (absent != 0 && form->indisunique)
			record_absent(form->indrelid, absent);
	}
	XactIsoLevel = isolation;
	require_complete(index);
	record(psprintf("SELECT mtm.apply_valid_index(" INT64_FORMAT ")", current.id));
	mtm_queue_set_state(current.id, MTM_STATE_DONE, NULL);
	current.finished = true;
}

void
mtm_build_finish(void)
{
	if (!current.announced || current.finished)
		return;
	if (OidIsValid(current.table.relId))
	{
		LockRelationOid(current.table.relId, ShareUpdateExclusiveLock);
		UnlockRelationIdForSession(&current.table, ShareUpdateExclusiveLock);
	}
	if (strcmp(current.what, MTM_BUILD_CREATE) == 0)
		make_valid(current.index);
	else if (strcmp(current.what, MTM_BUILD_DROP) == 0)
	{
		/* what was done elsewhere to an index of this name before, was met */
		mtm_overlap_add_step("", MTM_SEEN_AT_PROPOSAL);
		record(psprintf("SELECT mtm.apply_drop_index(" INT64_FORMAT ")", current.id));
		mtm_queue_set_state(current.id, MTM_STATE_DONE, NULL);
		current.finished = true;
		if (current.awaits_drop)
		{
			while (ActiveSnapshotSet())
				PopActiveSnapshot();
			CommitTransactionCommand();
			StartTransactionCommand();
			mtm_others_wait_for_drop(current.id, current.name);
		}
	}
}

/* REINDEX: the new index has taken the old one's name in this transaction */
static Oid
reindexed(void)
{
	Oid			nsp = get_namespace_oid(current.schema, true);
	Oid			index = OidIsValid(nsp) ? get_relname_relid(current.name, nsp) : InvalidOid;
	bool		ready;
	bool		valid;

	return OidIsValid(index) && index_flags(index, &ready, &valid) && valid ? index : InvalidOid;
}

void
mtm_build_pre_commit(void)
{
	mtm_index_writers_pre_commit();
	if (!current.active || current.finished || current.in_step)
		return;
	current.in_step = true;
	PG_TRY();
	{
		if (!current.announced)
			announce();
		else if (strcmp(current.what, MTM_BUILD_REINDEX) == 0)
		{
			Oid			index = reindexed();

			if (OidIsValid(index))
				make_valid(index);
		}
	}
	PG_FINALLY();
	{
		current.in_step = false;
	}
	PG_END_TRY();
}
