/*-------------------------------------------------------------------------
 *
 * foreign.c
 *		Foreign keys after a merge: rows that refer to what is not there.
 *
 * This file finds them (F1, F4, F5), and passes them to violations.c.  Before version 1.6 of the
 * extension it also repairs them, as older nodes do:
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
 *	   may do the same, which does no harm if they do it at once.
 * F3. No trigger fires; what follows from a deletion is looked for in the same way.
 * F4. Whoever writes a row that refers to another one locks that one, here as everywhere.  So
 *	   a session of this node is met by one side or the other.
 * F5. What one server allows is no conflict.  So nothing is looked at that PostgreSQL did not
 *	   check at the origin: a reference that has not changed, tables that inherit, rows written
 *	   with the triggers off.  Under a constraint that is NOT VALID a row may never have had
 *	   its parent; there only deletions are looked at, which the row's origin merges, too.
 *	   Nor is a parent missed in a local table: it is at the origin.
 * F6. It ends: first rows only come back, then they are only deleted or set, and no reference
 *	   is set twice.
 * F7. It ends among the nodes, too.  A row comes back with all that it needs to stay, or the
 *	   attempt is taken back.  And all that is done travels as one entry, so that nobody mends a
 *	   state in between.
 * F8. A repair is newer than all that was written since the conflict, and would replace it.  So
 *	   a node that is behind first looks whether the others' repair follows (entries.c, E4).
 *	   One that is joining leaves it to them: it has no rows of its own, and no readers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/relation.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "utils/datum.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/syscache.h"
#include "utils/tuplestore.h"

#include "reference.h"

/* ---- references that are to be looked at ---- */

/* In a temporary file beyond work_mem: an entry may have any number of rows */
typedef struct Queue
{
	MemoryContext context;
	Tuplestorestate *store;
	TupleTableSlot *slot;
	uint64		length;
} Queue;

enum
{
	QUEUE_CONSTRAINT, QUEUE_CAUSE, QUEUE_VALUES, QUEUE_RELATION, QUEUE_TID, QUEUE_COLUMNS
};

/* NULL: none yet */
static Queue *touched = NULL;	/* by the entry that is merged */
static Queue *broken = NULL;	/* by the entries of this transaction */

/* To be ended in the same subtransaction */
static Queue *
queue_begin(void)
{
	MemoryContext context = AllocSetContextCreate(TopTransactionContext, "multimaster queue", ALLOCSET_DEFAULT_SIZES);
	MemoryContext old = MemoryContextSwitchTo(context);
	Queue	   *queue = palloc0(sizeof(Queue));
	TupleDesc	desc = CreateTemplateTupleDesc(QUEUE_COLUMNS);

	TupleDescInitEntry(desc, QUEUE_CONSTRAINT + 1, NULL, OIDOID, -1, 0);
	TupleDescInitEntry(desc, QUEUE_CAUSE + 1, NULL, INT4OID, -1, 0);
	TupleDescInitEntry(desc, QUEUE_VALUES + 1, NULL, BYTEAOID, -1, 0);
	TupleDescInitEntry(desc, QUEUE_RELATION + 1, NULL, OIDOID, -1, 0);
	TupleDescInitEntry(desc, QUEUE_TID + 1, NULL, TIDOID, -1, 0);
	queue->context = context;
	queue->store = tuplestore_begin_heap(false, false, work_mem);
	queue->slot = MakeSingleTupleTableSlot(desc, &TTSOpsMinimalTuple);
	MemoryContextSwitchTo(old);
	return queue;
}

static void
queue_end(Queue **queue)
{
	if (*queue == NULL)
		return;
	tuplestore_end((*queue)->store);
	MemoryContextDelete((*queue)->context);
	*queue = NULL;
}

static void
queue_put(Queue *queue, const MtmReference *ref)
{
	Datum		columns[QUEUE_COLUMNS];
	bool		nulls[QUEUE_COLUMNS] = {false};
	Size		size = VARHDRSZ;
	char	   *bytes = palloc(size);

	for (int i = 0; i < ref->params.n; i++)
	{
		Datum		value = ref->params.values[i];
		int16		len;
		bool		by_value;
		char	   *end;

		get_typlenbyval(ref->params.types[i], &len, &by_value);
		/* the entry may go on to empty the table, with what it has out of line */
		if (len == -1)
			value = PointerGetDatum(PG_DETOAST_DATUM_PACKED(value));
		bytes = repalloc(bytes, size + datumEstimateSpace(value, false, by_value, len));
		end = bytes + size;
		datumSerialize(value, false, by_value, len, &end);
		size = end - bytes;
	}
	SET_VARSIZE(bytes, size);
	columns[QUEUE_CONSTRAINT] = ObjectIdGetDatum(ref->key.constraint);
	columns[QUEUE_CAUSE] = Int32GetDatum(ref->cause);
	columns[QUEUE_VALUES] = PointerGetDatum(bytes);
	columns[QUEUE_RELATION] = ObjectIdGetDatum(ref->relid);
	columns[QUEUE_TID] = PointerGetDatum(&ref->tid);
	tuplestore_putvalues(queue->store, queue->slot->tts_tupleDescriptor, columns, nulls);
	pfree(bytes);
	queue->length++;
}

/* The oldest; there must be one.  Returns false if DDL has dropped its constraint. */
static bool
queue_take(Queue *queue, MtmReference *ref)
{
	const Datum *columns = queue->slot->tts_values;
	char	   *bytes;
	bool		isnull;

	CHECK_FOR_INTERRUPTS();
	if (!tuplestore_gettupleslot(queue->store, true, false, queue->slot))
		elog(ERROR, "a reference that was noted is missing");
	queue->length--;
	slot_getallattrs(queue->slot);
	if (!SearchSysCacheExists1(CONSTROID, columns[QUEUE_CONSTRAINT]))
	{
		ExecClearTuple(queue->slot);
		return false;
	}
	mtm_reference_init(ref, DatumGetObjectId(columns[QUEUE_CONSTRAINT]), DatumGetInt32(columns[QUEUE_CAUSE]));
	bytes = VARDATA_ANY(DatumGetPointer(columns[QUEUE_VALUES]));
	for (int i = 0; i < ref->params.n; i++)
		ref->params.values[i] = datumRestore(&bytes, &isnull);
	ref->relid = DatumGetObjectId(columns[QUEUE_RELATION]);
	ref->tid = *(ItemPointer) DatumGetPointer(columns[QUEUE_TID]);
	ExecClearTuple(queue->slot);
	return true;
}

/* ---- a row's references ---- */

/* Those in which the table is the parent, or the child, and that PostgreSQL checks (F5) */
List *
mtm_foreign_constraints(Relation rel, MtmReferenceCause cause)
{
	int			type = cause == MTM_PARENT_GONE ? RI_TRIGGER_PK : RI_TRIGGER_FK;
	List	   *constraints = NIL;

	for (int i = 0; rel->trigdesc != NULL && i < rel->trigdesc->numtriggers; i++)
	{
		const Trigger *trigger = &rel->trigdesc->triggers[i];

		if (trigger->tgisinternal && trigger->tgenabled != TRIGGER_DISABLED && RI_FKey_trigger_type(trigger->tgfoid) == type)
			constraints = list_append_unique_oid(constraints, trigger->tgconstraint);
	}
	return constraints;
}

/* False: a value is null, or all are as in the row's other version, which may be NULL (F5) */
static bool
read_values(MtmReference *ref, TupleTableSlot *row, TupleTableSlot *other)
{
	bool		same = other != NULL;

	for (int i = 0; i < ref->params.n; i++)
	{
		Form_pg_attribute att = TupleDescAttr(row->tts_tupleDescriptor, ref->columns[i] - 1);
		bool		isnull;

		ref->params.values[i] = slot_getattr(row, att->attnum, &isnull);
		if (isnull)
			return false;
		same = same && !slot_attisnull(other, att->attnum) &&
			datum_image_eq(ref->params.values[i], slot_getattr(other, att->attnum, &isnull), att->attbyval, att->attlen);
	}
	return !same;
}

/* F5 */
static bool
was_checked(const MtmReference *ref)
{
	return ref->cause != MTM_CHILD_WRITTEN || ref->key.valid;
}

static void
note_merged(Relation rel, MtmReferenceCause cause, TupleTableSlot *row, TupleTableSlot *before)
{
	MemoryContext old;
	List	   *constraints;
	ListCell   *lc;

	/* F8 */
	if (mtm_shared->member[mtm_shared->my_id].kind == RAFT_LEARNER)
		return;
	old = MemoryContextSwitchTo(mtm_change_context);
	constraints = mtm_foreign_constraints(rel, cause);
	foreach(lc, constraints)
	{
		MtmReference ref;

		mtm_reference_init(&ref, lfirst_oid(lc), cause);
		if (!was_checked(&ref) || !read_values(&ref, row, before))
			continue;
		if (touched == NULL)
			touched = queue_begin();
		ref.relid = RelationGetRelid(rel);
		ref.tid = row->tts_tid;
		queue_put(touched, &ref);
	}
	list_free(constraints);
	MemoryContextSwitchTo(old);
}

void
mtm_foreign_written(Relation rel, TupleTableSlot *row, TupleTableSlot *before)
{
	note_merged(rel, MTM_CHILD_WRITTEN, row, before);
}

void
mtm_foreign_gone(Relation rel, TupleTableSlot *row)
{
	note_merged(rel, MTM_PARENT_GONE, row, NULL);
}

void
mtm_foreign_changed(Relation rel, TupleTableSlot *before, TupleTableSlot *row)
{
	note_merged(rel, MTM_PARENT_GONE, before, row);
}

static bool
is_set_by(const MtmForeignKey *key, const char *column)
{
	AttrNumber	attnum = get_attnum(key->child, column);

	for (int i = 0; i < key->n_set; i++)
	{
		if (key->set[i] == attnum)
			return true;
	}
	return false;
}

/* F3.  setter, unless NULL: only the columns that it sets have changed */
static void
note_own(Queue *queue, MtmReferenceCause cause, const MtmFoundRow *row, const MtmForeignKey *setter)
{
	Relation	rel = relation_open(row->relid, AccessShareLock);
	ListCell   *lc;

	foreach(lc, mtm_foreign_constraints(rel, cause))
	{
		MtmReference ref;
		bool		changed = setter == NULL;
		bool		isnull = false;

		mtm_reference_init(&ref, lfirst_oid(lc), cause);
		for (int i = 0; i < ref.params.n && !isnull; i++)
		{
			/* by name: a partition may have its columns in another order */
			const char *column = get_attname(row->relid, ref.columns[i], false);

			ref.params.values[i] = GetAttributeByName(row->values, column, &isnull);
			changed = changed || is_set_by(setter, column);
		}
		if (changed && !isnull && was_checked(&ref))
			queue_put(queue, &ref);
	}
	relation_close(rel, NoLock);
}

/* ---- what is done ---- */

static MemoryContext
make_scratch(void)
{
	return AllocSetContextCreate(CurrentMemoryContext, "multimaster references", ALLOCSET_DEFAULT_SIZES);
}

/* F4.  Entries may have changed either side since; first what is nearly always the answer */
static bool
has_orphans(const MtmReference *ref)
{
	if (ref->cause == MTM_PARENT_GONE)
		return mtm_reference_has_children(ref) && !mtm_reference_lock_parent(ref);
	/* F5 */
	return !mtm_reference_lock_parent(ref) && mtm_relation_is_replicated(ref->key.parent) && mtm_reference_has_children(ref);
}

static bool
needs_parent(const MtmForeignKey *key)
{
	return key->on_delete == FKCONSTR_ACTION_NOACTION || key->on_delete == FKCONSTR_ACTION_RESTRICT ||
		!mtm_rows_can_change(key->child);
}

/* False: it could not be set, and nothing else is allowed */
static bool
settle_orphan(Queue *queue, const MtmReference *ref, const MtmFoundRow *orphan, bool only_set)
{
	const MtmForeignKey *key = &ref->key;
	bool		can_change = mtm_rows_can_change(orphan->relid);
	const MtmFoundRow *set = NULL;
	Relation	rel;

	if (can_change && ref->cause != MTM_CHILD_SET &&
		(key->on_delete == FKCONSTR_ACTION_SETNULL || key->on_delete == FKCONSTR_ACTION_SETDEFAULT))
		set = mtm_reference_set_child(ref, orphan);
	if (set == NULL && only_set)
		return false;
	rel = relation_open(key->child, AccessShareLock);
	mtm_conflict_note_row(rel, MTM_CONFLICT_PARENT_MISSING, PointerGetDatum(orphan->values));
	relation_close(rel, NoLock);
	if (set != NULL)
	{
		/* the default may be missing, too, and others may refer to the columns that were set */
		note_own(queue, MTM_CHILD_SET, set, key);
		note_own(queue, MTM_PARENT_GONE, orphan, key);
	}
	else if (can_change)
	{
		mtm_reference_delete_child(ref, orphan);
		note_own(queue, MTM_PARENT_GONE, orphan, NULL);
	}
	return true;
}

/* The second step of F6; returns as settle_orphan() */
static bool
settle_orphans(Queue *queue, bool only_set)
{
	MemoryContext of_row = make_scratch();
	MemoryContext of_reference = make_scratch();
	MemoryContext old = CurrentMemoryContext;
	bool		done = true;

	while (queue->length > 0 && done)
	{
		MtmReference ref;
		List	   *orphans;

		MemoryContextReset(of_reference);
		MemoryContextSwitchTo(of_reference);
		orphans = queue_take(queue, &ref) && has_orphans(&ref) ? mtm_reference_lock_children(&ref) : NIL;
		/* a session may have inserted the parent meanwhile, and children of its own */
		if (orphans == NIL || mtm_reference_lock_parent(&ref))
			continue;
		MemoryContextSwitchTo(of_row);
		for (int i = 0; i < list_length(orphans) && done; i++)
		{
			done = settle_orphan(queue, &ref, list_nth(orphans, i), only_set);
			MemoryContextReset(of_row);
		}
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(of_reference);
	MemoryContextDelete(of_row);
	return done;
}

/*
 * The first step of F6: leaves the references whose parent does not come back.  One that does
 * may be what another has lacked, so the rest is looked at again.
 */
static void
restore_parents(Queue *queue, bool (*restore) (Queue *, const MtmReference *))
{
	MemoryContext of_reference = make_scratch();
	MemoryContext old = MemoryContextSwitchTo(of_reference);
	bool		any = true;

	while (any)
	{
		any = false;
		for (uint64 n = queue->length; n > 0; n--)
		{
			MtmReference ref;

			MemoryContextReset(of_reference);
			if (!queue_take(queue, &ref) || !has_orphans(&ref))
				continue;
			if (needs_parent(&ref.key) && restore(queue, &ref))
				any = true;
			else
				queue_put(queue, &ref);
		}
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(of_reference);
}

/* What it refers to itself is added to the queue */
static bool
restore_one(Queue *queue, const MtmReference *ref)
{
	const MtmFoundRow *parent = mtm_reference_restore_parent(ref);

	if (parent != NULL)
		note_own(queue, MTM_CHILD_WRITTEN, parent, NULL);
	/* what was in its way may be the very row, from a session that was waited for */
	return mtm_reference_lock_parent(ref);
}

/* F7.  An error ends the whole transaction, and this subtransaction with it */
static bool
restore_all_or_none(Queue *unused, const MtmReference *ref)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	Queue	   *needed;
	bool		done;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	needed = queue_begin();
	done = restore_one(needed, ref);
	if (done)
	{
		restore_parents(needed, restore_one);
		done = settle_orphans(needed, true);
	}
	queue_end(&needed);
	if (done)
		ReleaseCurrentSubTransaction();
	else
		RollbackAndReleaseCurrentSubTransaction();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return done;
}

static void
report_orphans(MtmReference *ref, const MtmMergeEntry *entry)
{
	bool		orphaned;
	ListCell   *lc;

	if (ref->cause == MTM_CHILD_WRITTEN)
	{
		if (has_orphans(ref))
			mtm_violation_orphan(ref->relid, &ref->tid, ref->key.constraint, true, entry);
		return;
	}
	if (!mtm_reference_has_children(ref))
		return;
	orphaned = !mtm_reference_lock_parent(ref);
	foreach(lc, mtm_reference_lock_children(ref))
	{
		MtmFoundRow *child = lfirst(lc);

		if (orphaned)
			mtm_violation_orphan(child->relid, &child->tid, ref->key.constraint, false, entry);
		mtm_violation_stray(child->relid, &child->tid, ref->key.constraint, entry);
	}
}

/* Ends the queue; its references that have orphans are reported, or added to broken.  entry may be NULL. */
static void
find_orphans_in_queue(Queue **from, const MtmMergeEntry *entry)
{
	Queue	   *queue = *from;
	MtmOwnRights rights;
	MemoryContext of_reference;
	MemoryContext old;

	if (queue == NULL)
		return;
	*from = NULL;
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_own_rights_begin(&rights);
	of_reference = make_scratch();
	old = MemoryContextSwitchTo(of_reference);
	while (queue->length > 0)
	{
		MtmReference ref;

		MemoryContextReset(of_reference);
		if (!queue_take(queue, &ref))
			continue;
		if (entry != NULL && entry->resolves)
		{
			report_orphans(&ref, entry);
			continue;
		}
		if (!has_orphans(&ref))
			continue;
		if (broken == NULL)
			broken = queue_begin();
		queue_put(broken, &ref);
	}
	MemoryContextSwitchTo(old);
	MemoryContextDelete(of_reference);
	mtm_own_rights_end(&rights);
	PopActiveSnapshot();
	queue_end(&queue);
}

void
mtm_foreign_prepare(void)
{
	if (touched == NULL)
		touched = queue_begin();
}

/* F5: not later, for the next entry may write without checks */
void
mtm_foreign_check(const MtmMergeEntry *entry)
{
	find_orphans_in_queue(&touched, entry);
}

bool
mtm_foreign_is_broken(void)
{
	find_orphans_in_queue(&broken, NULL);
	return broken != NULL;
}

void
mtm_foreign_repair(void)
{
	MtmOwnRights rights;

	if (broken == NULL)
		return;
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_own_rights_begin(&rights);
	/* force.c, O3 */
	if (mtm_differences_have_skipped())
		mtm_difference_keep(MTM_DIFFERENCE_SKIPPED, NULL, NULL, NULL,
							"a foreign key violation was not resolved, because a skipped change may have caused it");
	else
	{
		restore_parents(broken, restore_all_or_none);
		(void) settle_orphans(broken, false);
	}
	queue_end(&broken);
	/* F2, F7 */
	if (!mtm_writeset_is_empty())
		mtm_journal_write_own(MTM_JOURNAL_PLAIN);
	mtm_own_rights_end(&rights);
	PopActiveSnapshot();
}

void
mtm_foreign_discard(void)
{
	queue_end(&touched);
	queue_end(&broken);
}

void
mtm_foreign_forget(void)
{
	touched = broken = NULL;
}
