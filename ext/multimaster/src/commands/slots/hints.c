/*-------------------------------------------------------------------------
 *
 * hints.c
 *		Tells the other nodes' decoders where their WAL differs from that of the origin (S8).
 *
 * A hint is a logical decoding message that is only in the write set, so only appliers write it to their WAL.
 * Its first byte is an MtmHint.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "locks/manager/lock.h"
#include "slots_private.h"

static void
record_hint(MtmHint kind, const char *argument)
{
	const char *hint;
	StringInfoData change;

	if (!mtm_failover_slots || !mtm_claims_apply() || !mtm_writeset_extend())
		return;
	hint = psprintf("%c%s", (char) kind, argument);
	initStringInfo(&change);
	mtm_encode_message(&change, MTM_HINT_PREFIX, hint, strlen(hint));
	mtm_writeset_append(&change);
}

void
mtm_slots_hide_rows(bool hide)
{
	record_hint(hide ? HINT_HIDE : HINT_SHOW, "");
}

void
mtm_slots_describe_truncate(const List *partitioned, bool cascade)
{
	ListCell   *lc;

	foreach(lc, partitioned)
		record_hint(HINT_PARTITIONED,
					quote_qualified_identifier(get_namespace_name(get_rel_namespace(lfirst_oid(lc))), get_rel_name(lfirst_oid(lc))));
	if (!cascade)
		record_hint(HINT_RESTRICT, "");
}
