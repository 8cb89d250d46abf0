/*-------------------------------------------------------------------------
 *
 * log.h
 *		The replicated log on disk; all that other folders may use.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_LOG_H
#define MTM_LOG_H

#include "log_reader.h"
#include "log_store.h"

#endif							/* MTM_LOG_H */
