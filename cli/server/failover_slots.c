/*-------------------------------------------------------------------------
 *
 * failover_slots.c
 *		What maintenance commands need to know about failover slots.
 *
 *-------------------------------------------------------------------------
 */
#include "failover_slots.h"

#include "../base/files.h"
#include "../base/message.h"
#include "../base/text.h"
#include "connection.h"

#define ANSWER_MS 10000

bool
failover_slots_are_on(PGconn *conn)
{
	/* The session may be in a local database without the extension. */
	return connection_value(conn, "SELECT 1 WHERE current_setting('multimaster.failover_slots', true) = 'on'"
							" AND to_regclass('mtm.slots') IS NOT NULL", 0, ANSWER_MS) != NULL;
}

const char *
failover_slots_others(PGconn *conn)
{
	/* retained_bytes is null if a local slot hides the failover slot, but also if the copy is lost or still being created */
	return !failover_slots_are_on(conn) ? "TABLE pg_replication_slots" :
		"SELECT * FROM pg_replication_slots r WHERE slot_name <> 'multimaster_reserve'"
		" AND NOT EXISTS (SELECT FROM mtm.slots s WHERE s.slot_name = r.slot_name AND (s.retained_bytes IS NOT NULL"
		"  OR r.slot_type = 'logical' AND (r.wal_status = 'lost' OR r.confirmed_flush_lsn IS NULL)))";
}

bool
failover_slots_own(const char *dir, const char *slot)
{
	return path_exists(text_format("%s/pg_replslot/%s/multimaster", dir, slot));
}

bool
failover_slots_remain(PGconn *conn, int node)
{
	const char *names = !failover_slots_are_on(conn) ? (connection_query_failed() ? NULL : "") :
		connection_value(conn, text_format("SELECT coalesce(string_agg('\"' || slot_name || '\"', ', '), '') FROM mtm.slots s"
										   " WHERE %d = ANY (nodes) AND NOT " SLOT_SERVED_WITHOUT, node, node), 0, ANSWER_MS);

	if (names == NULL)
		fail(MTM_EXIT_REFUSED, "could not list the failover slots: %s", result_error(NULL, conn));
	else if (names[0] != '\0')
	{
		fail(MTM_EXIT_REFUSED, "only node %d can serve these failover slots: %s", node, names);
		hint("Let their consumers catch up on that node until \"mtm status\" lists another node for them, or drop the slots.");
	}
	return names != NULL && names[0] == '\0';
}
