/*-------------------------------------------------------------------------
 *
 * surgery.c
 *		Warns that the functions of pg_surgery act on one node only.
 *
 * They write to heap pages directly, so nothing can be captured.  They are not refused,
 * because the damage that they are meant for is also on one node only.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "utils/syscache.h"

#include "capture.h"

void
mtm_surgery_warn(Oid function)
{
	HeapTuple	tuple;
	Form_pg_proc form;

	if (!mtm_capture_active())
		return;
	tuple = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	if (!HeapTupleIsValid(tuple))
		return;
	form = (Form_pg_proc) GETSTRUCT(tuple);
	if (form->prolang == ClanguageId &&
		(strcmp(NameStr(form->proname), "heap_force_kill") == 0 ||
		 strcmp(NameStr(form->proname), "heap_force_freeze") == 0))
		ereport(WARNING,
				(errmsg("%s() changes rows on this node only", NameStr(form->proname)),
				 errhint("If the table is replicated, run \"mtm cluster repair\" afterwards to make the nodes equal again.")));
	ReleaseSysCache(tuple);
}
