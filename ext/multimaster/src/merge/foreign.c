/*-------------------------------------------------------------------------
 *
 * foreign.c
 *		Foreign keys after a merge: rows that refer to what is not there.
 *
 * One node deletes a row while another one writes a row that refers to it.  Both are merged,
 * and whoever merges the second one does what the constraint says for a deletion: the row
 * that refers is deleted (CASCADE), or refers to nothing (SET NULL), or to the default.
 * Where the constraint forbids the deletion, the deleted row comes back.  If what it says
 * cannot be done, the row that refers is deleted.  One without a key can be neither changed
 * nor deleted: for it the deleted row comes back in any case, if it can.
 *
 * F1. It is looked for from both sides: the parents of rows that were written, and rows that
 *	   refer to what was deleted.
 * F2. What is done is done by SQL statements of this node, and travels as such.  Several nodes
 *	   may do the same, which does no harm.
 * F3. No trigger fires; what follows from a deletion is looked for in the same way.
 * F4. Whoever writes a row that refers to another one locks that one, here as everywhere.  So
 *	   a session of this node is met by one side or the other.
 * F5. What one server allows is no conflict.  So nothing is looked at that PostgreSQL did not
 *	   check at the origin: a reference that has not changed, tables that inherit, rows written
 *	   with the triggers off.  Under a constraint that is NOT VALID a row may never have had
 *	   its parent; there only deletions are looked at, which the row's origin merges, too.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/relation.h"
#include "access/xact.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_inherits.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/syscache.h"

#include "../compat/foreign_key.h"
#include "../compat/row.h"
#include "merge_private.h"

#define MOST_PLANS	64

typedef struct Touched
{
	Oid			relid;
	bool		gone;			/* else written */
	HeapTuple	row;
	HeapTuple	before;			/* what a written one has replaced; NULL: nothing, or not known */
} Touched;

/* Of the entry that is merged */
static List *touched = NIL;

static bool
is_at_work(const Trigger *trigger, int type)
{
	return trigger->tgisinternal && trigger->tgenabled != TRIGGER_DISABLED && RI_FKey_trigger_type(trigger->tgfoid) == type;
}

static bool
has_trigger(Relation rel, int type)
{
	const TriggerDesc *triggers = rel->trigdesc;

	for (int i = 0; triggers != NULL && i < triggers->numtriggers; i++)
	{
		if (is_at_work(&triggers->triggers[i], type))
			return true;
	}
	return false;
}

static void
note(Relation rel, bool gone, TupleTableSlot *row, TupleTableSlot *before, MemoryContext context)
{
	MemoryContext old;
	Touched    *t;

	if (!has_trigger(rel, gone ? RI_TRIGGER_PK : RI_TRIGGER_FK))
		return;
	old = MemoryContextSwitchTo(context);
	t = palloc(sizeof(Touched));
	t->relid = RelationGetRelid(rel);
	t->gone = gone;
	t->row = ExecCopySlotHeapTuple(row);
	t->before = before != NULL ? ExecCopySlotHeapTuple(before) : NULL;
	touched = lappend(touched, t);
	MemoryContextSwitchTo(old);
}

void
mtm_foreign_written(Relation rel, TupleTableSlot *row, TupleTableSlot *before, MemoryContext context)
{
	note(rel, false, row, before, context);
}

void
mtm_foreign_gone(Relation rel, TupleTableSlot *row, MemoryContext context)
{
	note(rel, true, row, NULL, context);
}

void
mtm_foreign_forget(void)
{
	touched = NIL;
}

/* ---- one constraint ---- */

typedef struct Key
{
	Oid			child;
	Oid			parent;
	char		on_delete;
	bool		valid;
	int			n;
	AttrNumber	child_column[INDEX_MAX_KEYS];
	AttrNumber	parent_column[INDEX_MAX_KEYS];
	Oid			equality[INDEX_MAX_KEYS];	/* parent = child */
	int			n_set;
	AttrNumber	set[INDEX_MAX_KEYS];	/* of the child, by SET NULL and SET DEFAULT */
} Key;

static void
read_key(Oid constraint, Key *key)
{
	HeapTuple	tuple = SearchSysCache1(CONSTROID, ObjectIdGetDatum(constraint));
	Form_pg_constraint form;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for constraint %u", constraint);
	form = (Form_pg_constraint) GETSTRUCT(tuple);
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

static char *
table_name(Oid relid)
{
	return quote_qualified_identifier(get_namespace_name(get_rel_namespace(relid)), get_rel_name(relid));
}

/* The rows for which the constraint holds */
static char *
rows_of(Oid relid)
{
	return psprintf("%s%s", get_rel_relkind(relid) == RELKIND_PARTITIONED_TABLE ? "" : "ONLY ", table_name(relid));
}

static char *
column_name(Oid relid, AttrNumber attnum)
{
	return (char *) quote_identifier(get_attname(relid, attnum, false));
}

/* Values of these columns as parameters; false: one is null */
static bool
get_values(HeapTuple row, Oid relid, const AttrNumber *columns, int n, Oid *types, Datum *values)
{
	Relation	rel = relation_open(relid, AccessShareLock);
	bool		all = true;

	for (int i = 0; i < n; i++)
	{
		bool		isnull;

		types[i] = TupleDescAttr(RelationGetDescr(rel), columns[i] - 1)->atttypid;
		values[i] = heap_getattr(row, columns[i], RelationGetDescr(rel), &isnull);
		all = all && !isnull;
	}
	relation_close(rel, NoLock);
	return all;
}

/* "x.a OPERATOR(=) $1 AND ..." */
static char *
condition(const Key *key, Oid relid, const AttrNumber *columns, const Oid *types, bool is_parent)
{
	StringInfoData text;

	initStringInfo(&text);
	for (int i = 0; i < key->n; i++)
	{
		char	   *column = psprintf("x.%s", column_name(relid, columns[i]));
		char	   *value = psprintf("$%d", i + 1);

		if (i > 0)
			appendStringInfoString(&text, " AND ");
		if (is_parent)
			generate_operator_clause(&text, column, get_atttype(relid, columns[i]), key->equality[i], value, types[i]);
		else
			generate_operator_clause(&text, value, types[i], key->equality[i], column, get_atttype(relid, columns[i]));
	}
	return text.data;
}

/* Plans are made once */
static SPIPlanPtr
plan_of(const char *query, int n, Oid *types)
{
	static struct
	{
		char	   *query;
		SPIPlanPtr	plan;
	}			known[MOST_PLANS];
	static int	next = 0;

	for (int i = 0; i < MOST_PLANS; i++)
	{
		if (known[i].query != NULL && strcmp(known[i].query, query) == 0 && SPI_plan_is_valid(known[i].plan))
			return known[i].plan;
	}
	next = (next + 1) % MOST_PLANS;
	if (known[next].query != NULL)
	{
		pfree(known[next].query);
		known[next].query = NULL;
		SPI_freeplan(known[next].plan);
	}
	known[next].plan = SPI_prepare(query, n, types);
	if (known[next].plan == NULL || SPI_keepplan(known[next].plan) != 0)
		elog(ERROR, "could not plan \"%s\"", query);
	known[next].query = MemoryContextStrdup(TopMemoryContext, query);
	return known[next].plan;
}

/*
 * As the owner of the table, whose index expressions, domains and the like run here.  Returns
 * how many rows; copies of those go to rows, if asked for.
 */
static uint64
run(Oid owner_of, const char *query, int n, Oid *types, Datum *values, List **rows)
{
	MemoryContext context = CurrentMemoryContext;
	uint64		processed;
	Relation	rel = relation_open(owner_of, AccessShareLock);
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(rel->rd_rel->relowner,
						   sec_context | SECURITY_RESTRICTED_OPERATION | SECURITY_NOFORCE_RLS);
	relation_close(rel, NoLock);
	if (SPI_connect() != SPI_OK_CONNECT || SPI_execute_plan(plan_of(query, n, types), values, NULL, false, 0) < 0)
		elog(ERROR, "could not run \"%s\"", query);
	processed = SPI_processed;
	for (uint64 i = 0; rows != NULL && i < processed; i++)
	{
		bool		isnull;
		HeapTupleHeader row = mtm_datum_row(SPI_getbinval(SPI_tuptable->vals[i], SPI_tuptable->tupdesc, 1, &isnull));
		HeapTupleData tuple = {.t_len = HeapTupleHeaderGetDatumLength(row),.t_data = row};
		MemoryContext old = MemoryContextSwitchTo(context);

		*rows = lappend(*rows, heap_copytuple(&tuple));
		MemoryContextSwitchTo(old);
	}
	SPI_finish();
	SetUserIdAndSecContext(user, sec_context);
	return processed;
}

/* F2: as a session of this node would, and its own entry */
static uint64
run_own(Oid owner_of, const char *query, int n, Oid *types, Datum *values, List **rows)
{
	volatile uint64 processed = 0;

	mtm_am_applier = false;
	PG_TRY();
	{
		processed = run(owner_of, query, n, types, values, rows);
	}
	PG_FINALLY();
	{
		mtm_am_applier = true;
	}
	PG_END_TRY();
	if (!mtm_writeset_is_empty())
		mtm_journal_write_own(MTM_JOURNAL_PLAIN);
	return processed;
}

/*
 * The same where a constraint may be against it.  False: one is, and nothing has happened.
 * *index: the unique index, if it is one.
 */
static bool
try_own(Oid owner_of, const char *query, int n, Oid *types, Datum *values, List **rows, char *index)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	volatile bool done = false;

	index[0] = '\0';
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		(void) run_own(owner_of, query, n, types, values, rows);
		ReleaseCurrentSubTransaction();
		done = true;
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		mtm_writeset_reset();
		if (ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
			ReThrowError(error);
		if (error->sqlerrcode == ERRCODE_UNIQUE_VIOLATION && error->constraint_name != NULL)
			strlcpy(index, error->constraint_name, NAMEDATALEN);
		FreeErrorData(error);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return done;
}

static bool
has_children(const Key *key, Oid *types, Datum *values)
{
	char	   *where = condition(key, key->child, key->child_column, types, false);

	return run(key->child, psprintf("SELECT 1 FROM %s x WHERE %s LIMIT 1", rows_of(key->child), where), key->n, types,
			   values, NULL) > 0;
}

/* F4 */
static bool
lock_parent(const Key *key, Oid *types, Datum *values)
{
	char	   *where = condition(key, key->parent, key->parent_column, types, true);

	return run(key->parent, psprintf("SELECT 1 FROM %s x WHERE %s FOR KEY SHARE", rows_of(key->parent), where), key->n,
			   types, values, NULL) > 0;
}

/* ---- what is done ---- */

static void
note_rows(Oid relid, bool gone, List *rows, MemoryContext context)
{
	MemoryContext old = MemoryContextSwitchTo(context);
	ListCell   *lc;

	foreach(lc, rows)
	{
		Touched    *t = palloc(sizeof(Touched));

		*t = (Touched) {relid, gone, heap_copytuple(lfirst(lc)), NULL};
		touched = lappend(touched, t);
	}
	MemoryContextSwitchTo(old);
}

/* Rows that refer to a missing one, with the condition by which they were found: into the history */
static List *
lose_children(const Key *key, const char *where, Oid *types, Datum *values)
{
	List	   *rows = NIL;
	ListCell   *lc;
	Relation	rel;

	(void) run(key->child, psprintf("SELECT x.*::%s FROM %s x WHERE %s FOR UPDATE", table_name(key->child),
									rows_of(key->child), where), key->n, types, values, &rows);
	rel = relation_open(key->child, AccessShareLock);
	foreach(lc, rows)
		mtm_conflict_note_row(rel, MTM_CONFLICT_PARENT_MISSING, heap_copy_tuple_as_datum(lfirst(lc), RelationGetDescr(rel)));
	relation_close(rel, NoLock);
	return rows;
}

/* False: another constraint does not allow it */
static bool
set_children(const Key *key, const char *to, const char *where, Oid *types, Datum *values, MemoryContext context)
{
	StringInfoData query;
	char		index[NAMEDATALEN];
	List	   *rows = NIL;

	initStringInfo(&query);
	appendStringInfo(&query, "UPDATE %s x SET ", rows_of(key->child));
	for (int i = 0; i < key->n_set; i++)
		appendStringInfo(&query, "%s%s = %s", i > 0 ? ", " : "", column_name(key->child, key->set[i]), to);
	appendStringInfo(&query, " WHERE %s RETURNING x.*::%s", where, table_name(key->child));
	if (!try_own(key->child, query.data, key->n, types, values, &rows, index))
		return false;
	/* the default may be missing, too */
	note_rows(key->child, false, rows, context);
	return true;
}

/* The columns of a unique index that was in the way, as NULL; false: not all may be */
static bool
leave_out(const char *index, Oid relid, bool *null_column, int natts)
{
	Oid			oid = get_relname_relid(index, get_rel_namespace(relid));
	Relation	rel = OidIsValid(oid) ? RelationIdGetRelation(oid) : NULL;
	bool		any = false;

	if (rel == NULL || rel->rd_index == NULL)
		return false;
	for (int i = 0; i < rel->rd_index->indnkeyatts; i++)
	{
		AttrNumber	attnum = rel->rd_index->indkey.values[i];
		HeapTuple	tuple = attnum > 0 ? SearchSysCacheAttNum(relid, attnum) : NULL;

		if (!HeapTupleIsValid(tuple))
			continue;
		if (!((Form_pg_attribute) GETSTRUCT(tuple))->attnotnull && attnum <= natts && !null_column[attnum - 1])
			any = null_column[attnum - 1] = true;
		ReleaseSysCache(tuple);
	}
	relation_close(rel, NoLock);
	return any;
}

/* Insert the row, in a subtransaction; *index: what was in its way */
static bool
try_insert(Oid relid, char *row, const bool *null_column, char *index)
{
	Relation	rel = relation_open(relid, AccessShareLock);
	StringInfoData columns;
	StringInfoData values;
	Oid			types[] = {TEXTOID};
	Datum		params[] = {CStringGetTextDatum(row)};

	initStringInfo(&columns);
	initStringInfo(&values);
	for (int i = 0; i < RelationGetDescr(rel)->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(RelationGetDescr(rel), i);

		if (att->attisdropped || att->attgenerated != '\0')
			continue;
		appendStringInfo(&columns, "%s%s", columns.len > 0 ? ", " : "", quote_identifier(NameStr(att->attname)));
		appendStringInfo(&values, "%s%s%s", values.len > 0 ? ", " : "", null_column[i] ? "NULL" : "(r).",
						 null_column[i] ? "" : quote_identifier(NameStr(att->attname)));
	}
	relation_close(rel, NoLock);
	return try_own(relid, psprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM (SELECT $1::%s AS r) s",
								   table_name(relid), columns.data, values.data, table_name(relid)), 1, types, params, NULL, index);
}

/* The newest deleted row with these values, as text; NULL: there is none */
static char *
find_deleted(const Key *key, const char *where, Oid *types, Datum *values)
{
	List	   *deleted = mtm_deleted_rows(key->parent);
	Oid			all_types[INDEX_MAX_KEYS + 1];
	Datum		all_values[INDEX_MAX_KEYS + 1];
	char	   *query = psprintf("SELECT ROW() FROM (SELECT ($%d::%s).*) x WHERE %s", key->n + 1, table_name(key->parent), where);
	ListCell   *lc;

	memcpy(all_types, types, sizeof(Oid) * key->n);
	memcpy(all_values, values, sizeof(Datum) * key->n);
	all_types[key->n] = TEXTOID;
	foreach(lc, deleted)
	{
		char		index[NAMEDATALEN];
		List	   *found = NIL;

		all_values[key->n] = CStringGetTextDatum(lfirst(lc));
		/* a domain's constraint that is NOT VALID may be against reading it */
		if (try_own(key->parent, query, key->n + 1, all_types, all_values, &found, index) && found != NIL)
			return lfirst(lc);
	}
	return NULL;
}

static int
number_of_columns(Oid relid)
{
	Relation	rel = relation_open(relid, AccessShareLock);
	int			n = RelationGetNumberOfAttributes(rel);

	relation_close(rel, NoLock);
	return n;
}

/* The deleted row that has these values comes back, without what others have by now */
static bool
restore_row(const Key *key, const char *where, Oid *types, Datum *values, MemoryContext context)
{
	char	   *row = find_deleted(key, where, types, values);
	int			natts = number_of_columns(key->parent);
	bool	   *null_column = palloc0(sizeof(bool) * natts);
	char		index[NAMEDATALEN];
	List	   *restored = NIL;

	if (row == NULL)
		return false;
	while (!try_insert(key->parent, row, null_column, index))
	{
		if (index[0] == '\0' || !leave_out(index, key->parent, null_column, natts))
			return false;
	}
	/* it may refer to others itself */
	(void) run(key->parent, psprintf("SELECT x.*::%s FROM %s x WHERE %s", table_name(key->parent), rows_of(key->parent), where),
			   key->n, types, values, &restored);
	note_rows(key->parent, false, restored, context);
	return restored != NIL;
}

static bool
restore_parent(const Key *key, Oid *types, Datum *values, MemoryContext context)
{
	/* by the names of the columns, which are the same in all partitions */
	char	   *where = condition(key, key->parent, key->parent_column, types, true);
	List	   *tables = get_rel_relkind(key->parent) == RELKIND_PARTITIONED_TABLE ?
		find_all_inheritors(key->parent, AccessShareLock, NULL) : list_make1_oid(key->parent);
	ListCell   *lc;

	foreach(lc, tables)
	{
		Key			of_table = {.parent = lfirst_oid(lc),.n = key->n};

		if (restore_row(&of_table, where, types, values, context))
			return true;
	}
	/* what was in its way may be the very row, from a session that was waited for */
	return lock_parent(key, types, values);
}

/* Nothing has these values of the parent's columns: what about those that refer to them? */
static void
settle_children(const Key *key, Oid *types, Datum *values, MemoryContext context)
{
	char	   *where = condition(key, key->child, key->child_column, types, false);
	bool		can_change = mtm_rows_can_change(key->child);
	const char *to = key->on_delete == FKCONSTR_ACTION_SETNULL ? "NULL" :
		key->on_delete == FKCONSTR_ACTION_SETDEFAULT ? "DEFAULT" : NULL;
	List	   *rows;

	if ((!can_change || key->on_delete == FKCONSTR_ACTION_NOACTION || key->on_delete == FKCONSTR_ACTION_RESTRICT) &&
		restore_parent(key, types, values, context))
		return;
	rows = lose_children(key, where, types, values);
	if (!can_change)
		return;
	/* the default may be the very value */
	if (to == NULL || !set_children(key, to, where, types, values, context) || has_children(key, types, values))
		(void) run_own(key->child, psprintf("DELETE FROM %s x WHERE %s", rows_of(key->child), where), key->n, types,
					   values, NULL);
	/* F3; others may refer to the columns that were set, too */
	note_rows(key->child, true, rows, context);
}

/* F5 */
static bool
refers_as_before(const Touched *t, const Key *key, const Datum *values)
{
	Oid			types[INDEX_MAX_KEYS];
	Datum		before[INDEX_MAX_KEYS];

	if (t->before == NULL || !get_values(t->before, t->relid, key->child_column, key->n, types, before))
		return false;
	for (int i = 0; i < key->n; i++)
	{
		if (!datum_image_eq(values[i], before[i], get_typbyval(types[i]), get_typlen(types[i])))
			return false;
	}
	return true;
}

static void
look_at(const Touched *t, Oid constraint, MemoryContext context)
{
	Key			key;
	Oid			types[INDEX_MAX_KEYS];
	Datum		values[INDEX_MAX_KEYS];
	bool		orphans;

	read_key(constraint, &key);
	if (!get_values(t->row, t->relid, t->gone ? key.parent_column : key.child_column, key.n, types, values))
		return;
	/* the entry may have changed either since; first what is nearly always the answer */
	if (t->gone)
		orphans = has_children(&key, types, values) && !lock_parent(&key, types, values);
	else
		orphans = key.valid && !refers_as_before(t, &key, values) &&
			!lock_parent(&key, types, values) && has_children(&key, types, values);
	if (orphans)
		settle_children(&key, types, values, context);
}

void
mtm_foreign_settle(MemoryContext context)
{
	MtmOwnRights rights;

	if (touched == NIL)
		return;
	mtm_own_rights_begin(&rights);
	/* F3: the list grows */
	for (int i = 0; i < list_length(touched); i++)
	{
		const Touched *t = list_nth(touched, i);
		Relation	rel = relation_open(t->relid, AccessShareLock);
		int			n = rel != NULL && rel->trigdesc != NULL ? rel->trigdesc->numtriggers : 0;
		List	   *constraints = NIL;
		ListCell   *lc;

		for (int j = 0; j < n; j++)
		{
			const Trigger *trigger = &rel->trigdesc->triggers[j];

			if (is_at_work(trigger, t->gone ? RI_TRIGGER_PK : RI_TRIGGER_FK))
				constraints = list_append_unique_oid(constraints, trigger->tgconstraint);
		}
		if (rel != NULL)
			relation_close(rel, NoLock);
		CommandCounterIncrement();
		foreach(lc, constraints)
			look_at(t, lfirst_oid(lc), context);
	}
	touched = NIL;
	mtm_own_rights_end(&rights);
}
