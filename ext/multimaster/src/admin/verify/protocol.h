/*-------------------------------------------------------------------------
 *
 * protocol.h
 *		What the coordinator and the nodes' sessions must agree on.
 *
 * Nodes of different releases compare hashes with each other.  A release that
 * changes these constants or the hashes of values.c needs new SQL functions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_PROTOCOL_H
#define MTM_VERIFY_PROTOCOL_H

/* A digest is the sum of each bucket, in hexadecimal */
#define MTM_BUCKETS			1024
#define MTM_BUCKET_DIGITS	16

/* Flags of a row returned by mtm.verify_list() */
#define MTM_ROW_PRESENT		0x01	/* visible in the mark's last snapshot */
#define MTM_ROW_CHANGED		0x02	/* not visible in all of its snapshots */
#define MTM_ROW_MISPLACED	0x04	/* an extra entry: the row is in the wrong partition */

/* An asynchronous mark has up to this many snapshots */
#define MTM_MARK_SNAPSHOTS	3

/* A scan's NOTICE, followed by the fraction that is done */
#define MTM_PROGRESS_PREFIX "scanned "
#define MTM_PROGRESS_MS		500

/* multimaster.verify_timeout, in ms; the coordinator passes its value on */
extern int	mtm_verify_timeout;

#endif							/* MTM_VERIFY_PROTOCOL_H */
