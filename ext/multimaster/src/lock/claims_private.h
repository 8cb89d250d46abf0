/*-------------------------------------------------------------------------
 *
 * claims_private.h
 *		The shared memory of claims.c, for the other files of this folder.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CLAIMS_PRIVATE_H
#define MTM_CLAIMS_PRIVATE_H

#include "lock.h"

typedef struct MtmClaims
{
	LWLock	   *lock;			/* serializes the calls of the client */
	struct lock_client *client; /* its owners are pgprocnos */

	/* By pgprocno: the claim for which PostgreSQL's lock is still missing.  Only for display. */
	volatile lock_handle *pending;
} MtmClaims;

extern MtmClaims mtm_claims;

#endif							/* MTM_CLAIMS_PRIVATE_H */
