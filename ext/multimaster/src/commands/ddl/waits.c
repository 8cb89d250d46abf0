/*-------------------------------------------------------------------------
 *
 * waits.c
 *		What DDL waits for before it runs, and before it commits.
 *
 * A statement takes its table locks on all nodes (locks/tables).  It also locks the names that it is about,
 * because PostgreSQL's own locks on other objects stay on one node.
 *
 * W1. The locks of this file only turn likely failures into waits.  ../ddl_conflicts decides who may commit.
 * W2. Each is a claim at the leader against other nodes, and a lock of PostgreSQL against this one.  A session
 *	   goes on without it if the holder is waiting for that session.  On this node it also does so after
 *	   multimaster.ddl_fence_timeout, because one program may have several connections.  For W3, where one of the two
 *	   is then certain to fail, only if the holder has been idle for much longer.
 * W3. An exclusive statement (../ddl_conflicts/footprint.c) waits for all open transactions with DDL.
 * W4. Transactions with DDL take turns to commit (replication/commit/concurrent_ddl.c).  An exclusive one takes its
 *	   turn at once.
 * W5. With multimaster.ddl_precedence, a statement gets a fence around its tables instead of their locks
 *	   (fence.c).  It is also alone in the cluster, by a fence around a key that no table has.  Whoever
 *	   takes a turn takes that fence too.
 * W6. One server has none of these locks, so only a statement that changes something may block others with them.  They
 *	   are released if it has changed nothing or is rolled back.  It stays in a queue only if probe.c shows that it
 *	   passes its checks.
 * W7. Nor may a statement block more than its role has rights over (must_yield()).  It then only waits until these locks are
 *	   free, and risks a serialization failure.  If it is exclusive, it locks out the DDL of its own role instead,
 *	   and that of others only while it commits.  ALTER DEFAULT PRIVILEGES uses the same lock on a role.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/timestamp.h"

#include "async/ddl_agreement/agree.h"
#include "capture/writeset/capture.h"
#include "base/compat/activity.h"
#include "base/compat/locks.h"
#include "base/compat/ownership.h"
#include "base/compat/proc.h"
#include "locks/manager/lock.h"
#include "locks/tables/table_lock.h"
#include "ddl_private.h"
#include "waits.h"

#define RETRY_MS		10
/* Between two checks whether the holder of a lock waits for us */
#define DEADLOCK_MS		100
/* A single server might not wait at all */
#define WARNING_MS		5000
/* W2: how long the holder must be idle, in units of multimaster.ddl_fence_timeout, and the time between two checks */
#define IDLE_FACTOR		6
#define IDLE_CHECK_MS	1000
/* W6: a shorter wait is not worth a probe */
#define UNPROBED_MS		100
/* A restore must not fill PostgreSQL's lock table with them */
#define MAX_NAME_LOCKS	32

#define NO_TURN			(-1)
#define NAME_KEY(schema, name)	(mtm_relation_key(schema, name) ^ MTM_DDL_OPEN_KEY)
#define ROLE_KEY(name)	NAME_KEY("pg_authid", name)

/* This transaction's locks on its own node: those on names, two for MTM_DDL_OPEN_KEY and one for MTM_DDL_ALONE_KEY */
static LOCALLOCKTAG locks[MAX_NAME_LOCKS + 3];
static int	n_locks = 0;
static bool preparing = false;
/* It has waited in vain, and does not wait for other DDL again (W2) */
static bool not_alone = false;
static bool is_exclusive = false;
static bool has_yielded = false;	/* W7 */

/* How many claims and locks it had before it asked for its turn at commit */
static int	claims_before_turn = NO_TURN;
static int	locks_before_turn;

/* W6: an MtmDdlMark for the first statement of each subtransaction, in TopTransactionContext */
static List *marks = NIL;

/* ---- locks on this node ---- */

/* As commands/maintenance/in_turn.c does: what looks for advisory locks does not find it */
static void
set_tag(LOCKTAG *tag, uint64 key)
{
	SET_LOCKTAG_ADVISORY(*tag, mtm_db_is_replicated() ? MyDatabaseId : mtm_shared->database_oid, (uint32) (key >> 32), (uint32) key, 0);
	tag->locktag_type = LOCKTAG_USERLOCK;
}

/* The top transaction owns it, so that release_locks() works at any level */
static bool
take_lock(const LOCKTAG *tag, LOCKMODE mode)
{
	ResourceOwner owner = CurrentResourceOwner;
	LockAcquireResult result;

	CurrentResourceOwner = TopTransactionResourceOwner;
	result = LockAcquire(tag, mode, false, true);
	CurrentResourceOwner = owner;
	return result != LOCKACQUIRE_NOT_AVAIL;
}

/* Sets *holder to one of them */
static bool
holder_waits_for_me(const LOCKTAG *tag, LOCKMODE mode, int *holder)
{
	int			n;
	VirtualTransactionId *holders = GetLockConflicts(tag, mode, &n);
	bool		waits = false;

	for (int i = 0; !waits && i < n; i++)
	{
		const PGPROC *proc = mtm_vxid_proc(holders[i]);
		int			pid = proc != NULL ? proc->pid : 0;

		*holder = pid;
		waits = pid != 0 && mtm_waits_for_me(pid);
	}
	pfree(holders);
	return waits;
}

/* A value that changes with each statement of that session, or DT_NOEND while one is running */
static TimestampTz
idle_mark(int pid)
{
	TimestampTz mark = 0;

	pgstat_clear_backend_activity_snapshot();
	for (int i = pgstat_fetch_stat_numbackends(); i > 0; i--)
	{
		const PgBackendStatus *status = &mtm_local_beentry(i)->backendStatus;

		if (status->st_procpid == pid)
			mark = status->st_state == STATE_RUNNING ? DT_NOEND : status->st_state_start_timestamp;
	}
	pgstat_clear_backend_activity_snapshot();
	return mark;
}

/* W2 */
static bool
await_lock(uint64 key, LOCKMODE mode, TimestampTz deadline)
{
	TimestampTz check_idle_at = key == MTM_DDL_OPEN_KEY ? DT_NOBEGIN : DT_NOEND;
	TimestampTz idle_since = 0;
	TimestampTz mark = DT_NOEND;
	TimestampTz look_at = TimestampTzPlusMilliseconds(mtm_steady_time(), DEADLOCK_MS);
	TimestampTz warn_at = key == MTM_DDL_OPEN_KEY ? TimestampTzPlusMilliseconds(mtm_steady_time(), WARNING_MS) : DT_NOEND;
	int			holder = 0;
	LOCKTAG		tag;

	set_tag(&tag, key);
	if (mtm_lock_held_by_me(&tag, mode) || (n_locks >= MAX_NAME_LOCKS && key != MTM_DDL_OPEN_KEY && key != MTM_DDL_ALONE_KEY))
		return true;
	while (!take_lock(&tag, mode))
	{
		TimestampTz now = mtm_steady_time();

		if (now >= deadline)
			return false;
		if (now >= look_at)
		{
			if (holder_waits_for_me(&tag, mode, &holder))
				return false;
			look_at = TimestampTzPlusMilliseconds(now, DEADLOCK_MS);
		}
		if (now >= check_idle_at && holder != 0)
		{
			const TimestampTz previous = mark;

			mark = idle_mark(holder);
			if (mark == DT_NOEND || mark != previous)
				idle_since = now;
			else if (now >= TimestampTzPlusMilliseconds(idle_since, (int64) IDLE_FACTOR * mtm_ddl_fence_timeout))
				return false;
			check_idle_at = TimestampTzPlusMilliseconds(now, IDLE_CHECK_MS);
		}
		if (now >= warn_at)
		{
			warn_at = DT_NOEND;
			ereport(WARNING,
					(errmsg("waiting for process %d, whose transaction has run DDL", holder),
					 errdetail("One of the two cannot run concurrently with any other DDL."),
					 errhint("If that session belongs to the same program, end its transaction first.")));
		}
		/* W3: we are in no queue, so a stream of other DDL would starve us */
		if (key == MTM_DDL_OPEN_KEY && mode == ExclusiveLock)
			mtm_head_start_pause();
		mtm_wait_abortable(RETRY_MS, MTM_WAIT_DDL,.pid = holder);
	}
	Assert(n_locks < lengthof(locks));
	locks[n_locks++] = (LOCALLOCKTAG) {tag, mode};
	return true;
}

static void
release_locks(int keep)
{
	ResourceOwner owner = CurrentResourceOwner;

	CurrentResourceOwner = TopTransactionResourceOwner;
	for (; n_locks > keep; n_locks--)
		(void) LockRelease(&locks[n_locks - 1].lock, locks[n_locks - 1].mode, false);
	CurrentResourceOwner = owner;
}

void
mtm_ddl_waits_transaction(XactEvent event)
{
	switch (event)
	{
		case XACT_EVENT_COMMIT:
		case XACT_EVENT_ABORT:
		case XACT_EVENT_PREPARE:
			preparing = not_alone = is_exclusive = has_yielded = false;
			n_locks = 0;
			marks = NIL;
			claims_before_turn = NO_TURN;
			mtm_fence_release(0);
			break;
		case XACT_EVENT_PRE_COMMIT:
			mtm_fence_pre_commit();
			break;
		case XACT_EVENT_PRE_PREPARE:
			/* a prepared transaction would keep them */
			preparing = true;
			release_locks(0);
			break;
		default:
			break;
	}
}

/* ---- releasing them early (W6) ---- */

static MtmDdlMark
set_mark(void)
{
	const MtmDdlMark mark = {
		.subid = GetCurrentSubTransactionId(),.lxid = mtm_proc_lxid(MyProc),.n_claims = mtm_row_claims_count(),.n_locks = n_locks,
		.n_fences = mtm_fence_count(),.is_exclusive = is_exclusive,.has_agreement = mtm_agree_has_begun(),
		.yields = mtm_agree_has_begun() && mtm_journal->yielding == MyProcPid
	};

	if (IsSubTransaction() && (marks == NIL || ((MtmDdlMark *) llast(marks))->subid < mark.subid))
	{
		MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

		marks = lappend(marks, memcpy(palloc(sizeof(mark)), &mark, sizeof(mark)));
		MemoryContextSwitchTo(old);
	}
	return mark;
}

static void
return_to(const MtmDdlMark *mark)
{
	release_locks(mark->n_locks);
	mtm_fence_release(mark->n_fences);
	is_exclusive = mark->is_exclusive;
	if (mark->yields && mtm_agree_has_begun())
		mtm_journal->yielding = MyProcPid;
	if (n_locks == 0)
		mtm_head_start_end();
}

/* The locks at the leader and the agreement of an asynchronous cluster follow subtransactions by themselves */
void
mtm_ddl_waits_subtransaction(SubXactEvent event, SubTransactionId subid)
{
	while (event == SUBXACT_EVENT_ABORT_SUB && marks != NIL && ((MtmDdlMark *) llast(marks))->subid >= subid)
	{
		return_to(llast(marks));
		pfree(llast(marks));
		marks = list_delete_last(marks);
	}
}

bool
mtm_ddl_release_if_unchanged(Node *stmt, const MtmDdlMark *mark)
{
	if (mark->lxid != mtm_proc_lxid(MyProc) || mark->writeset_size != mtm_writeset_size() || mark->command != mtm_ddl_count_changes())
		return false;
	/* its table locks remain, and must not outlast the fences or the agreement that they rest on */
	if (mtm_table_locks_apply() && mtm_claims_apply())
		mtm_ddl_claims_release(mark->n_claims);
	else if (!mark->yields && (mtm_table_locks_any() || mtm_ddl_locks(stmt) != NIL))
		return true;
	else if (mtm_agree_has_begun() && !mark->has_agreement)
		mtm_agree_withdraw();
	return_to(mark);
	return true;
}

/* ---- timeouts ---- */

static TimestampTz
in_ms(int ms)
{
	return TimestampTzPlusMilliseconds(mtm_steady_time(), ms);
}

static TimestampTz
lock_deadline(void)
{
	return LockTimeout > 0 ? in_ms(LockTimeout) : DT_NOEND;
}

static void
check_lock_deadline(TimestampTz deadline)
{
	if (mtm_steady_time() >= deadline)
		ereport(ERROR,
				(errcode(ERRCODE_LOCK_NOT_AVAILABLE),
				 errmsg("canceling statement due to lock timeout")));
}

/* Tries at least once.  It queues only for moments, so that later requests can pass. */
static bool
poll_lock(uint64 key, bool exclusive, int patience_ms)
{
	const TimestampTz deadline = in_ms(patience_ms);
	const TimestampTz timeout = lock_deadline();
	const int	n_claims = mtm_row_claims_count();

	for (long ms = UNPROBED_MS;; mtm_wait_abortable(UNPROBED_MS, MTM_WAIT_DDL))
	{
		const TimestampTz began = mtm_steady_time();

		if (mtm_table_lock_definitions(key, exclusive, ms) && await_lock(key, exclusive ? ExclusiveLock : ShareLock, DT_NOBEGIN))
			return true;
		mtm_row_claims_truncate(n_claims);
		mtm_ddl_claims_catch_up();
		if (began >= deadline)
			return false;
		check_lock_deadline(timeout);
		/* a distant leader needs a few round trips, and catching up took one */
		ms = UNPROBED_MS + 3 * TimestampDifferenceMilliseconds(TimestampTzPlusMilliseconds(began, ms), mtm_steady_time());
	}
}

/* ---- the turn ---- */

/* W5 */
static bool
lock_out_other_ddl(Node *stmt, TimestampTz deadline)
{
	return (preparing || await_lock(MTM_DDL_ALONE_KEY, ExclusiveLock, deadline)) &&
		(mtm_ddl_fence_timeout == 0 || mtm_fence_get(stmt, true, deadline));
}

static void
take_turn(void)
{
	TimestampTz timeout;

	if (not_alone || !mtm_table_lock_definitions(MTM_DDL_TURN_KEY, true, 0))
		return;
	timeout = lock_deadline();
	if (!lock_out_other_ddl(NULL, Min(timeout, in_ms(mtm_ddl_fence_timeout))))
		check_lock_deadline(timeout);
}

void
mtm_ddl_take_turn(int patience_ms)
{
	if (is_exclusive)
		return;
	mtm_ddl_release_turn();
	claims_before_turn = mtm_row_claims_count();
	locks_before_turn = n_locks;
	/* W7: this commit would abort all open DDL */
	if (has_yielded && mtm_key_set_has(MTM_KEY_EXCLUSIVE_DDL, CERT_KEY_SHARE) && !poll_lock(MTM_DDL_OPEN_KEY, true, DeadlockTimeout))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent DDL"),
				 errhint("Retry when the other transactions with DDL have ended, or as a role with CREATE on the database.")));
	release_locks(preparing ? 0 : n_locks);
	if (patience_ms == 0)
	{
		take_turn();
		return;
	}
	if (LockTimeout > 0)
		patience_ms = Min(patience_ms, LockTimeout);
	/* DDL of this node does not conflict with steps */
	if (mtm_table_lock_definitions(MTM_DDL_TURN_KEY, true, patience_ms) && mtm_overlap_has_statements())
		(void) lock_out_other_ddl(NULL, in_ms(patience_ms));
}

void
mtm_ddl_release_turn(void)
{
	if (claims_before_turn == NO_TURN)
		return;
	mtm_row_claims_truncate(claims_before_turn);
	release_locks(locks_before_turn);
	mtm_fence_release(0);
	claims_before_turn = NO_TURN;
}

/* ---- before a statement ---- */

/* Where it would be made: one of that name further on in the search_path does not count */
static bool
relation_exists(const RangeVar *name)
{
	return OidIsValid(get_relname_relid(name->relname, RangeVarGetCreationNamespace(name)));
}

/*
 * Applications make their tables IF NOT EXISTS whenever they start: no reason to wait
 * for anybody.
 */
static bool
is_noop_if_not_exists(Node *stmt)
{
	switch (nodeTag(stmt))
	{
		case T_CreateStmt:
			return ((CreateStmt *) stmt)->if_not_exists && relation_exists(((CreateStmt *) stmt)->relation);
		case T_CreateSeqStmt:
			return ((CreateSeqStmt *) stmt)->if_not_exists && relation_exists(((CreateSeqStmt *) stmt)->sequence);
		case T_IndexStmt:
			return ((IndexStmt *) stmt)->if_not_exists && ((IndexStmt *) stmt)->idxname != NULL &&
				OidIsValid(get_relname_relid(((IndexStmt *) stmt)->idxname,
											 get_rel_namespace(RangeVarGetRelid(((IndexStmt *) stmt)->relation,
																				NoLock, true))));
		case T_CreateSchemaStmt:
			return ((CreateSchemaStmt *) stmt)->if_not_exists &&
				((CreateSchemaStmt *) stmt)->schemaname != NULL &&
				OidIsValid(get_namespace_oid(((CreateSchemaStmt *) stmt)->schemaname, true));
		case T_CreateExtensionStmt:
			return ((CreateExtensionStmt *) stmt)->if_not_exists &&
				OidIsValid(get_extension_oid(((CreateExtensionStmt *) stmt)->extname, true));
		default:
			return false;
	}
}

/* W2.  Returns false if it has waited in vain. */
static bool
lock_definitions(uint64 key, bool exclusive)
{
	TimestampTz timeout;
	LOCKTAG		tag;
	bool		upgrades;
	bool		locked;

	if (!mtm_table_lock_definitions(key, exclusive, 0))
		return false;

	/* Two holders of the shared lock would wait for each other unnoticed, so another lock admits only one */
	set_tag(&tag, key);
	upgrades = exclusive && mtm_lock_held_by_me(&tag, ShareLock);
	set_tag(&tag, ~key);
	if (upgrades && LockAcquire(&tag, ExclusiveLock, false, true) == LOCKACQUIRE_NOT_AVAIL)
		return false;
	timeout = lock_deadline();
	/* without a witness all DDL is exclusive, but the transactions of one node can still pass each other */
	locked = await_lock(key, exclusive ? ExclusiveLock : ShareLock,
						key == MTM_DDL_OPEN_KEY && mtm_ddl_witnesses() != 0 ? timeout : Min(timeout, in_ms(mtm_ddl_fence_timeout)));
	if (upgrades)
		(void) LockRelease(&tag, ExclusiveLock, false);
	if (!locked)
		check_lock_deadline(timeout);
	return locked;
}

/* W7.  Does the statement reach beyond the role's tables, its schemas, and those in which it may create objects? */
static bool
must_yield(Node *stmt)
{
	const MtmFootprint *footprint = mtm_footprint_of(stmt);
	ListCell   *lc;

	if (mtm_may_create_in_database(MyDatabaseId, GetUserId()) || has_createrole_privilege(GetUserId()))
		return false;
	foreach(lc, mtm_ddl_locks(stmt) == NIL ? footprint->targets : NIL)
	{
		const RangeVar *target = lfirst(lc);
		const Oid	schema = get_namespace_oid(target->schemaname != NULL ? target->schemaname : target->relname, true);

		if (!OidIsValid(schema) || isAnyTempNamespace(schema) ||
			!(target->schemaname != NULL ? mtm_may_create_in_schema(schema, GetUserId()) : mtm_owns_schema(schema, GetUserId())))
			return true;
	}
	return footprint->exclusive || footprint->role_defaults || footprint->targets == NIL;
}

/*
 * Takes the lock, or with only_wait waits until it is free.  W6: returns false if it is busy, while the statement is going to fail
 * or do nothing.  *unprobed is the statement, and becomes NULL when it is known to need its locks.
 */
static bool
lock_key(const MtmUtility **unprobed, uint64 key, bool exclusive, bool only_wait)
{
	const int	had_claims = mtm_row_claims_count();
	const int	had_locks = n_locks;
	const bool	probes = *unprobed != NULL && !poll_lock(key, exclusive, 0);

	if (probes && mtm_ddl_probe(*unprobed, false))
		return false;
	*unprobed = probes ? NULL : *unprobed;
	if (only_wait && exclusive)
		(void) poll_lock(key, true, mtm_ddl_fence_timeout);
	else if (!not_alone && !lock_definitions(key, exclusive))
		not_alone = key == MTM_DDL_OPEN_KEY || key == ROLE_KEY(GetUserNameFromId(GetUserId(), false));
	if (only_wait)
	{
		mtm_row_claims_truncate(had_claims);
		release_locks(had_locks);
	}
	return true;
}

static void
lock_everywhere(Node *stmt, const MtmUtility *unprobed, bool changes_definitions)
{
	const bool	needless = is_noop_if_not_exists(stmt);
	const MtmFootprint *footprint = changes_definitions && !needless && !not_alone ? mtm_footprint_of(stmt) : NULL;
	const bool	exclusive = footprint != NULL && (footprint->exclusive || mtm_ddl_witnesses() == 0);
	const bool	yields = changes_definitions && !needless && unprobed != NULL && must_yield(stmt);
	const uint64 role = ROLE_KEY(GetUserNameFromId(GetUserId(), false));
	ListCell   *lc;

	if (XactReadOnly)
		return;
	mtm_table_locks_observe(stmt);
	/* CREATE INDEX IF NOT EXISTS locks its table in any case */
	if (needless && !IsA(stmt, IndexStmt))
		return;
	has_yielded |= yields;
	if (footprint != NULL)
	{
		mtm_head_start_await(mtm_ddl_fence_timeout);
		foreach(lc, footprint->role_defaults ? footprint->targets : NIL)
			if (!lock_key(&unprobed, ROLE_KEY(lfirst_node(RangeVar, lc)->relname), true,
						  !is_member_of_role(GetUserId(), get_role_oid(lfirst_node(RangeVar, lc)->relname, true))))
				return;
		/* we hold neither shared lock while we wait for the other, whose holder may come to need both */
		if (!lock_key(&unprobed, role, yields && exclusive, !(yields && exclusive)) ||
			!lock_key(&unprobed, MTM_DDL_OPEN_KEY, exclusive, yields) || !lock_key(&unprobed, role, false, false))
			return;
	}
	AcceptInvalidationMessages();
	mtm_lock_users_of_rows(stmt);
	mtm_table_lock_for_ddl(stmt);
	if (exclusive && !yields)
	{
		take_turn();
		is_exclusive = true;
	}
	foreach(lc, footprint != NULL && !exclusive && !footprint->role_defaults ? footprint->targets : NIL)
	{
		const RangeVar *target = lfirst(lc);

		/* these do not affect the objects in a schema, so they count as one more of them */
		if (target->schemaname == NULL &&
			(IsA(stmt, CommentStmt) || (IsA(stmt, GrantStmt) && ((GrantStmt *) stmt)->is_grant && !footprint->whole_schemas)))
			target = makeRangeVar(target->relname, "", -1);
		if ((target->schemaname != NULL && !lock_key(&unprobed, NAME_KEY("", target->schemaname), false, yields)) ||
			!lock_key(&unprobed, NAME_KEY(target->schemaname != NULL ? target->schemaname : "", target->relname), true, yields))
			return;
	}
	AcceptInvalidationMessages();
	/* the transaction that had a name may have created a table */
	mtm_table_lock_for_ddl(stmt);
}

/* W5 */
static void
take_precedence(Node *stmt, bool changes_definitions)
{
	const TimestampTz timeout = lock_deadline();
	const TimestampTz deadline = Min(timeout, in_ms(mtm_ddl_fence_timeout));

	if (!changes_definitions)
		(void) mtm_fence_get(stmt, false, deadline);
	else if (not_alone || !lock_out_other_ddl(stmt, deadline))
	{
		check_lock_deadline(timeout);
		not_alone = true;
		(void) mtm_fence_get(stmt, false, mtm_steady_time());
	}
	/* what the statement looks up is to be as it is after the wait */
	AcceptInvalidationMessages();
}

MtmDdlMark
mtm_ddl_wait(Node *stmt, const MtmUtility *call, bool changes_definitions)
{
	MtmDdlMark	mark = set_mark();

	if (mtm_shared->eventual)
	{
		if ((changes_definitions && !is_noop_if_not_exists(stmt) && !(mtm_agree_would_queue() && mtm_ddl_probe(call, false))) ||
			(IsA(stmt, TruncateStmt) && (mtm_agree_has_begun() || mtm_truncate_needs_all((TruncateStmt *) stmt))))
		{
			mtm_agree_note_statement(changes_definitions ? call != NULL && must_yield(stmt) : !mtm_truncate_needs_all((TruncateStmt *) stmt));
			mtm_confine_statement(stmt, call);
		}
	}
	else if (mtm_table_locks_apply() && mtm_serves())
		lock_everywhere(stmt, call, changes_definitions);
	else if (mtm_ddl_fence_timeout > 0 && mtm_shared->node_state == ORDER_NODE_ONLINE && !is_noop_if_not_exists(stmt))
		take_precedence(stmt, changes_definitions && (call == NULL || !must_yield(stmt)));
	mark.command = mtm_ddl_count_changes();
	mark.writeset_size = mtm_writeset_size();
	return mark;
}
