/*-------------------------------------------------------------------------
 *
 * tables.h
 *		The local tables that a batch writes to.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REPLAY_TABLES_H
#define MTM_REPLAY_TABLES_H


#include "access/genam.h"
#include "access/relscan.h"
#include "access/skey.h"
#include "executor/executor.h"
#include "executor/tuptable.h"

#include "capture/writeset/capture.h"
#include "row_hash.h"

typedef struct MtmTableKey
{
	NameData	nspname;
	NameData	relname;
} MtmTableKey;

/* Rows that were looked up one behind the other (neighbour.c) */
typedef struct MtmRun
{
	ItemPointerData last;
	int			length;
	BlockNumber n_blocks;		/* the table has at least so many */
} MtmRun;

/* A table that is open, with what the executor needs */
typedef struct MtmTable
{
	MtmTableKey key;			/* hash key */
	Relation	rel;
	LOCKMODE	lockmode;		/* ROW SHARE if its rows have only been locked */
	EState	   *estate;
	ResultRelInfo *relinfo;		/* ri_TrigDesc is NULL unless row triggers fire here */
	bool		indices_open;
	List	   *not_enforced;	/* OIDs of unique indexes that let duplicates in */
	bool		withhold;		/* the row being written may be such a duplicate (withheld.c) */
	List	   *invalid_indexes;	/* MtmShielded, see invalid_index.c */
	bool		has_checked_late;	/* has a deferrable unique or exclusion constraint */
	bool		has_generated;
	TupleTableSlot *old_slot;	/* row found; holds a buffer pin until cleared */
	TupleTableSlot *new_slot;

	/* Rows to be inserted together (rows.c, R4); NULL: there were none */
	TupleTableSlot **kept;
	int			n_kept;			/* slots, which may be empty */
	TupleDesc	kept_desc;

	/* Whose code may run: expressions, triggers, domains */
	Oid			owner;
	bool		owner_is_superuser;

	/* Lookup by the identity index; opened with the first lookup */
	bool		lookup_ready;
	Relation	index;			/* NULL: there is none */
	bool		has_special_unique; /* an index that plain column values cannot search */
	bool		index_exact;	/* at most one row per key */
	IndexScanDesc scan;
	bool		prunes;			/* the last one pruned a page that was in shared_buffers */
	MtmRun		run;
	int			n_keys;
	AttrNumber	key_attno[INDEX_MAX_KEYS];
	ScanKeyData key_scan[INDEX_MAX_KEYS];

	/* Default expressions of columns that a change may lack, by attno - 1 */
	ExprState **defaults;
} MtmTable;

/* A relation as transactions declare it, against the local table */
typedef struct MtmTableLink
{
	uint64		generation;		/* stale when tables were closed since */
	MtmTable   *table;
	int		   *source;			/* local attno - 1 -> column of the change, or -1 */
	bool		lacks_generated;	/* a generated column did not travel */
} MtmTableLink;

/* Open the table of this change, or what is open already */
extern MtmTable *mtm_table_open(const MtmChange *change, MtmTableLink **link);

/* The rows that follow in this entry were written by this role */
extern void mtm_tables_set_writer(Oid role);
extern Oid	mtm_tables_writer(void);

/* An estimate of the relation locks that the batch holds */
extern uint64 mtm_tables_lock_count(void);
/* Unpins the heap pages of past lookups, so that others can prune them while we wait */
extern void mtm_tables_release_pages(void);
/* Do the open indexes take up too much of the server's lock table? */
extern bool mtm_tables_are_too_many(void);
/* If so, closes all tables before this one is opened */
extern void mtm_tables_make_room(const MtmChangeRelation *rel);
/* After an attempt has failed */
extern void mtm_tables_note_failure(const ErrorData *error);

/* index_hint.c: after an update, before its index entries are inserted */
extern void mtm_index_hints_set(MtmTable *table, ItemPointer old_tid, TupleTableSlot *new_row);

/* prefetch.c: requests the B-tree leaves that the change will search or insert into, and returns their number */
extern int	mtm_prefetch_leaves(const MtmChange *change);
extern int	mtm_prefetch_columns(Relation index);
/* Records whether an update was HOT, in order to predict the table's next ones */
extern void mtm_prefetch_note_update(Relation rel, bool hot);

/* invalid_index.c */
extern bool mtm_failing_index_give_up(const ErrorData *error);
extern void mtm_invalid_indexes_find(MtmTable *table);
extern void mtm_invalid_indexes_insert(MtmTable *table, TupleTableSlot *row, bool only_summarizing);

/* Run as who wrote the row, or the table's owner, for as long as the table's code may
 * run, which is not trusted */
typedef struct MtmOwnerSwitch
{
	bool		switched;
	Oid			user;
	int			sec_context;
	int			guc_level;
} MtmOwnerSwitch;

extern void mtm_table_enter(const MtmTable *table, MtmOwnerSwitch *save);
/* The same for an earlier row, which may have had another writer */
extern void mtm_table_enter_for(const MtmTable *table, Oid row_writer, MtmOwnerSwitch *save);
extern void mtm_table_leave(const MtmOwnerSwitch *save);

/* Before rows are written.  Locking one needs no indexes, and comes without settings for their expressions. */
extern void mtm_table_open_indexes(MtmTable *table);
/* Has an attempt recently failed with an error that does not go away by itself? */
extern bool mtm_tables_have_failed(void);

/* expressions.c */
extern bool mtm_index_has_expressions(Relation index);
extern void mtm_expressions_open_indexes(MtmTable *table);
extern Relation mtm_expressions_open_index(Oid oid);
extern IndexInfo *mtm_expressions_index_info(Relation rel, Relation index);
extern void mtm_expressions_prepare(MtmTable *table);
/* Discards what was planned for another role or path; InvalidOid discards all.  May close the tables. */
extern void mtm_expressions_switch(Oid role, const char *search_path);
/* mtm_insert_index_tuples() for one index at a time, so that a failure can be attributed */
extern List *mtm_expressions_insert(MtmTable *table, TupleTableSlot *row, bool update, bool only_summarizing);

/* Find the row that the change names into table->old_slot (lookup.c) */
extern bool mtm_lookup(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* ItemPointers of all rows with its key; without a key, of all identical rows.  In mtm_change_context */
extern List *mtm_lookup_all(MtmTable *table, MtmTableLink *link, const MtmChange *change);
/* Has a prepared transaction locked or changed this row of a table? */
extern bool mtm_lookup_is_held(TupleTableSlot *slot);
/* The identity index in which the change's row will be looked up, or NULL */
extern Relation mtm_lookup_index(MtmTable *table, const MtmChange *change);
/* Searches that index, and prefetches the row's table page.  Returns the number of pages requested. */
extern int	mtm_lookup_ahead(const MtmChange *change);
/* "(a, b)=(1, 2)" of the row that the change names; for messages */
extern char *mtm_lookup_key_text(MtmTable *table, MtmTableLink *link, const MtmChange *change);

/* Run as soon as the table is there, before it is used: the local column's
 * value in the change */
static inline const MtmChangeValue *
mtm_change_value(const MtmTableLink *link, const MtmChangeValue *values, int attno)
{
	int			source = link->source[attno - 1];

	return source >= 0 ? &values[source] : NULL;
}

/* The values by which the change's row is looked up; false: not all have travelled as images */
static inline bool
mtm_binary_key(const MtmTable *table, const MtmTableLink *link, const MtmChange *change, const MtmChangeValue **key)
{
	for (int i = 0; i < table->n_keys; i++)
	{
		key[i] = mtm_change_value(link, change->has_old ? change->old_values : change->new_values, table->key_attno[i]);
		if (key[i] == NULL || key[i]->kind != MTM_VALUE_BINARY)
			return false;
	}
	return true;
}

#endif							/* MTM_REPLAY_TABLES_H */
