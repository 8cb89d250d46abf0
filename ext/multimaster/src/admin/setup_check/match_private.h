/*-------------------------------------------------------------------------
 *
 * match_private.h
 *		Declarations shared by the files of this folder.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MATCH_PRIVATE_H
#define MTM_MATCH_PRIVATE_H

#include "match.h"
#include "profile_queries.h"

/* ---- query.c ---- */

/* Runs SQL with text parameters as a superuser, and returns the first column without its nulls */
extern List *mtm_match_query(const char *query, int n_params, const char *const *params);

/* The same for at most one parameter and one row; NULL if there is none */
extern char *mtm_match_value(const char *query, const char *param);

/* The same for a column of OIDs */
extern List *mtm_match_oids(const char *query);

/* ---- hba_block.c: "rules" are the cluster's access rules in hexadecimal, or NULL for none ---- */

/* Raises an error if the rules are invalid here, or might lock out a needed login or the caller, which can be NULL */
extern void mtm_hba_check(const char *rules, const char *caller);
/* Checks the rules, writes them to pg_hba.conf, and reloads it.  Without protect_logins, they only have to be valid. */
extern void mtm_hba_apply(const char *rules, bool protect_logins);
/* The same for the whole text of the file */
extern void mtm_hba_replace(const char *old, const char *new, bool protect_logins);
/* Does the file, whose text that is, already reject a node or standby that is connected? */
extern bool mtm_hba_locks_out(const char *text);
/* Is that exactly the block in pg_hba.conf? */
extern bool mtm_hba_has(const char *rules);
/* The file behind any symbolic links; NULL if the server cannot replace it */
extern char *mtm_hba_writable_path(void);
/* The addresses from which the server with that connection string connects.  A NULL element is the Unix socket. */
extern List *mtm_hba_sources(const char *conninfo);
/* Appends to a list of logins for mtm.hba_lockout() */
extern void mtm_hba_add_member_login(StringInfo logins, const char *who, const char *my_conninfo, const char *database, const char *address);

#define MTM_PARSED_RULES "SELECT coalesce(json_agg(r), '[]') FROM pg_hba_file_rules() WITH ORDINALITY r WHERE type IS NOT NULL"

/* ---- node_rules.c; the caller holds the lock of config.c ---- */

/* Saves the block, and adds the members and the hosts of "conninfo", which can be NULL */
extern void mtm_node_rules_extend(const char *conninfo);
/* Puts back a block that was removed.  Returns protect_logins for the cluster's other rules. */
extern bool mtm_node_rules_restore(void);

/* ---- profile.c ---- */

/* Prepares a session for reading its profile */
extern const char *const mtm_profile_settings;

extern const char *mtm_aspect_name(MtmAspect aspect);
extern const char *mtm_aspect_remedy(MtmAspect aspect);

/* ---- collations.c ---- */

/* mtm.collations; InvalidOid before version 1.6 of the extension */
extern Oid	mtm_collations_table(void);

/* How the collation behaves in this process */
extern const char *mtm_collation_behavior(Oid collation);

/* Adds the collations that are in use and not listed yet, and returns them */
extern List *mtm_collations_add_missing(void);

/* Listed collations that no longer behave as they did when the indexes were built */
extern List *mtm_collations_changed(void);

/* Makes the other nodes expect these collations to behave as they do here */
extern void mtm_collations_announce(List *collations);

/* The rows of mtm.collations whose collation still exists */
#define MTM_LISTED_COLLATIONS	"(SELECT l.* FROM mtm.collations l JOIN pg_collation c ON c.oid = l.collid)"

/* ---- collation_use.c ---- */

/* Indexes whose contents might depend on one of the collations */
extern List *mtm_collation_indexes(List *collations);

/* Replicated tables in which one of them might decide about conflicts or partitions (M2) */
extern List *mtm_collation_tables(List *collations);

/* Is it a partition with a row that violates its bounds on this node? */
extern bool mtm_has_misplaced_row(Oid relid);

/* ---- collation_guard.c ---- */

/* Collations that do not behave here as the cluster expects */
extern List *mtm_collations_deviating(void);

/* ---- survey.c ---- */

typedef struct MtmSurvey
{
	List	   *mismatches;
	bool		incomplete;		/* an online node could not be compared */
	bool		should_drain;	/* this node refuses writes that another one accepts */
	bool		should_adopt;	/* this is the first node of a majority with new collations */
} MtmSurvey;

extern MtmSurvey mtm_survey_nodes(void);

/* Calls mtm.adopt_collations() on this node, and logs the outcome */
extern void mtm_survey_adopt(void);

/* ---- collation_rebuild.c, monitor.c ---- */

extern void mtm_collations_init(void);
extern void mtm_match_request_check(void);

/* Raises an error unless a superuser calls in the replicated database of a node */
extern void mtm_match_check_caller(void);

/* ---- next_start.c ---- */

extern void mtm_next_start_init(void);
extern bool mtm_next_start_is_due(void);

#endif							/* MTM_MATCH_PRIVATE_H */
