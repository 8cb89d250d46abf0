/*-------------------------------------------------------------------------
 *
 * shield.h
 *		Keeps user-defined code from failing or stalling a committed transaction.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SHIELD_H
#define MTM_SHIELD_H

#include "access/xact.h"
#include "parser/parse_node.h"
#include "tcop/dest.h"
#include "utils/relcache.h"

#include "base/node/node.h"

/* Stored on disk */
typedef enum MtmShieldedKind
{
	MTM_SHIELDED_TRIGGER,
	MTM_SHIELDED_EVENT_TRIGGER,
	MTM_SHIELDED_INDEX
} MtmShieldedKind;

/* The object whose code runs.  It has its names, because a dying process cannot look them up. */
typedef struct MtmShielded
{
	MtmShieldedKind kind;
	Oid			oid;
	NameData	name;
	NameData	nspname;		/* of its table; empty if there is none */
	NameData	relname;
	bool		ran_on_origin;	/* in the report of an index: it was valid, and has been given up */
} MtmShielded;

/* ---- shield.c ---- */

/* What is running behind the shield, or NULL */
extern const MtmShielded *mtm_shielded;

extern void mtm_shield_init(void);
/* Once in every process that applies changes */
extern void mtm_shield_begin_process(void);
extern bool mtm_shield_is_available(void);
/* The transaction in mtm_apply_position is about to be applied */
extern void mtm_shield_begin_entry(void);
extern void mtm_shield_describe(MtmShielded *object, MtmShieldedKind kind, Oid oid, const char *name, Oid table);

/*
 * Calls the function as "role", and if that lacks a privilege, again as "fallback".  InvalidOid
 * means the current role and no second call.  Raises an error only to request a retry.
 */
extern void mtm_shield_run(const MtmShielded *object, Oid role, Oid fallback, void (*function) (void *arg), void *arg);
extern void mtm_shield_transaction(XactEvent event);
extern void mtm_shield_subtransaction(SubXactEvent event);
/* How long slow objects have delayed this node since the last reset, up to trigger_timeout */
extern int	mtm_shield_delay_ms(bool reset);

/* In hooks.c: code behind the shield is about to write a row */
extern void mtm_on_shielded_write(Relation relation);

/* ---- failing_triggers.c ---- */

/* Call after the abort.  Returns true if a retry without triggers is still to come. */
extern bool mtm_suspects_note_failure(const ErrorData *error);

/* ---- search_path.c ---- */

/* Is the current search_path free of schemas in which another role has substituted an object? */
extern bool mtm_search_path_is_safe(Oid role);

/*
 * Removes the schemas that are unsafe for the current role, until the GUC nesting level ends.
 * "author" is the role that has chosen the path, if any.
 */
extern void mtm_search_path_restrict(Oid author);

/* Refuses functions that would defeat this protection */
extern void mtm_search_path_check_call(Oid function);

/* ---- as_owner.c ---- */

/* None is null.  Room for a key's values, and one more */
typedef struct MtmParameters
{
	int			n;
	Oid			types[INDEX_MAX_KEYS + 1];
	Datum		values[INDEX_MAX_KEYS + 1];
} MtmParameters;

typedef struct MtmOwnerQuery
{
	Oid			table;
	const char *text;
	const MtmParameters *params;	/* or NULL */
	DestReceiver *dest;			/* NULL: SPI_tuptable */
	uint64		limit;			/* 0: none */
	bool		for_merge;		/* may write, keeps its plan and the search_path; else reads with the active snapshot */
} MtmOwnerQuery;

/* Use this for every query of our own on a user's table.  The caller has connected to SPI. */
extern void mtm_owner_query(MtmOwnerQuery query);
/* For scans without a query.  Ends with mtm_own_rights_end(), or with an error. */
extern void mtm_as_owner_begin(Oid owner, MtmOwnRights *saved);
/* The same for a query that another node or mtm has sent as a superuser.  false: it names no user's table. */
extern bool mtm_as_owner_begin_planning(const Query *query, MtmOwnRights *saved);
/* Call the function when the analysis with this state has ended */
extern const ParseState *mtm_owner_query_analyzing;
extern void mtm_owner_query_analyzed(Query *query);

/* ---- failing_index.c ---- */

/* A valid index that an applier is working on */
typedef struct MtmFailingIndex
{
	Oid			index;			/* InvalidOid if there is none */
	Oid			table;
	struct wire_txid txid;
	int			raised;			/* the SQLSTATE of the last message, if user-defined code has raised it; else 0 */
	bool		struck_out;		/* it was refused because its code hangs or keeps failing */
} MtmFailingIndex;

extern bool mtm_invalidate_failing_indexes;

/* Between these two calls, errors are attributed to the index, and user-defined code has a time limit */
extern void mtm_failing_index_enter(Relation index);
extern void mtm_failing_index_leave(void);
extern void mtm_failing_index_is_blocked(void);
extern void mtm_failing_index_note_failure(const ErrorData *error);
extern MtmFailingIndex mtm_failing_index_take(void);

/* ---- failures.c ---- */

extern void mtm_failure_report(const MtmShielded *object, int sqlerrcode, const char *message);
/* Forgets dropped and rebuilt objects, and updates the status.  In a transaction. */
extern void mtm_failures_publish(void);
extern void mtm_failure_report_index(Oid index, const ErrorData *error);
/* Returns the error for which this invalid index lacks a row, or NULL */
extern char *mtm_index_failure(Oid index);
extern void mtm_failure_give_up_index(const MtmFailingIndex *suspect, const ErrorData *error);
extern bool mtm_index_is_given_up(Relation index);
extern bool mtm_failed_index(int n, MtmShielded *index, Oid *database);

#endif							/* MTM_SHIELD_H */
