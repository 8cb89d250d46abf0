/*-------------------------------------------------------------------------
 *
 * bulk.h
 *		Certification of transactions that have too many row keys in a table.
 *
 * Such a bulk transaction has the table's key in mode UPDATE instead, which conflicts with
 * every other use of the table.  To narrow that down, all transactions also carry access keys,
 * which say how they have used each table:
 *
 *								with row keys			bulk
 *	adds rows or key values		ADDED, KEY SHARE		ADDED, UPDATE
 *	changes old rows			CHANGED, KEY SHARE		CHANGED and LOCKED, UPDATE
 *	only locks them				LOCKED, KEY SHARE		the same
 *	... in mode UPDATE			REMOVED, KEY SHARE (B2)	the same, and EXISTING, UPDATE and NO KEY UPDATE (B2)
 *	locks rows FOR KEY SHARE	EXISTING, SHARE			the same, and REMOVED, UPDATE
 *
 * B1. Adding a value never conflicts with changing an existing row.  If that row has the same
 *	   value, the insert conflicts with the row's insert, or the change with the row's deletion.
 * B2. A lock FOR KEY SHARE is not taken on other nodes, so a transaction must look for those
 *	   from the time when it first locked a row in mode UPDATE.  All other conflicts up to its
 *	   proposal have met its locks.
 * B3. The table's key stays in the entry, followed by a marker that makes it count as KEY SHARE.
 *	   Whoever ignores the marker errs on the safe side.  Code that
 *	   derives the order of application from keys must ignore it.
 * B5. A table lock that blocks writes but not row locks has the table's key in mode NO KEY UPDATE, and
 *	   ADDED and CHANGED in mode UPDATE.  So whoever holds ROW EXCLUSIVE must have one of these two.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CERTIFY_BULK_H
#define CERTIFY_BULK_H

#include "certify.h"

/* Combined with the table's key by XOR.  These values are stored in the log. */
#define BULK_MARKER		UINT64_C(0x6d746d2062756c6b)
#define BULK_ADDED		UINT64_C(0x6d746d2061646473)
#define BULK_EXISTING	UINT64_C(0x6d746d2065786973)
#define BULK_CHANGED	UINT64_C(0x6d746d2063686e67)
#define BULK_LOCKED		UINT64_C(0x6d746d206c6f636b)
#define BULK_REMOVED	UINT64_C(0x6d746d2072656d76)

enum bulk_access
{
	BULK_ADDS = 1,
	BULK_CHANGES = 2,			/* or locks them, in a stronger mode than KEY SHARE */
	BULK_REFERS = 4,
	BULK_UNLOCKED = 8,			/* some of that is not protected by locks */
	BULK_WHOLE = 16,			/* the table's key must not be narrowed */
	BULK_REMOVES = 32,			/* some of the changes are in mode UPDATE, as a DELETE is */
	BULK_WRITES = 64			/* some of the changes are more than locks */
};

/* How a transaction has used a table */
struct bulk_use
{
	unsigned	access;			/* set of bulk_access */
	uint64_t	oldest;			/* the lowest seen in the table */
	uint64_t	removed;		/* B2: no change in mode UPDATE has a lower seen */
	uint64_t	whole;			/* seen of the table's key, apart from the row keys that it replaces */
};

#define BULK_MAX_KEYS	9

/*
 * Makes the keys that must directly follow the strongest key of a table, and returns their number.  They may
 * take over that key's seen, which then advances.  now is the seen of the proposal.
 */
extern unsigned bulk_access_keys(struct cert_key *table, struct bulk_use use, uint64_t now, struct cert_key *out);

/* B3: the mode in which key k of an entry is certified */
static inline uint8_t
bulk_mode(const struct cert_key *keys, unsigned n, unsigned k)
{
	return k + 1 < n && keys[k + 1].hash == (keys[k].hash ^ BULK_MARKER) && keys[k].mode == CERT_UPDATE ?
		CERT_KEY_SHARE : keys[k].mode;
}

#endif							/* CERTIFY_BULK_H */
