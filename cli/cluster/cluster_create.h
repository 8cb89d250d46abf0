/*-------------------------------------------------------------------------
 *
 * cluster_create.h
 *		mtm cluster create: forms a cluster from running servers.
 *
 * The command takes these steps, each of which is safe to repeat:
 *  1. preflight.c connects to all servers, checks them, and builds a table of findings.
 *  2. After confirmation, cluster_create_prepare.c changes settings, the nodes' role and pg_hba.conf,
 *     and creates missing databases.
 *  3. cluster_create_restart.c restarts the servers whose new settings require it.
 *  4. mtm.init_cluster() creates the cluster, or undoes its changes if it fails.  Any other databases
 *     are added afterwards.
 *  5. The definitions on the nodes are compared, and differences are reported.
 *
 * The "nodes' role" is the superuser as which the nodes log in to each other.  The "home" is the
 * database in which the cluster is created.  To "mend" a server is to make the changes of step 2.
 *
 */
#ifndef CLUSTER_CREATE_H
#define CLUSTER_CREATE_H

#include <stdbool.h>

#include "../base/command.h"
#include "../base/table.h"
#include "../server/server_sql.h"
#include "../server/standard.h"

#define MAX_MEMBERS		17		/* 16 nodes and a referee */
#define MAX_CHANGES		11		/* most settings that we change on one server */
#define MAX_ADDRESSES	8

struct member
{
	const char *name;			/* name from the command line */
	const char *given;			/* the administrator's connection string, without a password */
	bool		referee;
	struct server s;			/* connection to "postgres", or else to the cluster's database */
	PGconn	   *db;				/* connection to the cluster's database; NULL if it does not exist yet */
	bool		db_exists;
	const char *password;		/* the administrator's password, or NULL if none was used */

	/* Facts read from the server */
	int			version_num;
	const char *identity;		/* system identifier and start time; changes at a restart */
	const char *data_directory;
	const char *config_file;
	const char *hba_file;
	const char *locale;			/* the database's encoding and locale, for display */
	const char *create_options; /* encoding and locale as options for CREATE DATABASE */
	const char *profile;		/* properties that must match on all nodes; NULL if not read */
	const char *cluster_id;		/* NULL if the server is not in a cluster */
	const char *node_id;
	bool		has_data;
	bool		here;			/* the server runs on this machine */

	/* How the other members reach this server */
	const char *host;
	const char *port;
	const char *address[MAX_ADDRESSES];	/* IP addresses to which host resolves */
	int			naddresses;
	const char *our_address;	/* our IP address as the server sees it; NULL on a Unix socket */

	/* Planned changes */
	struct setting_change changes[MAX_CHANGES];
	int			nchanges;
	const char *old_settings;	/* postgresql.auto.conf before our changes; NULL if unchanged */
	bool		restart;
	bool		hba;
};

struct creation
{
	struct member member[MAX_MEMBERS];
	int			n;				/* number of members, including the referee, which comes last */
	int			nodes;
	const char *database;
	const char *default_database;	/* first dbname found after expanding connection services, or NULL */
	const char *role;			/* role as which the nodes log in to each other */
	const char *given_password;	/* from --password-file; if NULL, see find_password() */
	const char *nodes_from;		/* --nodes-from: network of future nodes, or NULL */
	int			timeout_s;
	struct cluster_choices choices;
	bool		may_ask;		/* we may prompt the administrator for these choices */
	const char *inherited;		/* on a copy: array of the original cluster's databases; else NULL */
	const char *former_link;	/* on a promoted standby: connection options that the former nodes used;
								 * else NULL */
	bool		keeps_role;		/* former_link suffices to log in, so the role is left unchanged */
	bool		lacks_scram;	/* the kept role has no SCRAM password, which our pg_hba.conf entries would
								 * require */
	bool		needs_restart;	/* the promoted standby has pending settings that need a restart */

	const struct member *model; /* missing databases are created like this member's */
	struct table *table;
	int			to_mend;
	int			by_hand;		/* number of problems that the administrator must fix */
	int			unreachable;
	bool		joined;			/* the nodes already form one cluster */
	bool		exists;			/* joined, and the referee, if requested, is a member too */
};

/* ---- cluster_create.c ---- */

/* Runs "mtm cluster create".  *c must be zeroed, except for the fields that describe a promoted standby. */
extern enum mtm_exit cluster_create(const struct invocation *inv, struct creation *c);

/* Prints an error unless --nodes-from is absent or looks like a network address */
extern enum mtm_exit check_nodes_from(const struct invocation *inv);

/* ---- cluster_create_successor.c: for a promoted or restored copy; all are idempotent ---- */

/* Records in a setting of the copy's home database that the copy now succeeds the given cluster */
extern enum mtm_exit record_ancestor(const struct server *home, const char *cluster);

/* Do the configuration files contain a setting that the running server could not apply? */
extern bool settings_need_restart(const struct server *home);

/* Call these before and after the copy becomes a node of a synchronous or asynchronous cluster */
extern enum mtm_exit successor_prepare(const struct server *home);
extern enum mtm_exit successor_finish(const struct server *home);

/* Makes the copy the first node of an asynchronous cluster.  Other nodes will reach it at "conninfo". */
extern enum mtm_exit successor_create_asynchronous(const struct server *home, const char *conninfo);

/* ---- preflight_connect.c ---- */

/* Opens m->s.conn, and m->db if the cluster's database exists.  On failure, returns false and sets *error. */
extern bool member_connect(const struct creation *c, struct member *m, const char **error);
extern void member_disconnect(struct member *m);
extern PGconn *member_open_database(struct member *m, const char *database, const char **error);

/* Sets the member's host, port and addresses from its open connection */
extern void member_locate(struct member *m);

/* Was the member specified by a Unix socket or loopback address, which other machines cannot reach? */
extern bool member_is_local_only(const struct member *m);
extern bool member_wants_tls(const struct member *m);

/* Returns the connection string with which the other members connect to m.  The password may be NULL. */
extern const char *member_conninfo(const struct creation *c, const struct member *m, const char *password);

/* Returns the database to which the nodes connect on m: the cluster's, or the referee's own */
extern const char *server_database(const struct creation *c, const struct member *m);

/* Stores in sources[] the addresses from which m may connect to the server "to", and returns their number */
extern int	member_sources(const struct member *m, const struct member *to, const char **sources);
#define MAX_SOURCES		(MAX_ADDRESSES + 2)
/* Returns the pg_hba.conf entries with which m admits all members */
extern const char *login_lines(const struct creation *c, const struct member *m);

/* Is our own connection to m logged in as the nodes' role? */
extern bool is_nodes_role(const struct creation *c, const struct member *m);

/* ---- preflight.c ---- */

/* Connects to all servers and checks them.  Stores the findings and the planned changes in *c. */
extern void preflight(struct creation *c);

/* ---- cluster_create_choices.c ---- */

/*
 * Reads the choices that a copy inherits from its original cluster, or else proposes a standard cluster.
 * The servers must be connected.
 */
extern void complete_choices(struct creation *c);

/*
 * These handle the databases that a copy inherits.  They announce the list to the user, save it before
 * the cluster is created, and add the databases afterwards.
 */
extern void tell_inheritance(const struct creation *c);
extern enum mtm_exit save_inheritance(const struct creation *c);
extern enum mtm_exit inherit_databases(const struct creation *c);

/* ---- cluster_create_passwords.c ---- */

/* Does the SCRAM verifier match the password?  Either argument may be NULL. */
extern bool is_scram_of(const char *verifier, const char *password);

/*
 * Finds the roles that exist on both servers but whose stored passwords differ.  Returns their names, or
 * with as_statements the SQL that makes the passwords equal; NULL if there are none.  They must be equal
 * because a connection pooler uses the verifier from one node to log in to all of them.
 */
extern const char *other_passwords(const struct creation *c, const struct member *from, const struct member *to,
								   bool as_statements);

/* ---- cluster_create_copy.c ---- */

/* Creates the roles and memberships that "to" lacks */
extern enum mtm_exit copy_roles(const struct creation *c, const struct member *from, const struct member *to);

/*
 * Copies the database's properties.  The database must be newly created on "to", and all roles must
 * exist there.
 */
extern enum mtm_exit copy_database(const struct member *from, const struct member *to);
extern enum mtm_exit copy_extensions(const struct member *from, const struct member *to);

/* Runs the statements in one transaction, without logging them.  Does nothing for NULL or an empty string. */
extern enum mtm_exit run_statements(const struct server *s, const char *statements);

/* ---- cluster_create_prepare.c ---- */

/*
 * Makes the changes that preflight() has planned, except for restarts.  Sets *password to the password
 * of the nodes' role.
 */
extern enum mtm_exit mend(struct creation *c, const char **password);

/* ---- cluster_create_restart.c ---- */

/* Returns the shell command that restarts the server, for use in messages */
extern const char *restart_command(const struct member *m);

/* Can this process restart the server itself? */
extern bool can_restart(const struct member *m);

/* Restarts the members that need it, or asks the administrator to, and reconnects to them */
extern enum mtm_exit restart_members(struct creation *c);

/* Restarts one server on this machine without a preflight check, and leaves c->member[0] connected to it */
extern enum mtm_exit restart_local_server(struct creation *c, const char *conninfo, const char *dir);

#endif							/* CLUSTER_CREATE_H */
