/*-------------------------------------------------------------------------
 *
 * sequence_private.h
 *		What the files of sequence/ share.
 *
 *	 positions.c	mtm.sequence_positions: what the cluster has granted
 *	 requests.c		a backend asks for a block, the granting process answers
 *	 blocks.c		the blocks that this node holds
 *	 fetch.c		where its next values come from
 *	 lend.c			lending values to other nodes; loan_queues.c: the messages
 *	 session.c		what this backend knows about the sequences it uses
 *	 altered.c		sequences that this transaction created or altered
 *	 continue.c		where one of these goes on
 *	 functions.c	nextval() and setval(), in place of PostgreSQL's own
 *	 plans.c		identity columns, in plans and in COPY
 *	 advance.c		a setval() that moves forward
 *	 readers.c		the position that readers see; scan.c: in SELECT
 *	 repair.c		mtm.alter_sequences()
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SEQUENCE_PRIVATE_H
#define MTM_SEQUENCE_PRIVATE_H

#include "commands/sequence.h"
#include "nodes/parsenodes.h"
#include "utils/rel.h"

#include "sequence.h"

/* The user's definition */
typedef struct MtmSequenceDef
{
	int64		increment;
	int64		min;
	int64		max;
	int64		cache;
	bool		cycle;
} MtmSequenceDef;

/* What comes next; in the cluster, or on this node's page */
typedef struct MtmPosition
{
	int64		next;
	bool		exhausted;		/* there is no next one */
	int64		version;		/* counts grants */
	TransactionId xmin;			/* of the row, if it was read from the table */
} MtmPosition;

typedef FormData_pg_sequence_data MtmSequencePage;

/* The tuple has no padding at its end */
#define MTM_SEQUENCE_PAGE_BYTES	(offsetof(MtmSequencePage, is_called) + sizeof(bool))

/* A setval() that moves forward */
typedef struct MtmAdvance
{
	Oid			relid;
	Oid			file;
	MtmSequenceDef def;
	int64		value;			/* its arguments */
	bool		called;
	MtmPosition target;			/* what follows them */
	bool		discard;		/* give up all blocks, which may be from the previous cycle */
	bool		page_only;		/* the page is the only record of the position */
	bool		gives_back;		/* advance.c, V4 */
} MtmAdvance;

/* Values first, first + increment, ... that are one node's */
typedef struct MtmGrant
{
	int64		first;
	int64		last;
	int64		count;
	int64		version;		/* the position's, after the grant */
	bool		at_end;			/* last value before MAXVALUE or MINVALUE */
	bool		borrowed;		/* from a block that another node still holds */
} MtmGrant;

/* ---- positions.c ---- */
extern bool mtm_position_peek(const char *nspname, const char *relname, MtmPosition *pos);
extern bool mtm_position_of(Oid relid, MtmPosition *pos);
/* What follows on a page with this content */
extern MtmPosition mtm_position_after(int64 value, bool called, const MtmSequenceDef *def);
extern bool mtm_position_precedes(const MtmPosition *a, const MtmPosition *b, const MtmSequenceDef *def);
/* Replaces what has that version.  False: somebody else did. */
extern bool mtm_position_update(const char *nspname, const char *relname,
								const MtmPosition *pos, int64 old_version);
extern bool mtm_position_insert(const char *nspname, const char *relname,
								const MtmPosition *pos);
/*
 * The position, or the page if there is none yet.  Who takes a block from now on conflicts with
 * this transaction.  The caller's lock keeps this node's sessions from asking for one.
 */
extern MtmPosition mtm_position_claim(const char *nspname, const char *relname, const MtmPosition *page);
/*
 * For the only sequence of that name.  A row that is there is of a former one: it
 * was dropped while the granting process served a session that had used it.
 */
extern void mtm_position_put(const char *nspname, const char *relname,
							 const MtmPosition *pos);
extern void mtm_position_delete(const char *nspname, const char *relname);
extern void mtm_position_delete_all(void);
/* How many values lie between "value" and a page that has passed it; otherwise 0 */
extern int64 mtm_position_lead(const MtmPosition *page, const MtmSequenceDef *def, int64 value);
/* Did the page hand out "value" between two readings?  A whole cycle looks like no movement. */
extern bool mtm_position_moved_over(const MtmPosition *before, const MtmPosition *after, const MtmSequenceDef *def,
									int64 value);
/* Up to want values; false: exhausted */
extern bool mtm_position_take(MtmPosition *pos, const MtmSequenceDef *def, int64 want,
							  MtmGrant *grant);
/* Asynchronous cluster: of this node's part of the range, from where the page stands on */
extern bool mtm_position_take_own(const MtmPosition *page, const MtmSequenceDef *def, int64 least, int64 want,
								  MtmGrant *grant);
/* No such block is longer; least must not be */
extern int64 mtm_stripe_values(const MtmSequenceDef *def);
extern int64 mtm_block_size_limit(const MtmSequenceDef *def);

/* ---- loan_queues.c ---- */
extern void mtm_loan_queues_init(void);
/* Asks *node, or all nodes if that is 0, and sets it to the one that answered.  Silence counts as a refusal. */
extern struct wire_loan mtm_loan_ask(struct wire_loan request, int *node, TimestampTz deadline);
/* In the granting process.  Returns the sender, or 0 if there is no request. */
extern int	mtm_loan_next_request(struct wire_loan *request, TimestampTz *arrived_at);
extern void mtm_loan_answer(int to, const struct wire_loan *answer);

/* ---- lend.c, in the granting process ---- */
extern bool mtm_lend_next(void);
/* L3 */
extern void mtm_lend_note_advance(const MtmAdvance *advance, int64 version);

/* ---- fetch.c ---- */
extern void mtm_sequence_raise_exhausted(Oid relid, const MtmSequenceDef *def);

/* ---- requests.c ---- */
extern void mtm_requests_init(void);

/*
 * Raises an error if the sequence has no more values.  Returns false if the position no longer has
 * the version "after", unless that is -1.
 */
extern bool mtm_request_grant(Oid relid, const MtmSequenceDef *def, const MtmPosition *local, int64 want, int64 after,
							  MtmGrant *grant);
/* Raises the position and sets advance->discard.  Returns the index of that commit. */
extern uint64 mtm_request_advance(MtmAdvance *advance);

/* ---- session.c ---- */
struct MtmBlock;

typedef struct MtmSessionSequence
{
	Oid			relid;			/* key, first */
	LocalTransactionId lxid;	/* the rest was looked up in this transaction ... */
	uint64		generation;		/* ... and nothing that matters was done since */
	bool		gated;			/* its values come out of this node's block */
	Oid			file;
	MtmSequenceDef def;
	int64		cached;			/* values that PostgreSQL has for this session */
	bool		inexact;		/* session.c, S2 */
	int64		reserved_in;	/* if so, the first value of the block to which cached refers */
	struct MtmBlock *block;		/* where it was last */
	TimestampTz looked_up_at;	/* by the steady clock */
	struct						/* caches the version of the position */
	{
		TimestampTz statement;	/* valid within this statement ... */
		uint64		applied;	/* ... until the next commit on this node */
		int64		version;
	}			newest;
	struct						/* the session's last nextval() or setval() in this file */
	{
		LocalTransactionId lxid;	/* invalid if there was none */
		TransactionId xmax;		/* of the snapshot at that time */
		int64		value;
		bool		called;
		bool		drawn;		/* by nextval() */
	}			last;
} MtmSessionSequence;

/* Locks the sequence until the end of the transaction */
extern MtmSessionSequence *mtm_session_sequence(Oid relid);
/* Takes no lock, so the result may be outdated.  NULL if the session has not used the sequence. */
extern const MtmSessionSequence *mtm_session_find(Oid relid);
extern void mtm_session_note_value(MtmSessionSequence *seq, int64 value, bool called, bool drawn);
extern void mtm_session_end_transaction(void);
extern void mtm_session_recheck(void);	/* look everything up anew */
extern void mtm_session_drop_cached(Oid relid); /* InvalidOid: all */
extern void mtm_sequence_def(Oid relid, MtmSequenceDef *def);
extern void mtm_sequence_def_of(HeapTuple tuple, MtmSequenceDef *def); /* of pg_sequence */
extern HeapTuple mtm_sequence_read_tuple(Relation rel);
extern MtmSequencePage mtm_sequence_read_page(Relation rel);
/* Where the sequence's page stands */
extern void mtm_sequence_page(Oid relid, const MtmSequenceDef *def, MtmPosition *pos);
/* PostgreSQL's setval(), as superuser */
extern void mtm_sequence_set_page(Oid relid, int64 value, bool called);
/* Is it owned by a column of a local table?  Triggers in an applier may then draw from it (blocks.c, B6). */
extern bool mtm_sequence_of_local_table(Oid relid);
/* Is its file of this transaction, so that no other session can use it? */
extern bool mtm_sequence_is_own(Relation rel);

/* ---- blocks.c ---- */

/* A sequence's page and this node's block, at one moment */
typedef struct MtmBlockState
{
	MtmSequencePage page;
	bool		is_held;		/* the node has a block */
	int64		last;			/* ... which ends here */
	bool		is_last;		/* ... and no other node has a later one */
	bool		was_set;		/* an advance has moved the page */
	MtmPosition set_to;			/* ... most recently to here */
} MtmBlockState;

extern void mtm_blocks_init(void);
/*
 * Reserves values for one visit of the sequence's page; returns how many, 0:
 * the sequence has no more.  On success the block is locked against being
 * replaced until mtm_block_release().  monotonic: no node is known to have a later block.
 */
extern int64 mtm_block_reserve(MtmSessionSequence *seq, bool monotonic);
/* The value that the visit gave; false: it is not ours, try again */
extern bool mtm_block_check(const MtmSessionSequence *seq, int64 value);
extern void mtm_block_release(MtmSessionSequence *seq, int64 unused);
/* B6 */
extern int64 mtm_block_draw_now(MtmSessionSequence *seq);
/* Give the block up */
extern void mtm_block_forget(MtmSessionSequence *seq);
/* Reserves the first value of a COPY.  Until it ends, new blocks leave room for its next one (B2). */
extern void mtm_block_begin_copy(MtmSessionSequence *seq);
extern void mtm_block_end_copy(MtmSessionSequence *seq, Oid file);
/* "granted" is needed only for is_last, and may be NULL */
extern MtmBlockState mtm_block_state(Relation rel, const MtmPosition *granted);
/* This transaction grants this node the block that follows that version of the position */
extern void mtm_block_note_granting(Oid relid, int64 version);
/*
 * Makes this node skip the values before the target.  locked: the caller holds AccessShareLock and
 * RowExclusiveLock, so the page may be used.  Fails only in an asynchronous cluster, during a COPY.
 */
extern bool mtm_block_advance(const MtmAdvance *advance, bool locked);
/* Version of the last grant to this node; -1: it holds no block, or only a loan */
extern int64 mtm_block_version(Oid relid, Oid file);

/* ---- altered.c ---- */
extern void mtm_altered_init(void);
/* By which its position is known; this transaction may have given it others */
extern void mtm_altered_known_names(Oid relid, char **nspname, char **relname);
/* Its position is what its page says */
extern void mtm_altered_restarted(Oid relid);
extern bool mtm_altered_is_restarted(Oid relid);
/* Around every utility statement; an error in it must end it, too */
extern bool mtm_altered_begin_statement(Node *stmt);
extern void mtm_altered_end_statement(bool saved);
/* After it, when it succeeded */
extern void mtm_altered_settle_statement(Node *stmt);

/* ---- continue.c: for a sequence that is older than this transaction ---- */
extern bool mtm_sequence_was_permanent(Oid relid);
/* Once, before the transaction draws from the new file.  The names are those of its position */
extern void mtm_sequence_continue(Oid relid, const char *nspname, const char *relname);

/* ---- functions.c ---- */
/* In FuncExpr.location: an identity column's, without a check of privileges */
#define MTM_IDENTITY_LOCATION	(-1580)

/* Replicates a call of mtm.apply_setval() */
extern void mtm_sequence_record(const char *text);
extern void mtm_functions_init(void);
/* PostgreSQL's own nextval() of a sequence may be called once more */
extern void mtm_sequence_gate(Oid relid);
/* The transactional setval(), which can move backward and makes all nodes give up their blocks */
extern void mtm_sequence_reset(Oid relid, int64 value, bool called);

/* ---- advance.c ---- */
extern MtmAdvance mtm_advance_to(Oid relid, int64 value, bool called);
/* Does this setval() on all nodes of a synchronous cluster.  false: it needs mtm_sequence_reset(). */
extern bool mtm_advance(Oid relid, int64 value, bool called);
/* The same on one node of an asynchronous cluster */
extern bool mtm_advance_locally(Oid relid, int64 value, bool called);
/* In the granting process: adds it to the write set */
extern void mtm_advance_record(const MtmAdvance *advance, const char *nspname, const char *relname);

/* ---- readers.c ---- */
extern void mtm_readers_init(void);
/* A page that covers the values of all nodes */
extern MtmSequencePage mtm_sequence_shown(Oid relid);

extern bool mtm_monotonic_sequences;

#endif							/* MTM_SEQUENCE_PRIVATE_H */
