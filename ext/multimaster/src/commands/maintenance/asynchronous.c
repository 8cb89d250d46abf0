/*-------------------------------------------------------------------------
 *
 * asynchronous.c
 *		CREATE and DROP INDEX CONCURRENTLY in an asynchronous cluster.
 *
 * There is no common log, so all nodes agree on each step as on any other DDL.
 *
 * Y1. The merge resolves conflicts in a unique index only while it is valid.  So that changes only
 *	   while the table is closed and merged everywhere.  No other step closes a table.
 * Y2. Until then the merge can bring duplicates together.  The search for them runs while the table
 *	   is open, and is repeated after closing only if the merge has met a possible one meanwhile.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "catalog/index.h"
#include "storage/lmgr.h"
#include "utils/snapmgr.h"

#include "async/ddl_agreement/agree.h"
#include "base/compat/relation.h"
#include "locks/tables/table_lock.h"
#include "concurrent_private.h"

/* Lets the current writers of the table finish, without blocking new ones */
static void
wait_for_writers(Oid table)
{
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, table);
	WaitForLockers(tag, ShareLock, false);
}

/* Could the table's rows be named by this index? */
static bool
may_be_key(Form_pg_index form)
{
	Relation	table;
	bool		result;

	if (!mtm_shared->eventual || !form->indisunique)
		return false;
	table = table_open(form->indrelid, AccessShareLock);
	result = !OidIsValid(mtm_primary_key_index(table)) || table->rd_rel->relreplident == REPLICA_IDENTITY_INDEX;
	for (int i = 0; i < form->indnkeyatts; i++)
		result &= form->indkey.values[i] > 0 && TupleDescAttr(table->rd_att, form->indkey.values[i] - 1)->attnotnull;
	table_close(table, NoLock);
	return result;
}

void
mtm_async_validity_changed(Oid index)
{
	Form_pg_index form = mtm_index_form(index);

	if (!may_be_key(form))
		return;
	/* Writers that wait at the gate have already looked up the table's key */
	LockRelationOid(form->indrelid, ShareLock);
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_key_seed_change(form->indrelid);
	PopActiveSnapshot();
}

/* Y1 */
void
mtm_async_agree_on_validity(Oid index)
{
	Form_pg_index form = mtm_index_form(index);

	/* writers must then wait for that lock, rather than at the gate */
	if (may_be_key(form) && mtm_agree_begin_confined() && mtm_agree_takes_locks())
	{
		mtm_table_lock(form->indrelid, ShareLock, false);
		mtm_agree_close_locked(form->indrelid, true);
	}
	else
		mtm_agree_close(form->indisunique ? list_make1_oid(form->indrelid) : NIL, NIL);
	mtm_async_validity_changed(index);
}

/* Y2 */
void
mtm_async_verify_unique(Oid index)
{
	uint32		suspects = pg_atomic_read_u32(&mtm_journal->possible_duplicates);

	/* a merge that has counted one already must be visible to the search */
	wait_for_writers(mtm_index_form(index)->indrelid);
	mtm_unique_verify(index);
	mtm_async_agree_on_validity(index);
	if (pg_atomic_read_u32(&mtm_journal->possible_duplicates) != suspects)
		mtm_unique_verify(index);
}

void
mtm_build_note_possible_duplicate(void)
{
	(void) pg_atomic_fetch_add_u32(&mtm_journal->possible_duplicates, 1);
}
