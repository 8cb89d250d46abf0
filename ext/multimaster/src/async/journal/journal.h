/*-------------------------------------------------------------------------
 *
 * journal.h
 *		What a node of an asynchronous cluster writes down for the others.
 *
 * There is no common log: a commit asks nobody.  Its changes go into the node's
 * journal, a table, in the same transaction; the others fetch them (replication/async_merge/).  What
 * arrives may be older than what is here, so each row that was changed has its
 * version remembered until nobody can send an older one (core/merge/merge.h).
 *
 *	 clock.c		numbers that are greater than all before, on every node
 *	 state.c		what is known of the others, in memory and on disk
 *	 generations.c	the tables, which are emptied in turn
 *	 indexes.c		... and their indexes
 *	 versions.c		rows that were changed lately
 *	 filter.c		... and that most others were not
 *	 cells.c		versions of single columns
 *	 shares.c		what concurrent upserts have added to a counter
 *	 images.c		earlier states of rows, for conflict resolution
 *	 deleted.c		the same before version 1.6 of the extension: deleted rows only
 *	 seen.c			what the origin of an entry had merged
 *	 write.c		a transaction's changes into the journal, at its commit
 *	 read.c			mtm.read_journal()
 *	 own_timeline.c	this server's starts, to detect a restored data directory
 *	 timelines.c	... and those of the other nodes
 *	 wait.c			until changes have arrived
 *	 gate.c			tables closed to writers, while definitions change
 *
 * J1. A number is taken and entered as in commit in one step, and stays so until the
 *	   transaction is visible or gone.  A reader looks for the lowest one in commit, then
 *	   takes its snapshot, and returns what is below: nothing older follows.  A statement
 *	   that was stored may still happen when its transaction is gone, or after a start: it
 *	   stays in commit until that is known.  So no horizon passes it, and all get it before
 *	   the rows that follow.
 * J2. What is answered is on this node's disk.
 * J3. A number that was given or promised is below the bound in pg_multimaster/clock,
 *	   and the clock begins there after a start.
 * J4. The horizon is on disk before anybody uses it.  It never goes back.
 * J5. It moves while sessions commit.  What is said of a row that was forgotten goes by a
 *	   horizon that was read after the row was looked up, so that it lies behind its birth.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOURNAL_H
#define MTM_JOURNAL_H

#include "postgres.h"

#include "access/xact.h"
#include "datatype/timestamp.h"
#include "lib/stringinfo.h"
#include "utils/rel.h"
#include "utils/snapshot.h"

#include "core/merge/merge.h"
#include "capture/writeset/capture.h"
#include "base/node/node.h"
#include "cells.h"
#include "gate.h"
#include "images.h"
#include "timelines.h"

#define MTM_GENERATIONS		3

/* sqlserver_rejected_establishment_of_sqlconnection: to a node that was taken out */
#define MTM_PARTED_SQLSTATE	"08004"

/* The node that gave a number */
static inline int
mtm_version_node(merge_version version)
{
	return (int) (version & (MERGE_STEP - 1)) + 1;
}

/* When, by that node's clock */
static inline TimestampTz
mtm_version_time(merge_version version)
{
	return (TimestampTz) (version >> 12);
}

typedef struct MtmJournal
{
	LWLock	   *lock;			/* over what is read from or written to the tables and the
								 * clock's file */
	bool		loaded;			/* lock: the fields below are those of the tables */

	slock_t		mutex;			/* protects what follows, up to in_commit */
	merge_version clock;		/* newest number given, or seen */
	merge_version start_clock;	/* ... when the server started: no earlier life has promised more */
	merge_version start_time;	/* ... as the server's clock said: what this life promises is above */
	merge_version promised;		/* by this life, or given */
	TimestampTz run_started;	/* identifies the current run (own_timeline.c); 0: not recorded yet */
	uint64		withdrawals;	/* counts mtm_progress_withdraw() */
	merge_version bound;		/* J3 */
	merge_version horizon;		/* J4 */
	merge_version upto[MTM_MAX_NODES + 1];	/* all of that node up to here is visible here */
	merge_version confirmed[MTM_MAX_NODES + 1]; /* all of this node up to here is visible there */
	int			current;		/* generation that is written now */
	int64		serial[MTM_GENERATIONS];	/* order of use; 0: empty */
	merge_version end[MTM_GENERATIONS];	/* nothing newer is in it; of those used before */
	uint64		written;		/* transactions since the start */
	uint64		hurried;		/* counts mtm_journal_skip_send_delay() */
	TimestampTz answered_at[MTM_MAX_NODES + 1]; /* by that node, a question of this one */
	uint64		bytes;			/* of the journal, lately */
	int64		clock_ahead_us[MTM_MAX_NODES + 1];	/* its clock, of this node's; PG_INT64_MIN: unknown */
	merge_version own_newest;	/* this node has written nothing above it */
	TimestampTz deleted_at;		/* of the newest row of mtm.deleted_rows */
	int			joining;		/* session of mtm.join_cluster(); 0: none */
	int			closed_by;		/* session that keeps writers out; 0: none */
	int			allowed;		/* ... but for this process */
	volatile int yielding;		/* that process, if other DDL may abort it; only it writes this */
	merge_version unsettled;	/* a statement that was stored here, and may have happened: until
								 * that is known, writers are kept out, too; 0: none */
	bool		confined;		/* only the relations listed in gate.c are closed */
	bool		rotating;		/* the current generation may be changing (replication/async_merge/exchange.c, X4) */
	uint32		dropped;		/* removed nodes, see R1 and R2 in replication/async_merge/removed.c */
	uint32		collected;
	bool		settling;		/* the exchange process asks the others about it */
	bool		statements_changed; /* mtm.statements is to be read again */

	/* J1: by pgprocno; written with mutex held, cleared without */
	pg_atomic_uint64 *in_commit;
	int			n_processes;

	/* Readers that wait for news: processes, by the node that they serve.  Read without lock */
	pg_atomic_uint32 waiting;
	pg_atomic_uint64 news;		/* counts reasons to read again: commits, mostly */
	pg_atomic_uint64 commit_lsn;	/* end of the newest commit record of an entry */
	pg_atomic_uint32 members_changed;	/* counts */
	pg_atomic_uint32 possible_duplicates;	/* counts; see commands/maintenance/asynchronous.c */
	volatile bool merge_fails;	/* with an error that is unlikely to pass */
	volatile int reader[MTM_MAX_NODES + 1];
	ConditionVariable gate_changed;
	ConditionVariable progressed;	/* upto or confirmed */
	ConditionVariable hurry;	/* hurried */
} MtmJournal;

extern MtmJournal *mtm_journal;

/* In _PG_init() */
extern void mtm_journal_init(void);
/* At the server's start, before anybody is let in.  has_run: this is not the node's first start. */
extern void mtm_journal_start(bool has_run);

/* ---- numbers (clock.c) ---- */

/* So many, from the first on in steps of MERGE_STEP; until the end of the transaction this
 * process is in commit.  generation: where its changes go */
extern merge_version mtm_numbers_take(uint32 n, merge_version *last, int *generation);
/* All numbers that are given from now on are greater than this one */
extern void mtm_numbers_note(merge_version seen);
/* Nothing below this number will become visible any more (J1) */
extern merge_version mtm_numbers_settled(void);
/* This node has given a statement, and does not know whether it has happened */
extern bool mtm_own_statement_is_unsettled(void);
/* Now and then: keep the bound ahead */
extern void mtm_numbers_housekeeping(void);

/* ---- what is known (state.c) ---- */

/* This server becomes a node: its tables begin anew.  All that any node wrote up to there is
 * here; 0: nobody has written anything */
extern void mtm_journal_begin(merge_version position);
/* In a transaction, before any of it is used */
extern void mtm_journal_load(void);
/* This node has no part in the cluster any more, and serves nobody */
extern void mtm_journal_disable_node(MtmCause cause, const char *reason);
extern merge_version mtm_horizon(void);
/* Write and then publish: in a transaction of its own */
extern void mtm_horizon_move(merge_version horizon);
/* In a transaction: all of that node up to here is here.  place: up to which its journal was
 * read.  Visible in upto[] after mtm_progress_publish() */
extern void mtm_progress_write(int node, merge_version upto, merge_version place);
extern void mtm_progress_read(int node, merge_version *upto, merge_version *place);
extern void mtm_progress_publish(const merge_version *upto);
/* Lowers upto[node], which rested on promises of a restored node.  In a transaction. */
extern void mtm_progress_withdraw(int node, merge_version upto);
/* That node has all of this one up to here */
extern void mtm_progress_confirmed(int node, merge_version upto);

/* Columns of mtm.statements */
#define MTM_STATEMENT_VERSION	1
#define MTM_STATEMENT_STATE		4
#define MTM_STATEMENT_COLUMNS	7

/* The oldest that was stored, and is not settled; 0: none */
extern merge_version mtm_statements_unsettled(Snapshot snapshot);

/* A table of schema mtm */
extern Oid	mtm_own_table_oid(const char *name, bool missing_ok);
extern Relation mtm_own_table_open(const char *name, LOCKMODE mode);

/* ---- tables (generations.c) ---- */

typedef enum MtmJournalTable
{
	MTM_TABLE_JOURNAL,
	MTM_TABLE_VERSIONS
} MtmJournalTable;

extern Relation mtm_generation_open(int generation, MtmJournalTable table, LOCKMODE mode);
/* A valid index on place and part, with AccessShareLock */
extern Relation mtm_journal_index_open(Relation journal);
/* Generations that have something, the newest first; returns how many */
extern int	mtm_generations_used(int *generation);
/* Now and then, by the exchange process, outside of transactions */
extern void mtm_generations_housekeeping(void);
extern uint64 mtm_journal_bytes(void);
/* The highest number of that node in the journal, or the horizon if higher.  Reads all of it. */
extern merge_version mtm_journal_newest_of(int node);
/* By the exchange process, outside of transactions: what is faster then (filter.c) */
extern void mtm_filter_fill(void);

/* ---- versions of rows (versions.c) ---- */

/* What is known about the row, with what this transaction has set.  fresh: not as it was read
 * before; needless for who has the row's lock */
extern void mtm_versions_get(const MtmRowKey *key, bool fresh, struct merge_row *row);
extern void mtm_versions_set(const MtmRowKey *key, const struct merge_row *row);
/* The row is locked until the transaction ends, as it was read: it need not be read again */
extern void mtm_versions_hold(const MtmRowKey *key);
/* Write what was set; before the end of the transaction */
extern void mtm_versions_flush(int generation);
/* The same, if there are many: now and then */
extern void mtm_versions_flush_many(int generation);
extern void mtm_versions_forget(void);

/* ---- writing (write.c) ---- */

/* First byte of an entry's changes: the lowest that will do, since older builds stop at a higher one */
typedef enum MtmJournalFormat
{
	MTM_JOURNAL_PLAIN = 1,
	MTM_JOURNAL_DELETES_WITHOUT_KEY = 2,
	MTM_JOURNAL_EXTENDED = 3,	/* may contain extended records, see capture/writeset/wire_bytes.h */
	MTM_JOURNAL_SURVIVORS = 4,	/* may also name the survivors of duplicates */
	MTM_JOURNAL_NEWEST = MTM_JOURNAL_SURVIVORS
} MtmJournalFormat;

typedef struct MtmJournalEntry
{
	merge_version place;
	merge_version version;
	merge_version last;
	merge_version horizon;
	int			generation;
} MtmJournalEntry;

/* A transaction of a client */
extern MtmJournalEntry mtm_journal_pre_commit(void);
/* The write set as an entry of its own, now: what the applier does by itself */
extern void mtm_journal_write_own(MtmJournalFormat format);

/* An entry of another node, for those that fetch from here */
typedef struct MtmJournalWriter MtmJournalWriter;

extern MtmJournalWriter *mtm_journal_writer(const MtmJournalEntry *entry);
extern void mtm_journal_put(MtmJournalWriter *writer, const void *data, size_t len);
extern void mtm_journal_end(MtmJournalWriter *writer);

/* ---- reading (read.c) ---- */

/* For the status: that node has so many unacknowledged rows in mtm.differences, and apply failures */
extern void mtm_journal_note_unacknowledged(int node, uint32 count, uint8 apply_failures);
/* Somebody is about to wait for the others: they are to fetch now what there is */
extern void mtm_journal_skip_send_delay(void);

/* ---- deleted rows that may have to come back (deleted.c) ---- */

/* False: the table, or a partition of it, has no key, and only takes new rows */
extern bool mtm_rows_can_change(Oid relid);
/* The row is being deleted */
extern void mtm_deleted_keep(Relation rel, TupleTableSlot *row);
/* The newest of the table's that is wanted, as text; NULL: none.  What is_wanted allocates is freed */
extern char *mtm_deleted_find(Oid relid, bool (*is_wanted) (const char *row, void *arg), void *arg);
extern void mtm_deleted_forget(merge_version horizon);
extern void mtm_deleted_forget_all(void);

/* ---- waiting (wait.c) ---- */

/* Until this node has merged all of that one up to there; false: not in time (-1: for ever) */
extern bool mtm_wait_merged(int node, merge_version position, int64 timeout_ms);
/* Have all other members confirmed that they have this node's changes up to there? */
extern bool mtm_others_have_merged(merge_version position);
/* Raises an error on any other server.  The library must be loaded; hint may be NULL. */
extern void mtm_require_asynchronous_node(const char *hint);

/* ---- members (clock.c) ---- */

/* When this transaction is visible, the exchange process is to read mtm.members again */
extern void mtm_members_note_change(void);
/* Has this transaction changed it? */
extern bool mtm_members_are_changing(void);

/* ---- steps of hooks.c ---- */

extern void mtm_journal_transaction(XactEvent event);

#endif							/* MTM_JOURNAL_H */
