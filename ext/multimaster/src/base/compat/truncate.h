/*-------------------------------------------------------------------------
 *
 * truncate.h
 *		TRUNCATE of tables that are open.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_TRUNCATE_H
#define MTM_COMPAT_TRUNCATE_H

#include "commands/tablecmds.h"

#if PG_VERSION_NUM >= 160000
#define mtm_truncate_cascade(rels, relids, logged, restart_seqs) \
	ExecuteTruncateGuts((rels), (relids), (logged), DROP_CASCADE, (restart_seqs), false)
#else
#define mtm_truncate_cascade(rels, relids, logged, restart_seqs) \
	ExecuteTruncateGuts((rels), (relids), (logged), DROP_CASCADE, (restart_seqs))
#endif

#endif							/* MTM_COMPAT_TRUNCATE_H */
