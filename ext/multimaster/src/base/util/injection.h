/*-------------------------------------------------------------------------
 *
 * injection.h
 *		Named places at which a test can hold a process, or make it fail.
 *
 * There is one at each handover of work between processes.  tests/t/long/injection_points.t
 * visits them all, and fails if it has no workload for one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_INJECTION_H
#define MTM_INJECTION_H

/* In shared memory, if the library was preloaded */
extern volatile bool *mtm_injection_armed;

#define MTM_POINT(name) \
	do { \
		if (unlikely(*mtm_injection_armed)) \
			mtm_injection_reach(name); \
	} while (0)

/* In _PG_init() */
extern void mtm_injection_init(void);
extern void mtm_injection_reach(const char *name);

#endif							/* MTM_INJECTION_H */
