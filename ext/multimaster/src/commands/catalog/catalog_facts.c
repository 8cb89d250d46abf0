/*-------------------------------------------------------------------------
 *
 * catalog_facts.c
 *		Turning the rows of the system catalogs into facts.
 *
 * In general, a row says that its object exists, and each column that is not
 * null is a property of that object.  catalog_rules.c says how a column is
 * read.  The exceptions that depend on the contents of a row are here.
 *
 * For the rows that a statement has written, each fact also says whether it
 * differs from the previous version of the row.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/reloptions.h"
#include "access/table.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_auth_members.h"
#include "catalog/pg_authid.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_database.h"
#include "catalog/pg_db_role_setting.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_seclabel.h"
#include "catalog/pg_shseclabel.h"
#include "catalog/pg_trigger.h"
#include "catalog/pg_ts_config_map.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"

#include "capture/writeset/capture.h"
#include "facts.h"

typedef struct Column
{
	MtmColumnRule rule;
	bool		is_array;
	Oid			type;			/* of the value, or of its elements */
	Oid			references;		/* catalog */
} Column;

typedef struct Reader
{
	const MtmFactSink *sink;
	HTAB	   *scopes;
	List	   *local_tables;	/* OIDs */
	bool		changes;		/* called by mtm_row_facts() */

	/* The current catalog */
	const MtmCatalogRule *rule;
	Oid			catalog;
	TupleDesc	desc;
	Column	   *columns;
	int			acl_column;		/* 0: none */

	/* The current row */
	HeapTuple	tuple;
	HeapTuple	previous;		/* see MtmCatalogRow */
	bool		removed;
	ObjectAddress address;
	MtmObjectScope scope;
	MtmFact		fact;
	Bitmapset  *omitted;		/* numbers of columns that do not count in this row */
} Reader;

static void
put(Reader *reader, const char *property, const char *value)
{
	reader->fact.property = property;
	reader->fact.value = reader->removed ? NULL : value;
	if ((value != NULL || reader->changes) && reader->fact.object != NULL)
		reader->sink->put(&reader->fact, reader->sink->arg);
}

static void
put_change(Reader *reader, const char *property, const char *value, bool changed)
{
	bool		saved = reader->fact.changed;

	reader->fact.changed = changed;
	put(reader, property, value);
	reader->fact.changed = saved;
}

static bool
column_changed(const Reader *reader, int attnum)
{
	Form_pg_attribute att = TupleDescAttr(reader->desc, attnum - 1);
	bool		isnull;
	bool		was_null = true;
	Datum		value = heap_getattr(reader->tuple, attnum, reader->desc, &isnull);
	Datum		old = reader->previous != NULL ? heap_getattr(reader->previous, attnum, reader->desc, &was_null) : 0;

	if (isnull || was_null)
		return isnull != was_null;
	return !datum_image_eq(value, old, att->attbyval, att->attlen);
}

static void
omit(Reader *reader, int attnum)
{
	reader->omitted = bms_add_member(reader->omitted, attnum);
}

static int
column_number(const Reader *reader, const char *name)
{
	int			attnum = SPI_fnumber(reader->desc, name);

	if (attnum <= 0)
		elog(ERROR, "catalog %s has no column %s", reader->rule->name, name);
	return attnum;
}

/* Of a column that is never null */
static Datum
field(const Reader *reader, const char *name)
{
	bool		isnull;

	return heap_getattr(reader->tuple, column_number(reader, name), reader->desc, &isnull);
}

static int
array_elements(Datum value, Datum **elements)
{
	ArrayType  *array = DatumGetArrayTypeP(value);
	int16		length;
	bool		by_value;
	char		align;
	int			n;

	get_typlenbyvalalign(ARR_ELEMTYPE(array), &length, &by_value, &align);
	deconstruct_array(array, ARR_ELEMTYPE(array), length, by_value, align, elements, NULL, &n);
	return n;
}

static HeapTuple
class_row(Oid relid)
{
	HeapTuple	tuple = SearchSysCacheCopy1(RELOID, ObjectIdGetDatum(relid));

	if (tuple == NULL)
		elog(ERROR, "cache lookup failed for relation %u", relid);
	return tuple;
}

/* ---- columns ---- */

static char *
column_name(Oid relid, int attnum)
{
	return pstrdup(attnum == 0 ? "(expression)" : quote_identifier(get_attname(relid, attnum, false)));
}

static char *
scalar_text(const Column *column, Datum value, Oid relid)
{
	Oid			output;
	bool		is_varlena;

	if (OidIsValid(column->references))
		return mtm_reference_text(column->references, DatumGetObjectId(value));
	if (column->type == PG_NODE_TREEOID)
		return mtm_tree_text(TextDatumGetCString(value), column->rule.kind, relid);
	if (column->type == INT2OID && column->rule.relation != NULL)
		return OidIsValid(relid) ? column_name(relid, DatumGetInt16(value)) : "-";
	if (column->type == BOOLOID)
		return DatumGetBool(value) ? "true" : "false";
	getTypeOutputInfo(column->type, &output, &is_varlena);
	return OidOutputFunctionCall(output, value);
}

/* The DefElems in an array of name=value; the tuple may be NULL */
static List *
options_of(const Reader *reader, HeapTuple tuple, int attnum)
{
	bool		isnull = true;
	Datum		array = tuple != NULL ? heap_getattr(tuple, attnum, reader->desc, &isnull) : 0;
	List	   *options = isnull ? NIL : untransformRelOptions(array);
	ListCell   *lc;

	/* some builds of PostgreSQL maintain this column option, on each server separately */
	foreach(lc, options)
	{
		if (strcmp(lfirst_node(DefElem, lc)->defname, "pg_attver") == 0)
			options = foreach_delete_current(options, lc);
	}
	return options;
}

static void
put_options(Reader *reader, const char *label, List *options, List *old, bool secret)
{
	List	   *names = NIL;
	ListCell   *lc;

	foreach(lc, options)
	{
		DefElem    *option = lfirst(lc);
		const char *value = option->arg != NULL ? strVal(option->arg) : "";

		/* applications keep keys in custom settings, such as app.jwt_secret */
		if (secret || strchr(option->defname, '.') != NULL)
			value = mtm_secret_text(value, reader->sink->salt);
		put_change(reader, psprintf("%s %s", label, option->defname), value,
				   reader->fact.changed && !list_member(old, option));
		names = lappend(names, makeString(option->defname));
	}
	foreach(lc, old)
	{
		char	   *name = lfirst_node(DefElem, lc)->defname;

		if (!list_member(names, makeString(name)))
			put(reader, psprintf("%s %s", label, name), NULL);
	}
}

static void
put_column(Reader *reader, const Column *column, Datum value)
{
	const MtmColumnRule *rule = &column->rule;
	Oid			relid = rule->relation != NULL ? DatumGetObjectId(field(reader, rule->relation)) : InvalidOid;

	if (rule->kind == MTM_COLUMN_SECRET)
		put(reader, rule->label, mtm_secret_text(TextDatumGetCString(value), reader->sink->salt));
	else if (column->is_array)
	{
		Datum	   *elements;
		int			n = array_elements(value, &elements);
		List	   *texts = NIL;

		for (int i = 0; i < n; i++)
			texts = lappend(texts, scalar_text(column, elements[i], relid));
		put(reader, rule->label, mtm_list_text(texts, rule->kind == MTM_COLUMN_SET));
	}
	else
		put(reader, rule->label, scalar_text(column, value, relid));
}

static bool
has_acl(const Reader *reader)
{
	return reader->acl_column != 0 && !heap_attisnull(reader->tuple, reader->acl_column, reader->desc);
}

/* A String for each item of the row's privileges */
static List *
acl_items(const Reader *reader, HeapTuple tuple, ObjectType type, Oid owner)
{
	bool		isnull = true;
	Datum		value = tuple != NULL ? heap_getattr(tuple, reader->acl_column, reader->desc, &isnull) : 0;
	const Acl  *acl = !isnull ? DatumGetAclP(value) : type != 0 ? acldefault(type, owner) : NULL;
	List	   *items = NIL;

	for (int i = 0; acl != NULL && i < ACL_NUM(acl); i++)
		items = lappend(items, makeString(psprintf("privilege %s", mtm_acl_item_text(&ACL_DAT(acl)[i], owner))));
	return items;
}

/* Item by item, because a GRANT is not responsible for what other roles have */
static void
put_acl_changes(Reader *reader, ObjectType type, Oid owner)
{
	List	   *items = acl_items(reader, reader->tuple, type, owner);
	List	   *old = acl_items(reader, reader->previous, type, owner);
	ListCell   *lc;

	foreach(lc, items)
		put_change(reader, strVal(lfirst(lc)), "granted", !list_member(old, lfirst(lc)));
	foreach(lc, list_difference(old, items))
		put_change(reader, strVal(lfirst(lc)), NULL, true);
}

/* An explicit list of the default privileges is the same as none */
static void
put_acl(Reader *reader)
{
	ObjectType	type = reader->rule->acl_type;
	Oid			owner = InvalidOid;
	bool		isnull;
	char	   *text;

	if (type == OBJECT_COLUMN)
		owner = ((Form_pg_class) GETSTRUCT(class_row(reader->address.objectId)))->relowner;
	else if (reader->rule->owner != NULL)
		owner = DatumGetObjectId(field(reader, reader->rule->owner));
	if (type == OBJECT_TABLE && get_rel_relkind(reader->address.objectId) == RELKIND_SEQUENCE)
		type = OBJECT_SEQUENCE;
	if (reader->changes)
	{
		put_acl_changes(reader, type, owner);
		return;
	}

	text = mtm_acl_text(DatumGetAclP(heap_getattr(reader->tuple, reader->acl_column, reader->desc, &isnull)), owner);
	if (type == 0 || strcmp(text, mtm_acl_text(acldefault(type, owner), owner)) != 0)
		put(reader, "privilege list", text);
}

/* ---- special cases; those that return false have dealt with the whole row ---- */

static void
describe_relation(Reader *reader, Form_pg_class form)
{
	if (list_member_oid(reader->local_tables, form->oid))
		put(reader, "local", "true");
	if (OidIsValid(form->reltoastrelid))
		put_options(reader, "TOAST option",
					options_of(reader, class_row(form->reltoastrelid), Anum_pg_class_reloptions), NIL, false);

	/* pg_dump puts inherited columns first */
	if (OidIsValid(form->reltype) && !(mtm_shared->eventual && has_superclass(form->oid)))
	{
		List	   *names = NIL;

		for (int attnum = 1; attnum <= form->relnatts; attnum++)
		{
			if (OidIsValid(get_atttype(form->oid, attnum)))
				names = lappend(names, column_name(form->oid, attnum));
		}
		put(reader, "column list", mtm_list_text(names, false));
	}
}

static bool
describe_column(Reader *reader, Form_pg_attribute form)
{
	char		relkind = get_rel_relkind(form->attrelid);

	if (form->attnum < 0 || relkind == RELKIND_SEQUENCE)
		return false;
	if (relkind == RELKIND_INDEX || relkind == RELKIND_PARTITIONED_INDEX)
	{
		/* these are what the table's column had when the index was last created */
		reader->fact.part = psprintf("column %d", form->attnum);
		omit(reader, Anum_pg_attribute_attname);
		omit(reader, Anum_pg_attribute_attstorage);
		omit(reader, Anum_pg_attribute_attcompression);
	}
	else
		put_change(reader, "type", format_type_with_typemod(form->atttypid, form->atttypmod),
				   column_changed(reader, Anum_pg_attribute_atttypid) || column_changed(reader, Anum_pg_attribute_atttypmod));
	if (reader->changes && reader->previous == NULL && relkind == RELKIND_RELATION)
		put(reader, MTM_FACT_MISSING_VALUE,
			form->atthasmissing ? OidOutputFunctionCall(F_ARRAY_OUT, field(reader, "attmissingval")) : NULL);
	put(reader, "", "");
	return true;
}

static void
describe_dropped_column(Reader *reader, Form_pg_attribute previous)
{
	if (previous->attisdropped)
		return;
	reader->fact.part = psprintf("column %s", quote_identifier(NameStr(previous->attname)));
	put_change(reader, "", NULL, true);
}

static bool
is_local_table(const Reader *reader, Oid relid)
{
	if (reader->changes)
		return mtm_relation_is_listed_local(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid));
	return list_member_oid(reader->local_tables, relid);
}

static bool
describe_constraint(Reader *reader, Form_pg_constraint form)
{
	/* a restore generates new names for inherited foreign keys and NOT NULL constraints */
	if (mtm_shared->eventual && form->coninhcount > 0 && (form->contype == CONSTRAINT_FOREIGN || form->contype == 'n'))
		return false;
	/* for the key of a partition, this depends on whether it was created or attached */
	if (OidIsValid(form->conindid))
		omit(reader, Anum_pg_constraint_connoinherit);
	/* a constraint stays NOT VALID on a node whose own rows violate it */
	if (OidIsValid(form->conrelid) && (is_local_table(reader, form->conrelid) ||
									   get_rel_persistence(form->conrelid) != RELPERSISTENCE_PERMANENT))
		omit(reader, Anum_pg_constraint_convalidated);
	return true;
}

/* The name of a constraint's trigger contains an OID */
static bool
describe_trigger(Reader *reader, Form_pg_trigger form)
{
	if (!form->tgisinternal)
		return true;
	reader->fact.object = mtm_object_text(RelationRelationId, form->tgrelid);
	put(reader, psprintf("state of internal trigger %s for %s", mtm_reference_text(ProcedureRelationId, form->tgfoid),
						 mtm_reference_text(RelationRelationId, form->tgconstrrelid)),
		psprintf("%c", form->tgenabled));
	return false;
}

static char *
enum_labels(Oid type)
{
	Relation	rel = table_open(EnumRelationId, AccessShareLock);
	Relation	index = index_open(EnumTypIdSortOrderIndexId, AccessShareLock);
	List	   *labels = NIL;
	ScanKeyData key;
	SysScanDesc scan;
	HeapTuple	tuple;

	ScanKeyInit(&key, Anum_pg_enum_enumtypid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(type));
	scan = systable_beginscan_ordered(rel, index, NULL, 1, &key);
	while ((tuple = systable_getnext_ordered(scan, ForwardScanDirection)) != NULL)
		labels = lappend(labels, pstrdup(quote_identifier(NameStr(((Form_pg_enum) GETSTRUCT(tuple))->enumlabel))));
	systable_endscan_ordered(scan);
	index_close(index, AccessShareLock);
	table_close(rel, AccessShareLock);
	return mtm_list_text(labels, false);
}

static void
describe_type(Reader *reader, Form_pg_type form)
{
	if (form->typtype == TYPTYPE_ENUM)
		put_change(reader, "list of labels", enum_labels(form->oid),
				   reader->previous == NULL || reader->previous == reader->tuple);
	/* this copy of the default is not updated when something in it is renamed */
	if (form->typtype == TYPTYPE_DOMAIN)
		omit(reader, Anum_pg_type_typdefault);
}

/* All other dependencies follow from definitions that are compared */
static void
describe_dependency(Reader *reader, Form_pg_depend form)
{
	if (form->deptype == DEPENDENCY_EXTENSION || form->deptype == DEPENDENCY_AUTO_EXTENSION)
		put(reader, form->deptype == DEPENDENCY_EXTENSION ? "extension" : "DEPENDS ON EXTENSION",
			mtm_reference_text(form->refclassid, form->refobjid));
	else if (form->classid == RelationRelationId && form->refobjsubid > 0 &&
			 get_rel_relkind(form->objid) == RELKIND_SEQUENCE)
		put(reader, "OWNED BY", psprintf("%s.%s", mtm_reference_text(form->refclassid, form->refobjid),
										 column_name(form->refobjid, form->refobjsubid)));
}

static bool
describe_settings(Reader *reader, Form_pg_db_role_setting form)
{
	if (form->setdatabase != MyDatabaseId)
		return !OidIsValid(form->setdatabase);
	if (OidIsValid(form->setrole))
		reader->fact.part = "in this database";
	else
		reader->fact.object = mtm_object_text(DatabaseRelationId, MyDatabaseId);
	return true;
}

/* For catalogs that have several rows about one object */
static void
begin_part(Reader *reader, const char *part)
{
	reader->fact.part = reader->fact.part[0] != '\0' ? psprintf("%s, %s", reader->fact.part, part) : part;
	put(reader, "", "");
}

static bool
describe_special(Reader *reader)
{
	void	   *form = GETSTRUCT(reader->tuple);

	switch (reader->catalog)
	{
		case AttributeRelationId:
			return describe_column(reader, form);
		case ConstraintRelationId:
			return describe_constraint(reader, form);
		case DbRoleSettingRelationId:
			return describe_settings(reader, form);
		case TriggerRelationId:
			return describe_trigger(reader, form);
		case DependRelationId:
			describe_dependency(reader, form);
			break;
		case RelationRelationId:
			describe_relation(reader, form);
			break;
		case TypeRelationId:
			describe_type(reader, form);
			break;
		case AuthMemRelationId:
			begin_part(reader, psprintf("membership in %s",
										mtm_reference_text(AuthIdRelationId, ((Form_pg_auth_members) form)->roleid)));
			break;
		case SecLabelRelationId:
		case SharedSecLabelRelationId:
			begin_part(reader, psprintf("security label for %s", TextDatumGetCString(field(reader, "provider"))));
			break;
		case TSConfigMapRelationId:
			begin_part(reader, psprintf("dictionary %d for token type %d", ((Form_pg_ts_config_map) form)->mapseqno,
										((Form_pg_ts_config_map) form)->maptokentype));
			break;
	}
	return true;
}

/* ---- rows and catalogs ---- */

static void
describe_field(Reader *reader, int attnum)
{
	const Column *column = &reader->columns[attnum - 1];
	MtmColumnKind kind = column->rule.kind;
	bool		isnull;
	Datum		value = heap_getattr(reader->tuple, attnum, reader->desc, &isnull);

	reader->fact.changed = column_changed(reader, attnum);
	/* PostgreSQL chooses this role by its OID, as in the script of a trusted extension */
	if (column->references == AuthIdRelationId && !column->is_array && DatumGetObjectId(value) == BOOTSTRAP_SUPERUSERID)
		reader->fact.changed = false;
	reader->fact.deparsed = column->type == PG_NODE_TREEOID;
	if (column->is_array && (kind == MTM_COLUMN_SECRET || kind == MTM_COLUMN_OPTIONS))
		put_options(reader, column->rule.label, options_of(reader, reader->tuple, attnum),
					options_of(reader, reader->previous, attnum), kind == MTM_COLUMN_SECRET);
	/* what a removed expression refers to may be gone */
	else if (!isnull && !reader->removed)
		put_column(reader, column, value);
	else if (reader->fact.changed)
		put(reader, column->rule.label, NULL);
	reader->fact.deparsed = false;
}

static void
describe_row(Reader *reader)
{
	const ObjectAddress *address = &reader->address;

	reader->omitted = NULL;
	reader->fact.changed = reader->previous == NULL;
	reader->fact.version = HeapTupleHeaderGetRawXmin(reader->tuple->t_data);
	reader->fact.object = mtm_object_text(address->classId, address->objectId);
	reader->fact.part = "";
	if (reader->fact.object == NULL)
		return;
	if (address->objectSubId != 0)
	{
		/* a dropped column has no type */
		if (!OidIsValid(get_atttype(address->objectId, address->objectSubId)))
		{
			if (reader->catalog == AttributeRelationId && reader->previous != NULL)
				describe_dropped_column(reader, (Form_pg_attribute) GETSTRUCT(reader->previous));
			return;
		}
		reader->fact.part = psprintf("column %s", column_name(address->objectId, address->objectSubId));
	}

	if (has_acl(reader) || (reader->changes && reader->acl_column != 0))
		put_acl(reader);
	if (reader->scope == MTM_SCOPE_PRIVILEGES || !describe_special(reader))
		return;
	if (reader->rule->id == NULL)
		put(reader, "", "");
	if (reader->scope == MTM_SCOPE_NO_OWNER && reader->rule->owner != NULL)
		omit(reader, column_number(reader, reader->rule->owner));
	for (int attnum = 1; attnum <= reader->desc->natts; attnum++)
	{
		if (reader->columns[attnum - 1].rule.kind != MTM_COLUMN_OMITTED && !bms_is_member(attnum, reader->omitted))
			describe_field(reader, attnum);
	}
}

static bool
is_named(const Column *column, const char *name)
{
	return name != NULL && strcmp(column->rule.name, name) == 0;
}

/* Does a value of the column mean the same on every node, without a rule? */
static bool
is_portable(const Column *column)
{
	switch (column->type)
	{
		case BOOLOID:
		case BYTEAOID:
		case CHAROID:
		case FLOAT4OID:
		case INT4OID:
		case INT8OID:
		case NAMEOID:
		case TEXTOID:
		case TIMESTAMPTZOID:
			return true;
		case INT2OID:
			return !column->is_array;
		default:
			return OidIsValid(column->references);
	}
}

static void
prepare_columns(Reader *reader)
{
	const MtmCatalogRule *rule = reader->rule;

	reader->columns = palloc(sizeof(Column) * reader->desc->natts);
	reader->acl_column = 0;
	for (int i = 0; i < reader->desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(reader->desc, i);
		Column	   *column = &reader->columns[i];

		column->rule = mtm_column_rule(NameStr(att->attname));
		column->is_array = type_is_array(att->atttypid);
		column->type = column->is_array ? get_element_type(att->atttypid) : att->atttypid;
		column->references = mtm_referenced_catalog(reader->catalog, column->rule.name);
		if (is_named(column, rule->owner))
			column->rule.label = "owner";
		if (reader->changes && mtm_column_is_per_node(column->rule.name))
			column->rule.kind = MTM_COLUMN_OMITTED;
		else if (column->type == ACLITEMOID)
			reader->acl_column = att->attnum;
		if (column->type == ACLITEMOID ||
			is_named(column, rule->id) || is_named(column, rule->class_id) || is_named(column, rule->attnum) ||
			(column->rule.kind == MTM_COLUMN_SYNCHRONOUS && mtm_shared->eventual))
			column->rule.kind = MTM_COLUMN_OMITTED;
		if (column->rule.kind == MTM_COLUMN_BY_TYPE && !is_portable(column))
			elog(ERROR, "no rule for comparing column %s of catalog %s", column->rule.name, rule->name);
	}
}

static void
begin_catalog(Reader *reader, Relation rel)
{
	reader->catalog = RelationGetRelid(rel);
	reader->desc = CreateTupleDescCopy(RelationGetDescr(rel));
	prepare_columns(reader);
	reader->address.classId = reader->rule->id != NULL ? mtm_referenced_catalog(reader->catalog, reader->rule->id) :
		reader->catalog == LargeObjectMetadataRelationId ? LargeObjectRelationId : reader->catalog;
}

static void
identify_row(Reader *reader)
{
	const MtmCatalogRule *rule = reader->rule;
	ObjectAddress *address = &reader->address;

	if (rule->class_id != NULL)
		address->classId = DatumGetObjectId(field(reader, rule->class_id));
	address->objectId = DatumGetObjectId(field(reader, rule->id != NULL ? rule->id : "oid"));
	address->objectSubId = rule->attnum != NULL ? DatumGetInt16(field(reader, rule->attnum)) : 0;
}

/* Printing an expression locks tables, and nobody is to wait for those locks later */
static void
describe_and_unlock(Reader *reader)
{
	mtm_lock_scope_begin();
	describe_row(reader);
	mtm_lock_scope_end();
	reader->fact.object = NULL;
}

static void
describe_catalog(Reader *reader, MemoryContext row_context)
{
	Relation	rel = table_open(get_relname_relid(reader->rule->name, PG_CATALOG_NAMESPACE), AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, NULL, 0, NULL);

	begin_catalog(reader, rel);
	while ((reader->tuple = systable_getnext(scan)) != NULL)
	{
		MemoryContext outer;

		CHECK_FOR_INTERRUPTS();
		identify_row(reader);
		reader->scope = mtm_object_scope(reader->scopes, reader->address.classId, reader->address.objectId);
		if (reader->scope == MTM_SCOPE_LOCAL || (reader->scope == MTM_SCOPE_PRIVILEGES && !has_acl(reader)))
			continue;
		outer = MemoryContextSwitchTo(row_context);
		describe_and_unlock(reader);
		MemoryContextSwitchTo(outer);
		MemoryContextReset(row_context);
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
}

static List *
read_local_tables(Snapshot snapshot)
{
	Relation	rel = table_open(get_relname_relid("local_tables", get_namespace_oid("mtm", false)), AccessShareLock);
	SysScanDesc scan = systable_beginscan(rel, InvalidOid, false, snapshot, 0, NULL);
	List	   *relids = NIL;
	HeapTuple	tuple;

	while ((tuple = systable_getnext(scan)) != NULL)
	{
		Oid			schema = get_namespace_oid(SPI_getvalue(tuple, RelationGetDescr(rel), 1), true);

		relids = lappend_oid(relids, get_relname_relid(SPI_getvalue(tuple, RelationGetDescr(rel), 2), schema));
	}
	systable_endscan(scan);
	table_close(rel, AccessShareLock);
	return relids;
}

static void
report_position(void *arg)
{
	const Reader *reader = arg;

	errcontext("while reading %s", reader->fact.object != NULL ? reader->fact.object : reader->rule->name);
}

void
mtm_catalog_facts(const MtmFactSink *sink, Snapshot snapshot)
{
	MemoryContext context = AllocSetContextCreate(CurrentMemoryContext, "multimaster catalog row", ALLOCSET_DEFAULT_SIZES);
	Reader		reader = {.sink = sink,.scopes = mtm_object_scopes(),.local_tables = read_local_tables(snapshot)};
	ErrorContextCallback callback = {error_context_stack, report_position, &reader};

	Assert(HistoricSnapshotActive());
	error_context_stack = &callback;
	for (reader.rule = mtm_catalog_rules; reader.rule->name != NULL; reader.rule++)
	{
		if (reader.rule->omitted == NULL && reader.rule->indirect == NULL)
			describe_catalog(&reader, context);
	}
	error_context_stack = callback.previous;
	hash_destroy(reader.scopes);
	MemoryContextDelete(context);
}

void
mtm_row_facts(const MtmFactSink *sink, const MtmCatalogRule *rule, Relation catalog, List *rows)
{
	Reader		reader = {.sink = sink,.rule = rule,.changes = true,.scope = MTM_SCOPE_ALL};
	ErrorContextCallback callback = {error_context_stack, report_position, &reader};
	ListCell   *lc;

	error_context_stack = &callback;
	begin_catalog(&reader, catalog);
	foreach(lc, rows)
	{
		const MtmCatalogRow *row = lfirst(lc);

		CHECK_FOR_INTERRUPTS();
		reader.tuple = row->tuple;
		reader.previous = row->previous;
		reader.removed = row->removed;
		identify_row(&reader);
		describe_and_unlock(&reader);
	}
	error_context_stack = callback.previous;
}
