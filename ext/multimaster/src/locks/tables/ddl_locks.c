/*-------------------------------------------------------------------------
 *
 * ddl_locks.c
 *		Takes the table locks of DDL and TRUNCATE on all nodes, before the statement runs.
 *
 * PostgreSQL has no hook for locks, so they are derived from the statement.  One that is missed here is
 * taken on the other nodes at COMMIT, and a conflict over it ends with a serialization failure.
 * A user gets only the locks that the statement would give that user.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/heap.h"
#include "catalog/namespace.h"
#include "catalog/partition.h"
#include "catalog/pg_attrdef.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_policy.h"
#include "catalog/pg_rewrite.h"
#include "catalog/pg_trigger.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/rel.h"

#include "base/compat/ownership.h"
#include "table_lock_private.h"

/* Certification cannot tell row locks from writes, so DDL that blocks writes has to block both */
#define BLOCKS_WRITES	ExclusiveLock

static bool
is_index(Oid relid)
{
	return get_rel_relkind(relid) == RELKIND_INDEX || get_rel_relkind(relid) == RELKIND_PARTITIONED_INDEX;
}

/* An index stands for its table */
static void
lock_tree(Oid relid, LOCKMODE mode, bool children)
{
	ListCell   *lc;

	check_stack_depth();
	if (is_index(relid))
		relid = IndexGetRelation(relid, true);
	mtm_table_lock(relid, mode, false);
	foreach(lc, children ? mtm_table_children(relid) : NIL)
		lock_tree(lfirst_oid(lc), mode, true);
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

static Oid
lock_name(const RangeVar *name, AclMode privilege, LOCKMODE mode, bool children)
{
	Oid			locked = InvalidOid;
	Oid			relid;

	/* after a wait, the name may be that of another table */
	while ((relid = look_up(name, privilege)) != locked)
	{
		lock_tree(relid, mode, children && name->inh);
		locked = relid;
	}
	return locked;
}

static Oid
lock_owned(const RangeVar *name, LOCKMODE mode, bool children)
{
	return lock_name(name, ACL_NO_RIGHTS, mode, children);
}

static void
lock_default_partition(Oid parent)
{
	lock_tree(get_default_partition_oid(parent), AccessExclusiveLock, true);
}

/* node is a constraint, a column definition or anything else */
static void
lock_referenced(Node *node)
{
	ListCell   *lc;

	if (node != NULL && IsA(node, Constraint) && ((Constraint *) node)->contype == CONSTR_FOREIGN)
		(void) lock_name(((Constraint *) node)->pktable, ACL_REFERENCES, BLOCKS_WRITES, true);
	foreach(lc, node != NULL && IsA(node, ColumnDef) ? ((ColumnDef *) node)->constraints : NIL)
		lock_referenced(lfirst(lc));
}

/* ---- dropping ---- */

/* Copies of the pg_depend rows in which the object is the referenced one, or the dependent one */
static List *
dependencies(const ObjectAddress *object, bool referenced)
{
	Relation	catalog = table_open(DependRelationId, AccessShareLock);
	List	   *rows = NIL;
	ScanKeyData key[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key[0], referenced ? Anum_pg_depend_refclassid : Anum_pg_depend_classid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(object->classId));
	ScanKeyInit(&key[1], referenced ? Anum_pg_depend_refobjid : Anum_pg_depend_objid, BTEqualStrategyNumber, F_OIDEQ,
				ObjectIdGetDatum(object->objectId));
	scan = systable_beginscan(catalog, referenced ? DependReferenceIndexId : DependDependerIndexId, true, NULL, 2, key);
	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		HeapTuple	copy = heap_copytuple(tuple);

		rows = lappend(rows, GETSTRUCT(copy));
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
	return rows;
}

static bool
is_part_of_table(Oid class)
{
	return class == ConstraintRelationId || class == TriggerRelationId || class == RewriteRelationId ||
		class == PolicyRelationId || class == AttrDefaultRelationId;
}

static void
lock_dropped(ObjectAddress object, bool cascade, ObjectAddresses *seen)
{
	ListCell   *lc;

	check_stack_depth();
	if (object.objectId < FirstNormalObjectId || object_address_present(&object, seen))
		return;
	add_exact_object_address(&object, seen);
	if (object.classId == RelationRelationId)
	{
		if (object.objectSubId == 0 && !is_index(object.objectId) && get_rel_relispartition(object.objectId))
		{
			Oid			parent = get_partition_parent(object.objectId, true);

			lock_tree(parent, AccessExclusiveLock, false);
			lock_default_partition(parent);
		}
		lock_tree(object.objectId, AccessExclusiveLock, false);
	}
	foreach(lc, is_part_of_table(object.classId) ? dependencies(&object, false) : NIL)
	{
		Form_pg_depend row = lfirst(lc);

		if (row->refclassid != RelationRelationId)
			continue;
		/* a view goes with its rule, and a foreign key has triggers on both tables */
		if (row->deptype == DEPENDENCY_INTERNAL)
			lock_dropped((ObjectAddress) {RelationRelationId, row->refobjid, row->refobjsubid}, cascade, seen);
		else if (row->deptype == DEPENDENCY_AUTO || object.classId == ConstraintRelationId)
			lock_tree(row->refobjid, AccessExclusiveLock, false);
	}
	foreach(lc, dependencies(&object, true))
	{
		Form_pg_depend row = lfirst(lc);

		if ((cascade || row->deptype != DEPENDENCY_NORMAL) && (object.objectSubId == 0 || object.objectSubId == row->refobjsubid))
			lock_dropped((ObjectAddress) {row->classid, row->objid, row->objsubid}, cascade, seen);
	}
}

/* An object that is no relation and belongs to none */
static ObjectAddress
look_up_object(ObjectType type, Node *name)
{
	Relation	none = NULL;	/* not set if the object is missing */
	ObjectAddress object = get_object_address(type, name, &none, AccessExclusiveLock, true);
	Oid			schema = OidIsValid(object.objectId) ? get_object_namespace(&object) : InvalidOid;

	Assert(none == NULL);
	if (OidIsValid(object.objectId) && !(OidIsValid(schema) && mtm_owns_schema(schema, GetUserId())))
		check_object_ownership(GetUserId(), type, object, name, NULL);
	return object;
}

static void
lock_for_drop(const DropStmt *stmt)
{
	const bool	cascade = stmt->behavior == DROP_CASCADE;
	ObjectAddresses *seen = new_object_addresses();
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
				lock_dropped((ObjectAddress) {RelationRelationId, look_up(makeRangeVarFromNameList(lfirst(lc)), ACL_NO_RIGHTS), 0},
							 cascade, seen);
				break;
			case OBJECT_POLICY:
			case OBJECT_RULE:
			case OBJECT_TRIGGER:
				(void) lock_owned(makeRangeVarFromNameList(list_delete_last(list_copy(lfirst(lc)))), AccessExclusiveLock,
								  stmt->removeType == OBJECT_TRIGGER);
				break;
			default:
				if (cascade)
					lock_dropped(look_up_object(stmt->removeType, lfirst(lc)), cascade, seen);
				break;
		}
	}
}

/* ---- other statements ---- */

static void
lock_for_subcommand(Oid relid, const AlterTableCmd *cmd)
{
	const bool	cascade = cmd->behavior == DROP_CASCADE;

	switch (cmd->subtype)
	{
		case AT_DropConstraint:
			lock_dropped((ObjectAddress) {ConstraintRelationId, get_relation_constraint_oid(relid, cmd->name, true), 0},
						 cascade, new_object_addresses());
			break;
		case AT_DropColumn:
		case AT_AlterColumnType:	/* drops and recreates foreign keys */
			if (get_attnum(relid, cmd->name) > 0)
				lock_dropped((ObjectAddress) {RelationRelationId, relid, get_attnum(relid, cmd->name)},
							 cascade || cmd->subtype == AT_AlterColumnType, new_object_addresses());
			break;
		case AT_AttachPartition:
		case AT_DetachPartition:
			lock_default_partition(relid);
			(void) lock_owned(((PartitionCmd *) cmd->def)->name, AccessExclusiveLock, true);
			break;
		default:
			lock_referenced(cmd->def);
			break;
	}
}

static void
lock_for_alter(const AlterTableStmt *stmt)
{
	const AlterTableType first = linitial_node(AlterTableCmd, stmt->cmds)->subtype;
	/* DETACH PARTITION CONCURRENTLY runs as the plain form */
	LOCKMODE	mode = first == AT_DetachPartition ? AccessExclusiveLock : AlterTableGetLockLevel(stmt->cmds);
	Oid			relid = lock_owned(stmt->relation, mode >= ShareLock ? Max(mode, BLOCKS_WRITES) : mode,
								   first != AT_AttachPartition && first != AT_DetachPartition);
	ListCell   *lc;

	foreach(lc, OidIsValid(relid) ? stmt->cmds : NIL)
		lock_for_subcommand(relid, lfirst_node(AlterTableCmd, lc));
}

static void
lock_for_create(const CreateStmt *stmt)
{
	ListCell   *lc;

	if (stmt->partbound != NULL)
		lock_default_partition(lock_owned(linitial_node(RangeVar, stmt->inhRelations), AccessExclusiveLock, false));
	foreach(lc, stmt->tableElts)
		lock_referenced(lfirst(lc));
}

static void
lock_for_truncate(const TruncateStmt *stmt)
{
	List	   *relids = NIL;
	List	   *referencing;
	ListCell   *lc;

	foreach(lc, stmt->relations)
	{
		if (mtm_table_is_shared(look_up(lfirst(lc), ACL_TRUNCATE)))
			relids = lappend_oid(relids, lock_name(lfirst(lc), ACL_TRUNCATE, AccessExclusiveLock, true));
	}
	while (stmt->behavior == DROP_CASCADE && (referencing = heap_truncate_find_FKs(relids)) != NIL)
	{
		foreach(lc, referencing)
			lock_tree(lfirst_oid(lc), AccessExclusiveLock, false);
		relids = list_concat(relids, referencing);
	}
}

static void
lock_for_rename(const RenameStmt *stmt)
{
	if (!is_index(look_up(stmt->relation, ACL_NO_RIGHTS)))
		(void) lock_owned(stmt->relation, AccessExclusiveLock, stmt->subname != NULL);
}

void
mtm_table_lock_for_ddl(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_AlterObjectSchemaStmt:
			(void) lock_owned(((AlterObjectSchemaStmt *) stmt)->relation, AccessExclusiveLock, false);
			break;
		case T_AlterPolicyStmt:
			(void) lock_owned(((AlterPolicyStmt *) stmt)->table, AccessExclusiveLock, false);
			break;
		case T_AlterSeqStmt:
			(void) lock_owned(((AlterSeqStmt *) stmt)->sequence, ShareRowExclusiveLock, false);
			break;
		case T_AlterTableStmt:
			lock_for_alter((AlterTableStmt *) stmt);
			break;
		case T_ClusterStmt:
			(void) lock_owned(((ClusterStmt *) stmt)->relation, AccessExclusiveLock, false);
			break;
		case T_CreatePolicyStmt:
			(void) lock_owned(((CreatePolicyStmt *) stmt)->table, AccessExclusiveLock, false);
			break;
		case T_CreateStmt:
			lock_for_create((CreateStmt *) stmt);
			break;
		case T_CreateTrigStmt:
			(void) lock_name(((CreateTrigStmt *) stmt)->relation, ACL_TRIGGER, BLOCKS_WRITES, true);
			break;
		case T_DropStmt:
			lock_for_drop((DropStmt *) stmt);
			break;
		case T_IndexStmt:
			(void) lock_owned(((IndexStmt *) stmt)->relation, BLOCKS_WRITES, true);
			break;
		case T_RefreshMatViewStmt:
			(void) lock_owned(((RefreshMatViewStmt *) stmt)->relation,
							  ((RefreshMatViewStmt *) stmt)->concurrent ? ExclusiveLock : AccessExclusiveLock, false);
			break;
		case T_RenameStmt:
			lock_for_rename((RenameStmt *) stmt);
			break;
		case T_RuleStmt:
			(void) lock_owned(((RuleStmt *) stmt)->relation, AccessExclusiveLock, false);
			break;
		case T_TruncateStmt:
			lock_for_truncate((TruncateStmt *) stmt);
			break;
		case T_ViewStmt:
			if (((ViewStmt *) stmt)->replace)
				(void) lock_owned(((ViewStmt *) stmt)->view, AccessExclusiveLock, false);
			break;
		default:
			break;
	}
}
