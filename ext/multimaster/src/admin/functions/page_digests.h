/*-------------------------------------------------------------------------
 *
 * page_digests.h
 *		A digest of each page of a file, to find those that differ from another machine's.
 *
 * The server has it as mtm.page_digests(); "mtm node rebuild" compiles the same source for its
 * side.  No PostgreSQL header is needed.
 *
 * A digest is the page's AES-GMAC.  With a key that was drawn at random, two pages that
 * differ have the same one with a chance below 2^-118, whoever has chosen their contents.  It
 * is ten times as quick as SHA-256, which is slower than a disk.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PAGE_DIGESTS_H
#define MTM_PAGE_DIGESTS_H

#include <stdint.h>

/* Part of the SQL function's contract, whatever BLCKSZ is */
#define MTM_DIGEST_PAGE		8192
#define MTM_DIGEST_BYTES	16
#define MTM_DIGEST_KEY_BYTES 16

/* What a caller that serves interrupts asks for at a time */
#define MTM_DIGEST_STEP		((int64_t) 1024 * MTM_DIGEST_PAGE)

/* The last one may be short */
static inline int64_t
mtm_digest_pages(int64_t bytes)
{
	return (bytes + MTM_DIGEST_PAGE - 1) / MTM_DIGEST_PAGE;
}

/*
 * Digests the file from offset, where a page begins, up to end.  digests is the array of the
 * whole file.  Returns how far it came: less than end where the file ends; -1: see errno.
 */
extern int64_t mtm_digest_file(int fd, int64_t offset, int64_t end, const unsigned char *key, unsigned char *digests);

#endif							/* MTM_PAGE_DIGESTS_H */
