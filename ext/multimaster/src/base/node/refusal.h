/*-------------------------------------------------------------------------
 *
 * refusal.h
 *		May this node serve, and what it says if not.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REFUSAL_H
#define MTM_REFUSAL_H

#include "miscadmin.h"
#include "storage/proc.h"

#include "databases.h"
#include "process.h"
#include "shared.h"

typedef enum MtmRefused
{
	MTM_REFUSED_SESSION,
	MTM_REFUSED_STATEMENT,
	MTM_REFUSED_COMMIT
} MtmRefused;

/*
 * A node that has not read its place in the cluster yet, or a server that is just being made
 * one and has no node file.  For the gate; what users are told goes by mtm_unstarted().
 */
static inline bool
mtm_place_unknown(void)
{
	return mtm_shared->is_node && mtm_shared->my_id == 0;
}

static inline bool
mtm_serves(void)
{
	return mtm_shared->node_state == ORDER_NODE_ONLINE && !mtm_shared->disabled;
}

/* Is this session in a replicated database, on a node that does not serve? */
static inline bool
mtm_session_is_closed(void)
{
	const MtmShared *s = mtm_shared;

	if (s == NULL || !s->is_node || mtm_am_applier || MyProc == NULL)
		return false;
	if (s->my_id == 0)
		return true;
	return !mtm_serves() && mtm_db_is_replicated();
}

/* This session reads what the node has, however old */
extern bool mtm_allow_stale_reads;

/* May this session see errors that can contain the values of any row? */
extern bool mtm_client_is_superuser(void);
/* The reason why this node is disabled, as far as the current user may see it */
extern const char *mtm_visible_reason(const char *reason);
/* 57P03, and why */
extern void mtm_refuse(int elevel, MtmRefused what);
/* Raises an error in any other database of a node */
extern void mtm_require_home(void);
extern void mtm_refuse_outside_home(const char *home);
/* Error out unless this node may take writes now */
extern void mtm_require_writable(void);
/* Error out if this node cannot be brought up to date, however long one waits */
extern void mtm_require_readable(void);

#endif							/* MTM_REFUSAL_H */
