/*-------------------------------------------------------------------------
 *
 * truth.c
 *		What an error says once a transaction is on its way to the log.
 *
 * From its proposal to the end of the local commit a transaction may still fail on
 * this node: no memory, a full disk.  It may be committed all the same, and who gets
 * that error must not take it for a rollback.
 *
 * The error is changed where it is raised, by the callback that otherwise adds the
 * lines of its context.  So it does not matter who catches it (a procedure that
 * commits, a function in another language) and what is written to the server log.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "replication/origin.h"
#include "utils/memutils.h"

#include "locks/manager/lock.h"
#include "commit_private.h"

#define RESERVE_BYTES	8192

/* Holds one error: like ErrorContext it always has some memory */
static MemoryContext reserve = NULL;

static ErrorContextCallback callback;
static MtmTell tell = NULL;

void
mtm_truth_prepare(void)
{
	if (reserve == NULL)
		reserve = AllocSetContextCreate(TopMemoryContext, "multimaster reserve",
										RESERVE_BYTES, RESERVE_BYTES, RESERVE_BYTES);
}

/* For messages of any level */
static void
change_error(void *arg)
{
	MemoryContext old = MemoryContextSwitchTo(reserve);
	ErrorData  *error = CopyErrorData();

	if (error->elevel >= ERROR && tell(error->message ? error->message : ""))
	{
		errcode(ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN);

		/* an abort must not move the origin's progress, as it does from version 16 on */
		replorigin_session_origin = InvalidRepOriginId;
	}
	/* the ABORT callback is too late: other sessions ignore this transaction's rows before that */
	if (error->elevel >= ERROR && geterrcode() == ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN)
		mtm_in_doubt_note_serializable();
	MemoryContextSwitchTo(old);
	MemoryContextReset(reserve);
}

void
mtm_truth_begin(MtmTell new_tell)
{
	Assert(reserve != NULL);
	mtm_truth_end();
	tell = new_tell;
	callback.callback = change_error;
	callback.previous = error_context_stack;
	error_context_stack = &callback;
}

/* An error has taken it off already */
void
mtm_truth_end(void)
{
	for (ErrorContextCallback **c = &error_context_stack; *c != NULL; c = &(*c)->previous)
	{
		if (*c == &callback)
		{
			*c = callback.previous;
			break;
		}
	}
}
