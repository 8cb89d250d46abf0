/*-------------------------------------------------------------------------
 *
 * wal_writer.h
 *		Keeps asynchronous commits from waking the WAL writer too often.
 *
 * Up to PostgreSQL 16, every asynchronous commit wakes the WAL writer as soon as a WAL page is full.
 * That costs one or two context switches per transaction.  PostgreSQL 17 wakes it only when
 * wal_writer_flush_after has accumulated, and this file gives older versions the same behavior.
 *
 * PostgreSQL finds the WAL writer's latch through a pointer in ProcGlobal, which we redirect to a dummy
 * latch during our commit.  In that interval, the asynchronous commits of other processes do not wake
 * the WAL writer either.  They are still flushed within wal_writer_delay, because it keeps polling at
 * that rate for a while after each wakeup that gave it work.
 *
 * The pointer must never go back to NULL: XLogSetAsyncXactLSN() tests it and then
 * uses it without a lock, and the compiler may load it twice.
 *
 */
#ifndef MTM_COMPAT_WAL_WRITER_H
#define MTM_COMPAT_WAL_WRITER_H

#include "access/xact.h"
#include "access/xlog.h"
#include "postmaster/walwriter.h"
#include "storage/proc.h"
#include "utils/timestamp.h"

/*
 * When we last let a commit wake the WAL writer.  The caller must ensure that only one process commits
 * at a time.
 */
typedef struct MtmWalWriterWoken
{
	TimestampTz at;
	XLogRecPtr	lsn;
	Latch		dummy;			/* zeroed and never owned, so setting it wakes no process */
} MtmWalWriterWoken;

#if PG_VERSION_NUM < 170000

/*
 * Longest time between wakeups.  The WAL writer hibernates only after many idle cycles, so this keeps it
 * polling.
 */
#define MTM_WAL_WRITER_REST_MS	200

/*
 * Hides the WAL writer's latch, unless a wakeup is due.  Call this before the commit record is written.
 * The result must be passed to mtm_wal_writer_show() afterwards, even if the commit fails.
 */
static inline Latch *
mtm_wal_writer_hide(MtmWalWriterWoken *woken, TimestampTz now)
{
	XLogRecPtr	lsn = ProcLastRecPtr;
	Latch	   *hidden;

	if (now < woken->at || now >= TimestampTzPlusMilliseconds(woken->at, MTM_WAL_WRITER_REST_MS) ||
		lsn >= woken->lsn + (uint64) Max(WalWriterFlushAfter, 1) * XLOG_BLCKSZ)
	{
		woken->at = now;
		woken->lsn = lsn;
		return NULL;
	}
	hidden = ProcGlobal->walwriterLatch;
	if (hidden != NULL)
		ProcGlobal->walwriterLatch = &woken->dummy;
	return hidden;
}

static inline void
mtm_wal_writer_show(Latch *hidden)
{
	/* Restore the pointer, unless a new WAL writer has started and installed its own latch. */
	if (hidden != NULL && ProcGlobal->walwriterLatch->owner_pid == 0)
		ProcGlobal->walwriterLatch = hidden;
}

#else
#define mtm_wal_writer_hide(woken, now) ((void) (woken), (void) (now), (Latch *) NULL)
#define mtm_wal_writer_show(hidden)	((void) (hidden))
#endif

#endif							/* MTM_COMPAT_WAL_WRITER_H */
