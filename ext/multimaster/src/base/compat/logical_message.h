/*-------------------------------------------------------------------------
 *
 * logical_message.h
 *		Logical decoding messages have a "flush" argument since PostgreSQL 17.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_LOGICAL_MESSAGE_H
#define MTM_COMPAT_LOGICAL_MESSAGE_H

#include "replication/message.h"
#include "utils/fmgroids.h"

#if PG_VERSION_NUM >= 170000
#define MTM_F_EMIT_TEXT		F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT_BOOL
#define MTM_F_EMIT_BYTEA	F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA_BOOL
#define mtm_log_transactional_message(prefix, content, len) LogLogicalMessage(prefix, content, len, true, false)
#else
#define MTM_F_EMIT_TEXT		F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_TEXT
#define MTM_F_EMIT_BYTEA	F_PG_LOGICAL_EMIT_MESSAGE_BOOL_TEXT_BYTEA
#define mtm_log_transactional_message(prefix, content, len) LogLogicalMessage(prefix, content, len, true)
#endif

#endif							/* MTM_COMPAT_LOGICAL_MESSAGE_H */
