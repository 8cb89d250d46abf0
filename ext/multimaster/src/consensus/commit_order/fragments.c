/*-------------------------------------------------------------------------
 *
 * fragments.c
 *		How far back the applier may have to read for large transactions.
 *
 * A run of fragments begins with fragment 0 and ends
 *	 - with the entry of its transaction; it is needed until that is applied and
 *	   flushed;
 *	 - when it can no longer get one: the leader takes a transaction only with
 *	   fragments of its own term; a newer attempt brings its own; a backend that
 *	   sends another transaction, or a node that has started anew, has given the
 *	   earlier one up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/memutils.h"

#include "core/wire/wire.h"
#include "base/node/node.h"
#include "turn.h"

typedef struct FragmentRun
{
	struct wire_txid txid;
	uint32		attempt;
	uint64		first;			/* index of fragment 0 */
	uint64		final;			/* index of the transaction's entry, 0: not yet */
	bool		trial;
} FragmentRun;

static FragmentRun *runs = NULL;
static int	n_runs = 0;
static int	max_runs = 0;
static uint64 newest_term = 0;

static void
remove_run(int i)
{
	runs[i] = runs[--n_runs];
}

/* Did the same backend, in the same life of its node, send both? */
static bool
same_backend(const struct wire_txid *a, const struct wire_txid *b)
{
	return a->origin == b->origin && a->epoch == b->epoch &&
		mtm_txn_number_procno(a->number) == mtm_txn_number_procno(b->number);
}

static void
begin_run(const struct wire_entry *e, uint64 index)
{
	if (n_runs == max_runs)
	{
		max_runs = Max(16, max_runs * 2);
		if (runs == NULL)
			runs = MemoryContextAlloc(TopMemoryContext, sizeof(FragmentRun) * max_runs);
		else
			runs = repalloc(runs, sizeof(FragmentRun) * max_runs);
	}
	runs[n_runs].txid = e->txid;
	runs[n_runs].attempt = e->attempt;
	runs[n_runs].first = index;
	runs[n_runs].final = 0;
	runs[n_runs].trial = (e->flags & WIRE_TXN_DDL) != 0;
	n_runs++;
}

static void
note_term(uint64 term)
{
	int			i;

	if (term <= newest_term)
		return;
	newest_term = term;
	for (i = n_runs - 1; i >= 0; i--)
	{
		if (runs[i].final == 0)
			remove_run(i);
	}
}

void
mtm_fragments_note(uint64 index, uint64 term, const void *entry, size_t len)
{
	struct wire_entry e;
	struct wire_txid txid;
	uint8_t		kind;

	note_term(term);
	if (entry == NULL || !wire_entry_peek(entry, len, &kind, &txid))
		return;
	/* nearly all that there is */
	if (kind == WIRE_ENTRY_TXN && n_runs == 0)
		return;
	if (wire_entry_decode(&e, entry, len))
		mtm_fragments_note_entry(index, term, &e);
}

void
mtm_fragments_note_entry(uint64 index, uint64 term, const struct wire_entry *e)
{
	int			i;

	note_term(term);
	switch (e->kind)
	{
		case WIRE_ENTRY_FRAGMENT:
			if (e->fragment_no != 0)
				return;
			for (i = n_runs - 1; i >= 0; i--)
			{
				if (runs[i].final == 0 && same_backend(&runs[i].txid, &e->txid))
					remove_run(i);
			}
			begin_run(e, index);
			break;
		case WIRE_ENTRY_TXN:
			for (i = n_runs - 1; i >= 0; i--)
			{
				if (runs[i].final != 0 || !same_backend(&runs[i].txid, &e->txid))
					continue;
				if (runs[i].txid.number == e->txid.number && runs[i].attempt == e->attempt &&
					(e->flags & WIRE_TXN_LARGE))
					runs[i].final = index;
				else
					remove_run(i);
			}
			break;
		case WIRE_ENTRY_EPOCH:
			/* a line drawn in the midst of a life leaves those above it alone */
			for (i = n_runs - 1; i >= 0; i--)
			{
				if (runs[i].final == 0 && runs[i].txid.origin == e->txid.origin &&
					(runs[i].txid.epoch != e->txid.epoch ||
					 runs[i].txid.number < e->settled_below))
					remove_run(i);
			}
			break;
		default:
			break;
	}
}

void
mtm_fragments_forget(void)
{
	n_runs = 0;
}

bool
mtm_fragments_any(void)
{
	return n_runs > 0;
}

bool
mtm_fragments_open(const struct wire_txid *txid, uint32 attempt, uint64 *first)
{
	int			i;

	for (i = 0; i < n_runs; i++)
	{
		if (runs[i].txid.origin == txid->origin && runs[i].txid.epoch == txid->epoch &&
			runs[i].txid.number == txid->number && runs[i].attempt == attempt)
		{
			*first = runs[i].first;
			return true;
		}
	}
	return false;
}

uint64
mtm_fragments_needed_from(uint64 durable_applied)
{
	uint64		needed = PG_UINT64_MAX;
	int			i;

	for (i = n_runs - 1; i >= 0; i--)
	{
		if (runs[i].final != 0 && runs[i].final <= durable_applied)
			remove_run(i);
		else
			needed = Min(needed, runs[i].first);
	}
	return needed;
}

int
mtm_fragments_streamed_before(uint64 index)
{
	int			n = 0;

	for (int i = 0; i < n_runs; i++)
		n += runs[i].final == 0 && !runs[i].trial && runs[i].first < index;
	return n;
}

int
mtm_fragments_unfinished(uint64 *first)
{
	int			origin = 0;
	int			i;

	*first = PG_UINT64_MAX;
	for (i = 0; i < n_runs; i++)
	{
		if (runs[i].final == 0 && runs[i].first < *first)
		{
			*first = runs[i].first;
			origin = runs[i].txid.origin;
		}
	}
	return origin;
}
