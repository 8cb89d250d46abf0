/*-------------------------------------------------------------------------
 *
 * unattended.h
 *		State shared by the parts of "mtm node run".
 *
 * DIR.run, next to the data directory, contains:
 *	 initdb/		a new data directory, until it is complete
 *	 password		the superusers' password, while the cluster is being created
 *	 last-password	the configured password that the cluster last accepted
 *	 creating		marks DIR as the first node of an unfinished cluster; lists the scripts that have run
 *	 restoring		marks DIR as an unfinished restore for that node
 *	 setup.log		the server log of that phase
 *	 source			the peer that is being copied
 *	 server.lock	locked by the command, and then by the postmaster
 *	 refill			the node is too far behind, and was shut down to be replaced
 *	 socket.conf	puts the socket here, and tells the server how it was started
 *	 passwd, group	a name for a user that has none
 *	 .s.PGSQL.PORT	the server's Unix socket
 *
 *-------------------------------------------------------------------------
 */
#ifndef UNATTENDED_H
#define UNATTENDED_H

#include "../server/node_status.h"
#include "../server/release.h"
#include "../server/standard.h"
#include "../standby/standby.h"

#define PEER_ANSWER_MS		5000
#define SETUP_TIMEOUT_S		3600	/* to start or stop a server, including recovery */

#define SUPERUSER			"postgres"
#define LINK_ROLE			"mtm_link"	/* see password.c */

/* Set on the first node until it is ready to be copied */
#define CREATING_SETTING	"mtm.creating"

/* The first line of DIR.run/creating, if the data comes from a backup or a snapshot */
#define RESTORED_LINE		"restored\n"

/* A value of --restore, and the suffix of the directory in which such data waits */
#define SNAPSHOT			"snapshot"

struct peer
{
	const char *host;
	int			port;
	const char *name;			/* host:port */
};

struct node_run
{
	const struct invocation *inv;	/* the options, and those from the environment */
	struct standby s;			/* data directory, port and programs */
	const char *work;			/* DIR.run */
	int			version;		/* major version of the programs */
	const char *database;
	const char *role;
	const char *password;
	const char *previous_password;	/* tried if that one is refused, or NULL */
	const char *init_dir;		/* scripts for a new cluster, or NULL */
	struct cluster_choices choices; /* for a new cluster */
	const char *max_rate;		/* or NULL */
	int			timeout_s;		/* for a copy to start and catch up */
	const char *after_restore;	/* a script, or NULL */
	const char *config_dir;		/* or NULL */

	/* The rest can come from files, and is replaced by node_run_reload(). */
	struct text_list watched;	/* paths */
	const char *stamp;			/* their versions when they were read */
	const char *restore;		/* or NULL */
	const char *restore_options;
	const char *settings;		/* --set, in the syntax of postgresql.conf */
	const char *cert_file;		/* from those settings, or NULL */
	const char *key_file;
	const char *archive_mode;
	const char *archive_command;
	struct peer peer[MAX_NODE_ID];
	int			npeers;
	int			self;			/* index into peer[] */
};

/* ---- follow.c; the directory must contain a node ---- */

extern bool follow_was_dropped(const struct node_run *r);

/* Was the node shut down for being too far behind, and can a peer refill it?  Answers true at most once. */
extern bool follow_needs_refill(const struct node_run *r);

/* The address at which the data was last started, or NULL if that is ours or unknown */
extern const char *follow_former_address(const struct node_run *r);

/* Might this very node be running at that address? */
extern bool follow_may_run_at(const struct node_run *r, const char *address);

/* Starts the process that stays beside the server, once this process has become that */
extern void follow_start(const struct node_run *r);

/* ---- password.c; after false, the call can be repeated ---- */

extern const char *password_recorded(const struct node_run *r);
extern bool password_record(const struct node_run *r);

/* Both roles get it in one transaction; the second may be NULL */
extern bool password_set(const struct server *s, const char *role, const char *second_role, const char *password);

/* These require this node to be online */
extern bool password_separate_links(const struct node_run *r, const struct server *s);
extern bool password_follow(const struct node_run *r);

/* ---- options.c ---- */

/* Waits while the files of --config-dir are invalid */
extern enum mtm_exit node_run_options(const struct invocation *given, struct node_run *r);
extern bool node_run_files_changed(const struct node_run *r);

/* Reads the files if they have changed.  false: they have not, or are invalid, and the previous values still apply. */
extern bool node_run_reload(struct node_run *r);

/* Until that succeeds, or the command is interrupted */
extern void node_run_wait_for_files(struct node_run *r);

/* HOST, HOST:PORT or [IPV6]:PORT; false if it is none of these */
extern bool peer_parse(const char *word, int default_port, struct peer *peer);

/* ---- placeholder.c ---- */

struct placeholder
{
	pid_t		pid;			/* 0: not running */
	const char *token;			/* differs for each start */
};

extern enum mtm_exit placeholder_start(const struct node_run *r, struct placeholder *p);
extern void placeholder_stop(struct placeholder *p);

/* Did this connection error come from a placeholder? */
extern bool placeholder_answered(const char *error);

/* Has a node of some cluster recently tried to connect to that placeholder? */
extern bool placeholder_is_wanted(const char *error);

/* Its token; NULL unless it stands for that peer and is configured as we are */
extern const char *placeholder_token(const struct node_run *r, int peer, const char *error);

/* ---- peers.c ---- */

enum peer_state
{
	PEER_UNKNOWN,				/* it might have data */
	PEER_EMPTY,
	PEER_MEMBER,				/* a node that cannot be copied at present */
	PEER_ONLINE
};

struct peer_report
{
	enum peer_state state;
	const char *identity;		/* placeholder token or cluster ID */
	const char *description;
	bool		wanted;			/* empty, but a cluster has a member at its address */
	bool		wrong_password;
	int			version;		/* of PostgreSQL, if it is a node */
};

extern const char *peer_conninfo(const struct node_run *r, int peer, const char *role, const char *database);
extern PGconn *peer_login(const struct node_run *r, int peer, const char *role, const char *password, const char *database,
						  const char **error);
extern PGconn *peer_connect(const struct node_run *r, int peer, const char *database, const char **error);
extern struct peer_report peer_probe(const struct node_run *r, int peer);
extern const char *peer_value(PGconn *conn, const char *sql);
extern bool peer_has_address(const struct node_run *r, int peer, const char *conninfo);
extern bool peer_alter(const struct server *s, int id, const char *conninfo);

/* Lets a later node at our address reuse the ID after we have been dropped */
extern bool peer_record_address(const struct node_run *r, const struct server *s, int id);

/* Lets one node join at a time, until the connection is closed.  NULL: *error says why. */
extern PGconn *peer_lock(const struct node_run *r, int peer, const char **error);

/* Removes the member that has our address, if any, and frees its ID.  The caller has checked U3. */
extern enum mtm_exit peer_drop_predecessor(const struct node_run *r, int peer);

/* ---- recover.c ---- */

extern bool recover_is_wanted(const struct node_run *r);
extern bool recover_uses_snapshot(const struct node_run *r);

/* Why the first peer must not create a cluster yet, or NULL.  has_begun: DIR holds an unfinished restore. */
extern const char *recover_obstacle(const struct node_run *r, bool has_begun);

/* Fills DIR, or continues to, and marks it for setup_create_cluster() */
extern enum mtm_exit recover_data(const struct node_run *r);

/* Before the server of that step starts; does nothing unless the data has just been restored */
extern bool recover_finish(const struct node_run *r);

/* ---- setup.c ---- */

extern const char *setup_path(const struct node_run *r, const char *name);
extern bool setup_has_automatic_backups(const struct node_run *r);
extern bool setup_write_settings(const struct node_run *r);

/* Waits for a child, passes a shutdown request on to it, and returns its exit code */
extern int	setup_wait(pid_t pid);

/* Makes all earlier changes to DIR and DIR.run durable */
extern bool setup_flush(const struct node_run *r);

/* Before an empty directory becomes the first node: removes the records of an earlier setup */
extern bool setup_forget_earlier_data(const struct node_run *r);
extern enum mtm_exit setup_initdb(const struct node_run *r);

/* These can be repeated after an interruption, and may leave a server running */
extern enum mtm_exit setup_create_cluster(const struct node_run *r);
extern enum mtm_exit setup_join(const struct node_run *r, int source);

/* Before every start of the final server; does nothing unless the node has just joined */
extern bool setup_finish_join(const struct node_run *r);

/* ---- volume.c ---- */

/* Excludes other runs of the command until this process, or the server it becomes, exits */
extern enum mtm_exit volume_lock(const struct node_run *r);
extern enum mtm_exit volume_restrict(const struct node_run *r);

/* Renames the data directory to DIR.suffix, because it may contain local data */
extern enum mtm_exit volume_set_aside(const struct node_run *r, const char *suffix, const char *why);

/* Returns only if the user has a name, or cannot get one.  Otherwise the command starts again with a name. */
extern enum mtm_exit volume_name_user(const struct node_run *r);
extern enum mtm_exit volume_check_version(const struct node_run *r);

/* Returns the server's environment.  No process of an earlier server may be left. */
extern char **volume_ignore_stale_pid(const struct node_run *r, char **environment);

#endif							/* UNATTENDED_H */
