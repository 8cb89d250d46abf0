/*-------------------------------------------------------------------------
 *
 * entries.c
 *		Applies the entries of another node's journal in local transactions.
 *
 * An "answer" is the result of one call of mtm.read_journal() on a peer.  It has a row for each part of
 * an entry, and ends with a trailer row (async/journal/read.c).
 *
 * E1. One local transaction writes the rows, their versions, the entry's copy in our journal, and our
 *	   progress for its origin.  So each entry is merged exactly once, despite crashes, and whichever
 *	   node forwards it.
 * E2. The copy gets a new position ("place") in our journal, so a node that reads our journal in order
 *	   never gets a change before one that it depends on.  With only two members, no node needs the
 *	   copy.
 * E3. The commit is asynchronous.  async/journal/read.c flushes it before reporting it to other nodes.
 * E4. Constraint violations are repaired before commit.  If there are any and the peer's journal has
 *	   more entries, we first keep merging for a while, because that node's own repair may follow.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/xact.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "storage/spin.h"
#include "tcop/tcopprot.h"
#include "utils/memutils.h"
#include "utils/snapmgr.h"

#include "merge_private.h"

/* Limits on the size of one local transaction */
#define BATCH_ENTRIES	256
#define BATCH_BYTES		(1024 * 1024)
/* A transaction takes no further entry after this time, since sessions may be waiting for its row locks */
#define BATCH_MS		250
/* E4: additional time for which it keeps merging in the hope of finding a repair */
#define LOOK_AHEAD_MS	1000

/* State for reading one entry from a peer, part by part */
typedef struct Parts
{
	MtmPeer    *peer;
	const PGresult *answer;
	int			row;
	merge_version place;
	int			part;
	bool		final;
	const char *data;			/* unread rest of the current part */
	size_t		left;
	size_t		bytes;
} Parts;

/* Source of an entry's changes: a peer's journal, or stored DDL */
typedef struct Input
{
	MtmChangeSource read;
	void	   *arg;
	MtmJournalWriter *copy;		/* E2: writes the copy to our journal; NULL if not needed */
} Input;

/*
 * The latest follow-up answer, fetched for an entry that spans several answers, or to look ahead (E4).
 * Static, so it can be freed after an error.
 */
static PGresult *fetched = NULL;

static MemoryContext batch_context;
static MemoryContext entry_context;

/* How far each node's changes have been merged, including by the open transaction */
static merge_version upto[MTM_MAX_NODES + 1];
static bool changed[MTM_MAX_NODES + 1];
static bool is_open = false;
static uint64 opened_ms;		/* when the open transaction began */
static uint64 broken_ms;		/* when E4 began to extend it, or 0 */
static int	generation;			/* journal generation that it writes to; only this process switches generations,
								 * between transactions */

void
mtm_entries_start(void)
{
	mtm_am_merging = true;
	batch_context = AllocSetContextCreate(TopMemoryContext, "multimaster batch", ALLOCSET_DEFAULT_SIZES);
	entry_context = AllocSetContextCreate(TopMemoryContext, "multimaster entry", ALLOCSET_DEFAULT_SIZES);
	mtm_merge_forget();
}

const merge_version *
mtm_merged_upto(void)
{
	return upto;
}

void
mtm_merge_promised(int node, merge_version promised)
{
	if (upto[node] >= promised)
		return;
	upto[node] = promised;
	mtm_progress_publish(upto);
}

void
mtm_merge_forget(void)
{
	is_open = false;
	debug_query_string = NULL;
	PQclear(fetched);
	fetched = NULL;
	mtm_tables_forget();
	mtm_writeset_reset();
	mtm_foreign_forget();
	mtm_differences_forget();
	mtm_force_end_transaction(false);
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
	MemoryContextReset(entry_context);
	MemoryContextReset(batch_context);
	memset(changed, 0, sizeof(changed));
	SpinLockAcquire(&mtm_journal->mutex);
	memcpy(upto, mtm_journal->upto, sizeof(upto));
	SpinLockRelease(&mtm_journal->mutex);
}

/* ---- reading an entry's parts ---- */

static void
begin_part(Parts *p)
{
	if (PQgetisnull(p->answer, p->row, ANSWER_PART) ||
		mtm_answer_int(p->answer, p->row, ANSWER_PLACE) != p->place ||
		mtm_answer_int(p->answer, p->row, ANSWER_PART) != p->part)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("part %d of an entry is missing in the journal of node %d", p->part, mtm_peer_id(p->peer))));
	p->final = *PQgetvalue(p->answer, p->row, ANSWER_FINAL) != 0;
	p->data = PQgetvalue(p->answer, p->row, ANSWER_CHANGES);
	p->left = PQgetlength(p->answer, p->row, ANSWER_CHANGES);
	p->bytes += p->left;
	p->part++;
	p->row++;
}

/* Are there more entry parts in the answer?  Its last row is a trailer, and does not count. */
static bool
answer_has_more(const Parts *p)
{
	return p->row < PQntuples(p->answer) - 1;
}

/* Fetches a new answer that begins after the given part of the current entry */
static void
fetch_after(Parts *p, int part)
{
	PGresult   *next = mtm_peer_next_parts(p->peer, p->place, part);
	int			forked;

	PQclear(fetched);
	fetched = next;
	p->answer = next;
	p->row = 0;
	forked = mtm_forks_check(mtm_peer_id(p->peer), next, false);
	if (forked != 0)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not read the journal of node %d: " MTM_FORK_MESSAGE, mtm_peer_id(p->peer), forked)));
}

static void
next_part(Parts *p)
{
	if (!answer_has_more(p))
		fetch_after(p, p->part - 1);
	begin_part(p);
}

/* MtmChangeSource callback that reads an entry from the peer's answers */
static size_t
read_parts(void *arg, void *buf, size_t size)
{
	Parts	   *p = arg;
	size_t		n;

	while (p->left == 0)
	{
		if (p->final)
			return 0;
		next_part(p);
	}
	n = Min(size, p->left);
	memcpy(buf, p->data, n);
	p->data += n;
	p->left -= n;
	return n;
}

/* ---- merging one entry ---- */

/* MtmChangeSource callback that also copies what it reads to our journal (E2) */
static size_t
read_input(void *arg, void *buf, size_t size)
{
	Input	   *in = arg;
	size_t		n = in->read(in->arg, buf, size);

	if (in->copy != NULL && n > 0)
		mtm_journal_put(in->copy, buf, n);
	return n;
}

/* E2: is there a third node that might fetch this origin's entries from us? */
static bool
is_wanted_by_others(int origin)
{
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (i != origin && i != mtm_shared->my_id && mtm_shared->member[i].id != 0)
			return true;
	}
	return false;
}

/*
 * Does this settings record say that the following rows were written with session_replication_role =
 * replica, and hence without foreign key checks?
 */
static bool
is_of_replica(const MtmChange *change)
{
	for (int i = 0; i < change->n_settings; i++)
	{
		if (strcmp(change->setting_name[i], "session_replication_role") == 0)
			return true;
	}
	return false;
}

/*
 * Is this change real DDL, for which writes were blocked on all nodes?  Settings, internal SELECTs (as
 * for setval()) and NOTIFY use the same record type, but are replicated while other sessions write.
 */
static bool
is_definition(const MtmChange *change)
{
	return change->kind == MTM_CHANGE_DDL && change->query[0] != '\0' &&
		strncmp(change->query, "SELECT ", 7) != 0 && strncmp(change->query, "NOTIFY ", 7) != 0;
}

void
mtm_merge_change(const MtmChange *change, const MtmMergeEntry *entry)
{
	MtmTwoPhase none = {0};

	mtm_apply_position.change = change->kind;
	switch (change->kind)
	{
		case MTM_CHANGE_INSERT:
		case MTM_CHANGE_UPDATE:
		case MTM_CHANGE_DELETE:
		case MTM_CHANGE_REPAIR:
		case MTM_CHANGE_SURVIVOR:
			mtm_apply_position.nspname = change->rel->nspname;
			mtm_apply_position.relname = change->rel->relname;
			mtm_merge_row(change, entry);
			mtm_versions_flush_many(entry->generation);
			mtm_apply_position.nspname = mtm_apply_position.relname = NULL;
			break;
		case MTM_CHANGE_TRUNCATE:
			mtm_merge_truncate(change, entry);
			break;
		default:
			(void) mtm_apply_change(change, batch_context, &none);
			break;
	}
}

/* Applies all changes of an entry.  Returns true if they included DDL. */
static bool
merge_changes(Input *input, MtmMergeEntry *entry)
{
	MtmChangeReader *reader;
	MtmChange	change;
	bool		defines = false;
	char		format;

	(void) read_input(input, &format, 1);
	if (format < MTM_JOURNAL_PLAIN || format > MTM_JOURNAL_NEWEST)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("an entry was written by version %d of the journal, this build reads up to %d", format,
						MTM_JOURNAL_NEWEST),
				 errhint("Install the same release of multimaster as on the other nodes.")));
	if (entry->force != MTM_FORCE_NONE)
		mtm_force_begin_entry(entry);
	if (entry->force == MTM_FORCE_SKIP_ENTRY)
	{
		char		ignored[1024];

		/* E2: read the skipped entry anyway, so that it is copied for other nodes */
		while (read_input(input, ignored, sizeof(ignored)) > 0)
			CHECK_FOR_INTERRUPTS();
		return false;
	}
	reader = mtm_change_reader_create(entry_context, read_input, input);
	MemoryContextSwitchTo(mtm_change_context);
	while (mtm_change_read(reader, &change))
	{
		CHECK_FOR_INTERRUPTS();
		if (change.kind == MTM_CHANGE_SEEN)
		{
			entry->is_repair = mtm_seen_decode(&entry->seen, &change);
			continue;
		}
		if (change.kind == MTM_CHANGE_DDL && change.query[0] == '\0')
			entry->checked = !is_of_replica(&change);
		defines |= is_definition(&change);
		if (entry->force == MTM_FORCE_NONE)
			mtm_merge_change(&change, entry);
		else
		{
			mtm_force_change(&change, entry);
			mtm_tables_begin_batch(batch_context);
		}
		MemoryContextReset(mtm_change_context);
	}
	MemoryContextSwitchTo(batch_context);
	mtm_change_reader_free(reader);
	return defines;
}

/* Merges one entry under a new snapshot, and checks its foreign keys */
static void
merge_input(Input *input, MtmMergeEntry *entry)
{
	struct wire_txid txid = {.origin = mtm_version_node(entry->version),.number = (uint64) entry->version};

	entry->checked = true;
	mtm_violations_begin_entry(entry);
	mtm_apply_note_entry((uint64) entry->version, &txid);
	PushActiveSnapshot(GetLatestSnapshot());
	mtm_rows_begin_entry(entry_context);
	if (merge_changes(input, entry) && !entry->resolves)
	{
		/*
		 * Before version 1.6 of the extension, skip the foreign key checks of an entry with DDL.
		 * Writes were blocked during the DDL, so the origin's checks still hold, and the queued rows
		 * may belong to tables whose definitions have changed since.
		 */
		mtm_foreign_discard();
	}
	else if (entry->force == MTM_FORCE_UNCHECKED)
		mtm_foreign_discard();
	mtm_rows_see_own_changes();
	mtm_foreign_check(entry);
	mtm_rows_end_entry();
	PopActiveSnapshot();
	MemoryContextReset(mtm_change_context);
	MemoryContextReset(entry_context);
	memset(&mtm_apply_position, 0, sizeof(mtm_apply_position));
}

static void
merge_entry(MtmChangeSource source, void *arg, MtmMergeEntry *entry)
{
	Input		input = {.read = source,.arg = arg};
	int			origin = mtm_version_node(entry->version);
	MtmJournalEntry mine = {.version = entry->version,.last = entry->last,.horizon = entry->horizon};
	merge_version last;

	if (!is_open)
	{
		SetCurrentStatementStartTimestamp();
		StartTransactionCommand();
		mtm_tables_begin_batch(batch_context);
		MemoryContextSwitchTo(batch_context);
		is_open = true;
		opened_ms = mtm_lease_clock_ms();
		broken_ms = 0;
	}
	mtm_numbers_note(entry->last);
	mine.place = mtm_numbers_take(1, &last, &mine.generation);
	/* Our own stored DDL keeps its original position (X4 in exchange.c) */
	if (origin == mtm_shared->my_id)
		mine.place = entry->version;
	entry->generation = generation = mine.generation;
	if (is_wanted_by_others(origin))
		input.copy = mtm_journal_writer(&mine);
	merge_input(&input, entry);
	if (input.copy != NULL)
		mtm_journal_end(input.copy);
	mtm_agree_merged(entry->version);
	CommandCounterIncrement();

	/*
	 * Never move backward.  Stored DDL that is executed late can be older than the position that its
	 * origin has already reported, and we must not merge later entries again when another node forwards
	 * them.
	 */
	upto[origin] = Max(upto[origin], entry->last);
	changed[origin] = true;
}

/* ---- merging an answer ---- */

/* E1: commits the open transaction with our progress.  We have read node id's journal up to "place". */
static void
commit(int id, merge_version place)
{
	if (!is_open)
		return;
	mtm_foreign_repair();
	mtm_violations_resolve();
	/* Write the versions only now, so that a row changed by many entries is written once */
	mtm_versions_flush(generation);
	mtm_tables_close_all();
	for (int i = 1; i <= MTM_MAX_NODES; i++)
	{
		if (changed[i] || i == id)
		{
			merge_version ignored;
			merge_version read_upto = place;

			if (i != id)
				mtm_progress_read(i, &ignored, &read_upto);
			mtm_progress_write(i, upto[i], read_upto);
		}
		changed[i] = false;
	}
	CommitTransactionCommand();
	is_open = false;
	mtm_progress_publish(upto);
	mtm_differences_report();
	mtm_force_end_transaction(true);
	MemoryContextSwitchTo(TopMemoryContext);
	MemoryContextReset(batch_context);
	pgstat_report_stat(false);
	mtm_violations_back_off();
}

/*
 * E4: should the transaction take another entry, in case that repairs its violations?  Called between
 * entries.  If it returns true, the answer has another entry.
 */
static bool
awaits_repair(Parts *p)
{
	bool		at_end = !answer_has_more(p) && !PQgetisnull(p->answer, p->row, ANSWER_UPTO);

	if (!is_open || at_end || (broken_ms != 0 && mtm_lease_clock_ms() >= broken_ms + LOOK_AHEAD_MS))
		return false;

	/*
	 * Until a violation is found, check on every call.  After that, recheck only at the end of each
	 * answer, since the recheck may have to scan whole tables.
	 */
	if ((broken_ms == 0 || !answer_has_more(p)) && !mtm_violations_exist() && !mtm_foreign_is_broken())
		return false;
	if (broken_ms == 0)
		broken_ms = mtm_lease_clock_ms();
	if (!answer_has_more(p))
		fetch_after(p, PG_INT32_MAX);
	return answer_has_more(p);
}

static bool
batch_is_over(const Parts *p, int entries)
{
	return !answer_has_more(p) || entries >= BATCH_ENTRIES || p->bytes >= BATCH_BYTES ||
		(is_open && mtm_lease_clock_ms() >= opened_ms + BATCH_MS);
}

void
mtm_merge_answer(MtmPeer *peer, const PGresult *answer, bool one_by_one, merge_version *place)
{
	Parts		parts = {.peer = peer,.answer = answer};
	MtmMember	members[MTM_MAX_NODES];
	int			entries = 0;
	int			rows = 0;

	while (answer_has_more(&parts))
	{
		MtmMergeEntry entry;

		entry.version = mtm_answer_int(parts.answer, parts.row, ANSWER_VERSION);
		entry.last = mtm_answer_int(parts.answer, parts.row, ANSWER_LAST);
		entry.horizon = mtm_answer_int(parts.answer, parts.row, ANSWER_HORIZON);
		entry.force = one_by_one ? mtm_resume_force(entry.version) : MTM_FORCE_NONE;
		parts.place = mtm_answer_int(parts.answer, parts.row, ANSWER_PLACE);
		parts.part = 0;
		parts.final = false;
		parts.left = 0;
		if (entry.version <= upto[mtm_version_node(entry.version)])
		{
			/*
			 * We have already merged this entry, as stored DDL or from another node's journal.  Skip
			 * it, without fetching its remaining parts.
			 */
			while (answer_has_more(&parts) && mtm_answer_int(parts.answer, parts.row, ANSWER_PLACE) == parts.place)
				parts.row++;
		}
		else
		{
			/*
			 * Commit before DDL, which can take long, so that writers do not wait for earlier entries'
			 * row locks.
			 */
			if (entry.version == mtm_journal->unsettled)
				commit(mtm_peer_id(peer), *place);
			merge_entry(read_parts, &parts, &entry);
			entries++;
		}
		*place = parts.place;
		if (one_by_one || mtm_members_are_changing() || (batch_is_over(&parts, entries) && !awaits_repair(&parts)))
		{
			bool		other_members = mtm_members_are_changing();

			rows += entries;
			commit(mtm_peer_id(peer), *place);
			entries = 0;
			parts.bytes = 0;
			/* E2: reload the members now, since a new one needs copies of all following entries */
			if (other_members)
				(void) mtm_members_load(members);
		}
	}
	mtm_count_applied(rows, 0);
	PQclear(fetched);
	fetched = NULL;
}

/* ---- DDL that was stored on this node (ddl_outcome.c) ---- */

void
mtm_merge_stored(MtmChangeSource source, void *arg, MtmMergeEntry *entry)
{
	int			origin = mtm_version_node(entry->version);
	merge_version upto_before;
	merge_version place;

	entry->force = mtm_resume_force(entry->version);
	merge_entry(source, arg, entry);
	mtm_progress_read(origin, &upto_before, &place);
	commit(origin, place);
}

void
mtm_merge_try(MtmChangeSource source, void *arg, MtmMergeEntry *entry)
{
	Input		input = {.read = source,.arg = arg};
	MemoryContext old = MemoryContextSwitchTo(batch_context);

	mtm_tables_begin_batch(batch_context);
	merge_input(&input, entry);
	mtm_foreign_discard();
	mtm_tables_close_all();
	mtm_versions_forget();
	MemoryContextSwitchTo(old);
	MemoryContextReset(batch_context);
}
