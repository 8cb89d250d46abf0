/*-------------------------------------------------------------------------
 *
 * verify.h
 *		What the files of verify/ share.
 *
 * The server compares the nodes.  We divide the work into tasks, run them over
 * one or more connections, and print the results.  A task that fails or never
 * runs is reported as "not compared", so it cannot be mistaken for "same".
 *
 *-------------------------------------------------------------------------
 */
#ifndef VERIFY_H
#define VERIFY_H

#include "../base/escape.h"
#include "../base/text.h"
#include "../server/cluster_view.h"

#define USE_SERVER_ENCODING "SELECT set_config('client_encoding', getdatabaseencoding(), false)"

/* The verdict on several things is the greatest of theirs */
enum verdict
{
	VERDICT_SAME,
	VERDICT_NEEDS_REVIEW,		/* equal, but not known to be correct */
	VERDICT_NOT_COMPARED,
	VERDICT_DIFFERS
};

/* A difference, or the verdict on a table, the definitions or an index.  Texts are not escaped yet. */
struct finding
{
	const char *kind;			/* row, partition, object; table, definitions, index, database; unacknowledged, foreign key */
	const char *name;
	enum verdict verdict;
	uint32_t	nodes;			/* those compared; bit N is node N */
	uint32_t	odd_nodes;
	int64_t		rows;
	int64_t		differences;
	const char *key;			/* this and the following may be NULL */
	const char *property;
	const char *values;			/* JSON */
	const char *detail;
	const char *database;
};

/* Which databases a command works on */
enum verify_scope
{
	SCOPE_CURRENT,
	SCOPE_ALL,
	SCOPE_DEFAULT				/* all in a standard cluster, otherwise the current one */
};

struct verify
{
	const struct invocation *inv;
	PGconn	   *conn;			/* to the node that coordinates */
	int			my_id;
	uint32_t	nodes;			/* members with data */
	uint32_t	joining;		/* members that do not have all data yet */
	int			timeout_ms;
	int			jobs;
	int			rate;			/* kB per second and node, all jobs together; 0: no limit */
	int			max_rows;
	bool		exact;
	bool		indexes;
	bool		all_databases;	/* then conn is in the home */
	struct databases databases;
	struct text_list unreachable;	/* databases that have been reported as not compared */
	bool		quarantine_stays;	/* the nodes are equal, but one could not be returned to service */
	const char *tables;			/* array of OIDs on that node; NULL: compare everything */
	const char *index_tables;	/* SQL expression: check only the indexes of these; may be NULL */

	struct finding *findings;
	int			nfindings;
	int			capacity;
};

/* ---- session.c ---- */

/* Reads the options, connects, and checks version and privileges.  Errors are printed. */
extern enum mtm_exit verify_open(const struct invocation *inv, enum verify_scope scope, struct verify *v);
extern void verify_close(struct verify *v);

/* Sets v->tables from the command's arguments.  Errors are printed. */
extern enum mtm_exit verify_name_tables(struct verify *v);

/* A new session on that node, without a statement timeout; NULL, silently, if there is none */
extern PGconn *verify_connect(const struct verify *v, int node);

/* The same on the coordinator, in another database */
extern PGconn *verify_connect_database(const struct verify *v, const char *name, const char **error);

/* Updates v->databases, or returns false */
extern bool verify_read_databases(struct verify *v);

/* Prints "WHAT: the server's message", clears the result, and returns the exit code for it */
extern enum mtm_exit verify_failed(PGconn *conn, PGresult *result, const char *what);
extern bool verify_has_sqlstate(const PGresult *result, const char *prefix);

/* ---- databases.c ---- */

/* "part" is a copy of the comparison with a session in one database, and without findings */
typedef void (*verify_step) (struct verify *part, void *arg);

/* Runs it in the session's database and, with v->all_databases, in the others.  Collects the findings. */
extern void verify_each_database(struct verify *v, verify_step step, void *arg);

/* ---- tasks.c ---- */

struct task
{
	int			node;			/* where it runs */
	const char *sql;
	int64_t		bytes;			/* its share of the progress bar */
	struct text_list names;		/* what it examines */

	/* Called exactly once.  If there is an error, result is NULL or a failed one. */
	void		(*finish) (struct verify *v, const struct task *task, const PGresult *result, const char *error);
	struct task *next;
};

/* Runs the list from its end, v->jobs tasks at a time on each node, until a signal arrives */
extern void tasks_run(struct verify *v, struct task *tasks, const char *activity);

/* Like connection_query(), but waits as long as the server is alive, or until a signal */
extern PGresult *query_patiently(const struct verify *v, PGconn *conn, const char *sql);

/* ---- progress_bar.c ---- */

extern void progress_bar_begin(const char *activity, int64_t total_bytes, bool quiet);
extern void progress_bar_show(int64_t bytes);
extern void progress_bar_end(void);

/* ---- compare.c, indexes.c, resume.c ---- */

/*
 * Replaces v->findings with those of a new comparison, and records the outcome for
 * "mtm status".  If all databases are the same, quarantined nodes return to service.
 * Returns MTM_EXIT_OK if there is something to report, whatever the verdict is.
 */
extern enum mtm_exit verify_run(struct verify *v);

extern void verify_indexes(struct verify *v);

/* Read the position before a comparison, and end the quarantines if it finds no difference; false if that fails */
extern const char *quarantine_position(const struct verify *v);
extern bool quarantine_end(const struct verify *v, const char *position);

/* ---- review.c ---- */

/*
 * Adds findings for unacknowledged entries of mtm.differences, and for violated foreign keys of
 * their tables.  all_entries: check the tables of acknowledged entries too.  more_tables: an SQL
 * expression for further ones, or NULL.
 */
extern void verify_review(struct verify *v, bool all_entries, const char *more_tables);

/* Acknowledges the entries, except on nodes where they have left orphans.  False after a failure. */
extern bool verify_acknowledge(struct verify *v);

/* ---- report.c ---- */

extern void verify_add(struct verify *v, struct finding finding);

/* Adds the rows of mtm.verify_tables() or mtm.verify_objects() */
extern void verify_add_result(struct verify *v, const PGresult *result);

/* The findings of one kind, or of all for NULL, combined; *count may be NULL */
extern struct finding verify_total(const struct verify *v, const char *kind, int *count);
extern const char *verdict_name(enum verdict verdict);

/* "1,2" */
extern const char *node_list(uint32_t nodes);

/* Like verify_print(), but without a summary: for a review that follows no comparison */
extern enum mtm_exit verify_print_review(const struct verify *v);

/* Prints the findings, a summary and hints; returns the exit code for the verdict */
extern enum mtm_exit verify_print(const struct verify *v);

#endif							/* VERIFY_H */
