/*-------------------------------------------------------------------------
 *
 * find.h
 *		What pgBackRest's repositories contain, and which backup restores a given time.
 *
 * A cluster's "ancestors" are those that it was restored, promoted or forced from: words of the form
 * CLUSTER@TIME, oldest first, where TIME is the Unix time at which the next cluster began.
 *
 *-------------------------------------------------------------------------
 */
#ifndef FIND_H
#define FIND_H

#include <jansson.h>
#include <stdint.h>

#include "../base/command.h"
#include "../base/text.h"

#define SAVED_CONFIGURATION "pg_multimaster/backup.conf"	/* a directory, filled before each backup */
#define LIST_FILES		"--repo=%d --recurse --sort=asc repo-ls "	/* prints an object that is sorted by path */
#define STAMP_LEN		26		/* of a time in pg_waldump's format, which sorts as text */

/* One stanza in one repository */
struct stanza
{
	struct stanza *next;		/* by name, so those of a cluster are adjacent */
	const char *name;
	char		cluster[9];
	unsigned	node;
	int			repo;
	int			version;		/* of PostgreSQL */
	json_t	   *backups;		/* oldest first */
	long long	newest;			/* when the last backup ended, or 0 */
	long long	newest_full;	/* when the last full one began, or 0 */
	const char *ancestors;		/* from the newest annotations; "" without any */
	const char *members;		/* connection strings without passwords, separated by tabs */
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
	char		last_commit[STAMP_LEN + 1];
	long long	active;			/* the later of that commit and the backup's end */
	bool		unplaced;		/* a manual backup, after which the WAL shows no position */
	bool		reaches;		/* has a later transaction, at which recovery can stop */
	bool		restarted;		/* between its last replicated commit and that transaction */
	bool		uncertain;		/* ... and no other stanza shows that it missed nothing */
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

/* The output of a shell command, of any length.  Does nothing if *failed is set, and sets it after printing an error. */
extern struct text_list lines_of(const char *command, bool *failed);
/* The JSON that a pgBackRest command prints, which is never freed; *failed as above */
extern json_t *repository_ask(const char *words, bool *failed);
/* All stanzas of mtm, or those with that name.  Names what cannot be read, and sets *failed then. */
extern struct stanza *repository_stanzas(const char *name, bool *failed);
extern long long last_archived(const struct stanza *s, bool *failed);
/* object.key, or object.key.inner; "" or 0 if it is missing */
extern const char *text_at(const json_t *object, const char *key, const char *inner);
extern long long number_at(const json_t *object, const char *key, const char *inner);
/* When that cluster got its successor; 0 if it is not an ancestor */
extern long long succeeded_at(const char *ancestors, const char *cluster);

/* Searches for the time in the first argument.  OK means that s->found is not empty. */
extern enum mtm_exit backup_search(const struct invocation *inv, struct search *s);
/* The programs of a major version, preferably "given".  NULL: an error was printed */
extern const char *backup_pgbin(const char *given, int version);

#endif							/* FIND_H */
