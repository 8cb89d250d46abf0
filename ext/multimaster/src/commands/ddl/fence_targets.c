/*-------------------------------------------------------------------------
 *
 * fence_targets.c
 *		Tables that a statement is going to keep writers out of.
 *
 * Looked up by name without a lock, before the statement locks anything: a guess,
 * which costs at most a needless fence or one that is missed (fence.c, F1).  What
 * the statement names it fences, with inheritance children; what it reaches by
 * dependencies (CASCADE) it does not.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "commands/extension.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "core/wire/wire.h"
#include "base/compat/ownership.h"
#include "ddl_private.h"

/* More tables than a message has room for need not be looked up */
#define MAX_TARGETS		WIRE_MAX_FENCE_KEYS

/* F4 in fence.c; one of these is what a lock against writers takes */
static bool
may_lock(Oid relid)
{
	Oid			user = GetUserId();

	return mtm_owns_relation(relid, user) ||
		pg_class_aclcheck(relid, user, ACL_TRUNCATE | ACL_REFERENCES | ACL_TRIGGER) == ACLCHECK_OK;
}

/* Then it is locked already, or nobody else sees it */
static bool
changed_in_this_transaction(Oid relid)
{
	HeapTuple	tuple = SearchSysCache1(RELOID, ObjectIdGetDatum(relid));
	bool		changed;

	if (!HeapTupleIsValid(tuple))
		return true;
	changed = TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(tuple->t_data));
	ReleaseSysCache(tuple);
	return changed;
}

static void
add_table(List **targets, Oid relid)
{
	uint64		key;
	uint64	   *copy;

	if (!OidIsValid(relid) || list_length(*targets) >= MAX_TARGETS ||
		!mtm_touched_relation_key(relid, &key) || changed_in_this_transaction(relid) ||
		!may_lock(relid))
		return;
	copy = palloc(sizeof(*copy));
	*copy = key;
	*targets = lappend(*targets, copy);
}

static void
add_tree(List **targets, Oid relid, bool children)
{
	add_table(targets, relid);
	if (children && OidIsValid(relid) && relid >= FirstNormalObjectId && has_subclass(relid))
	{
		List	   *tree = find_all_inheritors(relid, NoLock, NULL);
		ListCell   *lc;

		foreach(lc, tree)
		{
			if (lfirst_oid(lc) != relid)
				add_table(targets, lfirst_oid(lc));
		}
	}
}

static void
add_range_var(List **targets, const RangeVar *rv)
{
	if (rv != NULL)
		add_tree(targets, RangeVarGetRelid(rv, NoLock, true), rv->inh);
}

static void
add_name(List **targets, List *name, bool is_index)
{
	Oid			relid;

	if (name == NIL || list_length(name) > 3)
		return;
	relid = RangeVarGetRelid(makeRangeVarFromNameList(name), NoLock, true);
	if (is_index && OidIsValid(relid))
		relid = IndexGetRelation(relid, true);
	add_tree(targets, relid, true);
}

/* The other side of a foreign key */
static void
add_foreign_key(List **targets, Node *node)
{
	ListCell   *lc;

	if (node == NULL)
		return;
	if (IsA(node, Constraint) && ((Constraint *) node)->contype == CONSTR_FOREIGN)
		add_range_var(targets, ((Constraint *) node)->pktable);
	else if (IsA(node, ColumnDef))
	{
		foreach(lc, ((ColumnDef *) node)->constraints)
			add_foreign_key(targets, lfirst(lc));
	}
}

static void
add_alter_table(List **targets, AlterTableStmt *stmt)
{
	ListCell   *lc;

	if ((stmt->objtype != OBJECT_TABLE && stmt->objtype != OBJECT_INDEX) ||
		AlterTableGetLockLevel(stmt->cmds) < ShareLock)
		return;
	if (stmt->objtype == OBJECT_INDEX)
	{
		Oid			indexid = RangeVarGetRelid(stmt->relation, NoLock, true);

		if (OidIsValid(indexid))
			add_table(targets, IndexGetRelation(indexid, true));
		return;
	}
	add_range_var(targets, stmt->relation);
	foreach(lc, stmt->cmds)
	{
		AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		add_foreign_key(targets, cmd->def);
		if (cmd->def != NULL && IsA(cmd->def, PartitionCmd))
			add_range_var(targets, ((PartitionCmd *) cmd->def)->name);
	}
}

static void
add_drop(List **targets, const DropStmt *stmt)
{
	ListCell   *lc;

	foreach(lc, stmt->objects)
	{
		List	   *name = IsA(lfirst(lc), List) ? (List *) lfirst(lc) : NIL;

		switch (stmt->removeType)
		{
			case OBJECT_TABLE:
				add_name(targets, name, false);
				break;
			case OBJECT_INDEX:
				add_name(targets, name, true);
				break;
			case OBJECT_TRIGGER:
			case OBJECT_RULE:
			case OBJECT_POLICY:
				/* table, then the part */
				add_name(targets, list_truncate(list_copy(name), list_length(name) - 1), false);
				break;
			default:
				break;
		}
	}
}

static void
add_create(List **targets, const CreateStmt *stmt)
{
	ListCell   *lc;

	if (stmt->partbound != NULL)
	{
		foreach(lc, stmt->inhRelations)
			add_table(targets, RangeVarGetRelid(lfirst_node(RangeVar, lc), NoLock, true));
	}
	foreach(lc, stmt->tableElts)
		add_foreign_key(targets, lfirst(lc));
}

/* Where it would be made: one of that name further on in the search_path does not count */
static bool
is_there(const RangeVar *name)
{
	return OidIsValid(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)));
}

/*
 * Applications make their tables IF NOT EXISTS whenever they start: no reason to wait
 * for anybody.
 */
bool
mtm_fence_is_needless(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateStmt:
			return ((CreateStmt *) stmt)->if_not_exists && is_there(((CreateStmt *) stmt)->relation);
		case T_CreateSeqStmt:
			return ((CreateSeqStmt *) stmt)->if_not_exists && is_there(((CreateSeqStmt *) stmt)->sequence);
		case T_IndexStmt:
			return ((IndexStmt *) stmt)->if_not_exists && ((IndexStmt *) stmt)->idxname != NULL &&
				OidIsValid(get_relname_relid(((IndexStmt *) stmt)->idxname,
											 get_rel_namespace(RangeVarGetRelid(((IndexStmt *) stmt)->relation,
																				NoLock, true))));
		case T_CreateSchemaStmt:
			return ((CreateSchemaStmt *) stmt)->if_not_exists &&
				((CreateSchemaStmt *) stmt)->schemaname != NULL &&
				OidIsValid(get_namespace_oid(((CreateSchemaStmt *) stmt)->schemaname, true));
		case T_CreateExtensionStmt:
			return ((CreateExtensionStmt *) stmt)->if_not_exists &&
				OidIsValid(get_extension_oid(((CreateExtensionStmt *) stmt)->extname, true));
		default:
			return false;
	}
}

List *
mtm_fence_targets(Node *stmt)
{
	List	   *targets = NIL;
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_AlterTableStmt:
			add_alter_table(&targets, (AlterTableStmt *) stmt);
			break;
		case T_IndexStmt:
			add_range_var(&targets, ((IndexStmt *) stmt)->relation);
			break;
		case T_RenameStmt:
			if (((RenameStmt *) stmt)->renameType != OBJECT_INDEX)
				add_range_var(&targets, ((RenameStmt *) stmt)->relation);
			break;
		case T_AlterObjectSchemaStmt:
			if (((AlterObjectSchemaStmt *) stmt)->objectType == OBJECT_TABLE)
				add_range_var(&targets, ((AlterObjectSchemaStmt *) stmt)->relation);
			break;
		case T_DropStmt:
			add_drop(&targets, (DropStmt *) stmt);
			break;
		case T_TruncateStmt:
			foreach(lc, ((TruncateStmt *) stmt)->relations)
				add_range_var(&targets, lfirst_node(RangeVar, lc));
			break;
		case T_CreateStmt:
			add_create(&targets, (CreateStmt *) stmt);
			break;
		case T_CreateTrigStmt:
			add_range_var(&targets, ((CreateTrigStmt *) stmt)->relation);
			break;
		case T_RuleStmt:
			add_range_var(&targets, ((RuleStmt *) stmt)->relation);
			break;
		case T_CreatePolicyStmt:
			add_range_var(&targets, ((CreatePolicyStmt *) stmt)->table);
			break;
		case T_AlterPolicyStmt:
			add_range_var(&targets, ((AlterPolicyStmt *) stmt)->table);
			break;
		default:
			break;
	}
	return targets;
}
