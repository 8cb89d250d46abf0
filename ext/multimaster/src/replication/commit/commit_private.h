/*-------------------------------------------------------------------------
 *
 * commit_private.h
 *		Declarations shared by the files of replication/commit/.
 *
 * A key's "seen" is the log index up to which the key is known to be free of conflicts.  The leader
 * certifies it against all later entries.  To "ship" a transaction is to send it ahead of its commit, in
 * fragments.  A "trial" is the execution of a transaction's DDL on the other nodes before it commits.
 *
 */
#ifndef MTM_COMMIT_PRIVATE_H
#define MTM_COMMIT_PRIVATE_H

#include "consensus/commit_order/turn.h"
#include "core/wire/wire.h"
#include "commit.h"

/*
 * Abandons the commit because this session is failing, in any state of the proposal.  Returns true if
 * the transaction will certainly not commit, false if it still may (commit.c).
 */
extern bool mtm_commit_give_up(void);

/* ---- the proposal (proposal.c, rejection.c) ---- */

/*
 * Proposes the write set, repeatedly if necessary, and returns when it may commit.  The result is its
 * commit time.
 */
extern TimestampTz mtm_propose(void);
extern bool mtm_proposal_has_id(void);

/* Returns the transaction's ID for use in messages.  Unlike mtm_current_id(), this never assigns one. */
extern char *mtm_proposal_id(void);
extern void mtm_proposal_forget(bool in_log);
extern uint8 mtm_strongest_mode(const struct cert_key *keys, unsigned n_keys, uint64 hash);
extern void mtm_raise_rejection(const MtmTxnSlot *slot, const struct cert_key *keys, unsigned n_keys);
extern void mtm_raise_read_lease_lost(void);

/* ---- waits after the commit (after_commit.c) ---- */

extern void mtm_after_commit_init(void);
extern bool mtm_commit_waits_for_all(void);

/*
 * Decides what to wait for after the commit.  Call this just before the local commit, while the write
 * set exists.
 */
extern void mtm_after_commit_plan(void);

/* Notes that the entry has become visible.  The waits take place after the transaction's locks are released. */
extern void mtm_after_commit_begin(uint64 index, XLogRecPtr lsn);

/* Notes that the entry was a PREPARE TRANSACTION, for which the waits take place at a later point */
extern void mtm_after_commit_prepared(void);

/* ---- reporting errors that occur after a transaction was proposed (truth.c) ---- */

/*
 * Callback that rewrites an error with errmsg() and related functions.  "failure" is the original
 * message.  Returns false if the error can be left as it is.
 */
typedef bool (*MtmTell) (const char *failure);

/* Reserves the memory for rewriting an error.  Call this while an out-of-memory error is still harmless. */
extern void mtm_truth_prepare(void);

/*
 * Passes every error to "tell" until mtm_truth_end().  Those that it rewrites get SQLSTATE 08007
 * (transaction_resolution_unknown).
 */
extern void mtm_truth_begin(MtmTell tell);
extern void mtm_truth_end(void);

/* ---- sending large transactions and DDL ahead in fragments (ship.c) ---- */

/* Defines the settings of ship.c; called from _PG_init() */
extern void mtm_ship_init(void);

/*
 * Sends as fragments the part of the write set that does not go into the transaction's own entry, and
 * waits until the other nodes are ready for that entry.
 *
 * *begun is set once a fragment may have reached the log.  *n_fragments counts the fragments sent, and
 * is updated.  *left receives the number of bytes of the write set that remain to be read.  Returns
 * false if the transaction must be sent again, for example because fragments were lost.
 */
extern bool mtm_ship(const struct wire_txid *txid, uint32 attempt, bool *begun,
					 uint32 *n_fragments, uint64 *left);

/* May the current statement send its rows while it runs, before COMMIT? */
extern bool mtm_ship_may_stream(void);

/*
 * Sends as many fragments of the first attempt as the send window allows, without waiting.  Updates
 * *n_fragments.
 */
extern void mtm_ship_stream(const struct wire_txid *txid, uint32 *n_fragments);

/*
 * Ends streaming at COMMIT.  Returns true if the attempt can continue after the n_fragments already
 * sent, false if a new attempt must start from the beginning.
 */
extern bool mtm_ship_end_stream(uint32 n_fragments);

/* Reads exactly "size" bytes of the write set */
extern void mtm_ship_read(char *data, size_t size);

/* ---- long transactions (recheck.c) ---- */

extern void mtm_recheck_init(void);

/*
 * Certifies the keys against the local Raft log and advances their seen.  Unless "always" is set, this
 * is done only if they seem too old for the leader to certify.  Raises an error on a conflict.
 */
extern void mtm_recheck_keys(struct cert_key *keys, unsigned n_keys, bool always);

typedef bool (*MtmEntryVisitor) (uint64 index, const struct wire_entry *entry, const struct cert_key *keys, void *arg);

/*
 * Calls the visitor for each applied transaction in (seen, upto].  Returns the index up to which all
 * entries could be read and were accepted by the visitor.
 */
extern uint64 mtm_recheck_scan(uint64 seen, uint64 upto, MtmEntryVisitor visitor, void *arg);

/* ---- DDL that has committed while this transaction was open (concurrent_ddl.c) ---- */

/*
 * These check whether DDL that committed concurrently affects this transaction's statements, and raise
 * an error if so.  Call the first before shipping and the second afterwards.  The second advances the
 * seen of MTM_KEY_DDL as far as is safe, and returns false if the transaction must be shipped again.
 */
extern void mtm_past_ddl_check(const struct cert_key *keys, unsigned n_keys, uint32 attempt);
extern bool mtm_past_ddl_advance(struct cert_key *keys, unsigned n_keys);

/*
 * Checks for concurrent DDL of this node, which the leader does not certify.  Call this right before the
 * proposal.  Returns false if another attempt is needed.
 */
extern bool mtm_past_ddl_check_local(bool may_retry);

/*
 * Called when another node has refused the transaction.  Raises a serialization failure if concurrent
 * DDL may be the cause.
 */
extern void mtm_past_ddl_refused(int node, const char *message);

/*
 * Advances the seen of DEFINITIONS_KEY past all entries applied so far, and returns InvalidOid.  That
 * key stands for the functions and object names on which the transaction's rows rely; the keys of the
 * rows themselves are not changed.  If DDL has changed one of those definitions, advances nothing and
 * returns an affected table.
 */
extern Oid	mtm_past_ddl_advance_rows(struct cert_key *keys, unsigned n_keys);

/*
 * Raises a serialization failure because the DDL in log entry "index" has changed a definition on which
 * the transaction's rows rely.  relid is the affected table, if known.
 */
extern void mtm_past_ddl_raise_rows(Oid relid, uint64 index);

/*
 * Called when the leader has rejected the keys.  Returns true, with the transaction's slot open again,
 * if the cause was concurrent DDL and another attempt may succeed.
 */
extern bool mtm_past_ddl_retry(struct cert_key *keys, unsigned n_keys, uint32 attempt);

/* Returns a bitmap of the nodes that have executed the whole of the last attempt (trial.c) */
extern uint32 mtm_trial_passed_on(void);

#endif							/* MTM_COMMIT_PRIVATE_H */
