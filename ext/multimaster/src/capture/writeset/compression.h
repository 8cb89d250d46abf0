/*-------------------------------------------------------------------------
 *
 * compression.h
 *		The changes in a log entry may be compressed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPRESSION_H
#define MTM_COMPRESSION_H

#include "core/wire/wire.h"

/* The first release that reads such entries */
#define MTM_COMPRESSION_SINCE	10500
/* Less takes a page or two of the disk either way */
#define MTM_COMPRESS_FROM_BYTES	(8 * 1024)

/* In _PG_init(): a setting */
extern void mtm_compression_init(void);
/* The entry has bytes of the write set.  Where that is allowed and pays, it gets them
 * compressed instead, in room, which is as large as they are. */
extern void mtm_compress_changes(struct wire_entry *entry, char *room);
/* The wire_entry_plain_len() bytes of an entry's changes, until the next call; NULL: malformed */
extern const void *mtm_plain_changes(const struct wire_entry *entry);

#endif							/* MTM_COMPRESSION_H */
