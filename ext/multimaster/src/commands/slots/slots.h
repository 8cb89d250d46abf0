/*-------------------------------------------------------------------------
 *
 * slots.h
 *		Failover slots: logical replication slots that exist on every node.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SLOTS_H
#define MTM_SLOTS_H

#include "nodes/parsenodes.h"

#include "base/node/node.h"

/* The slot from which a node makes its copies */
#define MTM_RESERVE_SLOT	"multimaster_reserve"

typedef struct MtmSlot
{
	/* Its row in mtm.slot_positions */
	NameData	name;
	int64		id;				/* random and positive, because names are reused */
	uint64		cluster;		/* to whose log the indexes refer */
	MtmDatabaseId database;
	NameData	plugin;
	uint64		first;			/* the last entry before its creation; 0 if it was a local slot before */
	uint64		confirmed;
	int			owner;			/* the node that was last used to read it; 0 while it is being dropped */
	bool		active;			/* a consumer streams from the owner */

	/* Its rows in mtm.slot_copies, by node ID */
	uint64		begins[MTM_MAX_NODES + 1];
	uint32		epoch[MTM_MAX_NODES + 1];	/* 0 if there is no row */

	NameData	database_name;
	bool		is_shadowed;	/* a local slot has this name here */

	/* Only set by mtm_slots_list() */
	uint32		nodes;			/* bit N: node N can continue at the confirmed position, whenever it is online */
	int64		lag_bytes;		/* both in this node's WAL; -1 if it has no copy */
	int64		retained_bytes;
} MtmSlot;

extern bool mtm_failover_slots;

/* Is that setting off only because the cluster became standard after this server started? */
extern bool mtm_failover_slots_pending(void);

/* In _PG_init(), after mtm_wal_flush_init() */
extern void mtm_slots_init(void);
/* In the postmaster, before PostgreSQL loads its slots */
extern void mtm_slots_startup(void);
/* The name of a slot with which this server does not start unless multimaster.failover_slots is on, or NULL */
extern const char *mtm_slot_needing_failover(void);
/* Steps of hooks.c */
extern void mtm_slots_plan(Query *query);
extern void mtm_slots_authentication(void);

/* The failover slots of all databases, as a list of MtmSlot.  Needs neither a database nor a transaction. */
extern List *mtm_slots_list(void);

/* The applier begins an entry.  All rows of earlier entries must be in the WAL. */
extern void mtm_slots_mark_entry(uint64 index, TimestampTz commit_time, bool is_first);
/* Just before the commit that makes the entries up to index visible */
extern void mtm_slots_mark_commit(uint64 index, TimestampTz commit_time);

/* Users' logical decoding messages cannot have this prefix */
#define MTM_HINT_PREFIX		"multimaster hint"

/* Around rows in the write set that the statement itself has not written to the WAL as row changes */
extern void mtm_slots_hide_rows(bool hide);
/* Before a TRUNCATE in the write set, which lists no partitioned tables and is applied with CASCADE */
extern void mtm_slots_describe_truncate(const List *partitioned, bool cascade);
/* When the write set is complete */
extern void mtm_slots_describe_size(void);
/* In an applier.  Returns false if the hint is to be written to the WAL as a message. */
extern bool mtm_slots_apply_hint(const char *hint, int len);

/* For every query that is planned, with or without failover slots */
extern void mtm_tool_refuse_createsubscriber(const char *query);

/* Commits a non-transactional message for the consumers on all nodes.  Returns its entry, or 0 if nobody needs it. */
extern uint64 mtm_slots_send_message(const text *prefix, const bytea *content);
/* What the session is shown instead of lsn, which belongs to that entry or, with 0, is the end of the WAL */
extern XLogRecPtr mtm_slots_shown_position(XLogRecPtr lsn, uint64 index);

#endif							/* MTM_SLOTS_H */
