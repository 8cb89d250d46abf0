/*-------------------------------------------------------------------------
 *
 * checksum_failures.h
 *		A database's count of checksum failures, which PostgreSQL 16 has renamed.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_CHECKSUM_FAILURES_H
#define MTM_COMPAT_CHECKSUM_FAILURES_H

#include "pgstat.h"

#if PG_VERSION_NUM >= 160000
#define mtm_checksum_failures(entry) ((entry)->checksum_failures)
#else
#define mtm_checksum_failures(entry) ((entry)->n_checksum_failures)
#endif

#endif							/* MTM_COMPAT_CHECKSUM_FAILURES_H */
