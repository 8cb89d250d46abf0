/*-------------------------------------------------------------------------
 *
 * not_null.h
 *		NOT NULL of a column that exists, as a definition has it: since
 *		PostgreSQL 18 that is a constraint with a name.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_NOT_NULL_H
#define MTM_COMPAT_NOT_NULL_H

#include "access/htup_details.h"
#include "catalog/pg_constraint.h"
#include "lib/stringinfo.h"
#include "utils/builtins.h"

static inline void
mtm_append_not_null(StringInfo text, Oid relid, AttrNumber attnum)
{
#if PG_VERSION_NUM >= 180000
	HeapTuple	tuple = findNotNullConstraintAttnum(relid, attnum);

	if (HeapTupleIsValid(tuple))
	{
		Form_pg_constraint form = (Form_pg_constraint) GETSTRUCT(tuple);

		appendStringInfo(text, " CONSTRAINT %s NOT NULL%s",
						 quote_identifier(NameStr(form->conname)),
						 form->connoinherit ? " NO INHERIT" : "");
		heap_freetuple(tuple);
		return;
	}
#endif
	appendStringInfoString(text, " NOT NULL");
}

#endif							/* MTM_COMPAT_NOT_NULL_H */
