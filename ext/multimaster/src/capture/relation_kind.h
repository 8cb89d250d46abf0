/*-------------------------------------------------------------------------
 *
 * relation_kind.h
 *		Classifying a relation without locking it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RELATION_KIND_H
#define MTM_RELATION_KIND_H

#include "capture.h"

/* What mtm_relation() would say of the relation with this row in pg_class */
extern MtmRelationKind mtm_relation_kind(Form_pg_class form, const char *nspname);

#endif							/* MTM_RELATION_KIND_H */
