/*-------------------------------------------------------------------------
 *
 * ahead.c
 *		Pages that the entries of a batch need are asked for together.
 *
 * Many sessions have waited for their disk at the same time; one applier would wait for
 * each page in turn.  So it goes through a batch twice, and the first time only looks up
 * in the index where the rows are, and tells the system.  That costs a second search of
 * the index for each row, and is done only while the applier does read from a disk.
 *
 * H1. No row is changed or locked.  Tables are opened as the batch would open them, and no more.
 * H2. It ends at the first statement: what follows may be about other tables.
 * H3. An error is one of the batch, which is tried again without this (apply.c, A3).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <sys/resource.h>

#include "executor/instrument.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "apply_private.h"

/* Were there blocks that neither PostgreSQL nor the system had, since the last call? */
static bool
reads_from_disk(void)
{
	static int64 buffers_read = 0;
	static long blocks_in = 0;
	struct rusage usage;

	if (pgBufferUsage.shared_blks_read == buffers_read)
		return false;
	buffers_read = pgBufferUsage.shared_blks_read;
	if (getrusage(RUSAGE_SELF, &usage) != 0 || usage.ru_inblock == blocks_in)
		return false;
	blocks_in = usage.ru_inblock;
	return true;
}

/* false: H2 */
static bool
read_for_change(const MtmChange *change, int *pages)
{
	MtmTableLink *link;
	MtmTable   *table;

	switch (change->kind)
	{
		case MTM_CHANGE_UPDATE:
		case MTM_CHANGE_DELETE:
		case MTM_CHANGE_LOCK:
			if (mtm_tables_are_too_many())
				return false;
			table = mtm_table_open(change, &link);
			*pages += mtm_lookup_ahead(table, link, change);
			return true;
		case MTM_CHANGE_INSERT:
		case MTM_CHANGE_MESSAGE:
			return true;
		case MTM_CHANGE_DDL:
			/* without a text: settings of the rows that follow */
			return change->query[0] == '\0';
		default:
			return false;
	}
}

void
mtm_read_ahead(uint64 from, uint64 upto, MtmChangeReader *reader)
{
	/* a batch may end before upto */
	static uint64 done_upto = 0;
	MemoryContext old;
	bool		go_on = true;
	int			pages = 0;
	uint64		bytes = 0;

	if (from == upto || from <= done_upto || maintenance_io_concurrency == 0 || !reads_from_disk())
		return;
	PushActiveSnapshot(GetLatestSnapshot());
	old = MemoryContextSwitchTo(mtm_change_context);
	for (uint64 index = from; go_on && index <= upto && !mtm_batch_is_full(index - from, bytes); index++)
	{
		struct wire_entry entry;
		MtmEntryStream stream;
		MtmChange	change;

		done_upto = index;
		if (!mtm_entries_read_ahead(index, &entry))
			continue;
		if ((entry.flags & ~WIRE_TXN_WAIT_ALL) != 0 || entry.database != mtm_db_id())
			break;
		bytes += wire_entry_plain_len(&entry);
		mtm_apply_note_entry(index, &entry.txid);
		mtm_entries_stream(&stream, &entry, index);
		mtm_change_reader_restart(reader, &stream);
		while (go_on && mtm_change_read(reader, &change))
		{
			CHECK_FOR_INTERRUPTS();
			go_on = read_for_change(&change, &pages);
			MemoryContextReset(mtm_change_context);
		}
	}
	MemoryContextSwitchTo(old);
	PopActiveSnapshot();
	elog(DEBUG1, "the applier reads %d pages ahead", pages);
}
