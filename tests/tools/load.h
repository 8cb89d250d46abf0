/*-------------------------------------------------------------------------
 *
 * load.h
 *		mtmload: clients on several nodes, and what they were told.
 *
 * load.c runs the clients of a workload and prints a summary; client.c is one
 * client's connection and transactions; clear.c says which errors a client can
 * make sense of; nodes.c waits until all nodes hold the
 * same; verify.c compares them; each work_*.c is a workload with an invariant
 * that it checks itself.
 *
 *-------------------------------------------------------------------------
 */
#ifndef LOAD_H
#define LOAD_H

#include <jansson.h>
#include <libpq-fe.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "util.h"

/*
 * What became of a transaction.  FAILED: the client was told that it did not
 * happen.  UNKNOWN: 08007, or the connection was lost after COMMIT was sent.
 */
enum outcome
{
	COMMITTED,
	READ_ONLY,					/* committed, wrote nothing: counted apart */
	FAILED,
	UNKNOWN
};

/* Pseudo SQLSTATEs for what has none */
#define STATE_LOST		"lost"		/* connection lost or no answer in time */
#define STATE_ROLLBACK	"rollback"	/* COMMIT was answered with ROLLBACK */

struct load;
struct client;

struct workload
{
	const char *name;
	const char *setup;			/* statements for the first node */
	const char *expected;		/* SQLSTATEs that may occur besides 40001, 40P01 */
	int			extra_per_node; /* clients besides --clients-per-node */
	int64_t		max_rounds;		/* > 0: all clients start each step together */

	void		(*start) (struct load *load);	/* may be NULL */
	enum outcome (*step) (struct client *client);

	/* Between two rounds, while no client runs; may be NULL */
	void		(*judge_round) (struct load *load, int64_t round);

	/* All clients have ended and all nodes hold the same */
	void		(*finish) (struct load *load);
};

struct node
{
	const char *conninfo;
	int			number;			/* from 1 */
	bool		is_plain;		/* a stock server, no multimaster */
	pthread_mutex_t lock;		/* protects the rest */
	int64_t		commits;
	int64_t		last_commit_ns;
	int64_t		longest_gap_ns;
	int64_t		connect_failures;
};

struct client
{
	struct load *load;
	struct node *node;
	int			number;			/* from 0, over all nodes */
	int			place;			/* from 0, on its node */
	PGconn	   *conn;			/* NULL: not connected */
	char		sqlstate[16];	/* of the last failure */
	bool		is_unknown;		/* the last failure may have been a commit */
	bool		is_dead;		/* gave up: connection lost without --reconnect */
	uint64_t	random;
	int64_t		round;
	void	   *state;			/* the workload's */
	pthread_t	thread;
};

struct options
{
	int			clients_per_node;
	int			readers;		/* append: how many of them only read */
	bool		one_writer;		/* append: only clients of the first node write */
	double		seconds;
	uint64_t	seed;
	const char *isolation;		/* as in SQL */
	const char *settings;		/* statement run on every connection, or NULL */
	const char *history;		/* append: file to write */
	double		settle_seconds; /* until all nodes must be equal */
	double		answer_seconds; /* until a statement counts as lost */
	bool		may_reconnect;
	bool		only_blocks;	/* append: no transaction is a single statement */
	bool		skip_setup;
	bool		is_strict;		/* errors are judged by clear.c */
};

struct load
{
	const struct workload *workload;
	struct options options;
	struct node *nodes;
	int			node_count;
	struct client *clients;
	int			client_count;
	int64_t		start_ns;
	int64_t		deadline_ns;
	atomic_bool stop;
	pthread_barrier_t round_barrier;
	pthread_mutex_t lock;		/* protects the rest */
	json_t	   *failures;		/* SQLSTATE -> count */
	json_t	   *unexpected;
	json_t	   *anomalies;
	int64_t		anomaly_count;
	int64_t		reads;
	int64_t		unknown;
	json_t	   *details;		/* the workload's part of the summary */
	void	   *state;			/* the workload's */
};

/* --- load.c --- */
extern int64_t now_ns(void);
extern void load_anomaly(struct load *load, const char *format,...)
			__attribute__((format(printf, 2, 3)));
extern void load_detail(struct load *load, const char *name, int64_t value);
extern int64_t load_commits(struct load *load);

/* --- client.c --- */
extern uint64_t client_random(struct client *client, uint64_t below);

/* Connects unless connected; false (after a pause) when that fails */
extern bool client_connect(struct client *client);
extern void client_disconnect(struct client *client);

/*
 * One statement of an open transaction.  NULL: it failed, sqlstate tells why;
 * the transaction was rolled back or the connection is gone.
 */
extern PGresult *client_query(struct client *client, const char *sql, int param_count,
							  const char *const *params);
extern bool client_exec(struct client *client, const char *sql, int param_count,
						const char *const *params);
extern enum outcome client_commit(struct client *client);

/* A statement that is a transaction of its own; result may be NULL */
extern enum outcome client_autocommit(struct client *client, const char *sql, int param_count,
									  const char *const *params, PGresult **result);

/* What became of a transaction whose statement failed */
extern enum outcome client_failed(const struct client *client);

/* --- clear.c --- */

/*
 * May a client of a cluster with faults be told this, and does it say what to
 * do?  hint may be NULL.
 */
extern bool error_is_clear(const char *sqlstate, const char *message, const char *hint);

/* The same for what libpq says of a connection that could not be made */
extern bool connect_error_is_clear(const char *message);

/* --- nodes.c --- */
extern PGresult *node_query(PGconn *conn, const char *sql, bool must_work);
extern int64_t node_number(PGconn *conn, const char *sql);

/*
 * Connects to every node and waits until all are online and have applied the
 * same; NULL (after a message) when that takes too long.  The caller closes.
 */
extern PGconn **nodes_settle(const struct node *nodes, int node_count, double seconds);

/* The same, but others may go on: until all have what any had at the beginning */
extern PGconn **nodes_catch_up(const struct node *nodes, int node_count, double seconds);

extern void nodes_close(PGconn **conns, int node_count);

/*
 * Calls read for every node, all at one applied index; when the index moved
 * meanwhile, for every node again.
 */
extern bool nodes_read_settled(const struct node *nodes, int node_count, double settle_seconds,
							   void (*read) (void *state, PGconn *conn, int node), void *state);

/* --- verify.c --- */
extern int	verify_nodes(const struct node *nodes, int node_count, double settle_seconds);

extern const struct workload work_append;
extern const struct workload work_bank;
extern const struct workload work_counter;
extern const struct workload work_set;
extern const struct workload work_fk;
extern const struct workload work_unique;
extern const struct workload work_forupdate;
extern const struct workload work_advisory;
extern const struct workload work_sequence;

#endif							/* LOAD_H */
