/*-------------------------------------------------------------------------
 *
 * standby.h
 *		A physical standby: what it is, and the steps that its commands share.
 *
 * Beside the data directory DIR there is DIR.mtm (mode 0700), which a new
 * copy or pg_rewind leaves alone:
 *
 *	 standby.conf	what the commands have to know later; no secret
 *	 passfile		password of the replication role, 0600
 *	 root.crt		authority of the primary's certificate
 *	 server.log		the standby's log, 0600; Debian's servers have theirs in /var/log/postgresql
 *	 NAME.service	a unit for systemd, where the server is none of Debian's
 *	 .s.PGSQL.PORT	its Unix socket
 *
 * Role, slot and application_name of a standby are its name.  The password
 * is made here, is known to no person, and goes to the primary as a SCRAM
 * verifier.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STANDBY_H
#define STANDBY_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <sys/types.h>

#include "../base/command.h"
#include "../base/table.h"
#include "../base/text.h"
#include "../server/databases.h"

#define STANDBY_CONF "standby.conf" /* in DIR.mtm */
#define STANDBY_UNFINISHED "unfinished" /* there, too: see standby_create.c */
#define NODE_RUN_SETTINGS "mtm-run.conf"	/* in DIR, and during a join also in DIR.run */
#define NODE_RUN_CERT "# certificate"	/* a line of the latter, with the unquoted ssl_cert_file */
#define NODE_MARK "pg_logical/multimaster_node"	/* in DIR: the extension's second copy of the node file */
#define STANDBY_ROLE_COMMENT "standby made by mtm"
#define STANDBY_ANSWER_MS 10000 /* for a statement that should take no time */

struct standby
{
	const char *dir;			/* absolute */
	const char *side;			/* DIR.mtm */
	const char *conf;			/* where its postgresql.conf is; dir, but for Debian's servers */
	const char *log;
	const char *debian;			/* "15/name", where mtm has made it one of Debian's; NULL */
	uid_t		owner;
	const char *name;
	int			port;			/* 0: the primary's */
	const char *listen;			/* NULL: as the primary */
	const char *node_host;		/* how other nodes reach it; NULL: it stays a standby */
	const char *label;			/* of its base backup if it is a new server, else NULL; not kept */
	const char *pgbin;
	const char *primary;		/* how a superuser connects to the primary; no password */
	const char *address;		/* in pg_hba.conf; NULL: a Unix socket */
	const char *archive;		/* NULL: none */
	const char *archive_command;	/* --archive-command, or NULL; not kept */
	int			max_rate_kb;	/* --max-rate in kB/s, or 0; not kept */
	bool		own_archive;	/* its archive settings are not inherited from its source */
	const char *ca;				/* --ca, or NULL; not kept */
	const char *cert;
	const char *key;
	const char *system_id;
	const char *history;		/* of its WAL, see standby_registry.c; NULL: it is not registered */
	const char *former;			/* like "primary", for a former source that is yet to be cleaned up; NULL */
	bool		tls;
	bool		slot;
	bool		sync;
	bool		promoted;
	bool		read_only;		/* the command changes nothing, so it takes no lock */
	bool		interim_conf;	/* its own configuration files will be put back; not kept */
	bool		wal_limit;		/* the primary has one for this copy only; not kept */
	const char *put_aside;		/* what was added to the names of an earlier configuration's files; NULL */
};

/* The server that is copied */
struct primary
{
	struct databases databases;
	PGconn	   *conn;			/* of a superuser */
	const char *conninfo;		/* complete, with the password: never print it */
	const char *host;
	const char *port;
	const char *system_id;
	const char *archive_mode;
	const char *archive_command;
	const char *sync_names;
	const char *hba_file;
	const char *config_file;
	const char *listen;			/* its listen_addresses */
	const char *client_address; /* NULL: a Unix socket */
	int			version_num;
	int			node_id;		/* 0: no cluster's node */
	bool		in_recovery;
};

/* ---- standby.c ---- */
/* Fills dir and side from --dir, and owner; false: an error was printed */
extern enum mtm_exit standby_locate(const struct invocation *inv, struct standby *s);
/* Fills conf and log: those of Debian's servers are not in the data directory */
extern void standby_find_configuration(struct standby *s);
extern enum mtm_exit standby_conf_write(const struct standby *s);
/* Fills what standby.conf says; *found is false without such a file */
extern enum mtm_exit standby_conf_read(struct standby *s, bool *found);
/* Both of the above, for a command that needs a standby made here; checks the user */
extern enum mtm_exit standby_open(const struct invocation *inv, struct standby *s);
extern const char *standby_passfile(const struct standby *s);
extern const char *standby_log(const struct standby *s);
/* The options that its server was last started with; NULL: no configured server is here */
extern const char *standby_command_line(const struct standby *s, bool is_node);
/* The command that starts it, for a hint */
extern const char *standby_start_command(const struct standby *s);
/* conninfo of the replication role at the primary; no secret in it */
extern const char *standby_replication_conninfo(const struct standby *s, const struct primary *p);
/* The server's port and socket, which somebody may have changed since it was made */
extern void standby_find_socket(const struct standby *s, const char **directory, int *port);
/* As superuser to the standby itself; NULL: *error tells why */
extern PGconn *standby_connect(const struct standby *s, const char *password, const char **error);
/* The superuser's password, as far as libpq's environment or password file tells */
extern const char *standby_password(const struct standby *s);

/*
 * Does the work as the owner of the data directory, who may not read the caller's
 * password file: what that says about the primary goes along.
 */
extern const char *standby_passfiles(void);	/* which are read, for a hint */
extern int	standby_as_owner(const struct invocation *inv, const struct standby *s, int (*work) (void *arg), void *arg);
/* Within that work: primary_login() as the caller's files define it, or else s->primary */
extern const char *standby_login(void);

/* ---- standby_registry.c ---- */
/* NULL if it is not a node */
extern const char *primary_history(const struct primary *p);
/* Is the timeline of the data in DIR the primary's own, or one of its ancestors?  *on_it: it is the former. */
extern bool standby_shares_history(const struct standby *s, const struct primary *p, bool *on_it);
/* One line "Name:   value" of pg_controldata; NULL: it cannot be read */
extern const char *standby_control_value(const struct standby *s, const char *name);
/* Records it in the cluster, if it has a history */
extern enum mtm_exit standby_record(const struct standby *s, const struct primary *p);
/* Registers a standby that has the history of that node, and points it there */
extern enum mtm_exit standby_attach(struct standby *s, const struct primary *p);
/* On a connection to a standby: a row of mtm.standby_state, or NULL */
extern const char *standby_state(PGconn *conn, const char *name);
/* Likewise: the members that it knows of, as lines "ID = CONNINFO" that must not be printed */
extern const char *standby_members(PGconn *conn);
/* From the text of a node file: a node's connection string, or for ID 0 those of all nodes, separated by tabs.  NULL: none */
extern const char *recorded_conninfos(const char *node_file, int id);
/* The login of s->primary, at the address in another connection string */
extern const char *standby_login_at(const struct standby *s, const char *member);

/* ---- standby_move.c ---- */
/* After an interrupted move, installs the new copy if the old one is gone, and otherwise discards it */
extern enum mtm_exit standby_resolve_move(struct standby *s, int timeout_s);

/* ---- standby_promote.c ---- */
extern enum mtm_exit standby_promote(const struct invocation *inv, const struct standby *s);
/* After connection_open() has failed with this login: does a server answer at its address nevertheless? */
extern bool server_is_running(const char *login);
/*
 * Might this member still accept writes for the cluster whose ID begins like that?  One that answers but refuses the
 * login might.  So might an isolated one that makes a majority with those that earlier calls have collected in *isolated.
 * *conn is a session there, which the caller must close, or NULL with the reason in *error.
 */
extern bool member_may_accept_writes(const char *login, const char *cluster, struct text_list *isolated, PGconn **conn, const char **error);
/* On a copy that has left recovery: applies the settings and access rules in mtm.standby_state, or warns */
extern void standby_apply_settings(PGconn *conn);
/* A value of the node file that was copied, or NULL */
extern const char *standby_copied_value(const struct standby *s, const char *key);

/* ---- standby_create.c ---- */
/* Given that DIR.mtm/unfinished exists: does DIR hold data that the interrupted attempt did not write? */
extern bool standby_copy_was_replaced(const struct standby *s);

/* ---- standby_primary.c ---- */
/* The connection string in --from, or in -d if --from is a node ID.  NULL: an error was printed */
extern const char *primary_login(const struct invocation *inv);
/* connection_open(), asking for a password if one is wanted and there is a terminal */
extern PGconn *open_asking(const char *conninfo, int timeout_ms, const char **error);
/*
 * Connects as --from says (a conninfo, or a node's number looked up through
 * -d), or else as s->primary; sets s->primary.  Asks for a password when one
 * is needed and there is a terminal.
 */
extern enum mtm_exit primary_open(const struct invocation *inv, struct standby *s, struct primary *p);
/* Refuses one that has no node's number */
extern enum mtm_exit primary_require_node(const struct primary *p);
/* May this be the primary of a new standby?  Prints every reason against it. */
extern enum mtm_exit primary_check(const struct standby *s, const struct primary *p);
/* What of a connection string can be shown, and is kept: no password, not even a masked one */
extern const char *conninfo_without_secrets(const char *conninfo);
extern enum mtm_exit primary_execute(const struct primary *p, const char *sql);
/* Has it yet to answer a statement that we no longer waited for? */
extern bool primary_is_busy(const struct primary *p);
/*
 * mtm.add_node().  An interrupt waits a little for the outcome; busy afterwards: it is still open.
 * A server that will be restarted remains a learner, if the extension's version allows that.
 */
extern PGresult *primary_add_node(const struct primary *p, const char *conninfo, bool will_restart);
/* First column of the first row; NULL: an error was printed, or SQL null */
extern const char *primary_value(const struct primary *p, const char *sql);
/* A file on its machine, byte by byte: it may be in any encoding; path is an SQL expression */
extern const char *primary_file(const struct primary *p, const char *path);
/* Prints what is in the way, and its remedy; returns 1 */
extern int	complain(const char *what, const char *remedy);
extern const char *sql_literal(const struct primary *p, const char *text);
extern const char *sql_name(const struct primary *p, const char *text);

/* ---- standby_grant.c: what the standby needs on the primary ---- */

struct granted
{
	bool		role;			/* made by us */
	bool		slot;
	bool		hba;
	bool		wal_limit;		/* max_slot_wal_keep_size was changed */
	bool		archive;		/* archive_command was */
};

/*
 * Directories on several machines may have one name.  Before primary_grant() takes a role over:
 * does another standby use it?  A copy that needs one for a while only takes an unused name.
 */
extern enum mtm_exit primary_check_name(const struct standby *s, const struct primary *p);
extern const char *primary_unused_name(const struct primary *p, const char *name);
/* A pg_basebackup that was ended leaves the process that streams its WAL, until that loses its connection */
extern void primary_end_senders(const struct standby *s, const struct primary *p);

extern enum mtm_exit primary_grant(const struct standby *s, const struct primary *p, struct granted *g);
/* false: something is left there, and was named */
extern bool primary_revoke(const struct standby *s, const struct primary *p);
extern bool primary_undo(const struct standby *s, const struct primary *p, const struct granted *g);
extern enum mtm_exit primary_set_sync(const struct standby *s, const struct primary *p, bool on);

/* Only the slot and the pg_hba.conf entries, which are not replicated */
extern bool primary_release(const struct standby *s, const struct primary *p);
/* The settings as they were; those of a standby with a slot stay as long as it does */
extern bool primary_reset(const struct primary *p, const struct granted *g);

/* ---- standby_hba.c ---- */
/* Can the source's server replace its pg_hba.conf? */
extern bool hba_is_writable(const struct primary *p);
/* Does the source accept a replication connection of the standby's role as it is? */
extern bool hba_admits(const struct standby *s, const struct primary *p);
/* Writes the lines of this standby into the managed block; present false: takes them out */
extern enum mtm_exit hba_update(const struct standby *s, const struct primary *p, bool present);
/* The text of a pg_hba.conf without those lines */
extern const char *hba_without(const struct standby *s, const char *text);

/* ---- standby_includes.c: files that pg_hba.conf and pg_ident.conf refer to ---- */
/* Prints those that cannot be provided, and returns their number */
extern int	includes_check(const struct standby *s, const struct primary *p);
extern enum mtm_exit includes_copy(const struct standby *s, const struct primary *p);

/* ---- standby_copy.c ---- */
/* The name of the backup label file in DIR, which recovery changes */
extern const char *standby_label_file(const struct standby *s);
/* pg_basebackup into an empty directory, with further options unless NULL */
extern enum mtm_exit standby_copy(const struct standby *s, const struct primary *p, const char *target,
								  const struct text_list *options);
/* Empties a directory that only mtm has filled.  What an interruption leaves passes for no data directory and no node. */
extern bool standby_clear(const struct standby *s);

/* ---- copy_server.c; false: an error was printed ---- */
/* As its configuration says.  If that is invalid, the first prints an error and returns NULL, and the second returns "". */
extern const char *standby_setting(const struct standby *s, const char *name);
extern const char *copy_setting(const struct standby *s, const char *name);
/* Removes these settings from a configuration file, and appends the lines */
extern bool copy_edit_file(const char *path, const char *const *names, const char *lines);
/* In postgresql.conf, and in place of any value in postgresql.auto.conf */
extern bool copy_set_setting(const struct standby *s, const char *name, const char *value);
/* Does the setting name a file that this machine lacks?  For a certificate, that keeps the server from starting. */
extern bool copy_lacks_file(const struct standby *s, const char *name);
extern bool copy_lacks_certificate(const struct standby *s);
/* That of --cert and --key, if they were given */
extern bool copy_use_certificate(const struct standby *s);
/* Lowers the settings of a stopped server, with a warning, if it would not fit into this machine's memory */
extern bool copy_fit_memory(const struct standby *s);
/* Unless it runs.  options: of the server's command line, or NULL */
extern enum mtm_exit standby_start(const struct standby *s, const char *options, int timeout_s);
extern enum mtm_exit standby_stop(const struct standby *s, int timeout_s);
/* With a former standby_command_line(), less its archive settings if those have changed */
extern enum mtm_exit copy_start_as_before(const struct standby *s, const char *options, bool has_new_archive, int timeout_s);
/* Starts a new standby, records it in standby.conf, and waits until a row of its source has arrived */
extern enum mtm_exit copy_start_following(const struct standby *s, const struct primary *p, int timeout_s, const char **summary);

/* ---- standby_files.c; false: an error was printed ---- */
/* Did mtm make the file of that name in DIR.mtm? */
extern bool standby_side_is_ours(const char *name);
/* Removes those, and the one named "last" last */
extern bool standby_clear_side(const struct standby *s, const char *last);
/* Removes the data and what was copied with it, but not what was added later */
extern bool standby_remove_files(const struct standby *s);
/* To DIR.mtm/kept; see data_directory.h */
extern bool standby_move_strays(const struct standby *s);
/* Around pg_rewind, which deletes and overwrites the user's files.  Both can be repeated. */
extern bool standby_save_user_files(const struct standby *s);
extern bool standby_restore_user_files(const struct standby *s);

/* ---- standby_preflight.c ---- */
/* host: how the other nodes will reach a new one; NULL: it will be a standby */
extern enum mtm_exit standby_preflight(const struct standby *s, const struct primary *p, const char *host);
/* Does s->pgbin lack libraries that p preloads, or for a node, that its functions need?  Returns the number of complaints. */
extern int	standby_check_libraries(const struct standby *s, const struct primary *p, bool node);
/* Likewise for a comma-separated list of the libraries that "who" uses */
extern int	standby_check_library_list(const struct standby *s, const char *list, const char *who, const char *remedy);
/* standby_preflight() while the old node still exists.  own_rules: it keeps its pg_hba.conf throughout; own_settings: it has a configuration. */
extern enum mtm_exit rebuild_preflight(const struct standby *s, const struct primary *p, bool own_rules, bool own_settings, bool full_copy);
/* The rest of those checks: has the other members admit this machine, and tries the connections in both directions */
extern enum mtm_exit rebuild_check_logins(const struct standby *s, const struct primary *p, int node, bool own_rules);

/* ---- standby_configure.c ---- */
/* Removes from a new node's configuration what it needed only as a standby */
extern bool standby_unconfigure(const struct standby *s);
/* The text of a pg_hba.conf without the line that standby_configure() adds */
extern const char *hba_without_our_login(const char *text);
extern enum mtm_exit standby_configure(const struct standby *s, const struct primary *p);
/*
 * Where Debian has a configuration for the directory of a new copy: puts it aside unless it
 * is good for that, as the one of an earlier copy is
 */
extern enum mtm_exit standby_renew_configuration(struct standby *s, const struct primary *p);
/*
 * Has the system start it: makes a copy of one of Debian's servers another one of them,
 * else offers a unit for systemd
 */
extern enum mtm_exit standby_register(struct standby *s, const struct primary *p);
/* The latter alone; nothing for one of Debian's */
extern enum mtm_exit standby_offer_unit(const struct standby *s);
/* Takes back the former, and what was put aside, without the data directory */
extern bool standby_unregister(const struct standby *s);

/* ---- standby_verify.c ---- */
/*
 * Compares standby and primary, waiting up to timeout_s for the probe row.
 * The findings go into t, one row each, when it is not NULL.
 */
extern enum mtm_exit standby_compare(const struct standby *s, const struct primary *p, int timeout_s,
									 struct table *t, const char **summary);
/* The settings that are too low for replay to continue, as lines of a configuration file; or NULL */
extern const char *standby_missing_settings(const struct standby *s, PGconn *conn);
/* Removes this standby's probe row, and the table after the last one */
extern bool probe_remove(const struct standby *s, const struct primary *p);

/* ---- standby_tls.c ---- */
/* Says what is wrong with the certificate that a server shows, if anything is */
extern void tls_explain(const char *host, const char *port, const char *ca_file);
/* Would the other nodes reject the certificate of a new node at that host?  Returns the number of complaints. */
extern int	tls_check_new_node(const struct standby *s, const struct primary *p, const char *host);

/* Is it a copy of a node that accepts no writes, even after recovery? */
extern bool standby_is_read_only_copy(const struct standby *s);

#endif							/* STANDBY_H */
