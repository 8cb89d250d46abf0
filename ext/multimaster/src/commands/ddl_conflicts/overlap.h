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

/* ---- footprint.c ---- */

typedef struct MtmFootprint
{
	bool		exclusive;		/* it must not overlap with other DDL; the rest is then incomplete */
	bool		any_code;		/* see MTM_KEY_ANY_CODE */
	bool		inspects;		/* see MTM_INSPECTED */
	bool		whole_schemas;	/* the targets are schemas, and stand for their objects */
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
	uint64		since;
	uint64		seen;
	bool		reads_all;
	bool		changes_all;
	bool		renames;
	List	   *objects;		/* ObjectAddress: their names are known afterwards */
	List	   *names;
} MtmOverlap;

/* overlap.c: before a statement that changes definitions, for each of its objects, and after it if
 * it travels */
extern void mtm_overlap_begin(MtmOverlap *overlap, const MtmUtility *call);
extern void mtm_overlap_object(MtmOverlap *overlap, ObjectAccessType access, Oid class, Oid object);
extern void mtm_overlap_end(MtmOverlap *overlap);
extern void mtm_overlap_init(void);

/* ---- commit ---- */

/*
 * Right before each proposal: errors out if DDL of another session has come between.  Others
 * with DDL wait from here to the end of the transaction, or until they are let pass.
 */
extern void mtm_overlap_propose(void);
extern void mtm_overlap_let_pass(void);
extern void mtm_overlap_transaction(XactEvent event);

/* Has it run DDL that the other nodes are going to execute before it commits? */
extern bool mtm_overlap_has_statements(void);
/* Stands for the DDL transactions of this node that have ended.  Once accepted, they no longer fail this one. */
extern uint64 mtm_overlap_position(void);
extern void mtm_overlap_accept(uint64 position);

/* The online nodes that compare the whole digest of this node's statements, a bit for each */
extern uint32 mtm_ddl_witnesses(void);

/* The keys are those of a log entry with DDL */
extern bool mtm_entry_affects_statements(uint64 index, const struct cert_key *keys, unsigned n_keys);
/* Has anything come to depend on an object that this transaction has dropped? */
extern bool mtm_drops_are_incomplete(void);

/* What the code that appliers run for the rows of these tables can use, according to the current catalogs */
extern struct MtmCodeReach *mtm_code_reach(const List *relids);
extern bool mtm_entry_affects_code(const struct MtmCodeReach *reach, const struct cert_key *keys, unsigned n_keys);

#endif							/* MTM_OVERLAP_H */
