/*-------------------------------------------------------------------------
 *
 * catalog_scope.c
 *		Which objects belong to the cluster, and which to one node.
 *
 * Each server has created its built-in objects and the extension's objects for
 * itself, perhaps with another minor release or as another superuser.  Only
 * their privileges are compared.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_class.h"
#include "catalog/pg_database.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_subscription.h"
#include "catalog/pg_tablespace.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_ts_config.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

#include "base/node/node.h"
#include "facts.h"

typedef struct ScopeEntry
{
	Oid			key[2];			/* catalog and object */
	MtmObjectScope scope;
} ScopeEntry;

/* Returns false if the scope was that narrow already */
static bool
narrow(HTAB *scopes, Oid class_id, Oid id, MtmObjectScope scope)
{
	Oid			key[2] = {class_id, id};
	bool		found;
	ScopeEntry *entry = hash_search(scopes, key, HASH_ENTER, &found);

	if (found && entry->scope >= scope)
		return false;
	entry->scope = scope;
	return true;
}

/* Applies the scope to the parts of an object.  What merely uses a local object is local too. */
static void
narrow_dependents(HTAB *scopes, Oid class_id, Oid id, MtmObjectScope scope)
{
	List	   *dependents = mtm_dependencies(class_id, id, true, NULL);
	ListCell   *lc;

	check_stack_depth();
	foreach(lc, dependents)
	{
		Form_pg_depend dep = lfirst(lc);
		bool		is_part = dep->deptype == DEPENDENCY_AUTO || dep->deptype == DEPENDENCY_INTERNAL ||
			dep->deptype == DEPENDENCY_EXTENSION ||
			(class_id == NamespaceRelationId && scope == MTM_SCOPE_PRIVILEGES && dep->classid != ExtensionRelationId);

		if (dep->objsubid == 0 && (is_part || scope == MTM_SCOPE_LOCAL) && narrow(scopes, dep->classid, dep->objid, scope))
			narrow_dependents(scopes, dep->classid, dep->objid, scope);
	}
	list_free_deep(dependents);
}

static void
narrow_tree(HTAB *scopes, Oid class_id, Oid id, MtmObjectScope scope)
{
	if (narrow(scopes, class_id, id, scope))
		narrow_dependents(scopes, class_id, id, scope);
}

static void
visit_schema(HTAB *scopes, HeapTuple tuple)
{
	Form_pg_namespace form = (Form_pg_namespace) GETSTRUCT(tuple);

	if (isAnyTempNamespace(form->oid))
		narrow_tree(scopes, NamespaceRelationId, form->oid, MTM_SCOPE_LOCAL);
}

static void
visit_extension(HTAB *scopes, HeapTuple tuple)
{
	Form_pg_extension form = (Form_pg_extension) GETSTRUCT(tuple);

	if (strcmp(NameStr(form->extname), "referee") == 0)
		narrow_tree(scopes, NamespaceRelationId, form->extnamespace, MTM_SCOPE_LOCAL);
	else if (strcmp(NameStr(form->extname), "multimaster") == 0)
	{
		(void) narrow(scopes, ExtensionRelationId, form->oid, MTM_SCOPE_NO_OWNER);
		narrow_dependents(scopes, ExtensionRelationId, form->oid, MTM_SCOPE_PRIVILEGES);
		narrow_tree(scopes, NamespaceRelationId, get_namespace_oid("mtm", false), MTM_SCOPE_PRIVILEGES);
	}
	else if (mtm_shared->eventual)
	{
		/* nodes join through pg_dump, so extensions belong to the role that restored them */
		narrow_tree(scopes, ExtensionRelationId, form->oid, MTM_SCOPE_NO_OWNER);
		if (strcmp(NameStr(form->extname), "bdr") == 0)
			(void) narrow(scopes, NamespaceRelationId, form->extnamespace, MTM_SCOPE_NO_OWNER);
	}
}

/* REINDEX CONCURRENTLY and DROP INDEX CONCURRENTLY give an index such a name on one node */
static bool
is_transient_name(const char *name)
{
	return strstr(name, "_ccnew") != NULL || strstr(name, "_ccold") != NULL || strstr(name, "mtm_dropped_") == name;
}

static bool
is_local_relation(Form_pg_class form)
{
	return form->relnamespace == PG_TOAST_NAMESPACE || form->relpersistence == RELPERSISTENCE_TEMP ||
		(form->relkind == RELKIND_INDEX && is_transient_name(NameStr(form->relname)) && !get_index_isvalid(form->oid));
}

static void
visit_relation(HTAB *scopes, HeapTuple tuple)
{
	Form_pg_class form = (Form_pg_class) GETSTRUCT(tuple);

	if (is_local_relation(form))
		(void) narrow(scopes, RelationRelationId, form->oid, MTM_SCOPE_LOCAL);
	else if (OidIsValid(form->reltype) && form->relkind != RELKIND_COMPOSITE_TYPE)
		(void) narrow(scopes, TypeRelationId, form->reltype, MTM_SCOPE_PRIVILEGES);
}

/* An array type follows from its element type, except for its generated name */
static void
visit_type(HTAB *scopes, HeapTuple tuple)
{
	(void) narrow(scopes, TypeRelationId, ((Form_pg_type) GETSTRUCT(tuple))->typarray, MTM_SCOPE_PRIVILEGES);
}

static void
visit_all(HTAB *scopes, Oid catalog, void (*visit) (HTAB *, HeapTuple))
{
	Relation	rel = table_open(catalog, AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;

	while ((tuple = systable_getnext(scan)) != NULL)
		visit(scopes, tuple);
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

static HTAB *
create_scopes(void)
{
	HASHCTL		ctl = {.keysize = 2 * sizeof(Oid),.entrysize = sizeof(ScopeEntry),.hcxt = CurrentMemoryContext};

	return hash_create("multimaster object scopes", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

HTAB *
mtm_object_scopes(void)
{
	HTAB	   *scopes = create_scopes();

	/* those that follow dependencies come first, since they stop at objects that are listed */
	visit_all(scopes, NamespaceRelationId, visit_schema);
	visit_all(scopes, ExtensionRelationId, visit_extension);
	visit_all(scopes, RelationRelationId, visit_relation);
	visit_all(scopes, TypeRelationId, visit_type);
	return scopes;
}

MtmObjectScope
mtm_object_scope(HTAB *scopes, Oid class_id, Oid id)
{
	Oid			key[2] = {class_id, id};
	ScopeEntry *entry = hash_search(scopes, key, HASH_FIND, NULL);
	MtmObjectScope scope = entry != NULL ? entry->scope : MTM_SCOPE_ALL;

	switch (class_id)
	{
		case DatabaseRelationId:
			return id == MyDatabaseId ? MTM_SCOPE_ALL : MTM_SCOPE_LOCAL;
		case SubscriptionRelationId:
		case TableSpaceRelationId:
			return MTM_SCOPE_LOCAL;
		case AuthIdRelationId:
		case LargeObjectRelationId:
		case NamespaceRelationId:
			return scope;
		case ExtensionRelationId:
		case TSConfigRelationId:
			/* it is common to drop or alter the built-in ones */
			return id < FirstNormalObjectId ? MTM_SCOPE_NO_OWNER : scope;
		default:
			return id < FirstNormalObjectId ? Max(scope, MTM_SCOPE_PRIVILEGES) : scope;
	}
}

/* ---- single objects ---- */

static MtmObjectScope
schema_scope(Oid schema)
{
	const char *name = get_namespace_name(schema);

	if (name == NULL || isAnyTempNamespace(schema))
		return MTM_SCOPE_LOCAL;
	return strcmp(name, "mtm") == 0 || strcmp(name, "referee") == 0 ? MTM_SCOPE_PRIVILEGES : MTM_SCOPE_ALL;
}

/* The reverse of narrow_dependents() */
static MtmObjectScope
inherited_scope(HTAB *known, Oid class_id, Oid id)
{
	Oid			key[2] = {class_id, id};
	bool		found;
	ScopeEntry *entry = hash_search(known, key, HASH_ENTER, &found);
	List	   *dependencies;
	ListCell   *lc;

	if (found)
		return entry->scope;
	entry->scope = class_id == NamespaceRelationId ? schema_scope(id) : MTM_SCOPE_ALL;

	check_stack_depth();
	dependencies = mtm_dependencies(class_id, id, false, NULL);
	foreach(lc, dependencies)
	{
		Form_pg_depend dep = lfirst(lc);
		MtmObjectScope scope;

		if (dep->objsubid != 0 || dep->refobjid < FirstNormalObjectId)
			continue;
		scope = inherited_scope(known, dep->refclassid, dep->refobjid);
		if (scope == MTM_SCOPE_LOCAL || dep->deptype != DEPENDENCY_NORMAL || dep->refclassid == NamespaceRelationId)
			entry->scope = Max(entry->scope, scope);
	}
	list_free_deep(dependencies);
	return entry->scope;
}

/* Also true if the object does not exist */
static bool
is_implicit(Oid class_id, Oid id)
{
	Relation	rel = table_open(class_id, AccessShareLock);
	HeapTuple	tuple = get_catalog_object_by_oid(rel, get_object_attnum_oid(class_id), id);
	Form_pg_type type;

	table_close(rel, AccessShareLock);
	if (tuple == NULL)
		return true;
	if (class_id == RelationRelationId)
		return is_local_relation((Form_pg_class) GETSTRUCT(tuple)) || OidIsValid(((Form_pg_class) GETSTRUCT(tuple))->relrewrite);
	if (class_id == TriggerRelationId)
		return ((Form_pg_trigger) GETSTRUCT(tuple))->tgisinternal;
	Assert(class_id == TypeRelationId);
	type = (Form_pg_type) GETSTRUCT(tuple);
	return IsTrueArrayType(type) || (OidIsValid(type->typrelid) && get_rel_relkind(type->typrelid) != RELKIND_COMPOSITE_TYPE);
}

bool
mtm_object_is_local(HTAB **known, Oid class_id, Oid id)
{
	if (class_id == DatabaseRelationId)
		return id != MyDatabaseId;
	if ((class_id == RelationRelationId || class_id == TriggerRelationId || class_id == TypeRelationId) &&
		is_implicit(class_id, id))
		return true;
	if (*known == NULL)
		*known = create_scopes();
	return inherited_scope(*known, class_id, id) != MTM_SCOPE_ALL;
}
