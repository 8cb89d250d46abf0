/*-------------------------------------------------------------------------
 *
 * process.h
 *		What this process does for the cluster, and where the applier is.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PROCESS_H
#define MTM_PROCESS_H

#include "postgres.h"

#include <signal.h>

#include "core/wire/wire.h"

/* Are this database's changes replicated by this process?  False in the
 * applier, in databases outside the cluster, before init_cluster(). */
extern bool mtm_capture_active(void);
/* This process does what mtm.builds asks for (commands/maintenance/worker.c) */
extern bool mtm_am_builder;
/* Set once by a process that applies what other nodes did: the applier, or a
 * worker that applies transactions before their turn */
extern bool mtm_am_applier;
extern bool mtm_am_early_applier;
/* ... in an asynchronous cluster.  For its own statements it is no applier for a moment */
extern bool mtm_am_merging;

/* A module may have something to do when this transaction commits (hooks.c).  So it is with a
 * process's first one, which clears what the last owner of its PGPROC has left */
extern volatile sig_atomic_t mtm_involved;

/* What such a process is at, for messages and for rules that depend on it */
typedef struct MtmApplyPosition
{
	uint64		index;			/* 0: not inside an entry */
	struct wire_txid txid;
	int			change;			/* MtmChangeKind; 0: not inside a change */
	const char *nspname;		/* NULL: not about one table */
	const char *relname;
	Oid			relid;			/* InvalidOid: not (yet) known */
	bool		retry;			/* the entry has failed before */
	bool		lasting;		/* ... for a reason that does not pass by itself */
} MtmApplyPosition;

extern MtmApplyPosition mtm_apply_position;

/* Does it run a statement that calls a function of ours, which is this one?  Not
 * again: what that calls in its turn may be a user's. */
extern bool mtm_applier_take_step(void);
extern bool mtm_applier_step;	/* set before such a statement */

#endif							/* MTM_PROCESS_H */
