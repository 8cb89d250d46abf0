/*-------------------------------------------------------------------------
 *
 * shield.c
 *		Runs user-defined code that a committed row does not depend on.
 *
 * G1. Each call has its own subtransaction.  An error is reported, and rolls back only that call.
 * G2. An error that may be transient, such as a deadlock, is passed on so that the applier retries.
 *	   This happens only a few times, because a function can raise any SQLSTATE.
 * G3. Each object has a time budget for each replicated transaction, of which every call restores a
 *	   small part.  An object that exceeds it is canceled and suspended.  Time is measured by
 *	   counting pulses, so neither a change of the clock nor a paused machine uses it up.
 * G4. To catch a cancel, code has to abort a subtransaction, and each abort cancels it again.
 *	   If it still continues, the process exits.
 * G5. An object is also suspended if processes keep exiting while it runs.
 * G6. Settings and the current role are restored after each call, and session-level advisory locks
 *	   are released with the transaction.  No trigger events are left for the commit, and no
 *	   cursors are left open, because they would make later DDL fail.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "commands/trigger.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/resowner.h"

#include "shield_private.h"

#define MAX_RETRIES			5	/* G2 */
#define CALLS_PER_BUDGET	10000	/* G3: so many calls restore the whole budget */
#define SUSPENDED_BUDGETS	10	/* G3: length of a suspension */
#define MIN_SUSPENDED_S		60
#define GRACE_PULSES		5	/* G4 */
#define MAX_EXITS			3	/* G5 */
#define KEPT_USAGES			16

/* What this process remembers about an object */
typedef struct Usage
{
	uint64		key;			/* kind and OID */
	uint64		entry;			/* to which "seconds" refers */
	double		seconds;		/* G3 */
	int			retries;		/* G2 */
	uint64		failed_at;		/* n_commits at its last error */
} Usage;

const MtmShielded *mtm_shielded = NULL;

static int	trigger_timeout;
static pg_atomic_uint32 *delay_seconds; /* in shared memory */
static HTAB *usages = NULL;
static uint64 n_entries = 0;
static uint64 n_commits = 0;	/* of transactions that made a call */
static bool called = false;		/* in this transaction */

/* Of the current call; shared with the signal handler */
static volatile sig_atomic_t timed = false;
static volatile sig_atomic_t pulses = 0;
static volatile sig_atomic_t max_pulses = 0;

/* G4: interrupts code that has exceeded its time.  Safe in a signal handler. */
void
mtm_shield_cancel(int overdue_pulses)
{
	QueryCancelPending = true;
	if (overdue_pulses > GRACE_PULSES)
		ProcDiePending = true;
	InterruptPending = true;
}

static void
cancel_if_overdue(void)
{
	if (timed && pulses > max_pulses)
		mtm_shield_cancel(pulses - max_pulses);
}

static void
count_pulse(void)
{
	if (timed)
	{
		pulses++;
		/* The first pulse of a budget can fall into a call of any length. */
		if (max_pulses - pulses < trigger_timeout - 1)
			pg_atomic_fetch_add_u32(delay_seconds, 1);
	}
	cancel_if_overdue();
	mtm_failing_index_pulse(trigger_timeout);
}

int
mtm_shield_delay_ms(bool reset)
{
	uint32		seconds = pg_atomic_read_u32(delay_seconds);

	if (reset && seconds > 0)
		pg_atomic_write_u32(delay_seconds, 0);
	return reset ? 0 : (int) Min(seconds, (uint32) trigger_timeout) * 1000;
}

static void
suspend(const MtmShielded *object, int sqlerrcode, const char *message)
{
	mtm_failure_report(object, sqlerrcode, message);
	mtm_failure_suspend(object, (uint64) Max(trigger_timeout * SUSPENDED_BUDGETS, MIN_SUSPENDED_S) * 1000);
}

static void
suspend_overdue(const MtmShielded *object)
{
	suspend(object, ERRCODE_QUERY_CANCELED, "canceled because it exceeded multimaster.trigger_timeout");
}

/* G4, G5 */
static void
note_exit(int code, Datum arg)
{
	const MtmShielded *object = mtm_shielded;

	timed = false;
	mtm_shielded = NULL;
	if (object == NULL)
		return;
	if (pulses > max_pulses)
		suspend_overdue(object);
	else if (mtm_failure_count_exit(object) >= MAX_EXITS)
		suspend(object, ERRCODE_ADMIN_SHUTDOWN, "the applier was repeatedly terminated while running it");
}

/* G6.  This also fires the events that are pending. */
static void
set_constraints_immediate(void)
{
	ConstraintsSetStmt all = {.type = T_ConstraintsSetStmt,.deferred = false};

	if (mtm_shielded->kind != MTM_SHIELDED_INDEX)
		AfterTriggerSetState(&all);
}

static bool
has_cursors(void)
{
	Assert(IsSubTransaction());
	if (ThereAreNoReadyPortals())
		return false;
	/* That function has not ended its hash table scan.  Our subtransaction has no other. */
	AtEOSubXact_HashTables(false, GetCurrentTransactionNestLevel());
	return true;
}

/* G6.  After an error, the abort of the subtransaction restores the same. */
static void
call_as(Oid role, void (*function) (void *arg), void *arg)
{
	int			guc_level = NewGUCNestLevel();
	bool		had_cursors = has_cursors();
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	if (OidIsValid(role))
		SetUserIdAndSecContext(role, sec_context | (superuser_arg(role) ? SECURITY_LOCAL_USERID_CHANGE :
													SECURITY_RESTRICTED_OPERATION));
	set_constraints_immediate();
	function(arg);
	set_constraints_immediate();
	/* PostgreSQL can only close them all, and those of our caller must stay open */
	if (!had_cursors && has_cursors())
		PortalHashTableDeleteAll();
	/* it may have signaled its own process */
	CHECK_FOR_INTERRUPTS();
	AtEOXact_GUC(false, guc_level);
	SetUserIdAndSecContext(user, sec_context);
}

static void
end_call(void)
{
	timed = false;
	mtm_shielded = NULL;
	if (pulses > max_pulses)
		QueryCancelPending = false;
}

/* G1 */
static ErrorData *
attempt(const MtmShielded *object, Oid role, void (*function) (void *arg), void *arg)
{
	MemoryContext context = CurrentMemoryContext;
	MemoryContext parent = CurTransactionContext;
	ResourceOwner owner = CurrentResourceOwner;
	ErrorData  *volatile error = NULL;

	BeginInternalSubTransaction(NULL);
	/* A subtransaction that has used its own context, as NOTIFY does, would keep 8 kB until the commit. */
	CurTransactionContext = parent;
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		mtm_shielded = object;
		timed = trigger_timeout > 0;
		call_as(role, function, arg);
		end_call();
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		end_call();
		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return error;
}

static Usage *
usage_of(const MtmShielded *object)
{
	uint64		key = (uint64) object->kind << 32 | object->oid;
	bool		found;
	Usage	   *usage = hash_search(usages, &key, HASH_ENTER, &found);

	if (!found)
		*usage = (Usage) {.key = key};
	if (usage->entry != n_entries)
		usage->seconds = 0;
	usage->entry = n_entries;
	return usage;
}

/* G2 */
static bool
deserves_retry(Usage *usage, const ErrorData *error)
{
	if (!mtm_error_is_transient(error->sqlerrcode))
		return false;
	/* this is how an early applier is told to give way; the main applier can take over */
	if (mtm_am_early_applier && (error->sqlerrcode == ERRCODE_QUERY_CANCELED ||
								 error->sqlerrcode == ERRCODE_T_R_SERIALIZATION_FAILURE))
		return true;
	usage->failed_at = n_commits;
	if (usage->retries == MAX_RETRIES)
		return false;
	usage->retries++;
	return true;
}

void
mtm_shield_run(const MtmShielded *object, Oid role, Oid fallback, void (*function) (void *arg), void *arg)
{
	Usage	   *usage;
	MemoryContext old = CurrentMemoryContext;
	MemoryContext context;
	ErrorData  *error;

	Assert(mtm_shield_is_available() && mtm_shielded == NULL);
	/* a pending interrupt is not this object's fault */
	CHECK_FOR_INTERRUPTS();
	if (mtm_failure_skips(object) || (object->kind != MTM_SHIELDED_INDEX && mtm_suspects_skip(object)))
		return;
	called = true;
	usage = usage_of(object);
	pulses = 0;
	max_pulses = (int) Max(trigger_timeout - usage->seconds, 0);

	context = AllocSetContextCreate(old, "multimaster shield", ALLOCSET_DEFAULT_SIZES);
	MemoryContextSwitchTo(context);
	error = attempt(object, role, function, arg);
	if (error != NULL && error->sqlerrcode == ERRCODE_INSUFFICIENT_PRIVILEGE && OidIsValid(fallback) && fallback != role)
		error = attempt(object, fallback, function, arg);
	usage->seconds = Max(usage->seconds + pulses - (double) trigger_timeout / CALLS_PER_BUDGET, 0);

	if (error == NULL)
	{
		if (usage->failed_at != n_commits)
			usage->retries = 0;
	}
	else if (pulses > max_pulses)
		suspend_overdue(object);
	else if (deserves_retry(usage, error))
		ReThrowError(error);
	else
		mtm_failure_report(object, error->sqlerrcode, error->message);
	MemoryContextSwitchTo(old);
	MemoryContextDelete(context);
}

void
mtm_shield_describe(MtmShielded *object, MtmShieldedKind kind, Oid oid, const char *name, Oid table)
{
	memset(object, 0, sizeof(*object));
	object->kind = kind;
	object->oid = oid;
	namestrcpy(&object->name, name);
	if (OidIsValid(table))
	{
		char	   *nspname = get_namespace_name(get_rel_namespace(table));
		char	   *relname = get_rel_name(table);

		namestrcpy(&object->nspname, nspname);
		namestrcpy(&object->relname, relname);
		pfree(nspname);
		pfree(relname);
	}
}

void
mtm_shield_begin_entry(void)
{
	n_entries++;
	mtm_suspects_begin_entry();
}

/* G4 */
void
mtm_shield_subtransaction(SubXactEvent event)
{
	if (event != SUBXACT_EVENT_ABORT_SUB)
		return;
	cancel_if_overdue();
	mtm_failing_index_subtransaction_aborts();
}

/* After a commit only the retries matter, and the objects may be dropped later */
static void
prune_usages(void)
{
	HASH_SEQ_STATUS scan;
	Usage	   *usage;

	if (hash_get_num_entries(usages) <= KEPT_USAGES)
		return;
	hash_seq_init(&scan, usages);
	while ((usage = hash_seq_search(&scan)) != NULL)
	{
		if (usage->retries == 0)
			(void) hash_search(usages, &usage->key, HASH_REMOVE, NULL);
	}
}

void
mtm_shield_transaction(XactEvent event)
{
	if (!mtm_shield_is_available())
		return;
	mtm_suspects_transaction(event);
	mtm_failing_index_transaction(event);
	if (!called)
		return;
	if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)
	{
		n_commits++;
		prune_usages();
	}
	else
		LockReleaseSession(USER_LOCKMETHOD);
	called = event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE;
}

bool
mtm_shield_is_available(void)
{
	return usages != NULL;
}

void
mtm_shield_begin_process(void)
{
	HASHCTL		ctl = {.keysize = sizeof(uint64),.entrysize = sizeof(Usage)};

	usages = hash_create("multimaster shielded objects", 16, &ctl, HASH_ELEM | HASH_BLOBS);
	mtm_search_path_begin_process();
	mtm_failing_index_begin_process();
	mtm_pulse_call(count_pulse);
	before_shmem_exit(note_exit, 0);
}

static void
init_memory(void *memory)
{
	delay_seconds = memory;
	pg_atomic_init_u32(delay_seconds, 0);
}

void
mtm_shield_init(void)
{
	DefineCustomIntVariable("multimaster.trigger_timeout",
							"Sets how long a trigger or an index function may delay a transaction from another node.",
							"It is then canceled and suspended, and the rows are stored.  0 disables the limit.",
							&trigger_timeout,
							10, 0, 24 * 3600, PGC_SIGHUP, GUC_UNIT_S, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster trigger delay", sizeof(*delay_seconds), 0, init_memory);
	mtm_failures_init();
	mtm_failing_index_init();
}
