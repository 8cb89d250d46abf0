/*-------------------------------------------------------------------------
 *
 * targets.c
 *		The objects of statements that do not call the object access hook.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/objectaddress.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_shdepend.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"

#include "result_private.h"

static void
note(Oid class_id, Oid id)
{
	if (OidIsValid(id) && OidIsValid(mtm_described_class(class_id)))
		(void) mtm_touched_object(class_id, id);
}

static void
note_relation(const RangeVar *name)
{
	note(RelationRelationId, RangeVarGetRelid(name, NoLock, true));
}

static void
note_named(ObjectType type, Node *name)
{
	Relation	rel = NULL;
	ObjectAddress address;

	mtm_lock_scope_begin();
	address = get_object_address(type, name, &rel, AccessShareLock, true);
	if (rel != NULL)
		relation_close(rel, NoLock);
	mtm_lock_scope_end();
	note(address.classId, address.objectId);
}

static void
note_all_in_schema(Oid class_id, Oid schema)
{
	Relation	rel = table_open(DependRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&keys[0], Anum_pg_depend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(NamespaceRelationId));
	ScanKeyInit(&keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
	scan = systable_beginscan(rel, DependReferenceIndexId, true, NULL, 2, keys);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_depend dep = (Form_pg_depend) GETSTRUCT(tuple);

		if (dep->classid == class_id)
			note(class_id, dep->objid);
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

static void
note_granted(const GrantStmt *stmt)
{
	bool		relations = stmt->objtype == OBJECT_TABLE || stmt->objtype == OBJECT_SEQUENCE;
	ListCell   *lc;

	foreach(lc, stmt->objects)
	{
		if (stmt->targtype == ACL_TARGET_ALL_IN_SCHEMA)
			note_all_in_schema(relations ? RelationRelationId : ProcedureRelationId,
							   get_namespace_oid(strVal(lfirst(lc)), true));
		else if (relations)
			note_relation(lfirst(lc));
		else if (stmt->objtype == OBJECT_TYPE || stmt->objtype == OBJECT_DOMAIN)
			note_named(OBJECT_TYPE, (Node *) makeTypeNameFromNameList(lfirst(lc)));
		else
			note_named(stmt->objtype, lfirst(lc));
	}
}

/* DROP OWNED has deleted the dependencies that lead to the role's privileges, so look back */
static void
note_revoked(Oid role)
{
	Relation	rel = table_open(SharedDependRelationId, AccessShareLock);
	ScanKeyData keys[2];
	SysScanDesc scan;
	HeapTuple	tuple;

	PushCopiedSnapshot(GetLatestSnapshot());
	GetActiveSnapshot()->curcid = mtm_collection->since;
	ScanKeyInit(&keys[0], Anum_pg_shdepend_refclassid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(AuthIdRelationId));
	ScanKeyInit(&keys[1], Anum_pg_shdepend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(role));
	scan = systable_beginscan(rel, SharedDependReferenceIndexId, true, GetActiveSnapshot(), 2, keys);
	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Form_pg_shdepend dep = (Form_pg_shdepend) GETSTRUCT(tuple);

		if (dep->dbid == MyDatabaseId && dep->deptype == SHARED_DEPENDENCY_ACL)
			note(dep->classid, dep->objid);
	}
	systable_endscan(scan);
	PopActiveSnapshot();
	table_close(rel, AccessShareLock);
}

static void
note_targets(Node *stmt)
{
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_AlterExtensionContentsStmt:
			note_named(((AlterExtensionContentsStmt *) stmt)->objtype, ((AlterExtensionContentsStmt *) stmt)->object);
			break;
		case T_AlterTableStmt:
			/* row security and replica identity */
			note_relation(((AlterTableStmt *) stmt)->relation);
			break;
		case T_CommentStmt:
			note_named(((CommentStmt *) stmt)->objtype, ((CommentStmt *) stmt)->object);
			break;
		case T_DropOwnedStmt:
			foreach(lc, ((DropOwnedStmt *) stmt)->roles)
				note_revoked(get_rolespec_oid(lfirst(lc), true));
			break;
		case T_GrantRoleStmt:
			foreach(lc, ((GrantRoleStmt *) stmt)->grantee_roles)
				note(AuthIdRelationId, get_rolespec_oid(lfirst(lc), true));
			break;
		case T_GrantStmt:
			note_granted((GrantStmt *) stmt);
			break;
		case T_SecLabelStmt:
			note_named(((SecLabelStmt *) stmt)->objtype, ((SecLabelStmt *) stmt)->object);
			break;
		default:
			break;
	}
}

/* Afterwards, so that errors are the statement's own, and its locks keep the names stable */
void
mtm_result_utility(MtmUtility *call)
{
	mtm_utility_next(call);
	if (mtm_collection != NULL)
		note_targets(call->pstmt->utilityStmt);
}
