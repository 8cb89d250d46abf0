/*-------------------------------------------------------------------------
 *
 * match.h
 *		Checks that the nodes are set up alike, and handles collations that change.
 *
 * M1. A node serves clients and applies changes only after its indexes have been
 *	   built with the collations that it has now.
 * M2. Where a collation decides which rows conflict or in which partition they
 *	   belong, only nodes on which it behaves as the cluster expects may write.
 * M3. Any other difference between members is reported, and stops nothing.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MATCH_H
#define MTM_MATCH_H

#include "postgres.h"

#include "access/xact.h"

#include "base/node/node.h"
#include "base/peer/peer.h"
#include "standbys.h"

/* ---- profile.c ---- */

typedef enum MtmAspect
{
	MTM_ASPECT_PLATFORM = 1 << 0,
	MTM_ASPECT_LOCALE = 1 << 1,
	MTM_ASPECT_COLLATIONS = 1 << 2,
	MTM_ASPECT_ROLES = 1 << 3,
	MTM_ASPECT_EXTENSIONS = 1 << 4,
	MTM_ASPECT_DATABASE = 1 << 5,
	MTM_ASPECT_ALL = (1 << 6) - 1
} MtmAspect;

typedef struct MtmProfile
{
	const char *who;			/* the server's name in messages */
	const char *facts;
} MtmProfile;

extern MtmProfile mtm_profile_read(MtmRemote *conn, const char *who);

/* Raises an error if the servers differ in one of those aspects */
extern void mtm_profile_require(MtmProfile newcomer, MtmProfile member, int aspects);

/* Describes the differences in one aspect; NULL if there are none */
extern char *mtm_profile_differences(MtmProfile a, MtmProfile b, MtmAspect aspect);

/* ---- partition_key.c ---- */

/* A sentence for each table whose rows might belong in other partitions on another node */
extern List *mtm_unsafe_partition_keys(void);
extern void mtm_warn_of_partition_keys(void);

#define MTM_PARTITION_KEY_HINT \
	"Partition by list or range on a plain column, or use a key such as an integer or text with a deterministic collation."

/* ---- monitor.c ---- */

typedef struct MtmMismatch
{
	int			node;			/* 0 if it concerns all */
	Oid			database;
	bool		drains;			/* its check has found that this node should be drained */
	bool		confirmed;
	char		problem[1024];
	char		remedy[320];
} MtmMismatch;

/* At the end of a top-level transaction */
extern void mtm_match_locks_released(void);

/* Polled by one permanent process, which then starts a worker; does no I/O */
extern bool mtm_match_poll(void);

/* In that worker, outside of a transaction */
extern void mtm_match_check_if_due(void);

#define MTM_BACKUP_RECORD MTM_DIRECTORY "/backup"	/* written by "mtm backup run" */
extern bool mtm_backups_are_automatic(void);
/* Seconds between automatic backups */
extern int64 mtm_backup_interval(void);
/* A Unix time in the text of the record, or 0 */
extern int64 mtm_backup_time(const char *record, const char *key);

/*
 * Bit N: a rebuild of node N is recorded, at "host:port" unless that is NULL.  Unless
 * "recorded" is NULL, its element N is set to that address.  Needs a transaction.
 */
extern uint32 mtm_rebuilds_read(const char *address, const char **recorded);

#define MTM_REBUILD_SETTING "mtm.rebuilding_node_%d"

/* The same as of the last background check, for processes without a database */
extern uint32 mtm_rebuilds_last_seen(void);

/* The rows of mtm.mismatches(), and their number */
extern List *mtm_visible_mismatches(void);
extern int	mtm_mismatch_count(void);

/* ---- next_start.c ---- */

extern void mtm_next_start_request(void);
extern const char *mtm_next_start_check(void);
extern const char *mtm_next_start_obstacle(void);

/* ---- collation_rebuild.c ---- */

/* In each database's applier, before it applies anything (M1).  That of the home waits for all others. */
extern void mtm_collations_start(void);

/* The node's status text while that has not returned */
extern const char *mtm_collations_sentence(void);

/* ---- for _PG_init() and hooks.c ---- */

extern void mtm_match_init(void);
extern void mtm_partition_key_utility(MtmUtility *call);
extern void mtm_collations_transaction(XactEvent event);

/* config.c: the names of the cluster's settings that this node could not apply */
extern List *mtm_config_rejected(void);
/* Raises an error unless a superuser is connected to the home of a node */
extern void mtm_config_check_caller(void);

/* The access rules are stored as a setting of this name. */
#define MTM_HBA_SETTING "pg_hba"

/* Does this server's pg_hba.conf lack the cluster's access rules, or have others in their place? */
extern bool mtm_config_hba_differs(void);
/* Adds the members, and the hosts of "conninfo" unless it is NULL, to the nodes' rules.  Reports a failure at that level. */
extern void mtm_config_admit(const char *conninfo, int elevel);
/* config_validate.c: the max_worker_processes below which the status reports an error, and a change is refused */
extern int	mtm_min_worker_processes(void);

#endif							/* MTM_MATCH_H */
