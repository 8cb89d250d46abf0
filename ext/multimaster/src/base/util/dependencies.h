/*-------------------------------------------------------------------------
 *
 * dependencies.h
 *		Reads pg_depend.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DEPENDENCIES_H
#define MTM_DEPENDENCIES_H

#include "catalog/pg_depend.h"
#include "nodes/pg_list.h"
#include "utils/snapshot.h"

/* Copies of the rows (Form_pg_depend) that refer to the object, or else by which it refers to others */
extern List *mtm_dependencies(Oid class_id, Oid id, bool dependents, Snapshot snapshot);

#endif							/* MTM_DEPENDENCIES_H */
