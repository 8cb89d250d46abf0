/*-------------------------------------------------------------------------
 *
 * resume.c
 *		The administrator's request to get a stopped merge going again.
 *
 * mtm.resume_node() posts the request in shared memory, and waits for the exchange process.
 * That retries at once, and may use force.c.  The request covers the backlog, which
 * probably has more entries that fail for the same reason.  It ends when the node has
 * caught up or cannot continue, so a later error stops the merge again.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "utils/timestamp.h"

#include "base/peer/peer.h"
#include "base/user_code/shield.h"
#include "merge_private.h"

#define AREA_NAME	"multimaster merge resume"
#define POLL_MS		20
/* For the exchange process to notice the request */
#define PICKUP_S	30
/* After errors for which nothing may be skipped, such as a deadlock or a full disk */
#define MAX_RETRIES 20

typedef struct Request
{
	LWLock	   *lock;
	bool		pending;
	bool		taken;
	bool		force;
	uint64		answers;		/* counts */
	MtmResumeResult result;		/* of the last one */
} Request;

static Request *request = NULL;

/* In the exchange process */
static struct
{
	bool		active;
	bool		force;
	int			retries;
	MtmResumeResult result;

	/* By origin: an entry that needs more than MTM_FORCE_CHANGES */
	merge_version version[MTM_MAX_NODES + 1];
	MtmForce	level[MTM_MAX_NODES + 1];
}			resume;

static void
area_init(void *memory)
{
	request = memory;
	request->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
}

void
mtm_resume_init(void)
{
	mtm_shared_area_add(AREA_NAME, sizeof(Request), 0, area_init);
	mtm_shared_locks_add(AREA_NAME, 1);
}

/* ---- the exchange process ---- */

bool
mtm_resume_begin(void)
{
	if (resume.active || !*(volatile bool *) &request->pending)
		return false;
	memset(&resume, 0, sizeof(resume));
	LWLockAcquire(request->lock, LW_EXCLUSIVE);
	resume.active = request->taken = request->pending;
	resume.force = request->force;
	LWLockRelease(request->lock);
	return resume.active;
}

bool
mtm_resume_is_active(void)
{
	return resume.active;
}

void
mtm_resume_end(bool was_stopped, const char *error)
{
	Assert(resume.active);
	resume.active = false;
	resume.result.was_stopped = was_stopped;
	if (error != NULL)
		strlcpy(resume.result.error, error, pg_mbcliplen(error, strlen(error), sizeof(resume.result.error) - 1) + 1);
	LWLockAcquire(request->lock, LW_EXCLUSIVE);
	request->result = resume.result;
	request->pending = request->taken = false;
	request->answers++;
	LWLockRelease(request->lock);
}

MtmForce
mtm_resume_force(merge_version version)
{
	int			origin = mtm_version_node(version);

	if (!resume.active || !resume.force)
		return MTM_FORCE_NONE;
	return resume.version[origin] == version ? resume.level[origin] : MTM_FORCE_CHANGES;
}

void
mtm_resume_note_commit(uint64 without_triggers, uint64 skipped)
{
	resume.result.without_triggers += without_triggers;
	resume.result.skipped += skipped;
	resume.retries = 0;
}

void
mtm_resume_note_failure(const ErrorData *error, merge_version forced)
{
	MtmForce	level = forced != 0 ? mtm_resume_force(forced) : MTM_FORCE_NONE;

	mtm_tables_note_failure(error);
	if (forced == 0)
		(void) mtm_suspects_note_failure(error);
	if (!resume.active)
		return;
	if (level != MTM_FORCE_NONE && level != MTM_FORCE_SKIP_ENTRY && !mtm_error_is_transient(error->sqlerrcode) &&
		ERRCODE_TO_CATEGORY(error->sqlerrcode) != ERRCODE_CONNECTION_EXCEPTION)
	{
		resume.version[mtm_version_node(forced)] = forced;
		resume.level[mtm_version_node(forced)] = level + 1;
	}
	else if (++resume.retries > MAX_RETRIES || (!resume.force && !mtm_error_is_transient(error->sqlerrcode)))
		mtm_resume_end(true, error->message != NULL ? error->message : "unknown error");
}

/* ---- the caller ---- */

static void
withdraw(int code, Datum arg)
{
	LWLockAcquire(request->lock, LW_EXCLUSIVE);
	request->pending = request->taken;
	LWLockRelease(request->lock);
}

static void
wait_for_answer(uint64 answers, MtmResumeResult *result)
{
	TimestampTz deadline = mtm_remote_deadline_in(PICKUP_S);

	for (;;)
	{
		Request		now;

		LWLockAcquire(request->lock, LW_SHARED);
		now = *request;
		LWLockRelease(request->lock);
		*result = now.result;
		if (now.answers != answers)
			return;
		if (!now.taken && mtm_steady_time() >= deadline)
			ereport(ERROR,
					(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
					 errmsg("the applier of node %d is busy, waiting for a lock, or not running", mtm_my_id()),
					 errhint("Look for it in pg_stat_activity, and end any transaction that blocks it.")));
		mtm_wait(POLL_MS, MTM_WAIT_ADMIN);
		mtm_require_node();
	}
}

/* A request that the exchange process has taken continues even if the call is canceled */
void
mtm_merge_resume(bool force, MtmResumeResult *result)
{
	uint64		answers;

	LWLockAcquire(request->lock, LW_EXCLUSIVE);
	if (request->pending && request->force != force)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_IN_USE),
				 errmsg("node %d is already being resumed", mtm_my_id())));
	request->pending = true;
	request->force = force;
	answers = request->answers;
	LWLockRelease(request->lock);
	mtm_wake_applier();

	PG_ENSURE_ERROR_CLEANUP(withdraw, (Datum) 0);
	wait_for_answer(answers, result);
	PG_END_ENSURE_ERROR_CLEANUP(withdraw, (Datum) 0);
}
