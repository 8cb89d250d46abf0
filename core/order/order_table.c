/*-------------------------------------------------------------------------
 *
 * order_table.c
 *		Keeps the certification table in step with this member's log (O5).
 *
 * T1. Whatever cannot be entered (memory, an entry we cannot read) raises the
 *	   table's low end above it: proposals are then refused as too old, a
 *	   conflict is never missed.
 * T2. A truncation of the log truncates the table.  Keys left behind would cost
 *	   aborts only, but as long as nothing else enters the log, for ever.
 *
 * T3. What a member proposed before and after one of its EPOCH entries counts as
 *	   of two origins (O6).  4096 such entries within one window would not be told
 *	   apart from none; a node writes one when it starts and one after each
 *	   transaction whose session did not wait for its end.
 *
 *-------------------------------------------------------------------------
 */
#include <stdlib.h>

#include "../certify/bulk.h"
#include "order_internal.h"

static uint16_t
table_origin(const struct order *o, const struct wire_txid *txid)
{
	return (uint16_t) ((txid->origin - 1) << 12 | o->n_epochs[txid->origin]);
}

/* An EPOCH entry is in the log. */
void
table_epoch(struct order *o, uint64_t index, const struct wire_entry *e)
{
	o->n_epochs[e->txid.origin] = (o->n_epochs[e->txid.origin] + 1) & 0xfff;
	marks_add(o->marks, index, e, NULL);
}

/* Decode the keys of e into o->keys.  false: malformed or out of memory. */
bool
table_keys(struct order *o, const struct wire_entry *e)
{
	void	   *keys = o->keys;

	if (e->n_keys > WIRE_MAX_KEYS)
		return false;
	if (!order_reserve(&keys, &o->keys_size, ((size_t) e->n_keys + 1) * sizeof(struct cert_key)))
		return false;
	o->keys = keys;
	return wire_entry_keys(e, o->keys, o->keys_size / sizeof(struct cert_key));
}

/* May the transaction whose keys are in o->keys enter the log? */
struct cert_verdict
table_check(const struct order *o, const struct wire_entry *e)
{
	const uint16_t origin = table_origin(o, &e->txid);
	struct cert_verdict verdict = cert_check(o->cert, origin, o->keys, e->n_keys);

	/* checking in the name of any other origin finds the conflicts with this one's entries */
	if (verdict.result == CERT_PASS && (e->flags & WIRE_TXN_REPAIR) != 0)
		verdict = cert_check(o->cert, origin ^ 1, o->keys, e->n_keys);
	return verdict;
}

/* What a member must have applied, so that this key of it would pass */
uint64_t
table_newest_of_others(const struct order *o, uint8_t origin, uint64_t hash, uint8_t mode)
{
	const struct wire_txid txid = {.origin = origin};

	/* a bulk transaction may have written any row of its table */
	struct cert_key keys[] = {{.hash = hash,.mode = mode}, {.hash = hash ^ BULK_MARKER,.mode = CERT_UPDATE}};
	uint64_t	seen = 0;

	/* each verdict names a higher index, and there is one for each mode at most */
	for (unsigned k = 0; k < 2; k++)
	{
		for (;;)
		{
			struct cert_verdict v;

			keys[k].seen = seen;
			v = cert_check(o->cert, table_origin(o, &txid), &keys[k], 1);
			if (v.index <= seen)
				break;
			seen = v.index;
		}
	}
	return seen < o->raft.last_index ? seen : o->raft.last_index;
}

/* It is in the log at index; its keys are in o->keys. */
void
table_add(struct order *o, uint64_t index, const struct wire_entry *e)
{
	/* When memory is short cert_add() itself raises the low end. */
	(void) cert_add(o->cert, index, table_origin(o, &e->txid), o->keys, e->n_keys);
	marks_add(o->marks, index, e, o->keys);
}

/* T1 */
static void
skip_up_to(struct order *o, uint64_t index)
{
	cert_forget_below(o->cert, index + 1);
	marks_forget(o->marks, index);
}

void
table_append(struct order *o, uint64_t index, const struct raft_entry *entry)
{
	struct wire_entry e;

	if (entry->type != RAFT_ENTRY_DATA)
		return;
	lease_logged(o, index, entry);
	if (!wire_entry_decode(&e, entry->data, entry->len))
		skip_up_to(o, index);
	else if (e.kind == WIRE_ENTRY_EPOCH)
		table_epoch(o, index, &e);
	else if (e.kind == WIRE_ENTRY_TXN)
	{
		if (table_keys(o, &e))
			table_add(o, index, &e);
		else
			skip_up_to(o, index);
	}
}

void
table_truncate(struct order *o, uint64_t from)
{
	cert_truncate(o->cert, from);
	marks_truncate(o->marks, from);
}

/* Build the table from the log's tail.  false: out of memory, or the log cannot
 * be read; with the latter o->cert is there, and knows nothing. */
bool
table_load(struct order *o)
{
	const struct raft_log_ops *lo = o->opt.raft.log_ops;
	uint64_t	first = lo->first(o->opt.raft.log);
	uint64_t	last = lo->last(o->opt.raft.log);
	uint64_t	from = last > ORDER_TABLE_ENTRIES ? last - ORDER_TABLE_ENTRIES : 1;
	struct raft_entry entry;

	/* far enough back to find the roster (E6) */
	if (from + 2 * ORDER_ROSTER_ENTRIES > o->decided)
		from = o->decided > 2 * ORDER_ROSTER_ENTRIES ? o->decided - 2 * ORDER_ROSTER_ENTRIES : 1;
	if (from < first)
		from = first;

	o->marks = marks_create(o->opt.certification_memory / 4, from);
	if (o->marks == NULL)
		return false;
	o->cert = cert_create(o->opt.certification_memory, from);
	if (o->cert == NULL)
		return false;
	for (uint64_t index = from; index <= last; index++)
	{
		if (!o->ops.log_entry(o->arg, index, &entry))
		{
			skip_up_to(o, last);
			return false;
		}
		table_append(o, index, &entry);
	}
	return true;
}

/* Forget what no member's transaction can ask about any more. */
void
table_forget(struct order *o)
{
	uint64_t	needed = UINT64_MAX;

	for (unsigned i = 0; i < o->raft.config.n; i++)
	{
		uint8_t		id = o->raft.config.member[i].id;

		if (o->raft.config.member[i].kind == RAFT_REFEREE)
			continue;
		if (!o->peer[id].known)
			return;
		if (o->peer[id].status.needed_seen < needed)
			needed = o->peer[id].status.needed_seen;
	}
	if (needed < UINT64_MAX)
		cert_forget_below(o->cert, needed + 1);
}
