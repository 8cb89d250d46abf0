/*-------------------------------------------------------------------------
 *
 * checksum.h
 *		The checksum of the old row that is sent with an UPDATE or DELETE.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CAPTURE_CHECKSUM_H
#define MTM_CAPTURE_CHECKSUM_H

#include "catalog/pg_attribute.h"

extern bool mtm_row_checksums;

extern void mtm_checksum_init(void);

/*
 * A row's checksum is the sum of this over its columns, except those that are null or sent as
 * MTM_VALUE_UNCHANGED.  position: in the relation's declaration.  deleted: no new version of
 * the row is written anywhere.  Leaves garbage in the current memory context.
 */
extern uint32 mtm_checksum_column(int position, Form_pg_attribute att, Datum value, bool deleted);

#endif							/* MTM_CAPTURE_CHECKSUM_H */
