/*-------------------------------------------------------------------------
 *
 * seen.c
 *		The record in which an entry says what its origin had merged.
 *
 * It lets other nodes tell a conflict from something that the origin did knowingly.  It may say
 * too little, because progress is published after the merge commits, but never too much.
 *
 * The body is a flag that marks repairs, followed by a node ID (one byte) and a number (eight
 * bytes) for each node whose progress is above the entry's horizon.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/spin.h"

#include "journal_private.h"

#define NODE_BYTES	(1 + sizeof(merge_version))

void
mtm_seen_put(MtmJournalWriter *writer, merge_version horizon)
{
	merge_version upto[MTM_MAX_NODES + 1];
	StringInfo	out = makeStringInfo();
	int			start = mtm_record_begin(out, MTM_CHANGE_SEEN);

	SpinLockAcquire(&mtm_journal->mutex);
	memcpy(upto, mtm_journal->upto, sizeof(upto));
	SpinLockRelease(&mtm_journal->mutex);
	appendStringInfoChar(out, mtm_am_merging);
	for (int node = 1; node <= MTM_MAX_NODES; node++)
	{
		if (node == mtm_shared->my_id || upto[node] <= horizon)
			continue;
		appendStringInfoChar(out, (char) node);
		appendBinaryStringInfo(out, (const char *) &upto[node], sizeof(merge_version));
	}
	mtm_record_end(out, start);
	mtm_journal_put(writer, out->data, out->len);
}

void
mtm_seen_init(struct merge_seen *seen, merge_version version, merge_version horizon)
{
	for (int node = 1; node <= MTM_MAX_NODES; node++)
		seen->upto[node - 1] = node == mtm_version_node(version) ? PG_INT64_MAX : horizon;
}

bool
mtm_seen_decode(struct merge_seen *seen, const MtmChange *change)
{
	const MtmChangeValue *body = &change->message;
	uint32		at = 1;

	for (; at + NODE_BYTES <= body->len && body->data[at] >= 1 && body->data[at] <= MTM_MAX_NODES; at += NODE_BYTES)
		memcpy(&seen->upto[body->data[at] - 1], body->data + at + 1, sizeof(merge_version));
	if (at != body->len)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("a journal entry has a malformed progress record")));
	return body->data[0] != 0;
}
