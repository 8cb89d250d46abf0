/*-------------------------------------------------------------------------
 *
 * reference.c
 *		Builds and runs the SQL statements that find and repair the rows with one value of a foreign
 *		key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/relation.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

#include "base/compat/foreign_key.h"
#include "reference.h"

static void
read_key(Oid constraint, MtmForeignKey *key)
{
	HeapTuple	tuple = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
	Form_pg_constraint form;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for constraint %u", constraint);
	form = (Form_pg_constraint) GETSTRUCT(tuple);
	key->constraint = constraint;
	key->child = form->conrelid;
	key->parent = form->confrelid;
	key->on_delete = form->confdeltype;
	key->valid = form->convalidated;
	mtm_read_foreign_key(tuple, &key->n, key->child_column, key->parent_column, key->equality, &key->n_set, key->set);
	ReleaseSysCache(tuple);
	if (key->n_set == 0)
	{
		key->n_set = key->n;
		memcpy(key->set, key->child_column, sizeof(key->set));
	}
}

void
mtm_reference_init(MtmReference *ref, Oid constraint, MtmReferenceCause cause)
{
	bool		of_parent = cause == MTM_PARENT_GONE;

	read_key(constraint, &ref->key);
	ref->cause = cause;
	ref->relid = InvalidOid;
	ItemPointerSetInvalid(&ref->tid);
	ref->columns = of_parent ? ref->key.parent_column : ref->key.child_column;
	ref->params.n = ref->key.n;
	for (int i = 0; i < ref->key.n; i++)
		ref->params.types[i] = get_atttype(of_parent ? ref->key.parent : ref->key.child, ref->columns[i]);
}

/* ---- fragments of SQL, in which the table has the alias x ---- */

static char *
table_name(Oid relid)
{
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid));
}

/* Returns a FROM item for the rows that a constraint covers: partitions, but not inheritance children */
static char *
rows_of(Oid relid)
{
	return psprintf("%s%s x", get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? "" : "ONLY ", table_name(relid));
}

/* Returns the target list from which own_sql.c builds an MtmFoundRow */
static char *
found_row(Oid relid)
{
	return psprintf("x.tableoid, x.ctid, x.*::%s", table_name(relid));
}

static const char *
column_name(Oid relid, AttrNumber attnum)
{
	return quote_identifier(get_attname(relid, attnum, false));
}

/* Returns "x.a OPERATOR(=) $1 AND ...", for the parent's or the child's columns */
static char *
condition(const MtmReference *ref, bool of_parent)
{
	const MtmForeignKey *key = &ref->key;
	Oid			relid = of_parent ? key->parent : key->child;
	const AttrNumber *columns = of_parent ? key->parent_column : key->child_column;
	StringInfoData text;

	initStringInfo(&text);
	for (int i = 0; i < key->n; i++)
	{
		const char *column = psprintf("x.%s", column_name(relid, columns[i]));
		const char *value = psprintf("$%d", i + 1);
		Oid			type = get_atttype(relid, columns[i]);

		if (i > 0)
			appendStringInfoString(&text, " AND ");
		if (of_parent)
			generate_operator_clause(&text, column, type, key->equality[i], value, ref->params.types[i]);
		else
			generate_operator_clause(&text, value, ref->params.types[i], key->equality[i], column, type);
	}
	return text.data;
}

/* ---- finding and changing existing rows ---- */

bool
mtm_reference_has_children(const MtmReference *ref)
{
	const char *query = psprintf("SELECT FROM %s WHERE %s LIMIT 1", rows_of(ref->key.child), condition(ref, false));

	return mtm_own_sql_read(ref->key.child, query, &ref->params, NULL) > 0;
}

bool
mtm_reference_lock_parent(const MtmReference *ref)
{
	const char *query = psprintf("SELECT FROM %s WHERE %s FOR KEY SHARE", rows_of(ref->key.parent), condition(ref, true));

	return mtm_own_sql_read(ref->key.parent, query, &ref->params, NULL) > 0;
}

List *
mtm_reference_lock_children(const MtmReference *ref)
{
	Oid			child = ref->key.child;
	const char *query = psprintf("SELECT %s FROM %s WHERE %s FOR UPDATE", found_row(child), rows_of(child), condition(ref, false));
	List	   *rows;

	(void) mtm_own_sql_read(child, query, &ref->params, &rows);
	return rows;
}

#define AT_PLACE	"x.tableoid = $1 AND x.ctid = $2"

static MtmParameters
place_of(const MtmFoundRow *row)
{
	return (MtmParameters) {2, {OIDOID, TIDOID}, {ObjectIdGetDatum(row->relid), PointerGetDatum(&row->tid)}};
}

void
mtm_reference_delete_child(const MtmReference *ref, const MtmFoundRow *child)
{
	MtmParameters place = place_of(child);

	(void) mtm_own_sql_try(ref->key.child, psprintf("DELETE FROM %s WHERE " AT_PLACE, rows_of(ref->key.child)), &place, NULL, NULL);
}

MtmFoundRow *
mtm_reference_set_child(const MtmReference *ref, const MtmFoundRow *child)
{
	const MtmForeignKey *key = &ref->key;
	MtmParameters place = place_of(child);
	StringInfoData query;
	List	   *rows;

	initStringInfo(&query);
	appendStringInfo(&query, "UPDATE %s SET ", rows_of(key->child));
	for (int i = 0; i < key->n_set; i++)
		appendStringInfo(&query, "%s%s = %s", i > 0 ? ", " : "", column_name(key->child, key->set[i]),
						 key->on_delete == FKCONSTR_ACTION_SETNULL ? "NULL" : "DEFAULT");
	appendStringInfo(&query, " WHERE " AT_PLACE " RETURNING %s", found_row(key->child));
	return mtm_own_sql_try(key->child, query.data, &place, &rows, NULL) > 0 ? linitial(rows) : NULL;
}

/* ---- finding the deleted parent ---- */

/*
 * Characters at which we cut off a key value's text.  Equal numerics can differ from the decimal point
 * on, and record_out() doubles quotes and backslashes.
 */
#define WORD_ENDS	".\"\\"

typedef struct Search
{
	const MtmReference *ref;
	Oid			table;			/* the parent, or a partition of it */
	List	   *words;			/* prefixes of the key values, which a matching row's text must contain */
} Search;

/* Do equal values of this type have the same text, up to the first of WORD_ENDS? */
static bool
has_one_text(Oid type)
{
	switch (getBaseType(type))
	{
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case NUMERICOID:
		case UUIDOID:
		case TEXTOID:
		case VARCHAROID:
			return true;
		default:
			return false;
	}
}

static List *
words_of(const MtmReference *ref)
{
	List	   *words = NIL;

	for (int i = 0; i < ref->key.n; i++)
	{
		Oid			type;
		int32		typmod;
		Oid			collation;
		Oid			output;
		bool		is_varlena;
		char	   *word;

		get_atttypetypmodcoll(ref->key.parent, ref->key.parent_column[i], &type, &typmod, &collation);
		if (!has_one_text(type) || !has_one_text(ref->params.types[i]) ||
			(OidIsValid(collation) && !get_collation_isdeterministic(collation)))
			continue;
		getTypeOutputInfo(ref->params.types[i], &output, &is_varlena);
		word = OidOutputFunctionCall(output, ref->params.values[i]);
		word[strcspn(word, WORD_ENDS)] = '\0';
		if (word[0] != '\0')
			words = lappend(words, word);
	}
	return words;
}

/* Does the row's text have a field that consists of this word, up to the first of WORD_ENDS? */
static bool
has_word(const char *row, const char *word)
{
	for (const char *at = strstr(row + 1, word); at != NULL; at = strstr(at + 1, word))
	{
		if (strchr("(,\"", at[-1]) != NULL && strchr(",)" WORD_ENDS, at[strlen(word)]) != NULL)
			return true;
	}
	return false;
}

/*
 * Is this deleted row the missing parent?  The text search is only a filter, which saves most rows the
 * SQL comparison that takes a hundred times as long.
 */
static bool
is_wanted(const char *row, void *arg)
{
	const Search *search = arg;
	MtmParameters params;
	const char *query;
	ListCell   *lc;

	foreach(lc, search->words)
	{
		if (!has_word(row, lfirst(lc)))
			return false;
	}
	params = search->ref->params;
	params.types[params.n] = TEXTOID;
	params.values[params.n++] = CStringGetTextDatum(row);
	/* The parent's column names are valid for any of its partitions too */
	query = psprintf("SELECT FROM (SELECT ($%d::%s).*) x WHERE %s", params.n, table_name(search->table), condition(search->ref, true));
	/* Parsing the row can fail, for example on a domain constraint that is NOT VALID */
	return mtm_own_sql_try(search->table, query, &params, NULL, NULL) > 0;
}

/* ---- restoring the deleted parent ---- */

static bool
is_referred_to(const MtmForeignKey *key, const char *column)
{
	AttrNumber	attnum = get_attnum(key->parent, column);

	for (int i = 0; i < key->n; i++)
	{
		if (key->parent_column[i] == attnum)
			return true;
	}
	return false;
}

/*
 * After a violation of the given unique index, marks its columns to be inserted as NULL, if they are
 * nullable and not referenced by the foreign key.  Returns false if no further column qualifies.
 */
static bool
leave_out(const MtmForeignKey *key, Relation rel, const char *index_name, bool *null_column)
{
	Oid			oid = get_relname_relid(index_name, RelationGetNamespace(rel));
	Relation	index;
	bool		any = false;

	if (!list_member_oid(RelationGetIndexList(rel), oid))
		return false;
	index = index_open(oid, AccessShareLock);
	for (int i = 0; i < index->rd_index->indnkeyatts; i++)
	{
		int			c = index->rd_index->indkey.values[i] - 1;
		Form_pg_attribute att = c >= 0 ? TupleDescAttr(RelationGetDescr(rel), c) : NULL;

		if (att != NULL && !att->attnotnull && !null_column[c] && !is_referred_to(key, NameStr(att->attname)))
			any = null_column[c] = true;
	}
	index_close(index, NoLock);
	return any;
}

/* Returns an INSERT statement for the row whose text is $1 */
static char *
insertion(Relation rel, const bool *null_column)
{
	Oid			relid = RelationGetRelid(rel);
	StringInfoData columns;
	StringInfoData values;

	initStringInfo(&columns);
	initStringInfo(&values);
	for (int i = 0; i < RelationGetDescr(rel)->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), i);
		const char *comma = columns.len > 0 ? ", " : "";
		const char *name = quote_identifier(NameStr(att->attname));

		if (att->attisdropped || att->attgenerated != '\0')
			continue;
		appendStringInfo(&columns, "%s%s", comma, name);
		appendStringInfo(&values, "%s%s", comma, null_column[i] ? "NULL" : psprintf("(r).%s", name));
	}
	return psprintf("INSERT INTO %s AS x (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM (SELECT $1::%s AS r) s RETURNING %s",
					table_name(relid), columns.data, values.data, table_name(relid), found_row(relid));
}

static MtmFoundRow *
insert_again(const MtmForeignKey *key, Oid table, const char *row)
{
	Relation	rel = relation_open(table, AccessShareLock);
	bool	   *null_column = palloc0(sizeof(bool) * RelationGetNumberOfAttributes(rel));
	MtmParameters text = {1, {TEXTOID}, {CStringGetTextDatum(row)}};
	List	   *rows = NIL;
	char	   *index;

	while (mtm_own_sql_try(table, insertion(rel, null_column), &text, &rows, &index) == 0)
	{
		if (index == NULL || !leave_out(key, rel, index, null_column))
			break;
	}
	relation_close(rel, NoLock);
	return rows != NIL ? linitial(rows) : NULL;
}

MtmFoundRow *
mtm_reference_restore_parent(const MtmReference *ref)
{
	Oid			parent = ref->key.parent;
	List	   *tables = get_rel_relkind(parent) == RELKIND_PARTITIONED_TABLE ?
		find_all_inheritors(parent, AccessShareLock, NULL) : list_make1_oid(parent);
	Search		search = {.ref = ref,.words = words_of(ref)};
	MtmFoundRow *restored = NULL;

	/* Parse the row under the settings with which it was saved, or a money value could change */
	int			settings = mtm_text_settings_begin();

	for (int i = 0; i < list_length(tables) && restored == NULL; i++)
	{
		const char *row;

		search.table = list_nth_oid(tables, i);
		row = mtm_deleted_find(search.table, is_wanted, &search);
		if (row != NULL)
			restored = insert_again(&ref->key, search.table, row);
	}
	mtm_text_settings_end(settings);
	return restored;
}
