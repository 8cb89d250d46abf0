/*-------------------------------------------------------------------------
 *
 * service.h
 *		Whether this node wants clients: what the person who runs it said,
 *		not whether it could serve (that is the node's state).
 *
 *	 active		takes clients
 *	 draining	keeps the clients that it has, wants no new ones
 *	 out		wants none; for work on the server
 *
 * A node whose server is being shut down is no more than draining: the server
 * lets nobody in.
 *
 * The state lives in shared memory and in pg_multimaster/service, so that it
 * outlasts a restart.  Peers learn it with the node's status.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SERVICE_H
#define MTM_SERVICE_H

/* On the wire and in shared memory; a node that says nothing is active */
typedef enum MtmService
{
	MTM_SERVICE_ACTIVE = 0,
	MTM_SERVICE_DRAINING = 1,
	MTM_SERVICE_OUT = 2
} MtmService;

/* Of this node; reads shared memory without a lock.  Active outside of a cluster. */
extern MtmService mtm_service(void);
/* "active", "draining", "out"; "unknown" for what a newer member may say */
extern const char *mtm_service_name(int service);
/*
 * The member that should get the writes of those who want one writer: who has
 * the lease (consensus/worker/writer_lease.h) and is in active service.  0: none that
 * this node knows.
 */
extern int	mtm_preferred_writer(void);

/* Consensus worker: fetch the state from its file, before my_id is set */
extern void mtm_service_load(int node_id);
/* Consensus worker: see whether the server is being shut down */
extern void mtm_service_tick(uint64 now_ms);

/* Any process: does this node hold the lease of the cluster's one writer? */
extern bool mtm_writer_is_me(void);

/* The file, and the line in it that makes admin/functions/drained.c refuse clients until the next mtm.set_service() */
#define MTM_SERVICE_FILE	MTM_DIRECTORY "/service"
#define MTM_REFUSES_LINE	"clients = refused\n"

#endif							/* MTM_SERVICE_H */
