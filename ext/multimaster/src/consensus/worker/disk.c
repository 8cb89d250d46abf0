/*-------------------------------------------------------------------------
 *
 * disk.c
 *		What the consensus worker has written to disk: its log, its term and vote.
 *
 * One job at a time.  The worker syncs the log itself while the disk is quick; all
 * else, and a slow disk, is left to the log store's thread (consensus/raft_log/log_syncer.c), whose
 * end the loop learns.  The rules W1 and W4 are those of worker.c.
 *
 * A full disk is treated like one that stalls: the store keeps what it could not write, nothing of
 * that is acknowledged, and the job is retried until it succeeds.
 *
 * Everything in here belongs to whoever runs the worker's loop: the worker, or its
 * deputy while the worker waits in log_sync_here() (deputy.c, D1).  So there is no
 * lock; only "alone" is the worker's own.  The log store has a lock for itself and
 * its thread.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "portability/instr_time.h"
#include "utils/memutils.h"

#include "clock.h"
#include "deputy.h"
#include "disk.h"
#include "links.h"

/*
 * The worker waits for the disk itself while a sync takes less than this.  A leader's is to be
 * quicker: its followers could have the next entries meanwhile.
 */
#define QUICK_SYNC_US			5000
#define QUICK_LEADER_SYNC_US	1000
/* One sync counts for no more than so many times that: it takes several to make a disk slow */
#define SLOWEST_COUNTED			4
/* Then it tries again; after twice the time, up to the longest, while the disk stays slow */
#define SLOW_DISK_MS			50
#define LONGEST_SLOW_DISK_MS	1000
#define FULL_RETRY_MS			1000

static struct order *order = NULL;
static struct log_store *store = NULL;
static MtmDiskCallbacks callbacks;
static void (*take_turn) (void);
static uint64 syncs = 0;
static enum
{
	DISK_IDLE,
	DISK_SYNC,
	DISK_TRIM,
	DISK_VOTE
}			disk_job = DISK_IDLE;
static uint64 sync_started_ms;	/* DISK_SYNC */
static bool only_mark;			/* DISK_SYNC: the entries are durable already */
static bool has_deputy = false;
static bool alone;				/* the worker's, which waited; the deputy must not touch it */
static uint32 sync_us = 0;		/* that the worker has waited for: a running average */
static uint64 slow_until_ms = 0;	/* the thread's business until then */
static uint64 trim_from = 0;	/* to be trimmed below it when the store is free; 0: no */
static bool full = false;		/* the last sync or vote found no space */
static uint64 full_since_ms;
static uint64 retry_ms = 0;		/* no sync or vote begins before that */

/* W1: newest term and vote, from mtm_disk_save_vote() until they are durable */
static bool vote_pending = false;
static bool vote_changed;		/* since the job began */
static uint64 vote_term;
static uint8 vote_for;

/* W1: what order has sent meanwhile; more than that is lost, as messages may be */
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

/* Takes the outcome of a sync or a vote, and returns whether it has succeeded */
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
	if (only_mark)
		return;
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
	/* A failed trim cannot be retried, because the store has already forgotten the segment */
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

static void
leave_to_thread(void)
{
	static uint64 for_ms = 0;
	static uint64 until_ms = 0;	/* slow_until_ms is also set for the deputy */
	uint64		now_ms = mtm_clock_ms();

	for_ms = now_ms < until_ms + LONGEST_SLOW_DISK_MS ? Min(Max(2 * for_ms, SLOW_DISK_MS), LONGEST_SLOW_DISK_MS) :
		SLOW_DISK_MS;
	slow_until_ms = until_ms = now_ms + for_ms;
	sync_us = 0;
}

static bool
dismiss_deputy(void)
{
	alone = mtm_deputy_dismiss();
	return alone;
}

/*
 * W4.  false: nothing was done.  *turns_passed: the deputy has stepped in, and learned of the
 * end if there was one.
 */
static bool
sync_here(uint64 now_ms, bool *turns_passed)
{
	enum log_status status;
	instr_time	began;
	instr_time	took;
	uint64		quick_us;
	bool		done;

	INSTR_TIME_SET_CURRENT(began);
	disk_job = DISK_SYNC;
	sync_started_ms = now_ms;
	mtm_deputy_watch();
	done = log_sync_here(store, dismiss_deputy, &status);
	if (!done)
		(void) dismiss_deputy();
	if (!alone)
	{
		*turns_passed = true;
		mtm_deputy_take_back();
		leave_to_thread();
	}
	if (!done || alone)
		disk_job = DISK_IDLE;
	if (!done || !alone)
		return done;

	INSTR_TIME_SET_CURRENT(took);
	INSTR_TIME_SUBTRACT(took, began);
	quick_us = order_raft(order)->role == RAFT_LEADER ? QUICK_LEADER_SYNC_US : QUICK_SYNC_US;
	if (!only_mark)
		sync_us = (sync_us * 15 + Min(INSTR_TIME_GET_MICROSEC(took), SLOWEST_COUNTED * quick_us)) / 16;
	if (sync_us > quick_us)
		leave_to_thread();
	if (written(status, now_ms))
		synced(now_ms);
	return true;
}

bool
mtm_disk_start(uint64 now_ms)
{
	bool		turns_passed = false;

	if (callbacks.stopped() || disk_job != DISK_IDLE)
		return true;
	if (vote_pending && now_ms >= retry_ms)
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
		Assert(!vote_pending);	/* W1 */
		only_mark = log_durable(store) == log_last(store);
		if ((!has_deputy || full || now_ms < slow_until_ms || !sync_here(now_ms, &turns_passed)) &&
			!turns_passed && callbacks.ok(log_sync_start(store)))
		{
			disk_job = DISK_SYNC;
			sync_started_ms = now_ms;
		}
	}
	return !turns_passed;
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

static void
take_deputys_turn(void)
{
	slow_until_ms = PG_UINT64_MAX;
	take_turn();
}

void
mtm_disk_start_deputy(void (*turn) (void))
{
	take_turn = turn;
	has_deputy = mtm_deputy_start(take_deputys_turn);
}

uint64
mtm_disk_syncing_ms(uint64 now_ms)
{
	return disk_job == DISK_SYNC && !full ? now_ms - sync_started_ms : mtm_disk_full_ms(now_ms);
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
