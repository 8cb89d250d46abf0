/*-------------------------------------------------------------------------
 *
 * disk.c
 *		Makes the consensus worker's log, term and vote durable.
 *
 * The worker does not wait for a flush, because that would also delay lock requests, strong reads and
 * heartbeats.  It gives one job at a time to the log store's thread (consensus/raft_log/log_syncer.c),
 * and collects the result in its main loop.  The invariants W1 and W4 are stated in worker.c.
 *
 * A full disk is treated like a stalled one.  The store keeps in memory what it could not write, none of
 * that is acknowledged, and the job is retried until it succeeds.
 *
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "disk.h"
#include "links.h"

#define FULL_RETRY_MS			1000

static struct order *order = NULL;
static struct log_store *store = NULL;
static MtmDiskCallbacks callbacks;
static uint64 syncs = 0;
static enum
{
	DISK_IDLE,
	DISK_SYNC,
	DISK_TRIM,
	DISK_VOTE
}			disk_job = DISK_IDLE;
static uint64 sync_started_ms;	/* when the current DISK_SYNC job began */
static uint64 queued_last = 0;	/* last log index when a running job last delayed the next sync */
static uint64 sync_queued_last; /* value of queued_last when the current DISK_SYNC job began */
static uint64 trim_from = 0;	/* pending request to remove entries below this index, or 0 */
static bool full = false;		/* the last sync or vote found no space */
static uint64 full_since_ms;
static uint64 retry_ms = 0;		/* no sync or vote is started before this time */

/* W1: the latest term and vote, kept from mtm_disk_save_vote() until they are durable */
static bool vote_pending = false;
static bool vote_changed;		/* they changed again after the DISK_VOTE job began */
static uint64 vote_term;
static uint8 vote_for;

/*
 * W1: outgoing messages are held back while a vote is pending.  Beyond these limits they are dropped,
 * which Raft tolerates like any other message loss.
 */
#define HELD_FRAMES				256
#define HELD_BYTES				(4 * 1024 * 1024)
typedef struct HeldFrame
{
	int			to;
	size_t		len;
	char	   *data;
} HeldFrame;

static HeldFrame held_frames[HELD_FRAMES];
static int	n_held = 0;
static size_t held_bytes = 0;

void
mtm_disk_init(struct order *o, struct log_store *ls, const MtmDiskCallbacks *cb)
{
	order = o;
	store = ls;
	callbacks = *cb;
}

/* ---- term and vote ---- */

void
mtm_disk_save_vote(uint64 term, uint8 vote)
{
	vote_pending = true;
	vote_changed = true;
	vote_term = term;
	vote_for = vote;
}

void
mtm_disk_send(int to, const char *frame, size_t len)
{
	if (!vote_pending)
		mtm_link_send(to, frame, len);
	else if (n_held < HELD_FRAMES && held_bytes + len <= HELD_BYTES)
	{
		HeldFrame  *held = &held_frames[n_held++];

		held_bytes += len;
		held->to = to;
		held->len = len;
		held->data = MemoryContextAlloc(TopMemoryContext, len);
		memcpy(held->data, frame, len);
	}
}

static void
release_frames(void)
{
	int			i;

	for (i = 0; i < n_held; i++)
	{
		if (mtm_link_is_up(held_frames[i].to))
			mtm_link_send(held_frames[i].to, held_frames[i].data, held_frames[i].len);
		pfree(held_frames[i].data);
	}
	n_held = 0;
	held_bytes = 0;
}

/* ---- jobs ---- */

/* Handles the result of a sync or vote job, and returns true if it succeeded */
static bool
written(enum log_status status, uint64 now_ms)
{
	if (status == LOG_NO_SPACE)
	{
		if (!full)
		{
			full_since_ms = now_ms;
			mtm_disk_report_full(log_last_error(store));
		}
		full = true;
		retry_ms = now_ms + FULL_RETRY_MS;
		return false;
	}
	if (full && status == LOG_OK)
		ereport(LOG, (errmsg("the Raft log can be written again")));
	full = false;
	return callbacks.ok(status);
}

void
mtm_disk_report_full(const struct log_error *error)
{
	ereport(WARNING,
			(errcode(ERRCODE_DISK_FULL),
			 errmsg("the disk of the Raft log is full: %s", error->message),
			 errhint("Free up space on that disk.  This member then resumes automatically.")));
}

static void
synced(uint64 now_ms)
{
	syncs++;
	pg_atomic_write_u64(&mtm_shared->log_epoch, log_epoch(store));
	order_persisted(order, log_durable(store), now_ms);
}

void
mtm_disk_collect(uint64 now_ms)
{
	enum log_status status;
	int			job = disk_job;

	if (job == DISK_IDLE || !log_job_finished(store, &status))
		return;
	disk_job = DISK_IDLE;

	/*
	 * A sync or vote that found the disk full is retried.  A failed trim cannot be, because the store
	 * has already forgotten the segment.
	 */
	if (callbacks.stopped() || !(job == DISK_TRIM ? callbacks.ok(status) : written(status, now_ms)))
		return;
	if (job == DISK_SYNC)
		synced(now_ms);
	else if (job == DISK_VOTE && !vote_changed)
	{
		vote_pending = false;
		release_frames();
	}
}

void
mtm_disk_start(uint64 now_ms)
{
	if (callbacks.stopped())
		return;
	if (disk_job != DISK_IDLE)
		queued_last = log_last(store);
	else if (vote_pending && now_ms >= retry_ms)
	{
		vote_changed = false;
		if (callbacks.ok(log_vote_start(store, vote_term, vote_for)))
			disk_job = DISK_VOTE;
	}
	else if (trim_from != 0)
	{
		if (callbacks.ok(log_trim_start(store, trim_from)))
			disk_job = DISK_TRIM;
		trim_from = 0;
	}
	else if (now_ms >= retry_ms && (full || log_wants_sync(store)))
	{
		Assert(!vote_pending);	/* W1: the vote is saved before the log is synced */
		if (callbacks.ok(log_sync_start(store)))
		{
			disk_job = DISK_SYNC;
			sync_started_ms = now_ms;
			sync_queued_last = queued_last;
			queued_last = 0;
		}
	}
}

bool
mtm_disk_is_due(void)
{
	return !callbacks.stopped() && disk_job == DISK_IDLE && !full && log_wants_sync(store);
}

void
mtm_disk_trim(uint64 below)
{
	trim_from = below;
}

uint64
mtm_disk_syncing_ms(uint64 now_ms)
{
	return disk_job == DISK_SYNC && !full ? now_ms - sync_started_ms : mtm_disk_full_ms(now_ms);
}

uint64
mtm_disk_queued_before_sync(void)
{
	return sync_queued_last;
}

uint64
mtm_disk_full_ms(uint64 now_ms)
{
	return full && now_ms > full_since_ms ? now_ms - full_since_ms : 0;
}

uint64
mtm_disk_syncs(void)
{
	return syncs;
}
