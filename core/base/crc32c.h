/*-------------------------------------------------------------------------
 *
 * crc32c.h
 *		CRC-32C (Castagnoli), as in RFC 3720 appendix B.4.
 *
 * crc32c(crc32c(0, a), b) equals crc32c(0, a followed by b).
 *
 *-------------------------------------------------------------------------
 */
#ifndef CRC32C_H
#define CRC32C_H

#include <stddef.h>
#include <stdint.h>

extern uint32_t crc32c(uint32_t crc, const void *data, size_t len);

#endif							/* CRC32C_H */
