/*-------------------------------------------------------------------------
 *
 * direct_update.c
 *		Replicates UPDATE pg_database where ALTER DATABASE could have done the same.
 *
 * Direct changes of catalogs are refused in general.  But pg_dumpall and many test tools still set datistemplate,
 * datallowconn and datconnlimit this way.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/htup_details.h"
#include "access/tableam.h"
#include "catalog/pg_database.h"
#include "commands/extension.h"
#include "utils/datum.h"
#include "utils/snapmgr.h"

#include "database_private.h"

static bool
differs(TupleTableSlot *old, TupleTableSlot *new, int attnum)
{
	const FormData_pg_attribute *column = TupleDescAttr(old->tts_tupleDescriptor, attnum - 1);
	bool		old_null;
	bool		new_null;
	const Datum old_value = slot_getattr(old, attnum, &old_null);
	const Datum new_value = slot_getattr(new, attnum, &new_null);

	return old_null != new_null || (!old_null && !datum_image_eq(old_value, new_value, column->attbyval, column->attlen));
}

static bool
changes_only_options(Relation catalog, ItemPointer tid, TupleTableSlot *new)
{
	TupleTableSlot *old = table_slot_create(catalog, NULL);
	bool		only = table_tuple_fetch_row_version(catalog, tid, SnapshotAny, old);

	for (int attnum = 1; only && attnum <= Natts_pg_database; attnum++)
		only = attnum == Anum_pg_database_datistemplate || attnum == Anum_pg_database_datallowconn ||
			attnum == Anum_pg_database_datconnlimit || !differs(old, new, attnum);
	ExecDropSingleTupleTableSlot(old);
	return only;
}

static const FormData_pg_database *
form_of(TupleTableSlot *row)
{
	return (Form_pg_database) GETSTRUCT(ExecFetchSlotHeapTuple(row, true, NULL));
}

bool
mtm_db_accept_update(Relation catalog, ItemPointer tid, TupleTableSlot *new)
{
	const FormData_pg_database *form;

	Assert(RelationGetRelid(catalog) == DatabaseRelationId);
	if (mtm_my_id() == 0 || mtm_am_applier || creating_extension || allowSystemTableMods || !mtm_db_have_been_enabled() ||
		!changes_only_options(catalog, tid, new))
		return false;
	form = form_of(new);
	if (mtm_db_by_oid(form->oid).id == MTM_DB_LOCAL)
		return true;
	/* the other nodes must be able to repeat it with ALTER DATABASE */
	if (form->oid == mtm_shared->database_oid || (form->oid == MyDatabaseId && !form->datallowconn) || form->datconnlimit < -1)
		return false;
	mtm_db_lock_list();
	mtm_db_keys_statement((Node *) makeNode(AlterDatabaseStmt));
	return true;
}

void
mtm_db_updated(TupleTableSlot *new)
{
	const FormData_pg_database *form = form_of(new);
	const MtmDatabaseId id = mtm_db_labelled_id(form->oid);

	if (id != MTM_DB_LOCAL)
		mtm_db_record(mtm_db_add_options(mtm_db_action("alter", id), form));
	else
	{
		mtm_writeset_note_local();
		mtm_db_notice_local((Node *) makeNode(UpdateStmt), NameStr(form->datname));
	}
}
