/*-------------------------------------------------------------------------
 *
 * cpu_wait.h
 *		What the kernel reports about busy and idle CPUs.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CPU_WAIT_H
#define MTM_CPU_WAIT_H

/* Both return the increase since they last set *total, or 0 if the kernel does not report it */

/* How long this process has been ready to run without getting a CPU */
extern uint64 mtm_cpu_wait_ns(uint64 *total);
/* The idle time of all CPUs of the machine together, in steps of 10 ms */
extern uint64 mtm_cpu_idle_ms(uint64 *total);

/* The number of CPUs on which this process may run */
extern int	mtm_cpus_allowed(void);

#endif							/* MTM_CPU_WAIT_H */
