/*-------------------------------------------------------------------------
 *
 * sequence.h
 *		What sequences need and was renamed or changed between PostgreSQL
 *		versions.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_SEQUENCE_H
#define MTM_COMPAT_SEQUENCE_H

#include "catalog/dependency.h"
#include "utils/rel.h"

/* Since which subtransaction a relation has the file that it has */
#if PG_VERSION_NUM >= 160000
#define mtm_rel_first_file_subid(rel)	((rel)->rd_firstRelfilelocatorSubid)
#else
#define mtm_rel_first_file_subid(rel)	((rel)->rd_firstRelfilenodeSubid)
#endif

/* Of an identity column; a partition has that of its root since PostgreSQL 17 */
#if PG_VERSION_NUM >= 170000
#define mtm_identity_sequence(rel, attnum)	getIdentitySequence((rel), (attnum), true)
#else
#define mtm_identity_sequence(rel, attnum) \
	getIdentitySequence(RelationGetRelid(rel), (attnum), true)
#endif

/* pg_dump reads positions with pg_get_sequence_data(), and no longer as a table */
#if PG_VERSION_NUM >= 180000
#define MTM_HAS_SEQUENCE_DATA
#endif

#endif							/* MTM_COMPAT_SEQUENCE_H */
