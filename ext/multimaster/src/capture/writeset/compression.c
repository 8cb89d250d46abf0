/*-------------------------------------------------------------------------
 *
 * compression.c
 *		Compresses the changes of a log entry, and expands them.
 *
 * That is done once, by the session; queues, links and all logs then carry less, and only
 * who applies the entry expands it.  Each entry is a block of LZ4 that needs no other.
 *
 * C1. None is compressed before every member can read it, and none can go back to a release
 *	   that cannot (wire.h, V3).  An update of the extension that may yet roll back does not count.
 * C2. Anybody sees how the log grows, and the size of what is compressed tells of its content.
 *	   Rows travel whole, with columns that their writer may not read; who puts guesses
 *	   next to those would learn them.  So it is done only for who may read all that he wrote.
 * C3. Each attempt decides anew.  Fragments are counted in plain bytes, so it does not matter
 *	   which of them are compressed.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <lz4.h>

#include "catalog/partition.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rls.h"

#include "capture.h"

/* To save less than one part in so many is not worth the other nodes' time */
#define LEAST_SAVING	8

typedef enum Compression
{
	COMPRESSION_OFF,
	COMPRESSION_LZ4
} Compression;

static int	compression = COMPRESSION_LZ4;

static bool
may_select_all(Oid relid, Oid role)
{
	bool		dropped = false;

	return pg_class_aclcheck_ext(relid, role, ACL_SELECT, &dropped) == ACLCHECK_OK &&
		check_enable_rls(relid, role, true) != RLS_ENABLED;
}

/* C2.  The client's role, not that of a SECURITY DEFINER function that is running. */
static bool
client_may_read(Oid relid)
{
	Oid			role = GetOuterUserId();
	bool		may = may_select_all(relid, role);
	List	   *ancestors;
	ListCell   *lc;

	if (may || !get_rel_relispartition(relid))
		return may;
	ancestors = get_partition_ancestors(relid);
	foreach(lc, ancestors)
		may |= may_select_all(lfirst_oid(lc), role);
	list_free(ancestors);
	return may;
}

void
mtm_compress_changes(struct wire_entry *entry, char *room)
{
	const int	plain_len = (int) entry->len;
	int			len;

	if (compression == COMPRESSION_OFF || plain_len < MTM_COMPRESS_FROM_BYTES ||
		!mtm_members_are_since(MTM_COMPRESSION_SINCE) || !mtm_objects_stay_since(MTM_COMPRESSION_SINCE) ||
		!mtm_writeset_holds_for_all(client_may_read))
		return;
	/* 0: it does not fit */
	len = LZ4_compress_default(entry->data, room, plain_len, plain_len - plain_len / LEAST_SAVING);
	if (len <= 0)
		return;
	entry->plain_len = plain_len;
	entry->len = len;
	entry->data = room;
}

const void *
mtm_plain_changes(const struct wire_entry *entry)
{
	static char *plain = NULL;

	if (entry->plain_len == 0)
		return entry->data;
	if (plain == NULL)
		plain = MemoryContextAlloc(TopMemoryContext, WIRE_MAX_PAYLOAD);
	if (LZ4_decompress_safe(entry->data, plain, (int) entry->len, WIRE_MAX_PAYLOAD) != (int) entry->plain_len)
		return NULL;
	return plain;
}

void
mtm_compression_init(void)
{
	static const struct config_enum_entry methods[] = {
		{"off", COMPRESSION_OFF, false},
		{"lz4", COMPRESSION_LZ4, false},
		{"on", COMPRESSION_LZ4, true},
		{"false", COMPRESSION_OFF, true},
		{"true", COMPRESSION_LZ4, true},
		{NULL, 0, false}
	};

	DefineCustomEnumVariable("multimaster.writeset_compression",
							 "Compresses large transactions in the Raft log and on the network.",
							 NULL,
							 &compression,
							 COMPRESSION_LZ4, methods, PGC_SUSET, 0, NULL, NULL, NULL);
}
