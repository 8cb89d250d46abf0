/*-------------------------------------------------------------------------
 *
 * subscription.h
 *		The interface of the WAL receiver library, and the options of a subscription.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_SUBSCRIPTION_H
#define MTM_COMPAT_SUBSCRIPTION_H

#include "replication/logicallauncher.h"
#include "replication/logicalworker.h"
#include "replication/origin.h"
#include "replication/walreceiver.h"
#include "replication/worker_internal.h"

/* The parameters of walrcv_connect() and walrcv_create_slot() that differ */
#if PG_VERSION_NUM >= 170000
#define MTM_CONNECT_PARAMETERS			bool replication, bool logical, bool must_use_password
#define MTM_CONNECT_LOGICAL(password)	true, true, (password)
#define MTM_SLOT_PARAMETERS				bool temporary, bool two_phase, bool failover, CRSSnapshotAction snapshot
#define MTM_SLOT_ARGUMENTS				temporary, two_phase, failover, snapshot
#else
#if PG_VERSION_NUM >= 160000
#define MTM_CONNECT_PARAMETERS			bool logical, bool must_use_password
#define MTM_CONNECT_LOGICAL(password)	true, (password)
#else
#define MTM_CONNECT_PARAMETERS			bool logical
#define MTM_CONNECT_LOGICAL(password)	true
#endif
#define MTM_SLOT_PARAMETERS				bool temporary, bool two_phase, CRSSnapshotAction snapshot
#define MTM_SLOT_ARGUMENTS				temporary, two_phase, snapshot
#endif

#if PG_VERSION_NUM >= 160000
#include "utils/usercontext.h"

#define mtm_owns_subscription(id)			object_ownercheck(SubscriptionRelationId, (id), GetUserId())
#define MTM_MUST_USE_PASSWORD				must_use_password
#define mtm_stream_only_commits(options)	((options)->proto.logical.streaming_str = NULL)
#define mtm_subscription_wake_at_commit(id)	LogicalRepWorkersWakeupAtCommit(id)
/* The caller restores the user and the GUC nest level */
#define mtm_subscription_act_for(owner) \
	(MySubscription->runasowner ? (void) 0 : SwitchToUntrustedUser((owner), &(UserContext) {0}))
#else
#define mtm_owns_subscription(id)			pg_subscription_ownercheck((id), GetUserId())
#define MTM_MUST_USE_PASSWORD				false
#define mtm_stream_only_commits(options)	((options)->proto.logical.streaming = false)
#define mtm_subscription_wake_at_commit(id)	((void) (id))
#define mtm_subscription_act_for(owner)		((void) (owner))
#endif

#endif							/* MTM_COMPAT_SUBSCRIPTION_H */
