/*-------------------------------------------------------------------------
 *
 * code_reach.c
 *		Finds the objects that the indexes and replica triggers of some tables can use.
 *
 * PostgreSQL records no dependencies for most function bodies, so each word of a body is taken to name every function,
 * relation and type of that name.  Code that can compute a name, or that cannot be read, may use anything.
 *
 * The search runs after the DDL in question.  That is enough, because the path to any object that the code used
 * before is intact up to the first name that the DDL has changed.  No locks are taken, so objects can vanish.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/transam.h"
#include "catalog/dependency.h"
#include "catalog/pg_cast.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_extension.h"
#include "catalog/pg_language.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_operator.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_type.h"
#include "commands/proclang.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/rel.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "overlap_private.h"

/* Dynamic SQL, and what looks up a name that it is given at run time */
#define DYNAMIC_WORDS \
	"execute information_schema query_to_xml query_to_xmlschema query_to_xml_and_xmlschema table_to_xml schema_to_xml " \
	"database_to_xml ts_stat ts_rewrite regclass regproc regprocedure regtype regnamespace regrole to_regclass to_regproc " \
	"to_regprocedure to_regtype to_regnamespace to_regrole"

typedef struct Search
{
	MtmCodeReach *reach;
	HTAB	   *body_words;
	HTAB	   *found;			/* ObjectAddress */
	List	   *pending;		/* entries of "found" that are yet to be examined */
} Search;

static HTAB *
new_set(Size size)
{
	HASHCTL		ctl = {.keysize = size,.entrysize = size,.hcxt = CurrentMemoryContext};

	return hash_create("multimaster reach of code", 64, &ctl, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static void
add_object(Search *search, Oid class, Oid id)
{
	ObjectAddress *entry;
	bool		known;

	if (id < FirstNormalObjectId || class == ExtensionRelationId)
		return;
	entry = hash_search(search->found, &(ObjectAddress) {class, id, 0}, HASH_ENTER, &known);
	if (!known)
		search->pending = lappend(search->pending, entry);
}

static void
add_body(Search *search, const char *body)
{
	uint32		word;

	while ((word = mtm_next_word(&body)) != MTM_WORD_ALL)
	{
		(void) hash_search(search->body_words, &word, HASH_ENTER, NULL);
		(void) hash_search(search->reach->words, &word, HASH_ENTER, NULL);
	}
}

static bool
is_in_body(const Search *search, uint32 word)
{
	return hash_search(search->body_words, &word, HASH_FIND, NULL) != NULL;
}

static bool
is_compiled(Form_pg_proc function)
{
	return function->prolang == ClanguageId || function->prolang == INTERNALlanguageId;
}

static void
examine_function(Search *search, Oid id)
{
	HeapTuple	tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(id));
	Form_pg_proc function;
	bool		isnull;

	if (!HeapTupleIsValid(tuple))
		return;
	function = (Form_pg_proc) GETSTRUCT(tuple);
	if (function->prolang == SQLlanguageId || function->prolang == get_language_oid("plpgsql", true))
		add_body(search, TextDatumGetCString(SysCacheGetAttr(PROCOID, tuple, Anum_pg_proc_prosrc, &isnull)));
	/* a C function could run the queries that its arguments describe */
	else if (!is_compiled(function) || function->prorettype == TRIGGEROID || function->proretset ||
			 (function->provolatile == PROVOLATILE_VOLATILE && function->pronargs > 0))
		search->reach->unbounded = true;
	ReleaseSysCache(tuple);
}

/* Appliers check no foreign keys, and fire no ordinary triggers */
static bool
is_ignored_by_appliers(Oid class, Oid id)
{
	Relation	catalog;
	HeapTuple	tuple;
	bool		ignored;

	if (class != ConstraintRelationId && class != TriggerRelationId)
		return false;
	catalog = table_open(class, AccessShareLock);
	tuple = get_catalog_object_by_oid(catalog, get_object_attnum_oid(class), id);
	ignored = tuple == NULL || (class == ConstraintRelationId ? ((Form_pg_constraint) GETSTRUCT(tuple))->contype == CONSTRAINT_FOREIGN :
								((Form_pg_trigger) GETSTRUCT(tuple))->tgenabled == TRIGGER_FIRES_ON_ORIGIN);
	table_close(catalog, AccessShareLock);
	return ignored;
}

/* Adds the object's parts and child tables, or else what it depends on */
static void
follow_dependencies(Search *search, const ObjectAddress *object, bool parts)
{
	ListCell   *lc;

	foreach(lc, mtm_dependencies(object->classId, object->objectId, parts, NULL))
	{
		Form_pg_depend row = lfirst(lc);

		if (!parts)
			add_object(search, row->refclassid, row->refobjid);
		else if ((row->deptype != DEPENDENCY_NORMAL || (row->classid == RelationRelationId && row->refclassid == RelationRelationId)) &&
				 !is_ignored_by_appliers(row->classid, row->objid))
			add_object(search, row->classid, row->objid);
	}
}

static void
examine(Search *search, const ObjectAddress *object)
{
	const RangeVar *name = mtm_class_has_words(object->classId) ? mtm_name_of_object(object) : NULL;

	CHECK_FOR_INTERRUPTS();
	if (name != NULL)
	{
		(void) hash_search(search->reach->words, &(uint32) {mtm_first_word(name->relname)}, HASH_ENTER, NULL);
		(void) hash_search(search->reach->words, &(uint32) {mtm_first_word(name->schemaname)}, HASH_ENTER, NULL);
	}
	if (object->classId == NamespaceRelationId || object->classId == LanguageRelationId)
		return;
	if (object->classId == ProcedureRelationId)
		examine_function(search, object->objectId);
	if (object->classId == RelationRelationId && name != NULL && name->schemaname != NULL)
		(void) hash_search(search->reach->relation_keys, &(uint64) {mtm_relation_key(name->schemaname, name->relname)}, HASH_ENTER, NULL);
	follow_dependencies(search, object, false);
	follow_dependencies(search, object, true);
}

static void
add_named_objects(Search *search, Oid class)
{
	Relation	catalog = table_open(class, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;
	bool		isnull;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
	{
		Datum		name = heap_getattr(tuple, get_object_attnum_name(class), RelationGetDescr(catalog), &isnull);

		if (!is_in_body(search, mtm_first_word(DatumGetCString(name))))
			continue;
		add_object(search, class, DatumGetObjectId(heap_getattr(tuple, get_object_attnum_oid(class), RelationGetDescr(catalog), &isnull)));
		/* any DDL changes the catalogs */
		if (class == RelationRelationId && ((Form_pg_class) GETSTRUCT(tuple))->relnamespace == PG_CATALOG_NAMESPACE)
			search->reach->unbounded = true;
	}
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

/* A body can call the functions of operators and casts without naming them */
static void
add_implicit_functions(Search *search, Oid class, AttrNumber column)
{
	Relation	catalog = table_open(class, AccessShareLock);
	SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
	HeapTuple	tuple;
	bool		isnull;

	while (HeapTupleIsValid(tuple = systable_getnext(scan)))
		add_object(search, ProcedureRelationId, DatumGetObjectId(heap_getattr(tuple, column, RelationGetDescr(catalog), &isnull)));
	systable_endscan(scan);
	table_close(catalog, AccessShareLock);
}

MtmCodeReach *
mtm_code_reach(const List *relids)
{
	MtmCodeReach *reach = palloc(sizeof(*reach));
	Search		search = {reach, new_set(sizeof(uint32)), new_set(sizeof(ObjectAddress)), NIL};
	const char *dynamic = DYNAMIC_WORDS;
	long		resolved = 0;
	uint32		word;
	ListCell   *lc;

	*reach = (MtmCodeReach) {false, new_set(sizeof(uint32)), new_set(sizeof(uint64))};
	foreach(lc, relids)
		add_object(&search, RelationRelationId, lfirst_oid(lc));
	while (search.pending != NIL && !reach->unbounded)
	{
		const ObjectAddress *object = llast(search.pending);

		search.pending = list_delete_last(search.pending);
		examine(&search, object);
		if (search.pending != NIL || resolved == hash_get_num_entries(search.body_words))
			continue;
		resolved = hash_get_num_entries(search.body_words);
		add_named_objects(&search, ProcedureRelationId);
		add_named_objects(&search, RelationRelationId);
		add_named_objects(&search, TypeRelationId);
		add_implicit_functions(&search, OperatorRelationId, Anum_pg_operator_oprcode);
		add_implicit_functions(&search, CastRelationId, Anum_pg_cast_castfunc);
	}
	while ((word = mtm_next_word(&dynamic)) != MTM_WORD_ALL)
		reach->unbounded |= is_in_body(&search, word);
	return reach;
}
