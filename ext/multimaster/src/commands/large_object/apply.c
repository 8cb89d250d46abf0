/*-------------------------------------------------------------------------
 *
 * apply.c
 *		The applier's side of large objects.
 *
 * Through PostgreSQL's own functions, not those beneath them (inv_write()):
 * they see to it that the catalogs are closed at the end of the transaction,
 * whatever that is.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_largeobject.h"
#include "fmgr.h"
#include "libpq/be-fsstubs.h"
#include "libpq/libpq-fs.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/fmgrprotos.h"

#include "large_object_private.h"

static void
create(Oid object, const char *owner)
{
	Oid			user;
	int			sec_context;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(get_role_oid(owner, false),
						   sec_context | SECURITY_LOCAL_USERID_CHANGE);
	(void) DirectFunctionCall1(be_lo_create, ObjectIdGetDatum(object));
	SetUserIdAndSecContext(user, sec_context);
}

static Datum
open_object(Oid object, LOCKMODE mode)
{
	(void) mtm_large_object_lock(object, mode);
	return DirectFunctionCall2(be_lo_open, ObjectIdGetDatum(object), Int32GetDatum(INV_WRITE));
}

void
mtm_large_object_apply(const MtmChange *change)
{
	Oid			object = change->object;
	Datum		fd;

	mtm_apply_position.relid = LargeObjectRelationId;
	switch (change->object_op)
	{
		case MTM_LARGE_OBJECT_CREATE:
			create(object, change->role);
			break;
		case MTM_LARGE_OBJECT_UNLINK:
			(void) DirectFunctionCall1(be_lo_unlink, ObjectIdGetDatum(object));
			break;
		case MTM_LARGE_OBJECT_WRITE:
			fd = open_object(object, MTM_WRITE_LOCK);
			(void) DirectFunctionCall3(be_lo_lseek64, fd, Int64GetDatum(change->object_offset),
									   Int32GetDatum(SEEK_SET));
			(void) lo_write(DatumGetInt32(fd), change->object_data.data, change->object_data.len);
			(void) DirectFunctionCall1(be_lo_close, fd);
			break;
		case MTM_LARGE_OBJECT_TRUNCATE:
			fd = open_object(object, MTM_TRUNCATE_LOCK);
			(void) DirectFunctionCall2(be_lo_truncate64, fd, Int64GetDatum(change->object_offset));
			(void) DirectFunctionCall1(be_lo_close, fd);
			break;
	}
}
