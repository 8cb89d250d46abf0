/*-------------------------------------------------------------------------
 *
 * inventory.h
 *		What exists only on a server that is about to be rebuilt.
 *
 *-------------------------------------------------------------------------
 */
#ifndef INVENTORY_H
#define INVENTORY_H

#include "../standby/standby.h"

struct inventory
{
	/* set by the caller */
	const struct standby *s;
	const struct primary *source;
	int			node;
	const char *options;		/* of the server's command line */
	const char *host;			/* as the other nodes reach it */
	const char *port;
	const char *database_oid;	/* of the home; NULL: no database is replicated */
	const char *scratch;		/* a file that may be overwritten */
	bool		discard_rows;
	bool		discard_all;

	/* set by inventory_take() */
	bool		running;
	struct text_list lost;		/* each thing that a rebuild would destroy, in words */
	int			lost_rows;		/* how many of them are contents of local or unlogged relations */
};

/* Leaves the server running or stopped, as it was */
extern enum mtm_exit inventory_take(struct inventory *v);

/* Prints what would be lost; if there is anything, refuses unless it is to be discarded */
extern enum mtm_exit inventory_judge(const struct inventory *v);

/* ---- inventory_query.c ---- */

/* Adds the rows of a one-column query in one of the server's databases.  false: it did not answer */
extern bool inventory_query(const struct inventory *v, const char *database, const char *sql, struct text_list *rows);

#endif							/* INVENTORY_H */
