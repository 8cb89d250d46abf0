/*-------------------------------------------------------------------------
 *
 * agree_private.h
 *		What the files of async/ddl_agreement/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_AGREE_PRIVATE_H
#define MTM_AGREE_PRIVATE_H

#include "agree.h"

/* For mtm.merge_all(): whatever any member has of this removed node.  Older builds ignore it. */
#define MTM_ALL_OF_REMOVED	(-1)
/* From mtm.close_relations(): none of the relations exists yet */
#define MTM_NOTHING_TO_CLOSE	(-2)

/* member.c.  With the gate held: makes the previous DDL visible */
extern void mtm_agree_see_definitions(void);
extern void mtm_agree_set_abort(void (*abort_transaction) (int pid));

/* related.c.  The relations and all that are connected to them, except those in known */
extern List *mtm_related_relations(List *relids, List *known);
/* The argument of mtm.close_relations() */
extern char *mtm_relation_names(List *relids);

#endif							/* MTM_AGREE_PRIVATE_H */
