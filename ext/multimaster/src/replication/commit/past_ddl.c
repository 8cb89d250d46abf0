/*-------------------------------------------------------------------------
 *
 * past_ddl.c
 *		Lets a transaction commit after DDL that it has not seen, if that DDL does not concern it.
 *
 * The leader rejects DDL, and rows that run user-defined code, if any DDL was ordered after their key's seen.  With
 * multimaster.lock_waits = always, the session examines these log entries and advances its seen past the harmless
 * ones.  The leader still certifies the rest, so correctness depends on no lock.
 *
 * P1. A seen advances only over applied entries that were all read and compared (commands/ddl_conflicts/overtaken.c).
 * P2. That of the DDL key advances only if another node has executed the transaction after these entries, with the same result.
 * P3. It never advances beyond the start of an exclusive statement.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/inval.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "capture/writeset/capture.h"
#include "locks/manager/lock.h"
#include "commands/ddl_conflicts/overlap.h"
#include "commit_private.h"

/* Each proposal sends all changes again, and the other nodes execute its DDL again */
#define MAX_ROW_PROPOSALS	100
#define MAX_DDL_PROPOSALS	10
#define APPLY_MS			10000

/* What the statements were compared with before the current attempt */
typedef struct Compared
{
	uint64		upto;			/* 0: nothing */
	uint64		position;		/* see mtm_overlap_position() */
	uint64		last_ddl;		/* log index, or 0 */
} Compared;

static Compared compared;

static bool
has_key(const struct cert_key *keys, unsigned n_keys, uint64 hash, uint8 mode)
{
	for (unsigned k = 0; k < n_keys; k++)
	{
		if (keys[k].hash == hash && keys[k].mode == mode)
			return true;
	}
	return false;
}

static uint64
seen_of(const struct cert_key *keys, unsigned n_keys, uint64 hash)
{
	uint64		seen = MTM_SEEN_AT_PROPOSAL;

	for (unsigned k = 0; k < n_keys; k++)
	{
		if (keys[k].hash == hash)
			seen = Min(seen, keys[k].seen);
	}
	return seen;
}

static void
advance(struct cert_key *keys, unsigned n_keys, uint64 hash, uint64 seen)
{
	Assert(seen <= mtm_turn_applied());
	for (unsigned k = 0; k < n_keys; k++)
	{
		if (keys[k].hash == hash)
			keys[k].seen = Max(keys[k].seen, seen);
	}
}

/* ---- statements ---- */

static void
raise_conflict(const char *detail)
{
	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent DDL"),
			 errdetail_internal("%s", detail),
			 errhint("The transaction might succeed if retried.")));
}

static bool
compare_statements(uint64 index, const struct wire_entry *entry, const struct cert_key *keys, void *arg)
{
	if (!has_key(keys, entry->n_keys, MTM_KEY_DDL, CERT_UPDATE))
		return true;
	if (mtm_entry_affects_statements(index, keys, entry->n_keys))
		raise_conflict(psprintf("Node %d committed DDL in log entry %llu that could change the meaning of this transaction's statements.",
								entry->txid.origin, (unsigned long long) index));
	compared.last_ddl = index;
	return true;
}

void
mtm_past_ddl_check(const struct cert_key *keys, unsigned n_keys)
{
	uint64		applied;

	compared = (Compared) {0};
	if (!mtm_overlap_has_statements() || !mtm_waits_always() || !mtm_objects_stay_since(MTM_EXTENDED_SINCE))
		return;
	compared.position = mtm_overlap_position();
	applied = mtm_turn_applied();
	/* P1 */
	if (mtm_recheck_scan(seen_of(keys, n_keys, MTM_KEY_DDL), applied, compare_statements, NULL) == applied)
		compared.upto = applied;
	if (compared.last_ddl != 0 && mtm_drops_are_incomplete())
		raise_conflict("Another transaction created an object that depends on one which this transaction has dropped.");
}

void
mtm_past_ddl_refused(int node, const char *message)
{
	if (compared.last_ddl != 0)
		raise_conflict(psprintf("After the DDL in log entry %llu, node %d cannot execute this transaction: %s.",
								(unsigned long long) compared.last_ddl, node, message));
}

void
mtm_past_ddl_advance(struct cert_key *keys, unsigned n_keys)
{
	/* P2: its fragments are after these entries in the log */
	if (compared.upto != 0 && (mtm_trial_passed_on() & mtm_ddl_witnesses()) == 0)
		compared.upto = 0;
	if (compared.upto == 0)
		return;
	/* P3 */
	advance(keys, n_keys, MTM_KEY_DDL, Min(compared.upto, seen_of(keys, n_keys, MTM_KEY_EXCLUSIVE_DDL)));
	mtm_overlap_accept(compared.position);
}

/* ---- rows ---- */

void
mtm_past_ddl_raise_rows(Oid relid, uint64 index)
{
	const char *table = get_rel_name(relid);

	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent update on another node"),
			 table != NULL ?
			 errdetail("DDL was committed in log entry %llu, and rows of table \"%s\" may depend on it through user-defined code in indexes or triggers, or through object names.",
					   (unsigned long long) index, table) :
			 errdetail("A row conflicts with log entry %llu.", (unsigned long long) index),
			 errhint("The transaction might succeed if retried.")));
}

static bool
compare_code(uint64 index, const struct wire_entry *entry, const struct cert_key *keys, void *arg)
{
	struct MtmCodeReach **reach = arg;

	if (!has_key(keys, entry->n_keys, CERT_DEFINITIONS, CERT_UPDATE))
		return true;
	if (*reach == NULL)
	{
		AcceptInvalidationMessages();
		/* function bodies may be stored out of line */
		PushActiveSnapshot(GetLatestSnapshot());
		*reach = mtm_code_reach(mtm_keys_definition_users());
		PopActiveSnapshot();
	}
	return !mtm_entry_affects_code(*reach, keys, entry->n_keys);
}

uint64
mtm_past_ddl_advance_rows(struct cert_key *keys, unsigned n_keys)
{
	struct MtmCodeReach *reach = NULL;
	uint64		seen = seen_of(keys, n_keys, CERT_DEFINITIONS);

	/* after DDL of its own, the catalogs no longer tell what the transaction's earlier rows have run */
	if (seen == MTM_SEEN_AT_PROPOSAL || !mtm_waits_always() || has_key(keys, n_keys, CERT_DEFINITIONS, CERT_UPDATE) ||
		list_member_oid(mtm_keys_definition_users(), InvalidOid))
		return seen;
	seen = mtm_recheck_scan(seen, mtm_turn_applied(), compare_code, &reach);
	advance(keys, n_keys, CERT_DEFINITIONS, seen);
	return seen;
}

/* ---- both ---- */

bool
mtm_past_ddl_retry(struct cert_key *keys, unsigned n_keys, uint32 attempt)
{
	const MtmTxnSlot *slot = mtm_my_slot();
	const uint64 index = slot->reject_index;
	const bool	rows = slot->reject_hash == CERT_DEFINITIONS && mtm_waits_always();
	const bool	statements = slot->reject_hash == MTM_KEY_DDL && compared.upto != 0 &&
		seen_of(keys, n_keys, MTM_KEY_EXCLUSIVE_DDL) >= index;

	if (slot->reject_reason != WIRE_REJECT_CONFLICT || !(rows || statements) ||
		attempt >= (compared.upto != 0 ? MAX_DDL_PROPOSALS : MAX_ROW_PROPOSALS))
		return false;
	/* the applier must be able to abort this transaction if the DDL needs one of its locks */
	mtm_txn_open(slot->number, attempt + 1);
	mtm_fence_wait_applied(index, mtm_shared->term, TimestampTzPlusMilliseconds(mtm_steady_time(), APPLY_MS));
	if (rows && mtm_turn_applied() >= index && mtm_past_ddl_advance_rows(keys, n_keys) < index)
		mtm_past_ddl_raise_rows(mtm_writeset_key_relation(CERT_DEFINITIONS), index);
	return true;
}
