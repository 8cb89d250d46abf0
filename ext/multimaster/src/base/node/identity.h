/*-------------------------------------------------------------------------
 *
 * identity.h
 *		What a node knows about its cluster, and its file.
 *
 * $PGDATA/pg_multimaster/
 *	 node		who this node is: text, written new, fsynced, renamed
 *	 epoch		the consensus worker's recent starts
 *	 service	whether the node wants clients (service.h); absent: it does
 *	 addresses	connection strings that this node was told alone (own_addresses.h)
 *	 log/		the replicated log (consensus/raft_log/log_store.h)
 *	 copied_from	in place of node: which node this data directory is a copy
 *				of, and is not (copied.c).  Beside node: the copy joins the cluster
 *
 * pg_logical/multimaster_node is a second copy of the node file.  It lies with the database, so that
 * a node whose pg_multimaster is lost or not mounted does not start as a standalone server.
 *
 * A configuration entry of the log is raft_config_encode() followed, for each
 * member in the same order, by u16 length and the conninfo.  The length's highest
 * bit marks a referee.  At the end, u32: the ids that no new node may have, because
 * a server that was taken out may still take itself for that member; a bit for
 * each, MTM_RETIRED_NODE() or MTM_RETIRED_REFEREE().  All numbers little-endian.
 * Text may follow, which says when ids were freed (consensus/worker/stranger.c).
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_IDENTITY_H
#define MTM_IDENTITY_H

#include "core/base/version.h"
#include "shared.h"

#define MTM_DIRECTORY		"pg_multimaster"
#define MTM_LOG_DIRECTORY	"pg_multimaster/log"
#define MTM_NODE_FILE		MTM_DIRECTORY "/node"
#define MTM_MARK_FILE		"pg_logical/multimaster_node"
#define MTM_ORIGINS_FILE	"pg_logical/replorigin_checkpoint"	/* PostgreSQL's; it has the applied index */
#define MTM_DIVERGENCE_FILE	MTM_DIRECTORY "/divergence"
#define MTM_EPOCH_FILE		MTM_DIRECTORY "/epoch"
/* Follows every recommendation to call mtm.node_forget() on a node with data */
#define MTM_FORGET_WARNING \
	"Before you write to a former node, advance its sequences with setval() as described in docs/uninstall.md, or they will return duplicates."

#define MTM_COPIED_FILE		MTM_DIRECTORY "/copied_from"

typedef struct MtmNodeConfig
{
	char		cluster_uuid[40];
	uint64		cluster;		/* its low 64 bits */
	int			node_id;
	char		database[NAMEDATALEN];
	Oid			database_oid;
	RepOriginId origin;
	/* an asynchronous cluster (journal/): no log, and its members stand in a table */
	bool		eventual;
	/* ... and why this node has no part in it any more, also after a restart; or "" */
	char		ended[MTM_REASON_MAX];
	MtmCause	ended_cause;
	/* the log starts after this entry, with this configuration */
	uint64		base_index;
	uint64		base_term;
	void	   *config;
	uint32		config_len;
	/* the database was copied, the log has yet to get to where the copy is */
	bool		joining;
	/* The node has created its files, so one that is missing has been lost.  Never while it is joining. */
	bool		has_files;
	/* The server was once started without MTM_ORIGINS_FILE */
	bool		lost_position;
} MtmNodeConfig;

typedef struct MtmMember
{
	int			id;
	int			kind;			/* enum raft_member_kind */
	bool		referee;		/* one, or a learner that will be one */
	char		conninfo[MTM_CONNINFO_MAX];
} MtmMember;

extern int	mtm_my_id(void);		/* 0: not in a cluster */
extern uint64 mtm_cluster_id(void);
/* For log_reader_open() */
extern const char *mtm_log_directory(void);
/* For log_reader_watch() */
extern uint64 mtm_log_epoch(void);
/* The applier found that this node differs from the log, or that it cannot go
 * on: stop applying, refuse service, tell why in mtm.status(). */
extern void mtm_node_disable(MtmCause cause, const char *reason);

/* Is the data directory a node's?  Also true if its node file is lost. */
extern bool mtm_node_file_exists(void);
/* Does the database belong to a node or a copy, although pg_multimaster does not say so? */
extern bool mtm_node_file_is_lost(void);
/* Copies the node file to MTM_MARK_FILE.  ERROR if that shows the database to be another node's. */
extern void mtm_node_mark_database(const MtmNodeConfig *config);
extern void mtm_node_unmark_database(void);
/* false: this node is in no cluster.  A damaged file is an ERROR. */
extern bool mtm_node_file_load(MtmNodeConfig *config);
extern bool mtm_node_file_load_from(const char *path, MtmNodeConfig *config);
extern void mtm_node_file_save(const MtmNodeConfig *config);
/* In the postmaster: FATAL for pg_upgrade without "mtm node upgrade", and for a normal start during it */
extern void mtm_node_file_check_upgrade(void);
/* In the postmaster: sets lost_position if necessary */
extern void mtm_node_file_check_position(void);
/* ERROR if the file was written for another database system */
extern void mtm_node_file_check_system(const MtmNodeConfig *config);
/* Called at each start, once the files that has_files stands for exist */
extern void mtm_node_file_note_files(MtmNodeConfig *config);
/* The log has all that the database was copied with */
extern void mtm_node_file_joined(MtmNodeConfig *config);
/* Remove all of pg_multimaster */
extern void mtm_node_files_remove(void);
/* Small files of lines "key = value"; NULL: there is no such file */
extern char *mtm_read_text_file(const char *path);
/* Durable when it returns; the file is the old or the new one at any time */
extern void mtm_write_text_file(const char *path, const char *text);
/* The same for any bytes.  If elevel is below ERROR, it returns false after reporting a failure. */
extern bool mtm_write_file(const char *path, const void *data, size_t len, int elevel);
/* NULL: no such key */
extern const char *mtm_find_text_value(const char *text, const char *key);
/* This server is no member any more: ends the worker's role, removes the files.
 * false: it was none.  Another cluster's: ERROR. */
extern bool mtm_node_leave(const char *uuid);

/* ---- starts of the consensus worker (epoch.c) ---- */

/* Durably record a new start, and return its epoch.  highest_seen is that of any member, or 0. */
extern uint32 mtm_next_epoch(uint32 highest_seen);
extern uint32 mtm_epoch_nonce(void);
/* Did another data directory of this node make that start? */
extern bool mtm_epoch_is_foreign(uint32 epoch, uint32 nonce);
/* Remove the current start from the file */
extern void mtm_epoch_retract(void);

/* ---- copies of a node (copied.c) ---- */

/* At the server's start, before recovery: a copy gives up the node's identity */
extern void mtm_copied_check(void);
/* false: this server is a node, or no copy of one */
extern bool mtm_copied_load(MtmNodeConfig *config);
/* The worker, after recovery and before anything else */
extern void mtm_copied_settle(void);
/* C5: is this a copy that has ended its recovery, and has not been released? */
extern bool mtm_copied_is_read_only(MtmNodeConfig *config);
/* C5: does nothing on other servers */
extern void mtm_copied_release(void);
/* C5: raises an error on such a copy */
extern void mtm_copied_refuse(int elevel, int sqlerrcode);
/* Last index that was replayed here */
extern uint64 mtm_copied_applied(const MtmNodeConfig *config);
extern const char *mtm_copied_sentence(const MtmNodeConfig *config);
/* false: timeout_ms (-1: forever) passed */
extern bool mtm_copied_wait(const MtmNodeConfig *config, uint64 index, int64 timeout_ms);

#define MTM_RETIRED_NODE(id)	((uint32) 1 << ((id) - 1))
#define MTM_RETIRED_REFEREE(id)	((uint32) 1 << ((id) - 1 + MTM_MAX_NODES))

extern void *mtm_config_build(const MtmMember *members, int n, uint32 retired, uint32 *len);
/* Returns the number of members, -1 if malformed */
extern int	mtm_config_parse(const void *config, uint32 len, MtmMember *members);
extern uint32 mtm_config_retired(const void *config, uint32 len);

extern uint64 mtm_uuid_low64(const char *uuid);
/* conninfo with its password taken out, for people to read */
extern char *mtm_conninfo_masked(const char *conninfo);
/* What it does not say, but for host and port, is as in model */
extern char *mtm_conninfo_completed(const char *conninfo, const char *model);
extern const char *mtm_node_state_name(int state);
/* An error unless the library was loaded at server start */
extern void mtm_require_loaded(void);

#endif							/* MTM_IDENTITY_H */
