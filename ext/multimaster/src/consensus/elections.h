/*-------------------------------------------------------------------------
 *
 * elections.h
 *		Logs elections and their reasons.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_ELECTIONS_H
#define MTM_ELECTIONS_H

struct raft;

/* Call this in each step of the loop */
extern void mtm_elections_log(const struct raft *r, uint64 now_ms);

#endif							/* MTM_ELECTIONS_H */
