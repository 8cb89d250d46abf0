/*-------------------------------------------------------------------------
 *
 * marks.h
 *		Certifies the reads of SERIALIZABLE transactions.  README.md has the rules.
 *
 * Every member keeps the marks of the newest entries in its log, so that a new leader can
 * certify at once.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MARKS_H
#define MARKS_H

#include "../wire/wire.h"

/* S5: no reservation lasts longer */
#define MARKS_MAX_RESERVE_MS	10000

/* In place of the table in a rejection: too much was written since the snapshot to check it all */
#define MARKS_TOO_MANY			1

struct marks;

/* next_index: the first entry that will be added.  NULL: out of memory. */
extern struct marks *marks_create(size_t memory_limit, uint64_t next_index);
extern void marks_free(struct marks *m);
/* For each TXN and EPOCH entry of the log, in order */
extern void marks_add(struct marks *m, uint64_t index, const struct wire_entry *e, const struct cert_key *keys);
/* The marks of entries up to this one are not known */
extern void marks_forget(struct marks *m, uint64_t index);
/* from: the first index that is no longer in the log */
extern void marks_truncate(struct marks *m, uint64_t from);
/* Returns 0 if the proposal may be appended, else an enum wire_reject_reason, with details in *reject */
extern uint8_t marks_check(struct marks *m, const struct wire_entry *e, uint64_t now_ms, struct wire_reject *reject);

#endif							/* MARKS_H */
