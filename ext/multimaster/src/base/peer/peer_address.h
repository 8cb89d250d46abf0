/*-------------------------------------------------------------------------
 *
 * peer_address.h
 *		The addresses to which a peer's connection string leads.
 *
 * libpq looks names up while its caller waits, as long as the resolver takes:
 * seconds when the name server is the machine that has just died.  The
 * consensus worker must not be silent meanwhile, so a thread looks them up.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PEER_ADDRESS_H
#define MTM_PEER_ADDRESS_H

#include "postgres.h"

#include "host_list.h"

typedef struct MtmLookup MtmLookup;

/* NULL: no memory or thread for it */
extern MtmLookup *mtm_lookup_start(const char *conninfo);
/* True: *addresses is filled, and the lookup is no more */
extern bool mtm_lookup_finished(MtmLookup *lookup, MtmAddresses *addresses);
/* Nobody waits for it any more; it may go on for a while */
extern void mtm_lookup_abandon(MtmLookup *lookup);

#endif							/* MTM_PEER_ADDRESS_H */
