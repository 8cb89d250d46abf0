/*-------------------------------------------------------------------------
 *
 * ddl_locks.c
 *		The table locks that a statement is certain to take.
 *
 * These are the relations that it names, and those referenced by the foreign keys that it drops, in PostgreSQL's modes
 * and order.  Two sessions that took such a lock on their own nodes first would deadlock.  Whatever else the statement
 * locks is left to observe.c.
 * A user gets only the locks that the statement would give that user.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/table.h"
#include "catalog/index.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_constraint.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"

#include "base/compat/ownership.h"
#include "table_lock_private.h"

/* Looking a table up in pg_index would leave a negative cache entry that outlives the table */
Oid
mtm_table_of_index(Oid relid)
{
	char		kind = get_rel_relkind(relid);

	return kind == RELKIND_INDEX || kind == RELKIND_PARTITIONED_INDEX ? IndexGetRelation(relid, true) : InvalidOid;
}

/* InvalidOid unless the user owns the relation or has the privilege */
static Oid
look_up(const RangeVar *name, AclMode privilege)
{
	Oid			relid = name != NULL ? RangeVarGetRelid(name, NoLock, true) : InvalidOid;

	if (relid >= FirstNormalObjectId &&
		(mtm_owns_relation(relid, GetUserId()) ||
		 (privilege != ACL_NO_RIGHTS && pg_class_aclcheck(relid, GetUserId(), privilege) == ACLCHECK_OK)))
		return relid;
	return InvalidOid;
}

static List *
add(List *locks, Oid relid, LOCKMODE mode, bool children)
{
	MtmDdlLock *lock;

	if (!OidIsValid(relid))
		return locks;
	lock = palloc(sizeof(*lock));
	*lock = (MtmDdlLock) {relid, mode, children};
	return lappend(locks, lock);
}

static List *
add_name(List *locks, const RangeVar *name, AclMode privilege, LOCKMODE mode)
{
	return add(locks, look_up(name, privilege), mode, name != NULL && name->inh);
}

static List *
owned(const RangeVar *name, LOCKMODE mode)
{
	return add_name(NIL, name, ACL_NO_RIGHTS, mode);
}

/* node is a constraint, a column definition or anything else */
static List *
add_referenced(List *locks, Node *node)
{
	ListCell   *lc;

	if (node != NULL && IsA(node, Constraint) && ((Constraint *) node)->contype == CONSTR_FOREIGN)
		return add_name(locks, ((Constraint *) node)->pktable, ACL_REFERENCES, ShareRowExclusiveLock);
	foreach(lc, node != NULL && IsA(node, ColumnDef) ? ((ColumnDef *) node)->constraints : NIL)
		locks = add_referenced(locks, lfirst(lc));
	return locks;
}

/* The table of an index and the parent of a partition are locked first */
static List *
add_dropped(List *locks, Oid relid, LOCKMODE mode)
{
	Oid			table = mtm_table_of_index(relid);

	if (OidIsValid(table))
		return add(locks, table, mode, true);
	if (OidIsValid(relid) && get_rel_relispartition(relid))
		locks = add(locks, get_partition_parent(relid, true), mode, false);
	return add(locks, relid, mode, true);
}

/* For the foreign key of that name, or all if it is NULL.  An inherited one has no triggers on the referenced table. */
static List *
add_formerly_referenced(List *locks, Oid relid, const char *name)
{
	Relation	catalog;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	/* until then, its foreign keys can still change */
	if (!mtm_table_lock_is_held(relid, AccessExclusiveLock))
		return locks;
	catalog = table_open(ConstraintRelationId, AccessShareLock);
	ScanKeyInit(&key, Anum_pg_constraint_conrelid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(relid));
	scan = systable_beginscan(catalog, ConstraintRelidTypidNameIndexId, true, NULL, 1, &key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		const FormData_pg_constraint *form = (Form_pg_constraint) GETSTRUCT(tuple);

		/* one that is NOT ENFORCED has no triggers either, and is never valid */
		if (form->contype == CONSTRAINT_FOREIGN && !OidIsValid(form->conparentid) &&
			(name != NULL ? strcmp(NameStr(form->conname), name) == 0 : form->convalidated))
			locks = add(locks, form->confrelid, AccessExclusiveLock, true);
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return locks;
}

static List *
locks_of_drop(const DropStmt *stmt)
{
	List	   *locks = NIL;
	ListCell   *lc;

	foreach(lc, stmt->objects)
	{
		switch (stmt->removeType)
		{
			case OBJECT_TABLE:
			case OBJECT_FOREIGN_TABLE:
			case OBJECT_INDEX:
			case OBJECT_MATVIEW:
			case OBJECT_SEQUENCE:
			case OBJECT_VIEW:
				locks = add_dropped(locks, look_up(makeRangeVarFromNameList(lfirst(lc)), ACL_NO_RIGHTS),
									stmt->concurrent ? ShareUpdateExclusiveLock : AccessExclusiveLock);
				break;
			default:
				/* DROP TRIGGER IF EXISTS and the like lock their table only if they find the object */
				break;
		}
	}
	foreach(lc, stmt->removeType == OBJECT_TABLE ? stmt->objects : NIL)
		locks = add_formerly_referenced(locks, look_up(makeRangeVarFromNameList(lfirst(lc)), ACL_NO_RIGHTS), NULL);
	return locks;
}

static List *
locks_of_alter(const AlterTableStmt *stmt)
{
	List	   *locks = owned(stmt->relation, AlterTableGetLockLevel(stmt->cmds));
	ListCell   *lc;

	foreach(lc, locks != NIL ? stmt->cmds : NIL)
	{
		const AlterTableCmd *cmd = lfirst_node(AlterTableCmd, lc);

		/* ADD COLUMN IF NOT EXISTS may do nothing */
		if (!cmd->missing_ok)
			locks = add_referenced(locks, cmd->def);
		if (cmd->subtype == AT_DropConstraint)
			locks = add_formerly_referenced(locks, ((MtmDdlLock *) linitial(locks))->relid, cmd->name);
	}
	return locks;
}

static List *
locks_of_create(const CreateStmt *stmt)
{
	List	   *locks = NIL;
	ListCell   *lc;

	if (stmt->partbound != NULL)
		locks = add(NIL, look_up(linitial(stmt->inhRelations), ACL_NO_RIGHTS), AccessExclusiveLock, false);
	/* a foreign key to the new table itself may find an older one further down the search_path */
	if (OidIsValid(RangeVarGetRelid(stmt->relation, NoLock, true)))
		return locks;
	foreach(lc, stmt->tableElts)
		locks = add_referenced(locks, lfirst(lc));
	/* the privilege on the schema is checked before any of these locks */
	if (locks != NIL)
		(void) RangeVarGetAndCheckCreationNamespace(copyObject(stmt->relation), NoLock, NULL);
	return locks;
}

static List *
locks_of_all(const List *names, LOCKMODE mode)
{
	List	   *locks = NIL;
	ListCell   *lc;

	foreach(lc, names)
		locks = add_name(locks, lfirst(lc), ACL_TRUNCATE, mode);
	return locks;
}

static List *
locks_of_view(const ViewStmt *stmt)
{
	Oid			relid = stmt->replace ? look_up(stmt->view, ACL_NO_RIGHTS) : InvalidOid;

	/* a view of that name in another schema of the search_path is not replaced */
	if (!OidIsValid(relid) || stmt->view->relpersistence == RELPERSISTENCE_TEMP ||
		get_rel_namespace(relid) != RangeVarGetCreationNamespace(stmt->view))
		return NIL;
	return add(NIL, relid, AccessExclusiveLock, false);
}

List *
mtm_ddl_locks(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterObjectSchemaStmt:
			return owned(((AlterObjectSchemaStmt *) stmt)->relation, AccessExclusiveLock);
		case T_AlterPolicyStmt:
			return owned(((AlterPolicyStmt *) stmt)->table, AccessExclusiveLock);
		case T_AlterSeqStmt:
			return owned(((AlterSeqStmt *) stmt)->sequence, ShareRowExclusiveLock);
		case T_AlterTableStmt:
			return locks_of_alter((AlterTableStmt *) stmt);
		case T_ClusterStmt:
			return owned(((ClusterStmt *) stmt)->relation, AccessExclusiveLock);
		case T_CreatePolicyStmt:
			return owned(((CreatePolicyStmt *) stmt)->table, AccessExclusiveLock);
		case T_CreateStmt:
			return locks_of_create((CreateStmt *) stmt);
		case T_CreateTrigStmt:
			return add_name(NIL, ((CreateTrigStmt *) stmt)->relation, ACL_TRIGGER, ShareRowExclusiveLock);
		case T_DropStmt:
			return locks_of_drop((DropStmt *) stmt);
		case T_IndexStmt:
			return owned(((IndexStmt *) stmt)->relation, ((IndexStmt *) stmt)->concurrent ? ShareUpdateExclusiveLock : ShareLock);
		case T_LockStmt:
			return locks_of_all(((LockStmt *) stmt)->relations, ((LockStmt *) stmt)->mode);
		case T_RefreshMatViewStmt:
			return owned(((RefreshMatViewStmt *) stmt)->relation,
						 ((RefreshMatViewStmt *) stmt)->concurrent ? ExclusiveLock : AccessExclusiveLock);
		case T_RenameStmt:
			return owned(((RenameStmt *) stmt)->relation,
						 ((RenameStmt *) stmt)->renameType == OBJECT_INDEX ? ShareUpdateExclusiveLock : AccessExclusiveLock);
		case T_RuleStmt:
			return owned(((RuleStmt *) stmt)->relation, AccessExclusiveLock);
		case T_TruncateStmt:
			return locks_of_all(((TruncateStmt *) stmt)->relations, AccessExclusiveLock);
		case T_ViewStmt:
			return locks_of_view((ViewStmt *) stmt);
		default:
			return NIL;
	}
}

void
mtm_table_lock_for_ddl(Node *stmt)
{
	bool		waited;

	/* after a wait, a name may be that of another table */
	do
	{
		ListCell   *lc;

		waited = false;
		foreach(lc, mtm_ddl_locks(stmt))
		{
			const MtmDdlLock *lock = lfirst(lc);

			if (!IsA(stmt, TruncateStmt) || mtm_table_is_shared(lock->relid))
				waited |= mtm_table_lock_as_ddl(lock->relid, lock->mode);
		}
	} while (waited);
}
