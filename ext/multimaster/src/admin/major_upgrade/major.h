/*-------------------------------------------------------------------------
 *
 * major.h
 *		A cluster whose nodes are moving to a new major version of PostgreSQL.
 *
 * U1. A node's position moves to the new server as a number in its node file.  Between
 *	   reading and restoring it, neither server can start as a node.
 * U2. During an upgrade, DDL and PREPARE TRANSACTION are refused.
 * U3. In a synchronous cluster, clients use the old version until a majority has the new one.
 *	   A value that only the new version understands can therefore stop only a minority.
 * U4. The nodes run at most two major versions, and only between the transactions that begin
 *	   and end an upgrade.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MAJOR_H
#define MTM_MAJOR_H

#include "postgres.h"

#include "access/xact.h"

#include "base/node/node.h"

/* ---- state.c ---- */

/* Both are 0 if no upgrade is in progress */
typedef struct MtmMajorUpgrade
{
	int			old_version;
	int			new_version;
} MtmMajorUpgrade;

/* As last committed on this node; needs no transaction */
extern MtmMajorUpgrade mtm_major_upgrade(void);
/* As the current transaction has it in mtm.major_upgrade */
extern MtmMajorUpgrade mtm_major_read(void);

extern void mtm_major_init(void);
/* In the applier, before the node comes online */
extern void mtm_major_start(void);
extern void mtm_major_state_transaction(XactEvent event);

static inline bool
mtm_major_is_upgrading(void)
{
	return mtm_major_upgrade().new_version != 0;
}

/* ---- rules.c ---- */

extern void mtm_major_rules_init(void);
extern void mtm_major_database_utility(MtmUtility *call);
extern void mtm_major_utility(MtmUtility *call);
extern void mtm_major_rules_transaction(XactEvent event);
/* In the consensus worker */
extern void mtm_major_tick(uint64 now_ms);
/* Is this an upgraded node that takes no clients yet? */
extern bool mtm_major_is_held_back(void);
extern void mtm_major_refuse_session(void);

/* ---- binary_upgrade.c ---- */

/* All that the library sets up in binary upgrade mode */
extern void mtm_binary_upgrade_init(void);

#endif							/* MTM_MAJOR_H */
