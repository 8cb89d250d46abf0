/*-------------------------------------------------------------------------
 *
 * prepared.c
 *		The applier's PREPARE TRANSACTION, COMMIT PREPARED, ROLLBACK PREPARED.
 *
 * What is prepared holds the locks here that it holds at its origin: those of its
 * writes and row locks come with the changes, those on relations are taken here.
 * See ../commit/README.md.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/twophase.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "utils/acl.h"

#include "replication/commit/commit.h"
#include "locks/manager/lock.h"
#include "apply_private.h"

static void
lock_relation(const MtmLockedRelation *locked)
{
	Oid			relid = RangeVarGetRelid(makeRangeVar(unconstify(char *, locked->nspname),
													  unconstify(char *, locked->relname), -1),
										 NoLock, true);

	/* of this node only, there */
	if (!OidIsValid(relid))
		return;
	for (LOCKMODE mode = AccessShareLock; mode <= AccessExclusiveLock; mode++)
	{
		if (locked->modes & LOCKBIT_ON(mode))
			LockRelationOid(relid, mode);
	}
	mtm_lock_list_prepared_uses(relid, locked->modes);
}

void
mtm_two_phase_change(const MtmChange *change, MemoryContext context, MtmTwoPhase *two_phase)
{
	MemoryContext old = MemoryContextSwitchTo(context);

	if (change->kind == MTM_CHANGE_PREPARE && max_prepared_xacts == 0)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIGURATION_LIMIT_EXCEEDED),
				 errmsg("max_prepared_transactions is 0, but the log prepares transaction \"%s\"",
						change->gid),
				 errhint("Set max_prepared_transactions to what the other nodes have, and restart this server.  Nothing is applied until then.")));
	two_phase->kind = change->kind;
	two_phase->gid = pstrdup(change->gid);
	two_phase->commit = change->commit;
	if (change->kind == MTM_CHANGE_PREPARE)
	{
		two_phase->role = pstrdup(change->role);
		two_phase->max_prepared = change->max_prepared;
		for (int i = 0; i < change->n_locked; i++)
		{
			if (strcmp(change->locked[i].nspname, MTM_ADVISORY_SCHEMA) == 0)
				mtm_advisory_lock_for_prepare(change->locked[i].relname, change->locked[i].modes);
			else
				lock_relation(&change->locked[i]);
		}
	}
	MemoryContextSwitchTo(old);
}

void
mtm_two_phase_begin_prepare(void)
{
	BeginTransactionBlock();
	CommitTransactionCommand();
	StartTransactionCommand();
}

void
mtm_two_phase_apply_prepare(const MtmTwoPhase *two_phase)
{
	Oid			user;
	int			sec_context;

	if (mtm_two_phase_void(two_phase->gid, two_phase->max_prepared) != MTM_PREPARE_VALID)
	{
		(void) UserAbortTransactionBlock(false);
		CommitTransactionCommand();
		return;
	}
	GetUserIdAndSecContext(&user, &sec_context);
	/* it belongs to whom it belongs to at its origin */
	SetUserIdAndSecContext(get_role_oid(two_phase->role, false), sec_context);
	(void) PrepareTransactionBlock(mtm_two_phase_new_name(two_phase->gid));
	CommitTransactionCommand();
	SetUserIdAndSecContext(user, sec_context);
}

void
mtm_two_phase_apply_finish(const MtmTwoPhase *two_phase)
{
	char	   *name = mtm_two_phase_local_name(two_phase->gid);

	/* none: another COMMIT PREPARED or ROLLBACK PREPARED was ordered before */
	if (name != NULL)
		mtm_two_phase_finish(name, two_phase->commit);
	CommitTransactionCommand();
}
