/*-------------------------------------------------------------------------
 *
 * find.h
 *		Which backup restores a given time.
 *
 *-------------------------------------------------------------------------
 */
#ifndef FIND_H
#define FIND_H

#include <stdint.h>

#include "../base/command.h"
#include "repository.h"

#define STAMP_LEN		26		/* of a time in pg_waldump's format, which sorts as text */

/* What a stanza would restore */
struct candidate
{
	struct candidate *next;
	const struct stanza *stanza;
	const char *label;			/* of its last backup before the target, or NULL */
	const char *first_segment;
	const char *last_segment;	/* that the backup needs to become consistent */
	unsigned long origin;
	uint64_t	base;			/* position when that backup began; a lower bound if it is manual */
	uint64_t	position;		/* at the target */
	char		last_commit[STAMP_LEN + 1];
	long long	active;			/* the later of that commit and the backup's end */
	bool		unplaced;		/* a manual backup, after which the WAL shows no position */
	bool		reaches;		/* has a later transaction, at which recovery can stop */
	bool		restarted;		/* between its last replicated commit and that transaction */
	bool		uncertain;		/* it may have missed transactions, and a warning has said why */
	bool		older;			/* the cluster is known to have had a later state */
};

struct search
{
	time_t		seconds;
	const char *stamp;			/* the same, exactly and in UTC */
	const char *pgbin;			/* or NULL */
	uint64_t	highest;		/* position at the target in this cluster, even beyond a gap */
	bool		failed;			/* the current stanza cannot be read */
	bool		incomplete;		/* some stanza could not, and a message has named it */
	struct stanza *stanzas;
	struct candidate *found;	/* the best of each cluster */
};

/* Searches for the time in the first argument.  OK means that s->found is not empty. */
extern enum mtm_exit backup_search(const struct invocation *inv, struct search *s);
/* The programs of a major version, preferably "given".  NULL: an error was printed */
extern const char *backup_pgbin(const char *given, int version);

#endif							/* FIND_H */
