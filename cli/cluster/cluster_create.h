/*-------------------------------------------------------------------------
 *
 * cluster_create.h
 *		mtm cluster create: running servers become one cluster.
 *
 * In this order, each step safe to repeat:
 *	 1. preflight.c: connect to all, look, print one table of all that matters;
 *	 2. cluster_create_prepare.c: after consent, settings, role, pg_hba.conf, databases;
 *	 3. cluster_create_restart.c: restart those whose settings need it;
 *	 4. mtm.init_cluster(), which undoes what it did when it fails, and then the other databases;
 *	 5. compare the definitions, and report what the servers did not have in common.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CLUSTER_CREATE_H
#define CLUSTER_CREATE_H

#include <stdbool.h>

#include "../base/command.h"
#include "../base/table.h"
#include "../server/server_sql.h"
#include "../server/standard.h"

#define MAX_MEMBERS		17		/* 16 nodes and a referee */
#define MAX_CHANGES		11		/* settings of one server */
#define MAX_ADDRESSES	8

struct member
{
	const char *name;			/* as the administrator calls it */
	const char *given;			/* its connection string, without a password */
	bool		referee;
	struct server s;			/* s.conn: to a database that is there in any case */
	PGconn	   *db;				/* to the cluster's; NULL: there is none yet */
	bool		db_exists;
	const char *password;		/* of the administrator, where one was used */

	/* what it is */
	int			version_num;
	const char *identity;		/* tells servers apart */
	const char *data_directory;
	const char *config_file;
	const char *hba_file;
	const char *locale;			/* encoding and locale of the database, for people */
	const char *create_options; /* ... and for CREATE DATABASE */
	const char *profile;		/* what all nodes must share; NULL: not read */
	const char *cluster_id;		/* NULL: in none */
	const char *node_id;
	bool		has_data;
	bool		here;			/* runs on this machine */

	/* how the others reach it */
	const char *host;
	const char *port;
	const char *address[MAX_ADDRESSES];	/* of host */
	int			naddresses;
	const char *our_address;	/* as the server sees this command; NULL: a Unix socket */

	/* what is to be done */
	struct setting_change changes[MAX_CHANGES];
	int			nchanges;
	const char *old_settings;	/* postgresql.auto.conf before the first change; NULL: none */
	bool		restart;
	bool		hba;
};

struct creation
{
	struct member member[MAX_MEMBERS];
	int			n;				/* with the referee, which is the last */
	int			nodes;
	const char *database;
	const char *default_database;	/* of the first service that names one, or NULL */
	const char *role;			/* by which the nodes log in to each other */
	const char *given_password;	/* NULL: a new password, or that with which the role logs in here */
	const char *nodes_from;		/* network of nodes to come; NULL: not said */
	int			timeout_s;
	struct cluster_choices choices;
	bool		may_ask;		/* an administrator is there to make them */
	const char *inherited;		/* the databases of the cluster that the server was copied from, or NULL */
	const char *former_link;	/* a promoted standby: options of the former nodes' connection strings; or NULL */
	bool		keeps_role;		/* ... which are all that the role needs to log in */
	bool		lacks_scram;	/* ... and it could not pass the lines that we add to pg_hba.conf */
	bool		needs_restart;	/* ... whose settings were changed beforehand */

	const struct member *model; /* new databases are copies of its database */
	struct table *table;
	int			to_mend;
	int			by_hand;		/* only a person can */
	int			unreachable;
	bool		joined;			/* the nodes are one cluster already */
	bool		exists;			/* ... and with the referee, if one is wanted */
};

/* ---- cluster_create.c ---- */
/* The command itself.  Of *c, only the fields for a promoted standby may be set. */
extern enum mtm_exit cluster_create(const struct invocation *inv, struct creation *c);
extern enum mtm_exit check_nodes_from(const struct invocation *inv);

/* ---- cluster_create_successor.c: for a promoted or restored copy; all can be repeated ---- */
/* Notes in the home of a copy that it succeeds that cluster from now on */
extern enum mtm_exit record_ancestor(const struct server *home, const char *cluster);
extern bool settings_need_restart(const struct server *home);
/* Call these before and after the copy becomes a node, in either mode */
extern enum mtm_exit successor_prepare(const struct server *home);
extern enum mtm_exit successor_finish(const struct server *home);
/* Makes it the first node of an asynchronous cluster, which others reach at "conninfo" */
extern enum mtm_exit successor_create_asynchronous(const struct server *home, const char *conninfo);

/* ---- preflight_connect.c ---- */
/* Connects, or again after a restart; false: *error tells why */
extern bool member_connect(const struct creation *c, struct member *m, const char **error);
extern void member_disconnect(struct member *m);
extern PGconn *member_open_database(struct member *m, const char *database, const char **error);
/* Fills host, port and address */
extern void member_locate(struct member *m);
/* Nobody on another machine can reach it by what was given */
extern bool member_is_local_only(const struct member *m);
extern bool member_wants_tls(const struct member *m);
/* How the others log in; password NULL: without */
extern const char *member_conninfo(const struct creation *c, const struct member *m, const char *password);
/* That the nodes log in to: the cluster's, or the referee's own */
extern const char *server_database(const struct creation *c, const struct member *m);
/* From where m connects to the server "to"; returns how many */
extern int	member_sources(const struct member *m, const struct member *to, const char **sources);
#define MAX_SOURCES		(MAX_ADDRESSES + 2)
/* Lines for pg_hba.conf of m that let all members in */
extern const char *login_lines(const struct creation *c, const struct member *m);

/* Did we log in as the nodes' role ourselves? */
extern bool is_nodes_role(const struct creation *c, const struct member *m);

/* ---- preflight.c ---- */
extern void preflight(struct creation *c);

/* ---- cluster_create_choices.c ---- */
/* Once the servers are connected: reads what a copy inherits, or else proposes a standard cluster */
extern void complete_choices(struct creation *c);
/* For a copy, these announce its databases, save them before the cluster is created, and add them afterwards */
extern void tell_inheritance(const struct creation *c);
extern enum mtm_exit save_inheritance(const struct creation *c);
extern enum mtm_exit inherit_databases(const struct creation *c);

/* ---- cluster_create_passwords.c ---- */
/* Either may be NULL */
extern bool is_scram_of(const char *verifier, const char *password);
/*
 * Roles of both whose password is not stored alike: their names, or statements that make it
 * so.  A pool logs in on all nodes with what one of them has stored.  NULL: none.
 */
extern const char *other_passwords(const struct creation *c, const struct member *from, const struct member *to,
								   bool as_statements);

/* ---- cluster_create_copy.c ---- */
/* Creates the roles and memberships that "to" lacks */
extern enum mtm_exit copy_roles(const struct creation *c, const struct member *from, const struct member *to);
/* The database of "to" is new, and all roles exist there */
extern enum mtm_exit copy_database(const struct member *from, const struct member *to);
extern enum mtm_exit copy_extensions(const struct member *from, const struct member *to);
/* In one transaction, and without logging them; NULL or "": nothing */
extern enum mtm_exit run_statements(const struct server *s, const char *statements);

/* ---- cluster_create_prepare.c ---- */
/* *password is that of the nodes' role */
extern enum mtm_exit mend(struct creation *c, const char **password);

/* ---- cluster_create_restart.c ---- */
/* What restarts it, as a person types it */
extern const char *restart_command(const struct member *m);
/* Can this process do that? */
extern bool can_restart(const struct member *m);
extern enum mtm_exit restart_members(struct creation *c);
/* The same without a preflight, for one server on this machine.  c->member[0] is connected afterwards. */
extern enum mtm_exit restart_local_server(struct creation *c, const char *conninfo, const char *dir);

#endif							/* CLUSTER_CREATE_H */
