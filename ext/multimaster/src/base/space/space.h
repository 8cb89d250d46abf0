/*-------------------------------------------------------------------------
 *
 * space.h
 *		Whether this node drains because one of its disks is full.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SPACE_H
#define MTM_SPACE_H

/* In shared memory, without a lock */
typedef struct MtmSpace
{
	volatile bool full;			/* set by admin/diagnosis/disks.c */
	volatile bool cannot_vote;	/* likewise; there may be no room for a new vote file */
	volatile bool drains;		/* set by consensus/worker/writer_lease.c */
} MtmSpace;

extern MtmSpace *mtm_space;
extern void mtm_space_init(void);

#endif							/* MTM_SPACE_H */
