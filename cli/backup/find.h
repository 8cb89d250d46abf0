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
#include "target_time.h"

/* The record that ends a transaction.  Times are in microseconds since 1970. */
struct commit
{
	uint64_t	lsn;			/* 0: there is none */
	uint64_t	position;		/* in the commit order, or 0 */
	int64_t		local_us;		/* by the clock of the stanza's node */
	int64_t		time_us;		/* by the clock of the transaction's origin */
};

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
	uint64_t	highest;		/* the same, even beyond a gap in the archive */
	struct commit last;			/* the last commit up to the target */
	struct commit stop;			/* the first later transaction, before which recovery stops */
	int64_t		ahead_us;		/* near the target: how far the node's clock is ahead of the origins', plus its apply lag */
	struct text_list segments;	/* that recovery can use */
	int			stop_segment;
	long long	active;			/* the later of the last commit and the backup's end */
	bool		damaged;		/* the backup has pages with wrong checksums */
	bool		unplaced;		/* a manual backup, after which the WAL shows no position */
	bool		reaches;		/* has a "stop" */
	bool		restarted;		/* between its last replicated commit and that */
	bool		uncertain;		/* it may have missed transactions, and a warning has said why */
	bool		older;			/* the cluster is known to have had a later state */
};

struct search
{
	int64_t		target_us;
	time_t		seconds;		/* the same, rounded down */
	bool		is_latest;
	const char *pgbin;			/* or NULL */
	const char *only;			/* the stanza to choose, or NULL; the others are still compared with it */
	bool		failed;			/* the current stanza cannot be read */
	bool		incomplete;		/* some stanza could not, and a message has named it */
	struct stanza *stanzas;
	struct candidate *found;	/* the best of each cluster */
};

/* Searches for the time in the first argument.  OK means that s->found is not empty. */
extern enum mtm_exit backup_search(const struct invocation *inv, struct search *s);
/* Prints the reasons why the candidate might not be the state at the target, unless the search has, and returns false if there are any */
extern bool backup_is_exact(const struct search *s, const struct candidate *c);
/* The programs of a major version, preferably "given".  NULL: an error was printed */
extern const char *backup_pgbin(const char *given, int version);

#endif							/* FIND_H */
