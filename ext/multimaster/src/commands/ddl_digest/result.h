/*-------------------------------------------------------------------------
 *
 * result.h
 *		Checking that a replicated statement has the same result on every node.
 *
 * R1. The origin collects what its outermost DDL statement writes, and appends a
 *	   digest to the write set.  Another node collects from the first statement
 *	   that is marked with MTM_STATEMENT_CHECKED until it reads the digest.
 * R2. A fact that the statement changed on either node must be equal on both
 *	   afterwards.  Other differences are not its doing, and DDL must remain
 *	   usable to repair them.
 * R3. As long as the nodes are equal, only the objects that the statement touched
 *	   are read.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RESULT_H
#define MTM_RESULT_H

#include "catalog/objectaccess.h"

#include "capture/writeset/capture.h"

/* A digest is encoded as a statement with this text; see digest.c */
#define MTM_RESULT_QUERY	"-- result of the preceding statement"

/* ---- collecting (collect.c) ---- */

/* Returns false if an enclosing statement is being collected already */
extern bool mtm_result_begin(void);

/* Raises no error, and may be called at any time */
extern void mtm_result_end(void);

/* Each node writes rows of this table for itself */
extern void mtm_result_note_rows(Oid relid);

/* All rows of the table are sent, so there is nothing to compare */
extern void mtm_result_note_sent(Oid relid);

/* The replicated tables that were noted, and those that were rewritten to change a column */
extern List *mtm_result_noted_tables(void);
extern List *mtm_result_rewritten_tables(void);

/* Is it a GRANT or REVOKE that fires no event trigger, by a user who is known to have no grant option on its objects? */
extern bool mtm_grant_is_void(const Node *stmt);

/* Steps of hooks.c */
extern void mtm_result_object_access(ObjectAccessType access, Oid class_id, Oid id, int sub, void *arg);
extern void mtm_result_utility(MtmUtility *call);

/* ---- the origin (digest.c) ---- */

/* Appends the digest to the write set.  Returns a text with all names that it depends on. */
extern char *mtm_result_record(void);

/* ---- the other nodes (check.c) ---- */

/* Raises an error if this node's result differs, and otherwise ends the collection */
extern void mtm_result_check(const MtmChange *change);

/* Is this the message of that error? */
extern bool mtm_result_is_mismatch(const char *message);

/* ---- table_checksum.c ---- */

/* ignored: names of columns */
extern int64 mtm_table_checksum(Relation rel, List *ignored);

#endif							/* MTM_RESULT_H */
