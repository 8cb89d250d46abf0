/*-------------------------------------------------------------------------
 *
 * lock_list.c
 *		Locks that the applier must take on other nodes.
 *
 * A transaction elsewhere that holds a row's lock in a conflicting mode is
 * aborted when the applier writes the row.  For a row that was only locked
 * (SELECT ... FOR UPDATE and the like) there is no write; so the lock itself
 * travels, and the applier takes it.  The same goes for LOCK TABLE.  The lock
 * of a foreign key check (FOR KEY SHARE) travels only with a transaction that is
 * prepared, because that holds it for longer than the log can tell (L4).  Else
 * what conflicts with it carries an explicit seen instead (README.md).
 *
 * L1. A transaction that only locks stays empty: a lock of a table enters the
 *	   write set before the first change that follows it, locks of rows at the
 *	   commit of a transaction that has changes.
 * L2. The lock of a row does not travel if a write of the same transaction
 *	   stands for it: a write of the row in that mode or a stronger one, DDL or
 *	   TRUNCATE of its table.  Only those can have made the row or the table's
 *	   name vanish, so the applier finds what it is told to lock.
 * L3. The locked rows of a relation whose keys are coarse become one lock of
 *	   the table.
 * L4. FOR KEY SHARE locks are listed only where transactions can be prepared.
 *	   What is too many of them, or cannot be named on other nodes, makes that
 *	   PREPARE TRANSACTION fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/twophase.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"

#include "capture.h"

typedef struct LockItem
{
	MtmRelation *rel;			/* NULL: a statement */
	uint64		hash;
	LockTupleMode mode;
	char	   *data;			/* identity of the row; the encoded statement */
	size_t		len;
	uint64		at;				/* statement: its place in the write set, or NONE */
} LockItem;

#define NONE	PG_UINT64_MAX

/* Rows locked FOR KEY SHARE that a prepared transaction may have */
#define MAX_KEY_SHARE	65536

static MemoryContext context = NULL;
static LockItem *items = NULL;
static uint32 n_items = 0;
static uint32 max_items = 0;
static uint32 n_waiting = 0;	/* statements that are not in the write set */
static bool finished = false;
static uint32 n_key_share = 0;
static bool too_many_key_share = false;
static Oid	no_identity = InvalidOid;	/* a table whose locked rows have no name */

static void
push(MtmRelation *rel, uint64 hash, LockTupleMode mode, const StringInfo bytes)
{
	char	   *data;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "multimaster locks",
										ALLOCSET_DEFAULT_SIZES);
	if (n_items == max_items)
	{
		uint32		n = Max(max_items * 2, 16);

		if (items == NULL)
			items = MemoryContextAlloc(context, sizeof(*items) * n);
		else
			items = repalloc_huge(items, sizeof(*items) * n);
		max_items = n;
	}
	data = MemoryContextAlloc(context, Max(bytes->len, 1));
	memcpy(data, bytes->data, bytes->len);
	items[n_items++] = (LockItem)
	{
		rel, hash, mode, data, bytes->len, NONE
	};
	if (rel == NULL)
		n_waiting++;
	else if (mode == LockTupleKeyShare)
		n_key_share++;
	else
		rel->n_locks++;
}

void
mtm_lock_list_row(MtmRelation *rel, TupleTableSlot *row, uint64 hash, LockTupleMode mode)
{
	StringInfoData identity;

	/* L3: one is enough to say so */
	if (rel->n_locks > 0 && mtm_key_set_is_coarse(rel->key))
		return;
	initStringInfo(&identity);
	mtm_encode_identity(&identity, rel, row);
	push(rel, hash, mode, &identity);
	pfree(identity.data);
}

void
mtm_lock_list_key_share(MtmRelation *rel, TupleTableSlot *row, uint64 hash)
{
	StringInfoData identity;

	if (max_prepared_xacts == 0)
		return;
	if (rel->identity < 0)
		no_identity = rel->relid;
	else if (n_key_share == MAX_KEY_SHARE)
		too_many_key_share = true;
	else
	{
		initStringInfo(&identity);
		mtm_encode_identity(&identity, rel, row);
		push(rel, hash, LockTupleKeyShare, &identity);
		pfree(identity.data);
	}
}

void
mtm_lock_list_statement(const char *text)
{
	StringInfoData statement;

	initStringInfo(&statement);
	mtm_ddl_encode(&statement, text);
	push(NULL, 0, LockTupleExclusive, &statement);
	pfree(statement.data);
	if (!mtm_writeset_is_empty())
		mtm_lock_list_flush();
}

void
mtm_lock_list_flush(void)
{
	for (uint32 i = 0; n_waiting > 0 && i < n_items; i++)
	{
		LockItem   *item = &items[i];
		StringInfoData statement = {item->data, item->len, item->len, 0};
		uint64		at = mtm_writeset_size();

		if (item->rel != NULL || item->at != NONE)
			continue;
		mtm_writeset_append_only(&statement);
		item->at = at;
		n_waiting--;
	}
}

void
mtm_lock_list_cut_back(uint64 size)
{
	for (uint32 i = 0; i < n_items; i++)
	{
		if (items[i].rel == NULL && items[i].at != NONE && items[i].at >= size)
		{
			items[i].at = NONE;
			n_waiting++;
		}
	}
}

uint32
mtm_lock_list_mark(void)
{
	return n_items;
}

void
mtm_lock_list_truncate(uint32 mark)
{
	while (n_items > mark)
	{
		LockItem   *item = &items[--n_items];

		if (item->rel == NULL)
		{
			if (item->at == NONE)
				n_waiting--;
		}
		else if (item->mode == LockTupleKeyShare)
			n_key_share--;
		else
			item->rel->n_locks--;
		pfree(item->data);
	}
}

static void
append_row_lock(const LockItem *item)
{
	MtmRelation *rel = item->rel;
	StringInfoData change;

	initStringInfo(&change);
	mtm_writeset_declare(rel);
	mtm_encode_lock(&change, rel, item->mode, item->data, item->len);
	mtm_writeset_append(&change);
	pfree(change.data);
}

static void
append_table_lock(const MtmRelation *rel)
{
	StringInfoData change;

	initStringInfo(&change);
	mtm_ddl_encode(&change, psprintf("LOCK TABLE ONLY %s IN EXCLUSIVE MODE",
									 quote_qualified_identifier(rel->nspname, rel->relname)));
	mtm_writeset_append(&change);
	pfree(change.data);
}

void
mtm_lock_list_finish(void)
{
	if (finished)
		return;
	finished = true;
	mtm_lock_list_flush();
	for (uint32 i = 0; i < n_items; i++)
	{
		LockItem   *item = &items[i];
		MtmRelation *rel = item->rel;

		if (rel == NULL)
			continue;
		if (mtm_key_set_written(rel->key, CERT_UPDATE) ||
			item->mode == LockTupleKeyShare)
			continue;
		else if (mtm_key_set_is_coarse(rel->key))
		{
			if (rel->n_locks > 0)
				append_table_lock(rel);
			rel->n_locks = 0;
		}
		else if (!mtm_key_set_written(item->hash, item->mode))
			append_row_lock(item);
	}
}

void
mtm_lock_list_finish_prepare(void)
{
	if (OidIsValid(no_identity) && get_rel_name(no_identity) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has locked rows of table \"%s\"",
						get_rel_name(no_identity)),
				 errdetail("The table has no primary key or replica identity index, by which other nodes would find the rows that a foreign key check or FOR KEY SHARE has locked."),
				 errhint("Give the table a primary key, or use ALTER TABLE ... REPLICA IDENTITY USING INDEX.")));
	if (too_many_key_share)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("cannot PREPARE a transaction that has locked more than %d rows for foreign key checks",
						MAX_KEY_SHARE),
				 errhint("Commit it without PREPARE TRANSACTION, or in smaller parts.")));
	mtm_lock_list_finish();
	for (uint32 i = 0; i < n_items; i++)
	{
		const LockItem *item = &items[i];

		if (item->rel != NULL && item->mode == LockTupleKeyShare &&
			!mtm_key_set_written(item->rel->key, CERT_UPDATE) &&
			!mtm_key_set_written(item->hash, CERT_KEY_SHARE))
			append_row_lock(item);
	}
}

pg_attribute_hot void
mtm_lock_list_reset(void)
{
	finished = false;
	n_key_share = 0;
	too_many_key_share = false;
	no_identity = InvalidOid;
	if (context == NULL)
		return;
	for (uint32 i = 0; i < n_items; i++)
	{
		if (items[i].rel != NULL)
			items[i].rel->n_locks = 0;
	}
	MemoryContextDelete(context);
	context = NULL;
	items = NULL;
	n_items = 0;
	max_items = 0;
	n_waiting = 0;
}
