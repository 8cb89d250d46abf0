/*-------------------------------------------------------------------------
 *
 * value_private.h
 *		The packed form of a value, and what must be known about its type.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VALUE_PRIVATE_H
#define MTM_VALUE_PRIVATE_H

#include "value.h"

/*
 * A packed value is one of these bytes and what the comment says.  Numbers are 32 bits in
 * network byte order, "bytes" are preceded by their length, and "values" are packed in turn.
 */
typedef enum MtmPart
{
	MTM_PART_NULL = 'n',
	MTM_PART_IMAGE = 'b',		/* bytes, without a varlena header */
	MTM_PART_COMPRESSED = 'c',	/* the same, compressed by TOAST */
	MTM_PART_TEXT = 't',		/* bytes of the output function */
	MTM_PART_NAME = 'o',		/* bytes, see MtmNameReader */
	MTM_PART_ARRAY = 'A',		/* dimensions, length and lower bound of each, values */
	MTM_PART_ROW = 'R',			/* count, values of the attributes that are not dropped */
	MTM_PART_RANGE = 'G',		/* flags u8, values of the bounds that it has */
	MTM_PART_MULTIRANGE = 'M',	/* count, values */
	MTM_PART_COMPRESS = 'z'		/* method u8, a value that the reader must compress */
} MtmPart;

typedef struct MtmTypeLayout
{
	Oid			type;			/* hash key */
	Oid			base;			/* differs for a domain */
	MtmPart		part;			/* how its values are packed */
	bool		is_enum;
	Oid			inner;			/* type of its elements, bounds or ranges */
	int16		len;
	bool		byval;
	char		align;
	Oid			input;
	Oid			output;
	Oid			send;
	Oid			ioparam;
} MtmTypeLayout;

extern MtmTypeLayout mtm_type_layout(Oid type);

#endif							/* MTM_VALUE_PRIVATE_H */
