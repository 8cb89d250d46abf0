/*-------------------------------------------------------------------------
 *
 * run_plan.c
 *		Divides the decided part of the log into runs, and finds their dependencies.
 *
 * The changes are copied into the run, because a worker could reach them in the log only by
 * reading the entries of all other workers too.
 *
 * A transaction that a local session commits ends a run.  Its keys count like any others, so that
 * later runs can start before it has committed.  Planning stops at a barrier, which is any entry
 * that is not known to be safe, including one that cannot be read.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xlog.h"
#include "utils/memutils.h"

#include "core/certify/depend.h"
#include "commands/notify/notify.h"
#include "consensus/commit_order/turn.h"
#include "early_private.h"
#include "parallel_private.h"

/* 2 MB, for about 30,000 keys that are not visible yet */
#define DEPEND_BUCKETS	8192
#define SERIAL_TABLES	64
/* After this time we try again, because the table's definition may have changed */
#define SERIAL_MS		30000
#define SAFE_FLAGS		(WIRE_TXN_WAIT_ALL | WIRE_TXN_SERIAL | WIRE_TXN_SOLO | WIRE_TXN_LARGE | WIRE_TXN_DDL)

typedef struct SerialTable
{
	uint64		key;
	uint64		until_ms;
} SerialTable;

static struct depend *dependencies = NULL;
static MemoryContext entry_context = NULL;
static uint64 next = 0;
static bool at_barrier = false;
/* That of the last transaction seen.  If the next one has another, its run stays empty and is planned again. */
static MtmDatabaseId database = MTM_DB_HOME;

/* Oldest first */
static SerialTable serial_tables[SERIAL_TABLES];
static int	n_serial_tables = 0;

/* ---- barriers ---- */

static void
forget_oldest_serial_table(void)
{
	n_serial_tables--;
	memmove(serial_tables, serial_tables + 1, n_serial_tables * sizeof(SerialTable));
}

static bool
is_serial_table(uint64 key)
{
	for (int i = 0; i < n_serial_tables; i++)
	{
		if (serial_tables[i].key == key)
			return true;
	}
	return false;
}

void
mtm_plan_serialize_table(uint64 key)
{
	if (is_serial_table(key))
		return;
	if (n_serial_tables == SERIAL_TABLES)
		forget_oldest_serial_table();
	serial_tables[n_serial_tables++] = (SerialTable) {key, mtm_lease_clock_ms() + SERIAL_MS};
}

bool
mtm_change_is_parallel_safe(const MtmChange *change)
{
	switch (change->kind)
	{
		case MTM_CHANGE_INSERT:
		case MTM_CHANGE_UPDATE:
		case MTM_CHANGE_DELETE:
		case MTM_CHANGE_LOCK:
		case MTM_CHANGE_RELATION:
		case MTM_CHANGE_MESSAGE:
			return true;
		case MTM_CHANGE_DDL:
			/* Without a text, it has only settings.  A notification has no effect before the commit. */
			return change->query[0] == '\0' || mtm_notify_is_statement(change->query);
		default:
			return false;
	}
}

/* The flags do not tell NOTIFY from DDL */
static bool
has_only_safe_changes(const struct wire_entry *entry)
{
	MtmEntryStream stream;
	MtmChangeReader *reader = mtm_change_reader_create(entry_context, mtm_entries_stream_read, &stream);
	MtmChange	change;

	mtm_entries_stream(&stream, entry, next);
	while (mtm_change_read(reader, &change))
	{
		if (!mtm_change_is_parallel_safe(&change))
			return false;
	}
	return true;
}

static bool
is_barrier(const struct wire_entry *entry, const struct cert_key *keys)
{
	const bool	large = (entry->flags & WIRE_TXN_LARGE) != 0;

	if ((entry->flags & ~SAFE_FLAGS) != 0 || (large && mtm_early_has_slot(entry)) ||
		((entry->flags & WIRE_TXN_DDL) != 0 && (large || !has_only_safe_changes(entry))))
		return true;
	/* the applier has more to do for a transaction whose session has gone */
	if (entry->txid.origin == mtm_my_id())
		return mtm_turn_needs_applier(next);
	for (uint32 k = 0; n_serial_tables > 0 && k < entry->n_keys; k++)
	{
		if (is_serial_table(keys[k].hash))
			return true;
	}
	return false;
}

/* ---- runs ---- */

void
mtm_plan_begin(uint64 from)
{
	if (dependencies == NULL)
	{
		entry_context = AllocSetContextCreate(TopMemoryContext, "multimaster planning", ALLOCSET_DEFAULT_SIZES);
		dependencies = depend_init(MemoryContextAlloc(TopMemoryContext, depend_size(DEPEND_BUCKETS)), DEPEND_BUCKETS);
	}
	/* runs were rolled back, and their entries come again */
	else if (from < next)
		dependencies = depend_init(dependencies, DEPEND_BUCKETS);
	while (n_serial_tables > 0 && mtm_lease_clock_ms() >= serial_tables[0].until_ms)
		forget_oldest_serial_table();
	if (!OidIsValid(mtm_db_oid(database)))
		database = MTM_DB_HOME;
	next = from;
	at_barrier = false;
}

uint64
mtm_plan_next(void)
{
	return next;
}

MtmDatabaseId
mtm_plan_database(void)
{
	return database;
}

bool
mtm_plan_at_barrier(void)
{
	return at_barrier;
}

static bool
is_copied(const struct wire_entry *entry)
{
	return (entry->flags & WIRE_TXN_LARGE) == 0 && entry->len <= MTM_RUN_BYTES;
}

static void
add_transaction(MtmApplyRun *run, const struct wire_entry *entry, uint64 after)
{
	MtmRunEntry *added = &run->entries[run->n_entries++];

	Assert(run->n_entries <= MTM_RUN_ENTRIES);
	if (mtm_debug_parallel_apply == MTM_PARALLEL_NO_DEPENDENCIES)
		after = 0;
	/* logical decoding would show the order within the run */
	if (XLogLogicalInfoActive() && run->n_entries > 1)
		after = Max(after, added[-1].after);
	*added = (MtmRunEntry) {.index = next,.after = after,.txid = entry->txid,.len = entry->len,.plain_len = entry->plain_len};
	if (is_copied(entry))
	{
		added->data = memcpy(run->data + run->bytes, entry->data, entry->len);
		run->bytes += entry->len;
	}
	run->commit_time = added->commit_time = entry->commit_time_us;
}

/* Plans the entry at next, if it can.  Returns whether the run may take more. */
static bool
plan_entry(MtmApplyRun *run)
{
	struct wire_entry entry;
	uint64		term;
	const bool	is_transaction = mtm_entries_read_to_plan(next, &entry, &term);
	const uint64 visible = Min(mtm_turn_applied(), run->first - 1);
	struct cert_key *keys = palloc(sizeof(*keys) * entry.n_keys);
	const bool	alone = is_transaction && (mtm_entry_commits_alone(&entry) || !is_copied(&entry));

	at_barrier = is_transaction && (!wire_entry_keys(&entry, keys, entry.n_keys) || is_barrier(&entry, keys));
	if (at_barrier)
		return false;
	if (is_transaction && entry.txid.origin == mtm_my_id())
	{
		if (run->last != 0)
			return false;
		(void) depend_add(dependencies, next, next, visible, keys, entry.n_keys);
		run->first = ++next;
		return true;
	}
	if (is_transaction && mtm_entry_has_changes(&entry) && entry.database != database)
	{
		database = entry.database;
		return false;
	}
	if (is_transaction && run->n_entries > 0 && (alone || run->bytes + entry.len > MTM_RUN_BYTES))
		return false;

	mtm_apply_reach_entry(next, term, &entry);
	if (is_transaction && mtm_entry_has_changes(&entry))
		add_transaction(run, &entry, depend_add(dependencies, next, run->first, visible, keys, entry.n_keys));
	run->only_fragments &= entry.kind == WIRE_ENTRY_FRAGMENT;
	run->last = next++;
	return !alone;
}

bool
mtm_plan_run(MtmApplyRun *run, uint64 decided, int max_entries)
{
	MemoryContext old = MemoryContextSwitchTo(entry_context);

	Assert(!at_barrier && max_entries <= MTM_RUN_ENTRIES);
	memset(run, 0, offsetof(MtmApplyRun, entries));
	run->first = next;
	run->only_fragments = true;
	PG_TRY();
	{
		while (next <= decided && run->n_entries < max_entries && next - run->first < MTM_RUN_ENTRIES && plan_entry(run))
			MemoryContextReset(entry_context);
	}
	PG_CATCH();
	{
		/* Only memory and files were in use.  The applier reports the error when it reaches the entry. */
		MemoryContextSwitchTo(old);
		FlushErrorState();
		mtm_entries_close();
		at_barrier = true;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(old);
	MemoryContextReset(entry_context);
	return run->last != 0;
}
