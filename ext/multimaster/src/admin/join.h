/*-------------------------------------------------------------------------
 *
 * join.h
 *		What the server that joins an asynchronous cluster and the one that it joins
 *		through share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_JOIN_H
#define MTM_JOIN_H

#include "../node/node.h"

/* ---- init_cluster.c: what two servers must have alike, as queries ---- */

/* How many objects the database has that no extension made */
extern const char *const mtm_objects_query;
/* An array of statements that make the roles and extensions that it has */
extern const char *const mtm_shared_query;

/* ---- copy.c ---- */

/*
 * Copy the other database into this one, as that snapshot shows it: all or nothing.  The query
 * is_current tells there whether the definitions are still the snapshot's; false: they were not.
 */
extern bool mtm_copy_database(const char *from, const char *to, const char *snapshot, const char *is_current);

#endif							/* MTM_JOIN_H */
