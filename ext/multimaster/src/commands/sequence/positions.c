/*-------------------------------------------------------------------------
 *
 * positions.c
 *		mtm.sequence_positions: up to where the cluster has granted values.
 *
 * An ordinary replicated table, a row a sequence.  Nodes that take a block at
 * the same time change the same row, so one of them is told 40001 and tries
 * again: this is what makes blocks disjoint.
 *
 * In an asynchronous cluster nobody can be asked.  There the range is divided into stripes,
 * every sixteenth of which is one node's: it takes its blocks from those, and how far it is
 * says the sequence's page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "executor/spi.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#include "base/compat/relation.h"
#include "base/node/node.h"
#include "locks/manager/lock.h"
#include "locks/tables/table_lock.h"
#include "sequence_private.h"

/* Columns */
#define POS_SCHEMA		1
#define POS_NAME		2
#define POS_NEXT		3
#define POS_EXHAUSTED	4
#define POS_VERSION		5

static Oid
positions_table(void)
{
	Oid			relid = get_relname_relid(MTM_POSITIONS_TABLE,
										  get_namespace_oid("mtm", false));

	if (!OidIsValid(relid))
		ereport(ERROR,
				(errcode(ERRCODE_UNDEFINED_TABLE),
				 errmsg("table \"mtm.%s\" does not exist", MTM_POSITIONS_TABLE),
				 errhint("Update the extension with ALTER EXTENSION multimaster UPDATE.")));
	return relid;
}

/*
 * The newest that is visible on this node, whatever the transaction's own
 * snapshot is.
 */
bool
mtm_position_peek(const char *nspname, const char *relname, MtmPosition *pos)
{
	Relation	table;
	Oid			index;
	SysScanDesc scan;
	ScanKeyData key[2];
	NameData	nsp;
	NameData	name;
	HeapTuple	tuple;
	bool		found;

	if (mtm_shared->eventual)
		return false;
	table = table_open(positions_table(), AccessShareLock);
	index = mtm_primary_key_index(table);
	namestrcpy(&nsp, nspname);
	namestrcpy(&name, relname);
	ScanKeyInit(&key[0], POS_SCHEMA, BTEqualStrategyNumber, F_NAMEEQ, NameGetDatum(&nsp));
	ScanKeyInit(&key[1], POS_NAME, BTEqualStrategyNumber, F_NAMEEQ, NameGetDatum(&name));
	/* this takes a new snapshot, which GetLatestSnapshot() refuses to do in a parallel query */
	scan = systable_beginscan(table, index, true, NULL, 2, key);
	tuple = systable_getnext(scan);
	found = HeapTupleIsValid(tuple);
	if (found)
	{
		TupleDesc	desc = RelationGetDescr(table);
		bool		isnull;

		pos->next = DatumGetInt64(heap_getattr(tuple, POS_NEXT, desc, &isnull));
		pos->exhausted = DatumGetBool(heap_getattr(tuple, POS_EXHAUSTED, desc, &isnull));
		pos->version = DatumGetInt64(heap_getattr(tuple, POS_VERSION, desc, &isnull));
		pos->xmin = HeapTupleHeaderGetXmin(tuple->t_data);
	}
	systable_endscan(scan);
	table_close(table, AccessShareLock);
	mtm_on_sequence_position();
	return found;
}

bool
mtm_position_of(Oid relid, MtmPosition *pos)
{
	char	   *nspname;
	char	   *relname;
	bool		found;

	mtm_altered_known_names(relid, &nspname, &relname);
	found = mtm_position_peek(nspname, relname, pos);
	pfree(relname);
	pfree(nspname);
	return found;
}

/* Returns the number of rows */
static uint64
execute(const char *query, const char *nspname, const char *relname, const MtmPosition *pos,
		int64 old_version)
{
	Oid			types[] = {NAMEOID, NAMEOID, INT8OID, BOOLOID, INT8OID, INT8OID};
	Datum		values[lengthof(types)];
	NameData	nsp;
	NameData	name;
	MtmOwnRights rights;
	uint64		n;
	int			result;

	namestrcpy(&nsp, nspname);
	namestrcpy(&name, relname);
	values[0] = NameGetDatum(&nsp);
	values[1] = NameGetDatum(&name);
	values[2] = Int64GetDatum(pos ? pos->next : 0);
	values[3] = BoolGetDatum(pos ? pos->exhausted : false);
	values[4] = Int64GetDatum(pos ? pos->version : 0);
	values[5] = Int64GetDatum(old_version);

	mtm_own_rights_begin(&rights);

	/*
	 * DDL with precedence has not locked the sequence on the other nodes.  If it locked this row there,
	 * their only sequence worker would wait for it, and serve no other sequence meanwhile.
	 */
	if (mtm_waits_always() && !mtm_table_locks_apply())
		(void) set_config_option("multimaster.lock_waits", "contended", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
	PushActiveSnapshot(GetTransactionSnapshot());
	if (SPI_connect() != SPI_OK_CONNECT)
		elog(ERROR, "SPI_connect failed");
	result = SPI_execute_with_args(query, lengthof(types), types, values, NULL, false, 0);
	if (result < 0)
		elog(ERROR, "could not change mtm.%s: %s", MTM_POSITIONS_TABLE,
			 SPI_result_code_string(result));
	n = SPI_processed;
	SPI_finish();
	PopActiveSnapshot();
	mtm_own_rights_end(&rights);
	return n;
}

bool
mtm_position_update(const char *nspname, const char *relname, const MtmPosition *pos,
					int64 old_version)
{
	return execute("UPDATE mtm." MTM_POSITIONS_TABLE
				   " SET next_value = $3, exhausted = $4, version = $5"
				   " WHERE seq_schema = $1 AND seq_name = $2 AND version = $6",
				   nspname, relname, pos, old_version) != 0;
}

bool
mtm_position_insert(const char *nspname, const char *relname, const MtmPosition *pos)
{
	return execute("INSERT INTO mtm." MTM_POSITIONS_TABLE
				   " VALUES ($1, $2, $3, $4, $5) ON CONFLICT (seq_schema, seq_name) DO NOTHING",
				   nspname, relname, pos, 0) != 0;
}

MtmPosition
mtm_position_claim(const char *nspname, const char *relname, const MtmPosition *page)
{
	MtmPosition pos = *page;
	bool		known = mtm_position_peek(nspname, relname, &pos);
	MtmPosition claimed = pos;

	claimed.version++;
	if (known ? !mtm_position_update(nspname, relname, &claimed, pos.version) :
		!mtm_position_insert(nspname, relname, &claimed))
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access to sequence \"%s\" due to concurrent use", relname),
				 errhint("The transaction might succeed if retried.")));
	return pos;
}

void
mtm_position_put(const char *nspname, const char *relname, const MtmPosition *pos)
{
	(void) execute("INSERT INTO mtm." MTM_POSITIONS_TABLE " AS p"
				   " VALUES ($1, $2, $3, $4, $5) ON CONFLICT (seq_schema, seq_name) DO UPDATE"
				   " SET next_value = $3, exhausted = $4, version = greatest(p.version, $5) + 1",
				   nspname, relname, pos, 0);
}

void
mtm_position_delete(const char *nspname, const char *relname)
{
	(void) execute("DELETE FROM mtm." MTM_POSITIONS_TABLE
				   " WHERE seq_schema = $1 AND seq_name = $2",
				   nspname, relname, NULL, 0);
}

void
mtm_position_delete_all(void)
{
	(void) execute("DELETE FROM mtm." MTM_POSITIONS_TABLE, "", "", NULL, 0);
}

/* ---- arithmetic ---- */

/* How many values follow this one in the range */
static uint64
values_after(int64 value, const MtmSequenceDef *def)
{
	if (def->increment > 0)
		return ((uint64) def->max - (uint64) value) / (uint64) def->increment;
	return ((uint64) value - (uint64) def->min) / (UINT64CONST(0) - (uint64) def->increment);
}

/* With this one.  All that a bigint has are one more than can be counted */
static uint64
values_from(int64 value, const MtmSequenceDef *def)
{
	return Min(values_after(value, def), PG_UINT64_MAX - 1) + 1;
}

MtmPosition
mtm_position_after(int64 value, bool called, const MtmSequenceDef *def)
{
	MtmPosition pos = {.next = value};
	MtmGrant	grant;

	if (called && !mtm_position_take(&pos, def, 1, &grant))
		pos.exhausted = true;
	pos.version = 0;
	return pos;
}

bool
mtm_position_precedes(const MtmPosition *a, const MtmPosition *b, const MtmSequenceDef *def)
{
	if (a->exhausted != b->exhausted)
		return b->exhausted;
	return def->increment > 0 ? a->next < b->next : a->next > b->next;
}

int64
mtm_position_lead(const MtmPosition *page, const MtmSequenceDef *def, int64 value)
{
	uint64		from_value = values_from(value, def);
	uint64		from_page = page->exhausted ? 0 : values_from(page->next, def);

	/* the limit leaves room to add a block */
	return def->cycle || from_page >= from_value ? 0 : (int64) Min(from_value - from_page, PG_INT64_MAX / 2);
}

bool
mtm_position_moved_over(const MtmPosition *before, const MtmPosition *after, const MtmSequenceDef *def, int64 value)
{
	uint64		from_value = values_from(value, def);
	uint64		from_before = before->exhausted ? 0 : values_from(before->next, def);
	uint64		from_after = after->exhausted ? 0 : values_from(after->next, def);

	/* more values remain than before if the sequence has wrapped around */
	if (from_after > from_before)
		return from_value <= from_before || from_value > from_after;
	return from_value <= from_before && from_value > from_after;
}

bool
mtm_position_take(MtmPosition *pos, const MtmSequenceDef *def, int64 want, MtmGrant *grant)
{
	int64		start = def->increment > 0 ? def->min : def->max;
	uint64		available;

	if (pos->exhausted || pos->next < def->min || pos->next > def->max)
	{
		/* CYCLE or the range was altered after it had come to its end */
		if (!def->cycle)
			return false;
		pos->next = start;
		pos->exhausted = false;
	}
	available = values_from(pos->next, def);
	grant->first = pos->next;
	grant->count = ((uint64) want < available) ? want : (int64) available;
	grant->last = grant->first + (grant->count - 1) * def->increment;
	grant->at_end = ((uint64) grant->count == available);
	if (!grant->at_end)
		pos->next = grant->last + def->increment;
	else if (def->cycle)
		pos->next = start;
	else
	{
		pos->next = grant->last;
		pos->exhausted = true;
	}
	grant->version = ++pos->version;
	return true;
}

/* Values of a stripe: a small range has room for one of each node, too */
#define STRIPE_VALUES	1024

int64
mtm_stripe_values(const MtmSequenceDef *def)
{
	uint64		all = values_from(def->increment > 0 ? def->min : def->max, def);

	return (int64) Min(Max(all / (STRIPE_VALUES * MTM_MAX_NODES), 1), STRIPE_VALUES);
}

bool
mtm_position_take_own(const MtmPosition *page, const MtmSequenceDef *def, int64 least, int64 want, MtmGrant *grant)
{
	int64		start = def->increment > 0 ? def->min : def->max;
	uint64		all = values_from(start, def);
	uint64		stripe = (uint64) mtm_stripe_values(def);
	uint64		me = mtm_shared->my_id - 1;
	bool		in_range = !page->exhausted && page->next >= def->min && page->next <= def->max;
	/* places in the range, counted from its beginning */
	uint64		place = in_range ? values_after(start, def) - values_after(page->next, def) : 0;
	int64		first = in_range ? page->next : start;
	uint64		mine;
	uint64		left;

	if (!in_range && !def->cycle)
		return false;
	mine = place / stripe / MTM_MAX_NODES * MTM_MAX_NODES + me;
	if (mine < place / stripe || (mine + 1) * stripe - place < (uint64) least)
		mine += MTM_MAX_NODES;
	if (mine > (all - 1) / stripe || all - Max(mine * stripe, place) < (uint64) least)
	{
		/* this node's part of the range is used up */
		if (!def->cycle || place == 0)
			return false;
		return mtm_position_take_own(&(MtmPosition) {.exhausted = true}, def, least, want, grant);
	}
	if (mine * stripe > place)
	{
		first += (int64) (mine * stripe - place) * def->increment;
		place = mine * stripe;
	}
	left = Min((mine + 1) * stripe - place, all - place);
	grant->first = first;
	grant->count = (int64) Min((uint64) Max(want, 1), left);
	grant->last = first + (grant->count - 1) * def->increment;
	grant->at_end = false;
	grant->version = GetCurrentTimestamp();
	return true;
}

/* A node that dies takes its block with it: it must not be much of the range */
int64
mtm_block_size_limit(const MtmSequenceDef *def)
{
	uint64		all = values_from(def->increment > 0 ? def->min : def->max, def);

	return (int64) Min(Max(all / 64, 1), 65536);
}
