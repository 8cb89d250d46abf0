/*-------------------------------------------------------------------------
 *
 * claims_private.h
 *		The shared memory of claims.c and lockers.c, for the other files of this folder.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CLAIMS_PRIVATE_H
#define MTM_CLAIMS_PRIVATE_H

#include "lock.h"

typedef struct MtmClaims
{
	LWLock	   *lock;			/* serializes the calls of the client */
	struct lock_client *client; /* its owners are pgprocnos */

	/* By pgprocno: the claim for which PostgreSQL's lock is still missing.  Only for display. */
	volatile lock_handle *pending;
} MtmClaims;

extern MtmClaims mtm_claims;

/* By this session's setting */
extern bool mtm_advisory_is_cluster_wide(void);
/* LOCK_SKIP: what came with this session's last refusal */
extern void mtm_claims_taken_keys(struct lock_keys *keys);
/*
 * For hot_rows.c, which waits by its own rules.  Such a claim does not count for mtm_claims_any(), and its state is
 * LOCK_GRANTED also when it is held.  The first returns 0 if there is no room.  None of them raises an error.
 */
extern lock_handle mtm_claim_request(struct lock_claim claim);
extern enum lock_state mtm_claim_state(lock_handle handle, uint64 *index);
extern void mtm_claim_suspect(lock_handle handle);
extern void mtm_claim_withdraw(lock_handle handle);
/* The key of an advisory lock, as its session gave it */
extern uint64 mtm_claim_shown_key(const struct lock_claim *claim);
/*
 * peer_advisory.c: replaces *page by the node's next advisory locks in the current database.  Its position must be 0 at
 * first, and is 0 again after the last.  Returns false if that node or this one is not online.
 */
extern bool mtm_peer_advisory_ask(int node, struct wire_advisory *page);
extern void mtm_peer_advisory_init(void);
/* How PostgreSQL would name the lock */
extern LOCALLOCKTAG mtm_claim_tag(const struct lock_claim *claim);

/* Each process writes only its own.  All zeroes describe an ordinary session. */
typedef struct MtmLocker
{
	MtmLockerRole role;
	int			node;			/* of the session that it works for, or 0 */
	int			owner;
	int			deadlock_timeout;	/* 0: not known */
	bool		has_tables;		/* a session with cluster-wide table locks */
	bool		defers;			/* lockers.c, L5 */
	bool		admits_reads;	/* L6 */
	bool		builds;			/* mtm_locker_set_building() */
	bool		yields;			/* mtm_locker_set_yielding() */

	/* The table lock that it is requesting, if relid is valid */
	Oid			relid;
	LOCKMODE	mode;
	bool		provisional;

	/* Waits that PostgreSQL does not know */
	uint32		wait_number;
	PGPROC	   *overtaker;
	uint32		builders;
	LOCALLOCKTAG shown;			/* NoLock: none */
	TimestampTz shown_since;
} MtmLocker;

extern MtmLocker mtm_locker_of(const PGPROC *proc);
/* Is there a proxy, a holder of or request for a table lock, a busy builder, or a wait for builders? */
extern bool mtm_lockers_are_active(void);
extern bool mtm_locker_is_applier(const PGPROC *proc);
/* Of the modes in which a process has a lock, those that other sessions can never pass */
extern LOCKMASK mtm_locker_modes_in_use(const PGPROC *holder, const LOCKTAG *tag, LOCKMASK modes);
/* The same for one waiter, which may be an applier, or work for the same session */
extern LOCKMASK mtm_locker_binding_modes(const PGPROC *waiter, const PGPROC *holder, const LOCKTAG *tag, LOCKMASK modes);
/* Returns the lock that a process waits for, and locks the partition of *hash.  NULL: there is none. */
extern LOCK *mtm_locker_awaited_lock(const PGPROC *proc, LWLockMode mode, uint32 *hash);
/* Ends the lock wait that began then: with a deadlock error, or with the lock if nothing binding conflicts */
extern void mtm_locker_end_wait(PGPROC *proc, uint64 wait_start, bool deadlock);

/* local_waits.c, in the worker.  The first appends struct lock_local_wait; the second returns whether to ask for a check. */
extern void mtm_local_waits_collect(StringInfo waits);
extern bool mtm_local_waits_tick(uint64 now_ms);
extern uint64 mtm_local_waits_next_due(void);

#endif							/* MTM_CLAIMS_PRIVATE_H */
