/*-------------------------------------------------------------------------
 *
 * ownership.h
 *		Ownership checks, which PostgreSQL 16 made one function, and who may
 *		maintain a table: since PostgreSQL 17 that is a privilege.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_OWNERSHIP_H
#define MTM_COMPAT_OWNERSHIP_H

#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_database.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "catalog/index.h"
#include "utils/acl.h"
#include "utils/lsyscache.h"

#if PG_VERSION_NUM >= 160000
#define mtm_may_use_tablespace(oid, role) \
	(object_aclcheck(TableSpaceRelationId, (oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_may_create_in_database(oid, role) \
	(object_aclcheck(DatabaseRelationId, (oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_may_use_schema(oid, role) \
	(object_aclcheck(NamespaceRelationId, (oid), (role), ACL_USAGE) == ACLCHECK_OK)
#define mtm_may_create_in_schema(oid, role) (object_aclcheck(NamespaceRelationId, (oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_owns_database(oid, role) object_ownercheck(DatabaseRelationId, (oid), (role))
#define mtm_owns_schema(oid, role)	object_ownercheck(NamespaceRelationId, (oid), (role))
#define mtm_owns_relation(oid, role) object_ownercheck(RelationRelationId, (oid), (role))
#define mtm_owns_type(oid, role)	object_ownercheck(TypeRelationId, (oid), (role))
#else
#define mtm_may_use_tablespace(oid, role) \
	(pg_tablespace_aclcheck((oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_may_create_in_database(oid, role) \
	(pg_database_aclcheck((oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_may_use_schema(oid, role) \
	(pg_namespace_aclcheck((oid), (role), ACL_USAGE) == ACLCHECK_OK)
#define mtm_may_create_in_schema(oid, role) (pg_namespace_aclcheck((oid), (role), ACL_CREATE) == ACLCHECK_OK)
#define mtm_owns_database(oid, role) pg_database_ownercheck((oid), (role))
#define mtm_owns_schema(oid, role)	pg_namespace_ownercheck((oid), (role))
#define mtm_owns_relation(oid, role) pg_class_ownercheck((oid), (role))
#define mtm_owns_type(oid, role)	pg_type_ownercheck((oid), (role))
#endif

/* Each of these privileges allows LOCK TABLE in any mode */
#if PG_VERSION_NUM >= 170000
#define MTM_ACL_LOCK	(ACL_UPDATE | ACL_DELETE | ACL_TRUNCATE | ACL_MAINTAIN)
#else
#define MTM_ACL_LOCK	(ACL_UPDATE | ACL_DELETE | ACL_TRUNCATE)
#endif

/* PostgreSQL 17 added pg_maintain, and event triggers on REINDEX together with a fixed search_path */
#if PG_VERSION_NUM >= 170000
#define mtm_may_maintain_all(role)	has_privs_of_role((role), ROLE_PG_MAINTAIN)
#define mtm_restrict_maintenance_path()	RestrictSearchPath()
#else
#define mtm_may_maintain_all(role)	false
#define mtm_restrict_maintenance_path()	((void) 0)
#endif

/* VACUUM, CLUSTER, REINDEX of a table, or of an index */
static inline bool
mtm_may_maintain(Oid relid, Oid role)
{
#if PG_VERSION_NUM >= 170000
	if (get_rel_relkind(relid) == RELKIND_INDEX ||
		get_rel_relkind(relid) == RELKIND_PARTITIONED_INDEX)
		relid = IndexGetRelation(relid, true);
	return OidIsValid(relid) && pg_class_aclcheck(relid, role, ACL_MAINTAIN) == ACLCHECK_OK;
#else
	return mtm_owns_relation(relid, role);
#endif
}

#endif							/* MTM_COMPAT_OWNERSHIP_H */
