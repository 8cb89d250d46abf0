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

#include "base/node/node.h"
#include "base/peer/peer.h"

/* The member that is copied, in messages */
#define MTM_COPY_SOURCE	"the cluster"

/* ---- copy_dump.c ---- */

/* The definitions in that snapshot as an SQL script; or NULL, and pg_dump's messages in *error */
extern char *mtm_dump_definitions(MtmRemote *source, const char *snapshot, char **error);

/* ---- copy.c ---- */

/*
 * Copies the source database in the open transaction of "target", a session on this server.
 * Returns false if a table has been altered since the snapshot.
 */
extern bool mtm_copy_database(MtmRemote *target, const char *source, const char *snapshot, const char *script);

/* The remaining functions run in that session, connected to SPI */
extern void mtm_copy_execute(const char *statement);
/* Right after an inheritance child was created.  The name is qualified and quoted. */
extern void mtm_copy_column_order(MtmRemote *source, const char *table);
/* Returns the dump with casts that keep the parser from simplifying its expressions */
extern char *mtm_copy_exact_expressions(const char *script);

/* ---- copy_rows.c ---- */

/* The callback runs in a short-lived memory context */
extern void mtm_copy_each_row(MtmRemote *source, const char *query, void (*callback) (const PGresult *row, void *arg), void *arg);

/* Executes here the statements that the query returns on the source */
extern void mtm_copy_by_statements(MtmRemote *source, const char *query);

/* Lists and locks the source's relations; false if one is no longer as in the snapshot */
extern bool mtm_copy_lock_relations(MtmRemote *source, List **names);
extern void mtm_copy_relations(MtmRemote *source, List *names);
extern void mtm_copy_large_objects(MtmRemote *source);

/* ---- copy_properties.c ---- */

extern void mtm_copy_properties(MtmRemote *source);

#endif							/* MTM_JOIN_H */
