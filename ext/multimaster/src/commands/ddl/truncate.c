/*-------------------------------------------------------------------------
 *
 * truncate.c
 *		TRUNCATE travels as the list of the tables that it emptied.
 *
 * It enters the write set when the first of them is about to lose its rows:
 * after the BEFORE triggers and before the AFTER triggers, whose rows keep
 * their place.  By then the object access hook has been told of all tables,
 * those of CASCADE and partitions included.  It is told of a name before its
 * lock is taken, and again if the catalog has changed meanwhile: so of a table
 * twice, and of one that has lost the name and is left alone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "miscadmin.h"
#include "utils/acl.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "commands/slots/slots.h"
#include "ddl_private.h"

/*
 * Rows without a key have no versions.  Which of them the statement knew can be said only
 * while nobody writes, and all nodes have the same.
 */
bool
mtm_truncate_needs_all(const TruncateStmt *stmt)
{
	ListCell   *lc;
	ListCell   *lc2;
	bool		result = false;

	foreach(lc, stmt->relations)
	{
		Oid			relid = RangeVarGetRelid(lfirst_node(RangeVar, lc), NoLock, true);

		if (!OidIsValid(relid) || pg_class_aclcheck(relid, GetUserId(), ACL_TRUNCATE) != ACLCHECK_OK)
			continue;
		foreach(lc2, find_all_inheritors(relid, NoLock, NULL))
		{
			Relation	rel = try_relation_open(lfirst_oid(lc2), AccessShareLock);

			if (rel == NULL)
				continue;
			result = result || (rel->rd_rel->relkind == RELKIND_RELATION &&
								mtm_relation(rel)->kind == MTM_RELATION_CAPTURED && mtm_relation(rel)->identity < 0);
			relation_close(rel, AccessShareLock);
		}
	}
	return result;
}

/* Asynchronous cluster: all rows that this node knows end with it, and no others */
static void
record_end_of_rows(StringInfo change, const MtmRelation *rel)
{
	MtmRowKey	all;

	/* by CASCADE, or a trigger: nobody could know before */
	if (rel->identity < 0 && !mtm_agree_has_begun())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot truncate table \"%s\" because it has no key by which the other nodes would find its rows",
						rel->relname),
				 errhint("Name it in the statement, or add a primary key.")));
	mtm_agree_before_write(rel->relid, rel->runs_user_code);
	mtm_writeset_count_row();
	mtm_truncate_key(rel, &all);
	mtm_encode_version(change, &all);
}

/* The lock of a table that has lost its name is given back */
static bool
is_emptied(Oid relid)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	return mtm_lock_held_by_me(&tag, AccessExclusiveLock);
}

void
mtm_truncate_finish(MtmDdlScope *scope)
{
	TruncateStmt *stmt = scope->truncate;
	MtmRelation **rels;
	int			n = 0;
	List	   *partitioned = NIL;
	ListCell   *lc;
	StringInfoData change;

	scope->truncate = NULL;
	if (stmt == NULL || scope->truncated == NIL)
		return;

	initStringInfo(&change);
	rels = palloc(sizeof(*rels) * list_length(scope->truncated));
	foreach(lc, scope->truncated)
	{
		Relation	relation;
		MtmRelation *rel;

		if (!is_emptied(lfirst_oid(lc)))
			continue;
		relation = table_open(lfirst_oid(lc), NoLock);
		rel = mtm_relation(relation);
		/* for its triggers on the other nodes */
		if (rel->runs_code)
			mtm_writeset_note_path(namespace_search_path);
		if (rel->kind == MTM_RELATION_CAPTURED)
		{
			if (mtm_shared->eventual)
				record_end_of_rows(&change, rel);
			mtm_writeset_declare(rel);
			rels[n++] = rel;
			(void) mtm_key_set_add(rel->key, rel->relid, rel->key, CERT_UPDATE,
								   MTM_SEEN_AT_PROPOSAL, MTM_KEY_WRITE);
		}
		else if (relation->rd_rel->relkind == RELKIND_PARTITIONED_TABLE && RelationIsPermanent(relation))
			partitioned = lappend_oid(partitioned, rel->relid);
		else if (rel->kind != MTM_RELATION_IGNORED)
			mtm_writeset_note_local();
		table_close(relation, NoLock);
	}
	if (n > 0)
	{
		mtm_slots_describe_truncate(partitioned, stmt->behavior == DROP_CASCADE);
		mtm_encode_truncate(&change, rels, n, stmt->restart_seqs);
		mtm_writeset_note_more_than_rows();
		mtm_writeset_append(&change);
	}
	pfree(change.data);
	pfree(rels);
}

void
mtm_ddl_before_new_file(Relation rel)
{
	if (mtm_ddl_scope != NULL && mtm_ddl_scope->truncate != NULL)
		mtm_truncate_finish(mtm_ddl_scope);
}
