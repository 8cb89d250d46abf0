/*-------------------------------------------------------------------------
 *
 * injection.c
 *		Injection points, for tests only.
 *
 * One point of a server is armed at a time, and only the first process that reaches it is affected.  No SQL
 * script declares the function that arms it, so only a superuser can make it available:
 *
 *		CREATE FUNCTION inject(point name, action name) RETURNS int
 *			AS 'multimaster', 'mtm_inject' LANGUAGE C STRICT;
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "storage/spin.h"

#include "injection.h"
#include "shared_area.h"
#include "waits.h"

#define POLL_MS		20

typedef struct Injection
{
	slock_t		mutex;			/* protects all fields; a leaf */
	volatile bool armed;
	NameData	point;
	int			elevel;			/* 0 to wait */
	volatile int pid;			/* of the process that has reached it */
} Injection;

PG_FUNCTION_INFO_V1(mtm_inject);

static bool never_armed = false;
static Injection *injection = NULL;

volatile bool *mtm_injection_armed = &never_armed;

static void
init_memory(void *memory)
{
	injection = memory;
	SpinLockInit(&injection->mutex);
	mtm_injection_armed = &injection->armed;
}

void
mtm_injection_init(void)
{
	mtm_shared_area_add("multimaster injection point", sizeof(Injection), 0, init_memory);
}

void
mtm_injection_reach(const char *name)
{
	bool		reached;
	int			elevel;

	SpinLockAcquire(&injection->mutex);
	reached = injection->armed && strcmp(NameStr(injection->point), name) == 0;
	elevel = injection->elevel;
	if (reached)
	{
		injection->armed = false;
		injection->pid = MyProcPid;
	}
	SpinLockRelease(&injection->mutex);
	if (!reached)
		return;
	if (elevel != 0)
		elog(elevel, "failure at injection point \"%s\"", name);
	/* like a process that is not scheduled, this one misses no wakeup and sees no cancel */
	while (injection->pid == MyProcPid && !ProcDiePending)
		mtm_wait(POLL_MS, MTM_WAIT_INJECTION,.no_latch = true,.hold_cancel = true);
}

/*
 * The actions "wait", "error" and "fatal" arm a point.  "off" disarms it and releases a waiting process, and "show"
 * changes nothing.  Returns the process that had reached the armed point, or 0.
 */
Datum
mtm_inject(PG_FUNCTION_ARGS)
{
	const char *action = NameStr(*PG_GETARG_NAME(1));
	const int	elevel = strcmp(action, "error") == 0 ? ERROR : strcmp(action, "fatal") == 0 ? FATAL : 0;
	const bool	arms = elevel != 0 || strcmp(action, "wait") == 0;
	int			pid;

	if (injection == NULL || !superuser())
		elog(ERROR, "injection points need a superuser, and multimaster in shared_preload_libraries");
	if (strcmp(action, "show") == 0)
		PG_RETURN_INT32(injection->pid);
	if (!arms && strcmp(action, "off") != 0)
		elog(ERROR, "unrecognized action \"%s\"", action);

	SpinLockAcquire(&injection->mutex);
	pid = injection->pid;
	injection->pid = 0;
	injection->point = *PG_GETARG_NAME(0);
	injection->elevel = elevel;
	injection->armed = arms;
	SpinLockRelease(&injection->mutex);
	PG_RETURN_INT32(pid);
}
