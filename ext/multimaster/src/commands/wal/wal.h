/*-------------------------------------------------------------------------
 *
 * wal.h
 *		What standbys and logical decoding need of the local WAL.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WAL_H
#define MTM_WAL_H

#include "capture/writeset/capture.h"

/* In _PG_init() */
extern void mtm_wal_flush_init(void);
extern void mtm_wal_message_init(void);

/* Must this session's COMMIT wait for synchronous standbys? */
extern bool mtm_wal_waits_for_standbys(void);
/* Must it flush its commit record before it returns? */
extern bool mtm_wal_commit_needs_flush(void);
/* Flushes everything that has been committed here */
extern void mtm_wal_flush_commits(void);

/* Applier: write a replicated message to the local WAL */
extern void mtm_wal_message_apply(const MtmChange *change);

#endif							/* MTM_WAL_H */
