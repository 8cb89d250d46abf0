/*-------------------------------------------------------------------------
 *
 * freed_memory.h
 *		Tunes malloc() for processes that repeatedly allocate and free the same amount of memory.
 *
 */
#ifndef MTM_FREED_MEMORY_H
#define MTM_FREED_MEMORY_H

#ifdef __GLIBC__
#include <malloc.h>
#endif

#define MTM_KEPT_FREE_BYTES		(4 * 1024 * 1024)

/*
 * Makes glibc keep freed memory for reuse.  By default it would return to the kernel the buffers of each
 * large Raft log entry, and the executor state of each batch of transactions that are applied together.
 * The next entry or batch would then take a page fault for every page.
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
