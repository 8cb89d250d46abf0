/*-------------------------------------------------------------------------
 *
 * tables.c
 *		Opens the tables of a batch once, with executor state, and maps the
 *		columns of a change to theirs.
 *
 * A table stays open from its first change to the end of the batch, or to the
 * next statement (DDL, TRUNCATE), which wants it unused.  A link from a
 * transaction's declaration to the open table carries the generation in which
 * it was made, so none survives a close.
 *
 * A session releases its locks on indexes after each statement.  So that we need no more of the
 * lock table than it did, tables are also closed when too many indexes are open.
 *
 * Index expressions are user-defined code, and the applier is a superuser.  They run as the role
 * that wrote the row, in a security-restricted operation.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/tableam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_trigger.h"
#include "commands/trigger.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#include "base/compat/executor.h"
#include "base/compat/relation.h"
#include "base/user_code/shield.h"
#include "replay.h"

MtmBatchUse mtm_batch_use;

static HTAB *tables = NULL;

/* Who wrote the rows that are applied now; InvalidOid: not known */
static Oid	writer = InvalidOid;

/* The open indexes may fill one part in so many of the lock table ... */
#define LOCK_TABLE_SHARE	8
/* How long a failure makes us take precautions */
#define CAUTIOUS_MS			60000

static int	open_indexes = 0;
static uint64 cautious_until_ms = 0;
static bool frugal = false;		/* the lock table has overflowed: one table at a time */
static bool have_failed = false;

static MemoryContext batch_context = NULL;
static uint64 generation = 1;

void
mtm_tables_begin_batch(MemoryContext context)
{
	/* the caller may have caught an error */
	mtm_failing_index_leave();
	batch_context = context;
	mtm_batch_use = (MtmBatchUse) {0};
	if ((frugal || have_failed) && mtm_lease_clock_ms() >= cautious_until_ms)
		frugal = have_failed = false;
	open_indexes = 0;
	tables = NULL;
	generation++;
}

void
mtm_tables_forget(void)
{
	mtm_rows_forget();
	/* tables are left open only by an error, which may have rolled back just a subtransaction */
	if (tables != NULL)
		mtm_row_hash_discard();
	tables = NULL;
	batch_context = NULL;
	generation++;
}

static void
close_table(MtmTable *table)
{
	if (table->scan)
		index_endscan(table->scan);
	if (table->index)
		index_close(table->index, RowExclusiveLock);
	ExecResetTupleTable(table->estate->es_tupleTable, false);
	if (table->indices_open)
		ExecCloseIndices(table->relinfo);
	FreeExecutorState(table->estate);
	table_close(table->rel, NoLock);
}

void
mtm_tables_close_all(void)
{
	HASH_SEQ_STATUS seq;
	MtmTable   *table;

	mtm_rows_before_close();
	open_indexes = 0;
	generation++;
	if (tables == NULL)
		return;
	hash_seq_init(&seq, tables);
	while ((table = hash_seq_search(&seq)) != NULL)
		close_table(table);
	hash_destroy(tables);
	tables = NULL;
}

void
mtm_tables_release_pages(void)
{
	HASH_SEQ_STATUS seq;
	MtmTable   *table;

	if (tables == NULL)
		return;
	hash_seq_init(&seq, tables);
	while ((table = hash_seq_search(&seq)) != NULL)
	{
		if (table->scan != NULL)
			table_index_fetch_reset(table->scan->xs_heapfetch);
	}
}

uint64
mtm_tables_lock_count(void)
{
	return mtm_batch_use.tables + open_indexes;
}

bool
mtm_tables_are_too_many(void)
{
	return open_indexes > (frugal ? 0 : (int64) max_locks_per_xact * MaxBackends / LOCK_TABLE_SHARE);
}

void
mtm_tables_make_room(const MtmChangeRelation *rel)
{
	const MtmTableLink *link = rel->apply_state;

	if ((link == NULL || link->generation != generation) && mtm_tables_are_too_many())
		mtm_tables_close_all();
}

void
mtm_tables_note_failure(const ErrorData *error)
{
	mtm_failing_index_note_failure(error);
	if (error->sqlerrcode == ERRCODE_OUT_OF_MEMORY)
		frugal = true;
	else if (!mtm_error_is_transient(error->sqlerrcode))
		have_failed = true;
	else
		return;
	cautious_until_ms = mtm_lease_clock_ms() + CAUTIOUS_MS;
}

bool
mtm_tables_have_failed(void)
{
	return have_failed;
}

static bool
has_names(Relation rel, const Form_pg_index index)
{
	for (int i = 0; i < index->indnkeyatts; i++)
	{
		AttrNumber	attnum = index->indkey.values[i];

		if (attnum > 0 &&
			mtm_type_names_objects(TupleDescAttr(RelationGetDescr(rel), attnum - 1)->atttypid))
			return true;
	}
	return false;
}

/*
 * Unique indexes of values that name objects: a number from another node, of an object
 * that is not here, may be that of one which is.
 */
static List *
not_enforced(const ResultRelInfo *relinfo)
{
	List	   *result = NIL;

	for (int i = 0; i < relinfo->ri_NumIndices; i++)
	{
		Form_pg_index index = relinfo->ri_IndexRelationDescs[i]->rd_index;

		if (index->indisunique && has_names(relinfo->ri_RelationDesc, index))
			result = lappend_oid(result, index->indexrelid);
	}
	return result;
}

void
mtm_table_open_indexes(MtmTable *table)
{
	MemoryContext old;
	MtmOwnerSwitch save;

	if (table->indices_open)
		return;
	old = MemoryContextSwitchTo(table->estate->es_query_cxt);
	/* constant parts of expressions are evaluated now */
	mtm_table_enter(table, &save);
	mtm_expressions_open_indexes(table);
	mtm_table_leave(&save);
	table->indices_open = true;
	open_indexes += table->relinfo->ri_NumIndices;
	mtm_invalid_indexes_find(table);
	mtm_expressions_prepare(table);
	table->not_enforced = not_enforced(table->relinfo);
	for (int i = 0; i < table->relinfo->ri_NumIndices; i++)
		table->has_checked_late |= !table->relinfo->ri_IndexRelationDescs[i]->rd_index->indimmediate;
	MemoryContextSwitchTo(old);
}

static void
prepare_executor(MtmTable *table)
{
	Relation	rel = table->rel;
	TupleDesc	desc = RelationGetDescr(rel);
	RangeTblEntry *rte;
	Bitmapset  *updated = NULL;
	int			i;

	rte = makeNode(RangeTblEntry);
	rte->rtekind = RTE_RELATION;
	rte->relid = RelationGetRelid(rel);
	rte->relkind = rel->rd_rel->relkind;
	rte->rellockmode = table->lockmode;

	/* The row travels whole, so any column may be new */
	for (i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		if (!att->attisdropped && att->attgenerated == '\0')
			updated = bms_add_member(updated, att->attnum - FirstLowInvalidHeapAttributeNumber);
	}
	mtm_init_range_table(table->estate, rte, updated);

	table->relinfo = makeNode(ResultRelInfo);
	InitResultRelInfo(table->relinfo, rel, 1, NULL, 0);
	if (!mtm_has_triggers(rel, TRIGGER_TYPE_ROW))
		table->relinfo->ri_TrigDesc = NULL;
	table->has_generated = desc->constr != NULL && desc->constr->has_generated_stored;
	table->new_slot = table_slot_create(rel, &table->estate->es_tupleTable);
	table->old_slot = table_slot_create(rel, &table->estate->es_tupleTable);
}

static void
undefined_table(const MtmChangeRelation *rel)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_TABLE),
			 errmsg("table \"%s.%s\" does not exist on this node", rel->nspname, rel->relname)));
}

/*
 * Extensions such as pg_cron cache a table's rows, and announce changes with a statement-level
 * trigger in C that invalidates its relcache entry.  Such triggers do not fire for applied rows.
 */
static void
invalidate_extension_caches(Relation rel)
{
	bool		found = false;

	for (int i = 0; rel->trigdesc != NULL && i < rel->trigdesc->numtriggers && !found; i++)
	{
		const Trigger *trigger = &rel->trigdesc->triggers[i];

		found = !TRIGGER_FOR_ROW(trigger->tgtype) && !trigger->tgisinternal &&
			GetSysCacheOid1(PROCOID, Anum_pg_proc_prolang, ObjectIdGetDatum(trigger->tgfoid)) == ClanguageId;
	}
	if (found)
		CacheInvalidateRelcache(rel);
}

static MtmTable *
open_table(const MtmChangeRelation *rel, LOCKMODE lockmode)
{
	MtmTableKey key;
	MtmTable   *table;
	Relation	local;
	RangeVar   *name;
	bool		found;
	MemoryContext old;

	memset(&key, 0, sizeof(key));
	namestrcpy(&key.nspname, rel->nspname);
	namestrcpy(&key.relname, rel->relname);
	if (tables == NULL)
	{
		HASHCTL		ctl = {0};

		ctl.keysize = sizeof(MtmTableKey);
		ctl.entrysize = sizeof(MtmTable);
		ctl.hcxt = batch_context;
		tables = hash_create("multimaster applier tables", 16, &ctl,
							 HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	table = hash_search(tables, &key, HASH_FIND, NULL);
	if (table)
		return table;

	name = makeRangeVar((char *) rel->nspname, (char *) rel->relname, -1);
	local = table_openrv_extended(name, lockmode, true);
	if (local == NULL)
		undefined_table(rel);
	if (local->rd_rel->relkind != RELKIND_RELATION && local->rd_rel->relkind != RELKIND_MATVIEW)
		ereport(ERROR,
				(errcode(ERRCODE_WRONG_OBJECT_TYPE),
				 errmsg("\"%s.%s\" is not a table on this node", rel->nspname, rel->relname)));

	invalidate_extension_caches(local);
	mtm_batch_use.tables++;
	/* the one for lookups */
	open_indexes++;

	/* Entered only when complete, so that a close never meets half a table */
	old = MemoryContextSwitchTo(batch_context);
	{
		MtmTable	fresh = {0};

		fresh.rel = local;
		fresh.lockmode = lockmode;
		fresh.owner = local->rd_rel->relowner;
		fresh.owner_is_superuser = superuser_arg(fresh.owner);
		fresh.estate = CreateExecutorState();
		/* goes when it is closed: one entry may have it opened anew for each row */
		MemoryContextSwitchTo(fresh.estate->es_query_cxt);
		prepare_executor(&fresh);
		table = hash_search(tables, &key, HASH_ENTER, &found);
		fresh.key = key;
		*table = fresh;
	}
	MemoryContextSwitchTo(old);
	return table;
}

/*
 * Local column -> column of the change.  Every column that travelled must be
 * here.
 */
static MtmTableLink *
make_link(MtmChangeRelation *rel, MtmTable *table)
{
	MemoryContext context = GetMemoryChunkContext(rel);
	TupleDesc	desc = RelationGetDescr(table->rel);
	MtmTableLink *link = MemoryContextAllocZero(context, sizeof(MtmTableLink));
	int			matched = 0;
	int			i;
	int			j;

	link->source = MemoryContextAlloc(context, sizeof(int) * Max(desc->natts, 1));
	for (i = 0; i < desc->natts; i++)
	{
		Form_pg_attribute att = TupleDescAttr(desc, i);

		link->source[i] = -1;
		if (att->attisdropped || mtm_is_virtual(att))
			continue;
		/* the same place nearly always */
		for (j = 0; j < rel->natts; j++)
		{
			int			at = (matched + j) % rel->natts;

			if (strcmp(rel->attname[at], NameStr(att->attname)) == 0)
			{
				link->source[i] = at;
				matched++;
				break;
			}
		}
		if (link->source[i] < 0 && att->attgenerated != '\0')
			link->lacks_generated = true;
	}
	if (matched < rel->natts)
	{
		for (j = 0; j < rel->natts; j++)
		{
			for (i = 0; i < desc->natts && link->source[i] != j; i++)
				;
			if (i == desc->natts)
				ereport(ERROR,
						(errcode(ERRCODE_UNDEFINED_COLUMN),
						 errmsg("column \"%s\" of table \"%s.%s\" does not exist on this node",
								rel->attname[j], rel->nspname, rel->relname)));
		}
	}
	link->table = table;
	link->generation = generation;
	return link;
}

static MtmTableLink *
find_link(MtmChangeRelation *rel, LOCKMODE lockmode)
{
	MtmTableLink *l = rel->apply_state;

	if (l == NULL || l->generation != generation)
	{
		rel->apply_state = make_link(rel, open_table(rel, lockmode));
		if (l != NULL)
		{
			pfree(l->source);
			pfree(l);
		}
	}
	return rel->apply_state;
}

MtmTable *
mtm_table_open(const MtmChange *change, MtmTableLink **link)
{
	/* CREATE INDEX and the like block writes, but not row locks */
	const LOCKMODE lockmode = change->kind == MTM_CHANGE_LOCK ? RowShareLock : RowExclusiveLock;

	*link = find_link(change->rel, lockmode);
	if ((*link)->table->lockmode < lockmode)
	{
		/* under the weaker lock, it may have got new indexes and triggers */
		mtm_tables_close_all();
		*link = find_link(change->rel, lockmode);
	}
	return (*link)->table;
}

void
mtm_tables_set_writer(Oid role)
{
	writer = role;
}

Oid
mtm_tables_writer(void)
{
	return writer;
}

/*
 * The same code has just run for the same row as the writer, so that role can run it and gives
 * it no new privileges.  The owner is tried only after a failure: a release before 1.6 lets a
 * row commit after a REVOKE that it has not seen.
 */
void
mtm_table_enter_for(const MtmTable *table, Oid row_writer, MtmOwnerSwitch *save)
{
	Oid			role = OidIsValid(row_writer) && !mtm_replay_callbacks->changes_rights() ? row_writer : table->owner;

	GetUserIdAndSecContext(&save->user, &save->sec_context);
	/* without a writer, the origin has announced no code that could change settings */
	save->switched = OidIsValid(writer) || !table->owner_is_superuser;
	if (!save->switched)
		return;
	SetUserIdAndSecContext(role, save->sec_context |
						   (superuser_arg(role) ? SECURITY_LOCAL_USERID_CHANGE : SECURITY_RESTRICTED_OPERATION));
	save->guc_level = NewGUCNestLevel();
	if (OidIsValid(writer))
		mtm_search_path_restrict(writer);
}

void
mtm_table_enter(const MtmTable *table, MtmOwnerSwitch *save)
{
	mtm_table_enter_for(table, writer, save);
}

void
mtm_table_leave(const MtmOwnerSwitch *save)
{
	if (!save->switched)
		return;
	AtEOXact_GUC(false, save->guc_level);
	SetUserIdAndSecContext(save->user, save->sec_context);
}
