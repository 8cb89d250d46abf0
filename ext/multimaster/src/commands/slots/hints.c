/*-------------------------------------------------------------------------
 *
 * hints.c
 *		Tells the decoders what they cannot see in the row changes of their WAL (S8 to S10).
 *
 * A hint is a logical decoding message in the write set, whose first byte is an MtmHint.  Most hints say where an
 * applier's WAL differs from the origin's, so only appliers write them to their WAL.  The others are written by the
 * origin too, as notes (markers.c).
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "storage/dsm.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "capture/writeset/capture.h"
#include "locks/manager/lock.h"
#include "slots_private.h"

/* The worker does nothing else while it commits a message */
#define MAX_MESSAGE_MB	16

bool
mtm_slots_apply_hint(const char *hint, int len)
{
	if (len == 0 || (hint[0] != HINT_SIZE && hint[0] != HINT_MESSAGE))
		return false;
	mtm_note_write(pnstrdup(hint, len));
	return true;
}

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
	(void) mtm_slots_apply_hint(hint, (int) strlen(hint));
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

void
mtm_slots_describe_size(void)
{
	if (mtm_writeset_rows() > LARGE_TRANSACTION)
		record_hint(HINT_SIZE, psprintf("%u", mtm_writeset_rows()));
}

/* S10 */
uint64
mtm_slots_send_message(const text *prefix, const bytea *content)
{
	const size_t len = VARSIZE_ANY_EXHDR(prefix) + VARSIZE_ANY_EXHDR(content);
	dsm_segment *segment;
	char	   *at;
	uint64		index;

	/* the temporary slots of other nodes are not known here */
	if (!mtm_failover_slots || mtm_local_slots || RecoveryInProgress() || !mtm_claims_apply() ||
		!(mtm_slots_in_database() || mtm_positions_are_enabled()))
		return 0;
	if (len > (size_t) MAX_MESSAGE_MB * 1024 * 1024)
		ereport(ERROR,
				(errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
				 errmsg("non-transactional message is larger than %d MB", MAX_MESSAGE_MB),
				 errhint("Send it as a transactional message.")));
	segment = dsm_create(sizeof("4294967295 00") + 2 * len, 0);
	at = dsm_segment_address(segment);
	at += sprintf(at, "%u ", mtm_db_id());
	at += hex_encode(text_to_cstring(prefix), VARSIZE_ANY_EXHDR(prefix) + 1, at);
	at += hex_encode(VARDATA_ANY(content), VARSIZE_ANY_EXHDR(content), at);
	*at = '\0';
	index = mtm_slot_request(SLOT_MESSAGE, &(MtmSlot) {.id = dsm_segment_handle(segment)});
	dsm_detach(segment);
	return index;
}

void
mtm_hint_record_message(const MtmSlot *request)
{
	dsm_segment *segment = dsm_attach((dsm_handle) request->id);

	/* the session was canceled */
	if (segment == NULL)
		return;
	mtm_writeset_begin();
	record_hint(HINT_MESSAGE, dsm_segment_address(segment));
	dsm_detach(segment);
}
