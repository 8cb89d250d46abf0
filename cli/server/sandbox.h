/*-------------------------------------------------------------------------
 *
 * sandbox.h
 *		A cluster in one directory of this machine.
 *
 * Layout of the directory
 *	 sandbox.conf			what the sandbox is; its presence marks the directory
 *	 pgpass					the superuser's password, unless every user is trusted
 *	 nodeN/					data directory of node N
 *	 nodeN.log				what initdb, pg_ctl and the server of node N said
 *	 referee/, referee.log	the same of the referee, if there is one
 *	 pgbin-VERSION			where the programs of upgraded nodes are
 *	 .s.PGSQL.PORT			sockets
 *	 haproxy/, pgbouncer/	with --proxy: configuration, admin socket, what they said
 *
 * The directory and all in it belong to the user that the servers run as.
 * Run as root, a command does its work as that user: root itself only makes
 * and removes the directory.
 *
 * A superuser can run programs as that user, so by default nobody else may
 * log in.  The directory is closed to others, which protects the sockets and
 * the logs, and TCP connections need a password.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SANDBOX_H
#define SANDBOX_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "../base/command.h"
#include "../base/process.h"

#define SANDBOX_MAX_NODES 16
#define SANDBOX_MARKER "sandbox.conf"
#define SANDBOX_PGBIN_FILE "%s/pgbin-%d"
#define SANDBOX_SUPERUSER "postgres"
#define SANDBOX_HOST "127.0.0.1"

struct sandbox
{
	const char *dir;			/* absolute */
	uid_t		owner;
	int			nodes;
	int			servers;		/* the nodes, and after them the referee */
	int			port;			/* of node 1 */
	int			http_port;		/* of node 1; 0: none, and not kept in the marker file */
	const char *database;
	const char *pgbin;
	bool		proxy;			/* with HAProxy and PgBouncer */
	bool		private;		/* false: it trusts every user of the machine */
};

/* sandbox.c */
/* libpq and PostgreSQL's programs must see nothing of the caller's PG* variables */
extern void sandbox_clear_environment(void);
extern bool is_postgres_variable(const char *entry);
extern enum mtm_exit sandbox_open(const char *dir, struct sandbox *sb);
extern enum mtm_exit sandbox_write_marker(const struct sandbox *sb);
/* The NODE argument: *node is 0 when it was not given */
extern enum mtm_exit sandbox_node_argument(const struct sandbox *sb, const char *word, int *node);
/* Only the owner and root may act on the servers */
extern enum mtm_exit sandbox_check_owner(const struct sandbox *sb);
/* "node 2", "the referee" */
extern const char *sandbox_server_name(const struct sandbox *sb, int server);
/* As the NODE argument: "2", "referee" */
extern const char *sandbox_server_word(const struct sandbox *sb, int server);
extern bool sandbox_is_referee(const struct sandbox *sb, int server);
extern const char *sandbox_data_dir(const struct sandbox *sb, int node);
extern const char *sandbox_log(const struct sandbox *sb, int node);
extern const char *sandbox_password_file(const struct sandbox *sb);
/* For clients.  A private sandbox is reached through its sockets, so that roles need no password. */
extern const char *sandbox_conninfo(const struct sandbox *sb, int node, const char *database);
/* For the links between servers, whose addresses also go into the configuration of proxies */
extern const char *sandbox_link_conninfo(const struct sandbox *sb, int node, const char *database);
/* As the superuser, to any port of the sandbox */
extern const char *sandbox_port_conninfo(const struct sandbox *sb, const char *host, int port, const char *database);

/*
 * Servers as a set: bit N is node N, the referee has the bit after the last
 * node's.  These print what went wrong, by server.
 */
typedef uint32_t node_set;

#define NODE_BIT(n) ((node_set) 1 << (n))
extern node_set sandbox_all(const struct sandbox *sb);

/* sandbox_pgbin.c: where PostgreSQL's programs are, checked */
extern enum mtm_exit pgbin_find(const char *option, const char **pgbin);
/* and the extension is installed for them */
extern enum mtm_exit sandbox_find_pgbin(const char *option, const char **pgbin);

/* Their major version; 0 if it is unknown */
extern int	pgbin_major(const char *pgbin);
/* sb->pgbin, unless the server has been upgraded */
extern const char *sandbox_server_pgbin(const struct sandbox *sb, int server);

#endif							/* SANDBOX_H */
