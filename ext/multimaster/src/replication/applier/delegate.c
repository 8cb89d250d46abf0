/*-------------------------------------------------------------------------
 *
 * delegate.c
 *		The applier lends its turn to the applier of another database.
 *
 * The applier is connected to the home.  It follows the whole log, but consecutive transactions of another database
 * are applied by a process that is connected to that one, while the applier waits.
 *
 * D1. The delegate runs the applier's code with the applier's precedence.  That includes retrying, voting and
 *	   stopping, because what a failed attempt has shown is known only to the process that made it.
 * D2. An offer that was taken ends only when the delegate has no transaction any more.  Until then the applier
 *	   applies nothing, and neither does its successor.
 * D3. Only the applied index tells how far the delegate got.  If it exits, the rest is offered again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "catalog/pg_database.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/lmgr.h"
#include "utils/guc.h"
#include "utils/memutils.h"

#include "base/compat/proc.h"
#include "base/launcher/launcher.h"
#include "consensus/commit_order/turn.h"
#include "locks/manager/lock.h"
#include "apply_private.h"

#define IDLE_MS			1000
#define POLL_MS			100
/* An offer that nobody takes for this long counts as a failure of the applier */
#define NO_PROCESS_MS	5000

typedef enum OfferState
{
	OFFER_NONE,
	OFFER_OPEN,
	OFFER_TAKEN
} OfferState;

typedef struct Offer
{
	slock_t		mutex;			/* protects all fields and changes of mtm_shared->delegate_procno; a leaf */
	OfferState	state;
	MtmDelegation work;
} Offer;

bool		mtm_am_delegate = false;

static bool debug_delegation;
static Offer *offer = NULL;

static void
init_memory(void *memory)
{
	offer = memory;
	SpinLockInit(&offer->mutex);
}

void
mtm_delegate_init(void)
{
	DefineCustomBoolVariable("multimaster.debug_delegation",
							 "Applies the transactions of the home database like those of any other.", "This is for testing only.",
							 &debug_delegation, false, PGC_POSTMASTER, GUC_NOT_IN_SAMPLE, NULL, NULL, NULL);
	mtm_shared_area_add("multimaster delegation", sizeof(Offer), 0, init_memory);
}

/* ---- the applier ---- */

bool
mtm_delegate_is_needed(MtmDatabaseId database)
{
	return !mtm_am_delegate && (database != MTM_DB_HOME || debug_delegation);
}

static OfferState
offer_state(bool withdraw)
{
	OfferState	state;

	SpinLockAcquire(&offer->mutex);
	if (withdraw && offer->state == OFFER_OPEN)
		offer->state = OFFER_NONE;
	state = offer->state;
	SpinLockRelease(&offer->mutex);
	return state;
}

/*
 * A process cannot connect while a transaction copies or renames the database, and that transaction may be waiting
 * for its turn.  Asking for the same lock aborts it, like any other that is in the applier's way.
 */
static void
clear_entrance(Oid database)
{
	StartTransactionCommand();
	LockSharedObject(DatabaseRelationId, database, 0, RowExclusiveLock);
	CommitTransactionCommand();
}

static void
report_no_process(void)
{
	const ErrorData error = {
		.sqlerrcode = ERRCODE_CONFIGURATION_LIMIT_EXCEEDED,
		.message = "the applier for the database of the next transaction is not ready",
		.hint = "See the server log for the reason.  If there is none, increase max_worker_processes."
	};

	mtm_stuck_note(&error);
}

/* D2.  Returns false if the offer was withdrawn, because nobody has taken it in time. */
static bool
await_delegate(void)
{
	const uint64 began_ms = mtm_lease_clock_ms();
	OfferState	state;

	while ((state = offer_state(false)) != OFFER_NONE)
	{
		const uint64 waited_ms = mtm_lease_clock_ms() - began_ms;

		if (state == OFFER_OPEN && waited_ms >= POLL_MS && offer_state(true) == OFFER_NONE)
			return false;
		/* pg_cancel_backend() has no statement to cancel here */
		HOLD_CANCEL_INTERRUPTS();
		mtm_wait(POLL_MS, MTM_WAIT_APPLY,.pid = mtm_pid_of(mtm_shared->delegate_procno));
		mtm_background_housekeeping();
		QueryCancelPending = false;
		RESUME_CANCEL_INTERRUPTS();
	}
	return true;
}

void
mtm_delegate(const MtmDelegation *work)
{
	const uint64 began_ms = mtm_lease_clock_ms();

	mtm_wait_restart(MTM_WAIT_APPLY);
	while (mtm_turn_applied() < work->last && mtm_my_id() != 0)
	{
		Assert(offer_state(false) == OFFER_NONE);
		SpinLockAcquire(&offer->mutex);
		offer->state = OFFER_OPEN;
		offer->work = *work;
		SpinLockRelease(&offer->mutex);
		mtm_launcher_wake(MTM_WORKER_APPLIER, work->database);
		MTM_POINT("delegate-offered");
		if (await_delegate())
			continue;
		if (mtm_lease_clock_ms() >= began_ms + NO_PROCESS_MS)
			report_no_process();
		clear_entrance(work->database);
	}
}

/* D2 */
void
mtm_delegate_end_offer(void)
{
	while (offer_state(true) != OFFER_NONE)
		mtm_wait(POLL_MS, MTM_WAIT_APPLY,.pid = mtm_pid_of(mtm_shared->delegate_procno));
}

long
mtm_delegate_serve_lock(long idle_ms)
{
	const Oid	database = mtm_applier_lock_database();
	const bool	delegated = OidIsValid(database) && mtm_delegate_is_needed(mtm_db_by_oid(database).id);

	if (delegated)
		mtm_launcher_wake(MTM_WORKER_APPLIER, database);
	return mtm_applier_lock_serve(idle_ms, !delegated);
}

/* ---- the delegate ---- */

static bool
take_offer(MtmDelegation *work)
{
	bool		taken;

	SpinLockAcquire(&offer->mutex);
	taken = offer->state == OFFER_OPEN && offer->work.database == MyDatabaseId;
	if (taken)
	{
		offer->state = OFFER_TAKEN;
		*work = offer->work;
		mtm_shared->delegate_procno = mtm_my_procno;
	}
	SpinLockRelease(&offer->mutex);
	return taken;
}

static void
return_turn(void)
{
	SpinLockAcquire(&offer->mutex);
	offer->state = OFFER_NONE;
	mtm_shared->delegate_procno = MTM_NO_PROC;
	SpinLockRelease(&offer->mutex);
	mtm_wake_applier();
}

/* D2: registered before we connect, so it runs after PostgreSQL has aborted our transaction */
static void
leave(int code, Datum arg)
{
	mtm_applier_lock_lost();
	if (mtm_shared->delegate_procno == mtm_my_procno)
		return_turn();
}

void
mtm_delegate_start(void)
{
	mtm_am_applier = true;
	mtm_am_delegate = true;
	before_shmem_exit(leave, 0);
	mtm_launcher_connect(MTM_WORKER_APPLIER);
}

static long
serve_lock(void)
{
	return mtm_applier_lock_serve(IDLE_MS, !mtm_db_is_home() || debug_delegation);
}

static void
apply_work(const MtmDelegation *work)
{
	pgstat_report_activity(STATE_RUNNING, "applying");
	MTM_POINT("delegate-taken");
	mtm_entries_seek(&work->first);
	for (uint64 from = mtm_turn_applied() + 1; from <= work->last && mtm_my_id() != 0;)
	{
		mtm_apply_try_batch(from, work->last);
		from = mtm_turn_applied() + 1;
		mtm_background_housekeeping();
		mtm_stop_housekeeping();
		(void) serve_lock();
	}
	MTM_POINT("delegate-done");
	return_turn();
	mtm_report_no_work();
}

void
mtm_delegate_serve(void (*prepare) (void))
{
	uint64		worked_ms = 0;

	mtm_apply_begin_process();
	MemoryContextSwitchTo(TopMemoryContext);
	mtm_report_no_work();
	do
	{
		MtmDelegation work;
		const bool	taken = take_offer(&work);

		/* the extension may have been updated in the home */
		prepare();
		if (taken)
		{
			apply_work(&work);
			worked_ms = mtm_lease_clock_ms();
		}
		else if (mtm_lease_clock_ms() >= worked_ms + IDLE_MS)
		{
			mtm_stop_housekeeping();
			pgstat_report_stat(true);
			mtm_entries_close();
		}
	} while (mtm_launcher_idle(serve_lock()));
	mtm_stop_refresh();
}
