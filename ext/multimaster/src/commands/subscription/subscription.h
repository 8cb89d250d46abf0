/*-------------------------------------------------------------------------
 *
 * subscription.h
 *		Subscriptions of a synchronous cluster to outside publishers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SUBSCRIPTION_H
#define MTM_SUBSCRIPTION_H

#include "access/xact.h"

#include "capture/writeset/capture.h"

/* The text of a statement record that carries a row of pg_subscription or pg_subscription_rel in its settings */
#define MTM_SUBSCRIPTION_QUERY	"-- state of a subscription"

extern void mtm_subscription_replay(const MtmChange *change);

/* Are they in the current database?  That takes a synchronous cluster with version 1.7 of the extension. */
extern bool mtm_subscriptions_are_replicated(void);
/* Does mtm_subscription_utility() replicate this statement? */
extern bool mtm_is_subscription_statement(const Node *stmt);

/* Does the current transaction apply changes of a publisher?  This also works in an applier. */
extern bool mtm_subscription_is_applying(void);

/* The name of the cluster's replication origin that this session has set up, or NULL */
extern char *mtm_session_origin;

/* Is this a worker that must lock the tables that it uses on all nodes (S9)? */
extern bool mtm_subscription_locks_tables;

/* The current database is no longer replicated: disables its subscriptions, whose slots belong to the cluster */
extern void mtm_subscriptions_leave(void);

/* What this node's worker has last found out about a subscription */
typedef struct MtmSubscriptionReport
{
	Oid			subscription;
	NameData	name;
	NameData	database;
	int			node;			/* that ran it last, or 0 */
	TimestampTz checked_at;
	bool		slot_found;		/* false if the publisher is unreachable, or has lost the slot */
	bool		streaming;		/* some node is using the slot */
	int64		lag_bytes;
	int64		retained_bytes; /* WAL that the publisher keeps for the slot */

	/* This node's workers; the times are those of mtm_steady_time() */
	TimestampTz exited_at;		/* of the apply worker; 0 while it runs */
	TimestampTz failed_at;
	int			failures;		/* in quick succession */
	bool		has_lost[2];	/* a conflict has ended the last apply worker; the last copy */
	bool		has_stopped;	/* the apply worker was not restarted */
	bool		keeps_failing;
} MtmSubscriptionReport;

/* Returns the reports of all databases.  Needs no transaction. */
extern List *mtm_subscription_reports(void);

extern void mtm_subscription_init(void);

/* mtm_ddl_fence_tables(), whose folder comes later */
extern void (*mtm_subscription_ddl_wait_hook) (List *relids);

/* Steps of hooks.c */
extern void mtm_subscription_utility(MtmUtility *call);
extern void mtm_subscription_transaction(XactEvent event);

#endif							/* MTM_SUBSCRIPTION_H */
