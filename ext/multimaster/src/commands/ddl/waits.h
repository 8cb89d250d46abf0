/*-------------------------------------------------------------------------
 *
 * waits.h
 *		The locks that a transaction holds because it has run DDL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DDL_WAITS_H
#define MTM_DDL_WAITS_H

#include "access/xact.h"

#include "base/util/util.h"

/* The state of the transaction before a statement */
typedef struct MtmDdlMark
{
	SubTransactionId subid;
	LocalTransactionId lxid;
	CommandId	command;
	uint64		writeset_size;
	int			n_claims;
	int			n_locks;
	int			n_fences;
	bool		is_exclusive;
	bool		has_agreement;
	bool		yields;			/* async/ddl_agreement/session.c, A8 */
} MtmDdlMark;

/*
 * Returns when no other transaction is in the statement's way, as far as that can be arranged.  call is NULL if stmt
 * only stands for the work of a function.
 */
extern MtmDdlMark mtm_ddl_wait(Node *stmt, const MtmUtility *call, bool changes_definitions);
/* After the statement: if it has changed nothing, releases what one server would not hold, and returns true */
extern bool mtm_ddl_release_if_unchanged(Node *stmt, const MtmDdlMark *mark);

/* Step of hooks.c */
extern void mtm_ddl_waits_subtransaction(SubXactEvent event, SubTransactionId subid);

#endif							/* MTM_DDL_WAITS_H */
