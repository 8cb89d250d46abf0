/*-------------------------------------------------------------------------
 *
 * lock_client.h
 *		A node's side of the lock manager: the claims of its sessions, and its covers.
 *
 * All state is in one block of memory that the driver provides, so that several processes can share
 * it.  The driver serializes the calls.  Times are those of a clock that keeps running while the
 * process or the machine is suspended.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_CLIENT_H
#define LOCK_CLIENT_H

#include "lock_types.h"

struct lock_client;

/* Identifies a claim until it is released; never 0 */
typedef uint32_t lock_handle;

enum lock_state
{
	LOCK_WAITING,				/* for the leader's answer */
	LOCK_GRANTED,				/* for its index to be applied, or for the lease; may go back to WAITING */
	LOCK_HELD,
	LOCK_REFUSED,				/* LOCK_TRY and LOCK_OPTIONAL only */
	LOCK_DEADLOCK,
	LOCK_EXPIRED				/* M11; the owner is not woken for this */
};

struct lock_claim
{
	uint64_t	space;
	uint64_t	key;
	uint64_t	index;			/* from LOCK_GRANTED on */
	union
	{
		uint32_t	label;		/* of no meaning here */
		uint32_t	lasts_ms;	/* in LOCK_SPACE_HOT_ROWS: from the grant on */
	};
	uint16_t	owner;			/* wire_holder_of() the numbers of its transactions */
	uint8_t		mode;			/* enum cert_mode */
	uint8_t		flags;
	uint8_t		state;			/* enum lock_state */
	uint32_t	database;		/* like label */
};

/* They must not call the client */
struct lock_client_ops
{
	void		(*send) (void *arg, const struct wire_locks *m);
	/* The state of a claim may have changed */
	void		(*wake) (void *arg, uint16_t owner);
	/* M7: the session has lost a lock, and must end */
	void		(*terminate) (void *arg, uint16_t owner);
	void	   *arg;
	/* M9: end a local wait that was reported with a flag, by an error or by letting it pass */
	void		(*end_wait) (void *arg, uint16_t owner, uint64_t id, bool deadlock);
};

/* M9: a session waits for a local lock of another */
struct lock_local_wait
{
	uint32_t	waiter;			/* an owner of this node, or LOCK_OWNER_ON() */
	uint32_t	blocker;
	uint64_t	id;				/* distinguishes the waits of one session */
	uint8_t		flags;
};

struct lock_keys
{
	unsigned	n;
	uint64_t	key[LOCK_MAX_EXCEPTIONS];
};

extern size_t lock_client_size(unsigned n_owners, size_t claim_bytes);
/* The memory must be zeroed, and stay at its address */
extern struct lock_client *lock_client_init(void *memory, unsigned n_owners, size_t claim_bytes);

/* ---- for sessions ---- */

/*
 * Returns 0 if there is no room.  The last eighth is reserved for leased and LOCK_WHOLE claims.
 * An owner waits for one claim at a time.
 */
extern lock_handle lock_acquire(struct lock_client *c, const struct lock_claim *request);
extern bool lock_client_is_half_full(const struct lock_client *c);
/* Advances a claim to LOCK_HELD if possible, and returns it */
extern const struct lock_claim *lock_poll(struct lock_client *c, lock_handle h, uint64_t applied, uint64_t now_ms);
/* Asks for one check whether this wait is part of a deadlock */
extern void lock_suspect(struct lock_client *c, lock_handle h);
/* LOCK_SKIP: the keys that came with the owner's last refusal */
extern const struct lock_keys *lock_taken_keys(const struct lock_client *c, uint16_t owner);
/* In any state */
extern void lock_release(struct lock_client *c, lock_handle h);
extern void lock_release_all(struct lock_client *c, uint16_t owner);
/* Gives up the covers that the owner has obtained only because of LOCK_BULK.  Its locks stay. */
extern void lock_return_loans(struct lock_client *c, uint16_t owner);
/* M4: the owner's present locks, except on hot rows, outlast their release until lock_client_settle() of that number */
extern void lock_keep(struct lock_client *c, uint16_t owner, uint64_t serial);
/* M7: check this after reading the "seen" of a proposal */
extern bool lock_is_lost(const struct lock_client *c, uint16_t owner);
/* Iterates from *h = 0 on.  *kept: its session has released it. */
extern const struct lock_claim *lock_next(const struct lock_client *c, lock_handle *h, bool *kept);
/* The same in the order of the handles.  Claims may come and go between calls without hiding others, and *h may be any number. */
extern const struct lock_claim *lock_scan(const struct lock_client *c, lock_handle *h, bool *kept);
/* Is lock_client_flush() due? */
extern bool lock_client_has_output(const struct lock_client *c);

/* ---- for the process that runs consensus ---- */

/* At each start of that process, with a higher epoch */
extern void lock_client_start(struct lock_client *c, uint8_t id, uint32_t epoch, uint32_t ping_ms);
extern void lock_client_receive(struct lock_client *c, const struct lock_client_ops *ops,
								const struct wire_locks *m, uint64_t now_ms);
extern bool lock_entry_revokes(const struct raft_entry *entry, uint8_t id);
/* Before the entry can be applied.  Needed only for revocations, and the first entry of each term. */
extern void lock_client_decided(struct lock_client *c, const struct lock_client_ops *ops, uint64_t index,
								const struct raft_entry *entry);
/* M10: the last call before lock_client_start().  Repeat it while it returns false, because a session needs the lease. */
extern bool lock_client_end_lease(struct lock_client *c);
extern void lock_client_settle(struct lock_client *c, uint64_t serial);
/* Asks for one check whether a local wait is part of a deadlock */
extern void lock_client_suspect_local(struct lock_client *c);
/* If so, collect the local waits now, and pass them to the next flush */
extern bool lock_client_wants_waits(const struct lock_client *c);
/* term: order_lock_term().  Returns when to call it again at the latest, or if the term changes. */
extern uint64_t lock_client_flush(struct lock_client *c, const struct lock_client_ops *ops, uint64_t term,
								  const struct lock_local_wait *waits, unsigned n_waits, uint64_t now_ms);

#endif							/* LOCK_CLIENT_H */
