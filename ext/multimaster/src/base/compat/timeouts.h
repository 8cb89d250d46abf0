/*-------------------------------------------------------------------------
 *
 * timeouts.h
 *		transaction_timeout, which PostgreSQL 17 brought.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_TIMEOUTS_H
#define MTM_COMPAT_TIMEOUTS_H

#include "miscadmin.h"
#include "utils/timeout.h"

/* It has run out, and comes too late */
static inline void
mtm_forget_transaction_timeout(void)
{
#if PG_VERSION_NUM >= 170000
	TransactionTimeoutPending = false;
#endif
}

/* What this process does from here on is no transaction */
static inline void
mtm_stop_transaction_timeout(void)
{
#if PG_VERSION_NUM >= 170000
	disable_timeout(TRANSACTION_TIMEOUT, false);
#endif
	mtm_forget_transaction_timeout();
}

#endif							/* MTM_COMPAT_TIMEOUTS_H */
