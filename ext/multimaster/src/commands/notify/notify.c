/*-------------------------------------------------------------------------
 *
 * notify.c
 *		NOTIFY reaches the listeners on every node.
 *
 * NOTIFY and pg_notify() do here what they always do, and travel with their
 * transaction as a statement.  The applier runs it: its own commit, in log
 * order, puts the notification into that node's queue.  A transaction with
 * notifications is applied alone, because PostgreSQL drops repeated ones of one
 * transaction, and those of two must both arrive.
 *
 * N1. A full queue is found before the cluster decides: after that the local
 *	   commit must not fail.
 * N2. An applier that finds its queue full tries again, as with a full disk,
 *	   until the session that holds it up is gone.  Nothing is dropped.
 * N3. Of equal ones PostgreSQL sends the first: those of this transaction and of its
 *	   subtransactions, unless they are rolled back.  So only that one travels; a
 *	   trigger may say the same for each of a million rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "fmgr.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "notify.h"

/* Of the queue's size */
#define QUEUE_FULL		0.9

/* N3: what this transaction says, in that order; in its memory */
typedef struct Said
{
	const char *statement;
	int			level;			/* of the subtransaction that would take it along */
} Said;

static Said *said = NULL;
static uint32 n_said = 0;
static uint32 max_said = 0;
static HTAB *statements = NULL; /* of said[], by their text */

/* Nesting level of the outermost LISTEN, UNLISTEN or NOTIFY; 0: none */
static int	async_level = 0;

static bool
queue_is_full(void)
{
	return DatumGetFloat8(DirectFunctionCall1(pg_notification_queue_usage, (Datum) 0)) >= QUEUE_FULL;
}

static uint32
hash_text(const void *key, Size size)
{
	const char *text = *(const char *const *) key;

	return DatumGetUInt32(hash_any((const unsigned char *) text, strlen(text)));
}

static int
compare_texts(const void *a, const void *b, Size size)
{
	return strcmp(*(const char *const *) a, *(const char *const *) b);
}

/* N3; false: it was said before */
static bool
say(const char *statement)
{
	if (statements == NULL)
	{
		HASHCTL		ctl = {
			.keysize = sizeof(char *),
			.entrysize = sizeof(char *),
			.hash = hash_text,
			.match = compare_texts,
			.hcxt = TopTransactionContext
		};

		max_said = 16;
		said = MemoryContextAlloc(TopTransactionContext, sizeof(Said) * max_said);
		statements = hash_create("multimaster notifications", max_said, &ctl,
								 HASH_ELEM | HASH_FUNCTION | HASH_COMPARE | HASH_CONTEXT);
	}
	if (hash_search(statements, &statement, HASH_FIND, NULL) != NULL)
		return false;
	if (n_said == max_said)
	{
		said = repalloc_huge(said, sizeof(Said) * max_said * 2);
		max_said *= 2;
	}
	statement = MemoryContextStrdup(TopTransactionContext, statement);
	(void) hash_search(statements, &statement, HASH_ENTER, NULL);
	said[n_said].statement = statement;
	said[n_said++].level = GetCurrentTransactionNestLevel();
	return true;
}

void
mtm_notify_subtransaction(SubXactEvent event)
{
	int			level = GetCurrentTransactionNestLevel();

	if (async_level >= level)
		async_level = event == SUBXACT_EVENT_ABORT_SUB ? 0 : event == SUBXACT_EVENT_COMMIT_SUB ? level - 1 : async_level;
	if (event == SUBXACT_EVENT_ABORT_SUB)
	{
		while (n_said > 0 && said[n_said - 1].level >= level)
			(void) hash_search(statements, &said[--n_said].statement, HASH_REMOVE, NULL);
	}
	else if (event == SUBXACT_EVENT_COMMIT_SUB)
	{
		for (uint32 i = n_said; i > 0 && said[i - 1].level >= level; i--)
			said[i - 1].level = level - 1;
	}
}

void
mtm_notify_note_use(void)
{
	int			level = GetCurrentTransactionNestLevel();

	if (async_level == 0 || level < async_level)
		async_level = level;
}

bool
mtm_notify_is_used(void)
{
	return async_level != 0;
}

bool
mtm_notify_is_statement(const char *query)
{
	return strncmp(query, "NOTIFY ", strlen("NOTIFY ")) == 0;
}

static void
record(const char *channel, const char *payload)
{
	StringInfoData query;
	StringInfoData change;

	mtm_notify_note_use();
	initStringInfo(&query);
	appendStringInfo(&query, "NOTIFY %s", quote_identifier(channel));
	if (payload[0] != '\0')
		appendStringInfo(&query, ", %s", quote_literal_cstr(payload));
	if (!say(query.data))
	{
		pfree(query.data);
		return;
	}
	mtm_writeset_begin();
	initStringInfo(&change);
	mtm_ddl_encode(&change, query.data);
	/* applied alone */
	mtm_writeset_note_ddl();
	mtm_writeset_append(&change);
	pfree(change.data);
	pfree(query.data);
}

/* In place of PostgreSQL's pg_notify() */
static Datum
our_notify(PG_FUNCTION_ARGS)
{
	Datum		result = pg_notify(fcinfo);

	if (mtm_capture_active())
	{
		char	   *channel = PG_ARGISNULL(0) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(0));
		char	   *payload = PG_ARGISNULL(1) ? "" : text_to_cstring(PG_GETARG_TEXT_PP(1));

		record(channel, payload);
	}
	return result;
}

void
mtm_notify_utility(MtmUtility *call)
{
	const NotifyStmt *stmt = IsA(call->pstmt->utilityStmt, NotifyStmt) ?
		(NotifyStmt *) call->pstmt->utilityStmt : NULL;

	if (stmt != NULL && mtm_am_applier && queue_is_full())
		ereport(ERROR,
				(errcode(ERRCODE_INSUFFICIENT_RESOURCES),
				 errmsg("the NOTIFY queue of this node is full"),
				 errhint("Nothing is applied until there is room.  pg_listening_channels() and the oldest transactions in pg_stat_activity tell which session does not read its notifications.")));
	mtm_utility_next(call);
	if (stmt != NULL && mtm_capture_active())
		record(stmt->conditionname, stmt->payload ? stmt->payload : "");
}

void
mtm_notify_pre_commit(void)
{
	if (n_said > 0 && queue_is_full())
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("too many notifications in the NOTIFY queue"),
				 errhint("A listening session is in a long transaction or is not reading its notifications; see pg_stat_activity.")));
}

void
mtm_notify_end(void)
{
	said = NULL;
	n_said = 0;
	statements = NULL;
	async_level = 0;
}

void
mtm_notify_init(void)
{
	mtm_patch_builtin(F_PG_NOTIFY, pg_notify, our_notify);
}
