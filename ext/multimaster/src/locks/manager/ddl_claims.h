/*-------------------------------------------------------------------------
 *
 * ddl_claims.h
 *		The part of row_claims.c that serves statements which turn out to need no DDL locks.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DDL_CLAIMS_H
#define MTM_DDL_CLAIMS_H

/* Like mtm_row_claims_truncate(), but keeps the locks on tables and rows */
extern void mtm_ddl_claims_release(int count);
/* Waits until this node has applied all that a DDL lock would have made it wait for, without blocking anybody */
extern void mtm_ddl_claims_catch_up(void);

#endif							/* MTM_DDL_CLAIMS_H */
