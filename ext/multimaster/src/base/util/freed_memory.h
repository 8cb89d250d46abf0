/*-------------------------------------------------------------------------
 *
 * freed_memory.h
 *		For processes that take and free the same memory again and again.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_FREED_MEMORY_H
#define MTM_FREED_MEMORY_H

#ifdef __GLIBC__
#include <malloc.h>
#endif

#define MTM_KEPT_FREE_BYTES		(4 * 1024 * 1024)

/*
 * Else the C library gives the buffers of each large entry, and the executor state of
 * each batch, back to the system, and every page of the next one is a fault.
 */
static inline void
mtm_keep_freed_memory(void)
{
#ifdef __GLIBC__
	(void) mallopt(M_MMAP_THRESHOLD, MTM_KEPT_FREE_BYTES / 2);
	(void) mallopt(M_TRIM_THRESHOLD, MTM_KEPT_FREE_BYTES);
#endif
}

#endif							/* MTM_FREED_MEMORY_H */
