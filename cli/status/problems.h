/*-------------------------------------------------------------------------
 *
 * problems.h
 *		The list of problems that the status commands print.
 *
 * The nodes diagnose themselves with mtm.problems().  mtm adds only what no single
 * node can know, such as a failed connection or a comparison of their answers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PROBLEMS_H
#define PROBLEMS_H

#include <libpq-fe.h>
#include <stdbool.h>
#include <stdio.h>

struct invocation;

/* In ascending order, as in docs/reference/problems.md */
enum severity
{
	SEVERITY_NOTICE,
	SEVERITY_RISK,
	SEVERITY_ERROR,
	SEVERITY_DIFFERENCE,
	SEVERITY_OUTAGE
};

struct problem
{
	struct problem *next;
	int			node;			/* 0 if it concerns the whole cluster */
	const char *code;
	enum severity severity;
	const char *text;
	const char *remedy;			/* this and the following may be NULL */
	const char *if_lost;
	const char *to_replace;
};

/* Begins as {0}, or with a target */
struct problems
{
	struct problem *first;
	const char *target;			/* the options that select the cluster, for remedies */
	const struct invocation *inv;	/* if set, the same for remedies in a certain database */
};

extern struct problem *problem_add(struct problems *list, const char *code, enum severity severity, int node,
								   const char *text, const char *remedy);
/* For a node that we could not query; node 0 is the one that was asked first */
extern void problem_add_connection(struct problems *list, int node, bool refused, const char *text);

/*
 * Adds the rows of mtm.problems() that meet an SQL condition.  Returns an error message or NULL.
 * A node's own account of its outage replaces what the list says about that.
 */
extern const char *problems_read(struct problems *list, PGconn *conn, int timeout_ms, const char *condition);
/* Adds the local problems of another node, for a monitoring role that cannot log in there */
extern bool problems_read_relayed(struct problems *list, PGconn *conn, int timeout_ms, int node);

/* The first with that code or severity; node 0 stands for any.  NULL if there is none. */
extern struct problem *problem_by_code(const struct problems *list, const char *code, int node);
extern struct problem *problem_by_severity(const struct problems *list, enum severity severity, int node);

extern void problems_print(FILE *out, const struct problems *list);
/* A further member of a JSON object, preceded by a comma */
extern void problems_print_json(FILE *out, const struct problems *list);

#endif							/* PROBLEMS_H */
