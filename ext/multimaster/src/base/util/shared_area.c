/*-------------------------------------------------------------------------
 *
 * shared_area.c
 *		Pieces of shared memory that one module has for itself.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/twophase.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/shmem.h"

#include "shared_area.h"

#define MAX_AREAS	128

static struct
{
	const char *name;
	Size		size;
	Size		per_process;
	void		(*init) (void *memory); /* NULL: these are locks */
	int			n_locks;
}			areas[MAX_AREAS];
static int	n_areas = 0;

static int
add(const char *name)
{
	if (n_areas >= MAX_AREAS)
		elog(FATAL, "more than %d shared areas", MAX_AREAS);
	areas[n_areas].name = name;
	return n_areas++;
}

void
mtm_shared_area_add(const char *name, Size size, Size per_process, void (*init) (void *memory))
{
	int			i = add(name);

	areas[i].size = size;
	areas[i].per_process = per_process;
	areas[i].init = init;
}

void
mtm_shared_locks_add(const char *name, int n)
{
	areas[add(name)].n_locks = n;
}

int
mtm_process_count(void)
{
	return MaxBackends + NUM_AUXILIARY_PROCS + max_prepared_xacts;
}

static Size
size_of(int area)
{
	return add_size(areas[area].size, mul_size(areas[area].per_process, mtm_process_count()));
}

void
mtm_shared_areas_request(void)
{
	for (int i = 0; i < n_areas; i++)
	{
		if (areas[i].n_locks > 0)
			RequestNamedLWLockTranche(areas[i].name, areas[i].n_locks);
		else
			RequestAddinShmemSpace(MAXALIGN(size_of(i)));
	}
}

void
mtm_shared_areas_startup(void)
{
	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	for (int i = 0; i < n_areas; i++)
	{
		bool		found;
		void	   *memory;

		if (areas[i].n_locks > 0)
			continue;
		memory = ShmemInitStruct(areas[i].name, size_of(i), &found);
		if (found)
			continue;

		/*
		 * Every start, even after a crash, gets a new segment that the kernel has zeroed.
		 * Clearing it again would allocate some 50 MB that most nodes never touch.
		 */
		Assert(*(char *) memory == 0 && memcmp(memory, (char *) memory + 1, size_of(i) - 1) == 0);
		areas[i].init(memory);
	}
	LWLockRelease(AddinShmemInitLock);
}
