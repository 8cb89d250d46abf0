/*-------------------------------------------------------------------------
 *
 * wal_writer.h
 *		Commits that nobody waits for on disk, and the WAL writer.
 *
 * Up to PostgreSQL 16 each asynchronous commit wakes the WAL writer as soon as a
 * page is full: a change of process or two for every transaction.  Version 17
 * wakes it when wal_writer_flush_after has come together, and so does this.
 *
 * PostgreSQL finds the process to wake in ProcGlobal.  While that points to a dummy
 * latch, others' asynchronous commits do not wake it, either: they are flushed
 * when it looks by itself, after wal_writer_delay, as it does for a while after
 * each wake-up that gave it something to do.
 *
 * The pointer must never go back to NULL: XLogSetAsyncXactLSN() tests it and then
 * uses it without a lock, and the compiler may load it twice.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_WAL_WRITER_H
#define MTM_COMPAT_WAL_WRITER_H

#include "access/xact.h"
#include "access/xlog.h"
#include "postmaster/walwriter.h"
#include "storage/proc.h"
#include "utils/timestamp.h"

/* When it was last woken; protected by whatever lets one process at a time commit so */
typedef struct MtmWalWriterWoken
{
	TimestampTz at;
	XLogRecPtr	lsn;
	Latch		dummy;			/* zeroed and never owned: setting it wakes nobody */
} MtmWalWriterWoken;

#if PG_VERSION_NUM < 170000

/* It sleeps soundly only after many delays without work */
#define MTM_WAL_WRITER_REST_MS	200

/* Before the commit record is written.  What it returns is for mtm_wal_writer_show(), which
 * has to follow in any case. */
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
	/* a new one may have come meanwhile */
	if (hidden != NULL && ProcGlobal->walwriterLatch->owner_pid == 0)
		ProcGlobal->walwriterLatch = hidden;
}

#else
#define mtm_wal_writer_hide(woken, now) ((void) (woken), (void) (now), (Latch *) NULL)
#define mtm_wal_writer_show(hidden)	((void) (hidden))
#endif

#endif							/* MTM_COMPAT_WAL_WRITER_H */
