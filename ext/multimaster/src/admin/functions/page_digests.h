/*-------------------------------------------------------------------------
 *
 * page_digests.h
 *		Computes a digest of each page of a file, to find the pages that differ between two machines.
 *
 * The server exposes this as mtm.page_digests(), and "mtm node rebuild" compiles the same source for the
 * local side.  It must therefore not depend on PostgreSQL's headers.
 *
 * The digest is the page's AES-GMAC.  With a random key, two different pages have the same digest with a
 * probability below 2^-118, even if an attacker chose their contents.  It is ten times as fast as
 * SHA-256, which would be slower than the disk.
 *
 */
#ifndef MTM_PAGE_DIGESTS_H
#define MTM_PAGE_DIGESTS_H

#include <stdint.h>

/* These sizes are part of the SQL function's interface, and do not depend on BLCKSZ. */
#define MTM_DIGEST_PAGE		8192
#define MTM_DIGEST_BYTES	16
#define MTM_DIGEST_KEY_BYTES 16

/* Number of bytes to digest between two checks for interrupts */
#define MTM_DIGEST_STEP		((int64_t) 1024 * MTM_DIGEST_PAGE)

/* Returns the number of pages in a file of this size, including a partial last page */
static inline int64_t
mtm_digest_pages(int64_t bytes)
{
	return (bytes + MTM_DIGEST_PAGE - 1) / MTM_DIGEST_PAGE;
}

/*
 * Digests the file from "offset", which must be at a page boundary, up to "end".  "digests" is the array
 * for the whole file, indexed by page number.  Returns the offset reached, which is less than "end" if
 * the file is shorter, or -1 with errno set.
 */
extern int64_t mtm_digest_file(int fd, int64_t offset, int64_t end, const unsigned char *key, unsigned char *digests);

#endif							/* MTM_PAGE_DIGESTS_H */
