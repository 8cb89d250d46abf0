/*-------------------------------------------------------------------------
 *
 * crc32c.c
 *		CRC-32C by PostgreSQL's implementation, which uses the CPU's instructions.
 *
 * This is the only file of the core that includes PostgreSQL's headers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres_fe.h"

#include "port/pg_crc32c.h"

#include "crc32c.h"

uint32_t
crc32c(uint32_t crc, const void *data, size_t len)
{
	/* FIN_CRC32C() is its own inverse, and turns 0 into the initial state */
	FIN_CRC32C(crc);
	COMP_CRC32C(crc, data, len);
	FIN_CRC32C(crc);
	return crc;
}
