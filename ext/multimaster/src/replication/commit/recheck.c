/*-------------------------------------------------------------------------
 *
 * recheck.c
 *		Certifies a long transaction against this node's Raft log.
 *
 * The leader remembers only recent keys.  If a transaction has keys whose seen is older, the
 * session compares them with the log entries since then.  When none conflicts, it advances their
 * seen, and the leader certifies the rest as usual.
 *
 * R1. Only applied entries are read.  They are the same on all nodes, so the result does not
 *	   depend on who leads, or on the leader's release.
 * R2. A seen advances only over entries that were all read.  If the log no longer has them, it
 *	   stays, and the leader rejects the transaction.
 * R3. Entries of this node were ordered with ours by local locks, unless their session released
 *	   those early and left the commit to the applier (core/order/order.h, O6).  The EPOCH entry
 *	   that tells the leader so may come after the part that we read, so we ask the applier.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "miscadmin.h"
#include "utils/lsyscache.h"

#include "core/certify/probe.h"
#include "capture/writeset/capture.h"
#include "consensus/raft_log/log.h"
#include "base/node/node.h"
#include "consensus/commit_order/turn.h"
#include "commit.h"
#include "commit_private.h"

/* R3: the newest entry of this node that the applier has taken over */
static pg_atomic_uint64 *replayed = NULL;

void
mtm_recheck_note_replay(uint64 index)
{
	if (index > pg_atomic_read_u64(replayed))
		(void) pg_atomic_exchange_u64(replayed, index);
}

static void
raise_conflict(uint64 hash, uint64 index)
{
	const Oid	relid = mtm_writeset_key_relation(hash);
	const char *table = OidIsValid(relid) ? get_rel_name(relid) : NULL;

	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent update on another node"),
			 table != NULL ?
			 errdetail("A row of table \"%s\" conflicts with a transaction that committed first (log entry %llu).", table, (unsigned long long) index) :
			 errdetail("The transaction conflicts with a transaction that committed first (log entry %llu).", (unsigned long long) index),
			 errhint("The transaction might succeed if retried.")));
}

static bool
check_entry(uint64 index, const struct wire_entry *entry, const struct cert_key *keys, void *probe)
{
	const struct cert_key *conflict;
	bool		same_origin;

	/* R3; the applier wrote it before the entry became visible.  A repair takes no row locks. */
	pg_read_barrier();
	same_origin = entry->txid.origin == mtm_my_id() && index > pg_atomic_read_u64(replayed) && !mtm_writeset_has_repair();
	conflict = probe_check(probe, index, same_origin, keys, entry->n_keys);
	if (conflict != NULL)
		raise_conflict(conflict->hash, index);
	return true;
}

/* Returns false if the entry cannot be read, or the visitor does */
static bool
visit_entry(struct log_reader *reader, uint64 index, MtmEntryVisitor visitor, void *arg)
{
	struct log_error error = {0};
	struct raft_entry raw;
	struct wire_entry entry;
	struct cert_key *keys;
	bool		passed;

	Assert(index <= mtm_turn_applied());
	if (log_reader_read(reader, index, &raw, &error) != LOG_OK)
		return false;
	if (raw.type != RAFT_ENTRY_DATA)
		return true;
	if (!wire_entry_decode(&entry, raw.data, raw.len))
		return false;
	if (entry.kind != WIRE_ENTRY_TXN)
		return true;
	keys = palloc(sizeof(*keys) * entry.n_keys);
	passed = wire_entry_keys(&entry, keys, entry.n_keys) && visitor(index, &entry, keys, arg);
	pfree(keys);
	return passed;
}

uint64
mtm_recheck_scan(uint64 seen, uint64 upto, MtmEntryVisitor visitor, void *arg)
{
	struct log_error error = {0};
	struct log_reader *reader = seen < upto ? log_reader_open(mtm_log_directory(), mtm_cluster_id(), &error) : NULL;
	volatile uint64 checked = seen;

	if (reader == NULL)
		return checked;
	log_reader_watch(reader, mtm_log_epoch);
	PG_TRY();
	{
		/* this catches up, since reading an entry costs far less than applying it */
		while (checked < Min(upto, mtm_turn_applied()) && visit_entry(reader, checked + 1, visitor, arg))
		{
			checked++;
			CHECK_FOR_INTERRUPTS();
		}
	}
	PG_FINALLY();
	{
		log_reader_close(reader);
	}
	PG_END_TRY();
	return checked;
}

void
mtm_recheck_keys(struct cert_key *keys, unsigned n_keys, bool always)
{
	uint64		seen = MTM_SEEN_AT_PROPOSAL;
	struct cert_key *space;
	struct probe probe;

	for (unsigned k = 0; k < n_keys; k++)
		seen = Min(seen, keys[k].seen);
	/* our own window, read without a lock, is a good guess at the leader's */
	if (seen == MTM_SEEN_AT_PROPOSAL || (!always && seen + 1 >= mtm_shared->cert_low))
		return;

	(void) mtm_past_ddl_advance_rows(keys, n_keys);
	space = palloc(sizeof(*space) * n_keys);
	probe = probe_make(keys, n_keys, MTM_SEEN_AT_PROPOSAL, space);
	seen = mtm_recheck_scan(seen, PG_UINT64_MAX, check_entry, &probe);
	for (unsigned k = 0; k < n_keys; k++)
		keys[k].seen = Max(keys[k].seen, seen);
	pfree(space);
}

static void
init_memory(void *memory)
{
	replayed = memory;
	pg_atomic_init_u64(replayed, 0);
}

void
mtm_recheck_init(void)
{
	mtm_shared_area_add("multimaster recheck", sizeof(*replayed), 0, init_memory);
}
