/*-------------------------------------------------------------------------
 *
 * certify.h
 *		Does a transaction conflict with one that it has not seen?
 *
 * The leader asks cert_check() before it appends a transaction; every node
 * calls cert_add() for every transaction that enters its log, so that a new
 * leader can certify at once.  Only the leader's answer counts; what is in the
 * log is valid by construction.
 *
 * A key is a 64-bit hash and one of PostgreSQL's four row-lock modes.  Two
 * keys conflict when the hashes are equal and the modes conflict as the row
 * locks do (src/backend/access/heap/README.tuplock):
 *
 *					KEY SHARE	SHARE	NO KEY UPDATE	UPDATE
 *	KEY SHARE		  -			  -			-			  X
 *	SHARE			  -			  -			X			  X
 *	NO KEY UPDATE	  -			  X			X			  X
 *	UPDATE			  X			  X			X			  X
 *
 * A proposal conflicts when one of its keys conflicts with an entry that is
 * newer than the key's "seen" index and comes from another node.  Entries of
 * the same node were put in order by that node's own locks.  Hence for every
 * (hash, mode) the table keeps the newest index together with its origin, and
 * the newest index of any other origin: a later entry of the same origin must
 * not hide an older one of a different origin.
 *
 * An origin is whatever has local locks that put its entries in order: a node
 * from one start to the next.  The caller numbers them; all that matters here
 * is which numbers are equal.
 *
 * The window: entries below cert_low() were forgotten (memory bound, or not
 * loaded at start).  A key whose seen is below cert_low() - 1 cannot be
 * checked: CERT_TOO_OLD.
 *
 * Entries that were appended and later truncated leave traces in the table:
 * they can cause an abort, never a missed conflict.  After cert_truncate() no
 * trace is newer than the end of the log, so that a retry passes once the node
 * has applied what there is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERTIFY_H
#define CERTIFY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Values as PostgreSQL's LockTupleMode */
enum cert_mode
{
	CERT_KEY_SHARE = 0,
	CERT_SHARE = 1,
	CERT_NO_KEY_UPDATE = 2,
	CERT_UPDATE = 3
};

/*
 * DDL has this key in mode UPDATE, and rows that depend on arbitrary definitions have it in
 * mode KEY SHARE.  The conflict is one-way: the rows lose against DDL that they have not seen,
 * even from their own origin, where no lock orders the two.  DDL never loses against the rows.
 */
#define CERT_DEFINITIONS	UINT64_C(0x6d746d2064656673)

/*
 * Further databases have variants of that key.  Some share one, because each variant is a hash value
 * at which the conflicts of a row would be missed.
 */
#define CERT_DEFINITIONS_VARIANTS	1024

static inline uint64_t
cert_definitions_of(uint32_t database)
{
	return CERT_DEFINITIONS + database % CERT_DEFINITIONS_VARIANTS;
}

static inline bool
cert_is_definitions(uint64_t hash)
{
	return hash >= CERT_DEFINITIONS && hash < CERT_DEFINITIONS + CERT_DEFINITIONS_VARIANTS;
}

/* The same kind of conflict, between a new writer's claim to an epoch and the transactions that have asked for their IDs */
#define CERT_XID_EPOCH		UINT64_C(0x6d746d2078696473)

static inline bool
cert_is_one_way(uint64_t hash)
{
	return cert_is_definitions(hash) || hash == CERT_XID_EPOCH;
}

extern bool cert_modes_conflict(uint8_t a, uint8_t b);

struct cert_key
{
	uint64_t	hash;
	uint64_t	seen;			/* conflicts up to this index were met */
	uint8_t		mode;			/* enum cert_mode */
};

enum cert_result
{
	CERT_PASS,
	CERT_CONFLICT,				/* serialization failure */
	CERT_TOO_OLD,				/* seen is below the window */
	CERT_NO_MEMORY
};

struct cert_verdict
{
	enum cert_result result;
	unsigned	key;			/* CERT_CONFLICT, TOO_OLD: position of the key ... */
	uint64_t	index;			/* ... and the seen it would have needed: the
								 * entry it conflicts with, or cert_low() - 1 */
};

struct cert;

#define CERT_MIN_MEMORY		(128 * 1024)

/* memory_limit in bytes, at least CERT_MIN_MEMORY is taken; next_index: first index that cert_add() will see, so
 * that cert_low() starts there.  NULL: out of memory. */
extern struct cert *cert_create(size_t memory_limit, uint64_t next_index);
extern void cert_free(struct cert *c);
extern struct cert_verdict cert_check(const struct cert *c, uint16_t origin,
									  const struct cert_key *keys, unsigned n);
/* Enter the keys of the entry at index.  Indexes need not be consecutive but
 * never go down, except after a truncation.  Forgets the oldest entries when
 * over the memory limit (cert_low() rises), this one too if it is too large by
 * itself.  false: out of memory; the window then starts above index.  Either
 * way nothing is ever missed. */
extern bool cert_add(struct cert *c, uint64_t index, uint16_t origin,
					 const struct cert_key *keys, unsigned n);
/* The log was truncated: from is the first index that is no longer there.
 * Without this call nothing is missed either, but conflicts with entries that
 * are gone last until the log has grown past them. */
extern void cert_truncate(struct cert *c, uint64_t from);
/* Raise cert_low() to index: no member needs conflicts with entries below it
 * any more, or they could not be entered.  It may be above what was added. */
extern void cert_forget_below(struct cert *c, uint64_t index);
extern uint64_t cert_low(const struct cert *c);
extern size_t cert_memory(const struct cert *c);

#endif							/* CERTIFY_H */
