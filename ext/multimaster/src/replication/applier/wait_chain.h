/*-------------------------------------------------------------------------
 *
 * wait_chain.h
 *		Follows the waits of a process to their end.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WAIT_CHAIN_H
#define MTM_WAIT_CHAIN_H

#include "base/node/node.h"

#define MTM_MAX_CHAIN	16

/* In order of severity */
typedef enum MtmChainEnd
{
	MTM_CHAIN_WORKING,			/* a process that runs, or waits for something that we cannot follow */
	MTM_CHAIN_FROZEN,			/* a process that has not handled a signal for a while */
	MTM_CHAIN_MISSING,			/* a process that does not exist */
	MTM_CHAIN_CYCLE,			/* a process that is in the chain already */
	MTM_CHAIN_PREPARED			/* a prepared transaction */
} MtmChainEnd;

/* Each member waits for the next */
typedef struct MtmWaitChain
{
	MtmChainEnd end;
	int			length;
	int			procno[MTM_MAX_CHAIN];	/* MTM_NO_PROC for a missing process */
	bool		holds_lock[MTM_MAX_CHAIN];	/* the previous member waits for a heavyweight lock */
} MtmWaitChain;

/* None of these blocks.  A frozen process is recognized only by several calls that are less than a second apart. */
extern bool mtm_process_is_frozen(int procno, uint64 now_ms);
/* Returns the chain with the most severe end that begins at this process */
extern MtmWaitChain mtm_wait_chain(int procno, uint64 now_ms);
/* Fills in the stall's chain and remedy */
extern void mtm_wait_chain_describe(const MtmWaitChain *chain, MtmStall *stall);

#endif							/* MTM_WAIT_CHAIN_H */
