/*-------------------------------------------------------------------------
 *
 * commit_private.h
 *		What the files of commit/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMMIT_PRIVATE_H
#define MTM_COMMIT_PRIVATE_H

#include "consensus/commit_order/turn.h"
#include "core/wire/wire.h"
#include "commit.h"

/* This session fails, whatever the state.  True: then the transaction does not happen (commit.c). */
extern bool mtm_commit_give_up(void);

/* ---- the proposal (proposal.c, rejection.c) ---- */

/* Proposes the write set, repeatedly if necessary, until it may commit.  Returns its commit time. */
extern TimestampTz mtm_propose(void);
extern bool mtm_proposal_has_id(void);
/* The ID for messages; unlike mtm_current_id() it assigns none */
extern char *mtm_proposal_id(void);
extern void mtm_proposal_forget(bool in_log);
extern uint8 mtm_strongest_mode(const struct cert_key *keys, unsigned n_keys, uint64 hash);
extern void mtm_raise_rejection(const MtmTxnSlot *slot, const struct cert_key *keys, unsigned n_keys);
extern void mtm_raise_read_lease_lost(void);

/* ---- waits after the commit (after_commit.c) ---- */

extern void mtm_after_commit_init(void);
extern bool mtm_commit_waits_for_all(void);
/* Just before the local commit, while the write set still exists: decides what to wait for */
extern void mtm_after_commit_plan(void);
/* The entry is visible.  The waits follow when the transaction's locks are released. */
extern void mtm_after_commit_begin(uint64 index, XLogRecPtr lsn);
/* It was a PREPARE TRANSACTION, so they follow later still */
extern void mtm_after_commit_prepared(void);

/* ---- what an error says once a transaction is on its way to the log (truth.c) ---- */

/* Calls errmsg() and its kin; failure: why the session failed.  false: the error may
 * stay as it is. */
typedef bool (*MtmTell) (const char *failure);

/* Get the memory for it, while there may be an error for lack of that */
extern void mtm_truth_prepare(void);
/* From here on every error is told by tell, and is a 08007 */
extern void mtm_truth_begin(MtmTell tell);
extern void mtm_truth_end(void);

/* ---- large transactions, and those that are tried, go ahead in fragments (ship.c) ---- */

/* In _PG_init(): a setting */
extern void mtm_ship_init(void);
/*
 * Send what does not belong into the transaction's own entry, and wait until the other
 * nodes are ready for that.  *begun: something may be in the log; *n_fragments: those that
 * were sent, before and after; *left: bytes that remain to be read.  false: some of it was lost.
 */
extern bool mtm_ship(const struct wire_txid *txid, uint32 attempt, bool *begun,
					 uint32 *n_fragments, uint64 *left);
/* Is what runs now to send its rows before COMMIT? */
extern bool mtm_ship_may_stream(void);
/* Of the first attempt, as much as the window has room for; *n_fragments as above */
extern void mtm_ship_stream(const struct wire_txid *txid, uint32 *n_fragments);
/* In COMMIT: can the attempt go on after so many?  Else another one has to begin. */
extern bool mtm_ship_end_stream(uint32 n_fragments);
/* Exactly so many bytes of the write set */
extern void mtm_ship_read(char *data, size_t size);

/* ---- long transactions (recheck.c) ---- */

extern void mtm_recheck_init(void);
/* Advances the seen of the keys if they seem too old for the leader, or always.  Raises an error on a conflict. */
extern void mtm_recheck_keys(struct cert_key *keys, unsigned n_keys, bool always);

typedef bool (*MtmEntryVisitor) (uint64 index, const struct wire_entry *entry, const struct cert_key *keys, void *arg);

/* Visits the applied transactions in (seen, upto].  Returns the index up to which all were read and accepted. */
extern uint64 mtm_recheck_scan(uint64 seen, uint64 upto, MtmEntryVisitor visitor, void *arg);

/* ---- DDL that has committed while this transaction was open (concurrent_ddl.c) ---- */

/* Before and after the transaction is shipped.  Both raise an error on a conflict.  false: it has to be shipped again. */
extern void mtm_past_ddl_check(const struct cert_key *keys, unsigned n_keys, uint32 attempt);
extern bool mtm_past_ddl_advance(struct cert_key *keys, unsigned n_keys);
/* Right before the proposal: checks the DDL of this node, which the leader does not certify.  false: make another attempt. */
extern bool mtm_past_ddl_check_local(bool may_retry);
/* Another node has refused the transaction.  Raises a serialization failure if such DDL may be the cause. */
extern void mtm_past_ddl_refused(int node, const char *message);
/* Lets the rows pass the DDL that is applied so far.  Otherwise returns a table whose rows it concerns. */
extern Oid	mtm_past_ddl_advance_rows(struct cert_key *keys, unsigned n_keys);
extern void mtm_past_ddl_raise_rows(Oid relid, uint64 index);
/* The leader has rejected the keys.  Returns true, with the slot open again, if they may pass now. */
extern bool mtm_past_ddl_retry(struct cert_key *keys, unsigned n_keys, uint32 attempt);

/* The nodes that have executed the whole of the last attempt, a bit for each (trial.c) */
extern uint32 mtm_trial_passed_on(void);

#endif							/* MTM_COMMIT_PRIVATE_H */
