/*-------------------------------------------------------------------------
 *
 * lock_types.h
 *		Definitions that both sides of the cluster lock manager share.
 *
 * README.md describes the protocol and its rules M1 to M11.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOCK_TYPES_H
#define LOCK_TYPES_H

#include "../wire/wire.h"

/* Any other space is the certification key of a table */
#define LOCK_SPACE_ADVISORY			1
#define LOCK_SPACE_ADVISORY_PAIR	2
#define LOCK_SPACE_TABLES			3	/* orders table locks and DDL */
#define LOCK_SPACE_HOT_ROWS			4	/* M11: rows of any table, locked only to save retries */

/* M7 applies to such a space, and M6 to all others */
static inline bool
lock_space_is_leased(uint64_t space)
{
	return space == LOCK_SPACE_ADVISORY || space == LOCK_SPACE_ADVISORY_PAIR;
}

/* Flags of a request */
#define LOCK_TRY		0x01	/* refuse it rather than wait for a holder ... */
#define LOCK_CONFIRM	0x02	/* ... but only once it is certain that no release is on its way */
#define LOCK_WHOLE		0x04	/* all keys of the space; the key is ignored */
#define LOCK_FRESH		0x08	/* not a certification key: the grant names the end of the log */
#define LOCK_BULK		0x10	/* many more will follow; in a COVER: it is a loan to that owner */
#define LOCK_OPTIONAL	0x20	/* refuse it rather than let it cause a deadlock */
#define LOCK_SKIP		0x40	/* a refusal is preceded by EXCEPT records for other keys that are taken */
#define LOCK_NEW		0x80	/* a value that is being added; LOCK_WHOLE is for either those or the others */

/*
 * M9: flags of WAITS.  With LOCK_WAIT_LOCAL, SUSPECT asks for a check of the local waits, and GRANT and
 * DEADLOCK end the one with that owner and ticket.
 */
#define LOCK_WAIT_SOFT	0x01	/* the waiter could be let past the blocker */
#define LOCK_WAIT_DUE	0x02	/* it may be chosen as the victim */
#define LOCK_WAIT_LOCAL	0x80

/* In a local wait, this names an owner of another node */
#define LOCK_OWNER_BITS	16
#define LOCK_OWNER_ON(node, owner)	((uint32_t) (node) << LOCK_OWNER_BITS | (owner))
/* Marks a junction (lock_queue.c) whose number needs more bits than an owner has */
#define LOCK_OWNER_WIDE	UINT32_C(0x80000000)

/* A stream's number has its node's epoch above these bits */
#define LOCK_STREAM_BITS	32

#define LOCK_MAX_EXCEPTIONS		64	/* of one cover or refusal */

/* M8: a transaction that has locked all its rows has this key in mode KEY SHARE */
#define LOCK_KEY_LOCKED		UINT64_C(0x6d746d206c6f636b)

/* M7: a revocation has this key in mode UPDATE, and a holder's transaction in mode KEY SHARE */
static inline uint64_t
lock_lease_key(uint8_t node)
{
	return UINT64_C(0x6d746d206c656100) + node;
}

/* A revocation is an empty transaction with this number, which belongs to no process */
static inline uint64_t
lock_revocation_number(uint8_t node)
{
	return (uint64_t) node << WIRE_HOLDER_BITS | wire_holder_of(UINT64_MAX);
}

/* The simulator breaks one rule at a time, to prove that it would notice */
#ifdef LOCK_MISTAKES
extern bool lock_mistake(const char *name);
#else
#define lock_mistake(name)	false
#endif

#endif							/* LOCK_TYPES_H */
