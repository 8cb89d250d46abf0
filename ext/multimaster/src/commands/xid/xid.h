/*-------------------------------------------------------------------------
 *
 * xid.h
 *		Transaction IDs that never go back when the writer changes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_XID_H
#define MTM_XID_H

#include "access/transam.h"

#include "base/node/node.h"

/* Where the IDs of this server appear in the 64-bit functions */
typedef struct MtmXidEpochs
{
	uint64		holder;			/* the server start that has made the last claim; 0: none yet */
	uint32		top;			/* the highest epoch that it may report */
	uint32		offset;			/* epochs that are added to the IDs after the boundary */
	uint32		previous;		/* ... and to the others */
	uint64		boundary;		/* the claim's own ID on this server, or 0 if that was long ago */
} MtmXidEpochs;

/* All zeroes if no claim was ever made.  With "claim", a writer first waits until it holds the current epoch. */
extern MtmXidEpochs mtm_xid_epochs(bool claim);
extern FullTransactionId mtm_xid_reported(const MtmXidEpochs *epochs, FullTransactionId xid);
/* The current transaction's ID as it is reported from now on.  Assigns one if necessary, after the claim. */
extern FullTransactionId mtm_xid_report_mine(void);

/* Does this transaction's log entry need the key CERT_XID_EPOCH, in mode KEY SHARE? */
extern bool mtm_xid_is_reported(void);
/* Before each proposal of such a transaction, after its seen was read.  Raises a serialization failure if its ID is outdated. */
extern void mtm_xid_check(void);

/* Keeps ALTER ROLE from setting the record back, on the origin and in the applier alike */
extern void mtm_xid_utility(MtmUtility *call);
/* The extension has just been updated from a release before 1.9, in the home */
extern void mtm_xid_note_update(void);
/* For the consensus worker: wakes the following when this node becomes the writer */
extern void mtm_xid_tick(void);
/* For the home's sequence worker: makes the claim if one is due */
extern void mtm_xid_serve(void);

extern void mtm_xid_init(void);
extern void mtm_xid_functions_init(void);

#endif							/* MTM_XID_H */
