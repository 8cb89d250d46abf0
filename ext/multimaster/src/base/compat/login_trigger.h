/*-------------------------------------------------------------------------
 *
 * login_trigger.h
 *		Event triggers on login, which PostgreSQL 17 brought.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_LOGIN_TRIGGER_H
#define MTM_COMPAT_LOGIN_TRIGGER_H

#include "utils/guc.h"

/* To be called while the session logs in, or in the postmaster for all sessions */
static inline void
mtm_skip_login_triggers(void)
{
#if PG_VERSION_NUM >= 170000
	SetConfigOption("event_triggers", "off", PGC_SUSET, PGC_S_OVERRIDE);
#endif
}

#endif							/* MTM_COMPAT_LOGIN_TRIGGER_H */
