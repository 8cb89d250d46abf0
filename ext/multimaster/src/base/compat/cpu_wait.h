/*-------------------------------------------------------------------------
 *
 * cpu_wait.h
 *		How long this process has been ready to run without getting a processor.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CPU_WAIT_H
#define MTM_CPU_WAIT_H

/* Returns the wait since *total_ns was last set here, or 0 if the kernel does not report it */
extern uint64 mtm_cpu_wait_ns(uint64 *total_ns);

#endif							/* MTM_CPU_WAIT_H */
