/*-------------------------------------------------------------------------
 *
 * record.c
 *		What goes into the write set about large objects, and the keys.
 *
 * The operations travel, in their order among the rows and statements of the
 * transaction.  Each has the exclusive key of its object with the applied index
 * from when the lock was there: of two nodes that change an object at the same
 * time, one loses, whichever of its pages they write.  For an object that the
 * transaction has created itself the index at the proposal will do: who creates
 * the same one elsewhere is met in the catalog's index.
 *
 * Who creates an object conflicts, through the key of all objects, with REASSIGN
 * OWNED and DROP OWNED of another node, which would or would not find it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/pg_largeobject.h"
#include "catalog/pg_largeobject_metadata.h"
#include "commands/extension.h"
#include "common/hashfn.h"
#include "libpq/libpq-fs.h"
#include "miscadmin.h"
#include "nodes/parsenodes.h"
#include "storage/large_object.h"
#include "utils/builtins.h"
#include "utils/rel.h"

#include "capture/writeset/capture.h"
#include "locks/serializable/serial.h"
#include "consensus/commit_order/turn.h"
#include "large_object_private.h"

/* A larger write is sent in pieces: the applier has one in memory at a time */
#define PIECE_BYTES		(32 * LOBLKSIZE)

bool
mtm_large_object_captured(void)
{
	/* the script of an extension runs on every node */
	return !creating_extension && mtm_capture_active();
}

static uint64
all_objects_key(void)
{
	static uint64 key = 0;

	if (key == 0)
		key = mtm_relation_key("pg_catalog", "pg_largeobject");
	return key;
}

static void
add_key(Oid object, uint64 seen)
{
	uint64		all = all_objects_key();

	mtm_serial_write_large_object(object);
	(void) mtm_key_set_add(all, LargeObjectRelationId, hash_bytes_uint32_extended(object, all),
						   CERT_UPDATE, seen, MTM_KEY_WRITE);
}

/* Pieces of one operation */
static void
record(MtmLargeObjectOp op, Oid object, bool created, uint64 offset, const char *data, size_t len)
{
	StringInfoData change;

	if (mtm_shared->eventual)
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot replicate large objects in an asynchronous cluster"),
				 errdetail("Two nodes could assign the same OID to different large objects."),
				 errhint("Keep the data in a column of type bytea.")));
	add_key(object, created ? MTM_SEEN_AT_PROPOSAL : mtm_txn_seen_now());
	initStringInfo(&change);
	do
	{
		size_t		n = Min(len, PIECE_BYTES);

		resetStringInfo(&change);
		mtm_encode_large_object(&change, op, object,
								op == MTM_LARGE_OBJECT_CREATE ? GetUserNameFromId(GetUserId(), false) : "",
								offset, data, n);
		mtm_writeset_note_more_than_rows();
		mtm_writeset_append(&change);
		offset += n;
		data += n;
		len -= n;
	} while (len > 0);
	pfree(change.data);
}

void
mtm_large_object_created(Oid object)
{
	if (!mtm_large_object_captured())
		return;
	mtm_writeset_begin();
	mtm_definitions_use_role(LargeObjectRelationId, GetUserId());
	record(MTM_LARGE_OBJECT_CREATE, object, true, 0, "", 0);
}

void
mtm_large_object_dropped(Oid object, bool replicated)
{
	if (!mtm_large_object_captured())
		return;
	mtm_writeset_begin();
	if (replicated)
		add_key(object, mtm_txn_seen_now());
	else
		record(MTM_LARGE_OBJECT_UNLINK, object, false, 0, "", 0);
}

/* A statement does it, which travels */
void
mtm_large_object_altered(Oid object)
{
	if (mtm_large_object_captured())
		add_key(object, mtm_txn_seen_now());
}

void
mtm_large_object_record_write(Oid object, bool created, uint64 offset, const char *data,
							  size_t len)
{
	if (len > 0)
		record(MTM_LARGE_OBJECT_WRITE, object, created, offset, data, len);
}

void
mtm_large_object_record_truncate(Oid object, bool created, uint64 len)
{
	record(MTM_LARGE_OBJECT_TRUNCATE, object, created, len, "", 0);
}

void
mtm_large_object_record_contents(Oid object)
{
	/* for writing: what it holds now, not what the snapshot shows */
	LargeObjectDesc *desc = inv_open(object, INV_READ | INV_WRITE, CurrentMemoryContext);
	char	   *buf = palloc(PIECE_BYTES);
	uint64		offset = 0;
	int			n;

	while ((n = inv_read(desc, buf, PIECE_BYTES)) > 0)
	{
		CHECK_FOR_INTERRUPTS();
		mtm_large_object_record_write(object, true, offset, buf, n);
		offset += n;
	}
	pfree(buf);
	inv_close(desc);
}

/* ---- statements ---- */

/* What a statement names as LARGE OBJECT */
static void
add_named(Node *name, uint64 seen)
{
	add_key(oidparse(name), seen);
}

void
mtm_large_object_statement(Node *stmt, uint64 seen)
{
	ListCell   *lc;

	switch (nodeTag(stmt))
	{
		case T_GrantStmt:
			if (((GrantStmt *) stmt)->objtype == OBJECT_LARGEOBJECT)
			{
				foreach(lc, ((GrantStmt *) stmt)->objects)
					add_named(lfirst(lc), seen);
			}
			break;
		case T_CommentStmt:
			if (((CommentStmt *) stmt)->objtype == OBJECT_LARGEOBJECT)
				add_named(((CommentStmt *) stmt)->object, seen);
			break;
		case T_SecLabelStmt:
			if (((SecLabelStmt *) stmt)->objtype == OBJECT_LARGEOBJECT)
				add_named(((SecLabelStmt *) stmt)->object, seen);
			break;
		case T_AlterOwnerStmt:
			if (((AlterOwnerStmt *) stmt)->objectType == OBJECT_LARGEOBJECT)
				add_named(((AlterOwnerStmt *) stmt)->object, seen);
			break;
		case T_DropOwnedStmt:
		case T_ReassignOwnedStmt:
			(void) mtm_key_set_add(all_objects_key(), LargeObjectRelationId, all_objects_key(),
								   CERT_UPDATE, seen, MTM_KEY_WRITE);
			break;
		default:
			break;
	}
}

void
mtm_large_object_guard(Relation relation)
{
	Oid			relid = RelationGetRelid(relation);

	if ((relid == LargeObjectRelationId || relid == LargeObjectMetadataRelationId) &&
		mtm_large_object_captured())
		ereport(ERROR,
				(errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
				 errmsg("cannot change table \"%s\" directly on a node of a multimaster cluster",
						RelationGetRelationName(relation)),
				 errdetail("Large objects are replicated only when changed through the large object functions."),
				 errhint("Use lo_create(), lo_put(), lo_unlink() and the other functions for large objects.")));
}
