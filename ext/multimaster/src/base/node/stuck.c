/*-------------------------------------------------------------------------
 *
 * stuck.c
 *		Whether this node can apply the log at all, and what keeps it from it.
 *
 * A full disk or a limit makes the applier fail, and try again until it succeeds.
 * Meanwhile the node shows old rows.  After multimaster.apply_error_timeout it
 * says so (ORDER_NODE_STUCK) and serves nobody, until the applier gets further.
 *
 * K1. An applier that needs long for a transaction, or waits for a process that is working, is slow
 *	   (commit/throttle.h), not stuck.
 * K2. What counts is the time since the first failure at the same place, not how
 *	   often it was tried: a single attempt may take minutes.
 * K3. An applier that cannot start, or ends, has failed as well.
 * K4. A node can also be stuck without an error.  The watchdog (replication/applier/watchdog.c)
 *	   decides that, and stores its finding here.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/lwlock.h"
#include "utils/guc.h"

#include "base/util/util.h"
#include "refusal.h"
#include "shared.h"
#include "stuck.h"

int			mtm_apply_error_timeout;

#define AREA_NAME	"multimaster applier's error"
#define GENERAL_REMEDY	"Fix the cause; see the server log for details."

typedef struct Stuck
{
	LWLock	   *lock;
	/* Lease clock; 0: nothing is wrong.  Written by the applier with the lock, read without */
	pg_atomic_uint64 since_ms;
	/* With the lock */
	MtmStall	stall;			/* K4 */
	char		error[MTM_REASON_MAX];
	char		public_error[MTM_REASON_MAX];
	char		remedy[256];
	/* Written by the consensus worker, without the lock; 0 if the Raft log can be written */
	volatile uint32 log_full_s;
} Stuck;

static Stuck *stuck = NULL;

static void
area_init(void *memory)
{
	stuck = memory;
	pg_atomic_init_u64(&stuck->since_ms, 0);
	stuck->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
}

void
mtm_stuck_init(void)
{
	DefineCustomIntVariable("multimaster.apply_error_timeout",
							"Sets how long an error or a deadlock may block replication on this node before it refuses clients.",
							"Until then, clients read stale data.  An unresponsive disk is tolerated four times as long.  -1 disables the limit.",
							&mtm_apply_error_timeout,
							5, -1, 24 * 3600, PGC_SIGHUP, GUC_UNIT_S, NULL, NULL, NULL);
	mtm_shared_area_add(AREA_NAME, sizeof(Stuck), 0, area_init);
	mtm_shared_locks_add(AREA_NAME, 1);
}

/* ---- applier ---- */

/* With the lock */
static void
write_cause(const char *error, const char *public_error, const char *remedy)
{
	strlcpy(stuck->error, error, sizeof(stuck->error));
	strlcpy(stuck->public_error, public_error, sizeof(stuck->public_error));
	strlcpy(stuck->remedy, remedy, sizeof(stuck->remedy));
}

static void
note(const char *error, const char *public_error, const char *remedy)
{
	LWLockAcquire(stuck->lock, LW_EXCLUSIVE);
	write_cause(error, public_error, remedy);
	if (pg_atomic_read_u64(&stuck->since_ms) == 0)
		pg_atomic_write_u64(&stuck->since_ms, mtm_lease_clock_ms());
	LWLockRelease(stuck->lock);
}

static const char *
remedy_of(const ErrorData *error)
{
	if (error->hint)
		return error->hint;
	switch (error->sqlerrcode)
	{
		case ERRCODE_DISK_FULL:
			return "Free up space on that disk.";
		case ERRCODE_OUT_OF_MEMORY:
			return "Give the server more memory.";
		case ERRCODE_CONFIGURATION_LIMIT_EXCEEDED:
			return "Raise that limit, and reload the server's settings.";
		default:
			return GENERAL_REMEDY;
	}
}

/* A disk and a limit have no secrets; other errors may name tables and show rows */
static bool
is_about_server(const ErrorData *error)
{
	int			category = ERRCODE_TO_CATEGORY(error->sqlerrcode);

	return category == ERRCODE_INSUFFICIENT_RESOURCES || category == ERRCODE_SYSTEM_ERROR;
}

void
mtm_stuck_note(const ErrorData *error)
{
	const char *message = error->message ? error->message : "unknown error";
	char		text[MTM_REASON_MAX];
	char		code[64];
	const char *place = NULL;

	/* the outermost line says which entry it was, and which table */
	if (error->context)
	{
		place = strrchr(error->context, '\n');
		place = place ? place + 1 : error->context;
	}
	if (place)
		snprintf(text, sizeof(text), "%s (%s)", message, place);
	else
		strlcpy(text, message, sizeof(text));
	snprintf(code, sizeof(code), "error %s, see mtm.status()", unpack_sql_state(error->sqlerrcode));
	note(text, is_about_server(error) ? message : code, remedy_of(error));
}

/* K3: its own last words say more */
void
mtm_stuck_no_process(void)
{
	if (pg_atomic_read_u64(&stuck->since_ms) == 0)
		note("the applier does not run", "the applier does not run", "See the server log for the reason.");
}

void
mtm_stuck_over(void)
{
	if (pg_atomic_read_u64(&stuck->since_ms) != 0)
		pg_atomic_write_u64(&stuck->since_ms, 0);
}

/* ---- stalls (K4) ---- */

/* The applier may have been suspended while it holds the lock */
void
mtm_stall_publish(const MtmStall *stall)
{
	if (!LWLockConditionalAcquire(stuck->lock, LW_EXCLUSIVE))
		return;
	stuck->stall = *stall;
	LWLockRelease(stuck->lock);
}

MtmStall
mtm_stall(void)
{
	MtmStall	stall;

	LWLockAcquire(stuck->lock, LW_SHARED);
	stall = stuck->stall;
	LWLockRelease(stuck->lock);
	return stall;
}

static long
stall_seconds(const MtmStall *stall)
{
	return (long) ((mtm_lease_clock_ms() - stall->since_ms) / 1000);
}

char *
mtm_stall_text(const MtmStall *stall)
{
	return psprintf("%s for %ld s: %s", stall->is_ddl ? "has been executing another node's DDL" : "has applied nothing",
					stall_seconds(stall), stall->chain);
}

/* ---- whoever asks ---- */

static uint64
stuck_ms(void)
{
	uint64		since = pg_atomic_read_u64(&stuck->since_ms);
	uint64		now = mtm_lease_clock_ms();

	return since == 0 || now < since ? 0 : now - since;
}

bool
mtm_stuck_too_long(void)
{
	return mtm_apply_error_timeout >= 0 && pg_atomic_read_u64(&stuck->since_ms) != 0 &&
		stuck_ms() >= (uint64) mtm_apply_error_timeout * 1000;
}

bool
mtm_stuck_log_full(uint64 full_ms)
{
	stuck->log_full_s = (uint32) (full_ms / 1000);
	return mtm_apply_error_timeout >= 0 && stuck->log_full_s >= Max(mtm_apply_error_timeout, 1);
}

MtmStuckCause
mtm_stuck_cause(void)
{
	MtmStuckCause cause;
	char		error[MTM_REASON_MAX];
	char		public_error[MTM_REASON_MAX];
	char		remedy[sizeof(stuck->remedy)];
	const MtmStall stall = mtm_stall();

	if (stuck->log_full_s > 0)
	{
		char	   *full = pstrdup("the disk of the Raft log (pg_multimaster/log) is full");

		return (MtmStuckCause) {.seconds = stuck->log_full_s,.error = full,.public_error = full,.remedy = pstrdup("Free up space on that disk.")};
	}
	if (stall.is_stuck && !mtm_stuck_too_long())
		return (MtmStuckCause) {stall_seconds(&stall), pstrdup(stall.chain), pstrdup(stall.chain), pstrdup(stall.remedy)};
	LWLockAcquire(stuck->lock, LW_SHARED);
	cause.seconds = (long) (stuck_ms() / 1000);
	strlcpy(error, stuck->error, sizeof(error));
	strlcpy(public_error, stuck->public_error, sizeof(public_error));
	strlcpy(remedy, stuck->remedy, sizeof(remedy));
	LWLockRelease(stuck->lock);
	cause.error = pstrdup(error);
	cause.public_error = pstrdup(public_error);
	cause.remedy = pstrdup(remedy);
	if (MyProcPort != NULL && strncmp(error, public_error, strlen(public_error)) != 0 && !mtm_client_is_superuser())
	{
		/* a user's function can put values into the hint, too */
		cause.error = psprintf("%s as a superuser", public_error);
		cause.remedy = pstrdup(GENERAL_REMEDY);
	}
	return cause;
}
