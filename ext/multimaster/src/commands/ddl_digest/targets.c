/*-------------------------------------------------------------------------
 *
 * targets.c
 *		The objects of statements that do not call the object access hook, and whether a GRANT can change them.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "access/sysattr.h"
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
#include "utils/acl.h"
#include "utils/evtcache.h"
#include "utils/fmgroids.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "result_private.h"

/* id is InvalidOid for objects that could not be looked up */
typedef void (*Visitor) (Oid class_id, Oid id);
static bool may_grant;			/* the result of check_grant_options() */

static void
note(Oid class_id, Oid id)
{
	if (OidIsValid(id) && OidIsValid(mtm_described_class(class_id)))
		(void) mtm_touched_object(class_id, id);
}

static void
visit_named(Visitor visit, ObjectType type, Node *name)
{
	Relation	rel = NULL;
	ObjectAddress address;

	mtm_lock_scope_begin();
	address = get_object_address(type, name, &rel, AccessShareLock, true);
	if (rel != NULL)
		relation_close(rel, NoLock);
	mtm_lock_scope_end();
	visit(address.classId, address.objectId);
}

static void
visit_all_in_schema(Visitor visit, Oid class_id, Oid schema)
{
	ListCell   *lc;

	/* pg_depend does not lead to the objects of "pg_temp" or of a pinned schema */
	if (!OidIsValid(schema) || schema == PG_CATALOG_NAMESPACE)
		visit(class_id, InvalidOid);
	foreach(lc, mtm_dependencies(NamespaceRelationId, schema, true, NULL))
	{
		Form_pg_depend dep = lfirst(lc);

		if (dep->classid == class_id)
			visit(class_id, dep->objid);
	}
}

static void
visit_granted(Visitor visit, const GrantStmt *stmt)
{
	bool		relations = stmt->objtype == OBJECT_TABLE || stmt->objtype == OBJECT_SEQUENCE;
	ListCell   *lc;

	foreach(lc, stmt->objects)
	{
		if (stmt->targtype == ACL_TARGET_ALL_IN_SCHEMA)
			visit_all_in_schema(visit, relations ? RelationRelationId : ProcedureRelationId,
								get_namespace_oid(strVal(lfirst(lc)), true));
		else if (relations)
			visit(RelationRelationId, RangeVarGetRelid(lfirst(lc), NoLock, true));
		else if (stmt->objtype == OBJECT_TYPE || stmt->objtype == OBJECT_DOMAIN)
			visit_named(visit, OBJECT_TYPE, (Node *) makeTypeNameFromNameList(lfirst(lc)));
		else
			visit_named(visit, stmt->objtype, lfirst(lc));
	}
}

/* An object that we cannot judge counts as one with a grant option */
static void
check_grant_options(Oid class_id, Oid id)
{
	const int	cache = is_objectclass_supported(class_id) ? get_object_catcache_oid(class_id) : -1;
	HeapTuple	tuple = cache >= 0 && !may_grant ? SearchSysCacheCopy1(cache, ObjectIdGetDatum(id)) : NULL;
	bool		isnull = true;
	const Oid	owner = tuple ? DatumGetObjectId(SysCacheGetAttr(cache, tuple, get_object_attnum_owner(class_id), &isnull)) : InvalidOid;
	const Datum acl = tuple ? SysCacheGetAttr(cache, tuple, get_object_attnum_acl(class_id), &isnull) : 0;

	may_grant = tuple == NULL || has_privs_of_role(GetUserId(), owner) ||
		(!isnull && aclmask(DatumGetAclP(acl), GetUserId(), owner, ACLITEM_ALL_GOPTION_BITS, ACLMASK_ANY) != 0) ||
		(class_id == RelationRelationId && pg_attribute_aclcheck_all(id, GetUserId(), ACLITEM_ALL_GOPTION_BITS, ACLMASK_ANY) == ACLCHECK_OK);
	for (AttrNumber column = -1; !may_grant && class_id == RelationRelationId && column > FirstLowInvalidHeapAttributeNumber; column--)
		may_grant = pg_attribute_aclcheck_ext(id, column, GetUserId(), ACLITEM_ALL_GOPTION_BITS, &isnull) == ACLCHECK_OK;
}

bool
mtm_grant_is_void(const Node *stmt)
{
	may_grant = !IsA(stmt, GrantStmt) || superuser() || !mtm_db_is_replicated() ||
		EventCacheLookup(EVT_DDLCommandStart) != NIL || EventCacheLookup(EVT_DDLCommandEnd) != NIL;
	if (!may_grant)
		visit_granted(check_grant_options, (const GrantStmt *) stmt);
	return !may_grant;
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
			visit_named(note, ((AlterExtensionContentsStmt *) stmt)->objtype, ((AlterExtensionContentsStmt *) stmt)->object);
			break;
		case T_AlterTableStmt:
			/* row security and replica identity */
			note(RelationRelationId, RangeVarGetRelid(((AlterTableStmt *) stmt)->relation, NoLock, true));
			break;
		case T_CommentStmt:
			visit_named(note, ((CommentStmt *) stmt)->objtype, ((CommentStmt *) stmt)->object);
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
			visit_granted(note, (GrantStmt *) stmt);
			break;
		case T_SecLabelStmt:
			visit_named(note, ((SecLabelStmt *) stmt)->objtype, ((SecLabelStmt *) stmt)->object);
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
