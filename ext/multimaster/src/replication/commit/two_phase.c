/*-------------------------------------------------------------------------
 *
 * two_phase.c
 *		PREPARE TRANSACTION, COMMIT PREPARED, ROLLBACK PREPARED.
 *
 * All three are entries of the log.  PREPARE is certified as a commit is and
 * carries the transaction's changes; in its turn every node prepares it, under
 * the same identifier and with the same locks.  From then on nothing that
 * conflicts with it can be done on any node, so nothing is ordered behind it that
 * the appliers could not apply.  COMMIT PREPARED makes it visible at its own
 * index.  README.md tells why this is enough.
 *
 * T1. Whether an entry of these three is void (the identifier is in use or does not
 *	   exist, or there are too many) depends on the entries before it alone, so all
 *	   nodes agree, and the client is told.
 * T2. What PostgreSQL is going to refuse is not proposed.
 * T3. The locks of a prepared transaction are the same on all nodes: of rows, also
 *	   FOR KEY SHARE (capture/writeset/lock_list.c), and of relations, whatever their kind.
 *	   Each node drops or replaces an invalid index at its own time, so the locks for merely using one are released.
 * T4. DDL in (seen, index) of a PREPARE conflicts with it by the DDL key, whatever
 *	   it did; what changes or locks a whole table by the table's key.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/twophase.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/lock.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"

#include "capture/writeset/capture.h"
#include "base/compat/locks.h"
#include "commands/ddl/ddl.h"
#include "locks/manager/lock.h"
#include "commands/notify/notify.h"
#include "commands/sequence/sequence.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"
#include "commit_private.h"

/* Identifiers that a node makes when the transaction's own is not free there */
#define NAME_PREFIX		"multimaster:"

#define GID_SEED		UINT64CONST(0x6d746d2d67696421)

/* Whoever has just prepared it holds it for a few microseconds more */
#define BUSY_ATTEMPTS	10000
#define BUSY_SLEEP_US	1000

#define RESERVE_BYTES	(32 * 1024)

#define PREPARED_IS_BUSY	ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE

/* What this transaction ends with; flags 0: neither of the three */
static struct
{
	uint8		flags;			/* WIRE_TXN_PREPARE, WIRE_TXN_FINISH */
	bool		commit;
	bool		valid;			/* not void, as its turn has shown */
	bool		finished;		/* COMMIT or ROLLBACK PREPARED is done */
	uint64		key;
	char		gid[GIDSIZE];
}			current;

/* Of the PREPARE TRANSACTION that runs; PostgreSQL keeps its own to itself */
static char *statement_gid = NULL;

uint8
mtm_two_phase_flags(void)
{
	return current.flags;
}

static uint64
gid_key(const char *gid)
{
	return hash_bytes_extended((const unsigned char *) gid, strlen(gid), GID_SEED);
}

/* ---- names ---- */

static char *
name_if_taken(const char *gid)
{
	char	   *name = psprintf(NAME_PREFIX "%s", gid);

	if (strlen(name) >= GIDSIZE)
		name = psprintf(NAME_PREFIX "%016llx", (unsigned long long) gid_key(gid));
	return name;
}

static const MtmPrepared *
find(List *list, const char *name, Oid database)
{
	ListCell   *lc;

	foreach(lc, list)
	{
		const MtmPrepared *p = lfirst(lc);

		if (strcmp(p->gid, name) == 0 && (!OidIsValid(database) || p->database == database))
			return p;
	}
	return NULL;
}

/* The cluster's prepared transaction gid, among those of this server */
static const MtmPrepared *
find_gid(List *list, const char *gid)
{
	const MtmPrepared *p = find(list, name_if_taken(gid), MyDatabaseId);

	return p != NULL ? p : find(list, gid, MyDatabaseId);
}

/* T1: those that all nodes have */
static List *
only_replicated(List *list)
{
	ListCell   *lc;

	foreach(lc, list)
	{
		if (mtm_db_by_oid(((MtmPrepared *) lfirst(lc))->database).id == MTM_DB_LOCAL)
			list = foreach_delete_current(list, lc);
	}
	return list;
}

char *
mtm_two_phase_local_name(const char *gid)
{
	const MtmPrepared *p = find_gid(mtm_prepared_list(), gid);

	return p != NULL ? p->gid : NULL;
}

char *
mtm_two_phase_new_name(const char *gid)
{
	return find(mtm_prepared_list(), gid, InvalidOid) != NULL ? name_if_taken(gid) : pstrdup(gid);
}

MtmPrepareVoid
mtm_two_phase_void(const char *gid, uint32 max_prepared)
{
	List	   *list = only_replicated(mtm_prepared_list());

	/* all databases share the identifiers and the limit */
	if (find(list, gid, InvalidOid) != NULL || find(list, name_if_taken(gid), InvalidOid) != NULL)
		return MTM_PREPARE_GID_IN_USE;
	if ((uint32) list_length(list) >= max_prepared)
		return MTM_PREPARE_TOO_MANY;
	return MTM_PREPARE_VALID;
}

/* ---- errors, in PostgreSQL's words ---- */

static void
gid_in_use(const char *gid)
{
	ereport(ERROR,
			(errcode(ERRCODE_DUPLICATE_OBJECT),
			 errmsg("transaction identifier \"%s\" is already in use", gid)));
}

static void
gid_unknown(const char *gid)
{
	ereport(ERROR,
			(errcode(ERRCODE_UNDEFINED_OBJECT),
			 errmsg("prepared transaction with identifier \"%s\" does not exist", gid)));
}

static void
too_many_prepared(uint32 max_prepared)
{
	ereport(ERROR,
			(errcode(ERRCODE_OUT_OF_MEMORY),
			 errmsg("maximum number of prepared transactions reached"),
			 errhint("Increase max_prepared_transactions (currently %u) on every node.",
					 max_prepared)));
}

void
mtm_two_phase_rejected(uint64 hash)
{
	if (current.flags == 0 || hash != current.key)
		return;
	if (current.flags & WIRE_TXN_PREPARE)
		gid_in_use(current.gid);
	else
		gid_unknown(current.gid);
}

static bool
tell_outcome(const char *failure)
{
	/* mtm_two_phase_finish() tries again */
	if ((current.flags & WIRE_TXN_FINISH) && geterrcode() == PREPARED_IS_BUSY)
		return false;
	if (!current.valid)
	{
		errmsg("the outcome of prepared transaction \"%s\" is not known here", current.gid);
		errdetail("The applier will resolve it.  This session failed with: %s", failure);
		errhint("See pg_prepared_xacts.");
		return true;
	}
	if (current.flags & WIRE_TXN_PREPARE)
		errmsg("transaction \"%s\" is prepared in the cluster although PREPARE TRANSACTION failed on this node",
			   current.gid);
	else if (current.commit)
		errmsg("prepared transaction \"%s\" is committed in the cluster although that failed on this node",
			   current.gid);
	else
		errmsg("prepared transaction \"%s\" is rolled back in the cluster although that failed on this node",
			   current.gid);
	errdetail("The applier will complete it on this node.  This session failed with: %s", failure);
	errhint("Do not retry it.");
	return true;
}

/* It is ended here, too, and the statement fails after that */
static bool
tell_finished(const char *failure)
{
	if (current.commit)
		errmsg("prepared transaction \"%s\" is committed although the statement failed", current.gid);
	else
		errmsg("prepared transaction \"%s\" is rolled back although the statement failed", current.gid);
	errdetail("This session failed with: %s", failure);
	errhint("Do not retry it.");
	return true;
}

void
mtm_two_phase_begin_truth(void)
{
	current.valid = false;
	mtm_truth_begin(tell_outcome);
}

/* ---- LISTEN, UNLISTEN, NOTIFY ---- */

/* ---- PREPARE TRANSACTION ---- */

/* How many every node has room for; nodes that nothing is known of don't count */
static uint32
room_on_all_nodes(void)
{
	uint32		room = max_prepared_xacts;
	int			disabled_on = 0;

	LWLockAcquire(mtm_shared->status_lock, LW_SHARED);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		const MtmMemberStatus *m = &mtm_shared->member[id];

		if (m->id == 0 || m->referee || !m->status_known || m->id == mtm_my_id())
			continue;
		if (m->figures.max_prepared == 0)
			disabled_on = m->id;
		if (m->figures.max_prepared < room)
			room = m->figures.max_prepared;
	}
	LWLockRelease(mtm_shared->status_lock);
	if (disabled_on != 0)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("prepared transactions are disabled on node %d", disabled_on),
				 errhint("Set max_prepared_transactions to a nonzero value there, and restart that server.")));
	return room;
}

typedef struct HeldLock
{
	Oid			relid;
	LOCKMASK	modes;
} HeldLock;

/* Locks on relations other than the system's that this transaction holds */
static List *
held_locks(void)
{
	LockData   *locks = GetLockStatusData();
	List	   *held = NIL;

	/* those of the fast path included */
	for (int i = 0; i < locks->nelements; i++)
	{
		const LockInstanceData *lock = &locks->locks[i];
		HeldLock   *found = NULL;
		ListCell   *lc;

		if (lock->pid != MyProcPid || lock->holdMask == 0 ||
			lock->locktag.locktag_type != LOCKTAG_RELATION ||
			lock->locktag.locktag_field1 != MyDatabaseId ||
			lock->locktag.locktag_field2 < FirstNormalObjectId)
			continue;
		foreach(lc, held)
		{
			if (((HeldLock *) lfirst(lc))->relid == lock->locktag.locktag_field2)
				found = lfirst(lc);
		}
		if (found == NULL)
		{
			found = palloc0(sizeof(*found));
			found->relid = lock->locktag.locktag_field2;
			held = lappend(held, found);
		}
		found->modes |= lock->holdMask;
	}
	return held;
}

/* T3: returns whether it has released the locks */
static bool
release_if_invalid_index(const HeldLock *held)
{
	LOCKTAG		tag;

	if ((held->modes & ~MTM_WEAK_LOCKS) != 0 || get_rel_relkind(held->relid) != RELKIND_INDEX || get_index_isvalid(held->relid))
		return false;
	Assert(CurrentResourceOwner == TopTransactionResourceOwner);
	SET_LOCKTAG_RELATION(tag, MyDatabaseId, held->relid);
	for (LOCKMODE mode = AccessShareLock; mode <= RowExclusiveLock; mode++)
	{
		while (mtm_lock_held_by_me(&tag, mode) && LockRelease(&tag, mode, false))
			continue;
	}
	return true;
}

/* T3, T4 */
static int
locked_relations(MtmLockedRelation **result)
{
	List	   *held = held_locks();
	List	   *advisory = mtm_advisory_of_transaction();
	MtmLockedRelation *locked = palloc(sizeof(*locked) * (list_length(held) + list_length(advisory)));
	int			n = 0;
	ListCell   *lc;

	foreach(lc, held)
	{
		const HeldLock *h = lfirst(lc);
		Oid			nsp = get_rel_namespace(h->relid);
		char	   *nspname = OidIsValid(nsp) ? get_namespace_name(nsp) : NULL;
		char	   *relname = get_rel_name(h->relid);
		uint64		key;

		/* dropped again, or nothing that a statement of another node may touch */
		if (nspname == NULL || relname == NULL || isAnyTempNamespace(nsp) ||
			nsp == PG_TOAST_NAMESPACE || strcmp(nspname, "mtm") == 0 || release_if_invalid_index(h))
			continue;
		mtm_lock_list_prepared_uses(h->relid, h->modes);
		key = mtm_relation_key(nspname, relname);
		(void) mtm_key_set_add(key, h->relid, key, CERT_KEY_SHARE, MTM_SEEN_AT_PROPOSAL,
							   MTM_KEY_LOCK);
		locked[n++] = (MtmLockedRelation)
		{
			nspname, relname, h->modes
		};
	}
	foreach(lc, advisory)
	{
		const LOCALLOCKTAG *id = lfirst(lc);

		locked[n++] = (MtmLockedRelation) {MTM_ADVISORY_SCHEMA, mtm_advisory_name(&id->lock), LOCKBIT_ON(id->mode)};
	}
	*result = locked;
	return n;
}

static void
append_prepare(uint32 max_prepared)
{
	MtmLockedRelation *locked;
	StringInfoData change;
	int			n;

	mtm_lock_list_finish_prepare();
	n = locked_relations(&locked);
	initStringInfo(&change);
	mtm_encode_prepare(&change, current.gid, GetUserNameFromId(GetUserId(), false),
					   max_prepared, n, locked);
	mtm_writeset_append(&change);
	mtm_key_set_add_no_ddl();
	mtm_key_set_add_other(current.key);
}

void
mtm_two_phase_pre_prepare(void)
{
	List	   *list;
	uint32		max_prepared;

	mtm_unseen_check();
	if (!mtm_writeset_is_empty() && !mtm_capture_active())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has changed roles outside the replicated database")));
	if (mtm_shared->eventual && mtm_capture_active())
	{
		if (!mtm_writeset_is_empty())
			ereport(ERROR,
					(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
					 errmsg("cannot PREPARE a transaction that has changed replicated tables of an asynchronous cluster"),
					 errhint("Use COMMIT.")));
		return;
	}
	if (!mtm_capture_active() || statement_gid == NULL)
		return;
	/* T2 */
	if (max_prepared_xacts == 0 || strlen(statement_gid) >= GIDSIZE ||
		(MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) != 0 || XactHasExportedSnapshots())
		return;
	if (mtm_notify_is_used())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE a transaction that has executed LISTEN, UNLISTEN, or NOTIFY")));
	if (strncmp(statement_gid, NAME_PREFIX, strlen(NAME_PREFIX)) == 0)
		ereport(ERROR,
				(errcode(ERRCODE_RESERVED_NAME),
				 errmsg("transaction identifier \"%s\" is reserved", statement_gid),
				 errdetail("Identifiers that begin with \"%s\" are made by multimaster.", NAME_PREFIX)));

	if (mtm_locks_at_both_levels())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot PREPARE while holding both session-level and transaction-level locks on the same object")));
	mtm_sequence_pre_commit();
	mtm_writeset_begin();
	mtm_commit_check();
	list = mtm_prepared_list();
	if (find(list, statement_gid, InvalidOid) != NULL || find_gid(list, statement_gid) != NULL)
		gid_in_use(statement_gid);
	max_prepared = room_on_all_nodes();
	if ((uint32) list_length(list) >= max_prepared)
		too_many_prepared(max_prepared);

	strlcpy(current.gid, statement_gid, sizeof(current.gid));
	current.key = gid_key(current.gid);
	current.flags = WIRE_TXN_PREPARE;
	append_prepare(max_prepared);
	mtm_ddl_pre_commit();
	mtm_commit_order();

	switch (mtm_two_phase_void(current.gid, max_prepared))
	{
		case MTM_PREPARE_VALID:
			current.valid = true;
			break;				/* PostgreSQL goes on */
		case MTM_PREPARE_GID_IN_USE:
			mtm_commit_done(InvalidXLogRecPtr);
			gid_in_use(statement_gid);
			break;
		case MTM_PREPARE_TOO_MANY:
			mtm_commit_done(InvalidXLogRecPtr);
			too_many_prepared(max_prepared);
			break;
	}
}

/* ---- COMMIT PREPARED, ROLLBACK PREPARED ---- */

/*
 * PostgreSQL allocates a bit of memory after the record of the commit.  An error
 * there would leave the locks to nobody, for which the next PREPARE TRANSACTION
 * stops the whole server.  So there is some for it.
 */
void
mtm_two_phase_finish(const char *name, bool commit)
{
	MemoryContext context = CurrentMemoryContext;
	MemoryContext reserve = AllocSetContextCreate(context, "multimaster reserve", RESERVE_BYTES,
												  RESERVE_BYTES, RESERVE_BYTES);
	uint32		held = InterruptHoldoffCount;
	volatile bool done = false;

	for (int attempt = 1; !done; attempt++)
	{
		PG_TRY();
		{
			MemoryContextSwitchTo(reserve);
			FinishPreparedTransaction(name, commit);
			MemoryContextSwitchTo(context);
			done = true;
		}
		PG_CATCH();
		{
			/* its session has made it visible, and is about to let it go */
			if (geterrcode() != PREPARED_IS_BUSY)
				PG_RE_THROW();
			MemoryContextSwitchTo(context);
			FlushErrorState();
			InterruptHoldoffCount = held;
			/* PostgreSQL leaves it to the abort that does not come here */
			if (LWLockHeldByMe(TwoPhaseStateLock))
			{
				HOLD_INTERRUPTS();
				LWLockRelease(TwoPhaseStateLock);
			}
			/* something holds that session up; the applier tries again then */
			if (attempt >= BUSY_ATTEMPTS)
				ereport(ERROR,
						(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
						 errmsg("prepared transaction with identifier \"%s\" is busy", name)));
			MemoryContextReset(reserve);
			mtm_wait_begin(&(MtmWaitFor) {MTM_WAIT_RETRY});
			pg_usleep(BUSY_SLEEP_US);
			mtm_wait_end();
		}
		PG_END_TRY();
	}
	MemoryContextDelete(reserve);
}

/* The checks that PostgreSQL makes; returns the cluster's name of it */
static const char *
check_finish(const char *given)
{
	bool		local_name = strncmp(given, NAME_PREFIX, strlen(NAME_PREFIX)) == 0;
	List	   *list = mtm_prepared_list();
	const MtmPrepared *p;

	p = local_name ? find(list, given, MyDatabaseId) : find_gid(list, given);
	if (p == NULL)
	{
		/* another node may have prepared it a moment ago */
		mtm_wait_strong();
		list = mtm_prepared_list();
		p = local_name ? NULL : find_gid(list, given);
	}
	if (p == NULL)
		p = find(list, given, InvalidOid);
	if (p == NULL)
		gid_unknown(given);
	if (GetUserId() != p->owner && !superuser_arg(GetUserId()))
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
				 errmsg("permission denied to finish prepared transaction"),
				 errhint("Must be superuser or the user that prepared the transaction.")));
	if (p->database != MyDatabaseId)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("prepared transaction belongs to another database"),
				 errhint("Connect to the database where the transaction was prepared to finish it.")));
	return local_name ? given + strlen(NAME_PREFIX) : given;
}

static void
finish_prepared(const char *given, bool commit)
{
	StringInfoData change;
	char	   *name;

	if (!mtm_writeset_is_empty())
		ereport(ERROR,
				(errcode(ERRCODE_ACTIVE_SQL_TRANSACTION),
				 errmsg("%s PREPARED cannot follow changes in the same transaction",
						commit ? "COMMIT" : "ROLLBACK")));
	/* Its locks may be in the way of an update of the extension, so this works with old SQL objects too. */
	mtm_require_writable();
	strlcpy(current.gid, check_finish(given), sizeof(current.gid));
	current.key = gid_key(current.gid);
	current.commit = commit;
	current.flags = WIRE_TXN_FINISH;
	initStringInfo(&change);
	mtm_encode_finish(&change, current.gid, commit);
	mtm_writeset_append(&change);
	mtm_key_set_add_other(current.key);
	mtm_commit_check();
	mtm_commit_order();

	name = mtm_two_phase_local_name(current.gid);
	if (name == NULL)
	{
		/* void: somebody else's was ordered before */
		mtm_commit_done(InvalidXLogRecPtr);
		gid_unknown(given);
	}
	current.valid = true;
	mtm_two_phase_finish(name, commit);
	mtm_commit_done(XactLastRecEnd);
	mtm_commit_forget(true);
	current.finished = true;
}

void
mtm_two_phase_pre_commit(void)
{
	if (current.finished)
		mtm_truth_begin(tell_finished);
}

void
mtm_two_phase_end(void)
{
	current.flags = 0;
	current.finished = false;
	statement_gid = NULL;		/* the memory goes with the transaction's */
}

void
mtm_two_phase_utility(MtmUtility *call)
{
	Node	   *node = call->pstmt->utilityStmt;

	if (mtm_claims_apply())
	{
		if (IsA(node, TransactionStmt))
		{
			TransactionStmt *stmt = (TransactionStmt *) node;
			bool		commit = (stmt->kind == TRANS_STMT_COMMIT_PREPARED);

			if (stmt->kind == TRANS_STMT_PREPARE)
				statement_gid = MemoryContextStrdup(TopTransactionContext, stmt->gid);
			else if (commit || stmt->kind == TRANS_STMT_ROLLBACK_PREPARED)
			{
				PreventInTransactionBlock(call->context == PROCESS_UTILITY_TOPLEVEL,
										  commit ? "COMMIT PREPARED" : "ROLLBACK PREPARED");
				finish_prepared(stmt->gid, commit);
				return;
			}
		}
		else if (IsA(node, ListenStmt) || IsA(node, UnlistenStmt))
			mtm_notify_note_use();
	}
	mtm_utility_next(call);
}
