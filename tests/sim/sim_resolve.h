/*-------------------------------------------------------------------------
 *
 * sim_resolve.h
 *		The servers of sim_resolve.c.
 *
 * Every table has a key, two unique columns, two foreign keys and a plain column.  A history
 * chooses what the foreign keys refer to, their actions, and which columns are NOT NULL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SIM_RESOLVE_H
#define SIM_RESOLVE_H

#include "merge/resolve.h"

#define MAX_NODES	4
#define TABLES		3
#define TABLE_KEYS	8
#define KEYS		(TABLES * TABLE_KEYS)
#define MAX_ENTRIES 2000
#define MAX_CHANGES 128
#define MAX_RECORDS 2000
#define MAX_WRITES	20000

#define TABLE_OF(key)	((key) / TABLE_KEYS)

/* The first four are also the numbers of the constraints.  The value 0 is null. */
enum column
{
	UNIQUE_1, UNIQUE_2, FOREIGN_1, FOREIGN_2, PLAIN, KEY, COLUMNS
};

#define CONSTRAINTS 4

struct merge_image
{
	int			value[COLUMNS]; /* KEY holds the key plus one; PLAIN is different for each write */
	int			identity;		/* for the checks only; survives a change of the key */
};

static inline int
key_of(const struct merge_image *image)
{
	return image->value[KEY] - 1;
}

struct table
{
	enum merge_constraint kind[CONSTRAINTS];
	bool		not_null[CONSTRAINTS];
	int			parent[CONSTRAINTS];
	enum column target[CONSTRAINTS];
	bool		merges_duplicates;
	bool		one_per_parent; /* the constraint UNIQUE_2 is on the column FOREIGN_1 */
	bool		keyed_by_parent;	/* its key is FOREIGN_1, which refers to the table before it */
};

struct change
{
	struct merge_change c;
	int			key;
	const struct merge_image *image;
	bool		moved;			/* a deletion; the next change inserts the row again */
	struct merge_item *survivor;	/* of a discarded duplicate */
};

struct entry
{
	merge_version version;
	struct merge_seen seen;
	bool		is_repair;
	int			n;
	struct change change[MAX_CHANGES];
};

struct node
{
	int			id;
	int			skew;
	merge_version clock;
	merge_version horizon;
	int			streak;			/* for merge_backoff() */
	int			pause;			/* steps in which it does not merge */
	struct merge_seen seen;
	const struct merge_image *row[KEYS];
	struct merge_row version[KEYS];
	int			n_records[KEYS];
	const struct change *discarded_by[KEYS];	/* the latest change that has named a survivor */
	int			n_log;
	int			fetched[MAX_NODES];
	struct entry *log[MAX_ENTRIES];
	struct merge_record records[KEYS][MAX_RECORDS];
};

/* Deliberate mistakes, which the checks must catch */
enum mutation
{
	NO_MUTATION, NO_RECORDS, NO_MOVES, NO_DISPLACED, NOTHING_SEEN, ALL_SEEN, REPAIR_EACH_CHANGE, REPAIR_STAYS_HOME,
	REPAIR_NOT_LOGGED, NOT_DECLARED, SURVIVOR_NOT_SENT, MUTATIONS
};

/* ---- sim_resolve.c ---- */

extern struct table tables[TABLES];
extern enum mutation mutation;
extern int	now;
extern bool verbose;

extern int	rnd(int n);
extern _Noreturn void fail(const char *why);
/* Zeroed, and freed after the history */
extern void *allocate(size_t size);
/* A line of the conflict history */
extern void log_conflict(const struct merge_image *discarded, enum merge_outcome outcome);

/* ---- sim_resolve_node.c ---- */

extern struct merge_image *copy_image(const struct merge_image *image);
extern bool refers_to(const struct merge_image *child, int c, const struct merge_image *parent);
extern bool has_required_values(const struct merge_image *image);
extern bool is_violated(const struct merge_image *const *rows, int c, const struct merge_image *image);

extern struct entry *begin_entry(struct node *x);
/* Either image may be NULL, and their keys may differ */
extern void write_row(struct node *x, struct entry *e, const struct merge_image *old, const struct merge_image *image);
extern void commit_entry(struct node *x, struct entry *e);
/* Merges its log up to this position, in one transaction; returns false if nothing was to be done */
extern bool fetch(struct node *x, const struct node *from, int upto);

#endif
