/*-------------------------------------------------------------------------
 *
 * functions.c
 *		The functions that write large objects, in place of PostgreSQL's own.
 *
 * PostgreSQL finds its built-in functions in a table, and so does the function
 * call of its protocol, which libpq uses (HandleFunctionRequest()).  The entries
 * are changed when the library is loaded.  Ours let PostgreSQL's do the work and
 * record what it did.  Creations and removals are seen by the object access hook
 * instead, whoever causes them; there is no hook for writes.
 *
 * O1. An object whose number is left to the server gets one that no other node
 *	   gives: of this node's residue.
 * O2. A descriptor belongs to the transaction, and so does what is known of it.
 *	   It is looked at only when PostgreSQL has accepted the descriptor.
 * O3. Where the applier runs a statement that evaluates such a function (ADD
 *	   COLUMN ... DEFAULT lo_creat(-1)), nothing is done: what it did at its
 *	   origin comes with the transaction, and so do the rows.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/catalog.h"
#include "catalog/indexing.h"
#include "catalog/pg_largeobject_metadata.h"
#include "commands/extension.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"
#include "utils/memutils.h"

#include "capture/writeset/capture.h"
#include "base/compat/patch.h"
#include "base/user_code/shield.h"
#include "large_object_private.h"

/* O3 */
static bool
is_replayed(void)
{
	return mtm_am_applier && !creating_extension && (mtm_apply_position.change == MTM_CHANGE_DDL || mtm_shielded != NULL);
}

/* ---- descriptors ---- */

static Oid *objects = NULL;		/* by descriptor */
static int	max_objects = 0;

static void
note_object(int fd, Oid object)
{
	if (fd >= max_objects)
	{
		int			n = Max(fd + 1, Max(max_objects * 2, 64));

		if (objects == NULL)
			objects = MemoryContextAlloc(TopMemoryContext, sizeof(Oid) * n);
		else
			objects = repalloc(objects, sizeof(Oid) * n);
		memset(objects + max_objects, 0, sizeof(Oid) * (n - max_objects));
		max_objects = n;
	}
	objects[fd] = object;
}

static Oid
object_of(int fd)
{
	if (fd < 0 || fd >= max_objects || !OidIsValid(objects[fd]))
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("large object descriptor %d was not opened with lo_open()", fd)));
	return objects[fd];
}

void
mtm_large_object_transaction(XactEvent event)
{
	if (max_objects > 0 &&
		(event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE))
		memset(objects, 0, sizeof(Oid) * max_objects);
}

static Datum
our_lo_open(PG_FUNCTION_ARGS)
{
	Datum		fd = be_lo_open(fcinfo);

	note_object(DatumGetInt32(fd), PG_GETARG_OID(0));
	return fd;
}

/* ---- create ---- */

/* O1.  A number is drawn once on this node, whoever draws it; adding to one
 * that was drawn would give one to two sessions. */
static Oid
new_object(void)
{
	Relation	metadata = table_open(LargeObjectMetadataRelationId, RowExclusiveLock);
	Oid			object;

	do
	{
		CHECK_FOR_INTERRUPTS();
		object = GetNewOidWithIndex(metadata, LargeObjectMetadataOidIndexId,
									Anum_pg_largeobject_metadata_oid);
	} while (object % MTM_MAX_NODES != (Oid) mtm_my_id() % MTM_MAX_NODES);
	table_close(metadata, RowExclusiveLock);
	return object;
}

/* The number to create an object with */
static Oid
object_to_create(Oid asked_for)
{
	if (OidIsValid(asked_for) || !(mtm_large_object_captured() || is_replayed()))
		return asked_for;
	if (mtm_large_object_captured())
		mtm_writeset_begin();
	return new_object();
}

static Oid
create_object(Oid asked_for)
{
	Oid			object = object_to_create(asked_for);

	if (is_replayed())
		return object;
	return DatumGetObjectId(DirectFunctionCall1(be_lo_create, ObjectIdGetDatum(object)));
}

static Datum
our_lo_creat(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(create_object(InvalidOid));
}

static Datum
our_lo_create(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(create_object(PG_GETARG_OID(0)));
}

static Datum
our_lo_from_bytea(PG_FUNCTION_ARGS)
{
	Oid			object = object_to_create(PG_GETARG_OID(0));
	bytea	   *data = PG_GETARG_BYTEA_PP(1);

	if (is_replayed())
		PG_RETURN_OID(object);
	object = DatumGetObjectId(DirectFunctionCall2(be_lo_from_bytea, ObjectIdGetDatum(object),
												  PointerGetDatum(data)));
	if (mtm_large_object_captured())
		mtm_large_object_record_write(object, true, 0, VARDATA_ANY(data),
									  VARSIZE_ANY_EXHDR(data));
	PG_RETURN_OID(object);
}

static Oid
import_file(Datum file, Oid asked_for)
{
	Oid			object = object_to_create(asked_for);

	if (is_replayed())
		return object;
	object = DatumGetObjectId(DirectFunctionCall2(be_lo_import_with_oid, file,
												  ObjectIdGetDatum(object)));
	if (mtm_large_object_captured())
		mtm_large_object_record_contents(object);
	return object;
}

static Datum
our_lo_import(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(import_file(PG_GETARG_DATUM(0), InvalidOid));
}

static Datum
our_lo_import_with_oid(PG_FUNCTION_ARGS)
{
	PG_RETURN_OID(import_file(PG_GETARG_DATUM(0), PG_GETARG_OID(1)));
}

/* ---- write ---- */

static Datum
our_lowrite(PG_FUNCTION_ARGS)
{
	Datum		fd = PG_GETARG_DATUM(0);
	bytea	   *data = PG_GETARG_BYTEA_PP(1);
	int64		offset;
	Oid			object;
	bool		created;
	int32		written;

	if (is_replayed())
		PG_RETURN_INT32(VARSIZE_ANY_EXHDR(data));
	if (!mtm_large_object_captured())
		return be_lowrite(fcinfo);
	offset = DatumGetInt64(DirectFunctionCall1(be_lo_tell64, fd));
	object = object_of(DatumGetInt32(fd));
	mtm_writeset_begin();
	created = mtm_large_object_lock(object, MTM_WRITE_LOCK);
	written = DatumGetInt32(DirectFunctionCall2(be_lowrite, fd, PointerGetDatum(data)));
	mtm_large_object_record_write(object, created, offset, VARDATA_ANY(data), written);
	PG_RETURN_INT32(written);
}

static Datum
our_lo_put(PG_FUNCTION_ARGS)
{
	Oid			object = PG_GETARG_OID(0);
	int64		offset = PG_GETARG_INT64(1);
	bytea	   *data;
	bool		created;

	if (is_replayed())
		PG_RETURN_VOID();
	if (!mtm_large_object_captured())
		return be_lo_put(fcinfo);
	data = PG_GETARG_BYTEA_PP(2);
	mtm_writeset_begin();
	created = mtm_large_object_lock(object, MTM_WRITE_LOCK);
	(void) DirectFunctionCall3(be_lo_put, ObjectIdGetDatum(object), Int64GetDatum(offset),
							   PointerGetDatum(data));
	mtm_large_object_record_write(object, created, offset, VARDATA_ANY(data),
								  VARSIZE_ANY_EXHDR(data));
	PG_RETURN_VOID();
}

/* Either of the two that truncate; len is in the arguments, too */
static Datum
truncate_object(PG_FUNCTION_ARGS, PGFunction function, int64 len)
{
	Oid			object;
	bool		created;
	Datum		result;

	if (is_replayed())
		PG_RETURN_INT32(0);
	if (!mtm_large_object_captured())
		return function(fcinfo);
	(void) DirectFunctionCall1(be_lo_tell64, PG_GETARG_DATUM(0));	/* O2 */
	object = object_of(PG_GETARG_INT32(0));
	mtm_writeset_begin();
	created = mtm_large_object_lock(object, MTM_TRUNCATE_LOCK);
	result = function(fcinfo);
	mtm_large_object_record_truncate(object, created, len);
	return result;
}

static Datum
our_lo_truncate(PG_FUNCTION_ARGS)
{
	return truncate_object(fcinfo, be_lo_truncate, PG_GETARG_INT32(1));
}

static Datum
our_lo_truncate64(PG_FUNCTION_ARGS)
{
	return truncate_object(fcinfo, be_lo_truncate64, PG_GETARG_INT64(1));
}

/* The hook records it; here is only what it must not do */
static Datum
our_lo_unlink(PG_FUNCTION_ARGS)
{
	if (is_replayed())
		PG_RETURN_INT32(1);
	return be_lo_unlink(fcinfo);
}

/* ---- start ---- */

static const struct
{
	Oid			oid;
	PGFunction	theirs;
	PGFunction	ours;
}			replaced[] = {
	{F_LO_OPEN, be_lo_open, our_lo_open},
	{F_LO_CREAT, be_lo_creat, our_lo_creat},
	{F_LO_CREATE, be_lo_create, our_lo_create},
	{F_LO_FROM_BYTEA, be_lo_from_bytea, our_lo_from_bytea},
	{F_LO_IMPORT_TEXT, be_lo_import, our_lo_import},
	{F_LO_IMPORT_TEXT_OID, be_lo_import_with_oid, our_lo_import_with_oid},
	{F_LOWRITE, be_lowrite, our_lowrite},
	{F_LO_PUT, be_lo_put, our_lo_put},
	{F_LO_TRUNCATE, be_lo_truncate, our_lo_truncate},
	{F_LO_TRUNCATE64, be_lo_truncate64, our_lo_truncate64},
	{F_LO_UNLINK, be_lo_unlink, our_lo_unlink},
};

void
mtm_large_object_init(void)
{
	for (size_t i = 0; i < lengthof(replaced); i++)
		mtm_patch_builtin(replaced[i].oid, replaced[i].theirs, replaced[i].ours);
}
