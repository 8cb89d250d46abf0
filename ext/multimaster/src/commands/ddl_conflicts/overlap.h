/*-------------------------------------------------------------------------
 *
 * overlap.h
 *		Compares transactions that overlap with DDL.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OVERLAP_H
#define MTM_OVERLAP_H

#include "access/xact.h"
#include "catalog/objectaccess.h"

#include "base/node/node.h"

/* For mtm_table_lock_definitions(): of all open transactions with DDL, and of the one that may commit */
#define MTM_DDL_OPEN_KEY	mtm_db_key(UINT64CONST(0x6d746d206f70656e))
#define MTM_DDL_TURN_KEY	mtm_db_key(UINT64CONST(0x6d746d207475726e))

/* In mode KEY SHARE, tells the nodes that a log entry concerns all databases (overlap.c, O8) */
#define MTM_DDL_ROLES_NOTE	UINT64CONST(0x6d746d2070726976)

/* ---- footprint.c ---- */

typedef struct MtmFootprint
{
	bool		exclusive;		/* it must not overlap with other DDL; the rest is then incomplete */
	bool		reads_all;		/* it looks at objects that it neither names nor locks */
	bool		changes_all;	/* it can affect statements that do not name its targets */
	bool		any_code;		/* see MTM_KEY_ANY_CODE */
	bool		inspects;		/* see MTM_INSPECTED */
	bool		whole_schemas;	/* the targets are schemas, and stand for their objects */
	bool		role_defaults;	/* the targets are roles, and stand for the objects that they create */
	bool		creates;		/* it only makes or replaces an object */
	bool		redefines;		/* a statement that has used a target would now work differently */
	List	   *targets;		/* a RangeVar for each object that it is about, of whatever kind */
} MtmFootprint;

extern MtmFootprint *mtm_footprint_of(const Node *stmt);

/* ---- statements ---- */

/* What overlap.c keeps of a statement while it runs */
typedef struct MtmOverlap
{
	const char *text;			/* NULL: it changes no definitions */
	const char *digest;			/* the names in its digest, or NULL */
	MtmFootprint *footprint;
	uint64		seen;
	uint64		digest_seen;	/* the applied index before the digest was taken */
	TimestampTz began;			/* by mtm_steady_time() */
	bool		renames;
	bool		frees_role_name;	/* overlap.c, O8 */
	List	   *objects;		/* ObjectAddress: their names are known afterwards */
	List	   *altered;		/* RangeVar, or NULL */
	List	   *removed;
} MtmOverlap;

/* overlap.c: before a statement that changes definitions, for each of its objects, and after it if
 * it travels */
extern void mtm_overlap_begin(MtmOverlap *overlap, const MtmUtility *call);
extern void mtm_overlap_object(MtmOverlap *overlap, ObjectAccessType access, Oid class, Oid object);
extern void mtm_overlap_end(MtmOverlap *overlap);
extern void mtm_overlap_init(void);

/*
 * A step is DDL that other nodes execute only when it has committed, such as a part of CREATE INDEX CONCURRENTLY.  It
 * must not fail unless a name in its text has changed.  The first function waits for exclusive DDL, before anything is
 * looked up.  The second adds the step's key.
 */
extern void mtm_overlap_begin_step(void);
extern void mtm_overlap_add_step(const char *text, uint64 seen);

/* ---- commit ---- */

/*
 * Right before each proposal.  Other DDL of this node waits from here to the end of the transaction, or until it is let
 * pass.  Returns true if some may have come between, in the log entries after *seen and up to *last.
 */
extern bool mtm_overlap_lock(uint64 *seen, uint64 *last);
extern void mtm_overlap_let_pass(void);
extern void mtm_overlap_transaction(XactEvent event);

/* Has it run DDL that the other nodes are going to execute before it commits? */
extern bool mtm_overlap_has_statements(void);
/* ... or that, or steps? */
extern bool mtm_overlap_has_words(void);
/* How long its statements have run */
extern long mtm_overlap_duration_ms(void);
/* The DDL of this node up to that log entry no longer fails this transaction */
extern void mtm_overlap_accept(uint64 index);

/* The online nodes that compare the whole digest of this node's statements, a bit for each */
extern uint32 mtm_ddl_witnesses(void);

/* Whether the following tests may assume that such a node executes the statements after the entry (overlap.c, O7) */
extern void mtm_overlap_expect_witness(bool expects);

/* The keys are those of a log entry with DDL */
extern bool mtm_entry_affects_statements(uint64 index, const struct cert_key *keys, unsigned n_keys);
/* The test for such an entry of this node that has not been accepted (overlap.c, O2) */
extern bool mtm_local_entry_affects_statements(uint64 index, const struct cert_key *keys, unsigned n_keys);
/* Has anything come to depend on an object that this transaction has dropped? */
extern bool mtm_drops_are_incomplete(void);

/*
 * For statements that no node has executed after that entry, although it does not affect them by the test above.  Are they
 * known to have the same result nevertheless?  The second function tests what does not depend on the entry.
 */
extern bool mtm_entry_is_unrelated(uint64 index, const struct cert_key *keys, unsigned n_keys);
extern bool mtm_statements_are_self_contained(void);
/* Is the relation's row type, or an array of it, part of a column or of another type? */
extern bool mtm_row_type_is_embedded(Oid relid);

/* ---- admission.c ---- */

/* DDL that takes longer does not hold up other DDL */
#define MTM_QUICK_DDL_MS	250

/* Before a transaction's first statement takes any lock; later calls do nothing */
extern void mtm_head_start_await(int patience_ms);
/* Keeps other transactions from beginning DDL for that long, unless this one ends first */
extern void mtm_head_start_extend(int ms);
/* The same for a moment, whoever ends.  Repeat it while waiting for the transactions that have begun. */
extern void mtm_head_start_pause(void);
/* This transaction has no DDL any more.  Raises no error. */
extern void mtm_head_start_end(void);

#endif							/* MTM_OVERLAP_H */
