/*-------------------------------------------------------------------------
 *
 * writer_lease.h
 *		Which node is the cluster's one writer, for those who want one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WRITER_LEASE_H
#define MTM_WRITER_LEASE_H

#include "core/order/order.h"

/* At library load */
extern void mtm_writer_init(void);

/* ---- consensus worker ---- */
/* Once each turn of the loop, before order_flush() */
extern void mtm_writer_tick(struct order *order, uint64 now_ms);
/* Worker's clock; when mtm_writer_tick() wants to be called next */
extern uint64 mtm_writer_next_due(void);
/* true: the answer was for the lease */
extern bool mtm_writer_read_done(struct order *order, uint64 ctx, bool ok);
/* No leader any more, whatever the reason */
extern void mtm_writer_give_up(void);

#endif							/* MTM_WRITER_LEASE_H */
