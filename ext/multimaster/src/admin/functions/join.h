/*-------------------------------------------------------------------------
 *
 * join.h
 *		Copying a member's database to a server that joins an asynchronous cluster.
 *
 */
#ifndef MTM_JOIN_H
#define MTM_JOIN_H

#include "base/node/node.h"
#include "base/peer/peer.h"

/* How error messages refer to the member that is copied */
#define MTM_COPY_SOURCE	"the cluster"

/* ---- copy_dump.c ---- */

/*
 * Returns the definitions in the snapshot as an SQL script.  On failure, returns NULL with pg_dump's
 * output in *error.
 */
extern char *mtm_dump_definitions(MtmRemote *source, const char *snapshot, char **error);

/* ---- copy.c ---- */

/*
 * Copies the source database in the open transaction of "target", a session on this server.
 * Returns false if a table has been altered since the snapshot.
 */
extern bool mtm_copy_database(MtmRemote *target, const char *source, const char *snapshot, const char *script);

/* The remaining functions run in the "target" session, and must be called while connected to SPI. */
extern void mtm_copy_execute(const char *statement);

/*
 * Gives a newly created inheritance child the column order that it has on the source.  The table name
 * must be qualified and quoted.
 */
extern void mtm_copy_column_order(MtmRemote *source, const char *table);

/* Returns the dump with casts that keep the parser from simplifying its expressions */
extern char *mtm_copy_exact_expressions(const char *script);

/* ---- copy_rows.c ---- */

/* Runs a query on the source, and calls the callback for each row in a short-lived memory context */
extern void mtm_copy_each_row(MtmRemote *source, const char *query, void (*callback) (const PGresult *row, void *arg), void *arg);

/* Runs a query on the source, and executes the statements that it returns locally */
extern void mtm_copy_by_statements(MtmRemote *source, const char *query);

/* Lists and locks the source's relations.  Returns false if one of them has been altered since the snapshot. */
extern bool mtm_copy_lock_relations(MtmRemote *source, List **names);
extern void mtm_copy_relations(MtmRemote *source, List *names);
extern void mtm_copy_large_objects(MtmRemote *source);

/* ---- copy_properties.c ---- */

extern void mtm_copy_properties(MtmRemote *source);

#endif							/* MTM_JOIN_H */
