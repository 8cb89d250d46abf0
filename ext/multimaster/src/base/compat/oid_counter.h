/*-------------------------------------------------------------------------
 *
 * oid_counter.h
 *		The shared variables that hold the OID counter, renamed in PostgreSQL 17.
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

#endif							/* MTM_COMPAT_OID_COUNTER_H */
