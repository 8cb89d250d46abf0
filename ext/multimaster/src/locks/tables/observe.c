/*-------------------------------------------------------------------------
 *
 * observe.c
 *		Extends the table locks that a statement takes by itself to all nodes.
 *
 * PostgreSQL has no hook for locks.  Instead we look at the session's locks whenever one of the other
 * hooks is called, and take the new ones on the other nodes.  Until then those nodes keep writing the
 * table, and the appliers here pass the lock (../manager/lockers.c, L5).  Their rows are ordered before
 * the statement, and they do not see its uncommitted definitions.
 *
 * O1. The statement does not read or replace the rows of a table before all its locks are confirmed.  It
 *	   first creates an object, parses a query, or begins a scan, and we catch up at each of these points.
 * O2. Statements for which that is not true run without L5, and are aborted if they block an applier.
 * O3. The locks that the transaction held before the statement are in use, so nobody passes them.
 * O4. Catching up costs time in proportion to the new locks, because a restore holds thousands.  PostgreSQL
 *	   appends to a process's lists, so we read these backward as far as a lock that cannot get any stronger.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/tableam.h"
#include "access/xact.h"
#include "catalog/pg_class.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "base/compat/sequence.h"
#include "table_lock_private.h"

typedef struct Known
{
	Oid			relid;			/* hash key */
	LOCKMASK	modes;			/* that we have dealt with */
	bool		created;		/* by this transaction, so that nobody else can see it */
} Known;

bool		mtm_observes_locks = false;

/* TRUNCATE of a table whose rows are not replicated concerns only this node */
static bool only_shared = false;
static bool deferring = false;
static const Node *current_stmt = NULL;

/* In TopTransactionContext */
static HTAB *known = NULL;
static List *upgradable = NIL;	/* the entries without ACCESS EXCLUSIVE, and some others */
static bool list_is_incomplete = false;

static bool
is_final(const Known *entry)
{
	return entry->created || (entry->modes & LOCKBIT_ON(AccessExclusiveLock)) != 0;
}

static Known *
enter(Oid relid)
{
	Known	   *entry;
	bool		found;

	if (known == NULL)
		known = hash_create("multimaster observed locks", 32,
							&(HASHCTL) {.keysize = sizeof(Oid),.entrysize = sizeof(Known),.hcxt = TopTransactionContext},
							HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	entry = hash_search(known, &relid, HASH_ENTER, &found);
	if (!found)
	{
		MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

		*entry = (Known) {.relid = relid};
		upgradable = lappend(upgradable, entry);
		MemoryContextSwitchTo(old);
	}
	return entry;
}

static LOCKMASK
held_modes(Oid relid)
{
	LOCKMASK	modes = 0;
	LOCKTAG		tag;

	SET_LOCKTAG_RELATION(tag, MyDatabaseId, relid);
	for (LOCKMODE mode = ShareUpdateExclusiveLock; mode <= AccessExclusiveLock; mode++)
		modes |= mtm_lock_held_by_me(&tag, mode) ? LOCKBIT_ON(mode) : 0;
	return modes;
}

/* O4 */
static void
read_partition(int partition)
{
	if (mtm_has_no_lock(partition))
		return;
	LWLockAcquire(LockHashPartitionLockByIndex(partition), LW_SHARED);
	for (PROCLOCK *held = NULL; (held = mtm_older_my_lock(partition, held)) != NULL;)
	{
		const LOCKTAG *tag = &held->tag.myLock->tag;

		if (tag->locktag_type == LOCKTAG_RELATION && tag->locktag_field1 == MyDatabaseId &&
			tag->locktag_field2 >= FirstNormalObjectId &&
			(enter(tag->locktag_field2)->modes & LOCKBIT_ON(AccessExclusiveLock)) != 0)
			break;
	}
	LWLockRelease(LockHashPartitionLockByIndex(partition));
}

static void
complete_list(void)
{
	MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);
	HASH_SEQ_STATUS scan;
	Known	   *entry;

	upgradable = list_truncate(upgradable, 0);
	hash_seq_init(&scan, known);
	while ((entry = hash_seq_search(&scan)) != NULL)
		upgradable = lappend(upgradable, entry);
	list_is_incomplete = false;
	MemoryContextSwitchTo(old);
}

/* Parents usually come before their children, and tables before their indexes */
static int
compare_entries(const ListCell *a, const ListCell *b)
{
	const Oid	x = ((const Known *) lfirst(a))->relid;
	const Oid	y = ((const Known *) lfirst(b))->relid;

	return (x > y) - (x < y);
}

/* The entries of the relations with locks that we have not dealt with */
static List *
find_new_locks(void)
{
	List	   *found = NIL;
	int			n = 0;

	if (list_is_incomplete)
		complete_list();
	for (int partition = 0; partition < NUM_LOCK_PARTITIONS; partition++)
		read_partition(partition);
	for (int i = 0; i < list_length(upgradable); i++)
	{
		Known	   *entry = list_nth(upgradable, i);

		if (entry->created)
			entry->modes = held_modes(entry->relid);
		else if (!is_final(entry) && (held_modes(entry->relid) & ~entry->modes) != 0)
			found = lappend(found, entry);
		if (!is_final(entry))
			lfirst(list_nth_cell(upgradable, n++)) = entry;
	}
	upgradable = list_truncate(upgradable, n);
	list_sort(found, compare_entries);
	return found;
}

/* Can only a process that has a lock on its table get at this relation, and is that excluded? */
static bool
is_part_of_locked_table(Oid relid)
{
	const Oid	table = mtm_table_of_index(relid);

	return get_rel_relkind(relid) == RELKIND_TOASTVALUE || get_rel_relkind(table) == RELKIND_TOASTVALUE ||
		(OidIsValid(table) && (held_modes(table) & LOCKBIT_ON(AccessExclusiveLock)) != 0);
}

/* Appliers never meet such a lock, or meet another one first */
static bool
is_irrelevant(Oid relid)
{
	return get_rel_relkind(relid) == '\0' || get_rel_persistence(relid) == RELPERSISTENCE_TEMP || is_part_of_locked_table(relid);
}

/* Calls the function for each new lock, in the strongest mode first.  Returns false if there was none. */
static bool
for_each_new_lock(void (*action) (Oid relid, LOCKMODE mode))
{
	List	   *found = find_new_locks();
	ListCell   *lc;

	if (found == NIL)
		return false;
	foreach(lc, found)
	{
		Known	   *entry = lfirst(lc);
		const LOCKMASK modes = held_modes(entry->relid) & ~entry->modes;

		for (LOCKMODE mode = AccessExclusiveLock; mode >= ShareUpdateExclusiveLock; mode--)
		{
			if ((modes & LOCKBIT_ON(mode)) != 0 && !is_irrelevant(entry->relid))
				action(entry->relid, mode);
		}
		entry->modes |= modes;
	}
	list_free(found);
	return true;
}

static void
extend(Oid relid, LOCKMODE mode)
{
	if (!only_shared || mtm_table_is_shared(relid))
		(void) mtm_table_lock_as_ddl(relid, mode);
	if (!mtm_table_lock_is_held(relid, mode))
		mtm_table_lock_keep_local(relid, mode);
}

bool
mtm_table_locks_catch_up(void)
{
	return mtm_observes_locks && !mtm_table_lock_in_progress() && !IsInParallelMode() && for_each_new_lock(extend);
}

static bool
has_new_file(Oid relid)
{
	Relation	rel = RelationIdGetRelation(relid);
	const bool	replaced = rel == NULL || mtm_rel_first_file_subid(rel) != InvalidSubTransactionId;

	if (rel != NULL)
		RelationClose(rel);
	return replaced;
}

/* O3 */
static void
note_earlier_locks(void)
{
	ListCell   *lc;

	/*
	 * In an asynchronous cluster, LOCK TABLE does not keep out the rows of other nodes.  If it is followed
	 * by DDL, the merge must still get through, or that DDL would wait for it forever.
	 */
	if (!mtm_claims_apply() && !mtm_writeset_has_ddl())
	{
		bool		in_use = false;

		foreach(lc, find_new_locks())
			in_use |= has_new_file(((Known *) lfirst(lc))->relid);
		if (!in_use)
			return;
	}
	(void) for_each_new_lock(mtm_locker_note_in_use);
}

/* O2: these copy or rebuild files without calling a hook first */
static bool
may_defer(const Node *stmt)
{
	return !IsA(stmt, AlterTableMoveAllStmt) && !IsA(stmt, ClusterStmt) && !IsA(stmt, ReindexStmt) && !IsA(stmt, VacuumStmt);
}

static void
set_deferring(bool on)
{
	deferring = on;
	mtm_locker_set_deferring(on);
}

void
mtm_table_locks_observe(Node *stmt)
{
	Oid			outdated;

	/* without a utility statement, nothing would end it */
	if (mtm_observes_locks || stmt != current_stmt)
		return;
	note_earlier_locks();
	mtm_observes_locks = true;
	only_shared = IsA(stmt, TruncateStmt);
	(void) mtm_locker_take_outdated();
	set_deferring(may_defer(stmt));
	(void) mtm_table_locks_catch_up();

	/* A migration that has copied a table under such a local lock would drop the rows that came just now. */
	outdated = mtm_locker_take_outdated();
	if (OidIsValid(outdated))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("Table \"%s\" has changed since this transaction locked and read it.", get_rel_name(outdated)),
				 errhint("In an asynchronous cluster, LOCK TABLE excludes other nodes only from the first DDL statement on.  Run one, such as COMMENT ON TABLE, before reading the table.")));
}

void
mtm_observe_utility(MtmUtility *call)
{
	Node	   *stmt = call->pstmt->utilityStmt;
	const bool	was_observing = mtm_observes_locks;
	const bool	was_deferring = deferring;
	const bool	was_only_shared = only_shared;
	const Node *outer = current_stmt;

	current_stmt = stmt;
	PG_TRY();
	{
		/* a part of another statement, of an extension's script, or of a trigger */
		if (was_observing)
		{
			(void) mtm_table_locks_catch_up();
			only_shared = IsA(stmt, TruncateStmt) || IsA(stmt, LockStmt);
			set_deferring(was_deferring && may_defer(stmt));
			/* other statements do this for themselves */
			if (creating_extension || call->context == PROCESS_UTILITY_SUBCOMMAND)
				mtm_table_lock_for_ddl(stmt);
		}
		mtm_utility_next(call);
		(void) mtm_table_locks_catch_up();
	}
	PG_FINALLY();
	{
		current_stmt = outer;
		mtm_observes_locks = was_observing;
		only_shared = was_only_shared;
		set_deferring(was_deferring);
	}
	PG_END_TRY();
}

void
mtm_observe_object_access(ObjectAccessType access, Oid class, Oid object, int sub)
{
	if (access == OAT_POST_CREATE && class == RelationRelationId && sub == 0)
		enter(object)->created = true;
	(void) mtm_table_locks_catch_up();
}

Snapshot
mtm_observe_scan(Relation relation, Snapshot snapshot, uint32 *flags)
{
	if (RelationGetRelid(relation) < FirstNormalObjectId || held_modes(RelationGetRelid(relation)) < LOCKBIT_ON(ShareLock) ||
		!mtm_table_locks_catch_up() || snapshot == NULL || snapshot->snapshot_type != SNAPSHOT_MVCC ||
		(*flags & SO_TEMP_SNAPSHOT) != 0)
		return snapshot;

	/* O1: a validation has taken its snapshot already, and would miss the rows that we have just waited for */
	*flags |= SO_TEMP_SNAPSHOT;
	return RegisterSnapshot(GetLatestSnapshot());
}

bool
mtm_table_is_new(Oid relid)
{
	const Known *entry = known != NULL ? hash_search(known, &relid, HASH_FIND, NULL) : NULL;

	return entry != NULL && entry->created;
}

void
mtm_observe_locks_released(bool top_level)
{
	HASH_SEQ_STATUS scan;
	Known	   *entry;

	if (top_level)
	{
		known = NULL;
		upgradable = NIL;
		list_is_incomplete = false;
	}
	if (known == NULL)
		return;

	/* An entry that loses ACCESS EXCLUSIVE is not in the list any more, and no memory may be allocated here */
	hash_seq_init(&scan, known);
	while ((entry = hash_seq_search(&scan)) != NULL)
	{
		const bool	was_final = is_final(entry);

		entry->modes &= held_modes(entry->relid);
		list_is_incomplete |= was_final && !is_final(entry);
	}
}
