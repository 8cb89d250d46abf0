/*-------------------------------------------------------------------------
 *
 * ahead.c
 *		Prefetches the pages that the applier or a parallel apply worker will need.
 *
 * On the origin, many sessions waited for their reads concurrently, whereas a single applying process
 * would wait for one page after another.  So it makes one pass over its entries to prefetch the index
 * leaves, and a second to prefetch the table pages that those point to (replication/changes/prefetch.c).
 * That costs up to two extra index searches per row, so it is done only while the process is actually
 * reading from disk.
 *
 * H1. No row is changed or locked.  Tables and indexes get only the locks that applying these entries
 *     takes.
 * H2. Prefetching stops at the first DDL statement or skipped entry, because later changes may refer to
 *     different tables.
 * H3. An error here fails the batch, which is then retried without prefetching (apply.c, A3).
 *
 */
#include "postgres.h"

#include <sys/resource.h>

#include "executor/instrument.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "parallel_private.h"

/* Prefetching pays off if there is at least one disk read per this many buffer hits */
#define HITS_PER_READ	500
/* Prefetching stops at most this many buffer hits after the last disk read */
#define MAX_CREDIT		20000

/* Has this process recently read enough pages that were in neither shared buffers nor the kernel's cache? */
static bool
reads_from_disk(void)
{
	static BufferUsage seen;
	static long sectors = 0;
	static int64 credit = 0;
	const int64 misses = pgBufferUsage.shared_blks_read - seen.shared_blks_read;
	struct rusage usage;

	if (misses > 0 && getrusage(RUSAGE_SELF, &usage) == 0)
	{
		credit += Min(misses, (usage.ru_inblock - sectors) / (BLCKSZ / 512)) * HITS_PER_READ;
		sectors = usage.ru_inblock;
	}
	credit = Min(Max(credit - (pgBufferUsage.shared_blks_hit - seen.shared_blks_hit), 0), MAX_CREDIT);
	seen = pgBufferUsage;
	return credit > 0 && maintenance_io_concurrency > 0;
}

/*
 * Makes one pass over the entries, calling prefetch() for each change.  Returns the number of pages
 * requested.
 */
static int
prefetch_entries(const MtmRunEntry *entries, int n, MtmChangeReader *reader, uint64 max_locks, int (*prefetch) (const MtmChange *))
{
	int			pages = 0;

	for (const MtmRunEntry *next = entries; next < entries + n; next++)
	{
		const struct wire_entry entry = {.data = next->data,.len = next->len,.plain_len = next->plain_len};
		MtmEntryStream stream;
		MtmChange	change;

		if (entry.data == NULL || mtm_stop_choose_mode(next->index, &entry))
			break;
		mtm_apply_note_entry(next->index, &next->txid);
		mtm_entries_stream(&stream, &entry, next->index);
		mtm_change_reader_restart(reader, &stream);
		while (mtm_change_read(reader, &change))
		{
			CHECK_FOR_INTERRUPTS();
			if (!mtm_change_is_parallel_safe(&change) || mtm_tables_are_too_many() || mtm_tables_lock_count() > max_locks)
				return pages;
			if (change.kind != MTM_CHANGE_DDL && change.kind != MTM_CHANGE_MESSAGE)
				pages += prefetch(&change);
			MemoryContextReset(mtm_change_context);
		}
	}
	return pages;
}

bool
mtm_read_ahead_entries(const MtmRunEntry *entries, int n, MtmChangeReader *reader, uint64 max_locks)
{
	MemoryContext old;
	int			pages;

	if (!reads_from_disk())
		return false;
	PushActiveSnapshot(GetLatestSnapshot());
	old = MemoryContextSwitchTo(mtm_change_context);
	pages = prefetch_entries(entries, n, reader, max_locks, mtm_prefetch_leaves);
	pages += prefetch_entries(entries, n, reader, max_locks, mtm_lookup_ahead);
	MemoryContextSwitchTo(old);
	PopActiveSnapshot();
	elog(DEBUG1, "the applier reads %d pages ahead", pages);
	return true;
}

void
mtm_read_ahead(uint64 from, uint64 upto, MtmChangeReader *reader)
{
	/*
	 * Last entry prefetched.  The previous batch may have ended earlier than expected, so avoid
	 * repeating its work.
	 */
	static uint64 done_upto = 0;
	const struct log_bookmark start = mtm_entries_bookmark();
	MtmRunEntry entries[BATCH_MAX_ENTRIES];
	struct wire_entry entry;
	int			n = 0;
	uint64		bytes = 0;

	if (mtm_retry_alone(from) || !reads_from_disk())
		return;
	mtm_entries_seek(&start);
	for (uint64 index = from; index <= upto && n < BATCH_MAX_ENTRIES && !mtm_batch_is_full(n, bytes); index++)
	{
		if (!mtm_entries_read_ahead(index, &entry) || !mtm_entry_has_changes(&entry))
			continue;
		if ((entry.flags & ~(WIRE_TXN_WAIT_ALL | WIRE_TXN_SERIAL | WIRE_TXN_SOLO)) != 0 || entry.database != mtm_db_id())
			break;
		bytes += wire_entry_plain_len(&entry);
		if (index <= done_upto)
			continue;
		done_upto = index;
		entries[n] = (MtmRunEntry) {.index = index,.txid = entry.txid,.len = entry.len,.plain_len = entry.plain_len};
		entries[n++].data = memcpy(MemoryContextAlloc(mtm_batch_context, entry.len), entry.data, entry.len);
	}
	(void) mtm_read_ahead_entries(entries, n, reader, PG_UINT64_MAX);
}
