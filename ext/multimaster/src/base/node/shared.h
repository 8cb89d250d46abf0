/*-------------------------------------------------------------------------
 *
 * shared.h
 *		Shared memory: what this server is in its cluster, and what the consensus
 *		worker publishes.  Modules have theirs by shared_area.h.
 *
 * Locking levels: status_lock and service_lock are LWLocks, which no holder of a
 * spinlock acquires.  service_lock is held over the write of a file; nothing but the
 * file's own is acquired below it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SHARED_H
#define MTM_SHARED_H

#include "postgres.h"

#include <time.h>

#include "datatype/timestamp.h"
#include "port/atomics.h"
#include "replication/origin.h"
#include "storage/latch.h"
#include "storage/lwlock.h"

#include "base/util/util.h"
#include "core/order/order.h"
#include "cause.h"
#include "link_cause.h"

#define MTM_MAX_NODES		16
#define MTM_CONNINFO_MAX	1024
#define MTM_REASON_MAX		512
/* Largest payload of a configuration entry, see identity.h */
#define MTM_CONFIG_MAX		(1 + MTM_MAX_NODES * (2 + 2 + MTM_CONNINFO_MAX) + 4)

/* A pgprocno travels in the low bits of txid numbers and the like */
#define MTM_PROCNO_BITS		16
#define MTM_MAX_PROCS		(1 << MTM_PROCNO_BITS)
#define MTM_NO_PROC			(-1)

/* What the consensus worker publishes about a member */
typedef struct MtmMemberStatus
{
	uint8		id;				/* 0: slot not in use */
	uint8		kind;			/* enum raft_member_kind */
	bool		referee;		/* one, or a learner that will be one */
	bool		connected;		/* our link to it is up */
	bool		status_known;
	uint8		state;			/* enum order_node_state, as it says itself */
	uint8		service;		/* MtmService, as it says itself */
	char		conninfo[MTM_CONNINFO_MAX];
	uint64		applied;
	uint64		durable_applied;
	uint64		log_last;
	uint64		match;			/* leader only: durable there */
	uint64		lag_bytes;
	int64		lag_us;
	TimestampTz heard_at;
	int			server_version;
	uint32		product_version;	/* release of multimaster, 1.2.3: 10203; 0: not heard */
	char		problem[WIRE_MAX_PROBLEM];	/* what keeps it from applying, as it says itself */
	uint32		epoch;			/* of its present life */
	bool		writer;			/* as it says itself */
	struct wire_figures figures;
	uint64		links_ms;		/* when figures.links was reported, by mtm_lease_clock_ms() */
	uint32		broken_links;	/* see mtm_links_review() */
	uint64		target;			/* end of what there is to apply, as known here */
	double		entries_per_s;
	double		left_s;			/* until it has applied target; -1: not known */
	uint64		kept_bytes;		/* log that is kept for it here */
	bool		lost;			/* needs log that is gone: must be rebuilt */
} MtmMemberStatus;

/* After a start, the node serves only when its indexes are known to fit its collations (admin/setup_check/) */
typedef enum MtmCollationCheck
{
	MTM_COLLATIONS_CHECKED,
	MTM_COLLATIONS_UNCHECKED,
	MTM_COLLATIONS_REBUILDING
} MtmCollationCheck;

typedef struct MtmShared
{
	/* Set by node_create() and at start; protected by status_lock, written
	 * before my_id, which is read without lock. */
	uint64		cluster;
	char		cluster_uuid[40];
	char		database[NAMEDATALEN];
	Oid			database_oid;
	RepOriginId origin;
	volatile int my_id;			/* 0: not in a cluster, or not known yet */
	/* Replicated databases besides that one (databases.c); read without lock */
	volatile int n_databases;

	/* The cluster is an asynchronous one (journal/).  Written before my_id */
	volatile bool eventual;

	/* The data directory belongs to a node.  Set at start, by the worker, and
	 * when the node leaves; read without lock */
	volatile bool is_node;
	/* Until when sessions wait while it becomes one (gate.c, G3), by the clock of leases;
	 * and the database that does, written before */
	pg_atomic_uint64 opening_until_ms;
	volatile Oid opening_database;
	/* It joined the cluster since the server's start: its database is a copy of
	 * another node's.  Written before my_id */
	volatile bool joined;

	/* The applied index is known: turn.c and its like have begun */
	volatile bool turn_ready;

	/* Sessions have used the node in this period (consensus/commit_order/gather.c).  Changed with the turn's mutex;
	 * each statement reads it without, so it is on the page of what else each reads */
	volatile bool node_used;

	/* Latches: written once by each process at start, read without lock */
	volatile int worker_procno;
	volatile int applier_procno;
	volatile int delegate_procno;	/* the database applier that has the applier's turn now */
	volatile uint32 epoch;		/* of the running worker */

	/* Wants clients? (service.c)  Changed with service_lock held,
	 * together with its file; read without lock. */
	LWLock	   *service_lock;
	pg_atomic_uint32 service;	/* MtmService */
	/* A smart shutdown waits for the last client.  Written by the worker alone */
	volatile bool stopping;
	/* Advanced by the applier alone */
	volatile MtmCollationCheck collation_check;
	/* Its collations keep this node from writing some tables, so it drains (admin/setup_check/monitor.c) */
	volatile bool collations_restrict;
	/* Clients belong on the other major version.  Written by the worker alone (admin/major_upgrade/rules.c) */
	volatile bool upgrade_drains;
	/* Written by the HTTP worker alone (admin/diagnosis/disks.c) */
	volatile bool disk_full;
	volatile bool no_room_for_vote;
	volatile bool has_damaged_pages;	/* likewise (admin/diagnosis/resources.c) */
	/* The node drains because of disk_full.  Written by the worker alone (consensus/worker/writer_lease.c) */
	volatile bool disk_drains;

	/* A connection string for this node alone (own_addresses.c).  Written with
	 * service_lock held, together with its file */
	pg_atomic_uint32 addresses_changed;

	/* mtm.set_leader()'s wish, taken by the worker; 0: none */
	pg_atomic_uint32 transfer_to;

	/* Status: status_lock */
	LWLock	   *status_lock;
	volatile int node_state;	/* enum order_node_state; read without lock */
	volatile bool cut_off;		/* no links to a majority, though still online; read without lock */
	char		reason[MTM_REASON_MAX]; /* why DISABLED; "" otherwise */
	volatile MtmCause cause;	/* its code; read without lock */
	char		start_error[MTM_REASON_MAX];	/* has ended the worker's last start; "": none */
	volatile bool disabled;		/* mtm_node_disable() was called */
	uint64		term;
	volatile uint32 home_release;	/* of the SQL objects in the home; 0 until its applier has started */
	int			leader;			/* 0: unknown */
	int			role;			/* enum raft_role */
	uint64		config_index;
	uint64		commit_index;
	uint64		log_first;
	uint64		log_last;
	uint64		log_durable;
	uint64		log_bytes;
	uint64		durable_applied;
	uint64		cert_low;
	uint64		cert_memory;
	uint64		syncs;			/* of the log since start */
	MtmMemberStatus member[MTM_MAX_NODES + 1];
	MtmLinkCause link_cause[MTM_MAX_NODES + 1];	/* link_cause.h */
	uint32		retired;		/* mtm_config_retired() */
	/* asynchronous cluster: names of members; "" for one that has none */
	char		member_name[MTM_MAX_NODES + 1][NAMEDATALEN];
	/* of members, as the log has them; member[].conninfo is what this node uses */
	char		logged_conninfo[MTM_MAX_NODES + 1][MTM_CONNINFO_MAX];

	/* log_epoch(), for mtm_log_epoch(): written by the worker before it says that
	 * anything newer is decided */
	pg_atomic_uint64 log_epoch;

	/* Lease clock (consensus/worker/writer_lease.c): when the worker last published the
	 * above; until when this node is the cluster's one writer, 0: it is not.
	 * Written by the worker alone, read without lock. */
	pg_atomic_uint64 published_ms;
	pg_atomic_uint64 writer_until_ms;
} MtmShared;

extern MtmShared *mtm_shared;

extern void mtm_shared_request(void);	/* shmem_request_hook */
extern void mtm_shared_startup(void);	/* shmem_startup_hook */
/* A user's timeout in ms, cut down so that a deadline can be made of it */
extern int64 mtm_timeout_ms(const Interval *timeout);
extern void mtm_wake_worker(void);
extern void mtm_wake_applier(void);
extern void mtm_wake_procno(int procno);

/* Is that the applier, or the process to which it has delegated its turn? */
static inline bool
mtm_is_applier(int procno)
{
	return procno == mtm_shared->applier_procno || procno == mtm_shared->delegate_procno;
}

/* The clock of leases; it goes on while the machine sleeps */
static inline uint64
mtm_lease_clock_ms(void)
{
	struct timespec ts;

	clock_gettime(CLOCK_BOOTTIME, &ts);
	return (uint64) ts.tv_sec * 1000 + ts.tv_nsec / 1000000;
}

#endif							/* MTM_SHARED_H */
