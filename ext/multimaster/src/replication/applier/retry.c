/*-------------------------------------------------------------------------
 *
 * retry.c
 *		Decides what follows a failed attempt to apply entries.
 *
 * The rules A1, A3 and A4 of apply.c apply.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "pgstat.h"
#include "utils/timestamp.h"

#include "base/node/node.h"
#include "base/user_code/shield.h"
#include "commands/ddl/ddl.h"
#include "commands/maintenance/concurrent.h"
#include "apply_private.h"

#define RETRY_MIN_MS		1
#define RETRY_MAX_MS		1000
#define RESOURCE_RETRY_MAX_MS 10000
/* Attempts at an entry whose error is neither known to pass nor a difference */
#define OTHER_ATTEMPTS		4
/* Before its turn: one as it is, and one with either rights of users' code */
#define TRIAL_ATTEMPTS		3
#define TRIAL_LOST_RACES	50
#define TRIAL_RETRY_MAX_MS	200

typedef enum Failure
{
	FAILURE_PASSING,			/* concurrency: try again soon */
	FAILURE_RESOURCE,			/* disk, memory: try again until there is some */
	FAILURE_DIFFERENCE,			/* this node is not what the log says */
	FAILURE_OTHER				/* might pass; if not, a difference as well */
} Failure;

/* What failed last; attempts = 0: nothing */
static struct
{
	uint64		from;
	uint64		alone_upto;		/* one entry at a time up to here */
	int			attempts;
	bool		lasting;		/* an attempt failed for a reason that may stop the node */
	bool		reported;
}			trouble;

/* Of a transaction that is tried before its turn */
static int	lost_races = 0;

/* After a lasting failure, users' code has other rights in every second attempt */
bool
mtm_retry_changes_rights(void)
{
	return mtm_apply_position.lasting && trouble.attempts % 2 == 1;
}

void
mtm_apply_note_entry(uint64 index, const struct wire_txid *txid)
{
	mtm_apply_position.index = index;
	mtm_apply_position.txid = *txid;
	mtm_apply_position.retry = trouble.attempts > 0 && index <= trouble.alone_upto;
	mtm_apply_position.lasting = mtm_apply_position.retry && trouble.lasting;
}

bool
mtm_retry_alone(uint64 index)
{
	return index <= trouble.alone_upto;
}

void
mtm_retry_succeeded(uint64 last)
{
	if (trouble.reported)
		ereport(LOG,
				(errmsg("the applier resumes after log entry %llu",
						(unsigned long long) last)));
	trouble.attempts = 0;
	trouble.reported = false;
	mtm_stuck_over();
}

/* ---- failures ---- */

static Failure
classify(const ErrorData *error)
{
	switch (error->sqlerrcode)
	{
		case ERRCODE_UNIQUE_VIOLATION:
			/* a local type or relation has just taken the OID of a new one; the next attempt chooses another */
			return error->schema_name != NULL && strcmp(error->schema_name, "pg_catalog") == 0 &&
				error->constraint_name != NULL &&
				(strcmp(error->constraint_name, "pg_type_oid_index") == 0 || strcmp(error->constraint_name, "pg_class_oid_index") == 0) ?
				FAILURE_PASSING : FAILURE_DIFFERENCE;
		case ERRCODE_DATA_CORRUPTED:	/* a missing row, an unreadable entry */
		case ERRCODE_EXCLUSION_VIOLATION:
		case ERRCODE_UNDEFINED_TABLE:
		case ERRCODE_UNDEFINED_COLUMN:
		case ERRCODE_UNDEFINED_OBJECT:
		case ERRCODE_WRONG_OBJECT_TYPE:
			return FAILURE_DIFFERENCE;
		case ERRCODE_LOCK_NOT_AVAILABLE:
		case ERRCODE_OBJECT_IN_USE:
		case ERRCODE_QUERY_CANCELED:
			return FAILURE_PASSING;
		case ERRCODE_INTERNAL_ERROR:
			/* catalogs are changed without row locks, and PostgreSQL has no SQLSTATE for losing that race */
			return error->message_id != NULL &&
				(strcmp(error->message_id, "tuple concurrently updated") == 0 || strcmp(error->message_id, "tuple concurrently deleted") == 0) ?
				FAILURE_PASSING : FAILURE_OTHER;
		case ERRCODE_IO_ERROR:
			return FAILURE_RESOURCE;
		case ERRCODE_PROGRAM_LIMIT_EXCEEDED:
			/* the NOTIFY queue has room for some of the notifications (notify.c, N2) */
			return error->funcname != NULL && strcmp(error->funcname, "PreCommit_Notify") == 0 ?
				FAILURE_RESOURCE : FAILURE_OTHER;
		default:
			break;
	}
	switch (ERRCODE_TO_CATEGORY(error->sqlerrcode))
	{
		case ERRCODE_TRANSACTION_ROLLBACK:
			return FAILURE_PASSING;
		case ERRCODE_INSUFFICIENT_RESOURCES:
			return FAILURE_RESOURCE;
		default:
			return FAILURE_OTHER;
	}
}

/* Sleep that SIGTERM ends */
static void
sleep_ms(long ms)
{
	TimestampTz until = TimestampTzPlusMilliseconds(mtm_steady_time(), ms);

	for (;;)
	{
		long		left = TimestampDifferenceMilliseconds(mtm_steady_time(), until);

		CHECK_FOR_INTERRUPTS();
		if (left <= 0)
			break;
		mtm_wait(left, MTM_WAIT_RETRY);
	}
}

/*
 * Decide what follows a failed attempt; sleeps.
 */
void
mtm_retry_failed(const ErrorData *error, MtmFailedEntry *current, uint64 from, uint64 upto, uint64 noted_upto)
{
	bool		alone = mtm_retry_alone(from);
	Failure		failure = mtm_leftovers_drop_named(error) ? FAILURE_PASSING : classify(error);
	bool		found_obstacle = alone && mtm_statement_note_failure(current->index, error);
	bool		suspects_triggers = !current->row_difference && mtm_suspects_note_failure(error);
	long		wait_ms;

	mtm_tables_note_failure(error);
	mtm_in_order_before_retry(alone);
	if (trouble.attempts == 0 || trouble.from != from)
	{
		trouble.from = from;
		trouble.attempts = 0;
		trouble.lasting = false;
		trouble.reported = false;
	}
	/* the cause is in an entry that the batch had come to; and lost races come in runs */
	trouble.alone_upto = Max(trouble.alone_upto, Min(upto, Max(Min(noted_upto, from + BATCH_MAX_ENTRIES), from + BATCH_FEW_ENTRIES)));
	trouble.attempts++;
	if (failure == FAILURE_DIFFERENCE || failure == FAILURE_OTHER)
		trouble.lasting = true;

	/* A3 */
	if (alone && trouble.attempts > 1 && !suspects_triggers && !found_obstacle &&
		(failure == FAILURE_DIFFERENCE ||
		 (failure == FAILURE_OTHER && trouble.attempts > OTHER_ATTEMPTS)))
	{
		current->error = error;
		mtm_stuck_over();
		if (!mtm_failing_index_give_up(error))
			mtm_stop_at(current);
		/* both roles for users' code get their turn again */
		trouble.attempts = 0;
		return;
	}

	wait_ms = RETRY_MIN_MS << Min(trouble.attempts - 1, 14);
	if (failure == FAILURE_RESOURCE)
		wait_ms = Min(Max(wait_ms, 100), RESOURCE_RETRY_MAX_MS);
	else if (failure == FAILURE_OTHER)
		wait_ms = Min(wait_ms * 50, RETRY_MAX_MS);
	else
		wait_ms = Min(wait_ms, RETRY_MAX_MS);

	/* Lost races are ordinary; what lasts is not */
	if (!trouble.reported && (failure != FAILURE_PASSING || trouble.attempts >= 10))
	{
		trouble.reported = true;
		ereport(WARNING,
				(errcode(error->sqlerrcode),
				 errmsg("the applier failed and will retry: %s",
						error->message ? error->message : "unknown error"),
				 error->detail ? errdetail_internal("%s", error->detail) : 0,
				 error->context ? errcontext("%s", error->context) : 0));
	}
	if (trouble.reported)
		mtm_stuck_note(error);
	/* other messages can contain the values of a row */
	pgstat_report_activity(STATE_RUNNING,
						   psprintf("trying again: %s", error->message && mtm_error_is_transient(error->sqlerrcode) ?
									error->message : unpack_sql_state(error->sqlerrcode)));
	sleep_ms(wait_ms);
}

/* ---- a transaction that is tried before its turn, by a process of its own ---- */

void
mtm_apply_trial_begins(void)
{
	memset(&trouble, 0, sizeof(trouble));
	trouble.alone_upto = PG_UINT64_MAX;
	lost_races = 0;
}

MtmTrialOutcome
mtm_apply_trial_failed(const ErrorData *error, bool disturbed, long *wait_ms)
{
	Failure		failure = disturbed || mtm_leftovers_drop_named(error) ? FAILURE_PASSING : classify(error);

	mtm_tables_note_failure(error);
	mtm_in_order_before_retry(true);
	if (failure == FAILURE_PASSING)
	{
		trouble.attempts = Max(trouble.attempts, 1);
		*wait_ms = Min(RETRY_MIN_MS << Min(lost_races, 14), TRIAL_RETRY_MAX_MS);
		return ++lost_races < TRIAL_LOST_RACES ? MTM_TRIAL_AGAIN : MTM_TRIAL_LOST;
	}
	/* the attempts that count are numbered: mtm_retry_changes_rights() */
	trouble.attempts = trouble.lasting ? trouble.attempts + 1 : 1;
	trouble.lasting = true;
	*wait_ms = failure == FAILURE_RESOURCE ? TRIAL_RETRY_MAX_MS : RETRY_MIN_MS;
	return trouble.attempts < TRIAL_ATTEMPTS ? MTM_TRIAL_AGAIN : MTM_TRIAL_IMPOSSIBLE;
}
