/*-------------------------------------------------------------------------
 *
 * requests.c
 *		Blocks are granted by a process of their own, in transactions of its
 *		own: the one that needs the values may roll back, or take long.
 *
 * Each database has its own such process.  Outside the home it runs only on demand.
 *
 * A backend writes its request into its slot, wakes the process and sleeps.
 * The process looks up the sequence's position, moves it on, commits as every
 * transaction does (certified, in log order) and answers.  It takes no lock on
 * the sequence: the backend has one, and whoever waits for that must not be
 * waited for.
 *
 *	 from		to			by
 *	 IDLE		ASKED		backend
 *	 ASKED		TAKEN		granting process
 *	 TAKEN		ANSWERED	granting process
 *	 any		IDLE		backend: got its answer, or gave up
 *
 * A number tells a request from the one before it, so the answer to one that
 * was given up does not meet the next one.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "base/compat/proc.h"
#include "base/launcher/launcher.h"
#include "locks/manager/lock.h"
#include "base/node/node.h"
#include "capture/writeset/capture.h"
#include "commands/xid/xid.h"
#include "consensus/commit_order/turn.h"
#include "sequence_private.h"

#define MESSAGE_BYTES	256
#define BATCH_REQUESTS	64
#define RETRY_MS		2

typedef enum RequestState
{
	REQUEST_IDLE = 0,
	REQUEST_ASKED,
	REQUEST_TAKEN,
	REQUEST_ANSWERED
} RequestState;

typedef enum Answer
{
	ANSWER_GRANTED,
	ANSWER_EXHAUSTED,
	ANSWER_OUTDATED,
	ANSWER_ERROR
} Answer;

typedef struct Request
{
	slock_t		mutex;			/* protects all fields */
	RequestState state;
	uint64		number;
	Oid			database;
	NameData	nspname;
	NameData	relname;
	MtmSequenceDef def;
	MtmPosition local;			/* where it starts if the cluster does not know it */
	Oid			relid;
	int64		want;			/* 0: an advance, instead of a block */
	int64		after;			/* see mtm_request_grant() */
	MtmAdvance	advance;

	Answer		answer;
	MtmGrant	grant;
	uint64		index;			/* of the commit */
	int			sqlerrcode;
	char		message[MESSAGE_BYTES];
	char		detail[MESSAGE_BYTES];
	char		hint[MESSAGE_BYTES];
} Request;

typedef struct RequestShared
{
	pg_atomic_uint64 asked;		/* counts the requests of all databases */
	int			n;
	Request		request[FLEXIBLE_ARRAY_MEMBER]; /* by pgprocno */
} RequestShared;

PGDLLEXPORT void mtm_sequence_main(Datum arg);

static RequestShared *shared = NULL;
static uint64 last_number = 0;

/* In the granting process */
static bool advancing = false;	/* this transaction has an advance */
static uint64 commit_index = 0;

/* ---- the backend ---- */

static void
give_up(int code, Datum arg)
{
	Request    *request = &shared->request[mtm_my_procno];

	SpinLockAcquire(&request->mutex);
	request->state = REQUEST_IDLE;
	SpinLockRelease(&request->mutex);
}

static Request
ask(Oid relid, const MtmSequenceDef *def, const MtmPosition *local, int64 want, int64 after, const MtmAdvance *advance)
{
	Request    *request = &shared->request[mtm_my_procno];
	Request		answer;
	char	   *nspname;
	char	   *relname;

	mtm_require_writable();
	mtm_require_supported_objects();
	mtm_altered_known_names(relid, &nspname, &relname);
	SpinLockAcquire(&request->mutex);
	/* unique among those who have had this slot */
	last_number = request->number = Max(request->number, last_number) + 1;
	request->database = MyDatabaseId;
	namestrcpy(&request->nspname, nspname);
	namestrcpy(&request->relname, relname);
	request->def = *def;
	request->local = *local;
	request->relid = relid;
	request->want = want;
	request->after = after;
	if (advance != NULL)
		request->advance = *advance;
	request->state = REQUEST_ASKED;
	SpinLockRelease(&request->mutex);
	(void) pg_atomic_fetch_add_u64(&shared->asked, 1);
	mtm_launcher_wake(MTM_WORKER_SEQUENCES, MyDatabaseId);

	/* also at exit, or a later database with this OID would find the request */
	PG_ENSURE_ERROR_CLEANUP(give_up, 0);
	{
		MTM_POINT("sequence-requested");
		mtm_wait_restart(MTM_WAIT_SEQUENCE);
		for (;;)
		{
			SpinLockAcquire(&request->mutex);
			answer = *request;
			SpinLockRelease(&request->mutex);
			if (answer.state == REQUEST_ANSWERED)
				break;
			mtm_wait(1000, MTM_WAIT_SEQUENCE,.pid = mtm_pid_of(mtm_launcher_procno(MTM_WORKER_SEQUENCES, MyDatabaseId)));
		}
	}
	PG_END_ENSURE_ERROR_CLEANUP(give_up, 0);
	give_up(0, 0);

	if (answer.answer == ANSWER_ERROR)
		ereport(ERROR,
				(errcode(answer.sqlerrcode),
				 advance != NULL ?
				 errmsg("cannot advance sequence \"%s\": %s", relname, answer.message) :
				 errmsg("cannot get values for sequence \"%s\": %s", relname, answer.message),
				 answer.detail[0] ? errdetail("%s", answer.detail) : 0,
				 answer.hint[0] ? errhint("%s", answer.hint) : 0));
	pfree(relname);
	pfree(nspname);
	return answer;
}

uint64
mtm_request_advance(MtmAdvance *advance)
{
	MtmPosition page;
	Request		answer;

	mtm_sequence_page(advance->relid, &advance->def, &page);
	answer = ask(advance->relid, &advance->def, &page, 0, -1, advance);
	advance->discard = answer.advance.discard;
	return answer.index;
}

bool
mtm_request_grant(Oid relid, const MtmSequenceDef *def, const MtmPosition *local, int64 want, int64 after, MtmGrant *grant)
{
	Request		answer = ask(relid, def, local, want, after, NULL);

	if (answer.answer == ANSWER_EXHAUSTED)
		mtm_sequence_raise_exhausted(relid, def);
	*grant = answer.grant;
	return answer.answer == ANSWER_GRANTED;
}

/* ---- the granting process ---- */

typedef struct Task
{
	int			procno;
	Request		request;		/* copy */
} Task;

static int
take_requests(Task *tasks)
{
	int			n = 0;

	for (int i = 0; i < shared->n && n < BATCH_REQUESTS; i++)
	{
		Request    *request = &shared->request[i];

		if (request->state != REQUEST_ASKED)
			continue;			/* looked at without lock: it will be seen later */
		SpinLockAcquire(&request->mutex);
		if (request->state == REQUEST_ASKED && request->database == MyDatabaseId)
		{
			request->state = REQUEST_TAKEN;
			tasks[n].procno = i;
			tasks[n].request = *request;
			n++;
		}
		SpinLockRelease(&request->mutex);
	}
	return n;
}

static void
reply(const Task *tasks, int n)
{
	for (int i = 0; i < n; i++)
	{
		Request    *request = &shared->request[tasks[i].procno];
		const Request *answer = &tasks[i].request;

		SpinLockAcquire(&request->mutex);
		if (request->state == REQUEST_TAKEN && request->number == answer->number)
		{
			*request = *answer;
			request->index = commit_index;
			request->state = REQUEST_ANSWERED;
		}
		SpinLockRelease(&request->mutex);
		mtm_wake_procno(tasks[i].procno);
	}
}

/* Does anybody still wait for one of them? */
static bool
is_wanted(const Task *tasks, int n)
{
	for (int i = 0; i < n; i++)
	{
		Request    *request = &shared->request[tasks[i].procno];
		bool		wanted;

		SpinLockAcquire(&request->mutex);
		wanted = request->state == REQUEST_TAKEN &&
			request->number == tasks[i].request.number;
		SpinLockRelease(&request->mutex);
		if (wanted)
			return true;
	}
	return false;
}

bool
mtm_sequence_is_awaited(void)
{
	return advancing;
}

void
mtm_sequence_committed(uint64 index)
{
	commit_index = index;
}

/* If the position stays, so does its version: the last block is still the last */
static void
raise_position(MtmPosition *pos, MtmAdvance *advance)
{
	if (!mtm_position_precedes(pos, &advance->target, &advance->def))
		return;
	pos->next = advance->target.next;
	pos->exhausted = advance->target.exhausted;
	pos->version++;
	advance->discard = advance->def.cycle;
}

static void
grant_one(Request *request)
{
	const char *nspname = NameStr(request->nspname);
	const char *relname = NameStr(request->relname);
	MtmPosition old;

	for (;;)
	{
		MtmPosition pos;
		bool		known = mtm_position_peek(nspname, relname, &pos);

		if (!known)
			pos = request->local;
		old = pos;
		if (known && request->after >= 0 && pos.version != request->after)
		{
			request->answer = ANSWER_OUTDATED;
			return;
		}
		if (request->want == 0)
			raise_position(&pos, &request->advance);
		else if (!mtm_position_take(&pos, &request->def, request->want, &request->grant))
		{
			request->answer = ANSWER_EXHAUSTED;
			return;
		}
		request->answer = ANSWER_GRANTED;
		if (known ? mtm_position_update(nspname, relname, &pos, old.version) :
			mtm_position_insert(nspname, relname, &pos))
			break;
		CHECK_FOR_INTERRUPTS();
	}
	if (request->want == 0)
	{
		mtm_advance_record(&request->advance, nspname, relname);
		mtm_lend_note_advance(&request->advance, old.version);
		advancing = true;
	}
	else
		mtm_block_note_granting(request->relid, old.version);
}

/* By row, so that two nodes with several requests do not meet crosswise */
static int
compare_tasks(const void *a, const void *b)
{
	const Request *x = &((const Task *) a)->request;
	const Request *y = &((const Task *) b)->request;
	int			result = strcmp(NameStr(x->nspname), NameStr(y->nspname));

	return result != 0 ? result : strcmp(NameStr(x->relname), NameStr(y->relname));
}

static void
note_error(Task *tasks, int n, const ErrorData *error)
{
	for (int i = 0; i < n; i++)
	{
		Request    *request = &tasks[i].request;

		request->answer = ANSWER_ERROR;
		request->sqlerrcode = error->sqlerrcode;
		strlcpy(request->message, error->message ? error->message : "", MESSAGE_BYTES);
		strlcpy(request->detail, error->detail ? error->detail : "", MESSAGE_BYTES);
		strlcpy(request->hint, error->hint ? error->hint : "", MESSAGE_BYTES);
	}
}

/* Returns false if it is worth another try */
static bool
try_to_grant(Task *tasks, int n)
{
	volatile bool done = true;

	advancing = false;
	PG_TRY();
	{
		StartTransactionCommand();
		/* the session has passed that check in ask() */
		mtm_writeset_allow_old_objects(true);
		PushActiveSnapshot(GetTransactionSnapshot());
		for (int i = 0; i < n; i++)
		{
			/* a session that was aborted for a RESTART must not advance the restarted sequence */
			if (is_wanted(&tasks[i], 1))
				grant_one(&tasks[i].request);
		}
		PopActiveSnapshot();
		CommitTransactionCommand();
	}
	PG_CATCH();
	{
		ErrorData  *error;

		MemoryContextSwitchTo(TopMemoryContext);
		error = CopyErrorData();
		FlushErrorState();
		LWLockReleaseAll();
		AbortOutOfAnyTransaction();
		switch (error->sqlerrcode)
		{
			case ERRCODE_T_R_SERIALIZATION_FAILURE:
			case ERRCODE_T_R_DEADLOCK_DETECTED:
			case ERRCODE_QUERY_CANCELED:	/* stood in the applier's way */
			case ERRCODE_TRANSACTION_RESOLUTION_UNKNOWN:	/* at worst a gap */
				done = false;
				break;
			default:
				note_error(tasks, n, error);
				break;
		}
		FreeErrorData(error);
	}
	PG_END_TRY();
	return done;
}

static void
serve(void)
{
	static Task tasks[BATCH_REQUESTS];
	int			n = take_requests(tasks);

	if (n == 0)
		return;
	pgstat_report_activity(STATE_RUNNING, "granting values of sequences");
	MTM_POINT("sequence-taken");
	qsort(tasks, n, sizeof(Task), compare_tasks);
	while (!try_to_grant(tasks, n) && is_wanted(tasks, n))
		mtm_wait(RETRY_MS + (MyProcPid + random()) % (4 * RETRY_MS), MTM_WAIT_RETRY,.no_latch = true);
	MTM_POINT("sequence-granted");
	reply(tasks, n);
	if (n == BATCH_REQUESTS)
		(void) pg_atomic_fetch_add_u64(&shared->asked, 1);
	pgstat_report_stat(true);
	mtm_report_no_work();
}

/* Requests that an earlier process had taken */
static void
take_over(void)
{
	for (int i = 0; i < shared->n; i++)
	{
		Request    *request = &shared->request[i];

		SpinLockAcquire(&request->mutex);
		if (request->state == REQUEST_TAKEN && request->database == MyDatabaseId)
			request->state = REQUEST_ASKED;
		SpinLockRelease(&request->mutex);
	}
}

void
mtm_sequence_main(Datum arg)
{
	uint64		served = 0;
	bool		busy;

	mtm_launcher_connect(MTM_WORKER_SEQUENCES);
	mtm_doom_backend_init();
	SetConfigOption("multimaster.commit_wait", "origin", PGC_SUSET, PGC_S_OVERRIDE);

	take_over();
	do
	{
		const uint64 asked = pg_atomic_fetch_add_u64(&shared->asked, 0);

		busy = asked != served;
		served = asked;
		mtm_xid_serve();
		if (busy)
			serve();
		for (int i = 0; i < BATCH_REQUESTS && mtm_lend_next(); i++)
			busy = true;
	} while (busy ? mtm_my_id() != 0 : mtm_launcher_idle(10000L));
	proc_exit(mtm_launcher_exit_code());
}

/* ---- start ---- */

static void
init_memory(void *memory)
{
	shared = memory;
	pg_atomic_init_u64(&shared->asked, 0);
	shared->n = mtm_process_count();
	for (int i = 0; i < shared->n; i++)
		SpinLockInit(&shared->request[i].mutex);
}

void
mtm_requests_init(void)
{
	mtm_shared_area_add("multimaster sequence requests", offsetof(RequestShared, request),
						sizeof(Request), init_memory);
}
