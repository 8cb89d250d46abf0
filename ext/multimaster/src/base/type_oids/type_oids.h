/*-------------------------------------------------------------------------
 *
 * type_oids.h
 *		Gives a new type or table the same OIDs on every node.  See README.md.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_TYPE_OIDS_H
#define MTM_TYPE_OIDS_H

#include "base/node/node.h"
#include "fmgr.h"

/* The name under which the seed is sent among a statement's settings */
#define MTM_TYPE_SEED		"multimaster.apply_type_seed"

/* A type, its array, its multirange and the multirange's array */
#define MTM_TYPE_OIDS		4

/* After those of its row type, the OID of a table */
#define MTM_TABLE_SLOT		MTM_TYPE_OIDS
#define MTM_NEW_OIDS		(MTM_TYPE_OIDS + 1)

/* Derived OIDs lie from here to 2^31 - 1: above most counters, and positive for drivers that use int32 */
#define MTM_FIRST_DERIVED_OID	0x40000000

/* Where the OIDs of a statement's types come from.  Zeroed, except for the first group. */
typedef struct MtmTypeSource
{
	uint64		seed;			/* 0: PostgreSQL assigns them */
	/* If set, may replace the OIDs that were derived from the seed */
	void		(*lookup) (const char *schema, const char *name, Oid oids[MTM_NEW_OIDS], void *arg);
	void	   *arg;

	uint32		n_types;
	uint32		n_tables;
	bool		in_statement;
} MtmTypeSource;

/* ---- choose.c ---- */

extern void mtm_type_oids_init(void);
extern uint64 mtm_type_seed_random(void);

/* On the origin, before the statement runs: the seed that it will use, or 0.  Later calls return the same. */
extern uint64 mtm_type_seed_draw(const Node *stmt);

/* For the statements that the caller runs.  It must pass NULL afterward, also on errors. */
extern void mtm_type_source_set(MtmTypeSource *source);

/* Raises this server's OID counter to at least that value */
extern void mtm_oid_counter_advance(Oid next);

/* Steps of the utility hook: before the statement is recorded, and right before PostgreSQL runs it */
extern void mtm_type_source_utility(MtmUtility *call);
extern void mtm_type_oids_utility(MtmUtility *call);

/* ---- window.c ---- */

extern bool mtm_type_window_is_open;

/* The type or table that a statement creates */
typedef struct MtmNewObject
{
	const char *name;
	Oid			wanted[MTM_NEW_OIDS];
	uint64		seed;			/* yields substitutes for OIDs that are in use */
	Oid			file;			/* an unused file number for a table, InvalidOid for a type */
	bool		by_executor;	/* the table is created when the statement's query begins to run */
} MtmNewObject;

/* Runs the statement.  If the object is NULL, it only keeps the statement from using an outer window. */
extern void mtm_type_window_run(MtmUtility *call, const MtmNewObject *object);
extern Oid	mtm_type_oid_derive(uint64 seed, uint32 attempt, int slot);

/* Hooks; the first two only while the window is open */
extern void mtm_type_window_abandon(void);
extern void mtm_type_window_object_access(ObjectAccessType access, Oid class, Oid object);
extern void mtm_type_window_suspend(const void *call);
extern void mtm_type_window_resume(const void *call);
extern void mtm_type_window_query_runs(void);
extern void mtm_type_window_close(void);

#endif							/* MTM_TYPE_OIDS_H */
