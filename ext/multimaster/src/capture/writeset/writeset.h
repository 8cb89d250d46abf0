/*-------------------------------------------------------------------------
 *
 * writeset.h
 *		What the transaction of this backend changed, and the keys it touched.
 *
 * Filled by the table access method callbacks (heap_hooks.c) and by the utility
 * hook (ddl/); emptied by commit/.  Subtransaction rollback cuts it back.
 * Above multimaster.writeset_mem the changes go to a temporary file.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WRITESET_H
#define MTM_WRITESET_H

#include "access/xact.h"
#include "utils/rel.h"

#include "core/certify/certify.h"
#include "base/node/node.h"

/* In key.seen: "the applied index at the proposal" */
#define MTM_SEEN_AT_PROPOSAL	PG_UINT64_MAX

/* In _PG_init(): wrap heap's access method, install the hooks.  Errors out at
 * start when the server is not as expected. */
extern void mtm_capture_init(void);

/* Records what a merge has changed by itself, given the row's versions.  One of them may be NULL. */
extern void mtm_capture_repair(Relation relation, ItemPointer old_tid, ItemPointer new_tid, bool moved);
/* Names the survivor of a duplicate that it has just deleted (core/merge/resolve.h, S8) */
extern void mtm_capture_survivor(Relation relation, ItemPointer discarded, TupleTableSlot *survivor);

/* No change recorded.  Keys alone (row locks) do not count. */
extern bool mtm_writeset_is_empty(void);
extern bool mtm_writeset_has_ddl(void);
/* Has it a statement that another node might be unable to carry out? */
extern bool mtm_writeset_needs_trial(void);
/* Applying it runs a statement or a trigger, or writes a large object.  A rollback does not take that back. */
extern void mtm_writeset_note_more_than_rows(void);
extern bool mtm_writeset_has_more_than_rows(void);
/* Wrote permanent data that is not replicated: its WAL must be flushed */
extern bool mtm_writeset_wrote_local(void);
/* May it contain extended records (wire_bytes.h)? */
extern bool mtm_writeset_is_extended(void);
extern bool mtm_writeset_has_repair(void);
extern uint64 mtm_writeset_size(void);	/* bytes of changes */
/* As counted by mtm_writeset_count_row() */
extern uint32 mtm_writeset_rows(void);
/* Read the changes in order; may be started over (a proposal that was lost) */
extern void mtm_writeset_rewind(void);
extern size_t mtm_writeset_read(void *buf, size_t size);	/* 0: end */
/* So much was read, and not taken back since */
extern uint64 mtm_writeset_read_so_far(void);
/* Distinct keys, each hash with the strongest modes it needs; allocated in the
 * transaction's context.  seen is MTM_SEEN_AT_PROPOSAL or an index. */
extern unsigned mtm_writeset_keys(struct cert_key **keys);
/* Relation to blame for a conflict on this key; InvalidOid if not known */
extern Oid	mtm_writeset_key_relation(uint64 hash);
/* Has the transaction keys of the relation: rows that it wrote or locked? */
extern bool mtm_writeset_touches(Oid relid);
/* End of the top transaction, whatever the outcome */
extern void mtm_writeset_reset(void);
/* Errors out if the present subtransaction has written what capture did not see (unseen.c) */
extern void mtm_unseen_check(void);

/* Step of hooks.c */
extern void mtm_capture_subtransaction(SubXactEvent event, SubTransactionId subid);

extern int	mtm_writeset_mem;			/* kB */
extern int	mtm_max_transaction_size;	/* MB; 0: no limit */

#endif							/* MTM_WRITESET_H */
