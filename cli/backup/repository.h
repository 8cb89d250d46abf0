/*-------------------------------------------------------------------------
 *
 * repository.h
 *		What pgBackRest's repositories contain.
 *
 * A cluster's "ancestors" are those that it was restored, promoted or forced from: words of the form
 * CLUSTER@TIME, oldest first, where TIME is the Unix time at which the next cluster began.
 *
 * A function with the argument "failed" sets it after printing an error, and does nothing if it is already set.
 *
 *-------------------------------------------------------------------------
 */
#ifndef REPOSITORY_H
#define REPOSITORY_H

#include <jansson.h>

#include "../base/text.h"

#define SEGMENT_LEN		24		/* of a WAL file's name */

#define SAVED_CONFIGURATION "pg_multimaster/backup.conf"	/* a directory, filled before each backup */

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

/* The Unix times of the oldest and the newest file in a stanza's archive */
struct archive_times
{
	long long	first;
	long long	last;
};

/* The output of a shell command, of any length */
extern struct text_list lines_of(const char *command, bool *failed);
/* The JSON that a pgBackRest command prints, which is never freed */
extern json_t *repository_ask(const char *words, bool *failed);
/* All files below a directory, as an object that is sorted by path */
extern json_t *repository_files(int repo, const char *directory, bool *failed);
/* All stanzas of mtm, or those with that name.  Goes on after one that cannot be read. */
extern struct stanza *repository_stanzas(const char *name, bool *failed);
/* Both are 0 if the stanza is not in its repository */
extern struct archive_times archive_times(const struct stanza *s, bool *failed);
/* object.key, or object.key.inner; "" or 0 if it is missing */
extern const char *text_at(const json_t *object, const char *key, const char *inner);
extern long long number_at(const json_t *object, const char *key, const char *inner);
/* When that cluster got its successor; 0 if it is not an ancestor */
extern long long succeeded_at(const char *ancestors, const char *cluster);

#endif							/* REPOSITORY_H */
