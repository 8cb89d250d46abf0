/*-------------------------------------------------------------------------
 *
 * oid_counter.h
 *		The OID counter and the numbering of files, renamed in PostgreSQL 17 and 16.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_OID_COUNTER_H
#define MTM_COMPAT_OID_COUNTER_H

#include "access/transam.h"

#if PG_VERSION_NUM >= 170000
#define mtm_oid_counter		TransamVariables
#else
#define mtm_oid_counter		ShmemVariableCache
#endif

#if PG_VERSION_NUM >= 160000
#define mtm_new_file_number		GetNewRelFileNumber
#define mtm_next_heap_file		binary_upgrade_next_heap_pg_class_relfilenumber
#else
#define mtm_new_file_number		GetNewRelFileNode
#define mtm_next_heap_file		binary_upgrade_next_heap_pg_class_relfilenode
#endif

#endif							/* MTM_COMPAT_OID_COUNTER_H */
