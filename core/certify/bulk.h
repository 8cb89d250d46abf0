/*-------------------------------------------------------------------------
 *
 * bulk.h
 *		Certification of transactions that have too many row keys in a table.
 *
 * Such a bulk transaction has the table's key in mode UPDATE instead, which conflicts with
 * every other use of the table.  To narrow that down, all transactions also carry access keys,
 * which say how they have used each table:
 *
 *								with row keys		bulk
 *	adds rows or key values		ADDED, KEY SHARE	ADDED, UPDATE
 *	changes or locks old rows	EXISTING, KEY SHARE	EXISTING, UPDATE and NO KEY UPDATE (B2)
 *	locks rows FOR KEY SHARE	EXISTING, SHARE		not narrowed
 *
 * B1. Adding a value never conflicts with changing an existing row.  If that row has the same
 *	   value, the insert conflicts with the row's insert, or the change with the row's deletion.
 * B2. A lock FOR KEY SHARE is not taken on other nodes, so a bulk transaction must look for
 *	   those from the time of its first change.  All other conflicts up to its proposal have
 *	   met its locks.
 * B3. The table's key stays in the entry, followed by a marker that makes it count as KEY SHARE.
 *	   Whoever ignores the marker errs on the safe side, as an earlier release does.  Code that
 *	   derives the order of application from keys must ignore it.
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

enum bulk_access
{
	BULK_ADDS = 1,
	BULK_CHANGES = 2,
	BULK_REFERS = 4,
	BULK_UNLOCKED = 8,			/* some of that is not protected by locks */
	BULK_WHOLE = 16				/* the table's key must not be narrowed */
};

#define BULK_MAX_KEYS	4

/*
 * Makes the keys that must directly follow the strongest key of a table, and returns their number.
 * access is a set of bulk_access, oldest the lowest seen in the table, and now that of the proposal.
 */
extern unsigned bulk_access_keys(const struct cert_key *table, unsigned access, uint64_t oldest, uint64_t now,
								 struct cert_key *out);

/* B3: the mode in which key k of an entry is certified */
static inline uint8_t
bulk_mode(const struct cert_key *keys, unsigned n, unsigned k)
{
	return k + 1 < n && keys[k + 1].hash == (keys[k].hash ^ BULK_MARKER) && keys[k].mode == CERT_UPDATE ?
		CERT_KEY_SHARE : keys[k].mode;
}

#endif							/* CERTIFY_BULK_H */
